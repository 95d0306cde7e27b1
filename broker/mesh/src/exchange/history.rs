//! The history: a record of each recent origin, with the messages that no stream extends. It outlives the incarnations of this node.
//!
//! A node follows every view, also while it is fenced. It therefore knows which origins a resuming client needs, and what it has itself
//! acknowledged of each. [The catch-up](super::catch_up) combines that with the records of the other nodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carillon_proto::position::Origin;

use super::origin;
use crate::{Age, Nanos, Place, Ring, View, Voters};

/// Limit for the records. A node that starts can replay thousands of old views from its log.
const RECORDS_MAX: usize = 1024;

/// A longer time between two ticks is a pause of the process, in which it has served nobody.
const TICK_MAX: Nanos = 1_000_000_000;

/// What a node knows about an origin. [`OriginRecord`](carillon_proto::peer::OriginRecord) explains the fields.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) since: u64,
    pub(super) until: Option<u64>,
    pub(super) acked: Option<u64>,
    pub(super) companions: BTreeSet<u64>,
    pub(super) acked_by_others: Option<u64>,
    pub(super) end: Option<u64>,
    /// Empty while `acked` is unknown.
    pub(super) voters: Voters,
    /// Parts of its messages, in any order.
    pub(super) rings: Vec<Ring>,
    /// The messages before this number are beyond the limits of the history.
    pub(super) dropped_before: u64,
    /// The time in service at which it left the view.
    left: Nanos,
    /// Until then, the completion of another node may need messages of the rings.
    needed_until: Nanos,
}

#[derive(Debug)]
pub(super) struct History {
    /// Messages stay for two to three times as long, and records for twice as long.
    time: Nanos,
    /// How long a completion can need the messages of a ring. They are outside of the limit for bytes meanwhile.
    needed_time: Nanos,
    pub(super) records: BTreeMap<Origin, Record>,
    /// The newest view.
    pub(super) epoch: u64,
    /// These two are those of [`HistoryReply`](carillon_proto::peer::HistoryReply), unless records of later views are `forgotten`.
    complete_after: u64,
    remembers_after: Option<u64>,
    /// The last view of an origin whose record has expired.
    pub(super) forgotten: u64,
    /// The voters since this node began to miss messages, and the time in service at which it last did.
    doubt: Option<(Voters, Nanos)>,
    /// The time in which this node has taken part in a view. Only that time makes the history older.
    in_service: Nanos,
    ticked: Nanos,
    age: Age,
}

impl History {
    pub(super) fn new(time: Nanos, needed_time: Nanos) -> Self {
        Self {
            time,
            needed_time,
            records: BTreeMap::new(),
            epoch: 0,
            complete_after: 0,
            remembers_after: None,
            forgotten: 0,
            doubt: None,
            in_service: 0,
            ticked: 0,
            age: Age::new(0, time),
        }
    }

    /// Continues the history of an earlier process.
    pub(super) fn continue_at(&mut self, epoch: u64, forgotten: u64, complete_after: u64) {
        (self.epoch, self.forgotten, self.complete_after) = (epoch, forgotten, complete_after);
    }

    pub(super) fn complete_after(&self) -> u64 {
        self.complete_after.max(self.forgotten)
    }

    pub(super) fn remembers_after(&self) -> Option<u64> {
        self.remembers_after.map(|epoch| epoch.max(self.forgotten))
    }

    /// The records include every origin after this epoch.
    pub(super) fn note_complete_after(&mut self, epoch: u64) {
        self.complete_after = self.complete_after.min(epoch);
    }

    /// This node acknowledges messages in the views after this epoch.
    pub(super) fn remember_after(&mut self, epoch: u64) {
        self.remembers_after.get_or_insert(epoch);
    }

    /// This node may miss messages that get their reply from these voters, or from later ones.
    pub(super) fn doubt(&mut self, voters: &Voters) {
        self.doubt = self.remembers_after.map(|_| (self.doubted_voters().with(voters), self.in_service));
    }

    pub(super) fn doubted_voters(&self) -> Voters {
        self.doubt.as_ref().map_or_default(|(voters, _)| voters.clone())
    }

    /// Follows a view and its voters. Views can be missing before it. The nodes that enter with it know the voters with the log index `at_entry`.
    pub(super) fn follow(&mut self, view: &View, voters: &Voters, at_entry: u64) {
        if let Some((doubted, _)) = &mut self.doubt {
            *doubted = doubted.with(voters);
        }
        for record in
            self.records.values_mut().filter(|record| record.until.is_none() && record.acked.is_some())
        {
            record.voters = record.voters.with(voters);
        }
        if view.epoch <= self.epoch {
            return;
        }
        let has_skipped = view.epoch > std::mem::replace(&mut self.epoch, view.epoch) + 1;
        if has_skipped {
            self.complete_after = view.epoch - 1;
            self.doubt(voters);
        }
        for (node, incarnation) in &view.members {
            self.learn(origin((*node, *incarnation)), view.epoch, None);
        }
        let present = self.records.iter_mut().filter(|(key, record)| record.until.is_none() && !key.is_log());
        for (key, record) in present {
            if has_skipped {
                record.acked_by_others = None;
            } else if record.since == view.epoch {
                record.acked_by_others = Some(0);
                // A doubt about earlier voters cannot concern it.
                if record.acked.is_some() && at_entry >= voters.index() {
                    record.voters = voters.clone();
                }
            }
            if view.has(key.node, key.incarnation) {
                record.companions.extend(view.members.keys());
            } else {
                (record.until, record.left) = (Some(view.epoch - 1), self.in_service);
            }
        }
    }

    /// The record of an origin, which is new if the origin is.
    pub(super) fn learn(&mut self, origin: Origin, since: u64, until: Option<u64>) -> &mut Record {
        // Otherwise an earlier process of this node may have acknowledged its messages.
        let acked = self.remembers_after().filter(|epoch| *epoch < since).map(|_| 0);
        let (left, voters) = (self.in_service, acked.map_or_default(|_| self.doubted_voters()));
        self.records.entry(origin).or_insert_with(|| Record {
            since,
            until,
            acked,
            voters,
            left,
            ..Record::default()
        })
    }

    /// Takes a ring that no stream extends any longer. Later messages can have got their replies from these voters.
    pub(super) fn keep(
        &mut self,
        origin: Origin,
        ring: Ring,
        voters: Voters,
        now: Nanos,
    ) -> Option<&mut Record> {
        let record = self.records.get_mut(&origin)?;
        record.release();
        record.voters = voters;
        (record.acked, record.needed_until) =
            (record.acked.max(Some(ring.next() - 1)), now + self.needed_time);
        record.rings.push(ring);
        Some(record)
    }

    pub(super) fn rings_mut(&mut self) -> impl Iterator<Item = &mut Ring> {
        self.records.values_mut().flat_map(|record| &mut record.rings)
    }

    /// Drops what is too old. `next_order` is `None` unless the node takes part in a view. The records of `is_needed` origins stay.
    pub(super) fn tick(&mut self, now: Nanos, next_order: Option<u64>, is_needed: impl Fn(Origin) -> bool) {
        let passed = now.saturating_sub(std::mem::replace(&mut self.ticked, now)).min(TICK_MAX);
        let old = next_order.and_then(|next| {
            self.in_service += passed;
            self.age.tick(self.in_service, next)
        });
        self.records.values_mut().for_each(|record| record.drop_messages_before(old, now));
        let has_expired = |since: Nanos| self.in_service - since >= 2 * self.time;
        self.doubt.take_if(|(_, since)| has_expired(*since));
        let departed = self.records.iter().filter(|(key, _)| !is_needed(**key));
        let mut departed: Vec<_> =
            departed.filter_map(|(key, record)| Some((record.until?, record.left, *key))).collect();
        departed.sort_unstable();
        let excess = self.records.len().saturating_sub(RECORDS_MAX);
        for (index, (until, left, key)) in departed.into_iter().enumerate() {
            if index < excess || has_expired(left) {
                self.records.remove(&key);
                self.forgotten = self.forgotten.max(until);
            }
        }
    }
}

impl Record {
    /// Adds messages of another node or of a file, with their places.
    pub(super) fn add(&mut self, first: u64, messages: impl Iterator<Item = (Bytes, Place)>) {
        let index = self.rings.iter().position(|ring| ring.next() == first).unwrap_or_else(|| {
            self.rings.push(Ring::new(first));
            self.rings.len() - 1
        });
        let ring = &mut self.rings[index];
        messages.for_each(|(frame, place)| _ = ring.push(frame, place));
        ring.release_before(u64::MAX);
    }

    /// From now on, its messages are only for resuming clients.
    fn release(&mut self) {
        self.rings.iter_mut().for_each(|ring| ring.release_before(u64::MAX));
    }

    fn drop_messages_before(&mut self, order: Option<u64>, now: Nanos) {
        if now >= self.needed_until {
            self.release();
        }
        for ring in &mut self.rings {
            order.into_iter().for_each(|order| ring.forget_recent_before(order));
            self.dropped_before = self.dropped_before.max(ring.dropped_before());
        }
        self.rings.retain(|ring| ring.first() < ring.next());
    }
}
