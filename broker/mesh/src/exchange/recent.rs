//! Provides recent messages for resuming clients, from the rings that the nodes need anyway.
//!
//! A client sends its last number of each origin, and the epoch of its view. An origin that it does not list
//! either entered a later view, so that the client has seen nothing of it, or had ended before. The first
//! view in which this node knew the origin distinguishes the two cases, because incarnations never return.

use std::collections::BTreeMap;

use bytes::Bytes;
use carillon_proto::{
    peer::PublishRef,
    position::{Cursor, Gap, Origin, Position, Recent, Stamp},
};

use super::{
    Exchange, FromLog, NodeIncarnation,
    completion::{Departed, End},
};
use crate::{Inbound, Nanos, Ring, ring::held_bytes};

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
        let departed = self.departed.iter().filter(|(_, departed)| departed.is_incomplete());
        let departed = departed.map(|(key, departed)| (key, &departed.inbound));
        let present = self.origins.iter().map(|(key, origin)| (key, &origin.inbound));
        let others = departed
            .chain(present)
            .filter_map(|(key, inbound)| Some((origin(*key), inbound.as_ref().map(Inbound::last)?)));
        let own = (origin(self.me()), self.outbound.last());
        let last: BTreeMap<Origin, u64> = others.chain([own]).collect();
        let seen = last.into_iter().map(|(origin, number)| Stamp { origin, number });
        Position {
            epoch: self.view.epoch,
            seen: seen.chain(self.from_log.as_ref().map(FromLog::last)).collect(),
        }
    }

    /// The next recent messages after `cursor`, which is advanced. Repeat the call until the result has an
    /// end.
    pub fn recent(&self, cursor: &mut Cursor) -> Recent {
        let rings = self.rings();
        let has_any = cursor.next.keys().any(|origin| rings.contains_key(origin));
        if self.node == NO_NODE && !has_any {
            // The position comes from an earlier run of this single node, or from a cluster with its own
            // epochs. In a cluster, this case would look like a client whose origins have all left, which has
            // received the earlier messages.
            cursor.epoch = 0;
        }
        if self.is_behind(cursor, has_any) {
            return Recent { is_early: true, ..Recent::default() };
        }
        let mut recent = Recent::default();
        cursor.next.retain(|origin, next| {
            let is_known = rings.contains_key(origin);
            // The very first message of the log may not have arrived here yet.
            let is_on_its_way = origin.is_log() && has_any;
            if !is_known && !is_on_its_way {
                recent.gaps.push(Gap { origin: *origin, first: *next, last: None });
            }
            is_known || is_on_its_way
        });
        for (origin, (ring, seen_since)) in &rings {
            if cursor.epoch < *seen_since {
                cursor.next.entry(*origin).or_insert(1);
            }
            let Some(next) = cursor.next.get_mut(origin) else { continue };
            if *next < ring.first() {
                recent.gaps.push(Gap { origin: *origin, first: *next, last: Some(ring.first() - 1) });
                *next = ring.first();
            }
        }
        let mut bytes = 0;
        while recent.frames.len() < FRAMES_MAX && bytes < BYTES_MAX {
            let Some((stamp, frame)) = next_to_come(&rings, cursor) else {
                recent.end = Some(self.position());
                break;
            };
            bytes += frame.len();
            if self.repeats.is_empty() || !self.was_late(frame, rings[&stamp.origin].0.arrival(stamp.number))
            {
                recent.frames.push((stamp, frame.clone()));
            }
            if let Some(next) = cursor.next.get_mut(&stamp.origin) {
                *next += 1;
            }
        }
        recent
    }

    /// Whether a stored message was [not delivered](super::repeats), because its publisher had already repeated it.
    fn was_late(&self, frame: &[u8], arrival: Option<u64>) -> bool {
        PublishRef::of_frame(frame).is_ok_and(|publish| {
            let known = publish.publication.zip(arrival);
            known.is_some_and(|(publication, arrival)| {
                self.repeats.is_late(publication, publish.repeated_by, arrival)
            })
        })
    }

    /// Makes room for a message that is about to be stored. Returns its number among the messages of all origins.
    pub(super) fn next_arrival(&mut self, frame: &Bytes) -> u64 {
        self.untrimmed_bytes += held_bytes(frame);
        if self.untrimmed_bytes >= self.settings.step_bytes() {
            self.trim();
        }
        self.arrivals += 1;
        self.arrivals
    }

    /// Drops the oldest messages that are stored only for resuming clients, until those of all origins together are within their
    /// limit.
    pub(super) fn trim(&mut self) {
        self.earlier_bytes += std::mem::take(&mut self.untrimmed_bytes) as u64;
        let bytes: usize = self.rings_mut().map(|ring| ring.recent_bytes()).sum();
        let mut excess = bytes.saturating_sub(self.settings.recent.bytes_max);
        while excess > 0 {
            let dated = self.rings_mut().filter_map(|ring| Some((ring.oldest_recent()?, ring)));
            let Some((_, oldest)) = dated.min_by_key(|(arrival, _)| *arrival) else { return };
            excess = excess.saturating_sub(oldest.forget_one().unwrap_or_default());
        }
    }

    /// The memory that all messages so far have needed; `None` while no client resumes.
    pub fn total_bytes(&self, now: Nanos) -> Option<u64> {
        (now < self.recent_until).then_some(self.earlier_bytes + self.untrimmed_bytes as u64)
    }

    /// A client may have got a position: recent messages stay for their whole time.
    pub fn keep_recent(&mut self, now: Nanos) {
        self.recent_until = now + DEMAND_TIME + 3 * self.settings.stored_time();
    }

    /// Without such clients, drops recent messages after two to three leases. News of the first one takes two at most: one to the leader, and
    /// one from it.
    pub(super) fn forget_unwanted(&mut self, now: Nanos) {
        let old = self.unwanted.tick(now, self.arrivals + 1);
        if let Some(old) = old.filter(|_| now >= self.recent_until) {
            self.rings_mut().for_each(|ring| ring.forget_recent_before(old));
        }
    }

    fn rings_mut(&mut self) -> impl Iterator<Item = &mut Ring> {
        let departed = self.departed.values_mut().filter_map(|departed| departed.inbound.as_mut());
        let present = self.origins.values_mut().filter_map(|origin| origin.inbound.as_mut());
        let from_log = self.from_log.as_mut().map(|log| &mut log.ring);
        departed.chain(present).map(Inbound::ring_mut).chain([self.outbound.ring_mut()]).chain(from_log)
    }

    /// Whether the client must wait until this node has the client's view: messages that arrive here
    /// meanwhile would look new, but the client already has them.
    fn is_behind(&self, cursor: &Cursor, has_any: bool) -> bool {
        // If the client's view is on its way, this node is a member of it. If the client's epoch is newer,
        // but all its origins are unknown, it comes from another cluster with its own epochs, and waiting is
        // useless.
        if self.view.epoch < cursor.epoch && (has_any || cursor.next.is_empty()) {
            return true;
        }
        // An origin of the client's view that the client does not list had ended there.
        let is_past = |(key, departed): (&NodeIncarnation, &Departed)| {
            departed.is_incomplete()
                && cursor.epoch >= departed.seen_since
                && !cursor.next.contains_key(&origin(*key))
        };
        self.departed.iter().any(is_past)
    }

    /// The ring of each origin, and the first view in which it was known.
    fn rings(&self) -> BTreeMap<Origin, (&Ring, u64)> {
        // After fencing, the later messages of these origins are unknown.
        let departed = self.departed.iter().filter(|(_, departed)| !matches!(departed.end, End::Unknown));
        let departed = departed.map(|(key, departed)| (key, &departed.inbound, departed.seen_since));
        let present = self.origins.iter().map(|(key, origin)| (key, &origin.inbound, origin.seen_since));
        let others = departed.chain(present);
        let held = others
            .filter_map(|(key, inbound, since)| Some((origin(*key), (inbound.as_ref()?.ring(), since))));
        let own = (origin(self.me()), (self.outbound.ring(), self.in_since));
        // The log never ends: a client that does not list it has seen nothing of it.
        let from_log = self.from_log.as_ref().map(|log| (log.origin, (&log.ring, u64::MAX)));
        held.chain([own]).chain(from_log).collect()
    }
}

/// Of the next messages of all origins, the one that arrived first at this node. A message that answers
/// another one therefore follows it.
fn next_to_come<'a>(
    rings: &BTreeMap<Origin, (&'a Ring, u64)>,
    cursor: &Cursor,
) -> Option<(Stamp, &'a Bytes)> {
    let next = cursor.next.iter().filter_map(|(origin, number)| {
        let (ring, _) = rings.get(origin)?;
        Some((ring.arrival(*number)?, *ring, Stamp { origin: *origin, number: *number }))
    });
    let (_, ring, stamp) = next.min_by_key(|(arrival, ..)| *arrival)?;
    Some((stamp, ring.get(stamp.number)?))
}
