//! Detects older disks, by the reported lengths of the nodes' logs.
//!
//! A node reports the index up to which its log is on disk *and* committed. Raft never removes such entries,
//! so a shorter log is an older one. A lagging log never had the entries, and removed entries were not
//! committed. A node reports when it enters the view, which the replicated state keeps, and with each request
//! for a lease, which only the leader's memory keeps. A new leader therefore lacks only the latest reports.

use std::{
    collections::BTreeMap,
    sync::{Mutex, OnceLock},
};

use carillon_system::lock::lock;

use super::{NodeId, store::StateWatch};

/// The reported lengths of the nodes' logs.
#[derive(Debug, Default)]
pub struct DurableLogs {
    heard: Mutex<BTreeMap<NodeId, u64>>,
    /// For nodes that restarted while this node was the leader: the term, and the index that the earlier
    /// process had acknowledged.
    acknowledged: Mutex<BTreeMap<NodeId, (u64, u64)>>,
    state: OnceLock<StateWatch>,
}

impl DurableLogs {
    /// Also uses the reports in the replicated state.
    pub(super) fn follow(&self, state: StateWatch) {
        let _ = self.state.set(state);
    }

    /// Adds a report.
    pub fn note(&self, node: NodeId, durable: u64) {
        let mut heard = lock(&self.heard);
        if let Some(before) = heard.get_mut(&node) {
            *before = durable.max(*before);
            return;
        }
        heard.insert(node, durable);
        self.forget_removed(&mut heard, node);
    }

    /// Removes reports of removed nodes, whose ids are never reused.
    fn forget_removed<T>(&self, of_nodes: &mut BTreeMap<NodeId, T>, but: NodeId) {
        if let Some(state) = self.state.get() {
            let state = state.borrow();
            of_nodes.retain(|node, _| *node == but || state.members.contains_key(node));
        }
    }

    /// Records that a node has restarted, and the index that its earlier process had acknowledged to this
    /// node, the leader in this term.
    pub fn note_restart(&self, node: NodeId, term: u64, acknowledged: u64, applied: u64) {
        self.note(node, acknowledged.min(applied));
        let mut all = lock(&self.acknowledged);
        all.insert(node, (term, acknowledged));
        self.forget_removed(&mut all, node);
    }

    /// The reason why the leader of this term rejects a node whose log ended here when its process started;
    /// `None` if it accepts it.
    ///
    /// A leader never removes entries of its own term. The node must still have everything that it
    /// acknowledged to this leader, committed or not: Raft would never send it again.
    pub fn lost_to_leader(&self, node: NodeId, term: u64, log_end: u64) -> Option<String> {
        let acknowledged = lock(&self.acknowledged).get(&node).copied();
        let of_this_term = acknowledged.filter(|(of, _)| *of == term).map_or(0, |(_, index)| index);
        lost_entries(node, log_end, self.durable(node).max(of_this_term))
    }

    /// The reported length of a node's log; 0 if unknown.
    pub fn durable(&self, node: NodeId) -> u64 {
        let heard = lock(&self.heard).get(&node).copied().unwrap_or_default();
        heard.max(self.replicated(node))
    }

    fn replicated(&self, node: NodeId) -> u64 {
        self.state.get().and_then(|state| state.borrow().durable.get(&node).copied()).unwrap_or_default()
    }

    /// Why this end of a node's log proves an older disk; `None` if it does not.
    pub fn lost(&self, node: NodeId, log_end: u64) -> Option<String> {
        lost_entries(node, log_end, self.durable(node))
    }
}

/// Why this end of a node's log proves an older disk, if it had reported the entries up to `durable`.
pub fn lost_entries(node: NodeId, log_end: u64, durable: u64) -> Option<String> {
    (log_end < durable).then(|| {
        format!(
            "node {node} had log entries up to {durable} on disk, and now has them up to \
             {log_end}: its data folder was restored to an older state; never do that"
        )
    })
}

/// What a process reports about its own log.
///
/// Raft may complete an old log before the node asks to enter the view, which would hide the loss. Until the
/// node has entered, the log that the process found at startup counts.
#[derive(Debug)]
pub struct OwnLog {
    found: Option<u64>,
}

impl OwnLog {
    /// For a process whose log ends here at startup.
    pub fn found(end: u64) -> Self {
        Self { found: Some(end) }
    }

    /// The leader has compared the log with earlier reports and accepted the node.
    pub fn entered(&mut self) {
        self.found = None;
    }

    /// An index of the log, as reported to other nodes.
    pub fn tell(&self, index: u64) -> u64 {
        self.found.map_or(index, |found| found.min(index))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::watch;

    use super::*;
    use crate::ClusterState;

    #[test]
    fn only_a_log_shorter_than_reported_has_lost_entries() {
        let durable = DurableLogs::default();
        assert_eq!(durable.lost(2, 0), None, "nothing is known of it");
        durable.note(2, 10);
        durable.note(2, 8);
        assert_eq!(durable.lost(2, 10), None);
        assert!(durable.lost(2, 9).unwrap().contains("up to 10 on disk, and now has them up to 9"));
        assert_eq!(durable.lost(3, 0), None, "a node that lags has reported less");
    }

    #[test]
    fn an_updated_log_is_reported_as_it_was_at_startup() {
        let mut log = OwnLog::found(5);
        assert_eq!((log.tell(9), log.tell(3)), (5, 3), "it may lack entries that it had");
        log.entered();
        assert_eq!(log.tell(9), 9);
    }

    /// The node never applied another change: its leader relied on an uncommitted entry and did not send it
    /// again.
    #[test]
    fn acknowledged_entries_must_be_in_the_log() {
        let durable = DurableLogs::default();
        durable.note_restart(2, 7, 12, 10);
        assert!(durable.lost_to_leader(2, 7, 11).is_some());
        assert_eq!(durable.lost_to_leader(2, 7, 12), None);
        assert_eq!(durable.lost_to_leader(2, 8, 11), None, "a later leader may have taken entry 12 back");
        assert!(durable.lost_to_leader(2, 8, 9).is_some(), "but no committed one");
    }

    #[test]
    fn reports_to_an_earlier_leader_are_known() {
        let durable = DurableLogs::default();
        let mut state = ClusterState::default();
        state.durable.insert(2, 10);
        durable.follow(watch::Sender::new(Arc::new(state)).subscribe());
        assert!(durable.lost(2, 9).is_some());
        durable.note(2, 12);
        assert!(durable.lost(2, 11).is_some());
    }
}
