//! The messages that a node has of each origin, wherever it keeps them: with a stream, in a completion, or in the history.

use bytes::Bytes;
use carillon_proto::{
    peer::{
        HistoryFetchRequest, HistoryReply, Incarnation, MessageRange, Nodes, OriginRecord, StoredMessages,
    },
    position::Origin,
};

use super::{Exchange, origin};
use crate::{Inbound, Place, Ring, Voters};

/// Size of the messages in one answer. A thin link must carry it before the question's timeout.
const FETCH_BYTES: usize = 256 * 1024;

/// The messages of one origin.
#[derive(Debug)]
pub(super) struct Stored<'a> {
    rings: Vec<&'a Ring>,
    /// The last message that a replay must contain; `None` while that is unknown.
    pub(super) end: Option<u64>,
    /// The messages before this number are beyond the limits of the history.
    pub(super) dropped_before: u64,
}

impl<'a> Stored<'a> {
    /// The frame and the place of a message.
    pub(super) fn get(&self, number: u64) -> Option<(&'a Bytes, Place)> {
        self.rings.iter().find_map(|ring| ring.get(number).zip(ring.place(number)))
    }

    /// The number and the place of the first message with this order or a later one.
    pub(super) fn first_from(&self, order: u64) -> Option<(u64, Place)> {
        let firsts = self.rings.iter().map(|ring| (ring, ring.first_from(order)));
        firsts.filter_map(|(ring, number)| Some((number, ring.place(number)?))).min_by_key(|first| first.0)
    }

    /// The messages from `first` on, as long as none is missing. Ends after the one that exceeds a size.
    pub(super) fn from(&self, first: u64, bytes_max: usize) -> impl Iterator<Item = (&'a Bytes, Place)> {
        let mut bytes = 0;
        (first..u64::MAX).map_while(|number| self.get(number)).take_while(move |(frame, _)| {
            let fits = bytes == 0 || bytes + frame.len() <= bytes_max;
            bytes += frame.len();
            fits
        })
    }

    /// The last message that is or was here.
    pub(super) fn last(&self) -> u64 {
        self.rings.iter().map(|ring| ring.next()).fold(self.dropped_before, u64::max).saturating_sub(1)
    }

    /// The stored messages, in order.
    pub(super) fn ranges(&self) -> Vec<MessageRange> {
        let filled = self.rings.iter().filter(|ring| ring.first() < ring.next());
        let mut ranges: Vec<_> =
            filled.map(|ring| MessageRange { first: ring.first(), last: ring.next() - 1 }).collect();
        ranges.sort_unstable_by_key(|range| range.first);
        ranges.dedup_by(|next, joined| {
            let is_joined = next.first <= joined.last + 1;
            joined.last = joined.last.max(if is_joined { next.last } else { 0 });
            is_joined
        });
        ranges
    }

    /// The missing messages from `first` to `last`, in order.
    pub(super) fn holes(&self, mut first: u64, last: u64) -> Vec<MessageRange> {
        let mut holes = Vec::new();
        for range in self.ranges() {
            holes.push(MessageRange { first, last: last.min(range.first - 1) });
            first = first.max(range.last + 1);
        }
        holes.push(MessageRange { first, last });
        holes.retain(|hole| hole.first <= hole.last);
        holes
    }
}

pub(super) fn to_wire(Origin { node, incarnation }: Origin) -> Incarnation {
    Incarnation { node, incarnation }
}

pub(super) fn from_wire(Incarnation { node, incarnation }: Incarnation) -> Origin {
    Origin { node, incarnation }
}

fn voters_to_wire(voters: &Voters) -> Vec<Nodes> {
    voters.configurations().iter().map(|nodes| Nodes { nodes: nodes.iter().copied().collect() }).collect()
}

pub(super) fn voters_from_wire<'a>(configurations: impl IntoIterator<Item = &'a Nodes>) -> Voters {
    Voters::new(configurations.into_iter().map(|voters| voters.nodes.iter().copied().collect()))
}

impl<T> Exchange<T> {
    /// The messages of an origin, if the history knows it.
    pub(super) fn stored(&self, origin: Origin) -> Option<Stored<'_>> {
        let (record, growing) = (self.history.records.get(&origin)?, self.growing(origin));
        let rings: Vec<&Ring> = record.rings.iter().chain(growing).collect();
        let dropped_before =
            rings.iter().map(|ring| ring.dropped_before()).fold(record.dropped_before, u64::max);
        Some(Stored { rings, end: growing.map(|ring| ring.next() - 1).or(record.end), dropped_before })
    }

    /// The ring that gets the next messages of an origin.
    fn growing(&self, of: Origin) -> Option<&Ring> {
        let key = (of.node, of.incarnation);
        if of == origin(self.me()) {
            return (self.in_since != 0).then(|| self.outbound.ring());
        }
        let inbound = self.inbound(key).or_else(|| self.departed.get(&key).map(|departed| &departed.inbound));
        inbound
            .map(Inbound::ring)
            .or_else(|| self.from_log.as_ref().filter(|log| log.origin == of).map(|log| &log.ring))
    }

    /// The last message of an origin that this node has received from it, or in a completion.
    pub(super) fn acked(&self, origin: Origin) -> Option<u64> {
        let earlier = self.history.records.get(&origin).and_then(|record| record.acked);
        self.growing(origin).map(|ring| ring.next() - 1).max(earlier)
    }

    /// What the history contains. The view of the question must be installed.
    pub fn answer_history(&self) -> HistoryReply {
        let origins = self.history.records.iter().map(|(origin, record)| {
            let stored = self.stored(*origin);
            OriginRecord {
                origin: to_wire(*origin),
                since: record.since,
                until: record.until,
                acked: self.acked(*origin),
                companions: record.companions.iter().copied().collect(),
                acked_by_others: record.acked_by_others,
                end: record.end,
                stored: stored.as_ref().map_or_default(Stored::ranges),
                dropped_before: stored.map_or(0, |stored| stored.dropped_before),
                voters: voters_to_wire(&self.voters_of(*origin).unwrap_or_else(|| record.voters.clone())),
            }
        });
        HistoryReply {
            origins: origins.collect(),
            complete_after: Some(self.history.complete_after()),
            remembers_after: self.history.remembers_after(),
            voters: voters_to_wire(&self.history.doubted_voters().with(&self.voters)),
        }
    }

    /// The voters of the next messages of an origin, if a stream or a completion brings them.
    fn voters_of(&self, Origin { node, incarnation }: Origin) -> Option<Voters> {
        let present = self.origins.get(&(node, incarnation)).filter(|origin| origin.inbound.is_some());
        let departed = self.departed.get(&(node, incarnation)).map(|departed| departed.voters.clone());
        present.map(|origin| self.voters_since(origin.voters_index)).or(departed)
    }

    /// The first part of these messages; none if they were dropped.
    pub(super) fn answer_history_fetch(&self, request: &HistoryFetchRequest) -> StoredMessages {
        self.messages(from_wire(request.origin), request.range, FETCH_BYTES)
    }

    pub(super) fn messages(&self, origin: Origin, range: MessageRange, bytes_max: usize) -> StoredMessages {
        let stored = self.stored(origin);
        let messages = stored.iter().flat_map(|stored| stored.from(range.first, bytes_max));
        let (frames, orders) = messages
            .zip(range.first..=range.last)
            .map(|((frame, place), _)| (frame.clone(), place.order))
            .unzip();
        StoredMessages { origin: to_wire(origin), first: range.first, frames, orders }
    }

    /// Adds messages of another node or of a file to the history.
    pub(super) fn add_messages(&mut self, StoredMessages { origin, first, frames, orders }: StoredMessages) {
        let Some(record) = self.history.records.get_mut(&from_wire(origin)) else { return };
        self.clock = orders.iter().copied().fold(self.clock, u64::max);
        let places = orders.into_iter().map(|order| Place { order, arrived: self.now });
        record.add(first, frames.into_iter().zip(places));
        self.trim();
    }
}
