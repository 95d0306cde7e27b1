//! Looks like one Redis that never fails, and moves its clients between the nodes of a cluster.
//!
//! Each client has its own lane in one link to a node, which runs its commands unchanged and checks its rights. The sidecar only remembers what
//! another node would have to know. `DESIGN.md` explains how, and `docs/CONNECTING.md` is the manual.

mod attempt;
mod bookmarks;
mod clients;
mod connection;
mod farewell;
mod health;
mod hints;
mod node_keys;
mod nodes;
mod pod;
mod redis;
mod reports;
mod silent_pods;
mod stats;
mod succession;
mod tcp;
mod uplink;

use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use carillon_client::{Endpoint, Network, Socket, Tls};
use carillon_proto::incident::Incident;
use carillon_session::{Publications, shown};
use tokio::time::timeout;

use crate::{
    clients::Clients,
    hints::Hints,
    node_keys::NodeKeys,
    nodes::{Nodes, Survey},
    redis::Redis,
    reports::Reports,
};

pub use carillon_session::{CloseReason, MoveCause};

pub use crate::{
    redis::{KeysAt, Logins},
    stats::{Count, Stats},
    tcp::tcp_socket,
};

/// The record of recent messages takes at most this fraction of the clients' memory in addition.
const PUBLICATIONS_SHARE: usize = 8;

/// After SIGTERM, the sidecar ends when it has had no client for this long. PHP connects anew for each request.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// A drain takes at least this long. Until its successor is ready, the Service leads new clients to this sidecar.
const DRAIN_TIME_MIN: Duration = Duration::from_secs(10);

/// Limit for the handover. It takes milliseconds, unless no node answers or a client does not read.
const HANDOVER_TIME_MAX: Duration = Duration::from_secs(8);

/// How long the nodes then get to close the last lanes.
const LAST_LANES_TIME_MAX: Duration = Duration::from_millis(500);

/// Limit for the waits that no outage of the network explains: for clients after SIGTERM, for the last commands of a client that has
/// left, and for nodes that refuse the sidecar.
const LEAVING_TIME_MAX: Duration = Duration::from_secs(30);

/// The settings of a sidecar. The table of settings describes them, and has their defaults.
#[derive(Clone, Debug)]
pub struct SidecarSettings {
    /// The nodes.
    pub to: Vec<Endpoint>,
    /// The name of its pod or machine, by which traces show its clients.
    pub host: Option<String>,
    /// The name of the host whose pods share it.
    pub for_host: Option<String>,
    /// The Redis for everything but pub/sub.
    pub keys_at: Option<KeysAt>,
    /// How long an outage of the Redis lasts before commands get an error; `None` for ever.
    pub keys_wait: Option<Duration>,
    /// Patterns for the keys that stay at the nodes.
    pub node_streams: Vec<String>,
    /// The authorities and the certificate for TLS with the nodes.
    pub network: Network,
    /// The nodes that it accepts at an address without TLS.
    pub link_tls: Tls,
    /// The authorities and the certificate for the Redis and its Sentinels.
    pub keys_network: Network,
    /// Whether the sidecar has a client certificate just for the Redis. It counts as a login.
    pub has_keys_certificate: bool,
    /// How long a client waits for a node.
    pub patience: Duration,
    /// Limit for an argument of a request, in bytes.
    pub argument_bytes_max: usize,
    /// Limit for the memory of all clients together, in bytes.
    pub clients_bytes_max: usize,
}

impl SidecarSettings {
    fn leaving_time(&self) -> Duration {
        self.patience.min(LEAVING_TIME_MAX)
    }

    /// How traces show the place of a client at this address.
    fn place_of(&self, ip: Option<IpAddr>) -> Option<String> {
        ip.filter(|_| self.for_host.is_some()).map(|ip| ip.to_string()).or_else(|| self.host.clone())
    }
}

/// A mistake in `--keys-at` with which the sidecar must not run.
#[derive(Debug, thiserror::Error)]
#[error("--keys-at {0}")]
pub struct WrongKeysAt(String);

/// What the connections of a sidecar share.
#[derive(Debug)]
pub struct Sidecar {
    settings: SidecarSettings,
    nodes: Arc<Nodes>,
    redis: Option<Arc<Redis>>,
    survey: Survey,
    node_keys: Option<NodeKeys>,
    hints: Hints,
    reports: Reports,
    started: Instant,
    started_at: SystemTime,
    clients: Clients,
    publications: Publications,
    draining_since: OnceLock<Instant>,
    /// From then on it hands its clients over.
    ending_since: OnceLock<tokio::time::Instant>,
    stats: Stats,
}

impl Sidecar {
    /// A sidecar without clients. It needs a tokio runtime, but no reachable server.
    pub fn new(settings: SidecarSettings) -> Arc<Self> {
        let clients = Clients::new(settings.clients_bytes_max);
        Arc::new(Self {
            nodes: Arc::new(Nodes::new(&settings, Arc::clone(&clients.shared))),
            redis: settings
                .keys_at
                .clone()
                .map(|address| Arc::new(Redis::new(address, &settings.keys_network))),
            survey: Survey::default(),
            node_keys: NodeKeys::new(&settings.node_streams),
            hints: Hints::default(),
            reports: Reports::default(),
            started: Instant::now(),
            started_at: SystemTime::now(),
            clients,
            publications: Publications::shared(settings.clients_bytes_max / PUBLICATIONS_SHARE),
            draining_since: OnceLock::new(),
            ending_since: OnceLock::new(),
            stats: Stats::default(),
            settings,
        })
    }

    /// Whether a new client of this pod fits, or else reports it. A pod that shares the sidecar leaves as many places free as it has.
    pub fn admits(&self, addr: &str, ip: Option<IpAddr>, clients_max: usize) -> bool {
        let own = if self.settings.for_host.is_some() { self.clients.len_of(ip) } else { 0 };
        let has_room = self.clients.len() + own < clients_max;
        if !has_room {
            let reason = CloseReason::TooManyClients;
            tracing::warn!(addr, reason = reason.label(), "rejected a client: {}", reason.meaning());
            self.stats.closed[reason as usize].add(1);
            self.note(Incident::Refused, ip, b"");
        }
        has_room
    }

    /// Serves a client in a task of its own. `addr` names it in the log, and `ip` is that of its pod. With TCP, `ends` are the sidecar's and the client's address.
    pub fn adopt(
        self: &Arc<Self>,
        socket: Socket,
        addr: String,
        ip: Option<IpAddr>,
        ends: Option<(SocketAddr, SocketAddr)>,
    ) {
        connection::start(self, socket, addr, ip, ends);
    }

    /// Notes the trouble of a client with this name for the doctor.
    fn note(&self, kind: Incident, ip: Option<IpAddr>, name: &[u8]) {
        let pod = ip.filter(|_| self.settings.for_host.is_some());
        self.reports.note(kind, pod, || match pod {
            Some(ip) if name.is_empty() => ip.to_string(),
            Some(ip) => format!("{:.200}@{ip}", shown(name)),
            None => String::new(),
        });
    }

    /// Checks the servers, and keeps [`health`](Self::health) up to date. Clients reach the Redis only while this runs.
    pub async fn watch(&self) -> WrongKeysAt {
        let has_login = self.redis.as_ref().is_some_and(|redis| redis.has_own_login())
            || self.settings.has_keys_certificate;
        let of_redis = async { Some(redis::watch(self.redis.as_ref()?, &self.clients).await) };
        tokio::select! {
            Some(error) = of_redis => error,
            node = self.survey.repeat(&self.nodes, &self.stats.unreachable, has_login) => WrongKeysAt(format!(
                "has a login for the Redis, but the node {node} has no password, so everybody who reaches this sidecar could use that login; \
                 start the nodes with --password-file and --app-password-file, and give your application the second password"
            )),
            never = self.reports.repeat(self) => never,
            never = silent_pods::watch(&self.clients) => never,
            never = self.nodes.watch(&self.survey) => never,
            never = self.nodes.keep_home() => never,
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

    /// Whether it uses the node at which all sidecars meet.
    pub fn is_at_home(&self) -> bool {
        self.nodes.is_home()
    }

    /// The number of links that it keeps.
    pub fn links(&self) -> usize {
        self.nodes.kept().len()
    }

    /// The number of clients.
    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    /// The memory of all clients and of the record of their messages, in bytes.
    pub fn clients_bytes(&self) -> usize {
        self.clients.bytes() + self.publications.bytes()
    }

    /// Waits until it can end without closing a connection, or for a limited time.
    ///
    /// The sidecar of a host has no such limit, because its clients stay through an upgrade.
    pub async fn outlast_clients(&self) {
        if self.settings.for_host.is_some() {
            while !self.drain() {
                self.clients.quiet_for(QUIET_TIME.min(self.settings.patience)).await;
            }
        } else {
            let _ = timeout(self.settings.leaving_time(), self.clients.quiet_for(QUIET_TIME)).await;
        }
    }

    /// Notes that another sidecar replaces it. Returns whether it can end without closing a connection.
    pub fn drain(&self) -> bool {
        let since = self.draining_since.get_or_init(|| {
            tracing::info!(clients = self.clients(), "drain requested; serving until the clients have left");
            Instant::now()
        });
        since.elapsed() >= DRAIN_TIME_MIN.min(self.settings.patience) && self.clients() == 0
    }

    /// Whether somebody has asked it to [`drain`](Self::drain).
    pub fn is_draining(&self) -> bool {
        self.draining_since.get().is_some()
    }

    /// Closes each client between two commands. Its subscribers continue at the next sidecar. The listeners must be closed.
    pub async fn hand_over(&self) {
        self.ending_since.get_or_init(tokio::time::Instant::now);
        self.clients.wake();
        let _ = timeout(HANDOVER_TIME_MAX, self.clients.none_left()).await;
        // A node takes a link that ends with subscribers for that of a killed sidecar.
        let _ = timeout(LAST_LANES_TIME_MAX, self.nodes.without_lanes()).await;
    }

    /// When it has started.
    pub fn started_at(&self) -> SystemTime {
        self.started_at
    }
}
