//! Turns the input of a client into commands, and decides where each runs.

use carillon_client::relay::{BRIDGE_CHANNEL, encode};
use carillon_proto::{
    command::{self, CommandSpec},
    limits::CHANGE_BYTES_MAX,
    resp::{Encoder, Protocol, ProtocolError, Request, RequestDecoder},
};

use super::{
    Place, Session,
    command::{Command, Kind, Route},
};
use crate::{CloseReason, link::shown};

/// Carillon's own clients then work as with a Redis.
pub(crate) const UNKNOWN_CARILLON: &[u8] =
    b"-ERR unknown command 'carillon': the sidecar resumes for its clients\r\n";

/// The side of a session that faces its client.
#[derive(Debug)]
pub struct Requests {
    decoder: RequestDecoder,
    argument_bytes_max: usize,
    /// A command that waits for the replies of the other server. That keeps the order of effects, not only that of replies.
    next: Option<(Command, Route)>,
    /// The commands so far end after MULTI, whether they have replies or not.
    is_in_transaction: bool,
    /// No command follows, for this reason.
    pub(crate) end: Option<CloseReason>,
}

impl Requests {
    /// With this limit for an argument.
    pub fn new(argument_bytes_max: usize) -> Self {
        let decoder = RequestDecoder::new(argument_bytes_max);
        Self { decoder, argument_bytes_max, next: None, is_in_transaction: false, end: None }
    }

    /// Whether it has processed all complete requests.
    pub(crate) fn needs_input(&self) -> bool {
        self.next.is_none()
    }

    pub(crate) fn held_bytes(&mut self) -> usize {
        self.decoder.bytes() + self.next.as_ref().map_or(0, |(command, _)| command.bytes())
    }

    /// Passes commands to the session while it has room. Returns the number of processed bytes.
    pub fn read(&mut self, input: &[u8], session: &mut Session) -> usize {
        let mut used = 0;
        while self.pass_on(session) {
            if self.end.is_some() {
                return input.len();
            }
            match self.decode(&input[used..], session.has_redis) {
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

    fn decode(&mut self, input: &[u8], has_redis: bool) -> Result<usize, ProtocolError> {
        let Some((request, len)) = self.decoder.decode(input)? else { return self.skip(input, has_redis) };
        if request.is_empty() {
            return Ok(len);
        }
        if request.is(0, "POST") || request.is(0, "HOST:") {
            // A web page can make a browser send commands to a local port, in the body of a request.
            self.end = Some(CloseReason::ProtocolError);
            return Ok(len);
        }
        let (mut command, route) = Command::of(request);
        if request.is(0, "QUIT") {
            (command, self.end) = (Command::answered("+OK\r\n"), Some(CloseReason::ClientClosed));
        } else if request.is(0, "CARILLON") {
            command = refused(UNKNOWN_CARILLON.into(), self.is_in_transaction);
        } else if has_redis && let Some(text) = objection(request, &command.kind, self.is_in_transaction) {
            command = refused(encoded(text), self.is_in_transaction);
        } else if has_redis && request.is(0, "AUTH") && request.len() == 2 {
            // Nodes without a password accept only this form. The password may be that of the Redis.
            command.request = encode(&[&b"AUTH"[..], b"default", request.arg(1)]);
        }
        self.next = Some((command, route));
        Ok(len)
    }

    /// Answers a request with an argument above the limit as a node does, and skips it.
    fn skip(&mut self, input: &[u8], has_redis: bool) -> Result<usize, ProtocolError> {
        if let Some((begun, bytes)) = self.decoder.oversized(input) {
            let bytes_max = self.argument_bytes_max;
            let spec = begun.get(0).and_then(command::find);
            // Other commands can have a password there.
            let name =
                begun.get(1).filter(|_| spec.is_some_and(|spec| spec.publishes() || spec.writes_value));
            tracing::warn!(
                command = begun.get(0).map(shown),
                name = name.map(shown),
                bytes,
                bytes_max,
                "dropped an argument that is too long; raise --payload-bytes-max"
            );
            let spec = spec.filter(|_| !self.is_in_transaction);
            let command = if spec.is_some_and(CommandSpec::publishes) {
                Command::answered(":0\r\n")
            } else if !has_redis && spec.is_some_and(|spec| spec.writes_value) {
                with_evicted_value(begun)
            } else {
                let text = format!(
                    "ERR argument of {bytes} bytes, above the limit of {bytes_max} (payload-bytes-max)"
                );
                refused(encoded(&text), self.is_in_transaction)
            };
            self.next = Some((command, Route::Nodes));
        }
        if self.decoder.is_skipping() { self.decoder.skip(input) } else { Ok(0) }
    }

    /// Returns false if the next command must wait.
    fn pass_on(&mut self, session: &mut Session) -> bool {
        let Some((mut command, route)) = self.next.take() else { return true };
        let Some(place) = self.place(&mut command, route, session).filter(|place| session.has_room(*place))
        else {
            self.next = Some((command, route));
            return false;
        };
        match command.kind {
            Kind::Multi => self.is_in_transaction = !session.has_redis || place == Place::Redis,
            Kind::Exec | Kind::Discard | Kind::Reset => self.is_in_transaction = false,
            Kind::Publish if place == Place::Redis => command.kind = Kind::Plain,
            _ => {}
        }
        session.push(command, place);
        true
    }

    /// Where a command runs; `None` while that depends on a reply of a node.
    fn place(&self, command: &mut Command, route: Route, session: &mut Session) -> Option<Place> {
        if command.request.is_empty() {
            return Some(session.place);
        }
        session.needs_node = true;
        let place = match route {
            _ if !session.has_redis || matches!(command.kind, Kind::Reset) => return Some(Place::Nodes),
            _ if self.is_in_transaction => return Some(Place::Redis),
            Route::Nodes => return Some(Place::Nodes),
            Route::Ping if !session.uses_redis => return Some(Place::Nodes),
            Route::Handshake if !session.uses_redis => Place::Either,
            _ => Place::Redis,
        };
        if session.waits_for(Place::Nodes) {
            return None;
        }
        if !session.subscriptions.is_empty() && !session.identity.is_resp3() {
            // Only the node knows that the client may send nothing else now.
            return Some(Place::Nodes);
        }
        if session.identity.login.is_none() && session.needs_login? {
            // The sidecar may have a password for the Redis.
            *command = Command::answered("-NOAUTH Authentication required.\r\n");
            return Some(session.place);
        }
        Some(place)
    }
}

/// Why a command cannot run with two servers behind one address.
fn objection(request: Request<'_>, kind: &Kind, is_in_transaction: bool) -> Option<&'static str> {
    const IN_TRANSACTION: &str =
        "ERR transactions run at the Redis of --keys-at; send this command before MULTI";
    match kind {
        Kind::Subscriptions(..) if is_in_transaction => Some(IN_TRANSACTION),
        Kind::Identity(part) if is_in_transaction && (part.login.is_some() || part.protocol.is_some()) => {
            Some(IN_TRANSACTION)
        }
        Kind::Subscriptions(..)
            if request.is(0, "SUBSCRIBE") && request.args(1).any(|name| name == BRIDGE_CHANNEL) =>
        {
            Some(
                "ERR behind a sidecar with --keys-at, a bridge would get its own messages; connect it to the servers",
            )
        }
        _ if request.is(0, "CLIENT")
            && request.is(1, "TRACKING")
            && (2..request.len()).any(|at| request.is(at, "REDIRECT")) =>
        {
            Some(
                "ERR REDIRECT does not reach a subscriber behind the sidecar; use CLIENT TRACKING with RESP3",
            )
        }
        _ => None,
    }
}

/// Completes a command with a value that every node evicts at once. It gets the usual reply: an error would end a Socket.IO server.
fn with_evicted_value(begun: Request<'_>) -> Command {
    let value = vec![0; CHANGE_BYTES_MAX + 1];
    let args: Vec<_> = begun.args(0).chain([&value[..]]).collect();
    Command::new(encode(&args), Kind::Change)
}

/// A command that gets this error. In a transaction the server must reject something, too, so that EXEC fails.
fn refused(error: Vec<u8>, is_in_transaction: bool) -> Command {
    let request = if is_in_transaction { encode(&["ECHO"]) } else { Vec::new() };
    Command { request, ..Command::answered(error) }
}

fn encoded(error: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    Encoder::new(&mut reply, Protocol::Resp2).error(error);
    reply
}
