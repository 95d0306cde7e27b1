//! Finds the links that are slow or lose many packets. They show the leader which end of a complaint is its cause.

use std::collections::BTreeMap;

use carillon_mesh::quic::Link;
use carillon_raft::RaftTimes;

/// Each measurement keeps this part of the earlier ones. An idle link has only a few packets a second.
const MEMORY: f64 = 0.9;

/// The losses of a link in about the last ten measurements.
#[derive(Clone, Copy, Debug, Default)]
struct Losses {
    /// The link's counters at the last measurement.
    before: (u64, u64),
    sent: f64,
    lost: f64,
}

impl Losses {
    /// Takes the counters. Returns whether a tenth of the packets is lost, and more than a single one.
    fn are_many(&mut self, (sent, lost): (u64, u64)) -> bool {
        let (sent_before, lost_before) = std::mem::replace(&mut self.before, (sent, lost));
        self.sent = MEMORY * self.sent + sent.saturating_sub(sent_before) as f64;
        self.lost = MEMORY * self.lost + lost.saturating_sub(lost_before) as f64;
        self.lost >= (self.sent / 10.0).max(2.0)
    }
}

/// The measurements of a node's links.
#[derive(Debug, Default)]
pub(super) struct SlowLinks(BTreeMap<u64, Losses>);

impl SlowLinks {
    /// Measures these links, and returns the nodes of the slow ones. Called once a second.
    pub(super) fn among(&mut self, links: &[Link], times: RaftTimes) -> Vec<u64> {
        self.0.retain(|node, _| links.iter().any(|link| link.peer.node == *node));
        let is_slow = |link: &&Link| {
            self.0.entry(link.peer.node).or_default().are_many(link.packets())
                || times.is_too_far(link.round_trip())
        };
        links.iter().filter(is_slow).map(|link| link.peer.node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_losses_count_also_on_an_idle_link() {
        let last = |sent_per_second: u64, lost: fn(u64) -> u64| {
            let mut losses = Losses::default();
            (1..=10).map(|second| losses.are_many((second * sent_per_second, lost(second)))).last()
        };
        assert_eq!(last(4, |second| second), Some(true));
        assert_eq!(last(1, |second| second / 10), Some(false), "a single packet");
        assert_eq!(last(10_000, |second| 100 * second), Some(false), "congestion control loses some");
    }
}
