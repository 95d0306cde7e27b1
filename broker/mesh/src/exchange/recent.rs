//! Provides recent messages for resuming clients, from the rings that the nodes need anyway.
//!
//! A client sends its last number of each origin, and the epoch of its view. An origin that it does not list
//! either entered a later view, so that the client has seen nothing of it, or had ended before. The first
//! view in which this node knew the origin distinguishes the two cases, because incarnations never return.
//!
//! A replay merges the origins by the [order](carillon_proto::peer::Publish::order) of their messages, which is the same at every node. It does not matter
//! when, or from which node, a message has arrived here.

use std::collections::BTreeMap;

use bytes::Bytes;
use carillon_proto::{
    peer::PublishRef,
    position::{Cursor, Gap, Origin, Position, Publication, Recent, RecentFrame, Stamp},
};

use super::{Exchange, FromLog, NodeIncarnation, ORDERS_OF_AN_EPOCH, stored::Stored};
use crate::{Age, Inbound, Nanos, Place, Ring, ring::held_bytes};

/// Messages in one step, so that a client that was away for long does not delay others.
const FRAMES_MAX: usize = 1024;

/// Approximate limit for their size.
const BYTES_MAX: usize = 1024 * 1024;

/// A client is expected back for this long. In a quiet cluster, it can resume without a gap long after the time of recent messages.
const DEMAND_TIME: Nanos = 3_600_000_000_000;

/// The id of a node without a cluster. No cluster assigns it.
pub const NO_NODE: u64 = 0;

/// The origin of an incarnation's messages.
pub fn origin(key: NodeIncarnation) -> Origin {
    Origin { node: key.0, incarnation: key.1 }
}

impl<T> Exchange<T> {
    /// The position with each origin that has not ended.
    pub fn position(&self) -> Position {
        let departed = self.departed.iter().map(|(key, departed)| (key, &departed.inbound));
        let present = self.origins.iter().filter_map(|(key, origin)| Some((key, origin.inbound.as_ref()?)));
        let others = departed.chain(present).map(|(key, inbound)| (origin(*key), inbound.last()));
        let own = (origin(self.me()), self.outbound.last());
        let last: BTreeMap<Origin, u64> = others.chain([own]).collect();
        let seen = last.into_iter().map(|(origin, number)| Stamp { origin, number });
        Position {
            epoch: self.view.epoch,
            seen: seen.chain(self.from_log.as_ref().map(FromLog::last)).collect(),
        }
    }

    /// The next recent messages after `cursor`, which is advanced. Repeat the call until the result has an
    /// end. After an early result, [`advance`](Self::advance) may have questions for other nodes.
    pub fn recent(&mut self, cursor: &mut Cursor, now: Nanos) -> Recent {
        // The log keeps its name when the volumes go back to a snapshot, so it proves nothing.
        let mut of_nodes = cursor.next.keys().filter(|origin| !origin.is_log());
        let shares_view = of_nodes.clone().any(|origin| self.view.has(origin.node, origin.incarnation));
        let has_any = of_nodes.any(|origin| self.history.records.contains_key(origin));
        if self.node == NO_NODE && !has_any {
            // The position comes from an earlier run of this single node, or from a cluster with its own
            // epochs. In a cluster, this case would look like a client whose origins have all left, which has
            // received the earlier messages.
            cursor.epoch = 0;
        }
        let mut wanted = cursor.clone();
        for (origin, _) in self.history.records.iter().filter(|(_, record)| cursor.epoch < record.since) {
            wanted.next.entry(*origin).or_insert(1);
        }
        if self.is_behind(cursor, shares_view) || !cursor.has_begun && self.waits_for_catch_up(&wanted, now) {
            return Recent { is_early: true, ..Recent::default() };
        }
        let stored: Origins<'_> =
            wanted.next.keys().filter_map(|origin| Some((*origin, self.stored(*origin)?))).collect();
        let mut recent = Recent { gaps: skip_gaps(&stored, &mut wanted, has_any), ..Recent::default() };
        if recent.gaps.is_empty() && cursor.epoch < self.history.complete_after() {
            recent.gaps.push(Gap { origin: Origin::UNKNOWN, first: 1, last: None });
        }
        if !recent.gaps.is_empty() {
            if !shares_view {
                recent.gaps.extend(rewind_log(&stored, &mut wanted));
            }
            recent.after_gaps =
                self.after_crash(&recent.gaps, &wanted, now).or_else(|| Some(self.position()));
        }
        *cursor = Cursor { epoch: self.view.epoch, next: wanted.next, has_begun: true };
        let mut bytes = 0;
        while recent.frames.len() < FRAMES_MAX && bytes < BYTES_MAX {
            let Some((stamp, frame, place)) = next_to_come(&stored, cursor) else {
                recent.end = Some(self.position());
                break;
            };
            bytes += frame.len();
            if self.repeats.is_empty() || !self.is_late(frame, cursor) {
                recent.frames.push(RecentFrame { stamp, frame: frame.clone(), arrived_ns: place.arrived });
            } else if !recent.frames.is_empty() {
                // The caller may turn the cursor back to one of these frames. It could not do that for a skipped one.
                break;
            }
            cursor.next.insert(stamp.origin, stamp.number + 1);
        }
        recent
    }

    /// If the origins of these gaps have just left: the position at which the first view without them began. Publishers have held messages
    /// during the outage, and have sent them before the subscribers learn of the gap.
    ///
    /// All origins continue at the same order, so no publisher's messages have a hole from there on.
    fn after_crash(&self, gaps: &[Gap], cursor: &Cursor, now: Nanos) -> Option<Position> {
        let records = &self.history.records;
        let last_view = |gap: &Gap| {
            records.get(&gap.origin).map_or(Some(self.history.complete_after()), |record| record.until)
        };
        let last_view = gaps.iter().try_fold(0, |last, gap| Some(last_view(gap)?.max(last)))?;
        let order = (last_view + 1).saturating_mul(ORDERS_OF_AN_EPOCH);
        let Position { epoch, seen } = self.position();
        let mut last: BTreeMap<Origin, u64> =
            seen.into_iter().map(|stamp| (stamp.origin, stamp.number)).collect();
        for (origin, _) in
            records.iter().filter(|(_, record)| record.until.is_none_or(|until| until > last_view))
        {
            let Some((first, place)) = self.stored(*origin)?.first_from(order) else { continue };
            if now.saturating_sub(place.arrived) > 2 * self.settings.ring_time {
                return None;
            }
            last.insert(*origin, first.max(cursor.next.get(origin).copied().unwrap_or(1)) - 1);
        }
        Some(Position {
            epoch,
            seen: last.into_iter().map(|(origin, number)| Stamp { origin, number }).collect(),
        })
    }

    /// Whether a message is the [late copy](super::repeats) of one that its publisher has repeated before the cursor.
    fn is_late(&self, frame: &[u8], cursor: &Cursor) -> bool {
        let has_passed =
            |stamp: Stamp| cursor.next.get(&stamp.origin).is_some_and(|next| *next > stamp.number);
        PublishRef::of_frame(frame).is_ok_and(|publish| {
            publish
                .publication
                .is_some_and(|known| self.repeats.is_late(known, publish.repeated_by, has_passed))
        })
    }

    /// Makes room for a message that is about to be stored, and returns its place. With an `order` of 0, it follows all known messages.
    pub(super) fn make_room(&mut self, frame: &Bytes, order: u64) -> Place {
        self.untrimmed_bytes += held_bytes(frame);
        if self.untrimmed_bytes >= self.settings.step_bytes() {
            self.trim();
        }
        let order = if order == 0 { self.clock + 1 } else { order };
        self.clock = self.clock.max(order);
        Place { order, arrived: self.now }
    }

    /// Drops the oldest messages that are stored only for resuming clients, until those of all origins together are within their
    /// limit.
    pub(super) fn trim(&mut self) {
        self.earlier_bytes += std::mem::take(&mut self.untrimmed_bytes) as u64;
        let bytes: usize = self.rings_mut().map(|ring| ring.recent_bytes()).sum();
        let mut excess = bytes.saturating_sub(self.settings.recent.bytes_max);
        if excess == 0 {
            return;
        }
        let mut rings: Vec<&mut Ring> = self.rings_mut().collect();
        while excess > 0 {
            let dated = rings.iter_mut().filter_map(|ring| Some((ring.oldest_recent()?, ring)));
            let Some((_, oldest)) = dated.min_by_key(|(order, _)| *order) else { return };
            excess = excess.saturating_sub(oldest.forget_one().unwrap_or_default());
        }
    }

    /// The memory that all messages so far have needed; `None` while no client resumes.
    pub fn total_bytes(&self, now: Nanos) -> Option<u64> {
        (now < self.recent_until).then_some(self.earlier_bytes + self.untrimmed_bytes as u64)
    }

    /// A client may have got a position: recent messages stay for their whole time.
    pub fn keep_recent(&mut self, now: Nanos) {
        self.expect_clients(now);
        self.clients_until = self.recent_until;
    }

    /// The same without evidence of such a client. That is no reason to [save](Self::save) messages.
    pub(super) fn expect_clients(&mut self, now: Nanos) {
        self.recent_until = now + DEMAND_TIME + 3 * self.settings.stored_time();
    }

    /// Without such clients, drops recent messages after two to three leases. News of the first one takes two at most: one to the leader, and
    /// one from it. Outside of a view, no such news arrives.
    pub(super) fn forget_unwanted(&mut self, now: Nanos) {
        if !self.is_complete() {
            self.unwanted = Age::new(1, self.settings.lease);
        }
        let old = self.unwanted.tick(now, self.clock + 1);
        if let Some(old) = old.filter(|_| now >= self.recent_until) {
            self.rings_mut().for_each(|ring| ring.forget_recent_before(old));
        }
    }

    fn rings_mut(&mut self) -> impl Iterator<Item = &mut Ring> {
        let departed = self.departed.values_mut().map(|departed| &mut departed.inbound);
        let present = self.origins.values_mut().filter_map(|origin| origin.inbound.as_mut());
        let from_log = self.from_log.as_mut().map(|log| &mut log.ring);
        let growing = departed.chain(present).map(Inbound::ring_mut).chain([self.outbound.ring_mut()]);
        growing.chain(from_log).chain(self.history.rings_mut())
    }

    /// Whether the client must wait until this node has the client's view: messages that arrive here
    /// meanwhile would look new, but the client already has them.
    fn is_behind(&self, cursor: &Cursor, shares_view: bool) -> bool {
        // If the client's view is on its way, this node is a member of it. Otherwise a newer epoch is one of another cluster, or of a
        // history that a snapshot has undone, and waiting is useless.
        if self.view.epoch < cursor.epoch && (shares_view || cursor.next.is_empty()) {
            return true;
        }
        // An origin of the client's view that the client does not list had ended there.
        let is_past = |departed: Origin| {
            !cursor.next.contains_key(&departed)
                && self.history.records.get(&departed).is_some_and(|record| cursor.epoch >= record.since)
        };
        !self.is_complete() || self.departed.keys().copied().map(origin).any(is_past)
    }
}

/// The messages of the origins of a cursor.
type Origins<'a> = BTreeMap<Origin, Stored<'a>>;

/// Returns the gaps after a cursor, and moves it past those of a known size. A gap of unknown size follows the stored messages.
fn skip_gaps(origins: &Origins<'_>, cursor: &mut Cursor, has_any: bool) -> Vec<Gap> {
    let mut gaps = Vec::new();
    cursor.next.retain(|&origin, next| {
        let Some(stored) = origins.get(&origin) else {
            // The very first message of the log may not have arrived here yet.
            let is_on_its_way = origin.is_log() && has_any;
            gaps.extend((!is_on_its_way).then_some(Gap { origin, first: *next, last: None }));
            return is_on_its_way;
        };
        let last = stored.last().min(stored.end.unwrap_or(u64::MAX));
        // A client learns of a gap before the messages, so it cannot get those before a hole.
        if let Some(hole) = stored.holes(*next, last).last() {
            gaps.push(Gap { origin, first: *next, last: Some(hole.last) });
            *next = hole.last + 1;
        }
        let first = (last + 1).max(*next);
        if !cursor.has_begun && stored.end.is_none_or(|end| first <= end) {
            gaps.push(Gap { origin, first, last: None });
        }
        true
    });
    gaps
}

/// Moves a cursor back that is ahead of the log, and returns a gap from there. The volumes have gone back to a snapshot, and the log
/// uses these numbers again.
fn rewind_log(origins: &Origins<'_>, cursor: &mut Cursor) -> Option<Gap> {
    let (&origin, next) = cursor.next.iter_mut().next_back().filter(|(origin, _)| origin.is_log())?;
    let first = origins.get(&origin).map_or(0, Stored::last) + 1;
    (*next > first).then(|| {
        *next = first;
        Gap { origin, first, last: None }
    })
}

/// Of the next messages of all origins, the one with the lowest order. A message therefore follows the earlier ones of its publisher, and the one that
/// it answers.
fn next_to_come<'a>(origins: &Origins<'a>, cursor: &Cursor) -> Option<(Stamp, &'a Bytes, Place)> {
    let next_of = |origin: Origin| {
        let (stored, number) = (origins.get(&origin)?, *cursor.next.get(&origin)?);
        let (frame, place) = stored.get(number).filter(|_| stored.end.is_none_or(|end| number <= end))?;
        Some((Stamp { origin, number }, frame, place))
    };
    let first @ (_, frame, _) =
        origins.keys().copied().filter_map(next_of).min_by_key(|(.., place)| place.order)?;
    // Messages of the log have no common order. The copy from a script's own node comes before the client's next PUBLISH.
    let has_log = origins.last_key_value().is_some_and(|(origin, _)| origin.is_log());
    let copy = has_log
        .then(|| PublishRef::of_frame(frame).ok()?.publication.and_then(Publication::in_log))
        .flatten();
    let due = copy.and_then(|copy| next_of(copy.origin).filter(|(next, ..)| next.number <= copy.number));
    due.or(Some(first))
}
