//! One Socket.IO server of a cluster, set up as in the documentation of `socketioxide-redis`, for
//! `compat/socketioxide.test.mjs`: sockets connect over Socket.IO, commands arrive at `POST /control` as one
//! JSON object each.
//!
//! Errors of the broker are not handled: a command that fails answers 500 with the adapter's own error, and a
//! start that fails ends the process.

#![allow(clippy::print_stdout, reason = "a test reads its port")]

mod control;
mod options;

use std::error::Error;

use axum::Router;
use axum::routing::post;
use redis::sentinel::{SentinelClient, SentinelNodeConnectionInfo, SentinelServerType};
use redis::{ProtocolVersion, RedisConnectionInfo};
use socketioxide::SocketIo;
use socketioxide::adapter::Adapter;
use socketioxide::extract::{AckSender, Data, SocketRef};
use socketioxide_redis::{ClusterAdapter, FredAdapter, RedisAdapter, RedisAdapterCtr};
use tokio::net::TcpListener;

use crate::options::{Driver, Options};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let options = Options::from_args()?;
    match options.driver {
        Driver::Redis => {
            serve_with_redis(&redis::Client::open(format!("{}?protocol=resp3", options.broker))?).await
        }
        Driver::RedisSentinel => {
            let protocol = RedisConnectionInfo::default().set_protocol(ProtocolVersion::RESP3);
            let server = SentinelNodeConnectionInfo::default().set_redis_connection_info(protocol);
            let name = "mymaster".to_owned();
            let kind = SentinelServerType::Master;
            let mut sentinel = SentinelClient::build(vec![options.broker], name, Some(server), kind)?;
            serve_with_redis(&sentinel.async_get_client().await?).await
        }
        Driver::RedisCluster => {
            let client = redis::cluster::ClusterClient::new([format!("{}?protocol=resp3", options.broker)])?;
            let adapter = RedisAdapterCtr::new_with_cluster(&client).await?;
            let (layer, io) = SocketIo::builder().with_adapter::<ClusterAdapter<_>>(adapter).build_layer();
            io.ns("/", on_connect).await?;
            serve(control_routes(io).layer(layer)).await
        }
        Driver::Fred => {
            let mut config = fred::prelude::Config::from_url(&options.broker)?;
            // The adapter needs push frames, and fred does not read a protocol from the URL.
            config.version = fred::types::RespVersion::RESP3;
            let client = fred::prelude::Builder::from_config(config).build_subscriber_client()?;
            let adapter = RedisAdapterCtr::new_with_fred(client).await?;
            let (layer, io) = SocketIo::builder().with_adapter::<FredAdapter<_>>(adapter).build_layer();
            io.ns("/", on_connect).await?;
            serve(control_routes(io).layer(layer)).await
        }
    }
}

async fn serve_with_redis(client: &redis::Client) -> Result<(), Box<dyn Error>> {
    let adapter = RedisAdapterCtr::new_with_redis(client).await?;
    let (layer, io) = SocketIo::builder().with_adapter::<RedisAdapter<_>>(adapter).build_layer();
    io.ns("/", on_connect).await?;
    serve(control_routes(io).layer(layer)).await
}

/// Every socket may choose its rooms and answers acknowledgements: the suite needs nothing else.
async fn on_connect<A: Adapter>(socket: SocketRef<A>) {
    socket.on("join", async |socket: SocketRef<A>, Data::<String>(room), ack: AckSender<A>| {
        socket.join(room);
        // A socket that left before its answer is not an error of the broker.
        let _ = ack.send(&"joined");
    });
}

fn control_routes<A: Adapter>(io: SocketIo<A>) -> Router {
    Router::new().route("/control", post(control::execute::<A>)).with_state(io)
}

/// Serves on a free port and prints the port on standard output, where the suite waits for it.
async fn serve(routes: Router) -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    println!("listening {}", listener.local_addr()?.port());
    axum::serve(listener, routes).await?;
    Ok(())
}
