//! Which messages one broker has and the other one lacks. Pure: no sockets and no clock.
//!
//! The bridge subscribes to both brokers, so it also receives the messages that it has published itself. Nothing
//! in a message says where it comes from, and the payload must not change. So the bridge pairs messages: what
//! it receives from one broker is missing at the other one, until that one delivers the same message. Only
//! unpaired messages are published. Equal messages are interchangeable, so it does not matter which of them
//! form a pair.
//!
//! This also shows which messages arrived before a connection was lost, and it lets a second bridge take over:
//! while another bridge publishes, the pairs form without any work of this one. Messages that stay unpaired
//! are those that the other bridge has not delivered, or those whose other half this one has missed because it had
//! not subscribed yet. The other bridge therefore confirms what it has carried, in terms of its own beats.

use std::{
    collections::{HashMap, VecDeque},
    time::Instant,
};

use ahash::RandomState;
use bytes::Bytes;

use crate::side::{Each, Side};

/// Memory for each waiting message, in addition to its channel and payload.
const OVERHEAD_BYTES: usize = 128;

/// Limit for the beats that wait for a confirmation: those of `BridgeSettings::waiting_time_max`, and some more.
const LANDMARKS_MAX: usize = 64;

/// A message without the subscription that matched it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Parcel {
    pub(crate) is_shard: bool,
    pub(crate) channel: Bytes,
    pub(crate) payload: Bytes,
}

/// What follows from a message that a broker has delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Heard {
    /// The other broker has it, too.
    Paired,
    /// The other broker lacks it.
    New,
    /// The other broker lacks it, and there is no room to remember that.
    Dropped,
}

/// The messages that each broker lacks.
#[derive(Debug)]
pub(crate) struct Mirror {
    lacking: Each<Lacking>,
    hasher: RandomState,
    bytes_max: usize,
}

/// The messages that one broker has not delivered to the bridge, the oldest first.
#[derive(Debug, Default)]
struct Lacking {
    entries: VecDeque<Entry>,
    /// Number of entries at the front that were published there.
    sent: usize,
    /// How many entries have each hash: most messages are found to be new without a search.
    hashes: HashMap<u64, usize>,
    bytes: usize,
    /// Number of the next entry.
    next: u64,
    /// The last beats at the other broker, the oldest first.
    landmarks: VecDeque<Landmark>,
}

/// The beat of an active bridge, which all subscribers of its broker get between the same messages.
#[derive(Clone, Copy, Debug)]
struct Landmark {
    bridge: u64,
    beat: u64,
    /// The number of the first entry after it.
    entry: u64,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    hash: u64,
    parcel: Parcel,
    since: Instant,
    /// The bridge will receive it from this broker.
    is_heard_back: bool,
}

impl Mirror {
    /// With a limit for the messages that each broker lacks.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { lacking: Each::default(), hasher: RandomState::new(), bytes_max }
    }

    /// Records a message from a broker. `publishes` says whether this bridge publishes what is missing: then a
    /// message that it has not published yet cannot be the one that it receives.
    pub(crate) fn receive(
        &mut self,
        at: Side,
        parcel: Parcel,
        publishes: bool,
        is_heard_back: bool,
        now: Instant,
    ) -> Heard {
        let hash = self.hasher.hash_one(&parcel);
        if self.lacking[at].pair(hash, &parcel, publishes) {
            return Heard::Paired;
        }
        let bytes_max = self.bytes_max;
        let lacking = &mut self.lacking[at.other()];
        let bytes = parcel.bytes();
        if lacking.bytes + bytes > bytes_max {
            return Heard::Dropped;
        }
        lacking.bytes += bytes;
        *lacking.hashes.entry(hash).or_default() += 1;
        lacking.entries.push_back(Entry { number: lacking.next, hash, parcel, since: now, is_heard_back });
        lacking.next += 1;
        Heard::New
    }

    /// The next message to publish at a broker, and since when it waits.
    pub(crate) fn peek(&self, side: Side) -> Option<(&Parcel, Instant)> {
        let lacking = &self.lacking[side];
        lacking.entries.get(lacking.sent).map(|entry| (&entry.parcel, entry.since))
    }

    /// Takes the next message to publish at a broker.
    pub(crate) fn next(&mut self, side: Side) -> Option<Parcel> {
        let lacking = &mut self.lacking[side];
        let entry = lacking.entries.get(lacking.sent)?;
        let parcel = entry.parcel.clone();
        if entry.is_heard_back {
            lacking.sent += 1;
        } else {
            lacking.remove(lacking.sent);
        }
        Some(parcel)
    }

    /// A mark that follows the published messages on the same connection.
    pub(crate) fn mark(&self, side: Side) -> u64 {
        let lacking = &self.lacking[side];
        lacking.entries.get(lacking.sent).map_or(lacking.next, |entry| entry.number)
    }

    /// The broker has delivered a mark: it will not deliver what was published before. Returns how many
    /// messages the bridge has not received, because its subscription was interrupted. Messages of shard channels arrive on another
    /// connection, perhaps later.
    pub(crate) fn pass(&mut self, side: Side, mark: u64) -> usize {
        let lacking = &mut self.lacking[side];
        let (mut at, before) = (0, lacking.entries.len());
        while at < lacking.sent
            && let Some(entry) = lacking.entries.get(at).filter(|entry| entry.number < mark)
        {
            if entry.parcel.is_shard { at += 1 } else { lacking.remove(at) }
        }
        before - lacking.entries.len()
    }

    /// A broker has delivered a beat of an active bridge.
    pub(crate) fn note_beat(&mut self, at: Side, bridge: u64, beat: u64) {
        let Lacking { landmarks, next, .. } = &mut self.lacking[at.other()];
        if landmarks.len() == LANDMARKS_MAX {
            landmarks.pop_front();
        }
        landmarks.push_back(Landmark { bridge, beat, entry: *next });
    }

    /// The last beat of this bridge at the other broker, before which it has published all messages at this one.
    pub(crate) fn carried(&self, side: Side, bridge: u64) -> Option<u64> {
        let is_passed = |landmark: &&Landmark| landmark.bridge == bridge && landmark.entry <= self.mark(side);
        self.lacking[side].landmarks.iter().rfind(is_passed).map(|landmark| landmark.beat)
    }

    /// Forgets the messages before a beat, because that bridge has [carried](Self::carried) them to this broker.
    pub(crate) fn forget_carried(&mut self, side: Side, bridge: u64, beat: u64) {
        let lacking = &mut self.lacking[side];
        let found = lacking.landmarks.iter().find(|one| one.bridge == bridge && one.beat == beat);
        if let Some(&Landmark { entry: end, .. }) = found {
            lacking.remove_while(|_, entry| entry.number < end);
        }
    }

    /// The connection on which messages were published is lost. Those that the broker has not delivered will be
    /// published again. Returns their number.
    pub(crate) fn send_again(&mut self, side: Side) -> usize {
        std::mem::take(&mut self.lacking[side].sent)
    }

    /// The same, if the subscription was interrupted as well, so that it is unknown which messages arrived:
    /// they are not published again. Returns their number.
    pub(crate) fn forget_sent(&mut self, side: Side) -> usize {
        self.lacking[side].remove_while(|lacking, _| lacking.sent > 0)
    }

    /// Forgets messages that have waited since before `then`. Returns the number of those that were not published.
    pub(crate) fn forget_older(&mut self, side: Side, then: Instant) -> usize {
        let lacking = &mut self.lacking[side];
        let unsent = |lacking: &Lacking| lacking.entries.len() - lacking.sent;
        let before = unsent(lacking);
        lacking.remove_while(|_, entry| entry.since < then);
        before - unsent(lacking)
    }

    /// The memory of the messages that a broker lacks.
    pub(crate) fn bytes(&self, side: Side) -> usize {
        self.lacking[side].bytes
    }
}

impl Lacking {
    /// Removes the first equal message. Returns whether there was one.
    fn pair(&mut self, hash: u64, parcel: &Parcel, only_sent: bool) -> bool {
        if !self.hashes.contains_key(&hash) {
            return false;
        }
        let end = if only_sent { self.sent } else { self.entries.len() };
        let is_equal = |entry: &Entry| entry.hash == hash && entry.parcel == *parcel;
        let Some(at) = self.entries.range(..end).position(is_equal) else { return false };
        self.remove(at);
        true
    }

    fn remove(&mut self, at: usize) {
        let Some(entry) = self.entries.remove(at) else { return };
        self.sent -= usize::from(at < self.sent);
        self.bytes -= entry.parcel.bytes();
        if let Some(count) = self.hashes.get_mut(&entry.hash) {
            *count -= 1;
            if *count == 0 {
                self.hashes.remove(&entry.hash);
            }
        }
    }

    /// Removes entries from the front.
    fn remove_while(&mut self, is_over: impl Fn(&Self, &Entry) -> bool) -> usize {
        let before = self.entries.len();
        while self.entries.front().is_some_and(|entry| is_over(self, entry)) {
            self.remove(0);
        }
        before - self.entries.len()
    }
}

impl Parcel {
    fn bytes(&self) -> usize {
        self.channel.len() + self.payload.len() + OVERHEAD_BYTES
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Heard::*, *};

    fn parcel(payload: &str) -> Parcel {
        Parcel {
            is_shard: false,
            channel: Bytes::from_static(b"news"),
            payload: Bytes::copy_from_slice(payload.as_bytes()),
        }
    }

    struct Test(Mirror, Instant);

    impl Test {
        fn new() -> Self {
            Self(Mirror::new(10_000), Instant::now())
        }

        fn receive(&mut self, at: Side, payload: &str, publishes: bool) -> Heard {
            self.0.receive(at, parcel(payload), publishes, true, self.1)
        }

        fn sent(&mut self, side: Side) -> Vec<String> {
            let text = |parcel: Parcel| String::from_utf8_lossy(&parcel.payload).into_owned();
            std::iter::from_fn(|| self.0.next(side)).map(text).collect()
        }
    }

    #[test]
    fn a_message_crosses_once_and_in_order() {
        let mut test = Test::new();
        for payload in ["a", "b", "a"] {
            assert_eq!(test.receive(Side::From, payload, true), New);
        }
        assert_eq!(test.sent(Side::To), ["a", "b", "a"]);
        for payload in ["a", "b", "a"] {
            assert_eq!(test.receive(Side::To, payload, true), Paired);
        }
        assert_eq!((test.sent(Side::From), test.0.bytes(Side::To)), (Vec::new(), 0));
    }

    #[test]
    fn equal_messages_of_both_brokers_cross_both_ways() {
        let mut test = Test::new();
        assert_eq!(test.receive(Side::From, "x", true), New);
        assert_eq!(test.receive(Side::To, "x", true), New, "it was published there by someone else");
        assert_eq!((test.sent(Side::To), test.sent(Side::From)), (vec!["x".into()], vec!["x".into()]));
        assert_eq!(
            (test.receive(Side::To, "x", true), test.receive(Side::From, "x", true)),
            (Paired, Paired)
        );
    }

    #[test]
    fn only_what_did_not_arrive_is_sent_again() {
        let mut test = Test::new();
        for payload in ["a", "b", "c", "d"] {
            test.receive(Side::From, payload, true);
        }
        assert_eq!(test.sent(Side::To).len(), 4);
        test.receive(Side::To, "a", true);
        test.receive(Side::To, "b", true);
        test.receive(Side::From, "e", true);
        assert_eq!(test.0.send_again(Side::To), 2);
        assert_eq!(test.sent(Side::To), ["c", "d", "e"]);
        assert_eq!(test.0.forget_sent(Side::To), 3);
        assert!(test.sent(Side::To).is_empty());
    }

    #[test]
    fn a_mark_ends_the_wait_for_messages_before_it() {
        let mut test = Test::new();
        test.receive(Side::From, "a", true);
        test.receive(Side::From, "b", true);
        assert_eq!(test.0.next(Side::To), Some(parcel("a")));
        let mark = test.0.mark(Side::To);
        assert_eq!(test.0.next(Side::To), Some(parcel("b")));
        assert_eq!(test.0.pass(Side::To, mark), 1, "only the first one was before the mark");
        assert_eq!(test.receive(Side::To, "b", true), Paired);
        let mark = test.0.mark(Side::To);
        test.receive(Side::From, "c", true);
        assert_eq!(test.0.pass(Side::To, mark), 0);
        assert_eq!(test.sent(Side::To), ["c"]);
    }

    /// Another connection delivers them. A late one was published back to where it came from.
    #[test]
    fn messages_of_shard_channels_may_follow_a_mark() {
        let mut test = Test::new();
        let shard = Parcel { is_shard: true, ..parcel("s") };
        assert_eq!(test.0.receive(Side::From, shard.clone(), true, true, test.1), New);
        test.receive(Side::From, "a", true);
        assert_eq!(test.sent(Side::To), ["s", "a"]);
        let mark = test.0.mark(Side::To);
        assert_eq!(test.0.pass(Side::To, mark), 1);
        assert_eq!(test.0.receive(Side::To, shard, true, true, test.1), Paired);
    }

    #[test]
    fn a_second_bridge_knows_what_the_first_one_left_undone() {
        let mut test = Test::new();
        // In the order in which a subscriber of both may receive them.
        test.receive(Side::From, "a", false);
        test.receive(Side::To, "a", false);
        test.receive(Side::To, "b", false);
        test.receive(Side::From, "b", false);
        test.receive(Side::From, "c", false);
        test.receive(Side::To, "d", false);
        assert_eq!((test.sent(Side::To), test.sent(Side::From)), (vec!["c".into()], vec!["d".into()]));
    }

    #[test]
    fn a_late_second_bridge_forgets_only_what_the_first_one_has_carried() {
        let (mut first, mut second) = (Test::new(), Test::new());
        for (beat, payload) in [(1, "a"), (2, "b")] {
            for test in [&mut first, &mut second] {
                test.receive(Side::From, payload, false);
                test.0.note_beat(Side::From, 7, beat);
            }
        }
        assert_eq!(first.0.carried(Side::To, 7), None);
        assert_eq!(first.0.next(Side::To), Some(parcel("a")));
        assert_eq!(first.0.carried(Side::To, 7), Some(1));
        second.0.forget_carried(Side::To, 7, 1);
        second.0.forget_carried(Side::To, 8, 2);
        assert_eq!(second.sent(Side::To), ["b"]);
    }

    #[test]
    fn waiting_messages_are_limited() {
        let mut test = Test::new();
        let heard: Vec<Heard> = (0..100).map(|n| test.receive(Side::From, &n.to_string(), true)).collect();
        assert!(heard[0] == New && heard[99] == Dropped);
        let later = test.1 + Duration::from_secs(1);
        assert!(test.0.forget_older(Side::To, later) > 50);
        assert_eq!((test.0.bytes(Side::To), test.receive(Side::From, "x", true)), (0, New));
        assert_eq!(
            test.0.receive(Side::To, Parcel { is_shard: true, ..parcel("s") }, true, false, later),
            New
        );
        assert_eq!(test.sent(Side::From), ["s"]);
        assert_eq!(test.0.bytes(Side::From), 0, "the bridge does not hear it there");
    }
}
