//! The leader's side.

use std::{
    io,
    time::{Duration, Instant},
};

use carillon_keys::Replica;
use futures_util::{StreamExt as _, stream::FuturesOrdered};
use openraft::errors::{RPCError, Unreachable};
use prost::Message as _;
use tokio::sync::mpsc;

use super::{KeysPart, PART_TIME_MAX, Receipt, SentKeys, WINDOW_MAX};
use crate::{
    TypeConfig, long_work,
    network::{Client, network_error},
};

/// The window grows while parts arrive within this time. Parts share the link, so on a slow one none of many would be complete at a break.
const QUICK_PART: Duration = Duration::from_secs(1);

/// Pause before a part is sent again.
const PAUSE: Duration = Duration::from_millis(100);

/// Sends the keys of a snapshot.
pub(crate) async fn send_keys(client: &Client, keys: Replica) -> Result<SentKeys, RPCError<TypeConfig>> {
    let (total_bytes, (next, mut parts)) = (keys.keys().snapshot_bytes(), mpsc::channel(1));
    let create = long_work::run(move || {
        keys.parts().try_for_each(|part| next.blocking_send(part)).map_err(io::Error::other)
    });
    let send = async move {
        let mut sent = SentKeys { transfer: rand::random(), parts: 0 };
        let (mut under_way, mut window) = (FuturesOrdered::new(), 1);
        loop {
            while under_way.len() < window
                && let Some(part) = parts.recv().await
            {
                let part =
                    KeysPart { transfer: sent.transfer, number: sent.parts, part: part.into(), total_bytes };
                under_way.push_back(send_part(client, part));
                sent.parts += 1;
            }
            let Some(result) = under_way.next().await else { return Ok::<_, RPCError<TypeConfig>>(sent) };
            window = if result? < QUICK_PART { window + 1 } else { window / 2 }.clamp(1, WINDOW_MAX);
            if sent.parts == 1 {
                tracing::info!(node = client.target, total_bytes, "sending a snapshot of the keys");
            }
        }
    };
    let (sent, created) = tokio::join!(send, create);
    let sent = sent?;
    created.map_err(network_error)?;
    Ok(sent)
}

/// Returns how long it took. A node that is out of reach from the first part on gets no further attempt.
async fn send_part(client: &Client, part: KeysPart) -> Result<Duration, RPCError<TypeConfig>> {
    let began = Instant::now();
    loop {
        match client.call_encoded("snapshot_keys", part.encode_to_vec(), PART_TIME_MAX).await {
            Ok(Receipt::Taken) => return Ok(began.elapsed()),
            Ok(Receipt::Refused(reason)) => {
                return Err(Unreachable::new(&io::Error::other(reason)).into());
            }
            Err(RPCError::Unreachable(_)) if part.number > 0 && began.elapsed() < PART_TIME_MAX => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(error),
        }
    }
}
