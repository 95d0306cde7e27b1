//! A queue that grows and shrinks in blocks.
//!
//! A single `VecDeque` cannot keep the history within its limit. If it doubles, it touches all its spare capacity when it wraps around. If it
//! grows in small steps, each step copies it, and the allocator still holds the earlier copies.

use std::collections::VecDeque;

/// A power of two, so that the first block reaches it without spare capacity.
const BLOCK_LEN: usize = 512;

/// The blocks between the first and the last one are full. A block is empty only if there is no other.
#[derive(Debug)]
pub(crate) struct BlockQueue<T> {
    blocks: VecDeque<VecDeque<T>>,
    len: usize,
}

impl<T> BlockQueue<T> {
    pub(crate) fn new() -> Self {
        Self { blocks: VecDeque::new(), len: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, index: usize) -> Option<&T> {
        let first = self.blocks.front()?;
        match index.checked_sub(first.len()) {
            None => first.get(index),
            Some(later) => self.blocks.get(1 + later / BLOCK_LEN)?.get(later % BLOCK_LEN),
        }
    }

    /// The index of the first value that is not before the wanted one, or the length.
    pub(crate) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let block = self.blocks.partition_point(|block| block.back().is_some_and(&is_before));
        let Some(values) = self.blocks.get(block) else { return self.len };
        let earlier = block.checked_sub(1).map_or(0, |full| self.blocks[0].len() + full * BLOCK_LEN);
        earlier + values.partition_point(is_before)
    }

    pub(crate) fn push_back(&mut self, value: T) {
        self.len += 1;
        match self.blocks.back_mut() {
            Some(last) if last.len() < BLOCK_LEN => last.push_back(value),
            // Most queues stay short.
            None => self.blocks.push_back([value].into()),
            Some(_) => self.blocks.push_back_mut(VecDeque::with_capacity(BLOCK_LEN)).push_back(value),
        }
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let value = self.blocks.front_mut()?.pop_front()?;
        self.len -= 1;
        self.blocks.pop_front_if(|first| first.is_empty() && self.len > 0);
        Some(value)
    }

    pub(crate) fn pop_back(&mut self) -> Option<T> {
        let value = self.blocks.back_mut()?.pop_back()?;
        self.len -= 1;
        self.blocks.pop_back_if(|last| last.is_empty() && self.len > 0);
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_has_the_values_of_a_plain_queue_and_little_spare_capacity(
            steps in prop::collection::vec((0..3, 0..3 * BLOCK_LEN), 0..12),
        ) {
            let (mut queue, mut plain, mut next) = (BlockQueue::new(), VecDeque::new(), 0);
            for (action, count) in steps {
                for _ in 0..count {
                    match action {
                        0 => prop_assert_eq!(queue.pop_front(), plain.pop_front()),
                        1 => prop_assert_eq!(queue.pop_back(), plain.pop_back()),
                        _ => {
                            next += 1;
                            queue.push_back(next);
                            plain.push_back(next);
                        }
                    }
                }
                prop_assert_eq!((queue.len(), queue.get(plain.len())), (plain.len(), None));
                prop_assert_eq!(queue.partition_point(|_| true), plain.len());
                for (index, value) in plain.iter().enumerate() {
                    prop_assert_eq!(queue.get(index), Some(value));
                    prop_assert_eq!(queue.partition_point(|other| other < value), index);
                }
                let capacity: usize = queue.blocks.iter().map(VecDeque::capacity).sum();
                prop_assert!(capacity < plain.len() + 2 * BLOCK_LEN);
            }
        }
    }
}
