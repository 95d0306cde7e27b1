//! Commands about keys. The log orders the changes of all nodes, and any node answers reads.

use std::rc::Rc;

use bytes::Bytes;
use carillon_keys::{Keyspace, Proposal, Reading, Rules, Watched};
use carillon_proto::{
    command::CommandId,
    oversized::Substitute,
    resp::{OwnedRequest, Request},
};
use carillon_script::Script;

use super::client::encoded;
use crate::{
    Shard,
    command::{
        dispatch::{Call, Flow},
        pipeline::{reply_bytes, script_result_bytes},
        read,
    },
    connection::{Connection, in_flight::Kind},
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
        let bytes = change_bytes(request);
        if let Some(flow) = of_old_sidecar(call) {
            return flow;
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

/// The memory of a request while it waits for the log.
pub(crate) fn change_bytes(request: Request<'_>) -> usize {
    request.args(0).map(|arg| arg.len() + ARGUMENT_BYTES).sum()
}

/// Refuses the zeros that a sidecar of 0.4.0 sends in place of a value above its limit. It expects that they are not stored.
fn of_old_sidecar(call: &Call<'_>) -> Option<Flow> {
    const ZEROS: usize = 16 * 1024 * 1024 + 1;
    let last = call.arg(call.len() - 1);
    if last.len() != ZEROS || call.connection.relay.get().is_none() || last.iter().any(|byte| *byte != 0) {
        return None;
    }
    Some(match Substitute::of(call.request, ZEROS) {
        Some(session) => run(&Call { request: session.request().as_request(), ..*call }),
        None => call.error("ERR an argument is above the limit of the sidecar (payload-bytes-max)"),
    })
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
            learn_rules(&shard, &connection).await;
            Some(shard.node.keys.read(Keyspace::now_ms))
        };
        let now_ms = connection.unless_closing(newest).await;
        now_ms.map_or_default(|now_ms| watch_at(&shard, &connection, request.as_request(), now_ms))
    })
}

/// Before its first change, a cluster has the first rules. An empty proposal brings those of its leader.
pub(crate) async fn learn_rules(shard: &Shard, connection: &Connection) {
    if shard.node.keys.rules() < Rules::Fourth {
        connection.unless_closing(shard.node.keys.run(connection.generation, Proposal::default())).await;
    }
}

/// WATCH changes the connection, so it runs again at each node of a session.
fn watch_at(shard: &Shard, connection: &Connection, request: Request<'_>, now_ms: u64) -> Vec<u8> {
    let state = &mut *connection.state.borrow_mut();
    encoded(state.protocol, |reply| {
        if state.repeated_by() > 0 {
            // The reads that follow can get their first replies, which are older than this WATCH.
            state.watched = vec![Watched::changed()];
        }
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

/// The request with which the log runs a script, or why the user may not run it there.
pub(crate) fn script_request(
    connection: &Connection,
    script: &Script,
    (keys, args): (&[Bytes], &[Bytes]),
    is_read_only: bool,
) -> Result<OwnedRequest, &'static str> {
    if !connection.is_unchecked.get() && !connection.state.borrow().user.may_run_anywhere(&script.commands) {
        return Err(
            "NOPERM Scripts with keys need the right to all keys, to each command in the script, and to all channels if they publish",
        );
    }
    let name = if is_read_only { "EVAL_RO" } else { "EVAL" };
    let head = [Bytes::from_static(name.as_bytes()), script.source.clone(), keys.len().to_string().into()];
    Ok(OwnedRequest::from_args(&[&head, keys, args].concat()))
}

/// Runs a script that uses keys, in one entry of the log.
pub(crate) fn run_script(
    shard: &Shard,
    connection: &Connection,
    script: &Script,
    (keys, args): (&[Bytes], &[Bytes]),
    is_read_only: bool,
) {
    let request = match script_request(connection, script, (keys, args), is_read_only) {
        Ok(request) => request,
        Err(denied) => return connection.reply_error(shard, denied),
    };
    let database = connection.state.borrow().database;
    let result_bytes = shard.node.keys.read(|all| script_result_bytes(&all.at(database, 0), script, keys));
    connection.propose(shard, Kind::Change, (request.bytes(), result_bytes), |me, number| {
        let message_bytes_max = Some(shard.node.settings.argument_bytes_max as u64);
        Proposal { message_bytes_max, ..Proposal::new(me, number, request.as_request()) }
    });
}
