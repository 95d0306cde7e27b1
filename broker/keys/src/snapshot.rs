//! A copy of the keys as bytes, for the disk and for nodes that lack much of the log. It has parts, so that only one of them is in memory
//! at a time.

use std::{iter, sync::Arc};

use bytes::Bytes;
use carillon_proto::position::{Origin, Stamp};
use prost::Message as _;

use crate::{
    ChosenLimits, KeyLimits, Keyspace, Proposer, Replica, Rules, StreamId,
    backup::{RestoredUsers, Staging, StagingState},
    creations::StoredCreations,
    item::{Item, Value},
    sessions::{PeriodClock, SessionRecord},
    stream::{ENTRY_BYTES, Stream},
};

/// A part gets no more keys or entries above this size.
const PART_BYTES: usize = 192 * 1024;

/// These parts are no copy of keys.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the snapshot of the keys is damaged: {0}")]
pub struct SnapshotError(#[from] prost::DecodeError);

#[derive(Clone, PartialEq, prost::Message)]
struct Part {
    /// Only in the first one.
    #[prost(message, optional, tag = "1")]
    head: Option<Head>,
    #[prost(message, repeated, tag = "2")]
    keys: Vec<StoredKey>,
    /// Sessions of the previous period, and of the present one.
    #[prost(message, repeated, tag = "3")]
    previous_sessions: Vec<SessionRecord>,
    #[prost(message, repeated, tag = "4")]
    sessions: Vec<SessionRecord>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct StoredStamp {
    #[prost(uint64, tag = "1")]
    log: u64,
    #[prost(uint64, tag = "2")]
    number: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Head {
    #[prost(uint64, tag = "1")]
    now_ms: u64,
    #[prost(message, repeated, tag = "2")]
    applied: Vec<StoredProposer>,
    #[prost(uint64, tag = "3")]
    revision: u64,
    #[prost(message, required, tag = "4")]
    unused_id: StoredId,
    #[prost(uint64, repeated, tag = "5")]
    created: Vec<u64>,
    #[prost(message, repeated, tag = "7")]
    creations: Vec<StoredCreations>,
    #[prost(enumeration = "Rules", tag = "6")]
    rules: i32,
    #[prost(message, optional, tag = "8")]
    last_message: Option<StoredStamp>,
    #[prost(message, optional, tag = "9")]
    limits: Option<ChosenLimits>,
    #[prost(message, optional, tag = "10")]
    period: Option<PeriodClock>,
    #[prost(uint64, tag = "11")]
    restored_at: u64,
    #[prost(message, optional, tag = "12")]
    restored_users: Option<RestoredUsers>,
    #[prost(message, optional, tag = "13")]
    staging: Option<StagingState>,
    #[prost(uint64, tag = "14")]
    room: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredProposer {
    #[prost(message, required, tag = "1")]
    proposer: Proposer,
    #[prost(uint64, tag = "2")]
    last: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredKey {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) deadline: Option<u64>,
    /// Without it, the key has a stream.
    #[prost(bytes = "bytes", optional, tag = "3")]
    text: Option<Bytes>,
    #[prost(message, optional, tag = "4")]
    pub(crate) stream: Option<StoredStream>,
    #[prost(uint64, tag = "5")]
    pub(crate) revision: u64,
    #[prost(message, repeated, tag = "6")]
    pub(crate) entries: Vec<StoredEntry>,
    /// Has only more entries of the previous stream.
    #[prost(bool, tag = "7")]
    pub(crate) continues: bool,
    #[prost(uint32, tag = "8")]
    pub(crate) database: u32,
    /// The key belongs to a restore that is not complete.
    #[prost(bool, tag = "9")]
    is_staged: bool,
}

impl StoredKey {
    /// Marks all entries of a stream as restored, or none of them, as in a backup.
    pub(crate) fn with_restored(mut self, is_restored: bool) -> Self {
        if let Some(stream) = &mut self.stream {
            stream.restored = is_restored.then_some(stream.last);
        }
        self
    }

    /// `stream` has its entries, unless it is a string.
    pub(crate) fn into_item(self, mut stream: Stream) -> Item {
        let value = if let Some(text) = self.text {
            Value::Text(text[..].into())
        } else {
            let StoredStream { last, deleted, added, restored, is_trimmed, evicted } =
                self.stream.unwrap_or_default();
            (stream.last, stream.deleted, stream.added) = (last.into(), deleted.into(), added);
            stream.restored = restored.map_or(StreamId::MIN, Into::into);
            stream.is_trimmed = is_trimmed;
            stream.evicted = evicted.map_or(StreamId::MIN, Into::into).min(stream.last);
            Value::Stream(stream.into())
        };
        Item::new(self.database as u8, &self.key, value, self.deadline, self.revision)
    }
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct StoredStream {
    #[prost(message, required, tag = "1")]
    last: StoredId,
    #[prost(message, required, tag = "2")]
    deleted: StoredId,
    #[prost(uint64, tag = "3")]
    pub(crate) added: u64,
    #[prost(message, optional, tag = "4")]
    restored: Option<StoredId>,
    #[prost(bool, tag = "5")]
    is_trimmed: bool,
    #[prost(message, optional, tag = "6")]
    evicted: Option<StoredId>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct StoredId {
    #[prost(uint64, tag = "1")]
    ms: u64,
    #[prost(uint64, tag = "2")]
    seq: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredEntry {
    #[prost(message, required, tag = "1")]
    pub(crate) id: StoredId,
    /// As in a reply.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) fields: Bytes,
}

impl From<StreamId> for StoredId {
    fn from(StreamId { ms, seq }: StreamId) -> Self {
        Self { ms, seq }
    }
}

impl From<StoredId> for StreamId {
    fn from(StoredId { ms, seq }: StoredId) -> Self {
        Self { ms, seq }
    }
}

/// A key, divided if it has a long stream.
pub(crate) fn pieces(item: &Item) -> impl Iterator<Item = StoredKey> {
    let (text, stream) = match &item.value {
        Value::Text(text) => (Some(text.joined().into()), None),
        Value::Stream(stream) => (None, Some(stream)),
    };
    let mut first = Some(StoredKey {
        key: Bytes::copy_from_slice(&item.key),
        deadline: item.deadline,
        text,
        stream: stream.map(|stream| StoredStream {
            last: stream.last.into(),
            deleted: stream.deleted.into(),
            added: stream.added,
            restored: (stream.restored > StreamId::MIN).then(|| stream.restored.into()),
            is_trimmed: stream.is_trimmed,
            evicted: (stream.evicted > StreamId::MIN).then(|| stream.evicted.into()),
        }),
        revision: item.revision,
        entries: Vec::new(),
        continues: false,
        database: item.database.into(),
        is_staged: false,
    });
    let mut entries =
        stream.into_iter().flat_map(|stream| stream.range(StreamId::MIN, StreamId::MAX)).peekable();
    iter::from_fn(move || {
        let more = || StoredKey { continues: true, ..StoredKey::default() };
        let mut piece = first.take().or_else(|| entries.peek().map(|_| more()))?;
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some((id, fields)) = entries.next()
        {
            bytes += fields.len() + ENTRY_BYTES;
            piece.entries.push(StoredEntry { id: id.into(), fields: Bytes::copy_from_slice(fields) });
        }
        Some(piece)
    })
}

/// The pieces for the next part, and their size.
pub(crate) fn take_part(pieces: &mut impl Iterator<Item = StoredKey>) -> (Vec<StoredKey>, usize) {
    let (mut part, mut bytes) = (Vec::new(), 0);
    while bytes < PART_BYTES
        && let Some(piece) = pieces.next()
    {
        bytes += piece.encoded_len();
        part.push(piece);
    }
    (part, bytes)
}

impl Replica {
    /// All keys, and which proposals they contain.
    pub fn parts(&self) -> impl Iterator<Item = Vec<u8>> {
        let applied = self.applied().map(|(proposer, last)| StoredProposer { proposer, last });
        let restores = &self.keys().restores;
        let mut head = Some(Head {
            now_ms: self.keys().now_ms(),
            applied: applied.collect(),
            revision: self.keys().revision,
            unused_id: self.keys().unused_id().into(),
            created: self.keys().created.clone(),
            creations: self.keys().creations.stored(),
            rules: self.keys().rules.into(),
            period: self.keys().sessions.clock,
            limits: self.keys().has_chosen_limits().then_some(self.keys().chosen),
            last_message: self
                .last_message
                .map(|Stamp { origin, number }| StoredStamp { log: origin.incarnation, number }),
            restored_at: restores.revision,
            restored_users: restores.users.as_deref().cloned(),
            staging: restores.staging.as_ref().map(|staging| staging.state),
            room: self.keys().room as u64,
        });
        let staged = restores.staging.iter().flat_map(|staging| staging.keys.items()).flat_map(pieces);
        let mut pieces = self
            .keys()
            .items()
            .flat_map(pieces)
            .chain(staged.map(|piece| StoredKey { is_staged: true, ..piece }));
        let mut sessions = self.keys().sessions.all();
        iter::from_fn(move || {
            let (keys, mut bytes) = take_part(&mut pieces);
            let mut part = Part { head: head.take(), keys, ..Part::default() };
            while bytes < PART_BYTES
                && let Some((is_present, session)) = sessions.next()
            {
                bytes += session.encoded_len();
                if is_present { &mut part.sessions } else { &mut part.previous_sessions }
                    .push(session.clone());
            }
            (part.head.is_some() || bytes > 0).then(|| part.encode_to_vec())
        })
    }

    /// The keys of a snapshot.
    pub fn restore(
        parts: impl IntoIterator<Item = Vec<u8>>,
        limits: KeyLimits,
    ) -> Result<Self, SnapshotError> {
        let mut restoration = Restoration::new(limits);
        parts.into_iter().try_for_each(|part| restoration.add(part.into()))?;
        Ok(restoration.finish())
    }
}

/// Creates keys from the parts of a snapshot.
#[derive(Debug)]
pub struct Restoration {
    keys: Keyspace,
    head: Head,
    /// The last key. The next part can have more of its entries.
    last: Option<(StoredKey, Stream)>,
}

impl Restoration {
    pub(crate) fn new(limits: KeyLimits) -> Self {
        Self { keys: Keyspace::new(limits), head: Head::default(), last: None }
    }

    /// Adds the next part.
    pub fn add(&mut self, part: Bytes) -> Result<(), SnapshotError> {
        let Part { head, keys, previous_sessions, sessions } = Part::decode(part)?;
        self.keys.sessions.restore(previous_sessions, sessions);
        if let Some(head) = head {
            (self.keys.rules, self.keys.chosen) = (head.rules(), head.limits.unwrap_or_default());
            self.keys.set_room(head.room as usize);
            self.head = head;
        }
        if let Some(state) = self.head.staging.take() {
            self.keys.restores.staging = Some(Staging::new(state, &self.keys).into());
        }
        for mut key in keys {
            let entries = std::mem::take(&mut key.entries);
            if !key.continues {
                self.put_last();
                self.last = Some((key, Stream::default()));
            }
            if let Some((_, stream)) = &mut self.last {
                entries.into_iter().for_each(|entry| stream.push_encoded(entry.id.into(), &entry.fields));
            }
        }
        Ok(())
    }

    /// The [size](Keyspace::snapshot_bytes) of the keys so far.
    pub fn bytes(&self) -> u64 {
        self.keys.snapshot_bytes() + self.last.as_ref().map_or(0, |(_, stream)| stream.bytes() as u64)
    }

    fn put_last(&mut self) {
        let Some((key, stream)) = self.last.take() else { return };
        match &mut self.keys.restores.staging {
            Some(staging) if key.is_staged => staging.keys.insert(key.into_item(stream)),
            _ => self.keys.insert(key.into_item(stream)),
        }
    }

    /// The keys, after the last part.
    pub fn finish(mut self) -> Replica {
        self.put_last();
        self.keys.revision = self.head.revision;
        self.keys.restores.revision = self.head.restored_at;
        self.keys.restores.users = self.head.restored_users.take().map(Arc::new);
        self.keys.sessions.clock = self.head.period;
        if !self.head.created.is_empty() {
            // Earlier builds had none.
            self.keys.created = std::mem::take(&mut self.head.created);
        }
        self.keys.creations = self.head.creations.as_slice().into();
        // Expired keys stay until the next batch, as on the other nodes: they count for the limits.
        self.keys.set_time(self.head.now_ms, self.head.unused_id.into());
        let mut replica =
            Replica::restored(self.keys, self.head.applied.into_iter().map(|run| (run.proposer, run.last)));
        replica.last_message = self
            .head
            .last_message
            .map(|StoredStamp { log, number }| Stamp { origin: Origin::of_log(log), number });
        replica
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: KeyLimits =
        KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 20, streams_max: 100 };

    #[test]
    fn a_snapshot_has_everything() {
        let mut keys = Keyspace::new(LIMITS);
        keys.advance(1000);
        for number in 0..50 {
            keys.ask(&format!("xadd s {number}-1 field {}", "x".repeat(number * 30)));
        }
        for request in [
            "xdel s 7-1 49-1",
            "xtrim s maxlen 40",
            "set k v px 5000",
            "set old v px 1",
            "set expired v",
            "expire expired 0",
            "xadd empty 5 a b",
            "xdel empty 5",
        ] {
            keys.ask(request);
        }
        let run_of = Proposer { node: 3, incarnation: 7 };
        let replica = Replica::restored(keys, [(run_of, 9)]);
        let mut copy = Replica::restore(replica.parts(), LIMITS).unwrap();
        assert_eq!((copy.last_of(run_of), copy.keys().now_ms()), (9, 1000));
        assert_eq!(copy.keys().bytes(), replica.keys().bytes());
        assert!(copy.parts().eq(replica.parts()));
        let keys = copy.keys_mut();
        assert_eq!(
            keys.ask("xadd s 49-1 a b"),
            "-ERR The ID specified in XADD is equal or smaller than the target stream top item\\r\\n"
        );
        assert_eq!(keys.ask("pttl k"), ":5000\\r\\n");
        assert!(Replica::restore([vec![0xff]], LIMITS).is_err());
    }

    #[test]
    fn long_streams_are_divided() {
        let limits = KeyLimits { stream_bytes_max: 1 << 30, ..LIMITS };
        let mut keys = Keyspace::new(limits);
        for number in 1..100 {
            keys.ask(&format!("xadd s{} {number} f {}", number % 3, "x".repeat(20_000)));
        }
        keys.ask("set t v");
        let replica = Replica::from(keys);
        let parts: Vec<Vec<u8>> = replica.parts().collect();
        assert!(parts.len() > 5 && parts.iter().all(|part| part.len() < 2 * PART_BYTES + 21_000));
        let copy = Replica::restore(parts, limits).unwrap();
        assert!(copy.parts().eq(replica.parts()));
        assert_eq!(copy.keys().bytes(), replica.keys().bytes());
    }
}
