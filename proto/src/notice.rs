//! What nodes tell each other about a message. A notice travels as a message itself, so it keeps its place among those of its publisher,
//! and reaches the history.
//!
//! Its channel is a shard channel, which no pattern matches. An older node therefore delivers it to nobody.

use crate::message::{ChannelKind, Message};

/// A notice about a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice<'a> {
    /// Stands for a message above the limit. Its subscribers are closed.
    TooLong {
        /// The name space of its channel.
        kind: ChannelKind,
        /// Its channel.
        channel: &'a [u8],
        /// The length of its payload.
        bytes: u64,
    },
    /// Asks for the receivers that the message with this number in the log has had. They count as those of the notice.
    Count(u64),
}

impl<'a> Notice<'a> {
    /// The name space of [`CHANNEL`](Self::CHANNEL).
    pub const KIND: ChannelKind = ChannelKind::Shard;

    /// The channel of all notices.
    pub const CHANNEL: &'static [u8] = b"\0carillon";

    /// For a message of this length.
    pub fn too_long(kind: ChannelKind, channel: &'a [u8], bytes: usize) -> Self {
        Self::TooLong { kind, channel, bytes: bytes as u64 }
    }

    /// The notice in a message, if it is one.
    #[inline]
    pub fn of(message: Message<'a>) -> Option<Self> {
        if message.kind != Self::KIND || message.channel != Self::CHANNEL {
            return None;
        }
        let ([what, number @ ..], channel) = message.payload.split_first_chunk::<9>()?;
        let number = u64::from_be_bytes(*number);
        match what {
            b'c' | b's' => {
                Some(Self::TooLong { kind: ChannelKind::of(*what == b's'), channel, bytes: number })
            }
            b'#' => Some(Self::Count(number)),
            _ => None,
        }
    }

    /// The payload for [`message`](Self::message): a letter, a number of eight bytes, and a channel.
    pub fn payload(self) -> Vec<u8> {
        let (what, number, channel) = match self {
            Self::TooLong { kind: ChannelKind::Channel, channel, bytes } => (b'c', bytes, channel),
            Self::TooLong { kind: ChannelKind::Shard, channel, bytes } => (b's', bytes, channel),
            Self::Count(number) => (b'#', number, &[][..]),
        };
        [&[what][..], &number.to_be_bytes(), channel].concat()
    }

    /// The message with this payload.
    pub fn message(payload: &[u8]) -> Message<'_> {
        Message { kind: Self::KIND, channel: Self::CHANNEL, payload }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_notice_is_read_as_one() {
        let too_long = |kind| Notice::too_long(kind, b"news", 40 << 20);
        for notice in [too_long(ChannelKind::Channel), too_long(ChannelKind::Shard), Notice::Count(7)] {
            let payload = notice.payload();
            assert_eq!(Notice::of(Notice::message(&payload)), Some(notice));
            assert_eq!(Notice::of(Message::new(Notice::CHANNEL, &payload)), None);
            assert_eq!(Notice::of(Notice::message(&payload[..8])), None);
        }
    }
}
