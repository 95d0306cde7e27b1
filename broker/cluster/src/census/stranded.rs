//! The subscribers whose node has failed or stopped, and that have arrived at no other. They get a question when they resume, so they count.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carillon_hub::{SubscriptionKind, subscription_digest};
use carillon_mesh::{Nanos, NodeIncarnation};
use carillon_proto::{peer::SubscriberRecord, session::STRANDED_TIME_MAX};

#[derive(Debug, Default)]
pub(super) struct Stranded {
    /// The last records of each member that is not gone, except those of stranded subscribers.
    records: BTreeMap<NodeIncarnation, Vec<SubscriberRecord>>,
    /// By their sessions, each with the time at which it is given up.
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
            if self.awaited.get(&record.session).is_none_or(|(known, _)| known.generation < record.generation)
            {
                self.awaited.insert(record.session, (record, now + STRANDED_TIME_MAX.as_nanos() as Nanos));
            }
        }
        self.awaited.retain(|_, (record, _)| !record.names.is_empty());
        for record in self.records.values().flatten() {
            if self.awaited.get(&record.session).is_some_and(|(stranded, _)| settles(record, stranded)) {
                self.awaited.remove(&record.session);
            }
        }
        self.give_up(now);
    }

    /// Drops those that are overdue. Returns the number of all such subscribers so far.
    pub(super) fn give_up(&mut self, now: Nanos) -> u64 {
        let before = self.awaited.len();
        self.awaited.retain(|_, (_, until)| now < *until);
        let subscribers = (before - self.awaited.len()) as u64;
        if subscribers > 0 {
            tracing::warn!(
                subscribers,
                "subscribers have lost their node and not returned; counts now leave them out"
            );
        }
        self.given_up += subscribers;
        self.given_up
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
