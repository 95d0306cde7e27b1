//! Which stream goes next, or loses an entry.

use std::{cmp::Reverse, collections::BTreeSet};

use super::lengths::{LONG_STREAM_PART, kept_bytes, kept_bytes_max};
use crate::{
    item::{Handle, Item},
    stream::Stream,
};

/// A history above this part of the memory is shortened first: 1 MiB of 32 MiB, which is several entries of the log.
const LONG_HISTORY_PART: usize = 32;

/// All streams, by their last change and by the size of their history: the entries before the newest one.
#[derive(Debug, Default)]
pub(crate) struct StreamOrder {
    /// Memory of the names and the newest entries.
    kept_bytes: usize,
    kept_bytes_max: usize,
    pub(crate) all: BTreeSet<Handle>,
    /// Those whose name or newest entry is long.
    long: BTreeSet<Handle>,
    /// Those for which they alone exceed `kept_bytes_max`.
    pub(crate) too_long: BTreeSet<Handle>,
    long_history_bytes: usize,
    /// By their bytes above a long one.
    histories: BTreeSet<(Reverse<usize>, Handle)>,
}

impl StreamOrder {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            kept_bytes_max: kept_bytes_max(bytes_max),
            long_history_bytes: bytes_max / LONG_HISTORY_PART,
            ..Self::default()
        }
    }

    fn rank(&self, stream: &Stream, item: &Item) -> (Reverse<usize>, Handle) {
        (Reverse(stream.history_bytes().saturating_sub(self.long_history_bytes)), item.handle())
    }

    pub(crate) fn add(&mut self, stream: &Stream, item: &Item) {
        let kept = kept_bytes(stream, item);
        self.kept_bytes += kept;
        self.all.insert(item.handle());
        if kept > self.kept_bytes_max / LONG_STREAM_PART {
            self.long.insert(item.handle());
        }
        if kept > self.kept_bytes_max {
            self.too_long.insert(item.handle());
        }
        if stream.history_bytes() > 0 {
            self.histories.insert(self.rank(stream, item));
        }
    }

    pub(crate) fn remove(&mut self, stream: &Stream, item: &Item) {
        self.kept_bytes -= kept_bytes(stream, item);
        self.all.remove(&item.handle());
        self.long.remove(&item.handle());
        self.too_long.remove(&item.handle());
        self.histories.remove(&self.rank(stream, item));
    }

    /// The stream that did not change for the longest time.
    pub(crate) fn oldest(&self) -> Option<Handle> {
        self.all.first().copied()
    }

    /// The next to go if names and newest entries alone need too much of this memory. Long ones go first, and the one that changed last goes last.
    pub(crate) fn without_room(&self, bytes_max: usize) -> Option<Handle> {
        let long = self.long.first().filter(|long| Some(*long) != self.all.last());
        long.or(self.all.first()).copied().filter(|_| self.kept_bytes > kept_bytes_max(bytes_max))
    }

    /// The stream that loses the next entry, and for how many bytes it stays the next one at least. The longest history comes first. If none is
    /// long, it is the stream that did not change for the longest time: the readers of a busy one may not have its entries yet.
    pub(crate) fn next_to_shorten(&self) -> Option<(Handle, usize)> {
        let mut histories = self.histories.iter();
        let (Reverse(bytes), first) = histories.next()?;
        Some((*first, bytes - histories.next().map_or(0, |(Reverse(next), _)| *next)))
    }
}
