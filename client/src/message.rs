//! Messages and the kinds of subscriptions.

use bytes::Bytes;

/// A message. Clones share its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Its channel.
    pub channel: Bytes,
    /// The payload.
    pub payload: Bytes,
    /// The matching subscription.
    pub via: Via,
}

/// The subscription that matched a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Via {
    /// SUBSCRIBE to the channel.
    Channel,
    /// PSUBSCRIBE, with the pattern that matched.
    Pattern(Bytes),
    /// SSUBSCRIBE to the shard channel.
    Shard,
}

/// The kinds of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SubscriptionKind {
    /// Channels, by name.
    Channel,
    /// Channels, by pattern.
    Pattern,
    /// Shard channels, by name.
    Shard,
}

impl SubscriptionKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];

    /// The command that subscribes.
    pub fn subscribe(self) -> &'static str {
        match self {
            Self::Channel => "subscribe",
            Self::Pattern => "psubscribe",
            Self::Shard => "ssubscribe",
        }
    }

    /// The command that unsubscribes.
    pub fn unsubscribe(self) -> &'static str {
        match self {
            Self::Channel => "unsubscribe",
            Self::Pattern => "punsubscribe",
            Self::Shard => "sunsubscribe",
        }
    }
}

/// What a server sends to a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    /// An ordinary message.
    Message(Message),
    /// A message with its number, and all matching subscriptions.
    Numbered { stamp: Stamp, publication: Option<Publication>, messages: Vec<Message> },
    /// The server no longer has some messages of an origin.
    Gap,
    /// The server's position.
    Position(Position),
}

/// The number of a message and its origin, as the server names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) origin: Bytes,
    pub(crate) number: i64,
}

/// The publisher's number for a message, which its copy has, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publication {
    /// The publisher.
    pub publisher: i64,
    /// The number of the message.
    pub number: i64,
}

/// The position of a server or a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) epoch: i64,
    pub(crate) seen: Vec<Stamp>,
}

impl Pushed {
    /// Its approximate size in memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Message(message) => message.bytes(),
            Self::Numbered { messages, .. } => messages.first().map_or(0, Message::bytes),
            Self::Gap | Self::Position(_) => 0,
        }
    }
}

impl Message {
    /// Creates a message, for tests of code that reads them.
    pub fn new(channel: impl Into<Bytes>, payload: impl Into<Bytes>, via: Via) -> Self {
        Self { channel: channel.into(), payload: payload.into(), via }
    }

    /// Its approximate size in memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.channel.len() + self.payload.len()
    }
}
