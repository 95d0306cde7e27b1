//! A member of a cluster: peer endpoint, data plane, membership, and the client port that depends on it.

use std::{
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use carillon_cluster::{ClusterNode, ClusterSettings, Ended, Identity, LeaseTimes, endpoint_keys, own_addr};
use carillon_config::Settings;
use carillon_mesh::{
    ExchangeSettings, Links, PlaneCommand, PlaneInlet, PlaneOutlet, RecentBounds, Staying,
    quic::{Credentials, EndpointError, EndpointKeys, EndpointSettings, FileCipher, PeerEndpoint},
};
use carillon_raft::{
    LeaseBudget, RaftTimes,
    store::{Disk, DiskError, HistoryFile, replace_folder},
};
use carillon_server::{Listeners, Node, ReservedPorts};
use carillon_system::lock::lock;
use tokio::sync::{mpsc, oneshot, watch};

use crate::app::{
    RunError, census::ClusterCensus, clients::NodeClients, cluster_users::ClusterUsers, history,
    recorder::Recorder,
};

/// Pause before a removed member starts again as a new one, to avoid a tight loop.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Attempts to bind a socket that the node itself has just released.
const BIND_ATTEMPTS: usize = 50;
const BIND_PAUSE: Duration = Duration::from_millis(100);

/// The parts that stay the same when the node becomes a new member.
pub(super) struct MemberNode {
    pub(super) node: Arc<Node>,
    pub(super) clients: Arc<NodeClients>,
    pub(super) census: Arc<ClusterCensus>,
    /// The current membership, for the admin port.
    pub(super) cluster: watch::Sender<Option<Arc<ClusterNode>>>,
    /// Whether the client port is open.
    pub(super) port: watch::Sender<bool>,
    credentials: Mutex<Arc<Credentials>>,
    /// The place for the history of the present data plane.
    history_file: Mutex<Option<HistoryFile>>,
    /// Set when the node has left its cluster.
    staying: Mutex<Staying>,
    /// The peer port was this node's before, so it may be in use for a moment longer.
    has_bound: AtomicBool,
    /// Set if the membership ends for a rescue. It gets the next identity.
    rescue: Mutex<Option<oneshot::Sender<Identity>>>,
}

impl MemberNode {
    /// `users` are the cluster's, unless an ACL file contains them. `grace` is the grace period.
    pub(super) fn new(
        node: Arc<Node>,
        grace: Duration,
        credentials: Credentials,
        users: Option<Arc<ClusterUsers>>,
        recorder: Arc<Recorder>,
    ) -> Self {
        let census = Arc::new(ClusterCensus::new(grace));
        // The node is new, so this is the first call.
        let _ = node.census.set(Arc::clone(&census) as _);
        let clients = Arc::new(NodeClients {
            node: Arc::clone(&node),
            users,
            recorder,
            is_open: watch::Sender::new(false),
        });
        let (cluster, port) = (watch::Sender::new(None), watch::Sender::new(false));
        Self {
            node,
            clients,
            census,
            cluster,
            port,
            credentials: Mutex::new(Arc::new(credentials)),
            history_file: Mutex::default(),
            staying: Mutex::default(),
            has_bound: AtomicBool::new(false),
            rescue: Mutex::default(),
        }
    }

    /// Runs as a member, also as several ones after each other. `disk` is an error if the data folder is corrupt. Returns only with an error.
    pub(super) async fn run(
        &self,
        settings: &Settings,
        mut disk: Result<Disk, DiskError>,
    ) -> Result<(), RunError> {
        loop {
            let damage = match disk {
                Err(error) => Some(error),
                Ok(disk) => match self.run_once(settings, &disk).await {
                    Ok(Ended::DiskFailed) => return Err(RunError::DiskFailed),
                    Ok(Ended::Removed) => None,
                    Err(error) => Some(error.into_damage()?),
                },
            };
            let path = settings.data_dir.clone();
            self.forget_cluster();
            drop(lock(&self.history_file).take());
            let rescue = lock(&self.rescue).take();
            if let Some(done) = rescue {
                // The folder has the keys, and two copies may not fit into the memory.
                self.node.keys.replace(None);
                let opened = open_again(path).await?;
                let identity =
                    Identity::rescue(&opened, cluster_settings(settings.clone()).await?.member()).await?;
                disk = Ok(opened);
                tracing::warn!(
                    cluster = identity.cluster_id,
                    "an operator has formed a new cluster from the data of this node"
                );
                let _ = done.send(identity);
                continue;
            }
            let why =
                damage.as_ref().map_or("the cluster has removed this node".to_owned(), ToString::to_string);
            // Ephemeral nodes start over without their data when the majority is gone.
            if !settings.ephemeral {
                self.wait_for_refill(settings, &why, damage).await?;
            }
            tokio::time::sleep(RESTART_PAUSE).await;
            // On another thread, so that the node can be stopped if its disk hangs.
            let replaced = tokio::task::spawn_blocking(move || {
                let aside = replace_folder(&path)?;
                tracing::warn!(aside = %aside.display(), "{why}; it joins as a new node, with its old data set aside");
                Ok::<_, RunError>(Disk::open_for(&path, true)?)
            });
            disk = Ok(replaced.await.map_err(|error| RunError::Panicked(error.to_string()))??);
        }
    }

    /// Waits until there is a cluster from which this node can get the data again. Otherwise it could form an empty one that looks
    /// healthy. Its folder stays in place meanwhile, so a restart changes nothing.
    async fn wait_for_refill(
        &self,
        settings: &Settings,
        why: &str,
        damage: Option<DiskError>,
    ) -> Result<(), RunError> {
        let (cluster, ..) = self.new_cluster_node(settings, EndpointKeys::random()?).await?;
        let result = match damage {
            Some(error) if cluster.settings.expect == 1 => {
                if cluster.sees_cluster().await {
                    Ok(())
                } else {
                    Err(RunError::corrupt(error, settings))
                }
            }
            _ => {
                cluster.wait_for_cluster(why).await;
                Ok(())
            }
        };
        cluster.stop().await;
        self.forget_cluster();
        result
    }

    /// Ends the membership, and forms a new cluster with its data; `None` if that has begun already.
    pub(super) fn rescue(&self) -> Option<oneshot::Receiver<Identity>> {
        let (mut rescue, (done, result)) = (lock(&self.rescue), oneshot::channel());
        self.cluster.borrow().as_ref().filter(|_| rescue.is_none())?.give_up();
        *rescue = Some(done);
        Some(result)
    }

    /// Runs as the member that has this data folder.
    async fn run_once(&self, settings: &Settings, disk: &Disk) -> Result<Ended, RunError> {
        let (cluster, commands, inlet) = self.new_cluster_node(settings, endpoint_keys(disk).await?).await?;
        if let Some((identity, history)) = Identity::load(disk)?.zip(history::load(disk, &self.cipher())) {
            let _ = commands.send(PlaneCommand::Restore { node: identity.node, history: Box::new(history) });
        }
        *lock(&self.history_file) = Some(disk.history_file());
        let ended = cluster.run(disk, raft_times(settings, disk), inlet.events).await;
        cluster.stop().await;
        Ok(ended?)
    }

    /// Binds the peer socket and starts a data plane. The admin port shows the result until [`forget_cluster`](Self::forget_cluster).
    async fn new_cluster_node(
        &self,
        settings: &Settings,
        keys: EndpointKeys,
    ) -> Result<(Arc<ClusterNode>, mpsc::UnboundedSender<PlaneCommand>, PlaneInlet), RunError> {
        let of_cluster = cluster_settings(settings.clone()).await?;
        let links = Arc::new(Links::default());
        let endpoint = self.bind(settings, keys).await?;
        let (commands, receiver) = mpsc::unbounded_channel();
        let (outlet, inlet) = PlaneOutlet::new();
        let (of_plane, exchange) = (Arc::clone(&links), exchange_settings(settings));
        self.node.on_shard(0, move |shard| shard.start_plane(of_plane, exchange, receiver, outlet));
        let cluster = ClusterNode::new(
            of_cluster,
            rand::random(),
            endpoint,
            links,
            Arc::clone(&self.clients) as _,
            commands.clone(),
            &inlet,
        );
        self.census.set(Arc::clone(&cluster));
        if let Some(users) = &self.clients.users {
            users.set(Some(Arc::clone(&cluster)));
        }
        self.cluster.send_replace(Some(Arc::clone(&cluster)));
        // A reload since the bind has found no endpoint to renew.
        cluster.renew(&lock(&self.credentials)).map_err(EndpointError::from)?;
        Ok((cluster, commands, inlet))
    }

    /// Reloads the peer certificates for new links.
    #[cfg_attr(not(feature = "service"), expect(dead_code, reason = "a service reads certificates again"))]
    pub(super) fn reload_certificates(&self, settings: &Settings) {
        if settings.peer_cert_file.is_none() {
            return;
        }
        match self.renew(settings) {
            Ok(()) => tracing::info!("reloaded the peer certificates; new links use them"),
            Err(error) => {
                tracing::error!(%error, "cannot use the new peer certificates; keeping the old ones");
            }
        }
    }

    /// Reloads the cluster secret and the previous one for new links.
    #[cfg(feature = "service")]
    pub(super) async fn reload_secret(self: &Arc<Self>, settings: &Settings) {
        if settings.cluster_secret_file.is_none() {
            return;
        }
        let (member, settings) = (Arc::clone(self), settings.clone());
        // Deriving a key takes a tenth of a second, in which this thread would accept no clients.
        let renewed = tokio::task::spawn_blocking(move || member.renew(&settings)).await;
        match renewed.unwrap_or_else(|error| Err(RunError::Panicked(error.to_string()))) {
            Ok(()) => tracing::info!("reloaded the cluster secret"),
            Err(error) => tracing::error!(
                %error,
                advice = "the node keeps the old secret; correct the file, or the node cannot restart",
                "the cluster secret was not reloaded"
            ),
        }
    }

    fn renew(&self, settings: &Settings) -> Result<(), RunError> {
        let renewed = credentials(settings)?;
        // Locked first, so that a starting membership cannot miss the change.
        let mut current = lock(&self.credentials);
        if let Some(cluster) = &*self.cluster.borrow() {
            cluster.renew(&renewed).map_err(EndpointError::from)?;
        }
        *current = Arc::new(renewed);
        Ok(())
    }

    /// Drops a membership that has ended, and with it the peer socket.
    pub(super) fn forget_cluster(&self) {
        self.cluster.send_replace(None);
        self.census.forget();
        if let Some(users) = &self.clients.users {
            users.set(None);
        }
    }

    /// Binds the UDP socket in the first shard's runtime, where quinn runs.
    async fn bind(&self, settings: &Settings, keys: EndpointKeys) -> Result<PeerEndpoint, RunError> {
        let addr = settings.peer_addr.ok_or(RunError::Ended)?;
        let settings = EndpointSettings {
            idle: Duration::from_millis(settings.link_idle_ms),
            // QUIC repeats a lost one, and a link survives a pause of the other half. With default times, heartbeats come first on the
            // leader's links.
            keep_alive: Duration::from_millis(settings.link_idle_ms / 2),
        };
        let is_again = self.has_bound.swap(true, Relaxed);
        for attempt in 1.. {
            let (answer, bound) = oneshot::channel();
            let (credentials, keys) = (Arc::clone(&lock(&self.credentials)), keys.clone());
            self.node.on_shard(0, move |shard| {
                let _ =
                    answer.send(PeerEndpoint::bind(addr, &credentials, &keys, settings, &shard.node().tasks));
            });
            match bound.await.map_err(|_| RunError::Ended)? {
                Ok(endpoint) => return Ok(endpoint),
                Err(EndpointError::Bind { source, .. })
                    if source.kind() == std::io::ErrorKind::AddrInUse
                        && is_again
                        && attempt < BIND_ATTEMPTS =>
                {
                    tokio::time::sleep(BIND_PAUSE).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(RunError::Ended)
    }

    /// Opens the client port whenever the node is in the view, until the node stops.
    pub(super) async fn keep_port(&self, ports: &ReservedPorts) -> std::io::Result<()> {
        let mut is_open = self.clients.is_open.subscribe();
        loop {
            let is_stopping = tokio::select! {
                // Checked first: a stopping node must not open its port again.
                biased;
                () = self.node.stopped() => true,
                changed = is_open.wait_for(|is_open| *is_open) => changed.is_err(),
            };
            if is_stopping {
                // The caller waits until the node has left the view, and must not be interrupted.
                return std::future::pending().await;
            }
            let listeners = match Listeners::bind(ports.addrs.clone()) {
                Ok(listeners) => listeners,
                Err(error) => {
                    tracing::error!(%error, "cannot open the client port; retrying");
                    tokio::time::sleep(BIND_PAUSE).await;
                    continue;
                }
            };
            let closed = async {
                let mut is_open = self.clients.is_open.subscribe();
                let _ = is_open.wait_for(|is_open| !*is_open).await;
            };
            self.port.send_replace(true);
            let served = listeners.serve(Arc::clone(&self.node), closed).await;
            self.port.send_replace(false);
            served?;
        }
    }

    /// Leaves the view: transfers leadership, sends all replies, and disconnects clients over some time.
    pub(super) async fn leave(&self, over: Duration) {
        let cluster = self.cluster.borrow().clone();
        if let Some(cluster) = &cluster {
            cluster.drain().await;
        }
        // Another thread closes the port. Until then, a disconnected client could come straight back.
        let _ = self.port.subscribe().wait_for(|is_open| !*is_open).await;
        self.node.close_clients(over).await;
        if cluster.is_some() && self.node.clients() > 0 {
            // The clients do not read their last replies. Their later publishes must get no reply: subscribers that
            // have moved to another node would not get these messages.
            self.node.fence();
        }
        if let Some(cluster) = cluster {
            cluster.leave().await;
            *lock(&self.staying) = cluster.staying().await;
        }
    }

    /// Writes the history of a node that has left.
    pub(super) async fn save_history(&self) {
        let (file, staying) = (lock(&self.history_file).take(), std::mem::take(&mut *lock(&self.staying)));
        if let Some(file) = file {
            history::save(&self.node, file, staying, self.cipher()).await;
        }
    }

    fn cipher(&self) -> FileCipher {
        lock(&self.credentials).cipher.clone()
    }
}

/// Opens a data folder when the last tasks of the previous membership have released it. One may be writing a snapshot.
async fn open_again(path: PathBuf) -> Result<Disk, RunError> {
    loop {
        let path = path.clone();
        match tokio::task::spawn_blocking(move || Disk::open_for(&path, true))
            .await
            .map_err(std::io::Error::from)?
        {
            Err(DiskError::InUse(_)) => tokio::time::sleep(BIND_PAUSE).await,
            opened => return Ok(opened?),
        }
    }
}

/// The credentials for other nodes.
pub(super) fn credentials(settings: &Settings) -> Result<Credentials, RunError> {
    if let Some(secret) = &settings.cluster_secret_file {
        let previous = settings.previous_cluster_secret_file.as_ref();
        return Ok(Credentials::from_secret_files(secret, previous).map_err(EndpointError::from)?);
    }
    match (&settings.peer_ca_file, &settings.peer_cert_file, &settings.peer_key_file) {
        (Some(ca), Some(cert), Some(key)) => {
            Ok(Credentials::from_pem_files(ca, cert, key, settings.peer_cert_name.clone())
                .map_err(EndpointError::from)?)
        }
        _ => Err(RunError::Ended),
    }
}

async fn cluster_settings(mut settings: Settings) -> Result<ClusterSettings, RunError> {
    if let Some(listening) = settings.advertises_by_route() {
        settings.advertise_addr = Some(own_addr(listening, &settings.peers).await.to_string());
    }
    Ok(ClusterSettings {
        name: settings.name.clone(),
        machine: settings.machine.clone().unwrap_or_default(),
        advertise: settings.advertise()?,
        peers: settings.peers.clone(),
        expect: settings.expected()?,
        times: LeaseTimes {
            lease: settings.lease_ms * 1_000_000,
            eviction: settings.eviction_ms * 1_000_000,
        },
        renewal: Duration::from_millis(settings.renewal_ms()),
        dead_after: Duration::from_secs(settings.dead_after_s),
        is_ephemeral: settings.ephemeral,
    })
}

pub(super) fn exchange_settings(settings: &Settings) -> ExchangeSettings {
    let ns = |ms: u64| ms * 1_000_000;
    ExchangeSettings {
        grace: ns(settings.grace_ms),
        unacked_bytes_max: settings.unacked_bytes_max as usize,
        lease: ns(settings.lease_ms),
        eviction: ns(settings.eviction_ms),
        // A node that lacks a message is evicted before the message is dropped: it has the eviction time to
        // receive it, and the same again until its last lease has expired.
        ring_time: ns(3 * settings.eviction_ms),
        recent: RecentBounds { bytes_max: settings.recent_bytes_max as usize, time: ns(settings.recent_ms) },
    }
}

/// Election times for the disk and the lease. Logs a warning if the disk is too slow for any.
fn raft_times(settings: &Settings, disk: &Disk) -> RaftTimes {
    let (sync, budget) = (disk.sync_times(), lease_budget(settings));
    // openraft reads its times once, before there are links.
    let round_trip = Duration::ZERO;
    let times = RaftTimes::fitting(settings.election_ms, sync.at_start_max(), round_trip, budget);
    tracing::info!(
        disk_sync_ms = sync.at_start().as_millis() as u64,
        disk_sync_ms_max = sync.at_start_max().as_millis() as u64,
        election_ms_min = times.election_min_ms,
        election_ms_max = times.election_max_ms,
        heartbeat_ms = times.heartbeat_ms,
        "election times"
    );
    times
}

/// A warning if `--election-ms` leaves the disks less time than its default does.
#[cfg(feature = "service")]
pub fn election_warning(settings: &Settings) -> Option<String> {
    let sync_ms_max = |election_ms, lease_ms: u64| {
        let budget = lease_budget(&settings.clone().lease_ms(lease_ms));
        let times = RaftTimes::fitting(election_ms, Duration::ZERO, Duration::ZERO, budget);
        times.disk_sync_max(Duration::ZERO, budget).unwrap_or_default().as_millis()
    };
    let Settings { election_ms, lease_ms, .. } = *settings;
    let default_ms = Settings::default().election_ms;
    if election_ms <= default_ms {
        return None;
    }
    let (own, usual) = (sync_ms_max(election_ms, lease_ms), sync_ms_max(default_ms, lease_ms));
    let enough =
        (lease_ms..2 * lease_ms).step_by(100).find(|longer| sync_ms_max(election_ms, *longer) >= usual)?;
    (enough > lease_ms).then(|| {
        format!(
            "with --election-ms {election_ms}, an election ends within a lease only if disks sync within {own} ms, instead of \
             {usual} ms; raise --lease-ms to {enough}, and --eviction-ms by as much"
        )
})
}

fn lease_budget(settings: &Settings) -> LeaseBudget {
    LeaseBudget { lease_ms: settings.lease_ms, renewal_ms: settings.renewal_ms() }
}
