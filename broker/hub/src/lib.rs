//! The subscriptions and outboxes of a shard. Pure: no sockets, no clock, no runtime.
//!
//! A [`Hub`] belongs to the thread of its shard and needs no locks or atomic counters. It encodes each
//! message once. Small frames are copied to each outbox, which costs no more than counting a reference; large
//! ones are shared.

mod digest;
mod frame;
mod glob;
mod id_set;
mod in_process;
mod lanes;
mod missing;
mod numbered;
mod outbox;
mod patterns;
mod reply_first;
mod rosters;
mod subscriptions;
mod tables;
mod topics;
mod traffic;
mod withheld;

#[cfg(test)]
mod model;

use ahash::RandomState;
use bytes::Bytes;
pub use carillon_proto::message::{ChannelKind, Message, OwnedMessage};
use carillon_proto::{
    position::Label,
    resp::{Encoder, Protocol},
    trail::Space,
};
use slab::Slab;

pub use self::{
    digest::digest,
    frame::{SHARED_BYTES_MIN, Sharer},
    glob::Glob,
    outbox::Outbox,
    rosters::{Acknowledgements, Owner, Presence, Rosters, Subscriber, Tally},
    subscriptions::SubscriptionCounts,
    traffic::Traffic,
};
use self::{
    frame::MessageFrame, outbox::BufferPool, subscriptions::Subscriptions, tables::Tables, topics::TopicId,
    withheld::Withheld,
};

/// A connection's index in the hub of its shard. Reused after the connection has ended.
pub type Seat = usize;

/// The kinds of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SubscriptionKind {
    /// One channel.
    Channel,
    /// Every channel with a matching name.
    Pattern,
    /// One shard channel.
    ShardChannel,
}

impl From<SubscriptionKind> for Space {
    fn from(kind: SubscriptionKind) -> Self {
        match kind {
            SubscriptionKind::Channel => Self::Channel,
            SubscriptionKind::Pattern => Self::Pattern,
            SubscriptionKind::ShardChannel => Self::ShardChannel,
        }
    }
}

impl SubscriptionKind {
    /// Every kind.
    pub const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::ShardChannel];

    /// Its number in the protocol between nodes.
    pub fn number(self) -> u32 {
        self as u32
    }

    /// The kind with this number.
    pub fn of_number(number: u32) -> Self {
        Self::ALL.get(number as usize).copied().unwrap_or(Self::Channel)
    }
}

/// The hub's state of a connection.
#[derive(Debug, Default)]
struct Client {
    outbox: Outbox,
    /// While messages wait for the end of a command: the earlier output, and the reply. Only this is written
    /// then.
    replies: Option<Box<Outbox>>,
    withheld: Option<Box<Withheld>>,
    /// The client gets no more messages: see [`Hub::silence`].
    is_silenced: bool,
    protocol: Protocol,
    is_dirty: bool,
    /// The client's new output contains a reply.
    has_reply: bool,
    numbered: Numbered,
    /// If it takes batches: the [`Hub::serial`] of its last message, or 0 if the next one cannot continue that.
    last_serial: Option<u64>,
    /// The client is in this process, and gets messages as values.
    takes_values: bool,
    /// Set if the client is in the link of a sidecar.
    lane: Option<Box<lanes::Lane>>,
    /// Boxed: most connections of most applications only publish, or have few subscriptions.
    subscriptions: Option<Box<Subscriptions>>,
}

/// How a connection gets messages with numbers from the data plane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Numbered {
    #[default]
    No,
    /// The client gets new messages.
    Live,
    /// The client gets recent messages first.
    Replaying,
}

/// The subscriptions and outboxes of one shard.
#[derive(Debug)]
pub struct Hub {
    clients: Slab<Client>,
    tables: Tables,
    /// Subscriptions of connections that get messages with numbers. Publishing counts them with the others,
    /// but delivers to them when the number is known.
    numbered: Tables,
    /// Their number.
    numbered_subscriptions: usize,
    /// The last message for them, and a number for it that rises by one only within a batch.
    last_label: Option<Label>,
    serial: u64,
    /// Connections with new output, in order.
    dirty: Vec<Seat>,
    pool: BufferPool,
    frame: MessageFrame,
    /// Approximate memory of all subscriptions.
    subscription_bytes: usize,
    /// The part of it that belongs to connections that are being closed.
    given_up_bytes: usize,
    /// Unread bytes of the slowest subscriber of the last message.
    largest_backlog: usize,
    hasher: RandomState,
}

impl Hub {
    /// An empty hub. `hasher` is the key of its tables, so that clients cannot choose colliding names.
    pub fn new(hasher: RandomState) -> Self {
        Self {
            clients: Slab::new(),
            tables: Tables::new(&hasher),
            numbered: Tables::new(&hasher),
            numbered_subscriptions: 0,
            last_label: None,
            serial: 0,
            dirty: Vec::new(),
            pool: BufferPool::default(),
            frame: MessageFrame::default(),
            subscription_bytes: 0,
            given_up_bytes: 0,
            largest_backlog: 0,
            hasher,
        }
    }

    /// Adds a connection.
    pub fn connect(&mut self) -> Seat {
        self.clients.insert(Client::default())
    }

    /// Removes a connection without subscriptions.
    pub fn disconnect(&mut self, seat: Seat) {
        debug_assert!(!self.counts(seat).any(), "subscriptions outlive their connection");
        self.discard_outbox(seat);
        self.clients.remove(seat);
        self.dirty.retain(|dirty| *dirty != seat);
    }

    /// Sets the protocol version of `seat`.
    pub fn set_protocol(&mut self, seat: Seat, protocol: Protocol) {
        self.clients[seat].protocol = protocol;
    }

    /// The subscribers that get messages of `channel`, each with its matching name or pattern.
    pub fn subscribers(&self, kind: ChannelKind, channel: &[u8]) -> Vec<(Vec<u8>, Seat)> {
        let found =
            [&self.tables, &self.numbered].into_iter().flat_map(|tables| tables.hearing(kind, channel));
        let all = found
            .flat_map(|(by, seats)| seats.iter().map(move |seat| (by.unwrap_or(channel).to_vec(), seat)));
        all.collect()
    }

    /// Appends a message to the outbox of each subscriber, and returns their number. A connection gets the
    /// message once for each matching subscription, and counts as often.
    pub fn publish(&mut self, message: Message<'_>) -> u64 {
        let Message { kind, channel, .. } = message;
        let mut receivers = 0;
        self.largest_backlog = 0;
        self.frame.clear();
        if let Some(id) = self.tables.topics(kind).find(channel) {
            self.frame.encode(None, message);
            receivers += self.deliver(kind, id);
        }
        if kind == ChannelKind::Channel && !self.tables.patterns.is_empty() {
            receivers += self.publish_to_patterns(message);
        }
        if self.numbered_subscriptions > 0 {
            receivers += self.numbered.count(kind, channel);
        }
        receivers
    }

    fn deliver(&mut self, kind: ChannelKind, id: TopicId) -> u64 {
        let seats = self.tables.topics(kind).hearing(id);
        for seat in seats.iter() {
            let client = &mut self.clients[seat];
            deliver_one(client, seat, &self.frame, &mut self.pool, &mut self.dirty);
            self.largest_backlog = self.largest_backlog.max(client.outbox.pending_bytes());
        }
        seats.len() as u64
    }

    fn publish_to_patterns(&mut self, message: Message<'_>) -> u64 {
        let mut receivers = 0;
        for (pattern, seats) in self.tables.patterns.hearing(message.channel) {
            self.frame.encode(Some(pattern), message);
            for seat in seats.iter() {
                let client = &mut self.clients[seat];
                deliver_one(client, seat, &self.frame, &mut self.pool, &mut self.dirty);
                self.largest_backlog = self.largest_backlog.max(client.outbox.pending_bytes());
            }
            receivers += seats.len() as u64;
        }
        receivers
    }

    /// Unread bytes of the slowest subscriber of the last message.
    #[inline]
    pub fn largest_backlog(&self) -> usize {
        self.largest_backlog
    }

    /// Appends a reply to the outbox of `seat`.
    pub fn reply<R>(&mut self, seat: Seat, write: impl FnOnce(&mut Encoder<'_>) -> R) -> R {
        let client = &mut self.clients[seat];
        mark_replied(client, seat, &mut self.dirty);
        let protocol = client.protocol;
        client.for_replies().append(&mut self.pool, |buffer| write(&mut Encoder::new(buffer, protocol)))
    }

    /// Appends an encoded reply.
    pub fn append(&mut self, seat: Seat, bytes: &[u8]) {
        if bytes.is_empty() {
            // Empty output needs no buffer.
            return;
        }
        let client = &mut self.clients[seat];
        mark_replied(client, seat, &mut self.dirty);
        client.for_replies().append(&mut self.pool, |buffer| buffer.extend_from_slice(bytes));
    }

    /// Appends a reply that is shared with other outboxes.
    pub fn append_shared(&mut self, seat: Seat, bytes: Bytes) {
        let client = &mut self.clients[seat];
        mark_replied(client, seat, &mut self.dirty);
        client.for_replies().append_shared(bytes);
    }

    /// Creates shared replies for [`append_shared`](Self::append_shared), on any thread.
    pub fn sharer(&self) -> Sharer {
        self.frame.sharer()
    }

    /// Appends encoded output that is not a reply: a line for MONITOR.
    pub fn append_message(&mut self, seat: Seat, bytes: &[u8]) {
        let client = &mut self.clients[seat];
        mark_dirty(client, seat, &mut self.dirty);
        client.outbox.append(&mut self.pool, |buffer| buffer.extend_from_slice(bytes));
    }

    /// Moves the connections with new output to `seats`.
    pub fn take_dirty(&mut self, seats: &mut Vec<Seat>) {
        seats.clear();
        std::mem::swap(seats, &mut self.dirty);
        for &seat in &*seats {
            self.clients[seat].mark_taken();
        }
    }

    /// The same for the connections whose new output contains a reply.
    pub fn take_replied(&mut self, seats: &mut Vec<Seat>) {
        seats.clear();
        seats.extend(self.dirty.extract_if(.., |seat| self.clients[*seat].has_reply));
        for &seat in &*seats {
            self.clients[seat].mark_taken();
        }
    }

    /// The number of connections with new output.
    pub fn dirty_len(&self) -> usize {
        self.dirty.len()
    }

    /// The unwritten output of `seat`.
    #[inline]
    pub fn outbox(&self, seat: Seat) -> &Outbox {
        self.clients[seat].written_first()
    }

    /// Memory of `seat` in the hub: its outbox and its subscriptions. Shared payloads and names count in
    /// full.
    pub fn held_by(&self, seat: Seat) -> usize {
        self.unread_by(seat) + self.clients[seat].subscriptions.as_ref().map_or(0, |own| own.bytes)
    }

    /// The part of it that `seat` has not read.
    pub fn unread_by(&self, seat: Seat) -> usize {
        let client = &self.clients[seat];
        client.withheld_bytes()
            + client.outbox.pending_bytes()
            + client.replies.as_ref().map_or(0, |replies| replies.pending_bytes())
    }

    /// Memory of all subscriptions, except those of connections that are being closed.
    pub fn subscription_bytes(&self) -> usize {
        self.subscription_bytes.saturating_sub(self.given_up_bytes)
    }

    /// Memory of all connections. Shared payloads and names count once.
    pub fn held_bytes(&self) -> usize {
        self.pool.bytes_in_use() + self.frame.shared_bytes() + self.subscription_bytes()
    }

    /// Records that the kernel has accepted `written` bytes of the outbox of `seat`.
    pub fn advance(&mut self, seat: Seat, written: usize) {
        self.clients[seat].writable().advance(&mut self.pool, written);
    }

    /// Drops the outbox of `seat`, whose connection is being closed.
    pub fn discard_outbox(&mut self, seat: Seat) {
        self.stop_withholding(seat);
        let client = &mut self.clients[seat];
        client.outbox.discard(&mut self.pool);
        if let Some(mut replies) = client.replies.take() {
            replies.discard(&mut self.pool);
        }
    }
}

impl Client {
    fn mark_taken(&mut self) {
        (self.is_dirty, self.has_reply) = (false, false);
    }

    /// The outbox that is written now.
    #[inline]
    fn written_first(&self) -> &Outbox {
        match &self.withheld {
            Some(withheld) => &withheld.free,
            None => self.replies.as_deref().unwrap_or(&self.outbox),
        }
    }

    /// The same, to change it.
    fn writable(&mut self) -> &mut Outbox {
        match &mut self.withheld {
            Some(withheld) => &mut withheld.free,
            None => self.replies.as_deref_mut().unwrap_or(&mut self.outbox),
        }
    }

    fn for_replies(&mut self) -> &mut Outbox {
        self.replies.as_deref_mut().unwrap_or(&mut self.outbox)
    }
}

#[expect(clippy::inline_always, reason = "as for `append_to`")]
#[inline(always)]
fn deliver_one(
    client: &mut Client,
    seat: Seat,
    frame: &MessageFrame,
    pool: &mut BufferPool,
    dirty: &mut Vec<Seat>,
) {
    if client.is_silenced {
        return;
    }
    mark_dirty(client, seat, dirty);
    frame.append_to(&mut client.outbox, client.protocol, pool);
}

fn mark_replied(client: &mut Client, seat: Seat, dirty: &mut Vec<Seat>) {
    client.has_reply = true;
    mark_dirty(client, seat, dirty);
}

fn mark_dirty(client: &mut Client, seat: Seat, dirty: &mut Vec<Seat>) {
    if !client.is_dirty {
        client.is_dirty = true;
        dirty.push(seat);
    }
}
