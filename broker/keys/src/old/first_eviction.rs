//! Eviction by the [first rules](crate::Rules::First), for the logs of older versions. It compares
//! all keys, and must remove exactly what those versions remove.

use std::{cmp::Reverse, collections::BinaryHeap};

use super::lengths::{LONG_PART, LONG_STREAM_PART, kept_bytes, length};
use crate::{Keyspace, StreamId, item::Item, stream::Stream};

/// What remains when something exceeds its limit. It is less than the limit, so that not every request compares all keys.
fn enough(max: usize) -> usize {
    max - max / 16
}

impl Keyspace {
    /// Removes what exceeds the limits.
    pub(super) fn keep_limits_by_first_rules(&mut self) {
        if self.sizes.string_bytes > self.limits.string_bytes_max {
            self.evict_strings(enough(self.limits.string_bytes_max));
        }
        if self.sizes.streams > self.limits.streams_max {
            self.evict_streams(enough(self.limits.streams_max), usize::MAX);
        }
        if self.sizes.stream_bytes > self.limits.stream_bytes_max {
            self.evict_streams(usize::MAX, self.limits.stream_bytes_max / 4 * 3);
            self.evict_entries(enough(self.limits.stream_bytes_max));
        }
    }

    /// Removes the streams that did not change for the longest time, until the others are within both limits: for their number, and for
    /// their names and newest entries together. If those are too long, the long ones go first. The stream that changed last stays.
    fn evict_streams(&mut self, streams_max: usize, kept_bytes_max: usize) {
        let mut kept: usize = self.streams().map(|(stream, item)| kept_bytes(stream, item)).sum();
        if self.sizes.streams <= streams_max && kept <= kept_bytes_max {
            return;
        }
        let mut by_age: Vec<_> =
            self.streams().map(|(stream, item)| (item, kept_bytes(stream, item))).collect();
        let is_long = |bytes: usize| bytes > kept_bytes_max / LONG_STREAM_PART;
        let newest = by_age.iter().map(|(item, _)| item.revision).max();
        by_age.sort_unstable_by_key(|(item, bytes)| {
            (Some(item.revision) == newest, !is_long(*bytes), item.revision)
        });
        let mut left = self.sizes.streams;
        let going = by_age.into_iter().take_while(|(_, bytes)| {
            let must_go = left > streams_max || kept > kept_bytes_max;
            (left, kept) = (left - 1, kept - bytes);
            must_go
        });
        let going: Vec<_> = going.map(|(item, _)| item.handle()).collect();
        self.evicted.streams += self.remove_all(&going);
    }

    /// Removes the oldest entries of the streams whose histories are longer than the average. Each stream keeps its newest entry: its
    /// readers may not have it yet.
    fn evict_entries(&mut self, bytes_max: usize) {
        let (mut kept, mut streams) = (0, 0);
        for (stream, item) in self.streams() {
            kept += kept_bytes(stream, item);
            streams += usize::from(stream.history_bytes() > 0);
        }
        let share = bytes_max.saturating_sub(kept) / streams.max(1);
        let oldest = |stream: &Stream| {
            let (id, _) = stream.first_entry().filter(|_| stream.history_bytes() > share)?;
            Some(id)
        };
        let mut longest: BinaryHeap<_> = self
            .streams()
            .filter_map(|(stream, item)| {
                Some(Reverse((oldest(stream)?, item.database, item.key.clone(), item.handle())))
            })
            .collect();
        while self.sizes.stream_bytes > bytes_max
            && let Some(Reverse((_, database, key, handle))) = longest.pop()
        {
            let until = longest.peek().map_or(StreamId::MAX, |Reverse((id, ..))| *id);
            let excess = self.sizes.stream_bytes - bytes_max;
            let shortened = self.edit_stream(handle, |stream| {
                let (bytes, len) = (stream.bytes(), stream.len());
                while bytes - stream.bytes() < excess && oldest(stream).is_some_and(|id| id <= until) {
                    stream.drop_oldest();
                }
                (len - stream.len(), oldest(stream))
            });
            let Some((removed, next)) = shortened else { return };
            self.evicted.entries += removed;
            longest.extend(next.map(|id| Reverse((id, database, key, handle))));
        }
    }

    /// Removes the strings that did not change for the longest time, the long ones first: a few clients can write those, and would remove all
    /// others. None goes that is much shorter than most: those are locks, and a session can start anew. Strings with and without a deadline
    /// each keep half of the memory, so that many sessions do not remove what is meant to stay.
    fn evict_strings(&mut self, bytes_max: usize) {
        while self.sizes.string_bytes > bytes_max {
            let strings = || self.items().filter(|item| item.string_bytes() > 0);
            let is_long = |item: &Item| length(item) > self.limits.string_bytes_max / LONG_PART;
            // The newest string may be that of the present request. It goes only if there is no other, or if it is larger than what this removes.
            let newest = strings().map(|item| item.revision).max().filter(|_| strings().nth(1).is_some());
            let is_too_large = |item: &Item| length(item) > self.limits.string_bytes_max - bytes_max;
            let (dated, others): (Vec<_>, Vec<_>) = strings()
                .filter(|item| Some(item.revision) != newest || is_too_large(item))
                .partition(|item| item.deadline.is_some());
            let bytes_of = |items: &[&Item]| items.iter().map(|item| item.string_bytes()).sum::<usize>();
            let are_dated = others.is_empty() || bytes_of(&dated) > bytes_max / 2;
            let larger = if are_dated { dated } else { others };
            let excess = self.sizes.string_bytes - bytes_max;
            let spare = bytes_of(&larger).saturating_sub(bytes_max / 2);
            let excess = if spare == 0 { excess } else { excess.min(spare) };
            let mut lengths: Vec<usize> = larger.iter().copied().map(length).collect();
            let half = lengths.len() / 2;
            let median = *lengths.select_nth_unstable(half).1;
            let mut going: Vec<&Item> =
                larger.into_iter().filter(|item| length(item) >= median / 2).collect();
            going.sort_unstable_by_key(|item| (!is_long(item), item.revision));
            let mut removed = 0;
            let going = going.into_iter().take_while(|item| {
                let must_go = removed < excess;
                removed += item.string_bytes();
                must_go
            });
            let going: Vec<_> = going.map(Item::handle).collect();
            self.evicted.strings += self.remove_all(&going);
        }
    }
}
