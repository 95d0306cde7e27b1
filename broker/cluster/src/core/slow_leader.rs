//! Notices that the leader slows down all changes of the log. Pure.
//!
//! The leader receives each change and sends it to all voters. If it has little processor time, or a network that is too slow for the log,
//! every change takes long, although the other nodes are fast. It stays if its successor waits as long for a processor. The networks of
//! the others are unknown: if all are slow, each node tries again after longer and longer pauses.

use carillon_mesh::Nanos;

/// A change is slow if it takes this much longer than its size, the disks and the distances explain.
const UNEXPLAINED_MAX: Nanos = 80_000_000;

/// Bytes that a good network transfers in a millisecond: 100 Mbit/s.
const BYTES_IN_MS: u64 = 12_500;

/// The longest pause between two attempts, in eviction times: an hour with the default.
const PAUSE_MAX: u64 = 1024;

/// A node is busy if its timers are this late. On an idle machine, they are late by a millisecond.
const BUSY_LATENESS: Nanos = 4_000_000;

/// Whether a successor with this lateness could be faster than the leader: it is not busy, or much less so.
pub(super) fn may_be_faster(successor: Nanos, leader: Nanos) -> bool {
    successor < BUSY_LATENESS.max(leader / 3)
}

/// How long a good network needs for so many bytes.
pub(super) fn transfer_time(bytes: usize) -> Nanos {
    bytes as u64 / BYTES_IN_MS * 1_000_000
}

/// Whether most of these reports say that changes are slow.
pub(super) fn are_most_slow(reports: impl Iterator<Item = bool>) -> bool {
    reports.map(|are_slow| if are_slow { 1 } else { -1 }).sum::<i32>() > 0
}

/// How long the changes of a node's clients take, from the node to the leader and back. Reported with each request for a lease.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ChangeTimes {
    /// Numbers of changes in this period.
    slow: u32,
    fast: u32,
    since: Nanos,
    /// Whether most changes of the previous period were slow, if it had some.
    were_slow: Option<bool>,
}

impl ChangeTimes {
    /// Records a change of this size. `own_delay` is a sync of this node's disk and a round trip to the nearest other node: with any leader,
    /// a change can need each of them three times.
    pub(super) fn note(&mut self, took: Nanos, bytes: usize, own_delay: Nanos) {
        let explained = transfer_time(bytes) + 3 * own_delay;
        let count = if took > explained + UNEXPLAINED_MAX { &mut self.slow } else { &mut self.fast };
        *count = count.saturating_add(1);
    }

    /// Whether most changes of the last half of an eviction time were slow; `None` without changes.
    pub(super) fn are_slow(&mut self, eviction: Nanos, now: Nanos) -> Option<bool> {
        if now.saturating_sub(self.since) >= eviction / 2 {
            let were_slow = (self.slow > 0 || self.fast > 0).then_some(self.slow > self.fast);
            *self = Self { slow: 0, fast: 0, since: now, were_slow };
        }
        self.were_slow
    }
}

/// Decides whether a leader should let another node try.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SlowLeader {
    /// Since when changes have been slow.
    since: Option<Nanos>,
    /// The time and the pause after which the node may transfer leadership again.
    next: Nanos,
    pause: Nanos,
}

impl SlowLeader {
    /// The node has become the leader. It can evict only after the eviction time, and may be unfit until it has: each successor would
    /// start from the beginning.
    pub(super) fn begin(&mut self, eviction: Nanos, now: Nanos) {
        self.since = Some(now + eviction / 2);
    }

    /// Whether to transfer leadership: the leader has been slow for the eviction time.
    pub(super) fn is_too_slow(&mut self, is_slow: bool, eviction: Nanos, now: Nanos) -> bool {
        if !is_slow {
            self.since = None;
            return false;
        }
        if now.saturating_sub(*self.since.get_or_insert(now)) < eviction || now < self.next {
            return false;
        }
        // After a long time without an attempt, the cause may be another one.
        let is_late = now.saturating_sub(self.next) > PAUSE_MAX * eviction;
        self.pause = if is_late { eviction } else { (self.pause * 2).clamp(eviction, PAUSE_MAX * eviction) };
        self.next = now + self.pause;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;
    const EVICTION: Nanos = 3500 * MS;

    /// The times at which a leader gives up within ten minutes, in ms. Changes take `took(node, time)` ms on three nodes.
    fn attempts(own_delay: Nanos, took: impl Fn(usize, Nanos) -> Option<Nanos>) -> Vec<Nanos> {
        let (mut leader, mut nodes) = (SlowLeader::default(), [ChangeTimes::default(); 3]);
        let attempts = (0..600_000).step_by(100).filter(|ms| {
            let times = nodes.iter_mut().enumerate().filter_map(|(node, times)| {
                if let Some(took) = took(node, *ms) {
                    times.note(took * MS, 20_000, own_delay);
                }
                times.are_slow(EVICTION, ms * MS)
            });
            leader.is_too_slow(are_most_slow(times), EVICTION, ms * MS)
        });
        attempts.collect()
    }

    #[test]
    fn a_slow_leader_gives_up_with_growing_pauses() {
        // The leader's own clients are fast.
        let at = attempts(0, |node, _| Some(if node == 0 { 40 } else { 300 }));
        assert!(at[0] <= 6000 && (5..10).contains(&at.len()), "{at:?}");
        assert!(
            !attempts(0, |_, ms| Some(if ms % 1000 == 0 { 20 } else { 300 })).is_empty(),
            "some are lucky"
        );
        let at = attempts(0, |node, _| (node == 1).then_some(300));
        assert!(at[0] <= 6000, "only one node has changes: {at:?}");
    }

    #[test]
    fn a_leader_stays_if_it_is_not_the_cause() {
        let is_rare = |ms| ms % 1000 == 0;
        assert!(attempts(0, |_, ms| Some(if is_rare(ms) { 2000 } else { 20 })).is_empty());
        assert!(attempts(200 * MS, |_, _| Some(400)).is_empty(), "all disks are slow, or all nodes are far");
        assert!(attempts(0, |node, _| Some(if node == 1 { 900 } else { 9 })).is_empty(), "node 1 is slow");
        assert!(attempts(0, |_, _| None).is_empty());
    }
}
