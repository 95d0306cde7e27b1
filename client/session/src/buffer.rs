//! Bytes that wait for a parser or a socket.

use std::ops::Deref;

use bytes::{Buf as _, Bytes};
use carillon_proto::resp::{Encoder, Protocol};

/// The capacity that an empty buffer keeps. Thousands of connections may be idle.
const KEPT_BYTES: usize = 2 * 1024;

/// About the size of a read.
const FLOWING_BYTES: usize = 16 * 1024;

/// Bytes of a reply that appear in the log.
const SHOWN_BYTES_MAX: usize = 200;

/// A queue of bytes that frees its memory when it drains.
#[derive(Debug, Default)]
pub struct Buffer {
    bytes: Vec<u8>,
    start: usize,
}

impl Buffer {
    /// Appends bytes.
    #[inline]
    pub fn push(&mut self, bytes: &[u8]) {
        if bytes.len() > self.bytes.capacity() - self.bytes.len() {
            self.reserve(bytes.len());
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Appends a value with another first byte, which is all that differs between a push and an array.
    #[inline]
    pub(crate) fn push_as(&mut self, first: u8, value: &[u8]) {
        self.push(value);
        let start = self.bytes.len() - value.len();
        self.bytes[start] = first;
    }

    /// Appends short values.
    pub(crate) fn encoder(&mut self) -> Encoder<'_> {
        Encoder::new(&mut self.bytes, Protocol::Resp2)
    }

    /// Reserves capacity for `len` more bytes.
    #[inline(never)]
    pub fn reserve(&mut self, len: usize) {
        // Moves no more than was removed since the last move.
        if self.start > self.len() {
            self.bytes.drain(..std::mem::take(&mut self.start));
            // A buffer through which data flows keeps its capacity, and one that has had a long value does not.
            if self.bytes.capacity() > 8 * (self.bytes.len() + len).max(FLOWING_BYTES) {
                self.bytes = self.to_vec();
            }
        }
        self.bytes.reserve(len);
    }

    /// Removes bytes at the front.
    #[inline]
    pub fn advance(&mut self, len: usize) {
        self.start += len;
        if self.start == self.bytes.len() {
            self.clear();
        }
    }

    /// Removes all bytes.
    pub fn clear(&mut self) {
        self.start = 0;
        self.bytes.clear();
        if self.bytes.capacity() > KEPT_BYTES {
            self.bytes = Vec::new();
        }
    }

    /// The memory that it has touched, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.bytes.len()
    }
}

impl From<Buffer> for Bytes {
    fn from(buffer: Buffer) -> Self {
        let mut bytes = Self::from(buffer.bytes);
        bytes.advance(buffer.start);
        bytes
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

/// The start of a reply or a name, for the log.
pub fn shown(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(SHOWN_BYTES_MAX)].trim_ascii_end().escape_ascii().to_string()
}
