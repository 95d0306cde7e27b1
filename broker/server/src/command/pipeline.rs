//! Which requests start while earlier ones of their connection are in flight, and so share an entry of the log and a sync.

use bytes::Bytes;
use carillon_keys::{Rules, View};
use carillon_proto::command::{Categories, CommandId as Id, CommandSpec};
use carillon_script::{Script, digest};

use crate::command::dispatch::Call;

/// A read of more than this waits instead. In the log, all nodes run it, and nothing holds its reply back for a slow client.
const READ_IN_LOG_BYTES_MAX: usize = 64 * 1024;

/// What a script is expected to publish or to return at least. It limits such scripts in flight, whose results cannot wait for slow clients.
const SCRIPT_RESULT_BYTES: usize = 32 * 1024;

/// Whether a request must wait: for other nodes that are behind, or for the replies to those in flight.
pub(crate) fn must_wait(call: &Call<'_>) -> bool {
    let Call { shard, connection, spec, .. } = *call;
    if spec.publishes() {
        return connection.waits_for_peers(shard) || connection.has_many_in_flight();
    }
    connection.requests_in_flight() > 0 && (connection.has_many_in_flight() || !can_join(call))
}

fn can_join(call: &Call<'_>) -> bool {
    let Call { shard, connection, spec, request, .. } = *call;
    let (state, in_flight) = (connection.state.borrow(), connection.in_flight());
    match spec.id {
        _ if spec.changes_keys() => true,
        Id::Eval | Id::EvalRo | Id::Evalsha | Id::EvalshaRo => {
            // Other nodes can deliver the messages of a script before an earlier PUBLISH has reached them.
            let joins =
                |script: &Script| script.uses_keys() && !(script.publishes() && in_flight.has_publish());
            let (scripts, given) = (&shard.node.scripts, request.get(1).unwrap_or_default());
            let script = match spec.id {
                Id::Eval | Id::EvalRo => scripts.get(&digest(given)),
                _ => str::from_utf8(given).ok().and_then(|digest| scripts.get(digest)),
            };
            script.as_deref().is_some_and(joins)
        }
        Id::Pubsub => {
            (shard.node.is_member || in_flight.has_count())
                && (request.is(1, "NUMSUB") || request.is(1, "SHARDNUMSUB"))
        }
        Id::Ping if in_flight.has_count() => request.len() == 1,
        // Waiting costs no sync then.
        _ if !in_flight.has_change() => false,
        Id::Multi | Id::Select => true,
        Id::Ping => request.len() == 1,
        Id::Exec => {
            // One transaction with other commands after the other would hold back all pushes for ever.
            let gets_pushes =
                connection.relay.get().is_some() || shard.hub.borrow().counts(connection.seat).any();
            state.watched.is_empty() && !(gets_pushes && connection.holds_messages())
        }
        _ if !spec.is_about_keys() => false,
        _ if state.transaction.is_some() => true,
        Id::Xread => false,
        _ => {
            !spec.keys.is_empty()
                && shard.node.keys.rules() > Rules::First
                && reply_bytes(call) + in_flight.largest_change() <= READ_IN_LOG_BYTES_MAX
        }
    }
}

/// About how long the reply to a request can be, by the present size of its keys.
pub(crate) fn reply_bytes(call: &Call<'_>) -> usize {
    let Call { spec, request, .. } = *call;
    if !returns_values(spec) {
        return 0;
    }
    let keys = spec.keys.positions(request.len(), |at| request.arg(at)).filter_map(|at| request.get(at));
    let sum = |view: View<'_>| keys.filter_map(|key| view.bytes_of(key)).sum();
    call.shard.node.keys.read(|keys| sum(keys.at(call.connection.state.borrow().database, 0)))
}

/// The same for the reply and the messages of a script with these keys.
pub(crate) fn script_result_bytes(view: &View<'_>, script: &Script, keys: &[Bytes]) -> usize {
    let reads = || script.commands.iter().filter(|spec| returns_values(spec));
    if reads().any(|spec| spec.categories.contains(Categories::STREAM)) {
        SCRIPT_RESULT_BYTES + keys.iter().filter_map(|key| view.bytes_of(key)).sum::<usize>()
    } else if script.publishes() || reads().next().is_some() {
        SCRIPT_RESULT_BYTES + keys.iter().map(|key| view.string_bytes_of(key)).sum::<usize>()
    } else {
        0
    }
}

fn returns_values(spec: &CommandSpec) -> bool {
    matches!(
        spec.id,
        Id::Get
            | Id::Getex
            | Id::Mget
            | Id::Getrange
            | Id::Substr
            | Id::Xrange
            | Id::Xrevrange
            | Id::Xread
            | Id::XinfoStream
    )
}
