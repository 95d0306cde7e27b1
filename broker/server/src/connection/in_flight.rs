//! The requests of a connection that wait for other shards or nodes. They complete in any order, and get their replies in order. Pure.

use std::{collections::VecDeque, time::Instant};

use tokio::sync::oneshot;

/// Limit for the requests of a connection that wait for other shards or nodes.
const IN_FLIGHT_MAX: usize = 1024;

/// Limit for their size, in bytes. With a higher limit, a publisher could fill the outboxes of slow subscribers
/// before their shard applies backpressure.
const BYTES_IN_FLIGHT_MAX: usize = 4 * 1024 * 1024;

/// A request that waits for other shards or nodes.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) parts_left: u32,
    pub(super) kind: Kind,
    pub(super) result: PendingResult,
    pub(super) wants_reply: bool,
    pub(super) bytes: usize,
    /// The request's start, if its time is measured.
    pub(super) began: Option<Instant>,
    /// The number of its message in the shard's trail.
    pub(super) record: Option<u64>,
}

/// What a request in flight does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Publish,
    /// A command, a script or a transaction that can change keys.
    Change,
    /// A transaction whose reply the connection's task takes, because other commands belong between its parts.
    Commit,
    /// A read that has a place in the log, between the changes of its connection.
    Read,
    /// A count of subscribers.
    Count,
    /// Nothing more: only its reply waits.
    Done,
}

/// The result of a request in flight, as far as it is known.
#[derive(Debug)]
pub(super) enum PendingResult {
    /// The receivers of a publish: those that their nodes have counted, and those that get it later.
    Receivers { counted: u64, promised: u64 },
    /// None yet: requests of this size wait for the log.
    Proposed(usize),
    /// None yet: a task counts, until this is dropped.
    Counting { bytes: usize, _wanted: oneshot::Sender<()> },
    /// The encoded reply.
    Reply(Vec<u8>),
}

/// The requests of a connection without a reply.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    requests: VecDeque<Pending>,
    /// The number of the first one.
    first: u64,
    /// Size of their payloads or changes.
    bytes: usize,
    /// The part of [`BYTES_IN_FLIGHT_MAX`] that slow links cannot take.
    withheld_bytes: usize,
    /// The numbers of the requests in the log, from the first incomplete one on.
    in_log: VecDeque<u64>,
    /// The numbers after those of the last change, the last publish and the last count.
    changes_end: u64,
    publishes_end: u64,
    counts_end: u64,
    /// Size of the largest change since the last moment without any.
    largest_change: usize,
}

impl InFlight {
    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn has_change(&self) -> bool {
        self.changes_end > self.first
    }

    pub(crate) fn has_publish(&self) -> bool {
        self.publishes_end > self.first
    }

    pub(crate) fn has_count(&self) -> bool {
        self.counts_end > self.first
    }

    /// At least the size of each change in flight.
    pub(crate) fn largest_change(&self) -> usize {
        self.largest_change
    }

    /// Whether a request before this number waits for the log.
    pub(super) fn waits_for_log_before(&self, number: u64) -> bool {
        self.in_log.front().is_some_and(|first| *first < number)
    }

    /// Whether another request must wait for earlier ones.
    pub(super) fn is_full(&self) -> bool {
        self.len() >= IN_FLIGHT_MAX || self.bytes + self.withheld_bytes >= BYTES_IN_FLIGHT_MAX
    }

    /// Lowers the limit for the size of the requests.
    pub(super) fn limit(&mut self, bytes_max: usize) {
        self.withheld_bytes = BYTES_IN_FLIGHT_MAX.saturating_sub(bytes_max.max(1));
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
        let number = self.next_number();
        match request.kind {
            Kind::Publish => self.publishes_end = number + 1,
            Kind::Change | Kind::Commit => {
                let earlier = if self.has_change() { self.largest_change } else { 0 };
                (self.changes_end, self.largest_change) = (number + 1, earlier.max(request.bytes));
                self.in_log.push_back(number);
            }
            Kind::Read => self.in_log.push_back(number),
            Kind::Count => self.counts_end = number + 1,
            Kind::Done => {}
        }
        self.bytes += request.bytes;
        self.requests.push_back(request);
    }

    pub(super) fn get_mut(&mut self, number: u64) -> Option<&mut Pending> {
        self.requests.get_mut(number.checked_sub(self.first)? as usize)
    }

    /// A shard or the other nodes have done their part of a request. `add` records their result.
    pub(super) fn complete_part(&mut self, number: u64, add: impl FnOnce(&mut Pending)) {
        if let Some(request) = self.get_mut(number) {
            request.parts_left -= 1;
            add(request);
        }
        while self
            .in_log
            .front()
            .is_some_and(|next| self.requests[(next - self.first) as usize].parts_left == 0)
        {
            self.in_log.pop_front();
        }
    }

    /// The request with this number, if it is the last one and waits for the log.
    pub(super) fn just_proposed(&mut self, number: u64) -> Option<&mut Pending> {
        self.requests.back_mut().filter(|_| self.in_log.back() == Some(&number))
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
            kind: Kind::Publish,
            result: PendingResult::Receivers { counted: 0, promised: 0 },
            wants_reply: true,
            bytes,
            began: None,
            record: None,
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
        assert_eq!((queue.next_number(), queue.has_publish()), (2, false));
    }

    #[test]
    fn a_publish_waits_for_all_earlier_changes_and_no_later_one() {
        let mut queue = InFlight::default();
        for kind in [Kind::Change, Kind::Change, Kind::Publish, Kind::Change] {
            queue.push(Pending { kind, ..publish(1, 0) });
        }
        complete(&mut queue, 1);
        assert!(queue.waits_for_log_before(2));
        complete(&mut queue, 0);
        assert!(!queue.waits_for_log_before(2) && queue.waits_for_log_before(4));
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
