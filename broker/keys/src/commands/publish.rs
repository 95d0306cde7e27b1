//! The messages of a proposal. They wait until it has run, and are dropped if it is undone.

use bytes::Bytes;
use carillon_proto::{
    limits::CHANGE_BYTES_MAX,
    message::ChannelKind,
    resp::{Encoder, Request},
};
use carillon_script::Publish;

use super::Done;
use crate::{KeyError, Keyspace};

/// Limits for the messages of a proposal, as their number and their size. They are sent together, without waiting for slow subscribers in
/// between.
const LIMITS: (usize, usize) = (65_536, CHANGE_BYTES_MAX);

/// The messages of the present proposal.
#[derive(Debug, Default)]
pub(crate) struct Published {
    pub(crate) messages: Vec<Publish>,
    bytes: usize,
    /// The number of the last message of earlier proposals.
    pub(crate) before: u64,
}

impl Published {
    pub(crate) fn clear(&mut self) {
        *self = Self { before: self.before, ..Self::default() };
    }

    pub(crate) fn take(&mut self) -> Vec<Publish> {
        std::mem::take(self).messages
    }
}

/// Keeps a message, and returns its number in the log.
pub(super) fn keep(keys: &mut Keyspace, message: Publish) -> Result<u64, KeyError> {
    let (published, (messages_max, bytes_max)) = (&mut keys.published, LIMITS);
    published.bytes += message.channel.len() + message.payload.len();
    published.messages.push(message);
    if published.messages.len() > messages_max || published.bytes > bytes_max {
        return Err(keys.undo.demand(KeyError::TooManyMessages { messages_max, bytes_max }));
    }
    Ok(published.before + published.messages.len() as u64)
}

/// [PUBLISH](https://redis.io/docs/latest/commands/publish/) and SPUBLISH in a transaction. The reply is an [open count](crate::OpenCounts).
pub(super) fn publish(
    keys: &mut Keyspace,
    request: Request<'_>,
    reply: &mut Encoder<'_>,
    kind: ChannelKind,
) -> Done {
    let [channel, payload] = [1, 2].map(|at| Bytes::copy_from_slice(request.arg(at)));
    reply
        .big_number(keep(keys, Publish { command: Bytes::new(), kind, channel, payload, is_counted: true })?);
    Ok(())
}
