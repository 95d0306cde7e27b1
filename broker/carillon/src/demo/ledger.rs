//! Compares the events that the demo's clients receive with those that they sent (pure).

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use serde::Serialize;

use super::NODES;

/// A user notices a longer delay.
const LATE_AFTER: Duration = Duration::from_millis(250);

/// Nodes keep messages this long for clients that resume. It also limits the pending events.
const LOST_AFTER: Duration = Duration::from_secs(15);

/// A publisher, and the number of its event.
pub(super) type EventId = (usize, u64);

/// Each sent event is received, lost, or still on its way.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Counts {
    sent: u64,
    /// By every subscriber.
    received: u64,
    lost: u64,
    late: u64,
    /// Deliveries of an event that the subscriber already has, or that counts as lost.
    duplicated: u64,
    /// Deliveries after a later event of the same publisher.
    reordered: u64,
    delay_ms_max: u64,
}

struct Pending {
    /// Delays count from here, so that the wait of a blocked publisher is included.
    due: Instant,
    sent: Instant,
    has_arrived: [bool; NODES],
}

#[derive(Default)]
pub(super) struct Ledger {
    counts: Counts,
    pending: HashMap<EventId, Pending>,
    /// The highest number, by subscriber and publisher.
    highest: HashMap<(usize, usize), u64>,
}

impl Ledger {
    pub(super) fn send(&mut self, event: EventId, due: Instant, now: Instant) {
        self.expire(now);
        self.counts.sent += 1;
        self.pending.insert(event, Pending { due, sent: now, has_arrived: [false; NODES] });
    }

    pub(super) fn receive(&mut self, subscriber: usize, event: EventId, now: Instant) {
        let (publisher, number) = event;
        let Some(pending) = self.pending.get_mut(&event).filter(|pending| !pending.has_arrived[subscriber])
        else {
            self.counts.duplicated += 1;
            return;
        };
        let highest = self.highest.entry((subscriber, publisher)).or_default();
        self.counts.reordered += u64::from(number < *highest);
        *highest = number.max(*highest);
        pending.has_arrived[subscriber] = true;
        if pending.has_arrived == [true; NODES] {
            let delay = now.duration_since(pending.due);
            self.pending.remove(&event);
            self.counts.received += 1;
            self.counts.late += u64::from(delay > LATE_AFTER);
            self.counts.delay_ms_max = self.counts.delay_ms_max.max(delay.as_millis() as u64);
        }
    }

    pub(super) fn counts(&mut self, now: Instant) -> Counts {
        self.expire(now);
        self.counts
    }

    fn expire(&mut self, now: Instant) {
        let lost = self.pending.extract_if(|_, pending| now.duration_since(pending.sent) >= LOST_AFTER);
        self.counts.lost += lost.count() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overtaken_event_is_not_lost() {
        let (mut ledger, now) = (Ledger::default(), Instant::now());
        for number in [1, 0] {
            ledger.send((0, number), now, now);
            (0..NODES).for_each(|subscriber| ledger.receive(subscriber, (0, number), now));
        }
        let counts = ledger.counts(now + LOST_AFTER);
        assert_eq!((counts.received, counts.lost, counts.reordered), (2, 0, 3));
    }

    #[test]
    fn a_duplicate_does_not_hide_a_missing_delivery() {
        let (mut ledger, now) = (Ledger::default(), Instant::now());
        ledger.send((0, 0), now, now);
        for subscriber in [0, 1, 1] {
            ledger.receive(subscriber, (0, 0), now);
        }
        assert_eq!(ledger.counts(now).lost, 0);
        let counts = ledger.counts(now + LOST_AFTER);
        assert_eq!((counts.sent, counts.received, counts.lost, counts.duplicated), (1, 0, 1, 1));
    }

    #[test]
    fn the_wait_of_a_publisher_makes_an_event_late() {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        let now = start + Duration::from_secs(1);
        for (number, due) in [(0, start), (1, now)] {
            ledger.send((2, number), due, now);
            (0..NODES).for_each(|subscriber| ledger.receive(subscriber, (2, number), now));
        }
        let counts = ledger.counts(now + LOST_AFTER);
        assert_eq!((counts.received, counts.lost, counts.late, counts.delay_ms_max), (2, 0, 1, 1000));
    }
}
