//! The members that have asked the leader to leave the view, and when each may. Pure.
//!
//! Any other member may have died unnoticed. A stopping one therefore stays while the rest would need it for a majority, or to learn the
//! last messages of the dead one.

use std::collections::BTreeMap;

use carillon_proto::peer::ViewChangeRequest;
use carillon_raft::ClusterState;

use super::{Context, Facts, autopilot, reports::Reports};

/// The requests to one leader.
#[derive(Debug, Default)]
pub(super) struct Leavers {
    /// Members that may return, with the incarnations that are still in the view.
    stopping: BTreeMap<u64, u64>,
    /// Members that will not return, with the incarnations that have asked.
    retiring: BTreeMap<u64, u64>,
}

impl Leavers {
    pub(super) fn note(&mut self, request: &ViewChangeRequest) {
        if request.is_final {
            self.retiring.insert(request.node, request.incarnation);
        } else {
            self.stopping.insert(request.node, request.incarnation);
        }
    }

    /// Drops those that have gone.
    pub(super) fn forget(&mut self, state: &ClusterState) {
        self.stopping.retain(|node, incarnation| state.view.has(*node, *incarnation));
        self.retiring.retain(|node, _| state.members.contains_key(node));
    }

    pub(super) fn is_stopping(&self, node: u64) -> bool {
        self.stopping.contains_key(&node)
    }

    pub(super) fn is_retiring(&self, node: u64) -> bool {
        self.retiring.contains_key(&node)
    }

    /// Whether it is too early to stop the replication to a retiring member: it must leave the view first. The leader exits when it has
    /// left, and therefore begins its own removal as soon as it may leave.
    pub(super) fn needs_log<A>(&self, node: u64, reports: &Reports, cx: &Context<'_, A>) -> bool {
        self.retiring.get(&node).is_some_and(|incarnation| cx.facts.state.view.has(node, *incarnation))
            && (node != cx.settings.node || self.why_needed(node, reports, cx).is_some())
    }

    /// Why the cluster still needs one of them, if it does.
    pub(super) fn why_needed<A>(
        &self,
        node: u64,
        reports: &Reports,
        cx: &Context<'_, A>,
    ) -> Option<&'static str> {
        let Facts { role, state, .. } = *cx.facts;
        let has_successors =
            state.view.members.len() > 1 || state.members.keys().any(|member| !self.is_retiring(*member));
        if role.last_applied < reports.inherited() {
            Some("the leader has not applied its log yet")
        } else if self.is_retiring(node) && role.voters.contains(node) && has_successors {
            // Without its last voter, the cluster is lost.
            Some("another node must take over its vote first")
        } else if role.voters.is_joint() || autopilot::is_relief_due(cx.settings.node, state, role, self) {
            Some("the voters must change first")
        } else if reports.need_former_voters(cx.facts) {
            Some("a member may need messages that only former voters have")
        } else {
            None
        }
    }
}
