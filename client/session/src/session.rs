//! The state of a client that outlives a node.
//!
//! The state changes only when the client gets a reply. So it is always what the client believes, and a new node needs just this state and
//! the commands without a reply.

use carillon_proto::{
    position::{Label, Publication},
    resp::Fields,
    session::{SessionStart, UNKNOWN_OUTCOME},
};
use tokio::time::Instant;

use crate::{
    Buffer, CloseReason, Command, Dialogue, Event, Identity, Kind, Name, Publications, Replies, Seen,
    Subscriptions,
    arrivals::{Arrivals, ToClient},
    encode,
    generation::Generation,
    numbered::Numbered,
    reading::Reading,
    scripts::Scripts,
    transaction::Transaction,
};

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

/// How far a client has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Journey {
    /// The client has sent no command: a probe of the port needs no node. Its first command leads to `Begun`.
    NotBegun,
    /// The client looks for its first node, or is there. The end of that connection leads to `Moved`.
    Begun,
    Moved,
}

/// What a client has been told, and its commands without a reply.
#[derive(Debug)]
pub struct Session {
    /// What it has told the nodes about itself.
    pub identity: Identity,
    /// Whether it gets replies.
    pub replies: Replies,
    /// The client's confirmed subscriptions.
    pub subscriptions: Subscriptions,
    pub(crate) dialogue: Dialogue,
    /// Confirmations for the first command: from the present node, and those that the client has.
    confirmed: (usize, usize),
    pub(crate) journey: Journey,
    pub(crate) generation: Generation,
    pub(crate) next_publication: Publication,
    /// The origin and the number of its last message, if that has its reply although a node lacks it.
    pub(crate) lacked: Option<(Vec<u8>, i64)>,
    pub(crate) arrivals: Arrivals,
    /// While a node holds the messages back for a replay: the names that it has confirmed, and when the client has asked for them.
    pub(crate) joins: Option<Vec<(Name, Instant)>>,
    reading: Reading,
    pub(crate) scripts: Scripts,
    /// The requests of [`tell_each_node`](Self::tell_each_node).
    pub(crate) extensions: Vec<Vec<u8>>,
    /// Limit for its memory.
    bytes_max: usize,
}

impl Session {
    /// A new client, whose memory has a limit.
    pub fn new(
        Numbers { next_publication, start }: Numbers,
        bytes_max: usize,
        publications: Publications,
    ) -> Self {
        Self {
            identity: Identity::default(),
            replies: Replies::On,
            subscriptions: Subscriptions::default(),
            dialogue: Dialogue::starting_at(start.first),
            confirmed: (0, 0),
            journey: Journey::NotBegun,
            generation: Generation::after(start),
            next_publication,
            lacked: None,
            arrivals: Arrivals::new(publications),
            joins: None,
            reading: Reading::default(),
            scripts: Scripts::default(),
            extensions: Vec::new(),
            bytes_max,
        }
    }

    /// Each node gets this subcommand of CARILLON with the session. It may reject it.
    pub fn tell_each_node(&mut self, name: &str, argument: &str) {
        self.extensions.push(encode(&["CARILLON", name, argument]));
    }

    /// The numbers that it has not used.
    pub fn numbers(&self) -> Numbers {
        Numbers {
            next_publication: self.next_publication,
            start: SessionStart { first: self.dialogue.queue.next_number(), ..self.generation.start() },
        }
    }

    /// The last messages that the client has got.
    pub fn position(&self) -> &Seen {
        &self.arrivals.seen
    }

    /// After a close for a gap: the position from which a node has all later messages.
    pub fn position_after_gap(&self) -> Option<&Seen> {
        self.arrivals.after_gap.as_ref()
    }

    fn has_moved(&self) -> bool {
        self.journey == Journey::Moved
    }

    /// Whether the client has got a message from a node.
    pub fn has_heard_nodes(&self) -> bool {
        self.arrivals.has_any()
    }

    /// The subscriptions of the next commands begin at this position, if the node still has all later messages. It must have no others.
    pub fn inherit(&mut self, position: Seen) {
        debug_assert!(self.subscriptions.is_empty() && self.is_answered());
        self.arrivals.inherited = Some(position);
    }

    /// CARILLON RELAY for a new node, with the number of the first message that it gets.
    pub(crate) fn relay_request(&self) -> Vec<u8> {
        let open = self.dialogue.transaction().into_iter().flat_map(Transaction::commands);
        let again =
            open.chain(self.dialogue.commands()).filter(|command| matches!(command.kind, Kind::Publish));
        let Publication { publisher, number } = self.next_publication;
        let numbers = [publisher, number - again.count() as u64];
        extension("RELAY", &numbers, self.dialogue.is_watching().then_some("WATCHED"))
    }

    /// CARILLON SESSION for a new node.
    pub(crate) fn begin_generation(&mut self) -> Vec<u8> {
        let SessionStart { secret, generation, first, first_new } =
            self.generation.begin(self.first_unconfirmed(), self.dialogue.queue.first_new());
        extension("SESSION", &[secret, generation, first, first_new], self.has_moved().then_some("MOVED"))
    }

    /// The requests that tell any node that this subscriber has ended. It would otherwise count as absent. QUIT is the last one.
    pub fn farewell(&mut self) -> Vec<Vec<u8>> {
        self.generation.arrive(true);
        self.journey = Journey::Moved;
        let login = self.identity.login().map(|login| login.request);
        let rest = [self.relay_request(), self.begin_generation(), encode(&["QUIT"])];
        login.into_iter().chain(rest).collect()
    }

    /// The first command that another node would get.
    fn first_unconfirmed(&self) -> u64 {
        let Some(transaction) = self.dialogue.transaction() else {
            return self.dialogue.queue.first_number();
        };
        debug_assert_eq!(
            transaction.first + 1 + transaction.commands().count() as u64,
            self.dialogue.queue.first_number()
        );
        transaction.first
    }

    /// Whether the present node owes replies.
    pub(crate) fn has_commands_at_node(&self) -> bool {
        self.dialogue.awaited().is_some()
    }

    /// Lets the client look for a node, also before it has a command for one.
    pub fn need_node(&mut self) {
        if self.journey == Journey::NotBegun {
            self.journey = Journey::Begun;
        }
    }

    /// Whether it takes another command.
    pub fn has_room(&self) -> bool {
        self.dialogue.has_room()
    }

    /// Adds a command.
    pub fn push(&mut self, command: Command) {
        self.next_publication.number += u64::from(matches!(command.kind, Kind::Publish));
        if !command.request.is_empty() {
            self.need_node();
        }
        self.dialogue.push(command);
    }

    /// Adds a command that does not change the connection. Its reply becomes [`Event::HiddenReply`].
    pub fn push_hidden(&mut self, command: Command) {
        self.push(Command { is_hidden: true, ..command });
    }

    /// Adds a SELECT whose reply the client does not get. An error becomes [`Event::NotSelected`].
    pub fn select(&mut self, database: &[u8]) {
        self.push(Command::new(encode(&[&b"SELECT"[..], database]), Kind::HiddenSelect));
    }

    /// Whether all commands have their replies.
    pub fn is_answered(&self) -> bool {
        self.dialogue.is_answered()
    }

    /// The session's approximate memory.
    pub fn held_bytes(&self) -> usize {
        self.dialogue.held_bytes() + self.subscriptions.bytes() + self.identity.bytes() + self.scripts.bytes()
    }

    /// Appends commands that the node has not got, up to a count, and returns their number. They share one confirmation of the earlier replies.
    pub(crate) fn send_to_node(&mut self, count_max: usize, to_node: &mut Buffer) -> usize {
        let (confirmed, mut count) = (self.first_unconfirmed(), 0);
        for (Command { request, kind, .. }, sent) in self.dialogue.queue.take_for_node(count_max) {
            if kind.needs_confirmation() {
                self.generation.confirm(confirmed, sent.period, to_node);
            }
            to_node.push(if matches!(kind, Kind::Xread) { self.reading.continued(request) } else { request });
            count += 1;
        }
        count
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

    /// Passes on a message of which only the head is in the input, unless it is a copy. `pass_on` appends its payload.
    pub(crate) fn long_message(
        &mut self,
        head: &Numbered<'_>,
        now: Instant,
        output: &mut Buffer,
        pass_on: impl FnMut(&mut Buffer),
    ) -> Result<bool, CloseReason> {
        let to = &mut ToClient { output, bytes_max: self.bytes_max, push: self.push_byte() };
        self.arrivals.take_numbered(head, now, to, pass_on)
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
    pub(crate) fn notice(&mut self, push: &[u8], output: &mut Buffer, events: &mut Vec<Event>) -> Option<()> {
        let mut fields = Fields(push);
        match fields.aggregate().and(fields.bulk())? {
            b"carillon-position" => self.arrivals.seen.take(fields),
            b"carillon-after-gap" => {
                self.arrivals.after_gap = Some(self.arrivals.seen.replaced_by(fields)?);
                Some(())
            }
            b"carillon-reading" => {
                let ids: Vec<_> = std::iter::from_fn(|| fields.bulk()).collect();
                self.reading.note_waiting(self.dialogue.queue.awaited()?, &ids)
            }
            b"carillon-script" => fields.bulk().map(|text| self.scripts.note(text)),
            b"carillon-rights" => {
                events.push(Event::Rights(fields.0.to_vec()));
                Some(())
            }
            verb if verb.ends_with(b"message") => None,
            verb if verb.ends_with(b"subscribe") => {
                self.confirm(push, fields.bulk(), !verb.ends_with(b"unsubscribe"), output, events)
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
        events: &mut Vec<Event>,
    ) -> Option<()> {
        let Command { kind: Kind::Subscriptions(kind, names), came, .. } = *self.dialogue.awaited()? else {
            return None;
        };
        let changed = name.and_then(|name| self.subscriptions.set(kind, name, is_subscribed));
        if let Some(joins) = self.joins.as_mut().filter(|_| is_subscribed) {
            joins.extend(changed.clone().zip(came));
        }
        events.extend(changed.map(if is_subscribed { Event::Subscribed } else { Event::Unsubscribed }));
        let (by_node, to_client) = (self.confirmed.0 + 1, self.confirmed.1);
        // After a move, the node confirms all names of the command again.
        if by_node > to_client || names == 0 {
            self.forward_push(push, output);
        }
        self.confirmed = (by_node, by_node.max(to_client));
        if by_node == names || names == 0 && self.subscriptions.of_kind(kind).is_empty() {
            self.reply(b"", output, events)?;
        }
        Some(())
    }

    /// Processes a reply, or only the header of one whose elements must follow one by one. Returns that length; `None` if no command waits.
    pub(crate) fn reply(
        &mut self,
        reply: &[u8],
        output: &mut Buffer,
        events: &mut Vec<Event>,
    ) -> Option<usize> {
        let command = self.dialogue.take_awaited()?;
        let len = self.answer(command, reply, output, events);
        self.answer_own(output);
        Some(len)
    }

    /// Answers the first commands if they need no node. Returns whether there were any.
    pub fn answer_own(&mut self, output: &mut Buffer) -> bool {
        self.dialogue.answer_own(&mut self.replies, output)
    }

    /// Changes the state as the node has. Returns how much of the node's reply is done.
    fn answer(
        &mut self,
        command: Command,
        of_node: &[u8],
        output: &mut Buffer,
        events: &mut Vec<Event>,
    ) -> usize {
        self.confirmed = (0, 0);
        if command.is_hidden {
            events.push(Event::HiddenReply(of_node.to_vec()));
            return of_node.len();
        }
        let error = command.instead.as_deref().unwrap_or(of_node).strip_prefix(b"-");
        if matches!(command.kind, Kind::HiddenSelect) {
            if error.is_some() {
                events.push(Event::NotSelected(of_node.to_vec()));
            } else {
                self.identity.database = command.args().nth(1).map(<[u8]>::to_vec);
                self.reading = Reading::default();
            }
            return of_node.len();
        }
        if error.is_some_and(|text| text.starts_with(UNKNOWN_OUTCOME.as_bytes())) {
            events.push(Event::UnknownOutcome);
        }
        // Also after an error: a script that fails is loaded.
        if let Some(text) = command.script().filter(|_| !error.is_some_and(|text| text.starts_with(b"NO"))) {
            self.scripts.note(text);
        }
        let (len, effect) = self.dialogue.answer(command, of_node, &mut self.replies, output);
        match effect {
            Some(Kind::Xread) => self.reading.note_read(of_node),
            Some(Kind::Identity(part)) => {
                if part.database.is_some() {
                    self.reading = Reading::default();
                }
                self.identity.apply(*part);
                events.push(Event::NewIdentity);
            }
            Some(Kind::Reset) => {
                let names = std::mem::take(&mut self.subscriptions).names();
                events.extend(names.into_iter().map(Event::Unsubscribed).chain([Event::Reset]));
                (self.identity, self.reading) = Default::default();
            }
            _ => {}
        }
        len
    }

    /// The number of the command because of which the node may have closed the connection.
    pub(crate) fn suspect(&self) -> Option<u64> {
        Some(self.dialogue.awaited().filter(|command| !command.is("PING"))?.sent?.number)
    }

    /// That command gets an error instead of another attempt.
    pub(crate) fn drop_suspect(&mut self, output: &mut Buffer, events: &mut Vec<Event>) {
        if let Some(command) = self.dialogue.take_first() {
            self.answer(command, &unknown_outcome(), output, events);
        }
    }

    /// A node has answered. If it has no period, it cannot know which commands have run, so only pub/sub is repeated.
    pub(crate) fn arrive(&mut self, period: Option<u64>) {
        self.generation.arrive(period.is_some());
        self.dialogue.queue.period = period.unwrap_or(0);
        if period.is_none() {
            self.dialogue.queue.rewind(|command| {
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
        if !self.dialogue.can_move() {
            return Err(CloseReason::Gap);
        }
        self.reading.note_moved();
        self.joins = None;
        if self.subscriptions.is_empty() {
            // The next node does not check the position then, and may have another history.
            self.arrivals.seen = Seen::default();
        }
        (self.confirmed.0, self.journey) = (0, Journey::Moved);
        if self.dialogue.queue.sent().any(|command| matches!(command.kind, Kind::Shutdown)) {
            // A repeated SHUTDOWN would stop one node after the other.
            return Err(CloseReason::ClosedByNode);
        }
        if !is_certain {
            self.dialogue.queue.doubt();
        }
        self.dialogue.queue.rewind(|_| {});
        Ok(())
    }

    /// The client is about to be disconnected. It gets the errors that it can get in order, so that it does not repeat these commands.
    pub fn give_up(&mut self, output: &mut Buffer) -> Vec<Event> {
        let mut events = Vec::new();
        if self.leave_node(false).is_err() {
            return events;
        }
        loop {
            let first_new = self.dialogue.queue.first_new();
            let has_queued_change = self
                .dialogue
                .transaction()
                .map(|open| open.commands().any(|queued| queued.kind.may_change_keys()));
            let is_change = |kind: &Kind| match has_queued_change {
                Some(has_change) => matches!(kind, Kind::Exec) && has_change,
                None => kind.may_change_keys(),
            };
            let gets_reply = |command: &Command| {
                command.instead.is_some()
                    || is_change(&command.kind) && command.sent.is_some_and(|sent| sent.number < first_new)
            };
            let Some(command) = self.dialogue.queue.pop_if(gets_reply) else { return events };
            self.answer(command, &unknown_outcome(), output, &mut events);
        }
    }
}

fn extension(name: &str, numbers: &[u64], flag: Option<&str>) -> Vec<u8> {
    let words = ["CARILLON", name].map(str::to_owned).into_iter().chain(numbers.iter().map(u64::to_string));
    encode(&words.chain(flag.map(str::to_owned)).collect::<Vec<_>>())
}

fn unknown_outcome() -> Vec<u8> {
    format!("-{UNKNOWN_OUTCOME}\r\n").into()
}
