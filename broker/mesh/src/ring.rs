//! The recent messages of an origin, encoded as on the wire.

use bytes::Bytes;

use crate::{Nanos, block_queue::BlockQueue};

/// Consecutive frames with their sequence numbers. The owner limits their size.
#[derive(Debug)]
pub struct Ring {
    /// Sequence number of the first frame that it ever had.
    start: u64,
    /// Sequence number of the first stored frame.
    first: u64,
    frames: BlockQueue<Entry>,
    bytes: usize,
    /// The first frame that a node may lack. Earlier ones are stored only for resuming clients.
    needed: u64,
    /// Memory for the frames from there on.
    needed_bytes: usize,
}

/// A frame.
#[derive(Debug)]
struct Entry {
    frame: Bytes,
    place: Place,
}

/// Where a message stands in the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Among the messages of all origins. That is the same at every node.
    pub order: u64,
    /// When it has reached this node.
    pub arrived: Nanos,
}

/// The memory for a message besides its frame: an [`Entry`], and the number of its receivers. Tiny messages would otherwise use many times the
/// limit.
pub(crate) const ENTRY_BYTES: usize = 64;
const _: () = assert!(size_of::<Entry>() + size_of::<u64>() <= ENTRY_BYTES);

/// The memory for a frame in a ring.
pub(crate) fn held_bytes(frame: &Bytes) -> usize {
    frame.len() + ENTRY_BYTES
}

impl Ring {
    /// An empty ring whose first frame will be number `first`.
    pub fn new(first: u64) -> Self {
        Self { start: first, first, frames: BlockQueue::new(), bytes: 0, needed: first, needed_bytes: 0 }
    }

    /// The sequence number of the oldest frame, or of the next if there is none.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// The number after the last frame that it has dropped; 0 if it has dropped none.
    pub fn dropped_before(&self) -> u64 {
        if self.first > self.start { self.first } else { 0 }
    }

    /// The sequence number of the next frame.
    pub fn next(&self) -> u64 {
        self.first + self.frames.len() as u64
    }

    /// Memory for all frames.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The first frame that a node may lack.
    pub fn needed(&self) -> u64 {
        self.needed
    }

    /// Memory for the frames that a node may lack.
    pub fn needed_bytes(&self) -> usize {
        self.needed_bytes
    }

    /// Memory for the frames that are stored only for resuming clients.
    pub fn recent_bytes(&self) -> usize {
        self.bytes - self.needed_bytes
    }

    /// The order of the oldest frame, if it is stored only for resuming clients.
    pub fn oldest_recent(&self) -> Option<u64> {
        self.frames.get(0).filter(|_| self.first < self.needed).map(|oldest| oldest.place.order)
    }

    /// Every node has the frames before number `needed`.
    pub fn release_before(&mut self, needed: u64) {
        while self.needed < needed.min(self.next()) {
            self.needed_bytes -= self.get(self.needed).map_or(0, held_bytes);
            self.needed += 1;
        }
    }

    /// Appends a frame and returns its sequence number.
    pub fn push(&mut self, frame: Bytes, place: Place) -> u64 {
        self.bytes += held_bytes(&frame);
        self.needed_bytes += held_bytes(&frame);
        self.frames.push_back(Entry { frame, place });
        self.next() - 1
    }

    /// The frame with this number.
    pub fn get(&self, number: u64) -> Option<&Bytes> {
        self.held(number).map(|held| &held.frame)
    }

    /// The place of a frame.
    pub fn place(&self, number: u64) -> Option<Place> {
        self.held(number).map(|held| held.place)
    }

    /// The number of the first frame with this order or a later one; that of the next frame if there is none.
    pub fn first_from(&self, order: u64) -> u64 {
        self.first + self.frames.partition_point(|held| held.place.order < order) as u64
    }

    fn held(&self, number: u64) -> Option<&Entry> {
        self.frames.get(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    /// Drops the frames before number `first`.
    pub fn forget_before(&mut self, first: u64) {
        while self.first < first && self.forget_one().is_some() {}
    }

    /// Drops the frames from number `next` on.
    pub fn truncate(&mut self, next: u64) {
        while self.next() > next
            && let Some(Entry { frame, .. }) = self.frames.pop_back()
        {
            self.bytes -= held_bytes(&frame);
            self.needed_bytes -= if self.next() >= self.needed { held_bytes(&frame) } else { 0 };
        }
        self.needed = self.needed.min(self.next());
    }

    /// Drops the frames that are stored only for resuming clients, and come before this order.
    pub fn forget_recent_before(&mut self, order: u64) {
        self.forget_before(self.needed.min(self.first_from(order)));
    }

    /// Drops the oldest frames until at most `bytes_max` remain.
    pub fn forget_above(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max && self.forget_one().is_some() {}
    }

    /// Drops the oldest frame. Returns the memory that it took; `None` if there is none.
    pub fn forget_one(&mut self) -> Option<usize> {
        self.release_before(self.first + 1);
        let bytes = held_bytes(&self.frames.pop_front()?.frame);
        self.bytes -= bytes;
        self.first += 1;
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_keep_their_numbers_while_old_ones_are_dropped() {
        let mut ring = Ring::new(5);
        for number in 5..10_u64 {
            assert_eq!(
                ring.push(
                    vec![number as u8; 100 - ENTRY_BYTES].into(),
                    Place { order: 100 + number, arrived: 0 }
                ),
                number
            );
        }
        ring.release_before(6);
        assert_eq!((ring.needed_bytes(), ring.recent_bytes(), ring.oldest_recent()), (400, 100, Some(105)));
        ring.forget_before(6);
        assert_eq!((ring.needed(), ring.recent_bytes(), ring.oldest_recent()), (6, 0, None));
        ring.forget_above(300);
        assert_eq!((ring.first(), ring.next(), ring.bytes()), (7, 10, 300));
        assert_eq!((ring.needed(), ring.needed_bytes()), (7, 300));
        assert_eq!((ring.dropped_before(), Ring::new(5).dropped_before()), (7, 0));
        assert_eq!(ring.get(9).unwrap()[0], 9);
        assert_eq!(ring.place(9).map(|place| place.order), Some(109));
        assert!(ring.get(10).is_none() && ring.get(6).is_none());
        ring.release_before(9);
        ring.truncate(8);
        assert_eq!((ring.next(), ring.bytes(), ring.needed(), ring.needed_bytes()), (8, 100, 8, 0));
    }
}
