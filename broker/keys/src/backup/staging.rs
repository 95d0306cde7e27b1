//! The keys of a restore that is not complete yet. Clients do not see them.
//!
//! Anybody can give a file valid checksums. Keys that break an invariant would end every node at every start, so they are checked here.

use bytes::Bytes;
use carillon_proto::resp::RequestDecoder;
use prost::Message as _;

use super::BackupPart;
use crate::{
    ChosenLimits, Keyspace, Proposer, StreamId,
    item::{Handle, Item},
    snapshot::{StoredEntry, StoredKey},
    stream::{Stream, encode_fields},
};

/// A counter up to this value has room to grow. XSETID allows 2^63.
const COUNTER_MAX: u64 = 3 << 62;

/// Why a restore has ended without an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// Only the latest restore continues.
    #[error("another restore has begun")]
    Replaced,
    /// The checksums are right, but the content breaks a rule.
    #[error("the backup has an invalid {0}")]
    Invalid(&'static str),
    /// The old and the new keys exceed the capacity.
    #[error(
        "the present keys and the backup need {} MiB together, and the volumes can hold {} MiB of keys; enlarge them, or run FLUSHALL first",
        needed.div_ceil(1 << 20),
        capacity >> 20
    )]
    NoSpace {
        /// The size of both.
        needed: u64,
        /// The [capacity](crate::Batch::capacity).
        capacity: u64,
    },
}

/// What a snapshot has of a staging, beside its keys.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct StagingState {
    /// The restore ends when this run leaves the view.
    #[prost(message, required, tag = "1")]
    pub(super) proposer: Proposer,
    #[prost(fixed64, tag = "2")]
    pub(super) id: u64,
    #[prost(message, required, tag = "3")]
    pub(super) limits: ChosenLimits,
    /// The highest revision of a key.
    #[prost(uint64, tag = "4")]
    pub(super) revision: u64,
    /// The handle of the last key. The next part can have more of its entries.
    #[prost(uint64, tag = "5")]
    pub(super) last_revision: u64,
    #[prost(fixed64, tag = "6")]
    pub(super) last_place: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Staging {
    pub(crate) state: StagingState,
    pub(crate) keys: Keyspace,
}

impl Staging {
    /// Without keys, and with the rules and limits that `present` has after the restore.
    pub(crate) fn new(state: StagingState, present: &Keyspace) -> Self {
        let mut keys = Keyspace::new(present.least);
        (keys.rules, keys.chosen) = (present.rules, present.chosen);
        keys.choose(state.limits);
        Self { state, keys }
    }

    pub(super) fn add(&mut self, part: Bytes) -> Result<(), RestoreError> {
        // From now on each key is sorted as it comes. Otherwise all changes would wait for that at the end.
        self.keys.orders();
        for mut piece in BackupPart::decode(part).map_err(|_| RestoreError::Invalid("part"))?.keys {
            let entries = std::mem::take(&mut piece.entries);
            if !piece.continues {
                self.add_key(piece)?;
            }
            let last = Handle { revision: self.state.last_revision, place: self.state.last_place };
            if !entries.is_empty()
                && self.keys.edit_stream(last, |stream| append(stream, entries)) != Some(true)
            {
                return Err(RestoreError::Invalid("entry of a stream"));
            }
        }
        Ok(())
    }

    fn add_key(&mut self, key: StoredKey) -> Result<(), RestoreError> {
        let is_in_range = crate::database(key.database.into()).is_some()
            && key.revision.max(key.stream.unwrap_or_default().added) <= COUNTER_MAX
            && i64::try_from(key.deadline.unwrap_or_default()).is_ok();
        let item = key.with_restored(true).into_item(Stream::default());
        if !is_in_range || self.collides(&item) {
            return Err(RestoreError::Invalid("key"));
        }
        let state = &mut self.state;
        (state.revision, state.last_revision, state.last_place) =
            (state.revision.max(item.revision), item.revision, item.place);
        self.keys.insert(item);
        Ok(())
    }

    fn collides(&self, item: &Item) -> bool {
        let mut neighbours = self.keys.items_from(item.place).take_while(|(place, _)| *place == item.place);
        neighbours.any(|(_, other)| other.revision == item.revision || other.is(item.database, &item.key))
    }
}

/// Adds entries that the stream has counted already. Returns whether they are valid.
fn append(stream: &mut Stream, entries: Vec<StoredEntry>) -> bool {
    let (last, added) = (stream.last, stream.added);
    let mut previous = stream.last_entry().map_or(StreamId::MIN, |(id, _)| id);
    for StoredEntry { id, fields } in entries {
        let id = StreamId::from(id);
        if id <= previous || id > last || !are_fields(&fields) {
            return false;
        }
        stream.push_encoded(id, &fields);
        previous = id;
    }
    (stream.last, stream.added) = (last, added);
    true
}

/// Whether these bytes are an array of names and values. They go to clients as they are.
fn are_fields(encoded: &[u8]) -> bool {
    let (mut decoder, mut again) = (RequestDecoder::new(encoded.len()), Vec::with_capacity(encoded.len()));
    let Ok(Some((fields, _))) = decoder.decode(encoded) else { return false };
    // The decoder is as lenient as Redis.
    encode_fields(fields.args(0), &mut again);
    again == encoded && !fields.is_empty() && fields.len().is_multiple_of(2)
}
