//! Closes the subscribers of a broker after messages for it may have been lost, as a Redis closes them when it fails.
//!
//! That happens when messages cross again, because their libraries reconnect at once, and can catch up only then. The nodes of Carillon also
//! notice a bridge that dies, and remember it for the next one, which then closes the subscribers of the other broker.

use std::time::Instant;

use carillon_client::{Address, Connection, RequestError, Value};
use carillon_proto::bridge::BridgeNews;
use tokio::time::sleep;

use crate::{
    listener::BEATS,
    presence::BEAT,
    primary::{NAME, PrimaryError, connect, open},
    shared::Shared,
    side::Side,
};

/// Repeats for as long as the bridge runs.
pub(crate) async fn tell(shared: &Shared, side: Side) {
    let mut closed_at = None;
    loop {
        sleep(BEAT).await;
        // The writer reports why a broker is of no use.
        if shared.carries_to(side)
            && let Ok(connection) = connect(shared, side).await
            && let Err(error) = tell_on(shared, side, &connection, &mut closed_at).await
        {
            tracing::debug!(broker = side.name(), %error, "cannot tell subscribers of losses");
        }
    }
}

async fn tell_on(
    shared: &Shared,
    side: Side,
    connection: &Connection,
    closed_at: &mut Option<Instant>,
) -> Result<(), PrimaryError> {
    let is_carillon = silent_bridges(shared, connection).await?.is_some();
    while shared.carries_to(side) && !connection.is_lost() {
        let silent = if is_carillon { silent_bridges(shared, connection).await? } else { None };
        for bridge in silent.into_iter().flatten().filter(|bridge| *bridge != shared.id) {
            succeed(shared, bridge).await?;
            publish(connection, BridgeNews::Ended { bridge }).await?;
        }
        // While each message is lost, as when a broker rejects them, the subscribers must still get those of their own broker.
        let is_due = closed_at.is_none_or(|at| at.elapsed() >= shared.settings.waiting_time_max);
        if is_due && std::mem::take(&mut shared.state().links[side].has_loss) {
            // A broker that does not know the question can still lead to nodes, as a sidecar does.
            let news = BridgeNews::Lost { pattern: shared.settings.pattern.as_bytes() };
            let mut closed = publish(connection, news).await;
            if !is_carillon {
                closed = close_at_redis(shared, side).await;
            }
            shared.state().links[side].has_loss |= closed.is_err();
            closed?;
            *closed_at = Some(Instant::now());
            tracing::warn!(
                broker = side.name(),
                "messages may be lost; closing the subscribers of this broker"
            );
        }
        sleep(BEAT).await;
    }
    Ok(())
}

/// The bridges that have not ended in order; `None` if the broker does not know that question.
async fn silent_bridges(shared: &Shared, connection: &Connection) -> Result<Option<Vec<u64>>, RequestError> {
    let id = |value| match value {
        Value::Bulk(digits) => u64::from_str_radix(str::from_utf8(&digits).ok()?, 16).ok(),
        _ => None,
    };
    match connection.request(["carillon", "bridges", &shared.settings.pattern]).await {
        Ok(Value::Array(ids)) => Ok(Some(ids.into_iter().filter_map(id).collect())),
        Ok(_) | Err(RequestError::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Notes what was lost between the end of a bridge and the start of this one. A standby has heard all but the messages of shard channels.
async fn succeed(shared: &Shared, bridge: u64) -> Result<(), PrimaryError> {
    let was_standby = shared.state().predecessor == Some(bridge);
    for side in Side::BOTH {
        let names = ["pubsub", "shardchannels", &shared.settings.pattern];
        if !was_standby
            || match connect(shared, side).await?.request(names).await {
                Ok(names) => names != Value::Array(Vec::new()),
                Err(RequestError::Refused { .. }) => false,
                Err(error) => return Err(error.into()),
            }
        {
            shared.lose(&mut shared.state(), side, "gap", 1);
        }
    }
    Ok(())
}

async fn publish(connection: &Connection, news: BridgeNews<'_>) -> Result<(), PrimaryError> {
    connection.request([&b"publish"[..], BEATS, &news.payload()]).await?;
    Ok(())
}

/// Closes the subscribers of each server, because those of a replica get the messages of its primary. Fails if it reaches none.
async fn close_at_redis(shared: &Shared, side: Side) -> Result<(), PrimaryError> {
    let mut result = None;
    for address in &shared.addresses[side] {
        let closed = match kill_subscribers(shared, side, address).await {
            Err(PrimaryError::Request(error @ RequestError::Refused { .. })) => {
                tracing::error!(broker = side.name(), %error, "cannot close the subscribers; allow the bridge +client|list +client|kill");
                Ok(())
            }
            closed => closed,
        };
        result = result.filter(Result::is_ok).or(Some(closed));
    }
    result.unwrap_or(Ok(()))
}

/// Redis does not tell the channels of a connection, so the pattern of the bridge spares none.
async fn kill_subscribers(shared: &Shared, side: Side, address: &Address) -> Result<(), PrimaryError> {
    let connection = open(shared, side, address).await?;
    let Value::Bulk(list) = connection.request(["client", "list", "type", "pubsub"]).await? else {
        return Ok(());
    };
    let mut replies = Vec::new();
    for line in String::from_utf8_lossy(&list).lines() {
        let field = |key| line.split(' ').find_map(|pair| pair.strip_prefix(key)).unwrap_or_default();
        if field("name=") != NAME && !field("name=").starts_with("sentinel-") {
            replies.push(connection.send(["client", "kill", "id", field("id=")]).await?);
        }
    }
    for reply in replies {
        reply.value().await?;
    }
    Ok(())
}
