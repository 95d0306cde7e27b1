//! Looks like one Redis that never fails, and moves its clients between the nodes of a cluster.
//!
//! Each client has its own connection to a node, which runs its commands unchanged and checks its rights. The sidecar only remembers what
//! another node would have to know. `DESIGN.md` explains how, and `docs/CONNECTING.md` is the manual.

mod clients;
mod connection;
mod resolver;
mod servers;
mod stats;
mod tcp;

use std::{sync::Arc, time::Duration};

use carillon_client::{Address, Endpoint, Network, Socket};

use crate::{
    clients::Clients,
    servers::{Nodes, Redis},
};

pub use carillon_session::{CloseReason, MoveCause};

pub use crate::{
    stats::{Count, Stats},
    tcp::tcp_socket,
};

/// The settings of a sidecar. The table of settings describes them, and has their defaults.
#[derive(Clone, Debug)]
pub struct SidecarSettings {
    /// The nodes.
    pub to: Vec<Endpoint>,
    /// The Redis for everything but pub/sub.
    pub keys_at: Option<Address>,
    /// Its database for clients that select none.
    pub keys_database: Option<String>,
    /// The authorities and the certificate for TLS.
    pub network: Network,
    /// How long a client waits for a node.
    pub patience: Duration,
    /// How long a client with a full buffer may read nothing; `None` for ever.
    pub unread_time_max: Option<Duration>,
    /// Limit for an argument of a request, in bytes.
    pub argument_bytes_max: usize,
    /// Limit for the memory of all clients together, in bytes.
    pub clients_bytes_max: usize,
}

/// The server of `--keys-at` is a node or a sidecar.
#[derive(Debug, thiserror::Error)]
#[error(
    "--keys-at {0} is Carillon, so messages would arrive twice or circulate; name your Redis, or omit --keys-at"
)]
pub struct KeysAtCarillon(Endpoint);

/// What the connections of a sidecar share.
#[derive(Debug)]
pub struct Sidecar {
    settings: SidecarSettings,
    nodes: Arc<Nodes>,
    redis: Option<Arc<Redis>>,
    clients: Clients,
    stats: Stats,
}

impl Sidecar {
    /// A sidecar without clients. It needs a tokio runtime, but no reachable server.
    pub fn new(settings: SidecarSettings) -> Arc<Self> {
        Arc::new(Self {
            nodes: Arc::new(Nodes::new(&settings.to, &settings.network)),
            redis: settings.keys_at.clone().map(|address| Arc::new(Redis::new(address, &settings.network))),
            clients: Clients::new(settings.clients_bytes_max),
            stats: Stats::default(),
            settings,
        })
    }

    /// Serves a client in a task of its own. `addr` names it in the log.
    pub fn adopt(self: &Arc<Self>, socket: Socket, addr: String) {
        connection::start(self, socket, addr);
    }

    /// Keeps [`problem`](Self::problem) up to date while there are no clients, and checks the server of `--keys-at`.
    pub async fn watch(&self) -> KeysAtCarillon {
        let check = async {
            match &self.redis {
                Some(redis) if redis.is_carillon().await => KeysAtCarillon(redis.address.endpoint.clone()),
                _ => std::future::pending().await,
            }
        };
        tokio::select! {
            error = check => error,
            never = self.nodes.survey(&self.stats.unreachable) => match never {},
            never = self.nodes.watch() => match never {},
        }
    }

    /// Why no node answers, if that is so.
    pub fn problem(&self) -> Option<String> {
        self.nodes.problem()
    }

    /// Its settings.
    pub fn settings(&self) -> &SidecarSettings {
        &self.settings
    }

    /// Its counters.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The number of clients.
    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    /// The memory of all clients, in bytes.
    pub fn clients_bytes(&self) -> usize {
        self.clients.bytes()
    }

    /// Waits until there is no client.
    pub async fn emptied(&self) {
        self.clients.emptied().await;
    }
}
