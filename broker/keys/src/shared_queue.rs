//! A queue whose copy shares its values in groups. Each entry of the log copies the streams that it changes, and one can have 100,000 blocks.

use std::{collections::VecDeque, sync::Arc};

/// The first change of a group after a copy duplicates this many values.
const GROUP_LEN: usize = 64;

/// The index of a group, and of a value in it.
pub(crate) type Place = (usize, usize);

/// No group is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SharedQueue<T>(VecDeque<Arc<VecDeque<T>>>);

impl<T: Clone> SharedQueue<T> {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|group| group.len()).sum()
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.0.front()?.front()
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.0.back()?.back()
    }

    pub(crate) fn back_mut(&mut self) -> Option<&mut T> {
        Arc::make_mut(self.0.back_mut()?).back_mut()
    }

    pub(crate) fn get_mut(&mut self, (group, index): Place) -> Option<&mut T> {
        Arc::make_mut(self.0.get_mut(group)?).get_mut(index)
    }

    pub(crate) fn push_back(&mut self, value: T) {
        match self.0.back_mut().filter(|group| group.len() < GROUP_LEN) {
            Some(group) => Arc::make_mut(group).push_back(value),
            None => self.0.push_back(Arc::new([value].into())),
        }
    }

    pub(crate) fn remove(&mut self, (group, index): Place) {
        Arc::make_mut(&mut self.0[group]).remove(index);
        if self.0[group].is_empty() {
            self.0.remove(group);
        }
    }

    /// The place of the first value that is not before the wanted one, or of the end.
    pub(crate) fn find(&self, is_before: impl Fn(&T) -> bool) -> Place {
        let group = self.0.partition_point(|group| group.back().is_some_and(&is_before));
        (group, self.0.get(group).map_or(0, |group| group.partition_point(is_before)))
    }

    /// The value at a place, and the later ones.
    pub(crate) fn forth_from(&self, (group, index): Place) -> impl Iterator<Item = &T> {
        self.0.range(group..).flat_map(|group| group.iter()).skip(index)
    }

    /// The value at a place, and the earlier ones.
    pub(crate) fn back_from(&self, (group, index): Place) -> impl Iterator<Item = &T> {
        let last = self.0.get(group).into_iter().flat_map(move |group| group.range(..=index));
        self.0.range(..group).flat_map(|group| group.iter()).chain(last).rev()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_found_across_groups_and_a_copy_keeps_its_own() {
        let mut queue = SharedQueue::default();
        (0..300).for_each(|value| queue.push_back(value));
        let (copy, left) = (queue.clone(), (0..50).chain(200..300));
        (50..200).for_each(|gone| queue.remove(queue.find(|value| *value < gone)));
        for wanted in left.clone().chain([300]) {
            let place = queue.find(|value| *value < wanted);
            assert!(queue.forth_from(place).copied().eq(left.clone().filter(|value| *value >= wanted)));
            assert!(queue.back_from(place).copied().eq(left.clone().rev().filter(|value| *value <= wanted)));
        }
        assert_eq!((queue.len(), copy.len()), (150, 300));
    }
}
