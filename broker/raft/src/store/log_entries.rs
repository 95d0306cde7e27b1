//! The entries of the log: the latest ones in memory, and where the earlier ones are on disk.

use std::{
    collections::VecDeque,
    io,
    ops::{Bound, Range, RangeBounds},
};

use bytes::Bytes;
use openraft::{EntryPayload, entry::RaftEntry as _};

use super::segments::{StoredValue, ValueDigest};
use crate::{
    Command, EncodedBatch,
    compaction::{ENTRY_BYTES_MIN, LogSizes},
    keys, long_work,
    types::{Entry, LogId},
};

/// Size of the changes of keys that stay in memory. Nodes that lack more of the log get it from the disk.
pub(super) const CACHED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// openraft reads up to 2,048 entries ahead of the state machine, whatever their size. With batches up to this size, that is 8 MiB.
const READ_AHEAD_BYTES_MAX: usize = 4096;

/// The entries, without a gap.
#[derive(Debug, Default)]
pub(crate) struct LogEntries {
    slots: VecDeque<Slot>,
    /// Index of the first one.
    first: u64,
    /// Size of the changes of keys in memory.
    cached_bytes: usize,
    /// Long entries before this index are not in memory.
    cached_from: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) log_id: LogId,
    /// Size of the change of keys, or 0. Other entries are small.
    pub(super) bytes: usize,
    /// Counted size of all entries up to this one.
    through: u64,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    /// With the digest of the value on disk, if that is in a file of log entries.
    Cached(Entry, Option<ValueDigest>),
    Stored(StoredValue),
}

impl Slot {
    /// Counted size of all earlier entries.
    fn start(&self) -> u64 {
        self.through - ENTRY_BYTES_MIN.max(self.bytes as u64)
    }

    fn cached_bytes(&self) -> usize {
        if matches!(self.content, Content::Cached(_, Some(_))) { self.bytes } else { 0 }
    }

    /// The same entry, with an empty batch in place of a long one.
    pub(super) fn for_reading_ahead(&self) -> Self {
        if self.bytes <= READ_AHEAD_BYTES_MAX {
            return self.clone();
        }
        let entry = Entry::new(self.log_id, EntryPayload::Normal(Command::Keys(EncodedBatch::default())));
        Self { content: Content::Cached(entry, None), ..*self }
    }

    fn load(self) -> io::Result<Entry> {
        match self.content {
            Content::Cached(entry, _) => Ok(entry),
            Content::Stored(value) => Ok(keys::decode(&value.read()?.into())?),
        }
    }
}

/// Reads entries, from the disk if necessary.
pub(super) async fn load(slots: Vec<Slot>) -> io::Result<Vec<Entry>> {
    let needs_disk = slots.iter().any(|slot| matches!(slot.content, Content::Stored(_)));
    let load = move || slots.into_iter().map(Slot::load).collect();
    if needs_disk { long_work::run(load).await } else { load() }
}

impl LogEntries {
    #[cfg(test)]
    pub(crate) fn of(entries: impl Iterator<Item = Entry>) -> Self {
        let mut log = Self::default();
        entries.for_each(|entry| assert!(log.push(entry, None), "there is a gap"));
        log
    }

    #[cfg(test)]
    pub(super) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.slots.back().map(|slot| slot.log_id)
    }

    /// Counted size of the entries before the first one.
    fn start(&self) -> u64 {
        self.slots.front().map_or(0, Slot::start)
    }

    /// The place of an index, or the nearest one.
    fn place(&self, index: u64) -> usize {
        (index.saturating_sub(self.first) as usize).min(self.slots.len())
    }

    fn places(&self, range: impl RangeBounds<u64>) -> Range<usize> {
        let from = match range.start_bound() {
            Bound::Included(index) => self.place(*index),
            Bound::Excluded(index) => self.place(index + 1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => self.place(index.saturating_add(1)),
            Bound::Excluded(index) => self.place(*index),
            Bound::Unbounded => self.slots.len(),
        };
        from..to.max(from)
    }

    pub(super) fn range(&self, range: impl RangeBounds<u64>) -> impl Iterator<Item = &Slot> {
        self.slots.range(self.places(range))
    }

    /// Appends an entry. Returns false if it does not follow the last one.
    pub(super) fn push(&mut self, entry: Entry, digest: Option<ValueDigest>) -> bool {
        let log_id = entry.log_id();
        if self.slots.is_empty() {
            self.first = log_id.index();
        } else if log_id.index() != self.first + self.slots.len() as u64 {
            return false;
        }
        let bytes = keys::batch_of(&entry).map_or(0, Bytes::len);
        let through = self.slots.back().map_or(0, |last| last.through) + ENTRY_BYTES_MIN.max(bytes as u64);
        let slot = Slot { log_id, bytes, through, content: Content::Cached(entry, digest) };
        self.cached_bytes += slot.cached_bytes();
        self.slots.push_back(slot);
        true
    }

    /// Removes the entries from this index on. Returns their indexes.
    pub(super) fn truncate(&mut self, first: u64) -> Range<u64> {
        self.cached_from = self.cached_from.min(first);
        self.remove(self.place(first)..self.slots.len())
    }

    /// Removes the entries before this index. Returns their indexes.
    pub(super) fn purge(&mut self, first: u64) -> Range<u64> {
        let removed = self.remove(0..self.place(first));
        self.first = removed.end;
        removed
    }

    fn remove(&mut self, places: Range<usize>) -> Range<u64> {
        let removed = self.first + places.start as u64..self.first + places.end as u64;
        self.cached_bytes -= self.slots.drain(places).map(|slot| slot.cached_bytes()).sum::<usize>();
        removed
    }

    /// Frees the memory of the earliest entries that are in their files. `stored` returns where an entry is. Returns false if some must be
    /// written first.
    pub(super) fn shrink(&mut self, stored: impl Fn(u64) -> Option<StoredValue>) -> bool {
        while self.cached_bytes > CACHED_BYTES_MAX {
            let place = self.place(self.cached_from);
            let Some(slot) = self.slots.get_mut(place) else { return true };
            let bytes = slot.cached_bytes();
            if bytes > 0
                && let Content::Cached(_, digest) = slot.content
            {
                // An entry that replaced another one may not be in its file yet.
                let Some(value) = stored(slot.log_id.index()).filter(|value| Some(value.digest) == digest)
                else {
                    return false;
                };
                slot.content = Content::Stored(value);
                self.cached_bytes -= bytes;
            }
            self.cached_from = slot.log_id.index() + 1;
        }
        true
    }
}

impl LogSizes for LogEntries {
    fn bytes_after(&self, index: u64) -> u64 {
        let through = |slot: Option<&Slot>| slot.map_or(0, |slot| slot.through);
        let next = self.place(index + 1);
        let before = next.checked_sub(1).map_or_else(|| self.start(), |at| through(self.slots.get(at)));
        through(self.slots.back()).saturating_sub(before)
    }

    fn excess(&self, bytes: u64) -> u64 {
        let end = self.slots.back().map_or(0, |last| last.through);
        let gone = self.slots.partition_point(|slot| end - slot.start() > bytes);
        let gone = gone.min(self.slots.len().saturating_sub(1));
        gone.checked_sub(1).map_or(0, |last| self.slots[last].log_id.index())
    }
}
