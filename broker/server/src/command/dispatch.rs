//! Checks requests in Redis's order and calls their handlers.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use carillon_hub::{Seat, SubscriptionKind};
use carillon_keys::Reading;
use carillon_proto::{
    command::{self, CommandId, CommandSpec, Flags},
    position::Publication,
    resp::{OwnedRequest, Request},
};

use crate::{
    CloseReason, Shard, access,
    command::{
        arguments, handlers,
        precheck::{Objection, denial, objection},
        script::Wanted,
        unknown,
    },
    connection::{Connection, Deferred, DeferredReply},
    observe::monitor,
    resume::replay::Replay,
    shard::pause::Paused,
};

/// The result of a command for its connection.
pub(crate) enum Flow {
    /// The reply has been written, or will be.
    Continue,
    /// The reply needs other shards or nodes.
    Defer(Deferred),
    /// The reply has entries of streams, for which the client waits.
    Entries(Reading),
    /// The reply follows the missed messages.
    Replay(Replay),
    /// The reply follows the end of the script.
    Script(Wanted),
    /// The connection ends.
    Close(CloseReason),
}

impl Flow {
    /// Creates a deferred reply.
    pub(crate) fn defer<R: Into<DeferredReply>>(reply: impl Future<Output = R> + 'static) -> Self {
        Self::Defer(Box::pin(async move { reply.await.into() }))
    }
}

/// The arguments of a handler.
pub(crate) struct Call<'a> {
    pub(crate) shard: &'a std::rc::Rc<Shard>,
    pub(crate) connection: &'a std::rc::Rc<Connection>,
    pub(crate) request: Request<'a>,
    pub(crate) is_queued: bool,
    /// How the client numbers this publish.
    pub(crate) publication: Option<Publication>,
}

impl Call<'_> {
    pub(crate) fn reply(&self, write: impl FnOnce(&mut carillon_proto::resp::Encoder<'_>)) -> Flow {
        self.connection.reply(self.shard, write);
        Flow::Continue
    }

    pub(crate) fn reply_encoded(&self, reply: impl AsRef<[u8]>) -> Flow {
        self.shard.stats().count_reply(reply.as_ref());
        self.reply(|encoder| encoder.encoded(reply.as_ref()))
    }

    pub(crate) fn ok(&self) -> Flow {
        self.reply(|reply| reply.simple("OK"))
    }

    pub(crate) fn error(&self, text: impl AsRef<[u8]>) -> Flow {
        self.connection.reply_error(self.shard, text);
        Flow::Continue
    }

    pub(crate) fn arg(&self, index: usize) -> &[u8] {
        self.request.arg(index)
    }

    /// Whether the argument at `index` is `word`, in any case.
    pub(crate) fn is(&self, index: usize, word: &str) -> bool {
        self.request.get(index).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    }

    pub(crate) fn len(&self) -> usize {
        self.request.len()
    }
}

/// Runs, queues or rejects a request. `command` is the row for its first argument.
pub(crate) fn run<'a>(
    shard: &'a std::rc::Rc<Shard>,
    connection: &'a std::rc::Rc<Connection>,
    request: Request<'a>,
    command: Option<&'static CommandSpec>,
) -> Flow {
    let publication = connection.session.borrow_mut().number(command);
    let call = Call { shard, connection, request, is_queued: false, publication };
    done(connection, admit(&call, command))
}

/// Runs a queued request of EXEC.
pub(crate) fn run_queued<'a>(
    shard: &'a std::rc::Rc<Shard>,
    connection: &'a std::rc::Rc<Connection>,
    request: Request<'a>,
) -> Flow {
    let call = Call { shard, connection, request, is_queued: true, publication: None };
    // The request was found in the table when it was queued.
    let Ok(spec) = look_up(request) else { return Flow::Continue };
    // The user's rights may have changed since then.
    let flow = match denial(&call, spec) {
        Some(denied) => {
            access::note_denied(&call, spec, denied);
            call.error(denied.text_at_exec())
        }
        None => execute(&call, spec),
    };
    done(connection, flow)
}

/// Updates the session after a command. A deferred command is not done yet.
fn done(connection: &Connection, flow: Flow) -> Flow {
    if !matches!(flow, Flow::Defer(_) | Flow::Entries(_) | Flow::Replay(_) | Flow::Script(_)) {
        connection.session.borrow_mut().command_done();
    }
    flow
}

fn admit(call: &Call<'_>, command: Option<&'static CommandSpec>) -> Flow {
    if command.is_none() && (call.is(0, "post") || call.is(0, "host:")) {
        return Flow::Close(CloseReason::HttpRequest);
    }
    if command.is_some_and(|command| command.id == CommandId::Quit) {
        call.ok();
        return Flow::Close(CloseReason::Quit);
    }
    if call.connection.is_sentinel
        && let Some(flow) = handlers::run_on_sentinel_port(call)
    {
        return flow;
    }
    let spec = match resolve(command, call.request) {
        Ok(spec) => spec,
        Err((spec, text)) => {
            if spec.is_none() {
                unknown::note_asked_for(call);
            }
            return refuse(call, spec, &text);
        }
    };
    if let Some(objection) = objection(call, spec) {
        if let Objection::Denied(denied) = objection {
            access::note_denied(call, spec, denied);
        }
        let text = objection.text(&call.connection.session.borrow().user.name, spec);
        return refuse(call, Some(spec), text.as_bytes());
    }
    if let Some(text) = arguments::objection(call, spec) {
        return refuse(call, Some(spec), text.as_bytes());
    }
    let in_transaction = call.connection.session.borrow().transaction.is_some();
    let runs_at_once = matches!(
        spec.id,
        CommandId::Exec | CommandId::Discard | CommandId::Multi | CommandId::Watch | CommandId::Reset
    );
    if in_transaction && !runs_at_once {
        return queue(call);
    }
    execute(call, spec)
}

/// Whether the session and the rights of the user allow a command.
pub(crate) fn may_run(call: &Call<'_>) -> bool {
    command::find(call.arg(0)).is_some_and(|spec| objection(call, spec).is_none())
}

/// Why a request cannot run: the command, if it exists, and the error.
type NotRunnable = (Option<&'static CommandSpec>, Vec<u8>);

/// Whether CLIENT PAUSE delays a request. As in Redis, invalid requests are rejected at once.
pub(crate) fn is_held_back<'a>(
    shard: &'a std::rc::Rc<Shard>,
    connection: &'a std::rc::Rc<Connection>,
    request: Request<'a>,
    paused: Paused,
) -> bool {
    let call = Call { shard, connection, request, is_queued: false, publication: None };
    let Ok(spec) = look_up(request) else { return false };
    if objection(&call, spec).is_some() {
        return false;
    }
    let writes = |spec: &CommandSpec| {
        let may_publish = matches!(
            spec.id,
            CommandId::Publish | CommandId::Spublish | CommandId::Eval | CommandId::Evalsha
        );
        spec.flags.contains(Flags::WRITE) || may_publish
    };
    let has_queued_writes = || {
        let session = connection.session.borrow();
        let mut queued = session.transaction.iter().flat_map(|transaction| &transaction.queued);
        queued.any(|queued| look_up(queued.as_request()).is_ok_and(writes))
    };
    match paused {
        Paused::Nothing => false,
        Paused::Publishing => writes(spec) || spec.id == CommandId::Exec && has_queued_writes(),
        Paused::Everything => true,
    }
}

/// The command or subcommand of a request.
pub(crate) fn look_up(request: Request<'_>) -> Result<&'static CommandSpec, NotRunnable> {
    resolve(command::find(request.arg(0)), request)
}

fn resolve(
    command: Option<&'static CommandSpec>,
    request: Request<'_>,
) -> Result<&'static CommandSpec, NotRunnable> {
    let spec = command.ok_or_else(|| (None, missing_command(request)))?;
    let spec = match request.get(1) {
        Some(name) if !spec.subcommands.is_empty() => {
            spec.subcommand(name).ok_or_else(|| (None, unknown_subcommand(spec, name)))?
        }
        _ => spec,
    };
    if spec.accepts(request.len()) {
        Ok(spec)
    } else {
        let text = format!("ERR wrong number of arguments for '{}' command", spec.name);
        Err((Some(spec), text.into_bytes()))
    }
}

/// Characters of unknown names and arguments that an error repeats.
const REPEATED_MAX: usize = 128;

pub(crate) fn unknown_command(request: Request<'_>) -> Vec<u8> {
    let mut text = b"ERR unknown command '".to_vec();
    text.extend_from_slice(repeated(request.arg(0), REPEATED_MAX));
    text.extend_from_slice(b"', with args beginning with: ");
    let mut args = Vec::new();
    for arg in request.args(1) {
        if args.len() >= REPEATED_MAX {
            break;
        }
        let shown = repeated(arg, REPEATED_MAX - args.len());
        args.push(b'\'');
        args.extend_from_slice(shown);
        args.extend_from_slice(b"' ");
    }
    text.append(&mut args);
    text
}

/// Clients recognise Redis's error by its start. For a command that Redis has, an explanation follows.
fn missing_command(request: Request<'_>) -> Vec<u8> {
    let mut text = unknown_command(request);
    if command::is_absent(repeated(request.arg(0), REPEATED_MAX)) {
        text.extend_from_slice(b"(Carillon is a broker with strings and streams; docs/STREAMS.md says why)");
    }
    text
}

fn unknown_subcommand(spec: &CommandSpec, name: &[u8]) -> Vec<u8> {
    let mut text = b"ERR unknown subcommand '".to_vec();
    text.extend_from_slice(repeated(name, REPEATED_MAX));
    text.extend_from_slice(format!("'. Try {} HELP.", spec.name.to_ascii_uppercase()).as_bytes());
    text
}

/// The start of an argument, up to a zero byte, where Redis's formatting stops.
fn repeated(arg: &[u8], len_max: usize) -> &[u8] {
    let end = arg.iter().take(len_max).position(|byte| *byte == 0).unwrap_or(len_max.min(arg.len()));
    &arg[..end]
}

/// Replies with an error to a request that does not run. It also makes a transaction fail.
pub(crate) fn refuse(call: &Call<'_>, spec: Option<&CommandSpec>, text: &[u8]) -> Flow {
    if let Some(transaction) = &mut call.connection.session.borrow_mut().transaction {
        transaction.has_failed = true;
    }
    if let Some(spec) = spec {
        call.shard.stats().by_command.of(spec.id).rejected.add(1);
    }
    if spec.is_some_and(|spec| spec.id == CommandId::Exec) {
        call.connection.session.borrow_mut().transaction = None;
        let reason = text.strip_prefix(b"ERR ").unwrap_or(text);
        return call.error([b"EXECABORT Transaction discarded because of: ", reason].concat());
    }
    call.error(text)
}

fn queue(call: &Call<'_>) -> Flow {
    let bytes_max = call.shard.node.settings.live.limits.transaction_bytes.get();
    let mut session = call.connection.session.borrow_mut();
    // Only called during a transaction.
    let Some(transaction) = &mut session.transaction else { return Flow::Continue };
    let request = OwnedRequest::from(call.request);
    let bytes = transaction.held.get() + request.bytes();
    if bytes as u64 > bytes_max {
        transaction.has_failed = true;
        drop(session);
        return call.error(format!(
            "ERR transaction of more than {bytes_max} bytes (transaction-bytes-max); run EXEC more often"
        ));
    }
    transaction.held.set(bytes);
    transaction.queued.push(request);
    drop(session);
    call.reply(|reply| reply.simple("QUEUED"))
}

fn execute(call: &Call<'_>, spec: &'static CommandSpec) -> Flow {
    call.shard.note_arguments(call.len());
    if arguments::take_apart(call, spec) {
        return Flow::Continue;
    }
    let stats = call.shard.stats();
    stats.commands.add(1);
    let start = Instant::now();
    {
        let mut session = call.connection.session.borrow_mut();
        session.last_active = start;
        session.last_command = spec.name;
    }
    let (own, errors) = (stats.by_command.of(spec.id), stats.errors.get());
    let is_due = own.is_due();
    let flow = handlers::run(call, spec);
    own.calls.add(1);
    if is_due {
        own.timed.add(1);
        own.timed_ns.add(start.elapsed().as_nanos() as u64);
    }
    if stats.errors.get() != errors {
        own.failed.add(1);
    }
    if call.shard.node.monitors.load(Ordering::Relaxed) > 0
        && !spec.flags.contains(Flags::ADMIN)
        && spec.id != CommandId::Exec
    {
        monitor::show(call, spec);
    }
    flow
}

/// Subscribes a connection and updates the node's directory. It never fails, whatever the length or number of
/// the names: an error would end Socket.IO's adapters, and after a disconnect they would subscribe again.
pub(crate) fn subscribe(shard: &Shard, seat: Seat, kind: SubscriptionKind, name: &[u8]) {
    if shard.hub.borrow_mut().subscribe(seat, kind, name) {
        shard.node.directory.add(kind, name, shard.index);
    }
}

/// Removes a subscription.
pub(crate) fn unsubscribe(shard: &Shard, seat: Seat, kind: SubscriptionKind, name: &[u8]) {
    if shard.hub.borrow_mut().unsubscribe(seat, kind, name) {
        shard.node.directory.remove(kind, name, shard.index);
    }
}

/// Removes any subscription of a kind and returns its name.
fn unsubscribe_any(shard: &Shard, seat: Seat, kind: SubscriptionKind) -> Option<Vec<u8>> {
    let name = shard.hub.borrow().any_subscription(seat, kind)?.to_vec();
    unsubscribe(shard, seat, kind, &name);
    Some(name)
}

/// How long a connection removes subscriptions before others get their turn. It is short, because hundreds of connections can do so
/// together: with a millisecond for each, 100 of them delayed all others by 189 ms.
const REMOVAL_TIME_IN_A_TURN: Duration = Duration::from_micros(50);

/// Removes all subscriptions of these kinds, and reports the name of each. Other connections run meanwhile.
pub(crate) async fn unsubscribe_in_turns(
    shard: &Shard,
    seat: Seat,
    kinds: &[SubscriptionKind],
    mut ended: impl FnMut(&[u8]),
) {
    let mut start = Instant::now();
    for &kind in kinds {
        while let Some(name) = unsubscribe_any(shard, seat, kind) {
            ended(&name);
            if start.elapsed() >= REMOVAL_TIME_IN_A_TURN {
                tokio::task::yield_now().await;
                start = Instant::now();
            }
        }
    }
}

/// Like [`unsubscribe_from_everything`], and lets other connections run meanwhile.
pub(crate) async fn unsubscribe_from_everything_in_turns(shard: &Shard, connection: &Connection) {
    unsubscribe_in_turns(shard, connection.seat, &SubscriptionKind::ALL, |_| {}).await;
    shard.set_numbered(connection, false);
}

/// Removes all subscriptions of a connection, with and without message numbers.
pub(crate) fn unsubscribe_from_everything(shard: &Shard, connection: &Connection) {
    for kind in SubscriptionKind::ALL {
        while unsubscribe_any(shard, connection.seat, kind).is_some() {}
    }
    shard.set_numbered(connection, false);
}
