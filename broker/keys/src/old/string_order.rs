//! Which string goes next.

use std::collections::{BTreeMap, BTreeSet};

use super::lengths::{LONG_PART, length};
use crate::item::{Handle, Item};

/// Strings of twice the length are this many classes higher. There are about a hundred classes in all.
const CLASSES_PER_DOUBLING: u32 = 4;

/// The string that changed last stays, unless it needs more than this part of the memory.
const SPARED_PART: usize = 16;

/// All strings, by their length and their last change.
#[derive(Debug)]
pub(crate) struct StringOrder {
    pub(crate) bytes_max: usize,
    lasting: Group,
    with_deadline: Group,
}

#[derive(Debug, Default)]
struct Group {
    bytes: usize,
    /// None is empty.
    classes: BTreeMap<u32, BTreeSet<Handle>>,
}

/// The class of strings with about this length.
fn class(length: usize) -> u32 {
    (length.max(1) as u128).saturating_pow(CLASSES_PER_DOUBLING).ilog2()
}

impl StringOrder {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, lasting: Group::default(), with_deadline: Group::default() }
    }

    fn group_of(&mut self, item: &Item) -> &mut Group {
        if item.deadline.is_some() { &mut self.with_deadline } else { &mut self.lasting }
    }

    pub(crate) fn add(&mut self, item: &Item) {
        let group = self.group_of(item);
        group.bytes += item.string_bytes();
        group.classes.entry(class(length(item))).or_default().insert(item.handle());
    }

    pub(crate) fn remove(&mut self, item: &Item) {
        let (group, class) = (self.group_of(item), class(length(item)));
        group.bytes -= item.string_bytes();
        let strings = group.classes.entry(class).or_default();
        strings.remove(&item.handle());
        if strings.is_empty() {
            group.classes.remove(&class);
        }
    }

    /// A string that needs about all of the memory, or more.
    pub(crate) fn too_long(&self) -> Option<Handle> {
        let mut classes = [&self.lasting, &self.with_deadline]
            .into_iter()
            .flat_map(|group| group.classes.range(class(self.bytes_max)..));
        classes.find_map(|(_, strings)| strings.first().copied())
    }

    /// The next to go. Strings with and without a deadline each keep half of the memory, so that many sessions do not remove what is meant to
    /// stay.
    pub(crate) fn next(&self) -> Option<Handle> {
        let mut groups = [&self.lasting, &self.with_deadline];
        if self.with_deadline.bytes > self.bytes_max / 2 {
            groups.reverse();
        }
        let classes = groups.iter().flat_map(|group| &group.classes);
        let (newest, its_class) =
            classes.filter_map(|(class, strings)| Some((strings.last()?, *class))).max()?;
        let spared = (its_class < class(self.bytes_max / SPARED_PART)).then_some(newest);
        let long_class = class(self.bytes_max / LONG_PART);
        groups.iter().find_map(|group| group.next(spared, long_class)).or(Some(*newest))
    }
}

impl Group {
    /// The string that did not change for the longest time, long ones first: a few clients can write those, and would remove all others. None
    /// goes that is less than half as long as the median: those are locks, and a session can start anew.
    fn next(&self, spared: Option<&Handle>, long_class: u32) -> Option<Handle> {
        let len = |strings: &BTreeSet<Handle>| strings.len() - usize::from(strings.last() == spared);
        let (half, mut seen) = (self.classes.values().map(len).sum::<usize>() / 2, 0);
        let (median, _) = self.classes.iter().find(|(_, strings)| {
            seen += len(strings);
            seen > half
        })?;
        let candidates = self.classes.range(median.saturating_sub(CLASSES_PER_DOUBLING)..);
        let oldest = candidates.filter_map(|(class, strings)| Some((*class < long_class, strings.first()?)));
        oldest.filter(|(_, string)| Some(*string) != spared).min().map(|(_, string)| *string)
    }
}
