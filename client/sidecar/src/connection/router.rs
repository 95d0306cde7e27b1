//! Stands in front of a session, and takes out the commands for the Redis of `--keys-at`. The session sees only those for the nodes.
//!
//! All commands without a reply are at one server, so the replies need no sorting.

use std::task::Poll;

use carillon_proto::resp::Fields;
use carillon_session::{Buffer, Command, Dialogue, Event, Kind, Session};

use super::{
    commit::{Commit, take_value},
    rights::Rights,
    route::Route,
};
use crate::redis::Redis;

const OK: &[u8] = b"+OK\r\n";

/// Where commands run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Place {
    #[default]
    Nodes,
    /// At the Redis, where nothing is repeated.
    Redis,
    /// At the Redis if it answers soon, otherwise at a node.
    Either,
}

/// The client's database at the nodes. It follows that at the Redis only when the client uses a key there, because a Redis may have more.
#[derive(Debug, Default)]
enum NodeDatabase {
    /// The identity of the session has it. SELECT and RESET lead to `Changing`.
    #[default]
    Known,
    /// Known again when the session has all replies, unless the node rejects the SELECT.
    Changing,
    /// The next command about such a key gets this error. That leads to `Known`, and so does the client's next SELECT.
    Rejected(Vec<u8>),
}

#[derive(Debug, Default)]
pub(super) struct Router {
    /// Of the last command, and so of all without a reply.
    place: Place,
    /// The client has sent a command that only the Redis can run, and shares its failures.
    uses_redis: bool,
    at_redis: Dialogue,
    commit: Commit,
    /// The argument of the client's last SELECT, which went to the Redis.
    database: Option<Vec<u8>>,
    node_database: NodeDatabase,
    /// Whether the nodes ask for a password; `None` before one has answered.
    pub(super) needs_login: Option<bool>,
    /// `None` before a node has restored the session.
    rights: Option<Rights>,
}

impl Router {
    /// Where a command runs; `None` while it must wait for a reply. `transaction` is the place of the one that it belongs to.
    pub(super) fn place(
        &mut self,
        (command, route): (&mut Command, Route),
        transaction: Option<Place>,
        redis: Option<&Redis>,
        session: &mut Session,
    ) -> Option<Place> {
        if self.commit.is_running() {
            return None;
        }
        let place = if command.request.is_empty() {
            self.place
        } else {
            session.need_node();
            match redis.filter(|_| !matches!(command.kind, Kind::Reset)) {
                Some(redis) => transaction.or_else(|| self.choose(command, route, redis, session))?,
                None => Place::Nodes,
            }
        };
        let has_room = place == self.place && session.has_room() && self.at_redis.has_room();
        (has_room || self.is_answered(session)).then_some(place)
    }

    fn choose(
        &mut self,
        command: &mut Command,
        route: Route,
        redis: &Redis,
        session: &mut Session,
    ) -> Option<Place> {
        let place = match route {
            Route::Nodes if command.subscribes() && session.subscriptions.is_empty() => {
                // Only the doctor needs a subscriber's database, so the node may refuse it. The command does not wait for that reply,
                // because it must follow its bookmark at once.
                self.select_at_node(redis, session);
                return Some(Place::Nodes);
            }
            Route::Nodes => return Some(Place::Nodes),
            Route::NodeKeys => match self.select_at_node(redis, session)? {
                // After an error, its commands would run one by one. At the Redis, these keys abort it.
                Err(_) if matches!(command.kind, Kind::Multi) => Place::Redis,
                selected => return Some(at_nodes_unless(selected.err(), command)),
            },
            Route::Hello => {
                let Poll::Ready(error) = redis.hello_error() else { return None };
                let wants_resp3 = matches!(&command.kind, Kind::Identity(part) if part.is_resp3());
                let error = error.filter(|error| wants_resp3 || !error.starts_with(b"-NOPROTO"));
                return Some(at_nodes_unless(error, command));
            }
            Route::Ping if !self.uses_redis => return Some(Place::Nodes),
            Route::Handshake if !self.uses_redis => Place::Either,
            _ => Place::Redis,
        };
        if !session.is_answered() {
            return None;
        }
        if !session.subscriptions.is_empty() && !session.identity.is_resp3() {
            // Only the node knows that the client may send nothing else now.
            return Some(Place::Nodes);
        }
        if !self.is_logged_in(session)? {
            // The sidecar may have a password for the Redis.
            *command = Command::answered("-NOAUTH Authentication required.\r\n");
            return Some(self.place);
        }
        Some(place)
    }

    /// Whether the nodes have accepted the client; `None` before one has answered. The session must have all replies.
    pub(super) fn is_logged_in(&self, session: &Session) -> Option<bool> {
        Some(session.identity.login.is_some() || !self.needs_login?)
    }

    /// Gives the node the database that the client has at the Redis. Returns `None` until that is done, or the node's error.
    fn select_at_node(&mut self, redis: &Redis, session: &mut Session) -> Option<Result<(), Vec<u8>>> {
        let is_changing = matches!(self.node_database, NodeDatabase::Changing) && !session.is_answered();
        if is_changing || !self.at_redis.is_answered() {
            return None;
        }
        if let NodeDatabase::Rejected(error) = std::mem::take(&mut self.node_database) {
            return Some(Err(error));
        }
        let wanted = self.database(redis).unwrap_or(b"0");
        if session.identity.database.as_deref().unwrap_or(b"0") == wanted {
            return Some(Ok(()));
        }
        session.select(wanted);
        (self.node_database, self.place) = (NodeDatabase::Changing, Place::Nodes);
        None
    }

    /// Adds a command at the place that [`place`](Self::place) has returned for the same `transaction`.
    pub(super) fn push(
        &mut self,
        command: Command,
        place: Place,
        transaction: Option<Place>,
        session: &mut Session,
    ) {
        let command = if transaction == Some(Place::Redis) { self.commit.queue(command) } else { command };
        if matches!(command.kind, Kind::Reset) {
            self.node_database = NodeDatabase::Changing;
        }
        self.uses_redis |= place == Place::Redis;
        self.place = place;
        if place == Place::Nodes {
            session.push(command);
        } else {
            self.at_redis.push(command);
        }
        debug_assert!(session.is_answered() || self.at_redis.is_answered(), "only one server owes replies");
    }

    /// Follows what has happened at the nodes.
    pub(super) fn note(&mut self, event: Event, output: &mut Buffer) {
        match event {
            Event::HiddenReply(count) => self.commit.count(count, output),
            Event::Restored => _ = self.rights.get_or_insert_default(),
            Event::Rights(rights) => self.rights = Some(Rights::new(rights)),
            Event::NotSelected(error) => self.node_database = NodeDatabase::Rejected(error),
            Event::Reset => {
                debug_assert!(
                    self.at_redis.is_answered(),
                    "commands for the Redis wait for the reply to RESET"
                );
                (self.at_redis, self.database, self.uses_redis) = Default::default();
            }
            _ => {}
        }
    }

    /// Whether all commands have their replies, at both servers.
    pub(super) fn is_answered(&self, session: &Session) -> bool {
        session.is_answered() && self.at_redis.is_answered()
    }

    /// Whether commands for the Redis have no reply, and are of this place.
    pub(super) fn waits_for(&self, place: Place) -> bool {
        self.place == place && !self.at_redis.is_answered()
    }

    /// Whether the Redis may commit a transaction with messages, or has done so.
    pub(super) fn is_committing(&self) -> bool {
        self.commit.is_running()
    }

    /// Whether the Redis has committed a transaction whose messages have no reply. Nothing that happens at the Redis may stop them.
    pub(super) fn is_publishing(&self) -> bool {
        self.commit.is_publishing()
    }

    pub(super) fn uses_redis(&self) -> bool {
        self.uses_redis
    }

    pub(super) fn at_redis(&self) -> &Dialogue {
        &self.at_redis
    }

    pub(super) fn rights(&self) -> Option<&Rights> {
        self.rights.as_ref()
    }

    /// Whether the nodes have asked the client for a password. Only then may it use the sidecar's login at the Redis.
    pub(super) fn is_checked(&self) -> bool {
        self.needs_login == Some(true)
    }

    /// The client's database at the Redis, unless it is the server's default.
    pub(super) fn database<'a>(&'a self, redis: &'a Redis) -> Option<&'a [u8]> {
        self.database.as_deref().or(redis.address.database.as_deref().map(str::as_bytes))
    }

    /// Whether the Redis works on one of its blocking commands.
    pub(super) fn may_block(&self) -> bool {
        let name = self.at_redis.awaited().and_then(|command| command.args().next()).unwrap_or_default();
        let begins = |start: &str| {
            name.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start.as_bytes()))
        };
        ["BL", "BR", "BZ", "XREAD"].into_iter().any(begins)
    }

    /// Whether the client does pub/sub, and a command of the sidecar would run at the Redis at once.
    pub(super) fn is_busy_at_nodes(&self, session: &Session) -> bool {
        !self.at_redis.is_in_transaction()
            && (self.place == Place::Nodes
                || self.at_redis.is_answered() && !session.subscriptions.is_empty())
    }

    /// Appends the commands that the Redis has not got.
    pub(super) fn send_to_redis(&mut self, to_redis: &mut Buffer) {
        self.at_redis.send(to_redis);
    }

    /// Answers the first commands if they need no server. Returns whether there were any.
    pub(super) fn answer_own(&mut self, session: &mut Session, output: &mut Buffer) -> bool {
        match self.place {
            Place::Nodes => session.answer_own(output),
            Place::Redis | Place::Either => self.at_redis.answer_own(&mut session.replies, output),
        }
    }

    /// Processes a reply of the Redis. Returns how much of it is done; `None` if no command waits.
    pub(super) fn reply(
        &mut self,
        reply: &[u8],
        session: &mut Session,
        output: &mut Buffer,
    ) -> Option<usize> {
        let command = self.at_redis.take_awaited()?;
        let is_last = self.at_redis.is_answered() && matches!(command.kind, Kind::Exec);
        if is_last && self.commit.is_executing() {
            self.end_commit(command, reply, session, output);
            return Some(reply.len());
        }
        let len = self.answer(command, reply, session, output);
        self.answer_own(session, output);
        Some(len)
    }

    /// Processes the reply to the EXEC of a transaction with messages.
    fn end_commit(&mut self, exec: Command, reply: &[u8], session: &mut Session, output: &mut Buffer) {
        if Fields(reply).aggregate().is_none() {
            self.commit = Commit::default();
            self.answer(exec, reply, session, output);
            return;
        }
        let mut held = Buffer::default();
        let mut elements = &reply[self.answer(exec, reply, session, &mut held)..];
        while let Some(queued) = self.at_redis.take_awaited() {
            self.answer(queued, take_value(&mut elements), session, &mut held);
        }
        self.commit.publish(held, session);
        self.place = Place::Nodes;
    }

    fn answer(
        &mut self,
        command: Command,
        reply: &[u8],
        session: &mut Session,
        output: &mut Buffer,
    ) -> usize {
        let (len, effect) = self.at_redis.answer(command, reply, &mut session.replies, output);
        if let Some(Kind::Identity(mut part)) = effect {
            self.note_select(part.database.take());
            // A transaction can also name the client.
            session.identity.apply(*part);
        }
        len
    }

    fn note_select(&mut self, database: Option<Vec<u8>>) {
        if database.is_some() {
            (self.database, self.node_database) = (database, NodeDatabase::Known);
        }
    }

    /// The Redis does not answer the commands of [`Place::Either`]. `info` is the reply to INFO, if the Redis has ever given one.
    pub(super) fn divert_to_node(&mut self, info: Option<&[u8]>, session: &mut Session) {
        self.place = Place::Nodes;
        while let Some(command) = self.at_redis.take_first() {
            session.push(match (&command.kind, info) {
                // The command is SELECT. The Redis may have more databases than a node, and checks the number when the client uses it.
                (Kind::Identity(part), _) => {
                    self.note_select(part.database.clone());
                    Command::answered(OK)
                }
                (_, Some(info)) if command.is("INFO") => Command::answered(info),
                _ => command,
            });
        }
    }

    /// The commands of [`Place::Redis`], of which the Redis has got none, get this error. Returns whether a transaction stays open: its
    /// other commands must fail, too.
    pub(super) fn fail_at_redis(&mut self, error: &[u8], session: &mut Session, output: &mut Buffer) -> bool {
        while let Some(command) = self.at_redis.take_first() {
            // If these failed, later commands would run one by one, or in another database.
            let reply = match (&command.kind, self.at_redis.is_in_transaction()) {
                (Kind::Multi | Kind::Identity(_), false) | (Kind::Discard, true) => OK,
                _ => error,
            };
            self.answer(command, reply, session, output);
        }
        if !self.at_redis.is_in_transaction() {
            (self.uses_redis, self.place, self.commit) = (false, Place::Nodes, Commit::default());
        }
        self.at_redis.is_in_transaction()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.at_redis.held_bytes()
            + self.commit.held_bytes()
            + self.rights.as_ref().map_or(0, Rights::held_bytes)
    }
}

fn at_nodes_unless(error: Option<Vec<u8>>, command: &mut Command) -> Place {
    if let Some(error) = error {
        *command = Command::answered(error);
    }
    Place::Nodes
}
