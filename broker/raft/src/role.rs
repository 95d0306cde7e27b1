//! What a node knows about its own place in Raft.

use std::collections::{BTreeMap, BTreeSet};

use carillon_mesh::Voters;
use openraft::ServerState;

use crate::types::{LogId, Metrics, NodeId};

/// The current role of this node in Raft.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    /// Its term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// The voters in this node's log, committed or not.
    pub voters: Voters,
    /// Index of the log entry that defined them.
    pub voters_index: u64,
    /// Term of that entry.
    pub voters_term: u64,
    /// All nodes that receive the log.
    pub replicated_to: BTreeSet<NodeId>,
    /// Index of the last applied entry.
    pub last_applied: u64,
    /// Index of the last entry that a majority has, as far as this node knows.
    pub committed: u64,
    /// Index of the last log entry.
    pub last_log_index: u64,
    /// Only on the leader: how far the log of each node matches its own. Nodes without an acknowledgement are
    /// missing.
    pub matched: BTreeMap<NodeId, u64>,
    /// Only on the leader: the nodes with a link to it, and itself.
    pub reachable: BTreeSet<NodeId>,
    /// It has stopped because of a disk error.
    pub has_failed: bool,
}

impl Role {
    pub(super) fn of(id: NodeId, metrics: &Metrics, disk_has_failed: bool) -> Self {
        let membership = metrics.membership_config.membership();
        let voters_log_id = metrics.membership_config.log_id().as_ref();
        let mut role = Self {
            term: metrics.current_term,
            leader: metrics.current_leader,
            is_leader: metrics.state == ServerState::Leader && metrics.current_leader == Some(id),
            voters: Voters::new(membership.get_joint_config().iter().cloned())
                .at(voters_log_id.map_or(0, LogId::index)),
            voters_index: voters_log_id.map_or(0, LogId::index),
            voters_term: voters_log_id.map_or(0, |log_id| log_id.committed_leader_id().term),
            replicated_to: membership.nodes().map(|(node, _)| *node).collect(),
            has_failed: disk_has_failed || metrics.running_state.is_err(),
            ..Self::default()
        };
        role.set_positions(metrics);
        role
    }

    pub(super) fn is_changing_members(&self) -> bool {
        self.is_leader && (self.voters.is_joint() || self.replicated_to != *self.voters.all())
    }

    pub(super) fn set_positions(&mut self, metrics: &Metrics) {
        self.last_applied = metrics.last_applied.as_ref().map_or(0, LogId::index);
        self.committed = metrics.cluster_committed.as_ref().map_or(0, LogId::index);
        self.last_log_index = metrics.last_log_index.unwrap_or_default();
        for (node, matched) in metrics.replication.iter().flatten() {
            match matched {
                Some(matched) => self.matched.insert(*node, matched.index()),
                None => self.matched.remove(node),
            };
        }
    }

    /// Whether it differs in more than positions in the log. While the leader changes the members, its next step also depends on these.
    pub(super) fn is_change_from(&self, before: &Self) -> bool {
        let Self {
            term,
            leader,
            is_leader,
            voters,
            voters_index,
            voters_term,
            replicated_to,
            last_applied: _,
            committed: _,
            last_log_index: _,
            matched: _,
            reachable,
            has_failed,
        } = self;
        (self.is_changing_members() && self != before)
            || (term, leader, is_leader, voters)
                != (&before.term, &before.leader, &before.is_leader, &before.voters)
            || (voters_index, voters_term) != (&before.voters_index, &before.voters_term)
            || (replicated_to, reachable) != (&before.replicated_to, &before.reachable)
            || *has_failed != before.has_failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each entry once woke the tasks for leases and members, and every node asked for its lease.
    #[test]
    fn new_entries_signal_no_change_of_the_role() {
        let steady = Role {
            is_leader: true,
            voters: Voters::from([1, 2, 3]),
            replicated_to: BTreeSet::from([1, 2, 3]),
            ..Role::default()
        };
        let later =
            Role { last_log_index: 8, last_applied: 7, matched: BTreeMap::from([(2, 7)]), ..steady.clone() };
        assert!(!later.is_change_from(&steady));
        assert!(Role { term: 2, ..steady.clone() }.is_change_from(&steady));
        assert!(Role { reachable: BTreeSet::from([1]), ..steady.clone() }.is_change_from(&steady));
        // A new member gets its vote as soon as it has the log.
        let joining = Role { replicated_to: BTreeSet::from([1, 2, 3, 4]), ..steady };
        assert!(Role { matched: BTreeMap::from([(4, 7)]), ..joining.clone() }.is_change_from(&joining));
    }
}
