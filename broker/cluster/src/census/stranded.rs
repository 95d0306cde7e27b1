//! The subscribers whose node has failed or stopped, and that have arrived at no other. They get a question when they resume, so they count,
//! until [`ABSENCE_MAX`] after their last sign of life. The nodes tell each other of them, so that a restart forgets none.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carillon_hub::{SubscriptionKind, subscription_digest};
use carillon_mesh::{Nanos, NodeIncarnation};
use carillon_proto::{peer::SubscriberRecord, session::ABSENCE_MAX};

const ABSENCE: Nanos = ABSENCE_MAX.as_nanos() as Nanos;
const MILLISECOND: Nanos = 1_000_000;

/// A node takes no subscriber with less time left. Otherwise two nodes would hand one back and forth, a little later each time.
const LEFT_MIN: Nanos = super::ROSTER_TIME;

#[derive(Debug, Default)]
pub(super) struct Stranded {
    /// The last records of each member that is not gone, except those of stranded subscribers.
    records: BTreeMap<NodeIncarnation, Vec<SubscriberRecord>>,
    /// By their sessions, each with the time at which it is given up. One without names has left or moved on: its entry only keeps older
    /// records out.
    awaited: BTreeMap<u64, (SubscriberRecord, Nanos)>,
    given_up: u64,
}

/// Whether a record shows that a stranded subscriber has a node again, or has left by itself.
pub(super) fn settles(record: &SubscriberRecord, stranded: &SubscriberRecord) -> bool {
    !record.is_stranded && record.generation >= stranded.generation
}

impl Stranded {
    pub(super) fn note_records(
        &mut self,
        member: NodeIncarnation,
        records: Vec<SubscriberRecord>,
        now: Nanos,
    ) {
        let (stranded, others) = records.into_iter().partition(|record| record.is_stranded);
        self.records.insert(member, others);
        self.add(stranded, now);
    }

    pub(super) fn note_gone(&mut self, member: NodeIncarnation, now: Nanos) {
        if let Some(records) = self.records.remove(&member) {
            self.add(records, now);
        }
    }

    fn add(&mut self, records: Vec<SubscriberRecord>, now: Nanos) {
        for record in records {
            let left = ABSENCE.saturating_sub(record.absent_ms.saturating_mul(MILLISECOND));
            let is_new = self
                .awaited
                .get(&record.session)
                .is_none_or(|(known, _)| known.generation < record.generation);
            if is_new && (left >= LEFT_MIN || record.names.is_empty()) {
                self.awaited.insert(record.session, (record, now + left));
            }
        }
        for record in self.records.values().flatten() {
            match self.awaited.get_mut(&record.session).filter(|(stranded, _)| settles(record, stranded)) {
                Some((stranded, _)) if stranded.generation < record.generation => stranded.names.clear(),
                // Its node was not gone after all.
                Some(_) => drop(self.awaited.remove(&record.session)),
                None => {}
            }
        }
        self.give_up(now);
    }

    /// Drops those that are overdue. Returns the number of all such subscribers so far.
    pub(super) fn give_up(&mut self, now: Nanos) -> u64 {
        let mut subscribers = 0;
        self.awaited.retain(|_, (record, until)| {
            subscribers += u64::from(now >= *until && !record.names.is_empty());
            now < *until
        });
        if subscribers > 0 {
            tracing::warn!(
                subscribers,
                "subscribers have lost their node and not returned; counts now leave them out"
            );
        }
        self.given_up += subscribers;
        self.given_up
    }

    /// All of them, for another node.
    pub(super) fn all(&self, now: Nanos) -> impl Iterator<Item = SubscriberRecord> {
        self.awaited.values().filter(|(record, _)| !record.names.is_empty()).map(move |(record, until)| {
            SubscriberRecord {
                is_stranded: true,
                absent_ms: (now + ABSENCE).saturating_sub(*until) / MILLISECOND,
                ..record.clone()
            }
        })
    }

    /// Those with any of these names, in the form of an answer.
    pub(super) fn with_any(
        &mut self,
        kind: SubscriptionKind,
        names: &[Bytes],
        now: Nanos,
    ) -> Vec<SubscriberRecord> {
        self.give_up(now);
        if self.awaited.is_empty() || names.is_empty() {
            return Vec::new();
        }
        let digests = names.iter().map(|name| subscription_digest(kind, Some(name)));
        let indexes: BTreeMap<u64, u64> = digests.zip(0..).collect();
        let answer = |record: &SubscriberRecord| {
            let has_all = record.names.contains(&subscription_digest(kind, None));
            let names: Vec<u64> = record.names.iter().filter_map(|name| indexes.get(name).copied()).collect();
            (has_all || !names.is_empty()).then_some(SubscriberRecord { names, ..*record })
        };
        self.awaited.values().filter_map(|(record, _)| answer(record)).collect()
    }
}

/// The sessions among the stranded subscribers of the answers that have the name with this index.
pub(super) fn with_name(stranded: &[&SubscriberRecord], index: usize) -> BTreeSet<u64> {
    let has_it =
        |record: &&&SubscriberRecord| record.names.is_empty() || record.names.contains(&(index as u64));
    stranded.iter().filter(has_it).map(|record| record.session).collect()
}
