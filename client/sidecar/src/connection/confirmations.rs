//! Holds the confirmation of a subscription until the Redis has it, too: the client may then run a script whose message it expects.
//!
//! Messages of earlier subscriptions pass. Anything else must stay behind the confirmation, and therefore cuts a lenient wait short.

use std::time::Duration;

use ahash::HashSet;
use carillon_proto::resp::{Fields, FrameScanner};
use carillon_session::Buffer;
use tokio::time::Instant;

use super::{OUTPUT_BYTES_MAX, sockets::Turn};

/// How long a reply or a message waits behind a confirmation. A Redis that is not busy answers sooner.
const BLOCKING_TIME: Duration = Duration::from_millis(20);

/// How confirmations wait for the Redis.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Wait {
    #[default]
    No,
    /// The subscriber expects no message of the Redis, and its events matter more.
    Lenient,
    /// After an early confirmation, the subscriber could miss a message.
    Strict,
}

#[derive(Default)]
pub(super) struct Confirmations {
    /// Empty, or it begins with the confirmation of a new name.
    held: Buffer,
    /// The new names in it.
    names: HashSet<Vec<u8>>,
    /// Since when it has more than confirmations. From then on nothing passes, so that messages keep their order.
    blocking_since: Option<Instant>,
}

impl Confirmations {
    /// Sorts the output of this turn, which follows the first `old_len` bytes.
    pub(super) fn sort(&mut self, wait: Wait, old_len: usize, turn: &mut Turn<'_, '_>) {
        if wait == Wait::No && self.held.is_empty() {
            return;
        }
        let new = turn.output.split_off(old_len);
        let mut rest = &new[..];
        while !rest.is_empty() && self.blocking_since.is_none() {
            let value;
            (value, rest) =
                rest.split_at(FrameScanner::default().scan(rest).ok().flatten().unwrap_or(rest.len()));
            if self.may_pass(value, turn) { turn.output.push(value) } else { self.held.push(value) }
        }
        self.held.push(rest);
        let is_over = match wait {
            Wait::No => true,
            Wait::Lenient => {
                self.blocking_since.is_some_and(|since| turn.is_due(since + BLOCKING_TIME))
                    || self.held.len() >= OUTPUT_BYTES_MAX
            }
            Wait::Strict => false,
        };
        if is_over {
            turn.output.push(&std::mem::take(self).held);
        }
    }

    fn may_pass(&mut self, value: &[u8], turn: &Turn<'_, '_>) -> bool {
        let mut fields = Fields(value);
        let verb = fields.aggregate().and(fields.bulk()).filter(|_| value[0] == turn.session.push_byte());
        match (verb.unwrap_or_default(), fields.bulk().unwrap_or_default()) {
            (b"subscribe" | b"psubscribe" | b"ssubscribe", name) => drop(self.names.insert(name.to_vec())),
            _ if self.held.is_empty() => return true,
            (b"message" | b"pmessage" | b"smessage", name) if !self.names.contains(name) => return true,
            // After the last subscription, a reply in RESP2 can look like a message.
            (b"unsubscribe" | b"punsubscribe" | b"sunsubscribe", _) if fields.integer() > Some(0) => {}
            _ => self.blocking_since = Some(turn.now),
        }
        false
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held.len()
    }
}
