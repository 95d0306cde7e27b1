//! A busy shard rests between its turns, so that several messages share a wake-up, a read, a datagram and a write.
//!
//! The thread sleeps, and only when no task is ready. With a timer, each message would still wake it.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use carillon_system::{clock, lending, rest};

use crate::{Shard, ShardStats, shard::turn::Turn};

/// The longest time from one turn to the next.
const INTERVAL_MAX: Duration = Duration::from_millis(2);

/// A shard of a single node rests when it uses more than this share of a core.
const SHARE_OF_SINGLE_NODE: f64 = 0.5;

/// The same in a cluster, where every node pays for every message.
const SHARE_OF_MEMBER: f64 = 1.0 / 6.0;

/// Time between two measurements of the load.
const WINDOW: Duration = Duration::from_millis(20);

/// Change of the interval for each second at twice the share. Short bursts cause almost no delay.
const GAIN: f64 = 0.01;

/// What remains of the interval after a request whose client waits. A series of them ends the rests.
const AFTER_AWAITED: f64 = 0.95;

/// About what a sidecar needs to write to one client. A rest saves that as it saves the shard's own writes, so it counts as load.
const SIDECAR_WRITE_TIME: Duration = Duration::from_micros(8);

/// The same for a sidecar that wakes up, and reads from its link.
const SIDECAR_READ_TIME: Duration = Duration::from_micros(30);

/// Finds the shortest interval between turns that keeps a shard at its share of a core. Pure.
#[derive(Debug)]
pub(super) struct Pace {
    share: f64,
    /// In seconds.
    interval: f64,
    /// The last measurement, and the thread's processor time then.
    measured: (Instant, Duration),
    /// The node's number of awaited turns, and when it last changed.
    awaited: (u64, Instant),
    is_busy: bool,
    /// The time that the shard's output has cost sidecars so far.
    of_sidecars: Duration,
}

impl Pace {
    pub(super) fn new(is_member: bool, now: Instant) -> Self {
        let share = if is_member { SHARE_OF_MEMBER } else { SHARE_OF_SINGLE_NODE };
        Self {
            share,
            interval: 0.0,
            measured: (now, Duration::ZERO),
            awaited: (0, now),
            is_busy: false,
            of_sidecars: Duration::ZERO,
        }
    }

    /// Whether the shard used more than its share before the last measurement.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// When the turn after the one that began at `start` may begin; `None` for at once.
    fn next_turn(
        &mut self,
        start: Instant,
        awaited_turns: u64,
        thread_time: impl FnOnce() -> Duration,
    ) -> Option<Instant> {
        let (measured, used_before) = self.measured;
        if start >= measured + WINDOW {
            let used = thread_time() + self.of_sidecars;
            let excess = used.saturating_sub(used_before).as_secs_f64() / self.share
                - (start - measured).as_secs_f64();
            self.interval = (self.interval + GAIN * excess).clamp(0.0, INTERVAL_MAX.as_secs_f64());
            (self.measured, self.is_busy) = ((start, used), excess > 0.0);
        }
        if awaited_turns != self.awaited.0 {
            self.awaited = (awaited_turns, start);
            self.interval *= AFTER_AWAITED;
        }
        // Until then, the answers of other nodes or the client's next request are expected.
        let may_rest = self.interval > 0.0 && start >= self.awaited.1 + INTERVAL_MAX;
        may_rest.then(|| start + Duration::from_secs_f64(self.interval))
    }
}

impl Shard {
    /// A sidecar gets output for this many clients.
    pub(crate) fn note_work_of_sidecar(&self, clients: u32) {
        self.pace.borrow_mut().of_sidecars += SIDECAR_READ_TIME + SIDECAR_WRITE_TIME * clients;
    }

    /// Decides whether a rest follows this turn.
    pub(super) fn plan_rest(&self, turn: &Turn) {
        let awaited_turns = &self.node.awaited_turns;
        if turn.is_awaited {
            awaited_turns.fetch_add(1, Ordering::Relaxed);
            rest::plan(None);
        }
        if let Some(start) = turn.start {
            let next = self.pace.borrow_mut().next_turn(
                start,
                awaited_turns.load(Ordering::Relaxed),
                clock::thread_time,
            );
            if self.pace.borrow().is_busy() {
                // Work for the control plane would delay messages, and lengthen the rests.
                lending::decline();
            }
            rest::plan(next);
        }
    }
}

/// Takes the planned rest. The runtime calls it before it waits for the sockets.
pub(super) fn take(stats: &ShardStats) {
    stats.rests.add(rest::take().into());
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn us(micros: u64) -> Duration {
        Duration::from_micros(micros)
    }

    /// A shard of a single node.
    struct Model {
        pace: Pace,
        now: Instant,
        used: Duration,
        awaited_turns: u64,
    }

    impl Model {
        fn new() -> Self {
            let now = Instant::now();
            Self { pace: Pace::new(false, now), now, used: Duration::ZERO, awaited_turns: 0 }
        }

        /// Runs turns with this cost, for messages with this gap. Returns the last interval.
        fn run(&mut self, turns: u32, cost: Duration, gap: Duration) -> Duration {
            let mut interval = Duration::ZERO;
            for _ in 0..turns {
                self.used += cost;
                let next = self.pace.next_turn(self.now, self.awaited_turns, || self.used);
                interval = next.unwrap_or(self.now) - self.now;
                self.now += interval.max(gap).max(cost);
            }
            interval
        }
    }

    #[test]
    fn a_shard_rests_only_as_much_as_its_share_needs() {
        assert_eq!(Model::new().run(10_000, us(90), us(200)), Duration::ZERO);
        assert!(Model::new().run(10_000, us(300), us(200)).abs_diff(us(600)) < us(10));
        assert_eq!(Model::new().run(10_000, us(1500), us(200)), INTERVAL_MAX);
    }

    #[test]
    fn rests_end_with_the_load() {
        let mut model = Model::new();
        model.run(1000, us(1500), us(200));
        model.now += Duration::from_millis(300);
        assert_eq!(model.run(1, us(100), us(200)), Duration::ZERO);
    }

    #[test]
    fn a_shard_does_not_rest_while_a_client_waits() {
        let mut model = Model::new();
        model.run(1000, us(300), us(200));
        for _ in 0..1000 {
            model.awaited_turns += 1;
            assert_eq!(model.run(3, us(300), us(200)), Duration::ZERO);
        }
        assert!(model.run(1000, us(300), us(200)) > us(500), "the client has left");
    }
}
