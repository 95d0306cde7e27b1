//! Encodes a message once for all subscribers.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use carillon_proto::{
    message::{ChannelKind, Message},
    pipe::Delivery,
    position::Label,
    resp::{Encoder, Protocol},
};

use super::outbox::{BufferPool, Common, Order, Outbox};

/// Payloads and replies of at least this size are shared between outboxes. Smaller ones are copied, so that a
/// subscriber's output is contiguous and needs one write.
pub const SHARED_BYTES_MIN: usize = 16 * 1024;

/// About the long payloads in one step of a replay.
const REPLAYED_MAX: usize = 64;

/// The first byte is the only difference of `message`, `smessage` and `pmessage` between the protocol
/// versions, so that one encoding is sufficient.
#[derive(Debug, Default)]
pub(super) struct MessageFrame {
    head: Vec<u8>,
    /// A large payload with its line end. A small one is part of the head.
    body: Option<Bytes>,
    /// The head and the body for lanes, once one has needed them.
    common: (Option<Arc<Common>>, Option<Arc<Common>>),
    /// The order of the last common head.
    order: Order,
    /// The long payloads that lanes have last got in replays.
    replayed: VecDeque<Weak<Common>>,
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
        (self.body, self.common.1) = (None, None);
    }

    /// The same for a message with numbers, which lanes may get.
    pub(super) fn clear_numbered(&mut self) {
        (self.body, self.common, self.order) = (None, (None, None), (self.order.0 + 1, 0));
    }

    /// Takes the long payload of a replay from a lane that still waits for it. All clients of a sidecar resume at the same moment.
    pub(super) fn share_replayed(&mut self, payload: &[u8]) {
        let is_same = |common: &Arc<Common>| common.bytes.strip_suffix(b"\r\n") == Some(payload);
        let common = self.replayed.iter().filter_map(Weak::upgrade).find(is_same).unwrap_or_else(|| {
            let new = Arc::new(Common {
                bytes: self.body(payload).clone(),
                order: (self.order.0, Common::PAYLOAD),
            });
            self.replayed.truncate(REPLAYED_MAX - 1);
            self.replayed.push_front(Arc::downgrade(&new));
            new
        });
        (self.body, self.common.1) = (Some(common.bytes.clone()), Some(common));
    }

    /// The next encoding differs from the last one.
    pub(super) fn forget_head(&mut self) {
        self.common.0 = None;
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

    /// Appends the message to the outbox of a lane, as a push.
    #[inline]
    pub(super) fn append_to_lane(&mut self, outbox: &mut Outbox, pool: &mut BufferPool) {
        let head = self.common.0.get_or_insert_with(|| {
            self.order.1 += 1;
            let head = Body::new([b">", &self.head[1..]].concat(), &self.shared_bytes);
            Arc::new(Common { order: self.order, bytes: Bytes::from_owner(head) })
        });
        outbox.append_common(pool, head);
        if let Some(body) = &self.body {
            let new = || Arc::new(Common { order: (self.order.0, Common::PAYLOAD), bytes: body.clone() });
            outbox.append_common(pool, self.common.1.get_or_insert_with(new));
        }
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
