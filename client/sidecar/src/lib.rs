//! Looks like one Redis that never fails, and moves its clients between the nodes of a cluster.
//!
//! Each client has its own connection to a node, which runs its commands unchanged and checks its rights. The sidecar only remembers what
//! another node would have to know. `DESIGN.md` explains how, and `docs/CONNECTING.md` is the manual.

mod attempt;
mod bookmarks;
mod clients;
mod connection;
mod health;
mod hints;
mod node_keys;
mod nodes;
mod redis;
mod stats;
mod tcp;
mod troubles;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_client::{Endpoint, Network, Socket};

use crate::{
    bookmarks::Bookmarks,
    clients::Clients,
    hints::Hints,
    node_keys::NodeKeys,
    nodes::{Nodes, Survey},
    redis::Redis,
    troubles::Troubles,
};

pub use carillon_session::{CloseReason, MoveCause};

pub use crate::{
    health::Health,
    redis::{KeysAt, Logins},
    stats::{Count, Stats},
    tcp::tcp_socket,
};

/// The settings of a sidecar. The table of settings describes them, and has their defaults.
#[derive(Clone, Debug)]
pub struct SidecarSettings {
    /// The nodes.
    pub to: Vec<Endpoint>,
    /// The name of its pod or machine, by which traces show its clients.
    pub host: Option<String>,
    /// The Redis for everything but pub/sub.
    pub keys_at: Option<KeysAt>,
    /// How long an outage of the Redis lasts before commands get an error; `None` for ever.
    pub keys_wait: Option<Duration>,
    /// Patterns for the keys that stay at the nodes.
    pub node_streams: Vec<String>,
    /// The authorities and the certificate for TLS with the nodes.
    pub network: Network,
    /// The same for the Redis and its Sentinels.
    pub keys_network: Network,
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
#[error("--keys-at {0}")]
pub struct KeysAtCarillon(String);

/// What the connections of a sidecar share.
#[derive(Debug)]
pub struct Sidecar {
    settings: SidecarSettings,
    nodes: Arc<Nodes>,
    redis: Option<Arc<Redis>>,
    survey: Survey,
    node_keys: Option<NodeKeys>,
    hints: Hints,
    troubles: Troubles,
    started: Instant,
    clients: Clients,
    bookmarks: Arc<Bookmarks>,
    stats: Stats,
}

impl Sidecar {
    /// A sidecar without clients. It needs a tokio runtime, but no reachable server.
    pub fn new(settings: SidecarSettings) -> Arc<Self> {
        Arc::new(Self {
            nodes: Arc::new(Nodes::new(&settings.to, &settings.network)),
            redis: settings
                .keys_at
                .clone()
                .map(|address| Arc::new(Redis::new(address, &settings.keys_network))),
            survey: Survey::default(),
            node_keys: NodeKeys::new(&settings.node_streams),
            hints: Hints::new(),
            troubles: Troubles::default(),
            started: Instant::now(),
            clients: Clients::new(settings.clients_bytes_max),
            bookmarks: Arc::default(),
            stats: Stats::default(),
            settings,
        })
    }

    /// Serves a client in a task of its own. `addr` names it in the log, and its host after a gap.
    pub fn adopt(self: &Arc<Self>, socket: Socket, addr: String) {
        connection::start(self, socket, addr);
    }

    /// Checks the servers, and keeps [`health`](Self::health) up to date. Clients reach the Redis only while this runs.
    pub async fn watch(&self) -> KeysAtCarillon {
        let of_redis = async { Some(redis::watch(self.redis.as_ref()?, &self.clients).await) };
        tokio::select! {
            Some(error) = of_redis => error,
            never = self.survey.repeat(&self.nodes, &self.stats.unreachable, &self.troubles) => match never {},
            never = self.troubles.report(self) => match never {},
            never = self.nodes.watch() => match never {},
        }
    }

    /// The state of its servers.
    pub fn health(&self) -> Health {
        let health =
            Health::of_nodes(self.survey.finding(&self.nodes), self.nodes.problem(), self.started.elapsed());
        match &self.redis {
            Some(redis) => health.with_redis(redis),
            None => health,
        }
    }

    /// New connections to the Redis and its Sentinels use these logins.
    pub fn renew(&self, logins: Logins) {
        if let Some(redis) = &self.redis {
            redis.renew(logins);
        }
    }

    /// The sidecar's settings.
    pub fn settings(&self) -> &SidecarSettings {
        &self.settings
    }

    /// The sidecar's counters.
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
