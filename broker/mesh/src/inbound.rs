//! The messages of another node.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Age, Nanos, Place, Ring, block_queue::BlockQueue};

/// What to do with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The next one: deliver it.
    Next,
    /// A duplicate.
    Duplicate,
}

/// The receiving side for an incarnation of an origin. Pure.
#[derive(Debug)]
pub struct Inbound {
    ring: Ring,
    /// The receivers of each message without an acknowledgement; `None` while shards are counting.
    unacked: VecDeque<(u64, u32)>,
    /// Everything up to this number is acknowledged.
    acked: u64,
    /// The receivers of the last acknowledged messages in the ring, because an acknowledgement can be lost
    /// with its stream.
    acked_counts: BlockQueue<u64>,
    age: Age,
    ring_bytes_max: usize,
}

impl Inbound {
    /// Starts with number `first`.
    pub fn new(first: u64, ring_bytes_max: usize, ring_time: Nanos) -> Self {
        Self {
            ring: Ring::new(first),
            unacked: VecDeque::new(),
            acked: first - 1,
            acked_counts: BlockQueue::new(),
            age: Age::new(first, ring_time),
            ring_bytes_max,
        }
    }

    /// The last number without a gap before it.
    pub fn last(&self) -> u64 {
        self.ring.next() - 1
    }

    /// Everything up to this number is acknowledged.
    pub fn acked(&self) -> u64 {
        self.acked
    }

    /// What to do with message `number`. `None` for a gap: the sender violates the protocol.
    pub fn arrival(&self, number: u64) -> Option<Arrival> {
        let next = self.ring.next();
        if number > next {
            return None;
        }
        Some(if number == next { Arrival::Next } else { Arrival::Duplicate })
    }

    /// Stores the next message and returns its number. It had `receivers` subscribers so far, and `shards_left`
    /// shards have not reported their number.
    pub fn push(&mut self, frame: Bytes, place: Place, receivers: u64, shards_left: u32) -> u64 {
        self.unacked.push_back((receivers, shards_left));
        let number = self.ring.push(frame, place);
        self.ring.forget_above(self.ring_bytes_max);
        self.forget_counts();
        number
    }

    /// Another shard has reported its number for message `number`.
    pub fn count(&mut self, number: u64, receivers: u64) {
        let Some(index) = number.checked_sub(self.acked + 1) else { return };
        if let Some((count, shards_left)) = self.unacked.get_mut(index as usize) {
            *count += receivers;
            *shards_left = shards_left.saturating_sub(1);
        }
    }

    /// Takes the next acknowledgement: the last number, and the receivers of each message up to it.
    pub fn take_ack(&mut self, receivers: &mut Vec<u64>) -> Option<u64> {
        receivers.clear();
        while let Some((count, 0)) = self.unacked.front().copied() {
            receivers.push(count);
            self.acked_counts.push_back(count);
            self.unacked.pop_front();
            self.acked += 1;
        }
        (!receivers.is_empty()).then_some(self.acked)
    }

    /// The receivers of the acknowledged messages after number `after`, or of the last of them.
    pub fn counts_after(&self, after: u64) -> impl Iterator<Item = u64> {
        let first = self.acked_counts.len().saturating_sub(self.acked.saturating_sub(after) as usize);
        (first..).map_while(|index| self.acked_counts.get(index).copied())
    }

    fn forget_counts(&mut self) {
        let held = (self.acked + 1).saturating_sub(self.ring.first()) as usize;
        while self.acked_counts.len() > held {
            self.acked_counts.pop_front();
        }
    }

    /// The stored messages. Those that may not be on every node yet are needed.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    pub(crate) fn ring_mut(&mut self) -> &mut Ring {
        &mut self.ring
    }

    pub(crate) fn into_ring(self) -> Ring {
        self.ring
    }

    /// Drops messages when they are two to three times as old as the ring's time.
    pub fn age(&mut self, now: Nanos) {
        let Some(first) = self.age.tick(now, self.ring.next()) else { return };
        self.ring.forget_before(first);
        self.forget_counts();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::held_bytes;

    const FRAME: Bytes = Bytes::from_static(&[0; 10]);

    #[test]
    fn messages_are_accepted_once_and_acknowledged_in_order() {
        let mut inbound = Inbound::new(7, 1000, 100);
        assert_eq!(inbound.arrival(7), Some(Arrival::Next));
        assert_eq!(inbound.push("a".into(), Place::default(), 1, 2), 7);
        assert_eq!(inbound.push("b".into(), Place::default(), 5, 0), 8);
        assert_eq!(inbound.arrival(8), Some(Arrival::Duplicate));
        assert_eq!(inbound.arrival(10), None);
        let mut receivers = Vec::new();
        assert_eq!(inbound.take_ack(&mut receivers), None, "7 is still being counted");
        inbound.count(7, 1);
        inbound.count(7, 2);
        assert_eq!(inbound.take_ack(&mut receivers), Some(8));
        assert_eq!(receivers, [4, 5]);
        inbound.count(7, 9);
        assert_eq!(inbound.take_ack(&mut receivers), None);
    }

    /// If an acknowledgement was lost with its stream, its numbers were once missing in PUBLISH's reply.
    #[test]
    fn counts_are_sent_again_after_a_lost_acknowledgement() {
        let mut inbound = Inbound::new(5, 2 * held_bytes(&FRAME), 100);
        let mut receivers = Vec::new();
        for count in 1..=4 {
            inbound.push(FRAME, Place::default(), count, 0);
            inbound.take_ack(&mut receivers);
        }
        assert_eq!(inbound.counts_after(7).collect::<Vec<_>>(), [4]);
        assert_eq!(inbound.counts_after(8).count(), 0);
        assert_eq!(inbound.counts_after(u64::MAX).count(), 0, "an origin that does not say where it is");
        assert_eq!(inbound.counts_after(0).collect::<Vec<_>>(), [3, 4], "5 and 6 have left the ring");
    }

    #[test]
    fn old_messages_are_dropped_by_size_and_age() {
        let mut inbound = Inbound::new(1, 2 * held_bytes(&FRAME), 100);
        for _ in 0..3 {
            inbound.push(FRAME, Place::default(), 0, 0);
        }
        assert!(inbound.ring().get(1).is_none());
        assert_eq!((inbound.ring().first(), inbound.ring().next()), (2, 4));
        for now in [100, 150, 200, 300] {
            inbound.age(now);
        }
        assert!(inbound.ring().get(3).is_none(), "older than two ticks");
        assert_eq!(inbound.last(), 3);
    }
}
