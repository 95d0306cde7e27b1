//! The views and voters of the data plane. Pure.
//!
//! Views come from the log. Pub/sub needs no disk, so the answers about leases also carry those that the asking node lacks.

use std::collections::VecDeque;

use carillon_mesh::{NodeIncarnation, View, Voters};
use carillon_proto::peer::{CommittedView, Incarnation};

use super::{Context, Facts, Output};

/// Number of views that a node can pass on. A member asks several times a second.
const RECENT_MAX: usize = 16;

/// What the data plane has.
#[derive(Debug, Default)]
pub(super) struct Views {
    current: View,
    /// The views before it, the oldest first.
    earlier: VecDeque<View>,
    voters: Voters,
    /// Log index of the newest applied voters, and an epoch from after that entry.
    applied_voters: (u64, u64),
    /// Log index of voters that every node knows which enters from now on: it has applied the log up to its own entry.
    voters_at_entry: u64,
}

impl Views {
    pub(super) fn current(&self) -> &View {
        &self.current
    }

    /// Follows the voters in the log.
    pub(super) fn follow_voters<A>(&mut self, cx: &mut Context<'_, A>) {
        let Facts { role, state, .. } = *cx.facts;
        if (self.applied_voters.0 + 1..=role.last_applied).contains(&role.voters_index) {
            self.applied_voters = (role.voters_index, state.view.epoch);
        }
        if self.voters != role.voters {
            self.voters = role.voters.clone();
            self.output(cx);
        }
    }

    /// Installs a view. Returns false if it has arrived earlier in the other way.
    pub(super) fn install<A>(&mut self, view: &View, cx: &mut Context<'_, A>) -> bool {
        if view.epoch <= self.current.epoch {
            return false;
        }
        if view.epoch > self.applied_voters.1 {
            self.voters_at_entry = self.applied_voters.0;
        }
        if self.earlier.len() == RECENT_MAX {
            self.earlier.pop_front();
        }
        self.earlier.push_back(std::mem::replace(&mut self.current, view.clone()));
        self.output(cx);
        true
    }

    fn output<A>(&self, cx: &mut Context<'_, A>) {
        let (view, voters) = (self.current.clone(), self.voters.clone());
        cx.outputs.push(Output::Install { view, voters, voters_at_entry: self.voters_at_entry });
    }

    /// The views for a node with this epoch.
    pub(super) fn after(&self, epoch: u64) -> Vec<CommittedView> {
        let later = self.earlier.iter().chain([&self.current]).filter(|view| view.epoch > epoch);
        let members = |view: &View| view.members.iter().map(|(node, of)| to_wire((*node, *of))).collect();
        later.map(|view| CommittedView { epoch: view.epoch, members: members(view) }).collect()
    }

    /// Those of another node's views that follow the current one without a gap.
    pub(super) fn next_of(&self, views: &[CommittedView]) -> Vec<View> {
        let later = views.iter().filter(|view| view.epoch > self.current.epoch);
        let next = later.zip(self.current.epoch + 1..).take_while(|(view, epoch)| view.epoch == *epoch);
        next.map(|(view, epoch)| View {
            epoch,
            members: view.members.iter().copied().map(from_wire).collect(),
        })
        .collect()
    }
}

pub(super) fn to_wire((node, incarnation): NodeIncarnation) -> Incarnation {
    Incarnation { node, incarnation }
}

pub(super) fn from_wire(Incarnation { node, incarnation }: Incarnation) -> NodeIncarnation {
    (node, incarnation)
}
