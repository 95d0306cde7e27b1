//! Lets the servers at both brokers count each other.
//!
//! Socket.IO's adapters ask the broker how many servers are subscribed to a channel, and wait for as many
//! answers. A server at one broker does not count those at the other one, although their answers cross. So the
//! bridge subscribes to such channels with one connection for each subscriber at the other broker.
//!
//! The same connections carry shard channels, for which there are no patterns.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_client::{Connection, SubscriptionKind, Value};

use crate::{
    handover::Stage,
    primary::connect,
    shared::Shared,
    side::{Each, Side},
    stand_in::{Name, StandIn},
};

/// Time between two counts. After a server starts or stops, the numbers are wrong for as long.
pub(crate) const INTERVAL: Duration = Duration::from_millis(200);

/// How long a broker may take to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Limit for the connections at each broker: more servers than an application has.
const STAND_INS_MAX: usize = 256;

/// Names in one request.
const NAMES_MAX: usize = 1000;

/// Numbers of subscribers at a broker.
type Counts = HashMap<Name, usize>;

/// Repeats for as long as the bridge runs.
pub(crate) async fn balance(shared: &Arc<Shared>) {
    let mut stand_ins: Each<Vec<StandIn>> = Each::default();
    let mut primaries: Each<Option<Connection>> = Each::default();
    loop {
        let _ = tokio::time::timeout(INTERVAL, shared.subscribe_now.notified()).await;
        if !shared.is_active() {
            Side::BOTH.into_iter().for_each(|side| stand_ins[side].clear());
            continue;
        }
        for side in Side::BOTH {
            if std::mem::take(&mut shared.state().links[side].is_demoted) {
                primaries[side] = None;
                stand_ins[side].clear();
            }
            if primaries[side].as_ref().is_none_or(Connection::is_lost) {
                primaries[side] = connect(shared, side).await.ok();
            }
            // The first one passes on the messages of shard channels. Without it, all start anew.
            if stand_ins[side].first().is_some_and(StandIn::has_ended) {
                stand_ins[side].clear();
            }
            stand_ins[side].retain(|stand_in| !stand_in.has_ended());
        }
        // The numbers would be off by connections that are just changing their subscriptions.
        if Side::BOTH.into_iter().any(|side| stand_ins[side].iter().any(|one| !one.is_settled())) {
            continue;
        }
        let (Some(from), Some(to)) = (&primaries[Side::From], &primaries[Side::To]) else { continue };
        let (from, to) = tokio::join!(
            clients(shared, from, &stand_ins[Side::From]),
            clients(shared, to, &stand_ins[Side::To])
        );
        let (Some(from), Some(to)) = (from, to) else { continue };
        if shared.state().stage != Stage::Running {
            continue;
        }
        shared.state().has_both = from.keys().any(|name| to.contains_key(name));
        follow(shared, Side::From, &mut stand_ins[Side::From], to).await;
        follow(shared, Side::To, &mut stand_ins[Side::To], from).await;
    }
}

/// Whether adapters count servers by this channel: `socket.io#/#` or `socket.io-request#/#`, with any prefix
/// and namespace. The channels of rooms and of single servers have a third part.
pub(crate) fn counts_servers(name: &[u8]) -> bool {
    let is_response = name.windows(RESPONSE.len()).any(|part| part == RESPONSE);
    name.ends_with(b"#") && name.split(|byte| *byte == b'#').count() == 3 && !is_response
}

const RESPONSE: &[u8] = b"-response#";

/// The subscribers of a broker without the bridge's own connections. `None` if it does not answer.
async fn clients(shared: &Shared, primary: &Connection, own: &[StandIn]) -> Option<Counts> {
    let asking = async {
        let pattern = shared.settings.pattern.as_bytes();
        // Without a pattern, there may be many other channels.
        let channels = names(primary, "channels", if pattern == b"*" { b"*#/*#" } else { pattern }).await?;
        let channels = channels.into_iter().filter(|name| counts_servers(name)).collect();
        let mut counts = numbers(primary, "numsub", SubscriptionKind::Channel, channels).await?;
        // Redis has shard channels since 7.0.
        if let Some(channels) = names(primary, "shardchannels", pattern).await {
            counts.extend(numbers(primary, "shardnumsub", SubscriptionKind::Shard, channels).await?);
        }
        Some(counts)
    };
    let mut counts = tokio::time::timeout(ANSWER_TIME_MAX, asking).await.ok().flatten()?;
    for name in own.iter().flat_map(|stand_in| stand_in.names().clone()) {
        if let Some(count) = counts.get_mut(&name) {
            *count = count.saturating_sub(1);
        }
    }
    counts.retain(|_, count| *count > 0);
    Some(counts)
}

async fn names(primary: &Connection, what: &str, pattern: &[u8]) -> Option<Vec<Bytes>> {
    let request = [b"pubsub", what.as_bytes(), pattern];
    let Value::Array(names) = primary.request(request).await.ok()? else { return None };
    Some(names.into_iter().filter_map(text).collect())
}

async fn numbers(
    primary: &Connection,
    what: &str,
    kind: SubscriptionKind,
    names: Vec<Bytes>,
) -> Option<Counts> {
    let mut counts = Counts::new();
    for names in names.chunks(NAMES_MAX) {
        let request = [b"pubsub", what.as_bytes()].into_iter().chain(names.iter().map(Bytes::as_ref));
        let Value::Array(reply) = primary.request(request).await.ok()? else { return None };
        let mut reply = reply.into_iter();
        while let (Some(name), Some(Value::Integer(count))) = (reply.next().and_then(text), reply.next()) {
            counts.insert((kind, name), usize::try_from(count).unwrap_or_default());
        }
    }
    Some(counts)
}

fn text(value: Value) -> Option<Bytes> {
    match value {
        Value::Bulk(bytes) => Some(bytes.into()),
        _ => None,
    }
}

/// Subscribes at a broker as the clients of the other one are.
async fn follow(shared: &Arc<Shared>, side: Side, stand_ins: &mut Vec<StandIn>, mut others: Counts) {
    for channel in shared.state().links[side].answers.expected(Instant::now()) {
        others.entry((SubscriptionKind::Shard, channel.clone())).or_insert(1);
    }
    let is_counted = |(_, name): &Name| counts_servers(name);
    let counted = others.iter().filter(|(name, _)| is_counted(name));
    let needed = counted.map(|(_, count)| *count).max().unwrap_or_default();
    let needed = needed.max(usize::from(!others.is_empty())).min(STAND_INS_MAX);
    // A connection unsubscribes before it closes. Otherwise the broker could still count it, and the next count
    // would take it for a server.
    while stand_ins.len() > needed && stand_ins.last().is_some_and(|last| last.names().is_empty()) {
        stand_ins.pop();
    }
    while stand_ins.len() < needed {
        let Some(stand_in) = StandIn::open(shared, side, stand_ins.is_empty()).await else { break };
        stand_ins.push(stand_in);
    }
    for (at, stand_in) in stand_ins.iter().enumerate() {
        let is_mine = |(name, count): &(&Name, &usize)| at == 0 || is_counted(name) && **count > at;
        stand_in.set_names(others.iter().filter(is_mine).map(|(name, _)| name.clone()).collect());
        if at == 0 {
            // The first connection passes on the requests, which adapters send as soon as they count the other connections.
            let _ = tokio::time::timeout(ANSWER_TIME_MAX, stand_in.settled()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::counts_servers;

    #[test]
    fn adapters_count_servers_by_some_channels() {
        for counted in ["socket.io#/#", "socket.io-request#/#", "app-request#/chat#"] {
            assert!(counts_servers(counted.as_bytes()), "{counted}");
        }
        for other in ["socket.io-response#/#", "socket.io-response#/#ab12#", "socket.io#/#room#", "news", "#"]
        {
            assert!(!counts_servers(other.as_bytes()), "{other}");
        }
    }
}
