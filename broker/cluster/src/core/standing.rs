//! Tells sidecars where to meet. The leader is their home, and the other members follow in an order that all nodes share.

use std::cmp::Reverse;

use carillon_mesh::{Nanos, View};
use carillon_proto::link::Standing;

use super::{CoreSettings, Facts, Leader};

/// How much later than usual a request for a lease may come, before the home counts it as overdue.
const TOLERANCE: Nanos = 150_000_000;

/// A [`Standing`] with a deadline. The reader computes the overdue time from it, because the core may be asleep or blocked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimedStanding {
    standing: Standing,
    /// On the leader: when a majority of the voters should have asked for their leases again.
    due: Option<Nanos>,
}

impl TimedStanding {
    /// The standing at this time, on the clock of leases.
    pub fn at(&self, now: Nanos) -> Standing {
        let overdue = self.due.map_or(0, |due| now.saturating_sub(due));
        Standing { overdue_ms: (overdue / 1_000_000).try_into().unwrap_or(u32::MAX), ..self.standing }
    }

    /// Follows the facts. During an election, the last leader stays the home, so that its successor keeps its rank.
    pub(super) fn follow(
        &mut self,
        settings: &CoreSettings,
        view: &View,
        leader: Option<&Leader>,
        facts: &Facts<'_>,
    ) {
        let (Facts { role, links, now, .. }, node) = (*facts, settings.node);
        let (term, home) =
            role.leader.map_or((self.standing.term, self.standing.leader), |home| (role.term, home));
        // If the leader's process ends, the voter with the highest id follows it, unless its log is shorter.
        let place = |member: u64| (member != home, !role.voters.contains(member), Reverse(member));
        let peers = view.members.keys().copied().filter(|member| *member != node);
        let before = peers.clone().filter(|peer| *peer != home && place(*peer) < place(node)).count();
        self.standing = Standing {
            node,
            term,
            leader: home,
            rank: u32::from(node != home) + before as u32,
            peers: peers.clone().count() as u32,
            misses_peer: peers.into_iter().any(|peer| !links.contains_key(&peer)),
            ..Standing::default()
        };
        let heard = leader.map(|leader| leader.leases().heard_by_majority(&role.voters, now));
        let due = heard.map(|heard| heard + settings.renewal + facts.renewal_slack + TOLERANCE);
        // A leader that has lost its role, and knows of no other, is no home either. One that needs no other voter is never overdue.
        let is_alone = role.voters.have_majority(|voter| voter == node);
        self.due = due.or(self.due).filter(|_| node == home && !is_alone);
    }
}
