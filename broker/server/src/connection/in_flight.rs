//! The requests of a connection that wait for other shards or nodes. They complete in any order, and get their replies in order. Pure.

use std::{collections::VecDeque, time::Instant};

/// Limit for the requests of a connection that wait for other shards or nodes.
const IN_FLIGHT_MAX: usize = 1024;

/// Limit for their size, in bytes. With a higher limit, a publisher could fill the outboxes of slow subscribers
/// before their shard applies backpressure.
const BYTES_IN_FLIGHT_MAX: usize = 4 * 1024 * 1024;

/// A publish or a change of keys that waits for other shards or nodes.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) parts_left: u32,
    /// It is a change of keys, or an error between such changes.
    pub(super) changes_keys: bool,
    pub(super) result: PendingResult,
    pub(super) wants_reply: bool,
    pub(super) bytes: usize,
    /// Its start, if its time is measured.
    pub(super) began: Option<Instant>,
}

/// The result of a request in flight, as far as it is known.
#[derive(Debug)]
pub(super) enum PendingResult {
    /// The receivers of a publish.
    Receivers(u64),
    /// The encoded reply.
    Reply(Vec<u8>),
}

/// Either publishes or changes of keys: a client that has read a message must find the keys that were changed before it.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    requests: VecDeque<Pending>,
    /// The number of the first one.
    first: u64,
    /// Size of their payloads or changes.
    bytes: usize,
}

impl InFlight {
    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Whether the requests change keys; `None` without requests.
    pub(super) fn changes_keys(&self) -> Option<bool> {
        self.requests.front().map(|first| first.changes_keys)
    }

    /// Whether another request must wait for earlier ones.
    pub(super) fn is_full(&self) -> bool {
        self.len() >= IN_FLIGHT_MAX || self.bytes >= BYTES_IN_FLIGHT_MAX
    }

    /// The number that [`push`](Self::push) gives the next request.
    pub(super) fn next_number(&self) -> u64 {
        self.first + self.len() as u64
    }

    /// Whether all requests before this number have their replies.
    pub(super) fn is_answered_before(&self, number: u64) -> bool {
        number <= self.first
    }

    pub(super) fn push(&mut self, request: Pending) {
        self.bytes += request.bytes;
        self.requests.push_back(request);
    }

    /// A shard or the other nodes have done their part of a request. `add` records their result.
    pub(super) fn complete_part(&mut self, number: u64, add: impl FnOnce(&mut Pending)) {
        if let Some(request) =
            number.checked_sub(self.first).and_then(|at| self.requests.get_mut(at as usize))
        {
            request.parts_left -= 1;
            add(request);
        }
    }

    /// Removes the oldest request, if it is complete.
    pub(super) fn pop_complete(&mut self) -> Option<Pending> {
        self.bytes -= self.requests.front().filter(|request| request.parts_left == 0)?.bytes;
        self.first += 1;
        self.requests.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn publish(parts_left: u32, bytes: usize) -> Pending {
        Pending {
            parts_left,
            changes_keys: false,
            result: PendingResult::Receivers(0),
            wants_reply: true,
            bytes,
            began: None,
        }
    }

    fn complete(queue: &mut InFlight, number: u64) -> Vec<usize> {
        queue.complete_part(number, |_| {});
        std::iter::from_fn(|| queue.pop_complete()).map(|request| request.bytes).collect()
    }

    #[test]
    fn a_reply_waits_for_all_its_parts_and_for_earlier_requests() {
        let mut queue = InFlight::default();
        queue.push(publish(2, 10));
        queue.push(publish(1, 20));
        assert!(complete(&mut queue, 1).is_empty());
        assert!(complete(&mut queue, 0).is_empty());
        assert!(!queue.is_answered_before(1));
        assert_eq!(complete(&mut queue, 0), [10, 20]);
        assert_eq!((queue.next_number(), queue.changes_keys()), (2, None));
    }

    #[test]
    fn size_and_number_of_requests_are_limited() {
        let mut queue = InFlight::default();
        queue.push(publish(1, BYTES_IN_FLIGHT_MAX));
        assert!(queue.is_full());
        complete(&mut queue, 0);
        for _ in 0..IN_FLIGHT_MAX {
            assert!(!queue.is_full());
            queue.push(publish(1, 0));
        }
        assert!(queue.is_full());
    }
}
