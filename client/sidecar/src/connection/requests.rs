//! Turns the input of a client into commands.

use carillon_proto::{
    command::{self, CommandSpec},
    limits::CHANGE_BYTES_MAX,
    resp::{Encoder, Protocol, ProtocolError, Request, RequestDecoder},
};
use carillon_session::{CloseReason, Command, Kind, Place, Session, encode, shown};

use super::router::{Route, objection};

/// Carillon's own clients then work as with a Redis.
pub(crate) const UNKNOWN_CARILLON: &[u8] =
    b"-ERR unknown command 'carillon': the sidecar resumes for its clients\r\n";

/// The side of a session that faces its client.
#[derive(Debug)]
pub(super) struct Requests {
    decoder: RequestDecoder,
    argument_bytes_max: usize,
    /// A command that waits for the replies of the other server. That keeps the order of effects, not only that of replies.
    next: Option<(Command, Route)>,
    /// The commands so far end after MULTI, whether they have replies or not.
    is_in_transaction: bool,
    /// No command follows, for this reason.
    pub(super) end: Option<CloseReason>,
}

impl Requests {
    /// With this limit for an argument.
    pub(super) fn new(argument_bytes_max: usize) -> Self {
        let decoder = RequestDecoder::new(argument_bytes_max);
        Self { decoder, argument_bytes_max, next: None, is_in_transaction: false, end: None }
    }

    /// Whether it has processed all complete requests.
    pub(super) fn needs_input(&self) -> bool {
        self.next.is_none()
    }

    pub(super) fn held_bytes(&mut self) -> usize {
        self.decoder.bytes() + self.next.as_ref().map_or(0, |(command, _)| command.bytes())
    }

    /// Passes commands to the session while it has room. Returns the number of processed bytes.
    pub(super) fn read(&mut self, input: &[u8], session: &mut Session) -> usize {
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
        let (mut command, spec) = Command::of(request);
        let route = if has_redis { Route::of(spec, request) } else { Route::Nodes };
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
        let Some(place) = route
            .place(&mut command, self.is_in_transaction, session)
            .filter(|place| session.has_room(*place))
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
}

/// Completes a command with a value that every node evicts at once. It gets the usual reply: an error would end a Socket.IO server.
fn with_evicted_value(begun: Request<'_>) -> Command {
    let value = vec![0; CHANGE_BYTES_MAX + 1];
    let args: Vec<_> = begun.args(0).chain([&value[..]]).collect();
    Command::new(encode(&args), Kind::Change)
}

/// A command that gets this error. In a transaction the server must reject something, too, so that EXEC fails.
fn refused(error: Vec<u8>, is_in_transaction: bool) -> Command {
    let mut command = Command::answered(error);
    if is_in_transaction {
        command.request = encode(&["ECHO"]);
    }
    command
}

fn encoded(error: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    Encoder::new(&mut reply, Protocol::Resp2).error(error);
    reply
}
