//! A node inside another program.

use std::{net::SocketAddr, sync::Arc};

use carillon_client::{Address, Client, ClientSettings};
use carillon_config::Settings;
use carillon_server::{ClientAddrs, Log};
use serde_json::Value;
use tokio::{runtime::Handle, sync::Mutex, task::JoinHandle};

use crate::app::{InProcess, RunError, admin_api::AdminApi, node_builder::Prepared};
use crate::observed::Observed as _;

/// A node of Carillon inside this process.
///
/// The shards, and a member's leases and Raft, have their own threads. Everything else runs on the current tokio runtime. A process can
/// contain several nodes. A node installs no signal handler, logger or recorder of metrics: it logs with
/// [`tracing`], and its metrics are on its admin port. It changes only one property of the process: it raises
/// the limit on open files to what [`clients_max`](Settings::clients_max) needs, if the system allows it.
///
/// ```
/// use carillon_broker::{Broker, Settings, client::Event};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let folder = tempfile::tempdir()?;
/// # let data_dir = folder.path().join("data");
/// let any_port = ([127, 0, 0, 1], 0);
/// let settings = Settings::default().client_addr(any_port).admin_addr(any_port).data_dir(data_dir);
///
/// let broker = Broker::start(settings).await?;
/// broker.ready().await?;
/// println!("redis://{}", broker.client_addr().expect("a port without TLS"));
///
/// // This client needs no socket. Clients of other programs use the address.
/// let client = broker.client();
/// let mut news = client.subscribe(["news"]).await?;
/// assert_eq!(client.publish("news", "hello").await?, 1);
/// let Some(Ok(Event::Message(message))) = news.next().await else { panic!("a message comes first") };
/// assert_eq!(message.payload, "hello");
///
/// broker.shutdown().await?;
/// # Ok(())
/// # }
/// ```
///
/// The [settings](Settings) are the flags of the binary. A member of a cluster needs `peer_addr`, `peers` and
/// a `cluster_secret_file`, which can be [in memory](carillon_system::Contents):
///
/// ```
/// use carillon_broker::{Contents, Settings};
///
/// # let secret = "64 letters from openssl rand -hex 32";
/// let settings = Settings::default()
///     .name("a")
///     .peer_addr(([10, 0, 0, 1], 7379))
///     .peers(["10.0.0.1:7379", "10.0.0.2:7379", "10.0.0.3:7379"])
///     .cluster_secret_file(Contents::new(secret));
/// assert_eq!(settings.check(), Ok(()));
/// ```
///
/// The node reads the files of its settings when it starts. The binary also reloads them when they change; an
/// embedding program restarts its node instead. Only the operators' token is read for each request. The
/// program configures logging: `log_format` has no effect, and `log_level` only with
/// [`start_with`](Self::start_with).
///
/// Dropping the value stops the node like [`shutdown`](Self::shutdown), in the background, as long as the
/// runtime exists. If the runtime ends first, the node ends without a graceful shutdown: its clients are
/// disconnected, and [`shutdown`](Self::shutdown) returns [`RuntimeEnded`](RunError::RuntimeEnded).
#[must_use = "dropped, the node stops"]
pub struct Broker {
    admin_api: Arc<AdminApi>,
    client_addrs: ClientAddrs,
    admin_addr: SocketAddr,
    runtime: Handle,
    /// `None` after its end has been awaited.
    running: Mutex<Option<JoinHandle<Result<(), RunError>>>>,
}

impl Broker {
    /// Starts a node on the current runtime, which needs time and IO. Returns when its addresses are bound. A
    /// member of a cluster accepts clients when it is [`ready`](Self::ready).
    ///
    /// # Errors
    ///
    /// Invalid settings, addresses in use, a data folder in use or corrupt. Then nothing keeps running. After
    /// a cancellation this takes a moment.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime with time and IO enabled.
    pub async fn start(settings: Settings) -> Result<Self, RunError> {
        Self::start_with(settings, Log::new(|_| {})).await
    }

    /// Starts a node that can change the log level, for CONFIG SET loglevel and the admin port.
    ///
    /// ```
    /// use carillon_broker::{Broker, Log, Settings};
    /// use tracing_subscriber::{filter::Targets, prelude::*, reload};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (filter, handle) = reload::Layer::new("info".parse::<Targets>()?);
    /// tracing_subscriber::registry().with(filter).with(tracing_subscriber::fmt::layer()).init();
    /// let log = Log::new(move |levels| {
    ///     if let Ok(targets) = levels.parse::<Targets>() {
    ///         let _ = handle.reload(targets);
    ///     }
    /// });
    /// # let (data, any_port) = (tempfile::tempdir()?, ([127, 0, 0, 1], 0));
    /// # let settings = Settings::default().data_dir(data.path()).client_addr(any_port).admin_addr(any_port);
    /// let broker = Broker::start_with(settings, log).await?;
    /// # broker.shutdown().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Those of [`start`](Self::start), and its panics.
    pub async fn start_with(settings: Settings, log: Log) -> Result<Self, RunError> {
        Self::start_with_ports(settings, true, log).await
    }

    /// Starts a node that opens no admin port, whatever [`admin_addr`](Settings::admin_addr) says. [`status`](Self::status) and
    /// [`readiness`](Self::readiness) still work. Without the feature `admin`, every node starts in this way.
    ///
    /// # Errors
    ///
    /// Those of [`start`](Self::start), and its panics.
    pub async fn start_without_admin_port(settings: Settings) -> Result<Self, RunError> {
        Self::start_with_ports(settings, false, Log::new(|_| {})).await
    }

    /// Starts a node with a [`Log`], and with or without its admin port. Our package for Node.js uses it.
    #[doc(hidden)]
    pub async fn start_with_ports(
        settings: Settings,
        has_admin_port: bool,
        log: Log,
    ) -> Result<Self, RunError> {
        Prepared::new(settings, None, has_admin_port, log).await.map(Self::run)
    }

    fn run(prepared: Prepared) -> Self {
        let admin_api = Arc::clone(&prepared.admin_api);
        let (client_addrs, admin_addr) = (prepared.client_addrs.clone(), prepared.admin_addr());
        #[expect(clippy::disallowed_methods, reason = "`ended` returns its panic")]
        let running = Mutex::new(Some(tokio::spawn(prepared.run())));
        Self { admin_api, client_addrs, admin_addr, runtime: Handle::current(), running }
    }

    /// From now on, each change of keys at this node gets an error with this reason. Our package for Node.js uses it for a temporary folder.
    #[doc(hidden)]
    pub fn ban_changes(&self, reason: String) {
        let _ = self.admin_api.node.ban_on_changes.set(reason);
    }

    /// The first address for clients without TLS, with the assigned port if the configuration has port 0.
    /// `None` if only TLS is allowed.
    pub fn client_addr(&self) -> Option<SocketAddr> {
        self.client_addrs.plain.first().copied()
    }

    /// The address for clients with TLS, if there is one.
    pub fn tls_addr(&self) -> Option<SocketAddr> {
        self.client_addrs.tls
    }

    /// The address of the admin port; `0.0.0.0:0` if the node has [none](Self::start_without_admin_port).
    pub fn admin_addr(&self) -> SocketAddr {
        self.admin_addr
    }

    /// A client of this node without a socket. Requests need no network, and all subscribers in the process
    /// share one copy of a message. Clients and their subscriptions do not keep the node running: after its
    /// shutdown, they end with an error.
    ///
    /// Otherwise it is an ordinary client. It counts as a receiver, in PUBSUB and for the limits. It is
    /// disconnected, with the reason, when the node is fenced or when it reads too slowly. It then reconnects
    /// and resumes, or reports a [`Gap`](carillon_client::Event::Gap). While the node is fenced, another node of
    /// the cluster serves the client. It has all rights, whatever the node's users are.
    pub fn client(&self) -> Client {
        self.client_with(Vec::new(), ClientSettings::default())
    }

    /// Like [`client`](Self::client), with settings, and with other nodes of the cluster to use while this
    /// one is not in the view. It prefers this node for new connections, but does not return from another one
    /// by itself.
    pub fn client_with(&self, others: Vec<Address>, settings: ClientSettings) -> Client {
        let transport = self.transport();
        let this = Address::new(transport.endpoint());
        let addresses = std::iter::once(this).chain(others).collect();
        Client::with(addresses, Arc::new(transport), settings)
    }

    /// The transport to this node for clients in this process, as used by [`client`](Self::client).
    pub fn transport(&self) -> InProcess {
        InProcess::new(&self.admin_api, self.runtime.clone())
    }

    /// Whether the node accepts clients now, or the reason why not.
    pub fn readiness(&self) -> Result<(), String> {
        self.admin_api.readiness()
    }

    /// Waits until the node accepts clients. For a member of a cluster this means until it is in the view,
    /// which can take any time; [`readiness`](Self::readiness) returns what is missing. Cancellation is safe.
    ///
    /// # Errors
    ///
    /// [`RunError::Ended`] if the node stops before.
    pub async fn ready(&self) -> Result<(), RunError> {
        if self.admin_api.node.is_stopping() {
            return Err(RunError::Ended);
        }
        let Some(member) = &self.admin_api.member else { return Ok(()) };
        let mut port = member.port.subscribe();
        let serves = async {
            while port.wait_for(|is_open| *is_open).await.is_ok() {
                if self.readiness().is_ok() {
                    return Ok(());
                }
                // The thread `cluster` shows its condition a moment after it has asked for the port.
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            }
            Err(RunError::Ended)
        };
        tokio::select! {
            result = serves => result,
            () = self.admin_api.node.stopped() => Err(RunError::Ended),
        }
    }

    /// The status of the node, as in `/status` of the admin port. These keys are stable; others may change between
    /// versions:
    ///
    /// | key | content |
    /// |---|---|
    /// | `name`, `version` | texts |
    /// | `healthy` | whether the node serves, and all troubles are notes |
    /// | `troubles` | what is wrong with the node or its cluster, the worst first: each has `kind`, `severity` (`note`, `warning` or `error`), `seen`, `advice`, `runbook`, and the nodes in `at` |
    /// | `condition`, `reason` | `joining`, `entering`, `serving` or `draining`; for the first two the reason |
    /// | `in_view` | whether the node accepts clients |
    /// | `clients` | number of connected clients |
    /// | `keys` | numbers of `strings`, `streams`, their `entries`, and `readers` that wait for more; approximate memory in `bytes`; the `capacity` of the volume, and `volume_nearly_full`; the `oldest_release` that can open the data folder, or `null` if the keys exclude none |
    ///
    /// For a member of a cluster also:
    ///
    /// | key | content |
    /// |---|---|
    /// | `node`, `leader` | its id, and that of the leader; `null` for none |
    /// | `role` | `leader`, `follower`, `candidate`, `learner`, or `none` before it is a member |
    /// | `expect` | the number of nodes that form a cluster; one with fewer members is not healthy |
    /// | `epoch`, `term` | epoch of the view, term of Raft |
    /// | `lease_ms_left` | milliseconds until the lease expires |
    /// | `delays` | `disk_sync_ms` (the slowest sync of the last 30 to 60 seconds), `disk_sync_ms_usual` (the median of the last five), `disk_sync_ms_max` (the slowest sync that still lets a new leader be elected before leases expire; `null` for none), `round_trip_us`, `election_ms_min`, `election_ms_max`, `commit_wait_ms` |
    /// | `machine`, `critical_host` | its host, and a shared host whose loss would leave no majority of the voters; `null` for none |
    /// | `snapshot` | `bytes` and `total_bytes` while the leader sends its keys to this node; otherwise `null` |
    /// | `warnings` | texts about clocks, secrets and links of its peers |
    /// | `members` | a list with `id`, `name`, `addr`, `in_view`, `voter`, `link_up`, `rtt_us` (round trip in microseconds, `null` without a link), `lag` (unacknowledged messages) |
    pub async fn status(&self) -> Value {
        self.admin_api.status().await
    }

    /// The number of connected clients.
    pub fn clients(&self) -> usize {
        self.admin_api.node.clients()
    }

    /// Tells the node to stop, like [`shutdown`](Self::shutdown), without waiting; [`ended`](Self::ended)
    /// waits.
    pub fn stop(&self) {
        self.admin_api.node.stop();
    }

    /// Waits until the node ends by itself: because of a disk error, SHUTDOWN, or a drain through the admin
    /// port. Cancellation is safe.
    ///
    /// # Errors
    ///
    /// Why the node could not continue. Only one call returns it.
    pub async fn ended(&self) -> Result<(), RunError> {
        let mut running = self.running.lock().await;
        let Some(task) = &mut *running else { return Ok(()) };
        let ended = task.await;
        *running = None;
        ended.unwrap_or_else(|error| {
            Err(if error.is_panic() { RunError::Panicked(error.to_string()) } else { RunError::RuntimeEnded })
        })
    }

    /// Stops the node, as SIGTERM stops the binary. All commands of clients get their replies. A member
    /// leaves its cluster and disconnects its clients over the drain time. When this returns, no task, port
    /// or open file of the node is left, and no thread except for a few idle ones that the store's library
    /// keeps for the whole process. If cancelled, the shutdown continues in the background.
    ///
    /// # Errors
    ///
    /// Why the node had already ended, or could not end gracefully.
    pub async fn shutdown(self) -> Result<(), RunError> {
        self.stop();
        self.ended().await
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.stop();
    }
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Broker")
            .field("client_addrs", &self.client_addrs)
            .field("admin_addr", &self.admin_addr)
            .finish_non_exhaustive()
    }
}
