//! Commands about keys. The log orders the changes of all nodes, and any node answers reads.

use std::{
    rc::Rc,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use carillon_keys::{Keyspace, Proposal, Reading, Rules, Watched};
use carillon_proto::{
    command::CommandId,
    limits::CHANGE_BYTES_MAX,
    resp::{OwnedRequest, Request},
    trail::Space,
};
use carillon_script::Script;
use carillon_system::clock::unix_ms;

use super::client::encoded;
use crate::{
    Shard,
    command::{
        dispatch::{Call, Flow},
        pipeline::{reply_bytes, script_result_bytes},
        precheck::denial,
        read,
    },
    connection::{Connection, in_flight::Kind, state::Queued},
    observe::{monitor, shown::Shown},
};

/// Memory for an argument besides its text, while a change waits.
const ARGUMENT_BYTES: usize = 16;

/// Limits for the keys that a connection watches. They are a part of its next transaction.
const WATCHED_MAX: usize = 1024;
const WATCHED_BYTES_MAX: usize = 128 * 1024;

/// Runs a command that is about keys.
pub(super) fn run(call: &Call<'_>) -> Flow {
    let Call { spec, request, .. } = *call;
    let reading = (spec.id == CommandId::Xread).then(|| Reading::parse(request).ok()).flatten();
    if let Some(reading) = &reading {
        call.shard.trails.borrow_mut().reads(call.connection, reading);
    }
    // A read among requests in flight must see the earlier changes, and none of the later ones.
    if spec.changes_keys() || call.connection.requests_in_flight() > 0 {
        let kind = if spec.changes_keys() { Kind::Change } else { Kind::Read };
        let bytes = request.args(0).map(|arg| arg.len() + ARGUMENT_BYTES).sum();
        if bytes > CHANGE_BYTES_MAX && spec.writes_value {
            run_without_value(call.shard, call.connection, request, bytes);
            return Flow::Continue;
        }
        let propose = || {
            call.connection.propose(call.shard, kind, (bytes, reply_bytes(call)), |me, number| {
                Proposal::of_command(me, number, spec, request)
            });
        };
        if spec.id == CommandId::Xadd {
            call.connection.add_entry(call.shard, request, propose);
        } else {
            propose();
        }
        return Flow::Continue;
    }
    if !call.is_queued
        && let Some(reading @ Reading { block_ms: Some(_), .. }) = reading
    {
        return Flow::Entries(reading);
    }
    read::run(call, |keys, request, protocol| encoded(protocol, |reply| keys.read(request, reply)))
}

/// Runs a request whose value is too long, and gives the usual reply: the value is evicted at once. An error would end a Socket.IO server.
/// Browsers can cause such values: a session contains the names of the rooms.
pub(crate) fn run_without_value(shard: &Shard, connection: &Connection, request: Request<'_>, bytes: usize) {
    tracing::warn!(
        client = connection.id,
        addr = connection.peer,
        command = %Shown(request.arg(0)),
        key = %Shown(request.arg(1)),
        bytes,
        bytes_max = CHANGE_BYTES_MAX,
        "evicted a value that is too long at once"
    );
    if request.is(0, "XADD") {
        let space = Space::Stream(connection.state.borrow().database);
        shard.trails.borrow_mut().too_long(connection, space, request.arg(1), bytes);
    }
    let proposal = Proposal::without_value(request);
    connection.propose(shard, Kind::Change, (proposal.requests.len(), 0), |proposer, number| Proposal {
        proposer,
        number,
        ..proposal
    });
}

/// [MEMORY USAGE](https://redis.io/docs/latest/commands/memory-usage/).
pub(super) fn memory_usage(call: &Call<'_>) -> Flow {
    read::run(call, |keys, request, protocol| {
        encoded(protocol, |reply| match keys.bytes_of(request.arg(2)) {
            Some(bytes) => reply.integer(bytes as u64),
            None => reply.null(),
        })
    })
}

/// [WATCH](https://redis.io/docs/latest/commands/watch/).
pub(super) fn watch(call: &Call<'_>) -> Flow {
    let keys = &call.shard.node.keys;
    let needs_rules = keys.rules() < Rules::Fourth;
    if let Some(now_ms) = read::time_if_newest(call).filter(|_| !needs_rules) {
        return call.reply_encoded(watch_at(call.shard, call.connection, call.request, now_ms));
    }
    let (shard, connection) = (Rc::clone(call.shard), Rc::clone(call.connection));
    let request = OwnedRequest::from(call.request);
    Flow::defer(async move {
        let newest = async {
            if !needs_rules {
                return read::catch_up(&shard, &connection).await;
            }
            let keys = &shard.node.keys;
            keys.run(connection.generation, Proposal { begins_watch: true, ..Proposal::default() }).await;
            Some(keys.read(Keyspace::now_ms))
        };
        let now_ms = connection.unless_closing(newest).await;
        now_ms.map_or_default(|now_ms| watch_at(&shard, &connection, request.as_request(), now_ms))
    })
}

/// WATCH changes the connection, so it runs again at each node of a session.
fn watch_at(shard: &Shard, connection: &Connection, request: Request<'_>, now_ms: u64) -> Vec<u8> {
    let state = &mut *connection.state.borrow_mut();
    encoded(state.protocol, |reply| {
        if state.repeated_by() > 0 {
            // The reads that follow can get their first replies, which are older than this WATCH.
            state.watched = vec![Watched::changed()];
        }
        state.watcher = Some(shard.node.keys.watcher());
        let (all, database) = (&mut state.watched, u32::from(state.database));
        let bytes: usize =
            all.iter().map(|watched| watched.key.len()).chain(request.args(1).map(<[u8]>::len)).sum();
        if all.len() + request.len() - 1 > WATCHED_MAX || bytes > WATCHED_BYTES_MAX {
            return reply.error(format!(
                "ERR WATCH of more than {WATCHED_MAX} keys or {WATCHED_BYTES_MAX} bytes; run EXEC or UNWATCH first"
            ));
        }
        shard.node.keys.read(|keys| {
            let view = keys.at(state.database, now_ms);
            for key in request.args(1) {
                if !all.iter().any(|other| other.key == key && other.database == database) {
                    all.push(view.watch(key));
                }
            }
        });
        reply.simple("OK");
    })
}

/// Runs the commands of a transaction in one entry of the log, if all are about keys. Otherwise returns nothing.
pub(super) fn run_together(call: &Call<'_>, queued: &[Queued], watched: &[Watched]) -> Option<Flow> {
    let calls = || queued.iter().map(|queued| Call::queued(call.shard, call.connection, queued));
    if queued.is_empty() || !calls().all(|call| call.spec.is_about_keys() && denial(&call).is_none()) {
        return None;
    }
    let bytes = queued.iter().map(|queued| queued.request.bytes()).sum();
    let stats = call.shard.stats();
    stats.commands.add(queued.len() as u64);
    for call in calls() {
        stats.by_command.of(call.spec.id).calls.add(1);
        if call.shard.node.monitors.load(Ordering::Relaxed) > 0 {
            monitor::show(&call);
        }
    }
    let result_bytes = calls().map(|call| reply_bytes(&call)).sum();
    call.connection.propose(call.shard, Kind::Change, (bytes, result_bytes), |me, number| {
        Proposal::transaction(me, number, calls().map(|call| call.request), watched.to_vec())
    });
    Some(Flow::Continue)
}

/// Runs a script that uses keys, in one entry of the log.
pub(crate) fn run_script(
    shard: &Shard,
    connection: &Connection,
    script: &Script,
    (keys, args): (&[Bytes], &[Bytes]),
    is_read_only: bool,
) {
    let user = Arc::clone(&connection.state.borrow().user);
    let is_denied = !connection.is_unchecked.get() && !user.may_run_anywhere(&script.commands);
    let denied = "NOPERM Scripts with keys need the right to all keys, to each command in the script, and to all channels if they publish";
    let name = if is_read_only { "EVAL_RO" } else { "EVAL" };
    let count = keys.len().to_string().into();
    let head = [Bytes::from_static(name.as_bytes()), script.source.clone(), count];
    let request = OwnedRequest::from_args(&[&head, keys, args].concat());
    if is_denied {
        return connection.reply_error(shard, denied);
    }
    let database = connection.state.borrow().database;
    let result_bytes = shard.node.keys.read(|all| script_result_bytes(&all.at(database, 0), script, keys));
    connection.propose(shard, Kind::Change, (request.bytes(), result_bytes), |me, number| {
        let message_bytes_max = Some(shard.node.settings.argument_bytes_max as u64);
        Proposal { message_bytes_max, ..Proposal::new(me, number, request.as_request()) }
    });
}

/// Whether no key of WATCH has changed, as far as this node knows. For transactions with other commands, such as PUBLISH.
pub(super) fn are_unchanged(call: &Call<'_>, watched: &[Watched]) -> bool {
    let keys = &call.shard.node.keys;
    watched.is_empty()
        || keys.read(|keys| watched.iter().all(|watched| watched.is_unchanged(keys, unix_ms())))
}
