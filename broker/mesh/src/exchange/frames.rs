//! The memory of stored frames.

use bytes::{Bytes, BytesMut};
use carillon_proto::peer::{PublishRef, encode_publish};

/// Frames are stored in chunks of at least this size.
const CHUNK_BYTES: usize = 64 * 1024;

/// A chunk has room for at least this many frames, so that little of it stays unused.
const FRAMES_IN_CHUNK_MIN: usize = 8;

/// Longer frames have their own allocation.
const CHUNKED_BYTES_MAX: usize = 64 * 1024;

/// The unused rest of the newest chunk of an origin. Only the frames of one origin are dropped at about the same time, and a single frame keeps
/// its whole chunk in memory.
#[derive(Debug, Default)]
pub(super) struct Frames(BytesMut);

impl Frames {
    pub(super) fn encode(&mut self, publish: &PublishRef<'_>) -> Bytes {
        self.reserve(publish.message.channel.len() + publish.message.payload.len() + 64);
        encode_publish(publish, &mut self.0);
        self.0.split().freeze()
    }

    /// Copies a frame next to the others. It would otherwise keep its whole datagram in memory, or a buffer that has grown by doubling.
    pub(super) fn compact(&mut self, frame: Bytes) -> Bytes {
        if frame.len() > CHUNKED_BYTES_MAX {
            return frame;
        }
        self.reserve(frame.len());
        self.0.extend_from_slice(&frame);
        self.0.split().freeze()
    }

    fn reserve(&mut self, bytes: usize) {
        if self.0.capacity() >= bytes {
            return;
        }
        let chunk = (FRAMES_IN_CHUNK_MIN * bytes).next_power_of_two().max(CHUNK_BYTES);
        self.0.reserve(if bytes > CHUNKED_BYTES_MAX { bytes } else { chunk });
    }
}
