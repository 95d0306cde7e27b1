//! Encodes a message once for all subscribers.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use carillon_proto::{
    message::{ChannelKind, Message},
    pipe::Delivery,
    position::Label,
    resp::{Encoder, Protocol},
};

use super::outbox::{BufferPool, Outbox};

/// Payloads and replies of at least this size are shared between outboxes. Smaller ones are copied, so that a
/// subscriber's output is contiguous and needs one write.
pub const SHARED_BYTES_MIN: usize = 16 * 1024;

/// The first byte is the only difference of `message`, `smessage` and `pmessage` between the protocol
/// versions, so that one encoding is sufficient.
#[derive(Debug, Default)]
pub(super) struct MessageFrame {
    head: Vec<u8>,
    /// A large payload with its line end. A small one is part of the head.
    body: Option<Bytes>,
    /// Total size of the payloads that outboxes still share.
    shared_bytes: Arc<AtomicUsize>,
}

/// Counts shared bytes until the last outbox drops them.
#[derive(Clone, Debug)]
pub struct Sharer(Arc<AtomicUsize>);

impl Sharer {
    /// Makes bytes shareable.
    pub fn share(&self, bytes: Vec<u8>) -> Bytes {
        Bytes::from_owner(Body::new(bytes, &self.0))
    }
}

/// Shared bytes, counted until they are dropped: a large payload with its line end, or a long reply.
struct Body {
    bytes: Vec<u8>,
    shared_bytes: Arc<AtomicUsize>,
}

impl Body {
    fn new(bytes: Vec<u8>, shared_bytes: &Arc<AtomicUsize>) -> Self {
        shared_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        Self { bytes, shared_bytes: Arc::clone(shared_bytes) }
    }
}

impl AsRef<[u8]> for Body {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        self.shared_bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

impl MessageFrame {
    /// Removes the payload of the previous message.
    pub(super) fn clear(&mut self) {
        self.body = None;
    }

    /// Creates other shared bytes with the same counter.
    pub(super) fn sharer(&self) -> Sharer {
        Sharer(Arc::clone(&self.shared_bytes))
    }

    /// Total size of shared payloads. Each counts once.
    pub(super) fn shared_bytes(&self) -> usize {
        self.shared_bytes.load(Ordering::Relaxed)
    }

    /// Encodes a message. The payload must stay the same until the next call of [`clear`](Self::clear).
    pub(super) fn encode(&mut self, pattern: Option<&[u8]>, Message { kind, channel, payload }: Message<'_>) {
        self.head.clear();
        let mut encoder = Encoder::new(&mut self.head, Protocol::Resp2);
        encoder.encoded(match (pattern, kind) {
            (Some(_), _) => b"*4\r\n$8\r\npmessage\r\n",
            (None, ChannelKind::Channel) => b"*3\r\n$7\r\nmessage\r\n",
            (None, ChannelKind::Shard) => b"*3\r\n$8\r\nsmessage\r\n",
        });
        if let Some(pattern) = pattern {
            encoder.bulk(pattern);
        }
        encoder.bulk(channel);
        self.encode_payload(payload);
    }

    /// Encodes a message with its number, for a connection with these matching subscriptions: patterns, and
    /// `None` for the channel itself. Otherwise like [`encode`](Self::encode).
    pub(super) fn encode_numbered(
        &mut self,
        head: &str,
        label: &Label,
        by: &[Option<&[u8]>],
        (channel, payload): (&[u8], &[u8]),
    ) {
        self.head.clear();
        let mut encoder = Encoder::new(&mut self.head, Protocol::Resp3);
        encoder.push(if label.publication.is_some() { 8 } else { 6 });
        encoder.bulk(head);
        encoder.bulk(label.stamp.origin.to_string());
        encoder.integer(label.stamp.number);
        encoder.array(by.len());
        for pattern in by {
            match pattern {
                Some(pattern) => encoder.bulk(pattern),
                None => encoder.null(),
            }
        }
        // Before the payload, which can be in a buffer of its own.
        if let Some(publication) = label.publication {
            encoder.integer(publication.publisher);
            encoder.integer(publication.number);
        }
        encoder.bulk(channel);
        self.encode_payload(payload);
    }

    fn encode_payload(&mut self, payload: &[u8]) {
        let mut encoder = Encoder::new(&mut self.head, Protocol::Resp2);
        if payload.len() < SHARED_BYTES_MIN {
            encoder.bulk(payload);
            return;
        }
        encoder.bulk_header(payload.len());
        self.body(payload);
    }

    /// The payload with its line end.
    fn body(&mut self, payload: &[u8]) -> &Bytes {
        self.body.get_or_insert_with(|| {
            Bytes::from_owner(Body::new([payload, b"\r\n"].concat(), &self.shared_bytes))
        })
    }

    /// A message for clients in this process, which share it. The payload must stay the same until the next
    /// call of [`clear`](Self::clear), whatever was encoded.
    pub(super) fn delivery(
        &mut self,
        is_shard: bool,
        label: &Label,
        by: &[Option<&[u8]>],
        (channel, payload): (&[u8], &[u8]),
    ) -> Delivery {
        let by = by.iter().map(|pattern| pattern.map(Bytes::copy_from_slice)).collect();
        let payload = if payload.len() < SHARED_BYTES_MIN {
            Bytes::copy_from_slice(payload)
        } else {
            self.body(payload).slice(..payload.len())
        };
        Delivery { label: *label, is_shard, by, channel: Bytes::copy_from_slice(channel), payload }
    }

    #[expect(clippy::inline_always, reason = "saves a call in each delivery")]
    #[inline(always)]
    pub(super) fn append_to(&self, outbox: &mut Outbox, protocol: Protocol, pool: &mut BufferPool) {
        outbox.append(pool, |buffer| {
            let start = buffer.len();
            buffer.extend_from_slice(&self.head);
            if protocol == Protocol::Resp3 {
                buffer[start] = b'>';
            }
        });
        if let Some(body) = &self.body {
            outbox.append_shared(body.clone());
        }
    }
}
