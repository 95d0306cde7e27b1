//! Copies of messages: a publisher without a reply sends its message again, with the same number.
//!
//! The record says at which places of which origins a message has appeared. A subscriber has the message if its position is past such a
//! place. All subscribers of a process therefore share one record, and memory does not grow with their number.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ahash::HashMap;
use carillon_proto::{position::Publication, session::PATIENCE};
use tokio::time::Instant;

use crate::Seen;

/// Limit for the runs of one publisher at one origin. The newer half is exact.
const RUNS_MAX: usize = 8_192;

/// A message is remembered for at least this time. Its publisher can wait for a node before it repeats the message. A subscriber can
/// then wait as long, while the messages of its neighbours end the periods.
const PERIOD: Duration = PATIENCE.saturating_mul(2);

/// A period ends early at this size. That is enough for 100,000 publishers.
const PERIOD_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Estimated memory of a trail without its runs.
const TRAIL_BYTES: usize = 192;

/// The recent messages of each publisher. Clones share the record.
#[derive(Clone, Debug)]
pub struct Publications(Arc<Mutex<Record>>);

impl Publications {
    /// For one subscriber.
    pub fn of_one() -> Self {
        Self::new(false, usize::MAX)
    }

    /// For many subscribers, with a limit for its memory, at which it forgets messages early.
    pub fn shared(bytes_max: usize) -> Self {
        Self::new(true, bytes_max)
    }

    fn new(is_shared: bool, bytes_max: usize) -> Self {
        let (current, previous) = Default::default();
        let bytes_max = PERIOD_BYTES_MAX.min(bytes_max / 2);
        Self(Arc::new(Mutex::new(Record { current, previous, is_shared, bytes_max, until: None })))
    }

    /// The record's approximate memory.
    pub fn bytes(&self) -> usize {
        let record = self.lock();
        record.current.bytes + record.previous.bytes
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Record> {
        // A panic ends only one client, and leaves at worst a forgotten message.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A message at a place of an origin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting<'a> {
    pub(crate) origin: &'a [u8],
    /// The origin's number for it.
    pub(crate) place: i64,
    pub(crate) publication: Publication,
}

/// The messages of this period and of the one before. Memory therefore follows the number of active publishers.
#[derive(Debug)]
pub(crate) struct Record {
    current: Period,
    previous: Period,
    /// Subscribers can be at different positions, so the exact places matter.
    is_shared: bool,
    /// Limit for the memory of a period.
    bytes_max: usize,
    /// The end of this period.
    until: Option<Instant>,
}

#[derive(Debug, Default)]
struct Period {
    by_publisher: HashMap<u64, Vec<Trail>>,
    bytes: usize,
}

/// The messages of one publisher at one origin.
#[derive(Debug)]
struct Trail {
    origin: Box<[u8]>,
    /// In ascending order.
    runs: VecDeque<Run>,
}

/// Messages with consecutive numbers. Each has appeared at the latest at its number plus `offset`.
#[derive(Clone, Copy, Debug)]
struct Run {
    first: u64,
    last: u64,
    offset: i64,
}

/// The run of a new message, which the next messages of its batch continue.
pub(crate) struct OpenRun<'a> {
    run: &'a mut Run,
    /// Up to this number of the publisher, none of them is a copy.
    pub(crate) new_until: u64,
}

impl OpenRun<'_> {
    /// Records the messages up to this number.
    pub(crate) fn extend_to(self, number: u64) {
        debug_assert!(number <= self.new_until);
        self.run.last = self.run.last.max(number);
    }
}

impl Record {
    /// Records a message for a subscriber at this position. Returns `None` if it is a copy for that subscriber.
    pub(crate) fn note(&mut self, sighting: Sighting<'_>, seen: &Seen, now: Instant) -> Option<OpenRun<'_>> {
        if self.current.bytes >= self.bytes_max || now >= *self.until.get_or_insert_with(|| now + PERIOD) {
            (self.previous, self.until) = (std::mem::take(&mut self.current), Some(now + PERIOD));
        }
        let Sighting { origin, place, publication: Publication { publisher, number } } = sighting;
        let Period { by_publisher, bytes } = &mut self.current;
        let publishers = by_publisher.len();
        let earlier = self.previous.by_publisher.get(&publisher).map_or(&[][..], Vec::as_slice);
        let trails = by_publisher.entry(publisher).or_insert_with(|| Vec::with_capacity(1));
        let (mut own, mut has_later) = (None, false);
        for (at, trail) in trails.iter().chain(earlier).enumerate() {
            let is_here = *trail.origin == *origin;
            let is_passed =
                |known| if is_here { known < place } else { seen.has_passed(&trail.origin, known) };
            if trail.place_of(number).is_some_and(is_passed) {
                return None;
            }
            if is_here && at < trails.len() {
                own = Some(at);
            } else {
                has_later |= trail.runs.back().is_some_and(|run| run.last > number);
            }
        }
        let own = own.unwrap_or_else(|| {
            trails.push(Trail { origin: origin.into(), runs: VecDeque::new() });
            *bytes += TRAIL_BYTES;
            trails.len() - 1
        });
        let trail = &mut trails[own];
        let before = trail.bytes();
        // When memory gets short, only trails below an equal share grow, so that a flood leaves each publisher that share.
        trail.make_room(*bytes < self.bytes_max / 2 || before * publishers < self.bytes_max / 4);
        let at = trail.add(number, place.wrapping_sub(number as i64), self.is_shared);
        *bytes += trail.bytes() - before;
        let new_until = match trail.runs.get(at + 1) {
            _ if has_later => number,
            Some(next) => next.first - 1,
            None => u64::MAX,
        };
        Some(OpenRun { run: &mut trail.runs[at], new_until })
    }
}

impl Trail {
    fn bytes(&self) -> usize {
        self.runs.capacity() * size_of::<Run>()
    }

    /// The index of the first run that does not end before this number.
    #[inline]
    fn find(&self, number: u64) -> usize {
        match self.runs.back() {
            Some(last) if last.last < number => self.runs.len(),
            Some(last) if last.first <= number => self.runs.len() - 1,
            _ => self.runs.partition_point(|run| run.last < number),
        }
    }

    /// The latest place at which this message can have appeared first.
    fn place_of(&self, number: u64) -> Option<i64> {
        let run = self.runs.get(self.find(number)).filter(|run| run.first <= number)?;
        Some(run.offset.wrapping_add(number as i64))
    }

    /// Returns the index of the message's run. No earlier place of it is known.
    fn add(&mut self, number: u64, offset: i64, is_exact: bool) -> usize {
        let mut at = self.find(number);
        match self.runs.get(at).copied().filter(|run| run.first <= number) {
            Some(run) if run.offset == offset => return at,
            // A subscriber that is behind the others knows an earlier place.
            Some(run) => {
                self.runs.remove(at);
                if number < run.last {
                    self.runs.insert(at, Run { first: number + 1, ..run });
                }
                if run.first < number {
                    self.runs.insert(at, Run { last: number - 1, ..run });
                    at += 1;
                }
            }
            None => {}
        }
        let new = Run { first: number, last: number, offset };
        if let Some(before) = at.checked_sub(1).map(|before| &mut self.runs[before])
            && (before.offset == offset || !is_exact)
            && before.absorb(new)
        {
            return at - 1;
        }
        self.runs.insert(at, new);
        at
    }

    /// Before two more runs, merges the older half of a full trail, and forgets its oldest runs if that frees too little.
    #[inline]
    fn make_room(&mut self, may_grow: bool) {
        let len = self.runs.len();
        if len + 2 <= self.runs.capacity() || len < 8 || may_grow && self.runs.capacity() < RUNS_MAX {
            return;
        }
        let mut older: Vec<_> = self.runs.drain(..len / 2).collect();
        older.dedup_by(|next, run| run.absorb(*next));
        older.into_iter().rev().take(len / 4).for_each(|run| self.runs.push_front(run));
    }
}

impl Run {
    /// Takes in a run that follows directly. The places of its own messages may then count as later, but never as earlier.
    fn absorb(&mut self, next: Self) -> bool {
        let is_next = self.last + 1 == next.first && self.offset <= next.offset;
        if is_next {
            (self.last, self.offset) = (next.last, next.offset);
        }
        is_next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Subscriber(Publications, Seen, Instant);

    impl Subscriber {
        fn of(publications: &Publications) -> Self {
            Self(publications.clone(), Seen::default(), Instant::now())
        }

        /// Whether it passes on this message of a publisher, at this place of an origin.
        fn gets(&mut self, (publisher, number): (u64, u64), origin: &str, place: u64) -> bool {
            let (origin, place) = (origin.as_bytes(), place as i64);
            assert!(self.1.note(origin, place));
            let sighting = Sighting { origin, place, publication: Publication { publisher, number } };
            self.0.lock().note(sighting, &self.1, self.2).is_some()
        }
    }

    fn both_kinds() -> [Subscriber; 2] {
        [Publications::of_one(), Publications::shared(usize::MAX)].map(|record| Subscriber::of(&record))
    }

    #[test]
    fn copies_are_recognised_in_any_order() {
        for mut one in both_kinds() {
            assert!(one.gets((1, 5), "a", 1) && one.gets((1, 9), "a", 2) && one.gets((2, 5), "a", 3));
            assert!(!one.gets((1, 5), "b", 1) && !one.gets((1, 9), "a", 4) && !one.gets((2, 5), "b", 2));
            assert!(one.gets((1, 7), "b", 3), "a late message is not a copy");
            assert!(!one.gets((1, 7), "a", 5));
        }
    }

    /// Only the last 4096 were known, which a fast publisher sends in less than the time after which a copy can arrive.
    #[test]
    fn copies_are_recognised_after_many_messages() {
        for mut one in both_kinds() {
            assert!((1..100_000).filter(|n| *n != 7).all(|n| one.gets((1, n), "a", 3 * n)));
            assert!(![3, 8, 99_999].into_iter().any(|n| one.gets((1, n), "b", n)));
            assert!(one.gets((1, 7), "c", 1) && !one.gets((1, 7), "c", 2));
        }
    }

    #[test]
    fn a_message_that_only_a_neighbour_has_got_is_no_copy() {
        let record = Publications::shared(usize::MAX);
        let (mut ahead, mut behind) = (Subscriber::of(&record), Subscriber::of(&record));
        assert!((1..20_000).all(|n| ahead.gets((1, n), "dead", 2 * n)));
        assert!((1..19_000).all(|n| behind.gets((1, n), "dead", 2 * n)));
        for n in 18_000..21_000 {
            assert_eq!(ahead.gets((1, n), "b", n), n >= 20_000);
            assert_eq!(behind.gets((1, n), "b", n), n >= 19_000);
        }
    }

    #[test]
    fn a_slow_subscriber_drops_the_copy_that_was_new_to_a_neighbour() {
        let record = Publications::shared(usize::MAX);
        let (mut slow, mut new) = (Subscriber::of(&record), Subscriber::of(&record));
        assert!((1..=3).all(|n| new.gets((1, n), "a", 10 + n)));
        assert!(slow.gets((1, 2), "a", 2));
        assert_eq!([1, 2, 3].map(|n| slow.gets((1, n), "a", 10 + n)), [true, false, true]);
    }

    #[test]
    fn copies_of_thousands_of_publishers_are_recognised() {
        let mut one = Subscriber::of(&Publications::of_one());
        assert!((1..50_000).all(|publisher| one.gets((publisher, 1), "a", publisher)));
        one.2 += PERIOD;
        assert!((1..50_000).all(|publisher| !one.gets((publisher, 1), "b", publisher)));
        one.2 += PERIOD;
        assert!(one.gets((1, 2), "c", 1));
        assert!(one.0.bytes() < 1024, "silent ones are forgotten");
    }

    #[test]
    fn a_flood_neither_exceeds_the_limit_nor_displaces_others() {
        const BYTES_MAX: usize = 1024 * 1024;
        let mut one = Subscriber::of(&Publications::shared(BYTES_MAX));
        for n in 1..500_000 {
            assert!(one.gets((n % 100, n), "a", n));
            assert!(n % 20_000 > 0 || one.gets((100, n), "b", n));
        }
        assert!(!one.gets((100, 20_000), "c", 1));
        assert!((101..100_000).all(|publisher| one.gets((publisher, 1), "d", publisher)));
        assert!(one.0.bytes() <= BYTES_MAX + 1024, "{}", one.0.bytes());
    }
}
