//! The value of a string. Readers and snapshots [share](crate::tree) it, so nothing can change it in place.

use std::{ops::Range, sync::Arc};

use carillon_proto::resp::Encoder;

use crate::shared_queue::SharedQueue;

/// APPEND and SETRANGE copy the blocks that they touch, and share the others with the previous value. With the counters of its `Arc`, a
/// block has a size that allocators do not round up.
pub(crate) const BLOCK_BYTES: usize = 8 * 1024 - 16;

/// The length alone decides the form, so equal strings have equal blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Text {
    Whole(Arc<[u8]>),
    /// Every string above the size of a block. Only the last block can be shorter.
    Blocks(Arc<SharedQueue<Block>>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    start: usize,
    bytes: Arc<[u8]>,
}

impl Block {
    fn end(&self) -> usize {
        self.start + self.bytes.len()
    }
}

impl Text {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Blocks(blocks) => blocks.back().map_or(0, Block::end),
        }
    }

    /// All bytes in one piece.
    pub(crate) fn joined(&self) -> Vec<u8> {
        match self {
            Self::Whole(bytes) => bytes.to_vec(),
            Self::Blocks(blocks) => {
                blocks.forth_from((0, 0)).map(|block| &*block.bytes).collect::<Vec<_>>().concat()
            }
        }
    }

    /// What to parse as a number. A string with blocks is too long to be one, and gives nothing instead of a copy.
    pub(crate) fn digits(&self) -> &[u8] {
        match self {
            Self::Whole(bytes) => bytes,
            Self::Blocks(_) => b"",
        }
    }

    /// Replies with these bytes, which the string must have.
    pub(crate) fn reply(&self, Range { start, end }: Range<usize>, reply: &mut Encoder<'_>) {
        match self {
            Self::Whole(bytes) => reply.bulk(&bytes[start..end]),
            Self::Blocks(blocks) => {
                let touched = blocks.forth_from(blocks.find(|block| block.end() <= start));
                let parts = touched.take_while(|block| block.start < end).map(|block| {
                    &block.bytes[start.max(block.start) - block.start..end.min(block.end()) - block.start]
                });
                reply.bulk_of_parts(end - start, parts);
            }
        }
    }

    /// The string with `part` at this position, after zeros if it is shorter.
    pub(crate) fn overwritten(&self, start: usize, part: &[u8]) -> Self {
        let end = start + part.len();
        let mut blocks = match self {
            Self::Whole(bytes) if bytes.len().max(end) <= BLOCK_BYTES => {
                return Self::Whole(overwritten(bytes, start, part));
            }
            Self::Whole(bytes) => split(bytes),
            Self::Blocks(blocks) => SharedQueue::clone(blocks),
        };
        let first = start.min(self.len()) / BLOCK_BYTES * BLOCK_BYTES;
        for offset in (first..end).step_by(BLOCK_BYTES) {
            let [from, to] = [start, end].map(|at| at.clamp(offset, offset + BLOCK_BYTES));
            let piece = &part[from.saturating_sub(start)..to.saturating_sub(start)];
            match blocks.get_mut(blocks.find(|block| block.start < offset)) {
                Some(block) => block.bytes = overwritten(&block.bytes, from - offset, piece),
                None => {
                    blocks.push_back(Block { start: offset, bytes: overwritten(&[], from - offset, piece) });
                }
            }
        }
        Self::Blocks(Arc::new(blocks))
    }
}

fn split(bytes: &[u8]) -> SharedQueue<Block> {
    let mut blocks = SharedQueue::default();
    for (index, part) in bytes.chunks(BLOCK_BYTES).enumerate() {
        blocks.push_back(Block { start: index * BLOCK_BYTES, bytes: part.into() });
    }
    blocks
}

/// The same as [`Text::overwritten`], within one block.
fn overwritten(before: &[u8], start: usize, part: &[u8]) -> Arc<[u8]> {
    let end = start + part.len();
    let mut block: Arc<[u8]> = std::iter::repeat_n(0, end.max(before.len())).collect();
    let bytes = Arc::make_mut(&mut block);
    bytes[..before.len()].copy_from_slice(before);
    bytes[start..end].copy_from_slice(part);
    block
}

impl Default for Text {
    fn default() -> Self {
        Self::Whole(Arc::default())
    }
}

impl From<&[u8]> for Text {
    fn from(bytes: &[u8]) -> Self {
        if bytes.len() > BLOCK_BYTES { Self::Blocks(split(bytes).into()) } else { Self::Whole(bytes.into()) }
    }
}

#[cfg(test)]
mod tests {
    use carillon_proto::resp::Protocol;
    use proptest::prelude::*;

    use super::*;

    /// Mostly at or beside the border of a block.
    fn position() -> impl Strategy<Value = usize> {
        let near =
            (0..4_usize, 0..3_usize).prop_map(|(blocks, by)| (blocks * BLOCK_BYTES + by).saturating_sub(1));
        prop_oneof![3 => near, 1 => 0..4 * BLOCK_BYTES]
    }

    proptest! {
        #[test]
        fn writes_and_reads_equal_those_of_a_vector(
            len in position(),
            steps in prop::collection::vec([position(), position(), position(), position()], 1..6),
        ) {
            let mut model: Vec<u8> = (0..len).map(|at| at as u8).collect();
            let mut text = Text::from(&model[..]);
            for (round, [start, len, from, to]) in steps.into_iter().enumerate() {
                let part: Vec<u8> = (0..len).map(|at| (at % 251 + round) as u8).collect();
                let (earlier, earlier_model) = (text.clone(), model.clone());
                text = text.overwritten(start, &part);
                model.resize(model.len().max(start + len), 0);
                model[start..start + len].copy_from_slice(&part);
                prop_assert!(text.joined() == model && earlier.joined() == earlier_model);
                prop_assert!(text == Text::from(&model[..]));
                prop_assert_eq!(text.len(), model.len());

                let range = from.min(to).min(model.len())..from.max(to).min(model.len());
                let (mut reply, mut expected) = (Vec::new(), Vec::new());
                text.reply(range.clone(), &mut Encoder::new(&mut reply, Protocol::Resp2));
                Encoder::new(&mut expected, Protocol::Resp2).bulk(&model[range]);
                prop_assert!(reply == expected);
            }
        }
    }

    /// Each APPEND copied the whole string, so 2,000 of them copied two gigabytes.
    #[test]
    fn a_short_write_copies_one_block() {
        let before = Text::from(&vec![0; 200 * BLOCK_BYTES + 3][..]);
        for start in [0, 70 * BLOCK_BYTES + 5, before.len()] {
            let (Text::Blocks(old), Text::Blocks(new)) = (&before, before.overwritten(start, b"x")) else {
                panic!("a long string has blocks");
            };
            let pairs = old.forth_from((0, 0)).zip(new.forth_from((0, 0)));
            assert_eq!(pairs.filter(|(old, new)| !Arc::ptr_eq(&old.bytes, &new.bytes)).count(), 1);
        }
    }
}
