//! Messages, and the events between them.

use std::sync::Arc;

use bytes::Bytes;

use crate::{ConnectError, ConnectionLost};

/// A message. Clones share its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The message's channel.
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

/// What a subscriber gets. Only a [roaming](crate::roaming) connection has more than messages.
#[derive(Clone, Debug)]
pub(crate) enum Pushed {
    Message(Message),
    /// The connection has lost its node.
    Interrupted(Box<ConnectionLost>),
    /// No other node has answered the first attempt.
    Unreachable(Arc<ConnectError>),
    /// The next node lacks some of the missed messages.
    Gap,
    /// The next node has sent all missed messages that it has.
    Resumed,
}

impl Pushed {
    /// The item's approximate size in memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Message(message) => message.bytes(),
            _ => 0,
        }
    }
}

impl Message {
    /// Creates a message, for tests of code that reads them.
    pub fn new(channel: impl Into<Bytes>, payload: impl Into<Bytes>, via: Via) -> Self {
        Self { channel: channel.into(), payload: payload.into(), via }
    }

    /// The message's approximate size in memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.channel.len() + self.payload.len()
    }
}
