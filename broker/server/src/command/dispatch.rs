//! Checks requests in Redis's order and calls their handlers.

use std::{rc::Rc, sync::atomic::Ordering, time::Instant};

use carillon_keys::Reading;
use carillon_proto::{
    command::{self, CommandId, CommandSpec, Flags},
    position::Publication,
    resp::Request,
    session::UNKNOWN_OUTCOME,
};

use crate::{
    CloseReason, Shard, access,
    command::{
        arguments, handlers,
        precheck::{Objection, denial, objection},
        script::Wanted,
        transaction::Commit,
        unknown,
    },
    connection::{Connection, Deferred, DeferredReply, state::Queued},
    observe::monitor,
    resume::{replay::Replay, session},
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
    /// The reply follows the transaction's entry of the log.
    Commit(Commit),
    /// The connection ends.
    Close(CloseReason),
}

impl Flow {
    /// Creates a deferred reply.
    pub(crate) fn defer<R: Into<DeferredReply>>(reply: impl Future<Output = R> + 'static) -> Self {
        Self::Defer(Box::pin(async move { reply.await.into() }))
    }
}

/// A request of a client. Its row in the table is found once: `S` is an option until then, and handlers get the row itself.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a, S = &'static CommandSpec> {
    pub(crate) shard: &'a Rc<Shard>,
    pub(crate) connection: &'a Rc<Connection>,
    pub(crate) spec: S,
    pub(crate) request: Request<'a>,
    pub(crate) is_queued: bool,
    /// How the client numbers this publish.
    pub(crate) publication: Option<Publication>,
}

/// A request that may be invalid, with the row for its first argument if there is one.
pub(crate) type Received<'a> = Call<'a, Option<&'static CommandSpec>>;

impl<'a> Received<'a> {
    pub(crate) fn new(shard: &'a Rc<Shard>, connection: &'a Rc<Connection>, request: Request<'a>) -> Self {
        let spec = request.get(0).and_then(command::find);
        Self { shard, connection, spec, request, is_queued: false, publication: None }
    }

    /// The same with the row of a command or subcommand.
    pub(crate) fn of(&self, spec: &'static CommandSpec) -> Call<'a> {
        let Self { shard, connection, request, is_queued, publication, .. } = *self;
        Call { shard, connection, spec, request, is_queued, publication }
    }
}

impl<'a> Call<'a> {
    /// A request that has waited for EXEC.
    pub(crate) fn queued(shard: &'a Rc<Shard>, connection: &'a Rc<Connection>, queued: &'a Queued) -> Self {
        let Queued { spec, request, publication, .. } = queued;
        let publication = publication.as_deref().copied();
        Self { shard, connection, spec, request: request.as_request(), is_queued: true, publication }
    }
}

impl<S> Call<'_, S> {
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
        self.request.is(index, word)
    }

    pub(crate) fn len(&self) -> usize {
        self.request.len()
    }
}

/// Runs, queues or rejects a request.
pub(crate) fn run(mut received: Received<'_>) -> Flow {
    received.publication = received.connection.state.borrow_mut().number(received.spec);
    done(received.connection, admit(&received))
}

/// Runs a queued request of EXEC.
pub(crate) fn run_queued(shard: &Rc<Shard>, connection: &Rc<Connection>, queued: &Queued) -> Flow {
    let call = &Call::queued(shard, connection, queued);
    if let Some(reply) = &queued.reply {
        return done(connection, call.reply_encoded(reply));
    }
    // The user's rights may have changed meanwhile.
    let flow = match denial(call) {
        Some(denied) => {
            access::note_denied(call, denied);
            call.error(denied.text_at_exec())
        }
        None => execute(call),
    };
    done(call.connection, flow)
}

/// Updates the client's state after a command. A deferred command is not done yet.
fn done(connection: &Connection, flow: Flow) -> Flow {
    if !matches!(
        flow,
        Flow::Defer(_) | Flow::Entries(_) | Flow::Replay(_) | Flow::Script(_) | Flow::Commit(_)
    ) {
        connection.state.borrow_mut().command_done();
    }
    flow
}

fn admit(received: &Received<'_>) -> Flow {
    match received.spec {
        None if received.is(0, "post") || received.is(0, "host:") => {
            return Flow::Close(CloseReason::HttpRequest);
        }
        Some(spec) if spec.id == CommandId::Quit => {
            received.ok();
            return Flow::Close(CloseReason::Quit);
        }
        _ => {}
    }
    if received.connection.is_sentinel
        && let Some(flow) = handlers::run_on_sentinel_port(received)
    {
        return flow;
    }
    let spec = match resolve(received) {
        Ok(spec) => spec,
        Err((spec, text)) => {
            if spec.is_none() {
                unknown::note_asked_for(received);
            }
            return refuse(received, spec, &text);
        }
    };
    let call = &received.of(spec);
    if let Some(objection) = objection(call) {
        match objection {
            Objection::Denied(denied) => access::note_denied(call, denied),
            Objection::NotAuthenticated => access::note_missing_login(call),
            _ => {}
        }
        let text = objection.text(&call.connection.state.borrow().user.name, spec);
        return refuse(received, Some(spec), text.as_bytes());
    }
    if let Some(text) = arguments::objection(call) {
        return refuse(received, Some(spec), text.as_bytes());
    }
    let in_transaction = call.connection.state.borrow().transaction.is_some();
    let runs_at_once = matches!(
        spec.id,
        CommandId::Exec | CommandId::Discard | CommandId::Multi | CommandId::Watch | CommandId::Reset
    );
    if in_transaction && !runs_at_once {
        return queue(call);
    }
    execute(call)
}

/// Why a request cannot run: the command, if it exists, and the error.
type NotRunnable = (Option<&'static CommandSpec>, Vec<u8>);

/// Whether CLIENT PAUSE delays a request. As in Redis, invalid requests are rejected at once.
pub(crate) fn is_held_back(received: &Received<'_>, paused: Paused) -> bool {
    let Ok(spec) = resolve(received) else { return false };
    if objection(&received.of(spec)).is_some() {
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
        let state = received.connection.state.borrow();
        let mut queued = state.transaction.iter().flat_map(|transaction| &transaction.queued);
        queued.any(|queued| writes(queued.spec))
    };
    match paused {
        Paused::Nothing => false,
        Paused::Publishing => writes(spec) || spec.id == CommandId::Exec && has_queued_writes(),
        Paused::Everything => true,
    }
}

/// The command or subcommand of a request.
fn resolve(&Call { spec: command, request, .. }: &Received<'_>) -> Result<&'static CommandSpec, NotRunnable> {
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
        text.extend_from_slice(b"(Carillon is a broker with strings and streams; a sidecar with --keys-at sends other commands to your Redis, see docs/REDIS.md)");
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
pub(crate) fn refuse(call: &Received<'_>, spec: Option<&CommandSpec>, text: &[u8]) -> Flow {
    if let Some(transaction) = &mut call.connection.state.borrow_mut().transaction {
        transaction.has_failed = true;
    }
    if let Some(spec) = spec {
        call.shard.stats().by_command.of(spec.id).rejected.add(1);
    }
    if spec.is_some_and(|spec| spec.id == CommandId::Exec) {
        call.connection.state.borrow_mut().transaction = None;
        let reason = text.strip_prefix(b"ERR ").unwrap_or(text);
        return call.error([b"EXECABORT Transaction discarded because of: ", reason].concat());
    }
    call.error(text)
}

fn queue(call: &Call<'_>) -> Flow {
    let bytes_max = call.shard.node.settings.live.limits.transaction_bytes.get();
    let mut state = call.connection.state.borrow_mut();
    let number = state.movable.as_ref().map_or(0, |movable| movable.numbering.running());
    // Only called during a transaction.
    let Some(transaction) = &mut state.transaction else { return Flow::Continue };
    let queued = Queued {
        spec: call.spec,
        request: call.request.into(),
        publication: call.publication.map(Box::new),
        number,
        reply: None,
    };
    let bytes = transaction.held.get() + queued.bytes();
    if bytes as u64 > bytes_max {
        transaction.has_failed = true;
        drop(state);
        return call.error(format!(
            "ERR transaction of more than {bytes_max} bytes (transaction-bytes-max); run EXEC more often"
        ));
    }
    transaction.held.set(bytes);
    transaction.queued.push(queued);
    drop(state);
    call.reply(|reply| reply.simple("QUEUED"))
}

fn execute(call: &Call<'_>) -> Flow {
    let spec = call.spec;
    call.shard.note_arguments(call.len());
    if arguments::take_apart(call) {
        return Flow::Continue;
    }
    let stats = call.shard.stats();
    stats.commands.add(1);
    let start = Instant::now();
    {
        let mut state = call.connection.state.borrow_mut();
        state.last_active = start;
        state.last_command = spec.name;
    }
    let (own, errors) = (stats.by_command.of(spec.id), stats.errors.get());
    let is_due = own.is_due();
    let flow = if session::may_have_run_unrecorded(call) {
        call.error(UNKNOWN_OUTCOME)
    } else {
        handlers::run(call)
    };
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
        // Sidecars send them, also while they are idle, and some contain secrets.
        && !matches!(spec.id, CommandId::CarillonBookmark | CommandId::CarillonCluster | CommandId::CarillonHome | CommandId::CarillonHost | CommandId::CarillonLink | CommandId::CarillonRelay | CommandId::CarillonSession)
    {
        monitor::show(call);
    }
    flow
}
