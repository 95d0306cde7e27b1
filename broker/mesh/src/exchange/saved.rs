//! The history of a node that stops in order, for its next start.
//!
//! The node always saves its records, because they prove where an origin ends. It saves a message only if no majority of the voters
//! stays to hold it. Each of those voters applies the same rule at its own stop, so a majority always has the message.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carillon_proto::peer::{HistoryReply, MessageRange, OriginRecord, StoredMessages};
use prost::Message as _;

use super::{
    Exchange, FromLog,
    catch_up::record_of,
    stored::{from_wire, voters_from_wire},
};
use crate::{Nanos, RecentBounds, Voters};

/// Size of the messages that are encoded together.
const PART_BYTES: usize = 1024 * 1024;

/// The histories of the nodes that keep running while this one stops.
pub type Staying = BTreeMap<u64, HistoryReply>;

/// All that a node needs to continue as if it had only been fenced.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SavedHistory {
    /// The node.
    #[prost(uint64, tag = "1")]
    node: u64,
    /// Its last view.
    #[prost(uint64, tag = "2")]
    epoch: u64,
    /// The last view of an origin whose record has expired.
    #[prost(uint64, tag = "3")]
    forgotten: u64,
    #[prost(uint64, tag = "4")]
    clock: u64,
    #[prost(message, required, tag = "5")]
    records: HistoryReply,
    #[prost(message, repeated, tag = "6")]
    messages: Vec<StoredMessages>,
}

impl SavedHistory {
    /// The encoded history, in parts, so that it does not need its memory twice. Protobuf reads several messages in a row as one.
    pub fn into_parts(mut self) -> impl Iterator<Item = Vec<u8>> {
        let parts = std::mem::take(&mut self.messages)
            .into_iter()
            .map(|part| Self { messages: vec![part], ..Self::default() });
        std::iter::once(self).chain(parts).map(|part| part.encode_to_vec())
    }

    /// Decodes all parts together.
    pub fn from_bytes(bytes: Bytes) -> Option<Self> {
        Self::decode(bytes).ok()
    }

    /// The number of its messages.
    pub fn message_count(&self) -> usize {
        self.messages.iter().map(|part| part.frames.len()).sum()
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }
}

impl<T> Exchange<T> {
    /// Ends this incarnation, and returns the history; `None` if no client may want it. All streams must end first, and no other incarnation may follow.
    pub fn save(&mut self, staying: &Staying, now: Nanos) -> Option<SavedHistory> {
        self.begin(self.node, 0, now);
        let RecentBounds { bytes_max, time } = self.settings.recent;
        if now >= self.clients_until || bytes_max == 0 || time == 0 {
            return None;
        }
        let (records, mut messages) = (self.answer_history(), Vec::new());
        for record in &records.origins {
            for MessageRange { mut first, last } in unheld(record, staying, &self.voters) {
                while first <= last {
                    let part =
                        self.messages(from_wire(record.origin), MessageRange { first, last }, PART_BYTES);
                    first += part.frames.len() as u64;
                    messages.push(part);
                }
            }
        }
        let (epoch, forgotten) = (self.history.epoch, self.history.forgotten);
        Some(SavedHistory { node: self.node, epoch, forgotten, clock: self.clock, records, messages })
    }

    /// Continues with the history of the node's previous process, which must have been its last one. Call it before anything else.
    pub fn restore(&mut self, node: u64, saved: SavedHistory, now: Nanos) {
        debug_assert_eq!(self.history.epoch, 0, "no view is installed");
        if saved.node != node {
            return;
        }
        let SavedHistory { epoch, forgotten, clock, records, messages, .. } = saved;
        (self.node, self.clock, self.now) = (node, clock, now);
        self.history.continue_at(epoch, forgotten, records.complete_after.unwrap_or(epoch));
        records.remembers_after.into_iter().for_each(|epoch| self.history.remember_after(epoch));
        self.history.doubt(&voters_from_wire(&records.voters));
        for saved in records.origins {
            let origin = from_wire(saved.origin);
            let record = self.history.learn(origin, saved.since, saved.until);
            (record.acked, record.acked_by_others, record.end) =
                (saved.acked, saved.acked_by_others, saved.end);
            record.voters = voters_from_wire(&saved.voters);
            record.companions = saved.companions.into_iter().collect();
            if origin.is_log() {
                // The node applies older entries of its log again.
                self.from_log = saved.acked.map(|last| FromLog::starting_at(origin, last + 1));
            }
        }
        messages.into_iter().for_each(|messages| self.add_messages(messages));
        self.keep_recent(now);
    }
}

/// The stored messages of an origin that no majority of the voters holds. A voter that has dropped a message for its limits counts, too.
fn unheld(own: &OriginRecord, staying: &Staying, voters: &Voters) -> Vec<MessageRange> {
    let of_voter = |voter: u64| record_of(staying.get(&voter)?, from_wire(own.origin));
    let has = |record: &OriginRecord, number| {
        record.stored.iter().any(|range| (range.first..=range.last).contains(&number))
    };
    let is_held = |number| {
        voters.have_majority(|voter| {
            of_voter(voter).is_some_and(|record| number < record.dropped_before || has(record, number))
        })
    };
    // Between two edges, each node has all messages or none.
    let records = staying.keys().filter_map(|voter| of_voter(*voter)).chain([own]);
    let edges: BTreeSet<u64> = records
        .flat_map(|record| {
            record
                .stored
                .iter()
                .flat_map(|range| [range.first, range.last + 1])
                .chain([record.dropped_before])
        })
        .collect();
    let parts = edges
        .iter()
        .zip(edges.iter().skip(1))
        .map(|(first, next)| MessageRange { first: *first, last: next - 1 });
    parts.filter(|part| has(own, part.first) && !is_held(part.first)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(dropped_before: u64, stored: &[(u64, u64)]) -> OriginRecord {
        let stored = stored.iter().map(|&(first, last)| MessageRange { first, last }).collect();
        OriginRecord { stored, dropped_before, ..OriginRecord::default() }
    }

    /// What the first of three voters saves of the messages 1 to 9.
    fn saved(others: &[OriginRecord]) -> Vec<u64> {
        let history =
            |record: &OriginRecord| HistoryReply { origins: vec![record.clone()], ..HistoryReply::default() };
        let staying = (2..).zip(others.iter().map(history)).collect();
        let parts = unheld(&record(0, &[(1, 9)]), &staying, &Voters::new([[1, 2, 3].into()]));
        parts.into_iter().flat_map(|part| part.first..=part.last).collect()
    }

    #[test]
    fn only_messages_without_a_staying_majority_are_saved() {
        let all = record(0, &[(1, 12)]);
        assert_eq!(saved(&[all.clone(), all.clone()]), []);
        assert_eq!(saved(std::slice::from_ref(&all)), Vec::from_iter(1..=9), "one voter stays");
        assert_eq!(saved(&[all.clone(), record(0, &[(3, 4), (6, 8)])]), [1, 2, 5, 9], "one has restarted");
        assert_eq!(saved(&[all, record(3, &[(3, 9)])]), [], "one has reached its limit");
    }
}
