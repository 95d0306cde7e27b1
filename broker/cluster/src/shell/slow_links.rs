//! Finds the links that are slow, full or lose many packets. They show the leader which end of a complaint is its cause.

use std::{collections::BTreeMap, time::Duration};

use carillon_mesh::quic::Link;
use carillon_raft::RaftTimes;

/// Each measurement keeps this part of the earlier ones. An idle link has only a few packets a second.
const MEMORY: f64 = 0.9;

/// A link has a queue if its packets wait this much longer than on the best link of the node. A busy machine delays all of them.
const LONG_QUEUE: Duration = Duration::from_millis(10);

/// On links that lose packets, one connection may have the messages of this many round trips on their way, or those of this time. Other
/// publishers wait behind them.
const FLOOD_ROUND_TRIPS: f64 = 2.0;
const FLOOD_TIME: Duration = Duration::from_millis(4);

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

/// The queue of a link at the last measurement. Each peer of a node with a full uplink sees one, long before the link is too slow for Raft.
#[derive(Clone, Copy, Debug, Default)]
struct Queue(Duration);

impl Queue {
    /// Takes the present one. Returns whether both are long: a single pause is no queue.
    fn stays_long(&mut self, time: Duration) -> bool {
        std::mem::replace(&mut self.0, time).min(time) >= LONG_QUEUE
    }
}

/// The measurements of a node's links.
#[derive(Debug, Default)]
pub(super) struct SlowLinks(BTreeMap<u64, (Losses, Queue)>);

impl SlowLinks {
    /// Measures these links, and returns the nodes of the slow ones. Called once a second.
    pub(super) fn among(&mut self, links: &[Link], times: RaftTimes) -> Vec<u64> {
        self.0.retain(|node, _| links.iter().any(|link| link.peer.node == *node));
        let usual = links.iter().map(Link::queue_time).min().unwrap_or_default();
        let is_slow = |link: &&Link| {
            let (losses, queue) = self.0.entry(link.peer.node).or_default();
            let is_lossy = losses.are_many(link.packets());
            let is_full = queue.stays_long(link.queue_time().saturating_sub(usual));
            is_lossy || is_full || times.is_too_far(link.round_trip())
        };
        links.iter().filter(is_slow).map(|link| link.peer.node).collect()
    }

    /// The size of the messages that one connection may have on their way. It follows the links to a majority, so one slow peer restricts
    /// nobody. Only a link that loses packets knows its rate.
    pub(super) fn publisher_bytes_max(&self, links: &[Link]) -> usize {
        let of_link = |link: &Link| {
            let is_lossy = self.0.get(&link.peer.node).is_some_and(|(losses, _)| losses.lost >= 1.0);
            let round_trips = FLOOD_TIME.div_duration_f64(link.shortest_round_trip()).max(FLOOD_ROUND_TRIPS);
            if is_lossy { (link.window() as f64 * round_trips) as usize } else { usize::MAX }
        };
        let mut all: Vec<usize> = links.iter().map(of_link).collect();
        all.sort_unstable();
        all.get(all.len() / 2).copied().unwrap_or(usize::MAX)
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

    #[test]
    fn a_single_pause_is_no_queue() {
        let mut queue = Queue::default();
        let found = [0, 40, 1, 30, 22, 2].map(|ms| queue.stays_long(Duration::from_millis(ms)));
        assert_eq!(found, [false, false, false, false, true, false]);
    }
}
