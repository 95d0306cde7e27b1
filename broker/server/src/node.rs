//! The state that all shards of a node share.

use std::{
    io,
    net::IpAddr,
    rc::Rc,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use ahash::RandomState;
use carillon_hub::Rosters;
use carillon_keys::NodeKeys;
use carillon_mesh::ExchangeSettings;
use carillon_proto::peer::TraceClient;
use carillon_proto::pipe::{ClientEnd, Form, pipe};
use carillon_status::Trouble;
use carillon_system::Tasks;
use tokio::sync::{Notify, oneshot, watch};

use crate::{
    Census, CloseReason, Directory, Gate, LiveSettings, Shard, ShardStats, Tls, UnknownCommands,
    access::Access,
    bridges::Bridges,
    command::script_cache::Scripts,
    discovery::Discovery,
    listen::per_address::{AddressSlot, Addresses},
    observe::{incidents::Incidents, losses::Losses, resumable::Resumable, sidecar_hosts::SidecarHosts},
    resume::{bookmarks::KeptBookmarks, demand::Demand, relay::Lacked},
    settings::without_effect::SettingsWithoutEffect,
    shard::{
        drain::DrainPlan,
        inbox::{Envelope, Inbox},
        pause::Pause,
        subscriptions_first::Looks,
    },
    subscriptions::lists::WaitingLists,
    transport::{Caller, Ends, Socket, SocketKind},
};

/// How long a stopping node waits for its last connections.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(8);

/// The addresses of a connection inside this process, for CLIENT LIST.
const IN_PROCESS: &str = "in-process:0";

/// Settings for serving clients.
#[derive(Debug)]
pub struct NodeSettings {
    /// Threads that serve clients, 1 to 64.
    pub shards: usize,
    /// Longest argument of a request, in bytes.
    pub argument_bytes_max: usize,
    /// Milliseconds for which data may stay unacknowledged and probes unanswered.
    pub user_timeout_ms: u64,
    /// The TCP port for INFO.
    pub tcp_port: u16,
    /// What Sentinel and Cluster clients learn about the node.
    pub discovery: Discovery,
    /// All settings, including those that can change at run time.
    pub live: LiveSettings,
}

#[cfg(test)]
impl NodeSettings {
    /// The settings of a node without ports, for tests.
    pub(crate) fn of_test(shards: usize) -> Self {
        let live = LiveSettings::new(&carillon_config::Settings::default(), super::Log::new(|_| {}));
        let discovery = Discovery::default();
        Self { shards, argument_bytes_max: 1024, user_timeout_ms: 0, tcp_port: 0, discovery, live }
    }
}

/// The state that shards, listeners and the admin port share.
#[derive(Debug)]
pub struct Node {
    /// The settings for serving clients.
    pub settings: NodeSettings,
    /// All tasks of the node.
    pub tasks: Tasks,
    /// The subscriptions of all shards.
    pub directory: Directory,
    /// The subscribers of all nodes, on a member of a cluster.
    pub rosters: Mutex<Rosters>,
    /// Whether its own roster may have a session whose connection has ended. The messages of other nodes need no lock otherwise.
    pub(crate) has_just_left: AtomicBool,
    /// Counters of each shard.
    pub stats: Box<[ShardStats]>,
    /// When the node started.
    pub started: Instant,
    /// 40 hexadecimal digits that identify this run of the node.
    pub run_id: String,
    /// The id of its cluster. A node that runs alone has that of its run.
    pub cluster_id: Mutex<String>,
    pub(crate) hasher: RandomState,
    pub(crate) inboxes: Box<[Inbox]>,
    pub(crate) pause: Pause,
    /// Whether the node is a member of a cluster.
    pub is_member: bool,
    /// Whether publishes pass through the first shard's data plane. On a member of a cluster
    /// they always do; on a single node, from the first client on that wants message numbers.
    pub(super) has_plane: AtomicBool,
    /// The settings for the data plane of a single node. Set once.
    pub single_node_plane: OnceLock<ExchangeSettings>,
    /// Number of shards with connections that get message numbers.
    pub(super) numbered: AtomicU64,
    pub(super) demand: Demand,
    /// The node's lease.
    pub gate: Gate,
    /// Asks other nodes about their subscriptions. Set once, on a member of a cluster.
    pub census: OnceLock<Arc<dyn Census>>,
    pub(super) lists: WaitingLists,
    /// The node's keys. A log changes them.
    pub keys: NodeKeys,
    /// Why no client of this node may change keys. Set once, by an embedding program.
    pub ban_on_changes: OnceLock<String>,
    /// What was lost lately.
    pub losses: Losses,
    /// Why the node could not start again, if its files have changed in that way.
    pub rejected_files: Mutex<Option<Trouble>>,
    /// Users and their rights.
    pub(crate) access: Access,
    /// The scripts for EVALSHA.
    pub(crate) scripts: Scripts,
    /// Redis's settings without effect.
    pub(crate) without_effect: SettingsWithoutEffect,
    /// Unsupported commands that clients have sent.
    pub unknown: UnknownCommands,
    /// The client port's certificates. Set once, if there is a port with TLS.
    pub tls: OnceLock<Tls>,
    /// The certificate for links on the port without TLS. Unless it is set at the start, the first link creates one.
    pub link_tls: OnceLock<Tls>,
    /// Publishers must wait until other nodes have caught up.
    pub plane_is_full: AtomicBool,
    /// A publisher waits while this many of its bytes have no reply, so that its flood does not fill slow links.
    pub publisher_bytes_max: AtomicUsize,
    pub(crate) lacked: Lacked,
    pub(crate) looks: Looks,
    /// Turns of all shards with a request whose client waits. Its result can depend on any shard.
    pub(crate) awaited_turns: AtomicU64,
    /// Connections in MONITOR mode on all shards.
    pub(crate) monitors: AtomicUsize,
    pub(crate) incidents: Incidents,
    pub(crate) bridges: Bridges,
    pub(crate) bookmarks: KeptBookmarks,
    pub(crate) sidecar_hosts: SidecarHosts,
    /// The pods whose sidecars have no client.
    pub(crate) idle_pods: SidecarHosts,
    pub(crate) resumable: Mutex<Resumable>,
    clients: AtomicUsize,
    /// The links of sidecars. Their lanes count as clients.
    pub(crate) links: AtomicUsize,
    /// Signals that a connection has ended.
    left: Notify,
    accepted: AtomicUsize,
    refused: [AtomicU64; CloseReason::ALL.len()],
    addresses: Arc<Addresses>,
    is_stopping: AtomicBool,
    stop: watch::Sender<bool>,
}

impl Node {
    /// A node without threads. [`start`](Self::start) adds them.
    pub fn new(settings: NodeSettings, is_member: bool, hasher: RandomState, run_id: String) -> Arc<Self> {
        let shards = settings.shards;
        Arc::new_cyclic(|node: &Weak<Self>| Self {
            directory: Directory::new(shards, &hasher),
            rosters: Mutex::new(Rosters::new(&hasher)),
            has_just_left: AtomicBool::new(false),
            stats: (0..shards).map(|_| ShardStats::default()).collect(),
            started: Instant::now(),
            cluster_id: Mutex::new(run_id.clone()),
            run_id,
            hasher,
            inboxes: (0..shards).map(|_| Inbox::default()).collect(),
            pause: Pause::default(),
            is_member,
            has_plane: AtomicBool::new(is_member),
            single_node_plane: OnceLock::new(),
            numbered: AtomicU64::new(0),
            demand: Demand::default(),
            gate: if is_member { Gate::of_member() } else { Gate::of_single_node() },
            census: OnceLock::new(),
            lists: WaitingLists::default(),
            keys: Self::keys(node.clone()),
            ban_on_changes: OnceLock::new(),
            losses: Losses::default(),
            rejected_files: Mutex::default(),
            access: Access::default(),
            scripts: Scripts::default(),
            without_effect: SettingsWithoutEffect::default(),
            unknown: UnknownCommands::default(),
            tls: OnceLock::new(),
            link_tls: OnceLock::new(),
            lacked: Lacked::default(),
            looks: Looks::new(settings.shards),
            publisher_bytes_max: AtomicUsize::new(usize::MAX),
            plane_is_full: AtomicBool::new(false),
            awaited_turns: AtomicU64::new(0),
            monitors: AtomicUsize::new(0),
            incidents: Incidents::default(),
            bookmarks: KeptBookmarks::default(),
            bridges: Bridges::default(),
            sidecar_hosts: SidecarHosts::default(),
            idle_pods: SidecarHosts::default(),
            resumable: Mutex::new(Resumable::new(&settings.live.current())),
            clients: AtomicUsize::new(0),
            links: AtomicUsize::new(0),
            left: Notify::new(),
            accepted: AtomicUsize::new(0),
            refused: std::array::from_fn(|_| AtomicU64::new(0)),
            addresses: Addresses::new(),
            is_stopping: AtomicBool::new(false),
            stop: watch::Sender::new(false),
            settings,
            tasks: Tasks::default(),
        })
    }

    fn keys(node: Weak<Self>) -> NodeKeys {
        NodeKeys::new(move |event| {
            if let Some(node) = node.upgrade() {
                node.on_shard(0, |first| first.follow_log(event));
            }
        })
    }

    /// Starts the threads of the shards. Each ends when the node stops and its last connection is closed.
    pub fn start(self: &Arc<Self>) -> io::Result<Vec<JoinHandle<()>>> {
        (0..self.settings.shards)
            .map(|index| {
                let node = Arc::clone(self);
                let name = format!("shard-{index}");
                std::thread::Builder::new().name(name).spawn(move || Shard::run(index, node))
            })
            .collect()
    }

    /// The text of a script for EVALSHA.
    pub fn script(&self, digest: &str) -> Option<bytes::Bytes> {
        self.scripts.get(digest).map(|script| script.source.clone())
    }

    /// The number of connections.
    pub fn clients(&self) -> usize {
        self.clients.load(Ordering::Relaxed)
    }

    /// The number of connections rejected for a reason.
    pub fn refused(&self, reason: CloseReason) -> u64 {
        self.refused[reason.index()].load(Ordering::Relaxed)
    }

    /// Tells the node to stop, because of SHUTDOWN or a signal.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.stop.send_replace(true);
    }

    /// Whether the node should stop.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Waits until the node should stop.
    pub async fn stopped(&self) {
        // The sender lives as long as the node, so this cannot fail.
        let _ = self.stop.subscribe().wait_for(|stop| *stop).await;
    }

    /// Closes all connections when their commands have replies, spread over some time, and waits for the last
    /// one. Subscribing connections come first.
    pub async fn close_clients(&self, over: Duration) {
        self.pause.end();
        let (mut subscribers, mut others) = (0, 0);
        for counted in self.ask_shards(None, |shard| shard.count_subscribers()) {
            // A shard that has ended has no connections.
            let (of_shard, others_of_shard) = counted.await.unwrap_or_default();
            subscribers += of_shard;
            others += others_of_shard;
        }
        let plan = DrainPlan::new(over, subscribers, others);
        self.on_each_shard(move |shard| shard.drain(plan));
        let all_left = async {
            while self.clients() + self.links.load(Ordering::Relaxed) > 0 {
                self.left.notified().await;
            }
        };
        if tokio::time::timeout(over + DRAIN_TIME_MAX, all_left).await.is_err() {
            tracing::warn!(clients = self.clients(), "some clients did not read their last replies");
        }
    }

    /// Ends the threads of the shards with all their tasks.
    pub fn end(&self) {
        self.on_each_shard(|shard| shard.end());
    }

    /// Ends the lease and closes every connection without further output.
    pub fn fence(&self) {
        self.gate.close();
        // Shards check the lease when they have output. Shards without output must check it now.
        self.on_each_shard(|shard| shard.schedule_flush());
    }

    /// Runs a function on a shard's thread.
    pub fn on_shard(&self, index: usize, action: impl FnOnce(&Rc<Shard>) + Send + 'static) {
        self.inboxes[index].push(Envelope::Run(Box::new(action)));
    }

    /// Asks all shards except `but`. The caller must not block a shard's thread while it waits.
    pub(crate) fn ask_shards<T: Send + 'static>(
        &self,
        but: Option<usize>,
        ask: impl Fn(&Rc<Shard>) -> T + Clone + Send + 'static,
    ) -> Vec<oneshot::Receiver<T>> {
        let asked = (0..self.inboxes.len()).filter(|index| Some(*index) != but).map(|index| {
            let (answer, answered) = oneshot::channel();
            let ask = ask.clone();
            // The asking task may have ended.
            self.on_shard(index, move |shard| drop(answer.send(ask(shard))));
            answered
        });
        asked.collect()
    }

    pub(crate) fn on_each_shard(&self, action: impl Fn(&Rc<Shard>) + Clone + Send + 'static) {
        for index in 0..self.inboxes.len() {
            self.on_shard(index, action.clone());
        }
    }

    /// The sum of a counter over all shards.
    pub fn total(&self, counter: impl Fn(&ShardStats) -> u64) -> u64 {
        self.stats.iter().map(counter).sum()
    }

    /// Passes a connection to the next shard in turn. If the node rejects it, returns it with the reason.
    pub(crate) fn adopt(
        &self,
        kind: SocketKind,
        ends: Ends,
        ip: Option<IpAddr>,
    ) -> Result<(), (SocketKind, CloseReason)> {
        if !self.gate.admits() {
            // The node was fenced while this connection was accepted.
            return Ok(());
        }
        let caller = match self.take_place(&ends.peer, ip) {
            Ok(address_slot) => Caller { ends, address_slot },
            Err(reason) => return Err((kind, reason)),
        };
        let shard = self.accepted.fetch_add(1, Ordering::Relaxed) % self.settings.shards;
        self.inboxes[shard].push(Envelope::Adopt(Socket { kind, caller }));
        Ok(())
    }

    /// Counts a new client until [`release`](Self::release), if the limits allow it.
    pub(crate) fn take_place(
        &self,
        peer: &str,
        ip: Option<IpAddr>,
    ) -> Result<Option<AddressSlot>, CloseReason> {
        let live = &self.settings.live;
        let slot = ip.map(|ip| self.addresses.take(ip, &live.limits.clients_per_address));
        if let Some(None) = slot {
            return Err(self.refuse(peer, CloseReason::AddressLimit));
        }
        if self.clients.fetch_add(1, Ordering::Relaxed) as u64 >= live.clients_max.get() {
            self.clients.fetch_sub(1, Ordering::Relaxed);
            return Err(self.refuse(peer, CloseReason::TooManyClients));
        }
        Ok(slot.flatten())
    }

    /// Adds a connection from inside this process. It has all rights until it logs in as a user; otherwise it
    /// is like any other.
    pub fn connect(&self, form: Form) -> Result<ClientEnd, CloseReason> {
        if self.is_stopping() {
            return Err(CloseReason::Shutdown);
        }
        if !self.gate.admits() {
            return Err(CloseReason::Fenced);
        }
        let (client, end) = pipe(form);
        let adopted = self.adopt(SocketKind::Pipe(end), Ends::named(IN_PROCESS), None);
        adopted.map(|()| client).map_err(|(_, reason)| reason)
    }

    /// Counts a rejected connection. Strangers can cause this at will, so the log gets only some of them.
    fn refuse(&self, peer: &str, reason: CloseReason) -> CloseReason {
        self.incidents.note_end(reason, || TraceClient { addr: peer.to_owned(), ..TraceClient::default() });
        let count = self.count_refused(reason);
        if count.is_power_of_two() {
            let (limit, reason) = (&self.settings.live, reason.label());
            let (max, per_address) = (limit.clients_max.get(), limit.limits.clients_per_address.get());
            tracing::warn!(addr = peer, reason, count, max, per_address, "rejected a client");
        }
        reason
    }

    /// The number of connections that were closed or rejected for a reason.
    pub fn closed(&self, reason: CloseReason) -> u64 {
        self.total(|stats| stats.closed[reason.index()].get()) + self.refused(reason)
    }

    /// Counts a rejected connection. Returns the number for this reason.
    pub(crate) fn count_refused(&self, reason: CloseReason) -> u64 {
        self.refused[reason.index()].fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Records that a connection has ended.
    pub(crate) fn release(&self) {
        self.clients.fetch_sub(1, Ordering::Relaxed);
        self.left.notify_one();
    }

    /// Records that a link has ended.
    pub(crate) fn release_link(&self) {
        self.links.fetch_sub(1, Ordering::Relaxed);
        self.left.notify_one();
    }
}
