//! Backpressure: publishers wait a little for subscribers that are far behind.
//!
//! A publisher gets its reply before subscribers have read the message. Without backpressure, a burst could
//! fill the outboxes of subscribers that read as fast as they can, up to the limit that disconnects them. A
//! publisher with 16 messages of 1 MiB in flight disconnected ten subscribers within seconds. With Redis,
//! which is slower at this, it did not.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use carillon_hub::Seat;

use crate::{
    Shard,
    settings::{OutboxLimit, Setting},
};

/// Assumed speed of subscribers that are far behind, in payload bytes a second for each shard. Faster ones
/// catch up. One that does not read slows its publishers for less than a second, until the outbox limit
/// disconnects it.
const BYTES_PER_S: u64 = 32 * 1024 * 1024;

/// Longest wait for one message: the default of `grace-ms`, which a publisher may have to wait for anyway.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// Shorter waits are added up until they are worth a timer, whose resolution is a millisecond.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// A shard's state of subscribers that are far behind.
#[derive(Debug, Default)]
pub(crate) struct Backpressure {
    /// When they should have read everything.
    until: Cell<Option<Instant>>,
    /// Whether one of them got a message since the last call of [`take`](Self::take).
    is_new: Cell<bool>,
}

impl Backpressure {
    /// Records that a subscriber that is far behind got a message of this size.
    #[cold]
    fn add(&self, bytes: usize, now: Instant) {
        let time = Duration::from_nanos(bytes as u64 * 1_000_000_000 / BYTES_PER_S);
        let since = self.until.get().map_or(now, |until| until.max(now));
        self.until.set(Some((since + time).min(now + WAIT_MAX)));
        self.is_new.set(true);
    }

    /// The same for a delivery on another shard, which has computed the time.
    pub(crate) fn add_until(&self, until: Instant) {
        self.extend(until);
        self.is_new.set(true);
    }

    /// Extends the wait to `until`: subscribers are far behind.
    pub(super) fn extend(&self, until: Instant) {
        let until = until.min(Instant::now() + WAIT_MAX);
        self.until.set(self.until.get().max(Some(until)));
    }

    /// Until when the publisher of the last message must wait, if it must.
    pub(crate) fn take(&self) -> Option<Instant> {
        if self.is_new.replace(false) { self.deadline() } else { None }
    }

    /// Until when publishers of messages that are complete now must wait, if they must.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let until = self.until.get()?;
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            self.until.set(None);
        }
        (left >= WAIT_MIN).then_some(until)
    }
}

impl OutboxLimit {
    /// Whether a backlog is above half of the lower limit. Without limits, none is.
    fn is_far_behind(&self, backlog: usize) -> bool {
        [&self.hard_bytes, &self.soft_bytes]
            .map(Setting::get)
            .into_iter()
            .filter(|bytes| *bytes > 0)
            .min()
            .is_some_and(|bytes| backlog as u64 > bytes / 2)
    }
}

impl Shard {
    /// Checks whether a subscriber that is far behind got the last message, which has this size.
    pub(crate) fn note_backlog(&self, bytes: usize) {
        let backlog = self.hub.borrow().largest_backlog();
        if backlog > bytes && self.node.settings.live.outbox_limit().is_far_behind(backlog) {
            self.backpressure.add(bytes, Instant::now());
        }
    }

    /// Whether this client is far behind.
    pub(super) fn is_far_behind(&self, seat: Seat) -> bool {
        self.node.settings.live.outbox_limit().is_far_behind(self.hub.borrow().outbox(seat).pending_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_messages_accumulate_to_one_wait() {
        let (pressure, now) = (Backpressure::default(), Instant::now());
        assert_eq!(pressure.take(), None);
        pressure.add(1024, now);
        assert_eq!(pressure.take(), None, "a wait of 30 us is worth no timer");
        (0..1000).for_each(|_| pressure.add(1024, now));
        assert!(pressure.take().is_some());
        assert_eq!(pressure.take(), None, "one publisher waits for it");
        assert!(pressure.deadline().is_some(), "and so do those whose messages another node has just taken");
    }

    #[test]
    fn no_message_waits_longer_than_the_maximum() {
        let (pressure, now) = (Backpressure::default(), Instant::now());
        (0..100).for_each(|_| pressure.add(16 * 1024 * 1024, now));
        assert!(pressure.take().is_some_and(|until| until <= now + WAIT_MAX));
        pressure.add_until(now + Duration::from_secs(9));
        assert!(pressure.take().is_some_and(|until| until <= Instant::now() + WAIT_MAX));
    }
}
