//! Turns the input of a client into commands.

use std::{sync::Arc, task::Poll, time::Duration};

use carillon_proto::{
    command::{self, CommandId, CommandSpec},
    incident::{Detour, Incident},
    oversized::{self, Substitute},
    resp::{Encoder, Fields, Protocol, ProtocolError, RequestDecoder},
};
use carillon_session::{CloseReason, Command, Kind, Session, Subscriptions, encode, shown};
use tokio::time::Instant;

use super::{
    route::{Route, objection},
    router::{Place, Router},
    tap::Tap,
};
use crate::{Sidecar, hints::is_of_socket_io, node_keys::NodeKeys, pod::Pod};

/// Carillon's own clients then work as with a Redis.
pub(crate) const UNKNOWN_CARILLON: &[u8] =
    b"-ERR unknown command 'carillon': the sidecar resumes for its clients\r\n";

/// How far the sidecar looks for the first command of a transaction. Each new piece of input repeats that search.
const LOOKAHEAD_BYTES_MAX: usize = 64 * 1024;

/// A library restores its subscriptions in several commands, which must resume together. They arrive within this time.
const RESUBSCRIBE_TIME: Duration = Duration::from_millis(50);

/// If they are still incomplete then, the sidecar waits for up to this long.
const RESUBSCRIBE_TIME_MAX: Duration = Duration::from_secs(1);

/// How far a client is with its first subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstNames {
    None,
    /// Its first SUBSCRIBE waits until the pod has the bookmarks that the nodes keep for it.
    AwaitBookmarks,
    HaveBookmarks,
    /// The sidecar has looked for a bookmark at this time.
    Began(Instant),
}

/// The side of a session that faces its client.
#[derive(Debug)]
pub(super) struct Requests {
    decoder: RequestDecoder,
    argument_bytes_max: usize,
    /// A command that waits for the replies of the other server. That keeps the order of effects, not only that of replies.
    next: Option<(Command, Route)>,
    /// The server of the transaction in which the commands so far end, whether they have replies or not.
    transaction: Option<Place>,
    /// The commands so far end after WATCH, so the next transaction belongs to the Redis.
    is_watching: bool,
    pod: Arc<Pod>,
    pub(super) first_names: FirstNames,
    /// Until then its first SUBSCRIBE waits for further ones, because it may have a [bookmark](crate::bookmarks).
    pub(super) held_until: Option<Instant>,
    /// No command follows, for this reason.
    pub(super) end: Option<CloseReason>,
}

impl Requests {
    /// For a client of this pod, with this limit for an argument.
    pub(super) fn new(pod: Arc<Pod>, argument_bytes_max: usize) -> Self {
        let decoder = RequestDecoder::new(argument_bytes_max);
        Self {
            decoder,
            argument_bytes_max,
            next: None,
            transaction: None,
            is_watching: false,
            pod,
            first_names: FirstNames::None,
            held_until: None,
            end: None,
        }
    }

    /// Whether it has processed all complete requests.
    pub(super) fn needs_input(&self) -> bool {
        self.next.is_none()
    }

    /// Whether the requests so far are complete, and need no further one.
    pub(super) fn is_between_commands(&self) -> bool {
        self.needs_input() && self.transaction.is_none() && !self.is_watching && !self.decoder.is_skipping()
    }

    pub(super) fn held_bytes(&mut self) -> usize {
        self.decoder.bytes() + self.next.as_ref().map_or(0, |(command, _)| command.bytes())
    }

    /// Passes commands to the router while it has room. Returns the number of processed bytes.
    pub(super) fn read(
        &mut self,
        input: &[u8],
        sidecar: &Sidecar,
        router: &mut Router,
        session: &mut Session,
        mut tap: Option<&mut Tap>,
        now: Instant,
    ) -> usize {
        let mut used = 0;
        while self.prepare_subscription(&input[used..], sidecar, router, session, tap.as_deref_mut(), now)
            && self.pass_on(sidecar, router, session)
        {
            if self.end.is_some() {
                return input.len();
            }
            match self.decode(&input[used..], sidecar, router, session, now) {
                Ok(0) if self.next.is_none() => break,
                Ok(len) => used += len,
                Err(error) => {
                    self.next = Some((Command::answered(encoded(&format!("ERR {error}"))), Route::Nodes));
                    self.end = Some(CloseReason::ProtocolError);
                }
            }
        }
        used
    }

    fn decode(
        &mut self,
        input: &[u8],
        sidecar: &Sidecar,
        router: &Router,
        session: &Session,
        now: Instant,
    ) -> Result<usize, ProtocolError> {
        let Some((request, len)) = self.decoder.decode(input)? else {
            return self.skip(input, sidecar, session);
        };
        if request.is_empty() {
            return Ok(len);
        }
        if request.is(0, "POST") || request.is(0, "HOST:") {
            // A web page can make a browser send commands to a local port, in the body of a request.
            self.end = Some(CloseReason::ProtocolError);
            return Ok(len);
        }
        let (mut command, spec) = Command::of(request);
        command.came = Some(now);
        let (has_redis, is_in_transaction) = (sidecar.redis.is_some(), self.transaction.is_some());
        let claim = match &sidecar.node_keys {
            Some(keys) if has_redis && matches!(command.kind, Kind::Multi) && !self.is_watching => {
                let Some(is_claimed) = claims_next(keys, &input[len..]) else { return Ok(0) };
                Ok(is_claimed)
            }
            Some(keys) if has_redis => keys.claim(spec, request),
            _ => Ok(false),
        };
        let route = match claim {
            Ok(true) => Route::NodeKeys,
            _ if has_redis => Route::of(spec, request),
            _ => Route::Nodes,
        };
        match spec {
            None if !has_redis => sidecar.hints.note_unknown(request.arg(0)),
            _ if route == Route::Redis
                && ["EVAL", "EVALSHA", "FCALL"].iter().any(|name| request.is(0, name)) =>
            {
                sidecar.note_detour(Detour::Scripts, self.pod.ip);
            }
            Some(spec)
                if route == Route::Redis
                    && spec.id == CommandId::Xadd
                    && sidecar.hints.note_entry(request) =>
            {
                sidecar.note(Incident::StreamsAtRedis, self.pod.ip, session.identity.name());
            }
            Some(spec)
                if router.uses_redis() && spec.publishes() && request.get(1).is_some_and(is_of_socket_io) =>
            {
                sidecar.note(Incident::SharedPublisher, self.pod.ip, session.identity.name());
            }
            _ => {}
        }
        if request.is(0, "QUIT") {
            (command, self.end) = (Command::answered("+OK\r\n"), Some(CloseReason::ClientClosed));
        } else if request.is(0, "CARILLON") {
            command = refused(UNKNOWN_CARILLON.into(), is_in_transaction);
        } else if has_redis
            && let Some(text) =
                claim.err().or_else(|| objection(request, &command.kind, route, self.transaction))
        {
            command = refused(encoded(text), is_in_transaction);
        } else if has_redis && request.is(0, "AUTH") && request.len() == 2 {
            // Nodes without a password accept only this form. The password may be that of the Redis.
            command.request = encode(&[&b"AUTH"[..], b"default", request.arg(1)]);
        }
        self.next = Some((command, route));
        Ok(len)
    }

    /// Answers a request with an argument above the limit as a node does, and skips it.
    fn skip(&mut self, input: &[u8], sidecar: &Sidecar, session: &Session) -> Result<usize, ProtocolError> {
        if let Some((begun, bytes)) = self.decoder.oversized(input) {
            let bytes_max = self.argument_bytes_max;
            let spec = begun.get(0).and_then(command::find);
            // Other commands can have a password there.
            let name =
                begun.get(1).filter(|_| spec.is_some_and(|spec| spec.publishes() || spec.changes_keys()));
            tracing::warn!(
                command = begun.get(0).and_then(command::name_in_redis),
                name = name.map(shown),
                bytes,
                bytes_max,
                "dropped an argument that is too long; raise --payload-bytes-max"
            );
            let is_at_nodes = sidecar.redis.is_none()
                || sidecar.node_keys.as_ref().zip(name).is_some_and(|(keys, key)| keys.contains(key));
            let command = match Substitute::of(begun, bytes).filter(|_| self.transaction.is_none()) {
                Some(notice @ Substitute::Notice(_)) => Command::of(notice.request().as_request()).0,
                Some(removal) if is_at_nodes => Command::of(removal.request().as_request()).0,
                _ => {
                    if spec.is_some_and(CommandSpec::changes_keys) {
                        sidecar.note(Incident::LongArgument, self.pod.ip, session.identity.name());
                    }
                    refused(encoded(&oversized::error(bytes, bytes_max)), self.transaction.is_some())
                }
            };
            self.next = Some((command, Route::NodeKeys));
        }
        if self.decoder.is_skipping() { self.decoder.skip(input) } else { Ok(0) }
    }

    /// Asks the Redis for new names, and lets the first ones continue where a client with them was closed. Returns false if the next
    /// command must wait for that.
    fn prepare_subscription(
        &mut self,
        rest: &[u8],
        sidecar: &Sidecar,
        router: &Router,
        session: &mut Session,
        tap: Option<&mut Tap>,
        now: Instant,
    ) -> bool {
        let Some((command, _)) = self.next.as_mut().filter(|(command, _)| command.subscribes()) else {
            return true;
        };
        let began = match self.first_names {
            FirstNames::None | FirstNames::AwaitBookmarks if self.transaction.is_none() => {
                self.first_names = FirstNames::AwaitBookmarks;
                session.need_node();
                return false;
            }
            FirstNames::Began(at) => at,
            _ => {
                let may_fit =
                    self.transaction.is_none() && self.pod.bookmarks.may_fit(|| names_of(command, &[]));
                self.held_until = may_fit.then(|| now + RESUBSCRIBE_TIME);
                now
            }
        };
        self.first_names = FirstNames::Began(began);
        if let Some(until) = &mut self.held_until {
            if now < *until || !router.is_answered(session) {
                return false;
            }
            if now < began + RESUBSCRIBE_TIME_MAX && self.pod.bookmarks.lacks_names(&names_of(command, rest))
            {
                *until = now + RESUBSCRIBE_TIME;
                return false;
            }
        }
        if let Some(tap) = tap {
            let Poll::Ready(denial) =
                ask_redis(tap, (command, rest), self.held_until.is_some(), router, session)
            else {
                return false;
            };
            if let Some(error) = denial {
                sidecar.note(Incident::RedisDenied, self.pod.ip, session.identity.name());
                (*command, self.held_until) = (Command::answered(error), None);
            }
        }
        if self.held_until.take().is_some()
            && let Some(position) = self.pod.bookmarks.take(&session.identity, &names_of(command, rest))
        {
            session.inherit(position);
        }
        true
    }

    /// Returns false if the next command must wait.
    fn pass_on(&mut self, sidecar: &Sidecar, router: &mut Router, session: &mut Session) -> bool {
        let Some((mut command, route)) = self.next.take() else { return true };
        let Some(place) =
            router.place((&mut command, route), self.transaction, sidecar.redis.as_deref(), session)
        else {
            self.next = Some((command, route));
            return false;
        };
        let transaction = self.transaction;
        match command.kind {
            Kind::Multi => {
                // Otherwise the client is subscribed, and the node rejects MULTI.
                self.transaction =
                    self.transaction.or((route != Route::Redis || place == Place::Redis).then_some(place));
            }
            Kind::Watch => self.is_watching = true,
            Kind::Unwatch => self.is_watching = false,
            Kind::Exec | Kind::Discard | Kind::Reset => (self.transaction, self.is_watching) = (None, false),
            Kind::Publish if place == Place::Redis => {
                let Some(rights) = router.rights() else {
                    self.next = Some((command, route));
                    return false;
                };
                if let Some(error) = rights.denial(&command) {
                    command = refused(encoded(&String::from_utf8_lossy(error)), true);
                }
            }
            _ => {}
        }
        router.push(command, place, transaction, session);
        true
    }
}

/// The error of the Redis for a command that subscribes, if it has one. One question covers the input behind it, too.
///
/// With `needs_all`, those commands must follow without a further wait.
fn ask_redis(
    tap: &mut Tap,
    (command, rest): (&Command, &[u8]),
    needs_all: bool,
    router: &Router,
    session: &mut Session,
) -> Poll<Option<Vec<u8>>> {
    let names = names_of(command, &[]);
    if !needs_all && tap.knows(&names) {
        return tap.admit(&names, &names);
    }
    // An earlier command can be a login.
    session.need_node();
    match router.is_logged_in(session).filter(|_| router.is_answered(session)) {
        None => Poll::Pending,
        // The node rejects the command.
        Some(false) => Poll::Ready(None),
        Some(true) => {
            let all = names_of(command, rest);
            tap.expect(&all);
            tap.admit(&names, &all)
        }
    }
}

/// The names to which a command and the input behind it subscribe.
fn names_of(first: &Command, mut rest: &[u8]) -> Subscriptions {
    let (mut names, mut decoder) = (Subscriptions::default(), RequestDecoder::new(usize::MAX));
    names.add_those_of(first);
    while let Ok(Some((request, len))) = decoder.decode(rest) {
        if !request.is_empty() {
            names.add_those_of(&Command::of(request).0);
        }
        rest = &rest[len..];
    }
    names
}

/// Whether the input after MULTI begins with a command about these keys; `None` while a part of it is missing.
fn claims_next(keys: &NodeKeys, input: &[u8]) -> Option<bool> {
    match RequestDecoder::new(usize::MAX).decode(input) {
        Ok(Some((request, _))) => {
            Some(keys.claim(request.get(0).and_then(command::find), request) == Ok(true))
        }
        Ok(None) if (1..LOOKAHEAD_BYTES_MAX).contains(&input.len()) => None,
        Ok(None) | Err(_) => {
            // A long value follows its key.
            let mut words = Fields(input);
            Some(words.aggregate().and(words.bulk()).and(words.bulk()).is_some_and(|key| keys.contains(key)))
        }
    }
}

/// A command that gets this error. In a transaction the server must reject something, too, so that EXEC fails.
fn refused(error: Vec<u8>, is_in_transaction: bool) -> Command {
    let mut command = Command::answered(error);
    if is_in_transaction {
        command.request = encode(&["ECHO"]);
    }
    command
}

pub(crate) fn encoded(error: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    Encoder::new(&mut reply, Protocol::Resp2).error(error);
    reply
}
