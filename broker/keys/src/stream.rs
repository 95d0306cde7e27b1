//! A stream: entries in the order of their ids.

use std::sync::Arc;

use carillon_proto::resp::{Encoder, Protocol};

use crate::{StreamId, shared_queue::SharedQueue};

/// A block gets no more entries once it has this size. A copy for readers shares the blocks, so a change copies this much at most,
/// or a single larger entry.
const BLOCK_BYTES: usize = 8 * 1024;

/// An entry: its id, and its fields and values as an encoded array, which is the same in RESP2 and RESP3.
pub(crate) type Entry<'a> = (StreamId, &'a [u8]);

/// Appends the fields of an [`Entry`] to a buffer.
pub(crate) fn encode_fields<'a>(fields: impl ExactSizeIterator<Item = &'a [u8]>, buffer: &mut Vec<u8>) {
    let mut encoder = Encoder::new(buffer, Protocol::Resp2);
    encoder.array(fields.len());
    fields.for_each(|field| encoder.bulk(field));
}

/// Consecutive entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Block {
    slots: Vec<Slot>,
    /// Number of slots at the front whose entries were removed.
    gone: usize,
    fields: Vec<u8>,
}

/// The place of an entry in its block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Slot {
    id: StreamId,
    /// End of its fields. They start at the end of the previous slot.
    end: usize,
}

impl Block {
    fn entry(&self, index: usize) -> Entry<'_> {
        let start = if index == 0 { 0 } else { self.slots[index - 1].end };
        (self.slots[index].id, &self.fields[start..self.slots[index].end])
    }

    fn entries(&self) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        (self.gone..self.slots.len()).map(|index| self.entry(index))
    }

    fn len(&self) -> usize {
        self.slots.len() - self.gone
    }

    /// Approximate memory of its entries.
    fn bytes(&self) -> usize {
        let start = self.gone.checked_sub(1).map_or(0, |last| self.slots[last].end);
        self.fields.len() - start + self.len() * ENTRY_BYTES
    }

    fn shrink(&mut self) {
        self.fields.shrink_to_fit();
        self.slots.shrink_to_fit();
    }

    /// The highest id that it has had.
    fn last(&self) -> StreamId {
        self.slots.last().map_or(StreamId::MIN, |slot| slot.id)
    }

    /// Removes the entry at `index`, and returns the size of its fields.
    fn remove(&mut self, index: usize) -> usize {
        let size = self.entry(index).1.len();
        if index == self.gone {
            self.gone += 1;
            self.free_gone();
            return size;
        }
        let end = self.slots.remove(index).end;
        self.fields.drain(end - size..end);
        self.slots[index..].iter_mut().for_each(|slot| slot.end -= size);
        self.fields.shrink_to(self.fields.len().max(BLOCK_BYTES));
        size
    }

    /// Frees the memory of the entries that were removed at the front, once they need more than the others: then it moves less than it
    /// frees.
    fn free_gone(&mut self) {
        let start = self.slots[self.gone - 1].end;
        let gone = start + self.gone * ENTRY_BYTES;
        if gone <= self.bytes() || self.len() == 0 {
            return;
        }
        self.slots.drain(..self.gone);
        self.fields.drain(..start);
        self.slots.iter_mut().for_each(|slot| slot.end -= start);
        self.gone = 0;
        if self.fields.capacity() > 4 * self.fields.len() {
            self.fields.shrink_to(2 * self.fields.len());
            self.slots.shrink_to(2 * self.slots.len());
        }
    }
}

/// A stream of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stream {
    /// None is empty.
    blocks: SharedQueue<Arc<Block>>,
    len: u64,
    bytes: usize,
    /// The highest id so far, also of removed entries.
    pub(crate) last: StreamId,
    /// The highest id that XDEL has removed.
    pub(crate) deleted: StreamId,
    /// Number of entries that were ever added.
    pub(crate) added: u64,
    /// The ids up to this one come from a backup. Only readers that wait use it, so it needs no rules.
    pub(crate) restored: StreamId,
    /// Its last XADD had MAXLEN, so the limit for streams may remove entries sooner.
    pub(crate) is_trimmed: bool,
    /// The highest id that this limit has removed.
    pub(crate) evicted: StreamId,
}

/// Memory for an entry besides its fields.
pub(crate) const ENTRY_BYTES: usize = size_of::<Slot>();

impl Stream {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Approximate memory of the entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The same without the newest entry.
    pub(crate) fn history_bytes(&self) -> usize {
        self.bytes - self.last_entry().map_or(0, |(_, fields)| fields.len() + ENTRY_BYTES)
    }

    /// The part of its memory that a limit may take.
    pub(crate) fn trimmed_bytes(&self) -> usize {
        if self.is_trimmed { self.bytes } else { 0 }
    }

    /// Number of blocks.
    pub(crate) fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// The id for an entry that is added when a new stream would start at `first`. It grows even if the clock goes back. `None` after the
    /// highest id.
    pub(crate) fn next_id(&self, first: StreamId) -> Option<StreamId> {
        if first > self.last { Some(first) } else { self.last.next() }
    }

    /// Appends an entry, whose id must be above the last one.
    pub(crate) fn push<'a>(&mut self, id: StreamId, fields: impl ExactSizeIterator<Item = &'a [u8]> + Clone) {
        let len = fields.clone().map(<[u8]>::len).sum();
        self.append(id, len, |buffer| encode_fields(fields, buffer));
    }

    /// Appends an entry with encoded fields.
    pub(crate) fn push_encoded(&mut self, id: StreamId, fields: &[u8]) {
        self.append(id, fields.len(), |buffer| buffer.extend_from_slice(fields));
    }

    fn append(&mut self, id: StreamId, len: usize, write: impl FnOnce(&mut Vec<u8>)) {
        // A long entry starts a block: removing earlier ones must not move it.
        let is_full = |block: &Arc<Block>| block.fields.len() >= BLOCK_BYTES || len >= BLOCK_BYTES;
        if self.blocks.back().is_none_or(is_full) {
            if let Some(last) = self.blocks.back_mut().filter(|last| last.fields.len() < BLOCK_BYTES) {
                Arc::make_mut(last).shrink();
            }
            // A stream that has filled two blocks is likely to fill the next one.
            let room =
                if self.bytes > 2 * BLOCK_BYTES && len < BLOCK_BYTES / 8 { BLOCK_BYTES + 2 * len } else { 0 };
            self.blocks.push_back(Arc::new(Block { fields: Vec::with_capacity(room), ..Block::default() }));
        }
        let Some(block) = self.blocks.back_mut().map(Arc::make_mut) else { return };
        let start = block.fields.len();
        write(&mut block.fields);
        let end = block.fields.len();
        block.slots.push(Slot { id, end });
        if end >= BLOCK_BYTES {
            // Later, readers share it, and this would copy it.
            block.shrink();
        }
        self.bytes += end - start + ENTRY_BYTES;
        self.len += 1;
        self.added += 1;
        self.last = id;
    }

    /// The entries from `from` to `to`, the oldest first.
    pub(crate) fn range(&self, from: StreamId, to: StreamId) -> impl Iterator<Item = Entry<'_>> {
        let first = self.blocks.find(|block| block.last() < from);
        let entries = self.blocks.forth_from(first).flat_map(|block| block.entries());
        entries.skip_while(move |(id, _)| *id < from).take_while(move |(id, _)| *id <= to)
    }

    /// The same entries, the newest first.
    pub(crate) fn range_back(&self, from: StreamId, to: StreamId) -> impl Iterator<Item = Entry<'_>> {
        let end = self.blocks.find(|block| block.last() < to);
        let entries = self.blocks.back_from(end).flat_map(|block| block.entries().rev());
        entries.skip_while(move |(id, _)| *id > to).take_while(move |(id, _)| *id >= from)
    }

    pub(crate) fn first_entry(&self) -> Option<Entry<'_>> {
        self.blocks.front()?.entries().next()
    }

    pub(crate) fn last_entry(&self) -> Option<Entry<'_>> {
        self.blocks.back()?.entries().next_back()
    }

    /// Removes an entry. Returns whether it existed.
    pub(crate) fn delete(&mut self, id: StreamId) -> bool {
        let at = self.blocks.find(|block| block.last() < id);
        let Some(block) = self.blocks.get_mut(at) else { return false };
        let Ok(index) = block.slots.binary_search_by_key(&id, |slot| slot.id) else { return false };
        if index < block.gone {
            return false;
        }
        let size = Arc::make_mut(block).remove(index);
        if block.len() == 0 {
            self.blocks.remove(at);
        }
        self.note_removed(size);
        self.deleted = self.deleted.max(id);
        true
    }

    /// Removes the oldest entries while `is_due` returns true for the remaining number and the oldest id, at most `limit`. Returns
    /// their number.
    pub(crate) fn trim(&mut self, limit: u64, is_due: impl Fn(u64, StreamId) -> bool) -> u64 {
        let before = self.len;
        // Whole blocks first: a stream can have 20 million entries.
        while let Some(block) = self.blocks.front()
            && let len = block.len() as u64
            && before - self.len + len <= limit
            && is_due(self.len - len + 1, block.last())
        {
            (self.len, self.bytes) = (self.len - len, self.bytes - block.bytes());
            self.blocks.remove((0, 0));
        }
        while before - self.len < limit
            && let Some((id, _)) = self.first_entry()
            && is_due(self.len, id)
        {
            self.drop_oldest();
        }
        before - self.len
    }

    /// Removes the oldest entry for a limit, and further ones until this much is free. Returns their number.
    pub(crate) fn evict(&mut self, bytes: usize) -> u64 {
        let (bytes_before, len_before) = (self.bytes, self.len);
        while bytes_before - self.bytes < bytes.max(1)
            && let Some((id, _)) = self.first_entry()
        {
            self.evicted = id;
            self.drop_oldest();
        }
        len_before - self.len
    }

    /// Removes the oldest entry.
    pub(crate) fn drop_oldest(&mut self) {
        let Some(block) = self.blocks.get_mut((0, 0)) else { return };
        let size = if block.len() == 1 {
            let size = block.entry(block.gone).1.len();
            self.blocks.remove((0, 0));
            size
        } else {
            let block = Arc::make_mut(block);
            block.remove(block.gone)
        };
        self.note_removed(size);
    }

    fn note_removed(&mut self, size: usize) {
        self.len -= 1;
        self.bytes -= size + ENTRY_BYTES;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(ms: u64) -> StreamId {
        StreamId { ms, seq: 0 }
    }

    fn filled(entries: u64) -> Stream {
        let mut stream = Stream::default();
        let value = [b'x'; 1000];
        (1..=entries).for_each(|ms| stream.push(id(ms), [&b"field"[..], &value].into_iter()));
        stream
    }

    fn ids<'a>(entries: impl Iterator<Item = Entry<'a>>) -> Vec<u64> {
        entries.map(|(id, _)| id.ms).collect()
    }

    #[test]
    fn entries_are_found_in_both_directions() {
        let stream = filled(100);
        assert!(stream.blocks() > 5);
        assert_eq!(ids(stream.range(id(40), id(60))), (40..=60).collect::<Vec<_>>());
        assert_eq!(ids(stream.range_back(id(40), id(60))), (40..=60).rev().collect::<Vec<_>>());
        assert_eq!(ids(stream.range_back(StreamId::MIN, StreamId::MAX)).len(), 100);
        assert_eq!(ids(stream.range(id(101), StreamId::MAX)), [0; 0]);
        assert_eq!(stream.first_entry().map(|(id, _)| id.ms), Some(1));
    }

    #[test]
    fn removed_entries_take_no_memory() {
        let mut stream = filled(100);
        for ms in [50, 1, 100, 51] {
            assert!(stream.delete(id(ms)));
            assert!(!stream.delete(id(ms)));
        }
        assert_eq!((stream.len(), stream.deleted), (96, id(100)));
        assert_eq!(ids(stream.range(id(48), id(53))), [48, 49, 52, 53]);
        assert_eq!(stream.trim(u64::MAX, |_, oldest| oldest < id(90)), 86);
        assert_eq!(stream.trim(3, |len, _| len > 0), 3);
        assert_eq!(stream.trim(u64::MAX, |len, _| len > 0), 7);
        assert_eq!((stream.len(), stream.bytes(), stream.blocks()), (0, 0, 0));
        assert_eq!((stream.last, stream.added), (id(100), 100));
    }

    /// A block once kept 20 KiB of removed entries, in each of thousands of streams.
    #[test]
    fn short_streams_take_little_memory() {
        let mut stream = Stream::default();
        for ms in 1..1000 {
            stream.push(id(ms), [&b"field"[..], b"value"].into_iter());
            stream.trim(u64::MAX, |len, _| len > 1);
            let taken: usize = stream
                .blocks
                .forth_from((0, 0))
                .map(|block| block.fields.capacity() + block.slots.capacity() * ENTRY_BYTES)
                .sum();
            assert!(taken < 512, "{taken} bytes");
            assert_eq!(ids(stream.range(StreamId::MIN, StreamId::MAX)), [ms]);
        }
        stream.push(id(1000), [&[b'x'; 7000][..]].into_iter());
        stream.push(id(1001), std::iter::empty());
        stream.trim(u64::MAX, |len, _| len > 1);
        assert!(stream.blocks.front().unwrap().fields.capacity() < 512);
    }

    #[test]
    fn a_copy_keeps_its_entries() {
        let mut stream = filled(20);
        let copy = stream.clone();
        stream.delete(id(10));
        stream.push(id(21), std::iter::empty());
        assert_eq!(ids(copy.range(StreamId::MIN, StreamId::MAX)), (1..=20).collect::<Vec<_>>());
    }

    #[test]
    fn ids_grow_although_the_clock_goes_back() {
        let mut stream = filled(5);
        assert_eq!(stream.next_id(id(9)), Some(id(9)));
        assert_eq!(stream.next_id(id(3)), Some(StreamId { ms: 5, seq: 1 }));
        stream.last = StreamId::MAX;
        assert_eq!(stream.next_id(id(9)), None);
    }
}
