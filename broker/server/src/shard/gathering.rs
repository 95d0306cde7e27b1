//! A busy member writes to its subscribers once a millisecond while publishers wait for their replies.
//!
//! It cannot [rest](super::rest) then, because that would delay the replies. Nor do batches grow by themselves, as on a single node: those of
//! each peer arrive apart. Replies and datagrams therefore leave at once, and only outboxes with nothing but messages wait.

use std::time::{Duration, Instant};

use carillon_hub::{SHARED_BYTES_MIN, Seat};

use crate::{Shard, shard::turn::Turn};

/// How long messages wait. If no turn follows, tokio's timer adds up to a millisecond.
const TIME: Duration = Duration::from_millis(1);

/// Outboxes wait only if they get this many messages at a time. A single one may be a question whose sender waits for the answer.
const MESSAGES_MIN: u64 = 4;

/// Deliveries that are not written yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gathered {
    /// The arrival of the first message.
    start: Instant,
    delivered: u64,
}

impl Gathered {
    /// Adds the deliveries of a turn.
    fn with(earlier: Option<Self>, turn: &Turn) -> Option<Self> {
        let Self { start, delivered } = earlier.or(turn.start.map(|start| Self { start, delivered: 0 }))?;
        Some(Self { start, delivered: delivered + turn.delivered })
    }

    /// When they must be written.
    pub(super) fn due(self) -> Instant {
        self.start + TIME
    }

    /// Whether they may wait for more in these outboxes, of which the longest has this many bytes.
    fn may_wait(self, outboxes: usize, longest: usize, now: Instant) -> bool {
        self.delivered >= MESSAGES_MIN * outboxes as u64 && longest < SHARED_BYTES_MIN && now < self.due()
    }

    /// Records their latency, after the writes.
    pub(super) fn note_written(self, shard: &Shard) {
        shard.stats().delivery_time.record(self.start.elapsed(), self.delivered);
    }
}

impl Shard {
    /// Fills `seats` with the connections to write to at the end of a turn. Returns their deliveries, unless those wait.
    pub(super) fn take_due(&self, turn: &Turn, seats: &mut Vec<Seat>) -> Option<Gathered> {
        let (earlier, mut hub) = (self.gathered.take(), self.hub.borrow_mut());
        let all = Gathered::with(earlier, turn);
        let is_wanted = self.node.is_member
            && (earlier.is_some() || turn.is_awaited && self.pace.borrow().is_busy())
            && !turn.is_over();
        let may_wait = |all: Gathered| all.may_wait(hub.dirty_len(), hub.largest_backlog(), Instant::now());
        if is_wanted && all.is_some_and(may_wait) {
            hub.take_replied(seats);
            self.gathered.set(all);
            return None;
        }
        hub.take_dirty(seats);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_batches_of_short_messages_wait_and_only_for_a_millisecond() {
        let start = Instant::now();
        let turn = |delivered| {
            let mut turn = Turn::default();
            (turn.start, turn.delivered) = (Some(start), delivered);
            turn
        };
        let batch = Gathered::with(None, &turn(160)).expect("has deliveries");
        assert!(batch.may_wait(10, 1600, start));
        assert!(!batch.may_wait(160, 100, start), "each subscriber got one message");
        assert!(!batch.may_wait(10, SHARED_BYTES_MIN, start), "the writes are long enough");
        let mut later = turn(160);
        later.start = Some(start + TIME / 2);
        let both = Gathered::with(Some(batch), &later).expect("has deliveries");
        assert_eq!((both.delivered, both.due()), (320, start + TIME));
        assert!(!both.may_wait(10, 3200, start + TIME));
    }
}
