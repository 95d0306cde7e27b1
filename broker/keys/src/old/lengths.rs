//! When a string or a stream counts as long for eviction.

use crate::{
    item::{Item, KEY_BYTES},
    stream::Stream,
};

/// A string above this part of the memory is long: 32 KiB of 32 MiB.
pub(crate) const LONG_PART: usize = 1024;

/// A stream is long if its name and newest entry need more than this part of the memory for all of those: 768 KiB of 24 MiB.
pub(crate) const LONG_STREAM_PART: usize = 32;

/// Memory that a stream needs even without its history: its name, and its newest entry.
pub(crate) fn kept_bytes(stream: &Stream, item: &Item) -> usize {
    item.stream_bytes() - stream.history_bytes()
}

/// The length of a string and its name.
pub(crate) fn length(item: &Item) -> usize {
    item.string_bytes() - KEY_BYTES
}

/// Limit for the [`kept_bytes`] of all streams: histories get at least a quarter of their memory.
pub(crate) fn kept_bytes_max(stream_bytes_max: usize) -> usize {
    stream_bytes_max / 4 * 3
}
