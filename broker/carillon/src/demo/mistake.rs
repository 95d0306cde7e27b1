//! The demo's mistake: a worker emits with another key than the servers have.

use std::{error::Error, net::SocketAddr};

use carillon_client::Connection;

use crate::cli::{AdminSettings, examine};

/// With these subscriptions, the demo's clients are servers of Socket.IO with the key `shop`.
pub(super) const SERVER_CHANNELS: [&str; 3] = ["shop#/#", "shop-request#/#", "shop-response#/#"];

/// What `@socket.io/redis-emitter` publishes for `emit("order")`. With the default key, it would reach the visitor's application.
const CHANNEL: &[u8] = b"store#/#";
const EVENT: &[u8] = b"\x93\xa7emitter\x83\xa4type\x02\xa4data\x91\xa5order\xa3nsp\xa1/\x83\xa5rooms\x90\xa5flags\x80\xa6except\x90";

/// Makes the mistake at a node, and returns what `carillon doctor` prints there.
pub(super) async fn make(
    addr: SocketAddr,
    admin: AdminSettings,
) -> Result<String, Box<dyn Error + Send + Sync>> {
    let worker =
        Connection::open(&addr.to_string().parse()?, carillon_client::ConnectionSettings::default()).await?;
    worker.request(&["CLIENT", "SETNAME", "worker"]).await?;
    worker.request(&[b"PUBLISH", CHANNEL, EVENT]).await?;
    Ok(tokio::task::spawn_blocking(move || examine(&admin)).await??.to_string())
}
