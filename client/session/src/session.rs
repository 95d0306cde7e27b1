//! The state of a client that outlives a node.
//!
//! The state changes only when the client gets a reply. So it is always what the client believes, and a new node needs just this state and
//! the commands without a reply.

use std::collections::VecDeque;

use carillon_proto::{
    position::{Label, Publication},
    resp::Fields,
    session::{SessionStart, UNKNOWN_OUTCOME},
};
use tokio::time::Instant;

use crate::{
    Buffer, CloseReason, Command, Identity, Kind, Publications, Replies, Seen, Subscriptions,
    arrivals::{Arrivals, ToClient},
    encode,
    node_database::NodeDatabase,
    queue::Queue,
    reading::Reading,
    scripts::Scripts,
    transaction::Transaction,
};

const OK: &[u8] = b"+OK\r\n";

/// Where commands run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// At the nodes.
    Nodes,
    /// At a Redis, to which the caller sends them. Their replies change the state, too, but they are never repeated.
    Redis,
    /// At the Redis if it answers soon, otherwise at a node.
    Either,
}

/// How the cluster knows a client. At a sidecar, the next client of a pod continues with the numbers of one that has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// The number of its next message.
    pub next_publication: Publication,
    /// Of its last connection to a node, except that `first` is the number of its next command.
    start: SessionStart,
}

impl Numbers {
    /// For a new client with two random numbers from 1, which nobody else may know.
    pub fn new(publisher: i64, secret: i64) -> Self {
        let start = SessionStart { secret: secret as u64, generation: 0, first: 1, first_new: 1 };
        Self { next_publication: Publication { publisher: publisher as u64, number: 1 }, start }
    }

    /// The first of these numbers.
    pub fn publisher(self) -> i64 {
        self.next_publication.publisher as i64
    }
}

/// What a client has been told, and its commands without a reply.
#[derive(Debug)]
pub struct Session {
    /// What it has told the servers about itself.
    pub identity: Identity,
    /// The Redis has not heard of the last change of the identity.
    pub has_new_identity: bool,
    /// The same for RESET.
    pub was_reset: bool,
    /// The client's confirmed subscriptions.
    pub subscriptions: Subscriptions,
    pub(crate) next_publication: Publication,
    /// Of the present connection to a node.
    start: SessionStart,
    /// The arguments of the last CARILLON CONFIRM on it.
    told: (u64, u64),
    /// The origin and the number of its last message, if that has its reply although a node lacks it.
    pub(crate) lacked: Option<(Vec<u8>, i64)>,
    /// The client has sent a command. A probe of the port needs no node.
    pub needs_node: bool,
    /// Whether the nodes ask for a password; `None` before one has answered.
    pub needs_login: Option<bool>,
    /// The values of the last push `carillon-rights`: empty if the node has sent none, and `None` before one has restored the session.
    pub rights: Option<Vec<u8>>,
    /// The client has sent a command that only the Redis can run, and shares its failures.
    pub uses_redis: bool,
    /// The client's pod or machine, for traces.
    pub host: Option<String>,
    /// Only its pub/sub goes to the nodes.
    pub has_redis: bool,
    node_database: NodeDatabase,
    /// The present node knows no sessions.
    pub(crate) is_at_old_node: bool,
    pub(crate) arrivals: Arrivals,
    pub(crate) queue: Queue,
    /// Of all commands in the queue.
    pub place: Place,
    /// Confirmations for the first command: from the present node, and those that the client has.
    confirmed: (usize, usize),
    pub(crate) transaction: Option<Transaction>,
    /// The commands whose replies are the remaining elements of the reply to EXEC.
    executing: VecDeque<Command>,
    reading: Reading,
    pub(crate) scripts: Scripts,
    /// Limit for its memory.
    bytes_max: usize,
    /// Commands that have got [`UNKNOWN_OUTCOME`], and are not in the metric yet.
    unknown_outcomes: u64,
    replies: Replies,
    pub(crate) is_watching: bool,
    is_monitor: bool,
    pub(crate) has_moved: bool,
    /// Its first subscriptions are yet to begin at the position of an earlier client.
    pub(crate) has_inherited: bool,
}

impl Session {
    /// A new client, whose memory has a limit. With `has_redis`, only its pub/sub goes to the nodes.
    pub fn new(
        Numbers { next_publication, start }: Numbers,
        has_redis: bool,
        bytes_max: usize,
        publications: Publications,
    ) -> Self {
        Self {
            identity: Identity::default(),
            has_new_identity: false,
            was_reset: false,
            subscriptions: Subscriptions::default(),
            next_publication,
            start,
            told: (0, 0),
            lacked: None,
            needs_node: false,
            needs_login: None,
            rights: None,
            uses_redis: false,
            host: None,
            has_redis,
            node_database: NodeDatabase::default(),
            is_at_old_node: false,
            arrivals: Arrivals::new(publications),
            queue: Queue::starting_at(start.first),
            place: Place::Nodes,
            confirmed: (0, 0),
            transaction: None,
            executing: VecDeque::new(),
            reading: Reading::default(),
            scripts: Scripts::default(),
            bytes_max,
            unknown_outcomes: 0,
            replies: Replies::On,
            is_watching: false,
            is_monitor: false,
            has_moved: false,
            has_inherited: false,
        }
    }

    /// The numbers that it has not used.
    pub fn numbers(&self) -> Numbers {
        Numbers {
            next_publication: self.next_publication,
            start: SessionStart { first: self.queue.next_number(), ..self.start },
        }
    }

    /// The last messages that the client has got.
    pub fn position(&self) -> &Seen {
        &self.arrivals.seen
    }

    /// Whether the client has got a message from a node.
    pub fn has_heard_nodes(&self) -> bool {
        self.arrivals.has_any()
    }

    /// The subscriptions of the next commands begin at this position, if the node still has all later messages. It must have no others.
    pub fn inherit(&mut self, position: Seen) {
        debug_assert!(self.subscriptions.is_empty() && self.is_answered());
        (self.arrivals.seen, self.has_inherited) = (position, true);
    }

    /// The arguments of CARILLON SESSION for a new node.
    pub(crate) fn begin_generation(&mut self) -> SessionStart {
        debug_assert!(!self.has_commands_at_node(), "it has left the previous node");
        let (first, first_new) = (self.first_unconfirmed(), self.queue.first_new());
        (self.start, self.told) =
            (SessionStart { generation: self.start.generation + 1, first, first_new, ..self.start }, (0, 0));
        self.start
    }

    /// The first command that another node would get.
    fn first_unconfirmed(&self) -> u64 {
        let Some(transaction) = self.transaction_at_node() else { return self.queue.first_number() };
        debug_assert_eq!(
            transaction.first + 1 + transaction.commands().count() as u64,
            self.queue.first_number()
        );
        transaction.first
    }

    pub(crate) fn transaction_at_node(&self) -> Option<&Transaction> {
        self.transaction.as_ref().filter(|transaction| transaction.is_at_node)
    }

    pub(crate) fn database_at_node(&self) -> Option<&[u8]> {
        if self.has_redis { &self.node_database.selected } else { &self.identity.database }.as_deref()
    }

    /// Gives the node the database that the client has at the Redis. Returns `None` until that is done, or the node's error.
    pub fn select_at_node(&mut self, default: &[u8]) -> Option<Result<(), Vec<u8>>> {
        if (self.node_database.is_changing || self.place != Place::Nodes) && !self.is_answered() {
            return None;
        }
        self.node_database.is_changing = false;
        let wanted = self.identity.database.as_deref().unwrap_or(default);
        if self.node_database.is(wanted) || self.node_database.rejection.is_some() {
            return Some(self.node_database.rejection.take().map_or(Ok(()), Err));
        }
        self.push(Command::new(encode(&[&b"SELECT"[..], wanted]), Kind::NodeDatabase), Place::Nodes);
        None
    }

    /// Whether the present node owes replies.
    pub(crate) fn has_commands_at_node(&self) -> bool {
        self.place == Place::Nodes && self.awaited().is_some()
    }

    /// Whether it takes another command for this place.
    pub fn has_room(&self, place: Place) -> bool {
        self.is_answered() || place == self.place && !self.queue.is_full()
    }

    /// Adds a command.
    pub fn push(&mut self, command: Command, place: Place) {
        self.next_publication.number += u64::from(matches!(command.kind, Kind::Publish));
        self.needs_node |= !command.request.is_empty();
        self.uses_redis |= place == Place::Redis;
        self.node_database.is_changing |= matches!(command.kind, Kind::NodeDatabase | Kind::Reset);
        self.place = place;
        self.queue.push(command);
    }

    /// Whether all commands have their replies.
    pub fn is_answered(&self) -> bool {
        self.queue.is_empty() && self.executing.is_empty()
    }

    /// Whether commands at this place have no reply.
    pub fn waits_for(&self, place: Place) -> bool {
        self.place == place && !self.is_answered()
    }

    /// The commands without a reply.
    pub fn commands(&self) -> impl Iterator<Item = &Command> {
        self.queue.all()
    }

    /// Whether the first command is one of Redis's blocking ones.
    pub fn may_block(&self) -> bool {
        let name = self.awaited().and_then(|command| command.args().next()).unwrap_or_default();
        let begins = |start: &str| {
            name.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start.as_bytes()))
        };
        ["BL", "BR", "BZ", "XREAD"].into_iter().any(begins)
    }

    /// Whether the client does pub/sub, and a command of the sidecar would run at the Redis at once.
    pub fn is_busy_at_nodes(&self) -> bool {
        self.transaction.is_none()
            && (self.place == Place::Nodes || self.is_answered() && !self.subscriptions.is_empty())
    }

    /// The number of commands that have failed since the last call, because they may have run.
    pub fn take_unknown_outcomes(&mut self) -> u64 {
        std::mem::take(&mut self.unknown_outcomes)
    }

    /// The session's approximate memory.
    pub fn held_bytes(&self) -> usize {
        let transaction = self.transaction.as_ref().map_or(0, Transaction::bytes);
        self.queue.bytes()
            + transaction
            + self.subscriptions.bytes()
            + self.identity.bytes()
            + self.scripts.bytes()
            + self.rights.as_ref().map_or(0, Vec::len)
    }

    /// Appends the commands that the Redis has not got.
    pub fn send_to_redis(&mut self, to_redis: &mut Buffer) {
        self.queue.take_unsent().for_each(|command| to_redis.push(&command.request));
    }

    /// Appends commands that the node has not got, up to a count. They share one confirmation of the earlier replies.
    pub(crate) fn send_to_node(&mut self, count_max: usize, to_node: &mut Buffer) {
        let confirmed = self.first_unconfirmed();
        for (Command { request, kind, .. }, sent) in self.queue.take_for_node(count_max) {
            if kind.needs_confirmation() && self.told != (confirmed, sent.period) && !self.is_at_old_node {
                self.told = (confirmed, sent.period);
                write_confirmation(confirmed, sent.period, to_node);
            }
            to_node.push(if matches!(kind, Kind::Xread) { self.reading.continued(request) } else { request });
        }
    }

    /// Passes on the new messages with which the input begins. Returns the length of all, and the number of new ones.
    pub(crate) fn messages(
        &mut self,
        input: &[u8],
        now: Instant,
        output: &mut Buffer,
    ) -> Result<(usize, u64), CloseReason> {
        if !input.starts_with(b">") {
            return Ok((0, 0));
        }
        output.reserve(input.len());
        let to = &mut ToClient { output, bytes_max: self.bytes_max, push: self.push_byte() };
        self.arrivals.take(input, now, to)
    }

    /// Records a message that a node in this process has passed as a value. Returns false if the client has it.
    pub fn is_new(&mut self, origin: &[u8], label: Label, now: Instant) -> bool {
        self.arrivals.note(origin, label.stamp.number as i64, label.publication, now)
    }

    /// Passes on a confirmation or a message in the client's protocol. Only the first byte differs.
    pub fn forward_push(&self, push: &[u8], output: &mut Buffer) {
        output.push_as(self.push_byte(), push);
    }

    /// The first byte of messages and confirmations.
    pub fn push_byte(&self) -> u8 {
        if self.identity.is_resp3() { b'>' } else { b'*' }
    }

    /// Processes a push of a node that is no message. `None` if it violates the protocol.
    pub(crate) fn notice(&mut self, push: &[u8], output: &mut Buffer) -> Option<()> {
        let mut fields = Fields(push);
        match fields.aggregate().and(fields.bulk())? {
            b"carillon-position" => self.arrivals.seen.take(fields),
            b"carillon-reading" => {
                let ids: Vec<_> = std::iter::from_fn(|| fields.bulk()).collect();
                self.reading.note_waiting(self.queue.awaited()?, &ids)
            }
            b"carillon-script" => fields.bulk().map(|text| self.scripts.note(text)),
            b"carillon-rights" => {
                self.rights = Some(fields.0.to_vec());
                Some(())
            }
            verb if verb.ends_with(b"message") => None,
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
    pub fn monitored(&self, value: &[u8], output: &mut Buffer) -> bool {
        let is_line = self.is_monitor && matches!(value, [b'+', b'0'..=b'9', ..]);
        if is_line {
            output.push(value);
        }
        is_line
    }

    /// Processes a reply, or only the header of one whose elements must follow one by one. Returns that length; `None` if no command waits.
    pub fn reply(&mut self, reply: &[u8], output: &mut Buffer) -> Option<usize> {
        self.awaited()?;
        let command = self.executing.pop_front().or_else(|| self.queue.pop_if(|_| true))?;
        self.confirmed = (0, 0);
        let len = self.answer(command, reply, output);
        self.answer_own(output);
        Some(len)
    }

    /// Answers the first commands if they need no server. Returns whether there were any.
    pub fn answer_own(&mut self, output: &mut Buffer) -> bool {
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
        if matches!(command.kind, Kind::NodeDatabase) {
            self.node_database.note_reply(&command, of_server);
            return of_server.len();
        }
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
        self.unknown_outcomes += u64::from(!is_ok && reply[1..].starts_with(UNKNOWN_OUTCOME.as_bytes()));
        // Also after an error: a script that fails is loaded.
        if let Some(text) = command.script().filter(|_| !self.has_redis && !reply.starts_with(b"-NO")) {
            self.scripts.note(text);
        }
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
            Kind::Xread => self.reading.note_read(reply),
            Kind::Identity(part) => {
                if part.database.is_some() {
                    self.reading = Reading::default();
                }
                self.identity.apply(*part);
                self.has_new_identity |= self.place == Place::Nodes;
            }
            Kind::Replies(Replies::Skip(_)) if self.replies == Replies::Off => {}
            Kind::Replies(replies) => self.replies = replies,
            Kind::Multi => self.transaction = Some(Transaction::new(&command)),
            Kind::Watch => self.is_watching = true,
            Kind::Discard | Kind::Unwatch => self.is_watching = false,
            Kind::Monitor => self.is_monitor = true,
            Kind::Reset => {
                self.was_reset = true;
                self.subscriptions.clear();
                (self.identity, self.reading, self.replies, self.node_database.selected) = Default::default();
                (self.is_watching, self.is_monitor, self.uses_redis) = (false, false, false);
            }
            Kind::Plain
            | Kind::Read
            | Kind::Change
            | Kind::Eval
            | Kind::ScriptLoad
            | Kind::Publish
            | Kind::Subscriptions(..)
            | Kind::NodeDatabase
            | Kind::Exec
            | Kind::Shutdown => {}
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

    /// The number of the command because of which the node may have closed the connection.
    pub(crate) fn suspect(&self) -> Option<u64> {
        Some(self.awaited().filter(|command| !command.is("PING"))?.sent?.number)
    }

    /// That command gets an error instead of another attempt.
    pub(crate) fn drop_suspect(&mut self, output: &mut Buffer) {
        if let Some(command) = self.queue.pop_if(|_| true) {
            self.confirmed = (0, 0);
            self.answer(command, &unknown_outcome(), output);
        }
    }

    /// A node has answered. If it has no period, it cannot know which commands have run, so only pub/sub is repeated.
    pub(crate) fn arrive(&mut self, needs_login: bool, period: Option<u64>) {
        (self.needs_login, self.is_at_old_node) = (Some(needs_login), period.is_none());
        self.queue.period = period.unwrap_or(0);
        if self.is_at_old_node {
            self.queue.rewind(|command| {
                if command.sent.is_some() && !matches!(command.kind, Kind::Publish | Kind::Subscriptions(..))
                {
                    // The command keeps its number.
                    (command.request, command.kind) = (encode(&["PING"]), Kind::Plain);
                    command.instead = Some(unknown_outcome());
                }
            });
        }
    }

    /// The node is gone. `is_certain` means that it has answered every command that it has run.
    pub(crate) fn leave_node(&mut self, is_certain: bool) -> Result<(), CloseReason> {
        if self.is_monitor && !self.has_redis || !self.executing.is_empty() {
            return Err(CloseReason::Gap);
        }
        self.reading.note_moved();
        (self.confirmed.0, self.has_moved) = (0, true);
        if self.place != Place::Nodes {
            return Ok(());
        }
        if self.queue.sent().any(|command| matches!(command.kind, Kind::Shutdown)) {
            // A repeated SHUTDOWN would stop one node after the other.
            return Err(CloseReason::ClosedByNode);
        }
        if !is_certain {
            self.queue.doubt();
        }
        self.queue.rewind(|_| {});
        Ok(())
    }

    /// The Redis does not answer the commands of [`Place::Either`]. `info` is the reply to INFO, if the Redis has ever given one.
    pub fn divert_to_node(&mut self, info: Option<&[u8]>) {
        self.place = Place::Nodes;
        self.queue.rewind(|command| {
            let reply = match command.kind {
                // The command is SELECT. The Redis may have more databases than a node, and checks the number when the client uses it.
                Kind::Identity(_) => Some(OK),
                _ => info.filter(|_| command.is("INFO")),
            };
            if let Some(reply) = reply {
                (command.request, command.instead) = (Vec::new(), Some(reply.to_vec()));
            }
        });
    }

    /// The commands of [`Place::Redis`], of which the Redis has got none, get this error. Returns whether a transaction stays open: its
    /// other commands must fail, too.
    pub fn fail_at_redis(&mut self, error: &[u8], output: &mut Buffer) -> bool {
        while let Some(command) = self.queue.pop_if(|_| true) {
            // If these failed, later commands would run one by one, or in another database.
            let reply = match (&command.kind, &self.transaction) {
                (Kind::Multi | Kind::Identity(_), None) | (Kind::Discard, Some(_)) => OK,
                _ => error,
            };
            self.answer(command, reply, output);
        }
        if self.transaction.is_none() {
            (self.uses_redis, self.place) = (false, Place::Nodes);
        }
        self.transaction.is_some()
    }

    /// The client is about to be disconnected. It gets the errors that it can get in order, so that it does not repeat these commands.
    pub fn give_up(&mut self, output: &mut Buffer) {
        if self.leave_node(false).is_err() {
            return;
        }
        loop {
            let first_new = self.queue.first_new();
            let is_change = |kind: &Kind| match &self.transaction {
                Some(open) => {
                    matches!(kind, Kind::Exec) && open.commands().any(|queued| queued.kind.may_change_keys())
                }
                None => kind.may_change_keys(),
            };
            let gets_reply = |command: &Command| {
                command.instead.is_some()
                    || is_change(&command.kind) && command.sent.is_some_and(|sent| sent.number < first_new)
            };
            let Some(command) = self.queue.pop_if(gets_reply) else { return };
            self.answer(command, &unknown_outcome(), output);
        }
    }
}

fn unknown_outcome() -> Vec<u8> {
    format!("-{UNKNOWN_OUTCOME}\r\n").into()
}

/// This function allocates nothing, because a client that waits for each reply sends one with each command.
fn write_confirmation(confirmed: u64, period: u64, to_node: &mut Buffer) {
    to_node.push(b"*4\r\n$8\r\nCARILLON\r\n$7\r\nCONFIRM\r\n");
    for number in [confirmed, period] {
        to_node.encoder().bulk(itoa::Buffer::new().format(number));
    }
}
