//! A published message, on its way through a node and between nodes.

use bytes::Bytes;

/// The channel to which every bridge subscribes, and on which it announces itself.
pub const BRIDGE_CHANNEL: &[u8] = b"carillon:bridge";

/// The two name spaces of channels. They are separate: SPUBLISH does not reach SUBSCRIBE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChannelKind {
    /// SUBSCRIBE, PSUBSCRIBE and PUBLISH.
    #[default]
    Channel,
    /// SSUBSCRIBE and SPUBLISH.
    Shard,
}

impl ChannelKind {
    /// Converts the flag of a message.
    pub fn of(is_shard: bool) -> Self {
        if is_shard { Self::Shard } else { Self::Channel }
    }
}

/// A message whose bytes stay in the request or frame that has brought it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Message<'a> {
    /// The name space of the channel.
    pub kind: ChannelKind,
    /// The channel's name.
    pub channel: &'a [u8],
    /// The payload.
    pub payload: &'a [u8],
}

impl<'a> Message<'a> {
    /// A message of PUBLISH.
    pub fn new(channel: &'a [u8], payload: &'a [u8]) -> Self {
        Self { kind: ChannelKind::Channel, channel, payload }
    }
}

/// A copy of a [`Message`] for other threads. Its clones share the bytes.
#[derive(Clone, Debug)]
pub struct OwnedMessage {
    kind: ChannelKind,
    channel: Bytes,
    payload: Bytes,
}

impl OwnedMessage {
    /// The message.
    pub fn as_message(&self) -> Message<'_> {
        Message { kind: self.kind, channel: &self.channel, payload: &self.payload }
    }
}

impl From<Message<'_>> for OwnedMessage {
    fn from(Message { kind, channel, payload }: Message<'_>) -> Self {
        Self { kind, channel: Bytes::copy_from_slice(channel), payload: Bytes::copy_from_slice(payload) }
    }
}
