//! The state of a client that outlives a node. Pure: no sockets and no clock.
//!
//! The state changes only when the client gets a reply. So it is always what the client believes, and a new node needs just this state and
//! the commands without a reply.

mod command;
mod identity;
mod queue;
mod requests;
mod restore;
mod stream_events;
mod subscriptions;
mod transaction;

use std::collections::VecDeque;

use carillon_client::relay::{Arrivals, Publication};
use carillon_proto::resp::{Fields, Value, ValueDecoder};
use tokio::time::Instant;

use self::{
    command::{Command, Kind, Replies},
    identity::Identity,
    queue::Queue,
    stream_events::Streams,
    subscriptions::Subscriptions,
    transaction::Transaction,
};
use crate::{CloseReason, buffer::Buffer};

pub(crate) use self::{
    requests::{Requests, UNKNOWN_CARILLON},
    restore::{Refusal, Restore},
    subscriptions::Numbered,
};

/// Limit for the memory of a position: a cluster has at most 1,024 origins.
const POSITION_BYTES_MAX: usize = 256 * 1024;

/// Where commands run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Nodes,
    Redis,
    /// At the Redis if it answers soon, otherwise at a node.
    Either,
}

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) identity: Identity,
    /// The Redis has not heard of the last change of the identity.
    pub(crate) has_new_identity: bool,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) next_publication: Publication,
    /// The origin and the number of its last message, if that has its reply although a node lacks it.
    pub(crate) lacked: Option<(Vec<u8>, i64)>,
    /// The client has sent a command. A probe of the port needs no node.
    pub(crate) needs_node: bool,
    /// Whether the nodes ask for a password; `None` before one has answered.
    pub(crate) needs_login: Option<bool>,
    /// The client has sent a command that only the Redis can run, and shares its failures.
    pub(crate) uses_redis: bool,
    has_redis: bool,
    arrivals: Arrivals,
    queue: Queue,
    /// Of all commands in the queue.
    place: Place,
    /// Confirmations for the first command: from the present node, and those that the client has.
    confirmed: (usize, usize),
    transaction: Option<Transaction>,
    /// The commands whose replies are the remaining elements of the reply to EXEC.
    executing: VecDeque<Command>,
    streams: Streams,
    replies: Replies,
    is_watching: bool,
    is_monitor: bool,
}

impl Session {
    pub(crate) fn new(next_publication: Publication, has_redis: bool) -> Self {
        Self {
            identity: Identity::default(),
            has_new_identity: false,
            subscriptions: Subscriptions::default(),
            next_publication,
            lacked: None,
            needs_node: false,
            needs_login: None,
            uses_redis: false,
            has_redis,
            arrivals: Arrivals::default(),
            queue: Queue::default(),
            place: Place::Nodes,
            confirmed: (0, 0),
            transaction: None,
            executing: VecDeque::new(),
            streams: Streams::default(),
            replies: Replies::On,
            is_watching: false,
            is_monitor: false,
        }
    }

    fn has_room(&self, place: Place) -> bool {
        self.is_answered() || place == self.place && !self.queue.is_full()
    }

    fn push(&mut self, command: Command, place: Place) {
        self.next_publication.number += i64::from(matches!(command.kind, Kind::Publish));
        self.uses_redis |= place == Place::Redis;
        self.place = place;
        self.queue.push(command);
    }

    /// Whether all commands have their replies.
    pub(crate) fn is_answered(&self) -> bool {
        self.queue.is_empty() && self.executing.is_empty()
    }

    pub(crate) fn waits_for(&self, place: Place) -> bool {
        self.place == place && !self.is_answered()
    }

    /// Whether the first command is one of Redis's blocking ones.
    pub(crate) fn may_block(&self) -> bool {
        let name = self.awaited().and_then(|command| command.args().next()).unwrap_or_default();
        let begins = |start: &str| {
            name.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start.as_bytes()))
        };
        ["BL", "BR", "BZ", "XREAD"].into_iter().any(begins)
    }

    /// Whether the client does pub/sub, and a command of the sidecar would run at the Redis at once.
    pub(crate) fn is_busy_at_nodes(&self) -> bool {
        self.transaction.is_none()
            && (self.place == Place::Nodes || self.is_answered() && !self.subscriptions.is_empty())
    }

    pub(crate) fn has_events_in_doubt(&self) -> bool {
        self.queue.stream_in_doubt().is_some()
    }

    /// The number of commands that have failed since the last call, because they may have run.
    pub(crate) fn take_unknown_outcomes(&mut self) -> u64 {
        std::mem::take(&mut self.queue.unknown_outcomes)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let transaction = self.transaction.as_ref().map_or(0, Transaction::bytes);
        self.queue.bytes() + transaction + self.subscriptions.bytes() + self.identity.bytes()
    }

    /// Appends the commands that the server has not got.
    pub(crate) fn send(&mut self, to_server: &mut Buffer) {
        for Command { request, kind, .. } in self.queue.take_unsent() {
            to_server.push(if matches!(kind, Kind::Xread) {
                self.streams.continued(request)
            } else {
                request
            });
        }
    }

    /// Passes a message on, unless the client has it. Thousands of patterns can match it, so the output has a limit.
    #[inline]
    pub(crate) fn message(
        &mut self,
        message: &Numbered<'_>,
        now: Instant,
        (output, bytes_max): (&mut Buffer, usize),
    ) -> Result<bool, CloseReason> {
        if message.written_bytes() > bytes_max.saturating_sub(output.len()) {
            return Err(CloseReason::MemoryBudget);
        }
        let is_new = self.arrivals.note(message.origin, message.number, message.publication, || now);
        if is_new {
            message.write(self.push_byte(), output);
        }
        Ok(is_new)
    }

    /// Passes on a confirmation or a message in the client's protocol. Only the first byte differs.
    pub(crate) fn forward_push(&self, push: &[u8], output: &mut Buffer) {
        output.push(&[self.push_byte()]);
        output.push(&push[1..]);
    }

    fn push_byte(&self) -> u8 {
        if self.identity.is_resp3() { b'>' } else { b'*' }
    }

    /// Processes a push of a node that is no message. `None` if it violates the protocol.
    pub(crate) fn notice(&mut self, push: &[u8], output: &mut Buffer) -> Option<()> {
        let mut fields = Fields(push);
        match fields.aggregate().and(fields.bulk())? {
            b"carillon-position" => match ValueDecoder::new(POSITION_BYTES_MAX).decode(push) {
                Ok(Some((Value::Push(elements), _))) => self.arrivals.note_position(elements).then_some(()),
                _ => None,
            },
            b"carillon-reading" => {
                let ids: Vec<_> = std::iter::from_fn(|| fields.bulk()).collect();
                self.streams.note_waiting(self.queue.awaited()?, &ids)
            }
            b"carillon-message" | b"carillon-smessage" => None,
            verb if verb.ends_with(b"subscribe") => {
                self.confirm(push, fields.bulk(), !verb.ends_with(b"unsubscribe"), output)
            }
            // From a newer node.
            _ => Some(()),
        }
    }

    fn confirm(
        &mut self,
        push: &[u8],
        name: Option<&[u8]>,
        is_subscribed: bool,
        output: &mut Buffer,
    ) -> Option<()> {
        let Kind::Subscriptions(kind, names) = self.awaited()?.kind else { return None };
        if let Some(name) = name {
            self.subscriptions.set(kind, name, is_subscribed);
        }
        let (by_node, to_client) = (self.confirmed.0 + 1, self.confirmed.1);
        // After a move, the node confirms all names of the command again.
        if by_node > to_client || names == 0 {
            self.forward_push(push, output);
        }
        self.confirmed = (by_node, by_node.max(to_client));
        if by_node == names || names == 0 && self.subscriptions.of_kind(kind).is_empty() {
            self.reply(b"", output)?;
        }
        Some(())
    }

    fn awaited(&self) -> Option<&Command> {
        self.executing.front().or_else(|| self.queue.awaited())
    }

    /// Passes on a line of MONITOR. Returns false if the value is something else.
    pub(crate) fn monitored(&self, value: &[u8], output: &mut Buffer) -> bool {
        let is_line = self.is_monitor && matches!(value, [b'+', b'0'..=b'9', ..]);
        if is_line {
            output.push(value);
        }
        is_line
    }

    /// Processes a reply, or only the header of one whose elements must follow one by one. Returns that length; `None` if no command waits.
    pub(crate) fn reply(&mut self, reply: &[u8], output: &mut Buffer) -> Option<usize> {
        self.awaited()?;
        let command = self.executing.pop_front().or_else(|| self.queue.pop_if(|_| true))?;
        self.confirmed = (0, 0);
        let len = self.answer(command, reply, output);
        self.answer_own(output);
        Some(len)
    }

    /// Answers the first commands if they need no server. Returns whether there were any.
    pub(crate) fn answer_own(&mut self, output: &mut Buffer) -> bool {
        let mut has_answered = false;
        while self.executing.is_empty()
            && let Some(command) = self.queue.pop_if(|command| command.request.is_empty())
        {
            self.answer(command, b"", output);
            has_answered = true;
        }
        has_answered
    }

    fn answer(&mut self, mut command: Command, of_server: &[u8], output: &mut Buffer) -> usize {
        let instead = command.instead.take();
        let reply = instead.as_deref().unwrap_or(of_server);
        let elements_len = self.apply(command, reply);
        match self.replies {
            Replies::On => output.push(&reply[..reply.len() - elements_len]),
            Replies::Off => {}
            Replies::Skip(1) => self.replies = Replies::On,
            Replies::Skip(count) => self.replies = Replies::Skip(count - 1),
        }
        of_server.len() - elements_len
    }

    /// Changes the state as the server has. Returns the length of the reply's elements if they change it further.
    fn apply(&mut self, command: Command, reply: &[u8]) -> usize {
        let is_ok = !reply.starts_with(b"-");
        if let Some(mut transaction) = self.transaction.take() {
            match command.kind {
                Kind::Exec => return self.execute(transaction, reply),
                Kind::Discard | Kind::Reset if is_ok => {}
                _ => {
                    transaction.push(command, is_ok);
                    self.transaction = Some(transaction);
                    return 0;
                }
            }
        }
        match command.kind {
            _ if !is_ok => {}
            Kind::Event(event) => self.streams.note_stored(*event, reply),
            Kind::Xread => self.streams.note_read(reply),
            Kind::Identity(part) => {
                if part.database.is_some() {
                    self.streams = Streams::default();
                }
                self.identity.apply(*part);
                self.has_new_identity |= self.place == Place::Nodes;
            }
            Kind::Replies(Replies::Skip(_)) if self.replies == Replies::Off => {}
            Kind::Replies(replies) => self.replies = replies,
            Kind::Multi => self.transaction = Some(Transaction::default()),
            Kind::Watch => self.is_watching = true,
            Kind::Discard | Kind::Unwatch => self.is_watching = false,
            Kind::Monitor => self.is_monitor = true,
            Kind::Reset => {
                self.subscriptions.clear();
                (self.identity, self.streams, self.replies) = Default::default();
                (self.is_watching, self.is_monitor, self.uses_redis) = (false, false, false);
            }
            Kind::Plain(_) | Kind::Publish | Kind::Subscriptions(..) | Kind::Exec | Kind::Shutdown => {}
        }
        0
    }

    fn execute(&mut self, transaction: Transaction, reply: &[u8]) -> usize {
        self.is_watching = false;
        let mut elements = Fields(reply);
        if !transaction.changes_connection() || elements.aggregate().is_none() {
            return 0;
        }
        self.executing = transaction.into_queued().collect();
        elements.0.len()
    }

    /// The node is gone. `is_certain` means that it has answered every command that it has run. Returns whether it may still change keys.
    pub(crate) fn leave_node(&mut self, is_certain: bool) -> Result<bool, CloseReason> {
        if self.is_monitor && !self.has_redis || !self.executing.is_empty() {
            return Err(CloseReason::Gap);
        }
        self.streams.note_moved();
        self.confirmed.0 = 0;
        if self.place != Place::Nodes {
            return Ok(false);
        }
        if self.queue.sent().any(|command| matches!(command.kind, Kind::Shutdown)) {
            // It would stop one node after the other.
            return Err(CloseReason::ClosedByNode);
        }
        if is_certain {
            self.queue.rewind(|_| {});
            return Ok(false);
        }
        Ok(self.queue.doubt(self.transaction.as_ref().map(Transaction::effect), self.is_watching))
    }

    /// The Redis does not answer the commands of [`Place::Either`].
    pub(crate) fn divert_to_node(&mut self) {
        self.place = Place::Nodes;
        self.queue.rewind(|command| {
            // It is SELECT. The Redis may have more databases than a node, and checks the number when the client uses it.
            if matches!(command.kind, Kind::Identity(_)) {
                (command.request, command.instead) = (Vec::new(), Some(b"+OK\r\n".to_vec()));
            }
        });
    }

    /// The client is about to be disconnected. It gets the errors that it can get in order, so that it does not repeat these commands.
    pub(crate) fn give_up(&mut self, output: &mut Buffer) {
        if self.leave_node(false).is_ok() {
            while let Some(stream) = self.queue.stream_in_doubt().map(<[u8]>::to_vec) {
                self.queue.end_doubts(&stream, false);
            }
            while let Some(command) = self.queue.pop_if(|command| command.instead.is_some()) {
                self.answer(command, b"", output);
            }
        }
    }
}
