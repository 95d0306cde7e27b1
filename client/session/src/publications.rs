//! Copies of messages: a publisher without a reply sends its message again at another node, with the same number.

use std::{collections::VecDeque, time::Duration};

use ahash::HashMap;
use carillon_proto::position::Publication;
use tokio::time::Instant;

/// Ranges to remember for each publisher. A subscriber that gets all messages of a publisher needs one.
const RANGES_MAX: usize = 8_192;

/// A message is remembered for at least this time: twice the 30 seconds for which publishers repeat it by default.
const PERIOD: Duration = Duration::from_secs(60);

/// A period ends early at this size. That is enough for 100,000 publishers, or for two million ranges.
const PERIOD_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Estimated memory of a publisher without its ranges.
const PUBLISHER_BYTES: usize = 256;

/// The messages of this period and of the one before. Memory therefore follows the number of active publishers.
#[derive(Debug)]
pub(crate) struct Publications {
    current: HashMap<u64, Arrived>,
    previous: HashMap<u64, Arrived>,
    /// The memory of this period, of the previous one, and the limit for each.
    bytes: usize,
    previous_bytes: usize,
    bytes_max: usize,
    /// The end of this period.
    until: Option<Instant>,
}

/// The messages of one publisher.
#[derive(Debug, Default)]
struct Arrived {
    /// The first and last number of each range, in ascending order.
    ranges: VecDeque<(u64, u64)>,
}

impl Arrived {
    fn has(&self, number: u64) -> bool {
        self.ranges.iter().rfind(|(from, _)| *from <= number).is_some_and(|(_, to)| number <= *to)
    }

    /// Returns false if the number has already arrived.
    fn add(&mut self, number: u64) -> bool {
        // Nearly always the end.
        let later = self.ranges.iter().rev().take_while(|(from, _)| *from > number).count();
        let at = self.ranges.len() - later;
        let is_full = self.ranges.len() == RANGES_MAX;
        match at.checked_sub(1).and_then(|before| self.ranges.get_mut(before)) {
            Some((_, to)) if number <= *to => return false,
            Some((_, to)) if number == *to + 1 => *to = number,
            // With one more element, its memory would double.
            _ if is_full && at > 0 => {
                self.ranges.pop_front();
                self.ranges.insert(at - 1, (number, number));
            }
            _ if is_full => {}
            _ => self.ranges.insert(at, (number, number)),
        }
        true
    }
}

impl Publications {
    /// With a limit for the memory of both periods.
    pub(crate) fn within(bytes_max: usize) -> Self {
        let (current, previous) = Default::default();
        Self {
            current,
            previous,
            bytes: 0,
            previous_bytes: 0,
            bytes_max: PERIOD_BYTES_MAX.min(bytes_max / 2),
            until: None,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.previous_bytes
    }

    /// The end of a publisher's last range, if it is this message and no later one has arrived.
    pub(crate) fn end_at(&mut self, Publication { publisher, number }: Publication) -> Option<&mut u64> {
        let earlier = self.previous.get(&publisher).and_then(|arrived| arrived.ranges.back());
        let (_, end) = self.current.get_mut(&publisher)?.ranges.back_mut()?;
        (*end == number && earlier.is_none_or(|(_, end)| *end < number)).then_some(end)
    }

    /// Records a message. Returns false if it is a copy.
    pub(crate) fn note(&mut self, Publication { publisher, number }: Publication, now: Instant) -> bool {
        if self.previous.get(&publisher).is_some_and(|arrived| arrived.has(number)) {
            return false;
        }
        let arrived = self.current.entry(publisher).or_insert_with(|| {
            self.bytes += PUBLISHER_BYTES;
            Arrived::default()
        });
        let before = arrived.ranges.len();
        let is_new = arrived.add(number);
        self.bytes += (arrived.ranges.len() - before) * size_of::<(u64, u64)>();
        if self.bytes >= self.bytes_max || now >= *self.until.get_or_insert_with(|| now + PERIOD) {
            self.previous = std::mem::take(&mut self.current);
            (self.previous_bytes, self.bytes, self.until) = (self.bytes, 0, Some(now + PERIOD));
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_recognised_in_any_order() {
        let mut publications = Publications::within(usize::MAX);
        let mut note =
            |publisher, number| publications.note(Publication { publisher, number }, Instant::now());
        assert!(note(1, 5) && note(1, 9) && note(2, 5), "numbers that are missing are for other subscribers");
        assert!(!note(1, 5) && !note(1, 9) && !note(2, 5));
        assert!(note(1, 7), "a late message is not a copy");
        assert!(!note(1, 7));
    }

    /// Only the last 4096 were known, which a fast publisher sends in less than the time after which a copy can arrive.
    #[test]
    fn copies_are_recognised_after_many_messages() {
        let mut publications = Publications::within(usize::MAX);
        let mut note = |number| publications.note(Publication { publisher: 1, number }, Instant::now());
        assert!((1..100_000).filter(|number| *number != 7).all(&mut note));
        assert!(!note(3) && !note(8) && !note(99_999));
        assert!(note(7) && !note(7));
    }

    #[test]
    fn copies_of_thousands_of_publishers_are_recognised() {
        let (mut publications, start) = (Publications::within(usize::MAX), Instant::now());
        let mut note = |publisher, number, now| publications.note(Publication { publisher, number }, now);
        assert!((0..50_000).all(|publisher| note(publisher, 1, start)));
        assert!(note(0, 2, start + PERIOD));
        assert!((0..50_000).all(|publisher| !note(publisher, 1, start + PERIOD)));
        assert!(note(0, 3, start + 2 * PERIOD));
        assert_eq!(publications.current.len() + publications.previous.len(), 1, "silent ones are forgotten");
    }

    #[test]
    fn memory_is_limited() {
        let (mut publications, now) = (Publications::within(usize::MAX), Instant::now());
        for number in 0..2 * RANGES_MAX as u64 {
            assert!(publications.note(Publication { publisher: 0, number: 2 * number }, now));
        }
        assert_eq!(publications.current[&0].ranges.len(), RANGES_MAX);
        let publishers_max = 2 * PERIOD_BYTES_MAX / PUBLISHER_BYTES;
        for publisher in 1..2 * publishers_max as u64 {
            assert!(publications.note(Publication { publisher, number: 1 }, now));
            assert!(publications.current.len() + publications.previous.len() <= publishers_max);
        }
    }
}
