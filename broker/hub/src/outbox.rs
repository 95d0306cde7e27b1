//! The unwritten output of a connection.

use std::{collections::VecDeque, io::IoSlice, sync::Arc};

use bytes::Bytes;
use carillon_proto::pipe::{self, Delivery};

/// Limit for the growth of an owned piece, because growing copies its content.
const PIECE_BYTES_MAX: usize = 64 * 1024;

/// Buffers up to this capacity return to the pool: 16 messages of 1 KiB need as much. Larger ones are freed,
/// because a slow client could keep one for a few bytes.
const POOLED_BYTES_MAX: usize = 40 * 1024;

/// Limit for the pool: the buffers of a busy shard in one turn of the event loop. With more, the allocator
/// provides them and grows each step by step.
const POOL_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A lane has a piece for each message, so it keeps a queue for the messages of an ordinary turn.
const KEPT_PIECES: usize = 32;

/// Unused buffers, so that idle connections need none, and the size of the used ones.
#[derive(Debug, Default)]
pub(super) struct BufferPool {
    spare: Vec<Vec<u8>>,
    /// Their capacity.
    spare_bytes: usize,
    bytes_in_use: usize,
}

impl BufferPool {
    /// Memory of the owned pieces in all outboxes.
    pub(super) fn bytes_in_use(&self) -> usize {
        self.bytes_in_use
    }

    fn take(&mut self) -> Vec<u8> {
        let buffer = self.spare.pop().unwrap_or_default();
        self.spare_bytes -= buffer.capacity();
        self.bytes_in_use += buffer.capacity();
        buffer
    }

    fn give_back(&mut self, mut buffer: Vec<u8>) {
        self.bytes_in_use -= buffer.capacity();
        let spare_bytes = self.spare_bytes + buffer.capacity();
        if (1..=POOLED_BYTES_MAX).contains(&buffer.capacity()) && spare_bytes <= POOL_BYTES_MAX {
            buffer.clear();
            self.spare.push(buffer);
            self.spare_bytes = spare_bytes;
        }
    }
}

/// A queue of bytes. Small frames are copied into owned pieces, large ones are shared pieces. For a
/// connection inside this process it also contains messages as values.
#[derive(Debug, Default)]
pub struct Outbox {
    /// The current piece.
    front: Piece,
    /// Written bytes of the current piece.
    written: usize,
    rest: VecDeque<Piece>,
    pending_bytes: usize,
}

#[derive(Debug)]
enum Piece {
    Owned(Vec<u8>),
    Shared(Bytes),
    Common(Arc<Common>),
    /// Counts with its approximate size, and contains no bytes to write. Boxed, because it is three times as
    /// large as the others, which are moved for every delivery.
    Message(Box<Delivery>),
}

/// The number of a delivery in its hub, and that of one of its forms. A round takes common pieces in this order.
pub(super) type Order = (u64, u32);

/// A form of a message, or its long payload, for all lanes that get it.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) order: Order,
    pub(super) bytes: Bytes,
}

/// The piece of an outbox that is written next.
pub(super) struct Front<'a> {
    /// Its unwritten bytes.
    pub(super) bytes: &'a [u8],
    pub(super) written: usize,
    pub(super) common: Option<&'a Common>,
}

impl Common {
    /// The form of a long payload. It follows all beginnings of its message.
    pub(super) const PAYLOAD: u32 = u32::MAX;

    pub(super) fn is_payload(&self) -> bool {
        self.order.1 == Self::PAYLOAD
    }
}

impl Default for Piece {
    fn default() -> Self {
        Self::Owned(Vec::new())
    }
}

impl Piece {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Owned(bytes) => bytes,
            Self::Shared(bytes) => bytes,
            Self::Common(common) => &common.bytes,
            Self::Message(_) => &[],
        }
    }

    fn give_back(self, pool: &mut BufferPool) {
        match self {
            Self::Owned(buffer) => pool.give_back(buffer),
            Self::Common(_) => pool.bytes_in_use -= size_of::<Self>(),
            Self::Shared(_) | Self::Message(_) => {}
        }
    }

    fn is_open(&self) -> bool {
        matches!(self, Self::Owned(bytes) if bytes.len() < PIECE_BYTES_MAX)
    }
}

impl Outbox {
    /// Unwritten bytes.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// Unwritten bytes without the largest piece. Limits use this number, so that one message above a limit
    /// does not disconnect every subscriber.
    pub fn pending_bytes_beside_largest(&self) -> usize {
        let len = |piece: &Piece| match piece {
            Piece::Message(message) => message.weight(),
            _ => piece.bytes().len(),
        };
        let front = len(&self.front) - self.written;
        self.pending_bytes - self.rest.iter().map(len).fold(front, usize::max)
    }

    /// Whether there is no output.
    pub fn is_empty(&self) -> bool {
        self.pending_bytes == 0
    }

    /// Number of pieces, for CLIENT LIST.
    pub fn pieces(&self) -> usize {
        usize::from(!self.is_empty()) + self.rest.len()
    }

    /// Lets `write` append to the last piece.
    pub(super) fn append<R>(&mut self, pool: &mut BufferPool, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
        if !self.rest.back().unwrap_or(&self.front).is_open() {
            self.rest.push_back(Piece::Owned(pool.take()));
        }
        let Piece::Owned(buffer) = self.rest.back_mut().unwrap_or(&mut self.front) else {
            unreachable!("an open piece is owned");
        };
        if buffer.capacity() == 0 {
            *buffer = pool.take();
        }
        let (len, capacity) = (buffer.len(), buffer.capacity());
        let result = write(buffer);
        self.pending_bytes += buffer.len() - len;
        pool.bytes_in_use += buffer.capacity() - capacity;
        result
    }

    /// Appends a piece that is shared with other outboxes.
    pub(super) fn append_shared(&mut self, bytes: Bytes) {
        self.pending_bytes += bytes.len();
        self.rest.push_back(Piece::Shared(bytes));
    }

    /// Appends a piece that is common to several lanes. The reference counts as memory, because a message can be shorter than it.
    #[inline]
    pub(super) fn append_common(&mut self, pool: &mut BufferPool, common: &Arc<Common>) {
        let piece = Piece::Common(Arc::clone(common));
        pool.bytes_in_use += size_of::<Piece>();
        if self.is_empty() && self.rest.is_empty() {
            std::mem::replace(&mut self.front, piece).give_back(pool);
        } else {
            self.rest.push_back(piece);
        }
        self.pending_bytes += common.bytes.len();
    }

    /// The first piece with unwritten bytes.
    #[inline]
    pub(super) fn front(&self) -> Option<Front<'_>> {
        let pieces =
            std::iter::once((&self.front, self.written)).chain(self.rest.iter().map(|piece| (piece, 0)));
        let (piece, written) = pieces.into_iter().find(|(piece, _)| !piece.bytes().is_empty())?;
        let common = if let Piece::Common(common) = piece { Some(&**common) } else { None };
        Some(Front { bytes: &piece.bytes()[written..], written, common })
    }

    /// Appends a message for a client in this process.
    pub(super) fn append_message(&mut self, message: Delivery) {
        self.pending_bytes += message.weight();
        self.rest.push_back(Piece::Message(Box::new(message)));
    }

    /// Appends another outbox, of which nothing has been written.
    pub(super) fn join(&mut self, later: Self) {
        debug_assert_eq!(later.written, 0, "some of it was written to a socket");
        self.pending_bytes += later.pending_bytes;
        let is_nothing = |piece: &Piece| matches!(piece, Piece::Owned(bytes) if bytes.is_empty());
        self.rest.extend(std::iter::once(later.front).chain(later.rest).filter(|piece| !is_nothing(piece)));
    }

    /// Moves pieces to `pieces`, until they have at least `room` bytes. Returns their size. Do not combine it
    /// with [`slices`](Self::slices) and `advance`: it takes only whole pieces.
    pub(super) fn take(
        &mut self,
        pool: &mut BufferPool,
        room: usize,
        pieces: &mut VecDeque<pipe::Piece>,
    ) -> usize {
        debug_assert_eq!(self.written, 0, "some of it was written to a socket");
        let mut taken = 0;
        while taken < room && self.pending_bytes > 0 {
            let next = self.rest.pop_front().unwrap_or_default();
            let piece = match std::mem::replace(&mut self.front, next) {
                Piece::Owned(bytes) if bytes.is_empty() => {
                    pool.give_back(bytes);
                    continue;
                }
                Piece::Owned(bytes) => {
                    pool.bytes_in_use -= bytes.capacity();
                    pipe::Piece::Bytes(bytes.into())
                }
                Piece::Shared(bytes) => pipe::Piece::Bytes(bytes),
                Piece::Common(_) => unreachable!("a pipe is no lane"),
                Piece::Message(message) => pipe::Piece::Message(*message),
            };
            self.pending_bytes -= piece.weight();
            taken += piece.weight();
            pieces.push_back(piece);
        }
        taken
    }

    /// Fills `slices` with the next output, and returns their number.
    #[inline]
    pub fn slices<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let front = &self.front.bytes()[self.written..];
        let pieces = std::iter::once(front).chain(self.rest.iter().map(Piece::bytes));
        let mut filled = 0;
        for (slice, piece) in slices.iter_mut().zip(pieces.filter(|piece| !piece.is_empty())) {
            *slice = IoSlice::new(piece);
            filled += 1;
        }
        filled
    }

    /// Drops everything.
    pub(super) fn discard(&mut self, pool: &mut BufferPool) {
        let Self { front, rest, .. } = std::mem::take(self);
        std::iter::once(front).chain(rest).for_each(|piece| piece.give_back(pool));
    }

    /// Drops the first `count` bytes.
    pub(super) fn advance(&mut self, pool: &mut BufferPool, mut count: usize) {
        self.pending_bytes -= count;
        loop {
            let left = self.front.bytes().len() - self.written;
            if count < left {
                self.written += count;
                return;
            }
            count -= left;
            self.written = 0;
            let next = self.rest.pop_front();
            let is_last = next.is_none();
            let is_common = matches!(self.front, Piece::Common(_));
            std::mem::replace(&mut self.front, next.unwrap_or_default()).give_back(pool);
            if is_last {
                // Frees the queue, too: most connections are idle most of the time.
                if !is_common || self.rest.capacity() > KEPT_PIECES {
                    self.rest = VecDeque::new();
                }
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use carillon_proto::position::{Origin, Stamp};
    use proptest::prelude::*;

    use super::*;

    fn pending(outbox: &Outbox) -> Vec<u8> {
        let mut slices = [IoSlice::new(&[]); 64];
        let filled = outbox.slices(&mut slices);
        slices[..filled].iter().flat_map(|slice| slice.to_vec()).collect()
    }

    proptest! {
        #[test]
        fn bytes_are_written_unchanged(
            steps in prop::collection::vec((any::<bool>(), 0_usize..50, any::<prop::sample::Index>()), 1..40),
        ) {
            let (mut outbox, mut pool, mut expected) = (Outbox::default(), BufferPool::default(), Vec::new());
            for (number, (is_shared, len, written)) in steps.into_iter().enumerate() {
                let bytes = vec![number as u8; len];
                expected.extend_from_slice(&bytes);
                if is_shared {
                    outbox.append_shared(bytes.into());
                } else {
                    outbox.append(&mut pool, |buffer| buffer.extend_from_slice(&bytes));
                }
                prop_assert_eq!(&pending(&outbox), &expected);
                let written = written.index(expected.len() + 1);
                outbox.advance(&mut pool, written);
                expected.drain(..written);
                prop_assert_eq!(outbox.pending_bytes(), expected.len());
            }
            prop_assert_eq!(&pending(&outbox), &expected);
            outbox.discard(&mut pool);
            prop_assert_eq!((outbox.pending_bytes(), pool.bytes_in_use()), (0, 0));
        }
    }

    #[test]
    fn messages_and_replies_stay_in_order() {
        let (mut outbox, mut pool) = (Outbox::default(), BufferPool::default());
        let message = Delivery {
            label: Stamp { origin: Origin { node: 1, incarnation: 1 }, number: 1 }.into(),
            is_shard: false,
            by: [None].into(),
            channel: "c".into(),
            payload: "p".into(),
        };
        outbox.append(&mut pool, |buffer| buffer.extend_from_slice(b"before"));
        outbox.append_message(message.clone());
        outbox.append(&mut pool, |buffer| buffer.extend_from_slice(b"behind"));
        let (mut pieces, pending) = (VecDeque::new(), outbox.pending_bytes());
        assert_eq!(outbox.take(&mut pool, 1, &mut pieces), 6, "a piece is taken whole");
        assert_eq!(outbox.take(&mut pool, 1000, &mut pieces), pending - 6);
        let expected = [
            pipe::Piece::Bytes("before".into()),
            pipe::Piece::Message(message.clone()),
            pipe::Piece::Bytes("behind".into()),
        ];
        assert_eq!(pieces, expected);
        assert_eq!((outbox.is_empty(), outbox.pieces(), pool.bytes_in_use()), (true, 0, 0));
        outbox.append_message(message);
        outbox.discard(&mut pool);
        assert_eq!((outbox.pending_bytes(), pool.bytes_in_use()), (0, 0));
    }

    #[test]
    fn a_single_large_message_does_not_count_towards_limits() {
        let (mut outbox, mut pool) = (Outbox::default(), BufferPool::default());
        outbox.append(&mut pool, |buffer| buffer.extend_from_slice(&[1; 100]));
        outbox.append_shared(vec![2; 1000].into());
        assert_eq!(outbox.pending_bytes_beside_largest(), 100);
        outbox.advance(&mut pool, 1050);
        assert_eq!((outbox.pending_bytes(), outbox.pending_bytes_beside_largest()), (50, 0));
        outbox.append_shared(vec![2; 1000].into());
        outbox.append_shared(vec![2; 1000].into());
        assert_eq!(outbox.pending_bytes_beside_largest(), 1050);
    }

    #[test]
    fn an_empty_outbox_uses_no_memory() {
        let (mut outbox, mut pool) = (Outbox::default(), BufferPool::default());
        outbox.append(&mut pool, |buffer| buffer.extend_from_slice(&[1; 100]));
        outbox.append_shared(Bytes::from_static(&[2; 100]));
        outbox.advance(&mut pool, 200);
        assert!(matches!(&outbox.front, Piece::Owned(buffer) if buffer.capacity() == 0));
        assert_eq!((outbox.rest.capacity(), pool.spare.len()), (0, 1));
    }
}
