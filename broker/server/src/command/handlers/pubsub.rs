//! [PUBSUB](https://redis.io/docs/latest/commands/pubsub/): the subscriptions of the whole cluster.

use std::{sync::Arc, time::Duration};

use ahash::{HashMap, HashMapExt as _};
use bytes::Bytes;
use carillon_hub::SubscriptionKind;
use carillon_proto::session::MOVE_TIME_MAX;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{
    CloseReason, Node,
    command::{
        dispatch::{Call, Flow},
        handlers::client::encoded,
    },
    connection::DeferredReply,
    resume::relay,
    subscriptions::lists::ListRequest,
};

/// Limits for one question to the other nodes: number of names, and their bytes.
const NAMES_MAX: usize = 4096;
const NAME_BYTES_MAX: usize = 1024 * 1024;

/// Memory of a waiting count, and of each of its names besides the text.
const COUNT_BYTES: usize = 2048;
const NAME_BYTES: usize = 128;

/// CHANNELS and SHARDCHANNELS.
pub(super) fn channels(call: &Call<'_>, kind: SubscriptionKind) -> Flow {
    if call.len() > 3 {
        let name = String::from_utf8_lossy(call.arg(1)).into_owned();
        return call.error(format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
        ));
    }
    list(call, ListRequest::Names(kind, call.request.get(2).map(Bytes::copy_from_slice)))
}

/// NUMSUB and SHARDNUMSUB. An array in both protocol versions.
pub(super) fn numsub(call: &Call<'_>, kind: SubscriptionKind) -> Flow {
    let node = &call.shard.node;
    let has_moved = call.connection.state.borrow().movable.as_ref().map(|movable| movable.has_moved);
    if !node.is_member && has_moved.is_some() && is_repeated_after_restart(call) {
        return Flow::Close(CloseReason::Shutdown);
    }
    let wait = has_moved
        .filter(|has_moved| *has_moved)
        .and_then(|_| MOVE_TIME_MAX.checked_sub(node.gate.admitting_time()));
    if node.census.get().is_none()
        && wait.is_none()
        && !node.has_given_up()
        && !call.connection.in_flight().has_count()
    {
        return call.reply(|reply| {
            reply.array((call.len() - 2) * 2);
            for name in call.request.args(2) {
                reply.bulk(name);
                reply.integer(node.directory.subscribers(kind, name));
            }
        });
    }
    let names: Vec<Bytes> = call.request.args(2).map(Bytes::copy_from_slice).collect();
    let bytes = COUNT_BYTES + names.iter().map(|name| name.len() + NAME_BYTES).sum::<usize>();
    let (protocol, node) = (call.connection.state.borrow().protocol, Arc::clone(node));
    call.connection.count(call.shard, bytes, async move {
        if let Some(time) = wait {
            wait_after_outage(&node, time).await;
        }
        // The answer for a name lists its sessions, so each is asked once.
        let mut counts = HashMap::with_capacity(names.len());
        let different: Vec<Bytes> =
            names.iter().filter(|name| counts.insert((*name).clone(), 0).is_none()).cloned().collect();
        let mut rest = &different[..];
        while !rest.is_empty() {
            let asked;
            (asked, rest) = rest.split_at(question_len(rest));
            let answers = match node.census.get() {
                Some(census) => census.counts(kind, asked.to_vec()).await,
                None => node.count_subscribers(kind, asked).await,
            };
            counts.extend(asked.iter().cloned().zip(answers));
        }
        encoded(protocol, |reply| {
            reply.array(names.len() * 2);
            for name in &names {
                reply.bulk(name);
                reply.integer(counts[name]);
            }
        })
    });
    Flow::Continue
}

/// After an outage no node knows the subscribers. They return at about the same time as the asking client.
///
/// There was no outage if another node has served since before this one's fence. The wait would then add to the pause before the fence.
async fn wait_after_outage(node: &Node, time: Duration) {
    let until = Instant::now() + time;
    let is_just_back = || node.gate.was_fenced_within(MOVE_TIME_MAX);
    if let Some(census) = node.census.get().filter(|_| is_just_back())
        && timeout_at(until, census.is_settled()).await == Ok(true)
        && is_just_back()
    {
        return;
    }
    sleep_until(until).await;
}

/// A single node that stops has already closed subscribers, and no other node counts them. So a session must ask the next run.
fn is_repeated_after_restart(call: &Call<'_>) -> bool {
    call.shard.node.is_stopping() && !call.is_queued && relay::is_on_socket(call.connection)
}

/// How many of these names fit into one question: at least one.
fn question_len(names: &[Bytes]) -> usize {
    let mut bytes = 0;
    let fitting = names.iter().take(NAMES_MAX).take_while(|name| {
        bytes += name.len();
        bytes <= NAME_BYTES_MAX
    });
    fitting.count().max(1)
}

/// NUMPAT: the number of different patterns, not of subscriptions.
pub(super) fn numpat(call: &Call<'_>) -> Flow {
    if call.shard.node.census.get().is_some() {
        return list(call, ListRequest::Patterns);
    }
    let patterns = call.shard.node.directory.len(SubscriptionKind::Pattern);
    call.reply(|reply| reply.integer(patterns))
}

fn list(call: &Call<'_>, list: ListRequest) -> Flow {
    let sharer = call.shard.hub.borrow().sharer();
    let reply = call.shard.node.list(list, sharer);
    Flow::defer(async move { DeferredReply::Shared(reply.await) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_are_limited_in_names_and_bytes() {
        let names = |count: usize, len: usize| vec![Bytes::from(vec![b'x'; len]); count];
        assert_eq!(question_len(&names(3, 10)), 3);
        assert_eq!(question_len(&names(10_000, 10)), NAMES_MAX);
        assert_eq!(question_len(&names(10, NAME_BYTES_MAX / 4)), 4);
        assert_eq!(question_len(&names(2, NAME_BYTES_MAX + 1)), 1);
    }
}
