//! The memory of stored frames.

use bytes::{Bytes, BytesMut};
use carillon_proto::peer::{PublishRef, encode_publish};

/// Frames are stored in chunks of this size. All frames of a chunk are dropped at about the same time.
const CHUNK_BYTES: usize = 64 * 1024;

/// Smaller frames are copied together; larger ones are shared.
pub(crate) const COPIED_BYTES_MAX: usize = 4096;

/// The unused rest of the newest chunk.
#[derive(Debug, Default)]
pub(super) struct Frames(BytesMut);

impl Frames {
    pub(super) fn encode(&mut self, publish: &PublishRef<'_>) -> Bytes {
        self.reserve(publish.message.channel.len() + publish.message.payload.len() + 64);
        encode_publish(publish, &mut self.0);
        self.0.split().freeze()
    }

    /// Copies a small frame next to the others. It would otherwise keep its whole datagram in memory.
    pub(super) fn compact(&mut self, frame: Bytes) -> Bytes {
        if frame.len() >= COPIED_BYTES_MAX {
            return frame;
        }
        self.reserve(frame.len());
        self.0.extend_from_slice(&frame);
        self.0.split().freeze()
    }

    fn reserve(&mut self, bytes: usize) {
        if self.0.capacity() < bytes {
            self.0.reserve(bytes.max(CHUNK_BYTES));
        }
    }
}
