//! A node of a cluster: its tasks, and the state that they share.
//!
//! Each file has one task, with the state that only this task changes. `member.rs` runs the [`Core`], which makes
//! the decisions about membership.

mod bootstrap;
mod census;
mod connections;
mod consent;
mod counts;
mod delays;
mod everywhere;
mod foreign_clusters;
mod hosts;
mod local_node;
mod majority;
mod member;
mod peer_checks;
mod reads;
mod remote_clients;
mod rosters;
mod rpc_server;
mod slow_links;
mod start;
mod status;
mod stream_ends;
mod successor;
mod trace;
mod users;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use carillon_keys::Rules;
use carillon_mesh::{
    Holdings, Lag, Links, PlaneCommand, PlaneInlet, PlaneProgress, View,
    quic::{Link, PeerEndpoint, PeerError},
};
use carillon_proto::{
    link::Standing,
    peer::{Hello, Refusal, VERSION, VERSION_OLDEST, VERSION_WITH_FIFTH_RULES, Welcome, reply, request},
};
use carillon_raft::{ClusterState, Member, RaftNode, Role};
use carillon_system::{Tasks, clock, lock::lock};
use tokio::sync::{Notify, mpsc, watch};

use self::{
    connections::KnownPeers, consent::Consent, foreign_clusters::ForeignClusters, majority::LostMajority,
    member::Asker, rosters::Rounds, successor::Successor,
};
pub use self::{
    delays::Delays,
    everywhere::Unconfirmed,
    local_node::{ClientPort, LocalNode, Subscriptions},
    peer_checks::PeerChecks,
    start::StartError,
    status::status_of_keys,
    users::UsersError,
};
use crate::{Condition, Core, Identity, Input, LeaseTimes, TimedStanding, discovery};
pub use counts::Counted;

/// Settings of a node's membership.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// The node's name.
    pub name: String,
    /// The host that it runs on; empty if unknown.
    pub machine: String,
    /// The address for other nodes: host and port.
    pub advertise: String,
    /// The addresses of peers: `host:port` each.
    pub peers: Vec<String>,
    /// Number of nodes that form a cluster.
    pub expect: u32,
    /// Lease and eviction time.
    pub times: LeaseTimes,
    /// Interval of the requests for a lease.
    pub renewal: Duration,
    /// Absence after which a member is removed permanently.
    pub dead_after: Duration,
    /// The node's disk does not outlive its process.
    pub is_ephemeral: bool,
}

impl ClusterSettings {
    /// This node, for the replicated state.
    pub fn member(&self) -> Member {
        Member { name: self.name.clone(), addr: self.advertise.clone() }
    }
}

/// Counters since the start of the process.
#[derive(Debug, Default)]
pub struct Counters {
    /// Views installed.
    pub views: AtomicU64,
    /// How often this node was fenced.
    pub fences: AtomicU64,
    /// Nodes that it has evicted as the leader.
    pub evictions: AtomicU64,
    /// Elections that it has won.
    pub elections_won: AtomicU64,
    /// Lost links.
    pub links_lost: AtomicU64,
}

/// A cluster node.
#[derive(Debug)]
pub struct ClusterNode {
    /// The node's settings.
    pub settings: ClusterSettings,
    /// A random number that identifies this run.
    pub run: u64,
    endpoint: PeerEndpoint,
    /// The links to the other nodes.
    pub links: Arc<Links>,
    clients: Arc<dyn LocalNode>,
    plane: mpsc::UnboundedSender<PlaneCommand>,
    progress: watch::Receiver<PlaneProgress>,
    holdings: watch::Receiver<Arc<Holdings>>,
    /// The view of the data plane. With a slow disk it is ahead of that in the replicated state.
    view: Mutex<View>,
    /// A copy of the core's, whose thread must not be able to block a shard.
    standing: Mutex<TimedStanding>,
    /// The lag of each peer.
    pub lags: watch::Receiver<BTreeMap<u64, Lag>>,
    /// Set once the node belongs to a cluster.
    membership: OnceLock<Membership>,
    /// Set before it answers other nodes.
    own_data: OnceLock<Option<u64>>,
    /// Set once Raft runs, which can be earlier.
    raft: OnceLock<RaftNode>,
    /// The way to the core. Each sender waits for an answer, or answers the core, so there are as few inputs as streams and tasks.
    inputs: mpsc::UnboundedSender<Input<Asker>>,
    /// The other end, until the node runs.
    inbox: Mutex<Option<mpsc::UnboundedReceiver<Input<Asker>>>>,
    condition: watch::Sender<Condition>,
    /// Signals that the stopping node has left the view, or has given up.
    left: Notify,
    /// The node's counters.
    pub counters: Counters,
    /// How it differs from its peers.
    pub checks: PeerChecks,
    peers: KnownPeers,
    consent: Consent,
    majority: LostMajority,
    /// The latest [`Facts::renewal_slack`](crate::Facts::renewal_slack).
    renewal_slack: AtomicU64,
    /// The latest [`Facts::lateness`](crate::Facts::lateness).
    lateness: AtomicU64,
    /// The latest [`Facts::slow_links`](crate::Facts::slow_links).
    slow_links: Mutex<Vec<u64>>,
    foreign: ForeignClusters,
    successor: Successor,
    /// Signals that the membership must end.
    given_up: Notify,
    /// Held while names are listed for another node.
    listing: tokio::sync::Mutex<()>,
    rounds: Rounds,
    counts_at_once: tokio::sync::Semaphore,
    /// Chooses the other nodes in turn that serve clients of this process.
    next_host: AtomicUsize,
}

/// The parts that exist only in a cluster.
#[derive(Debug)]
struct Membership {
    identity: Identity,
    raft: RaftNode,
    role: watch::Receiver<Role>,
    /// Only `member.rs` passes inputs to it.
    core: Mutex<Core>,
}

impl ClusterNode {
    /// A node without a cluster.
    pub fn new(
        settings: ClusterSettings,
        run: u64,
        endpoint: PeerEndpoint,
        links: Arc<Links>,
        clients: Arc<dyn LocalNode>,
        plane: mpsc::UnboundedSender<PlaneCommand>,
        inlet: &PlaneInlet,
    ) -> Arc<Self> {
        let (inputs, inbox) = mpsc::unbounded_channel();
        lock(clients.rosters()).clear();
        Arc::new(Self {
            settings,
            run,
            endpoint,
            links,
            clients,
            plane,
            progress: inlet.progress.clone(),
            holdings: inlet.holdings.clone(),
            view: Mutex::default(),
            standing: Mutex::default(),
            lags: inlet.lags.clone(),
            membership: OnceLock::new(),
            own_data: OnceLock::new(),
            raft: OnceLock::new(),
            inputs,
            inbox: Mutex::new(Some(inbox)),
            condition: watch::Sender::new(Condition::Joining("just started".to_owned())),
            left: Notify::new(),
            counters: Counters::default(),
            checks: PeerChecks::default(),
            peers: KnownPeers::default(),
            consent: Consent::default(),
            majority: LostMajority::default(),
            renewal_slack: AtomicU64::default(),
            lateness: AtomicU64::default(),
            slow_links: Mutex::default(),
            foreign: ForeignClusters::default(),
            successor: Successor::default(),
            given_up: Notify::new(),
            listing: tokio::sync::Mutex::default(),
            rounds: Rounds::default(),
            counts_at_once: tokio::sync::Semaphore::new(counts::COUNTS_AT_ONCE),
            next_host: AtomicUsize::default(),
        })
    }

    /// Whether the node serves, or the reason why not.
    pub fn condition(&self) -> Condition {
        let shown = self.condition.borrow().clone();
        // The shards close their connections when the lease expires, before the core has noticed it.
        if shown == Condition::Serving && !self.clients.has_lease() {
            return Condition::Entering("fenced: the lease expired".to_owned());
        }
        shown
    }

    /// The replicated state; `None` before the node belongs to a cluster.
    pub fn state(&self) -> Option<Arc<ClusterState>> {
        Some(Arc::clone(&self.membership.get()?.raft.state().borrow()))
    }

    /// A watch of the replicated state; `None` before the node belongs to a cluster.
    pub fn follow_state(&self) -> Option<watch::Receiver<Arc<ClusterState>>> {
        Some(self.membership.get()?.raft.state())
    }

    /// The node's role in Raft.
    pub fn role(&self) -> Role {
        self.membership.get().map_or_default(|membership| membership.role.borrow().clone())
    }

    /// The node's identity, if it has one.
    pub fn identity(&self) -> Option<&Identity> {
        self.membership.get().map(|membership| &membership.identity)
    }

    /// The current incarnation; 0 for none.
    pub fn incarnation(&self) -> u64 {
        self.membership.get().map_or(0, |membership| lock(&membership.core).incarnation())
    }

    /// The end of the lease, on the clock of leases.
    pub fn lease_until(&self) -> u64 {
        self.clients.lease_until()
    }

    /// The nodes with which this one exchanges messages.
    pub fn view(&self) -> View {
        lock(&self.view).clone()
    }

    /// What the node tells sidecars about its place in the cluster.
    pub fn standing(&self) -> Standing {
        lock(&self.standing).at(clock::now_ns())
    }

    /// Links to the other nodes of the view.
    pub fn peers_in_view(&self) -> Vec<Link> {
        let me = self.node();
        self.view()
            .members
            .keys()
            .filter(|node| **node != me)
            .filter_map(|node| self.links.get(*node))
            .collect()
    }

    fn tasks(&self) -> &Tasks {
        self.clients.tasks()
    }

    fn node(&self) -> u64 {
        self.identity().map_or(0, |identity| identity.node)
    }

    /// Increments a counter.
    fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }

    fn set_condition(&self, condition: Condition) {
        self.condition.send_if_modified(|now| {
            let is_new = *now != condition;
            if is_new && *now != Condition::Draining {
                *now = condition;
                return true;
            }
            false
        });
    }

    fn hello(&self, is_link: bool) -> Hello {
        let identity = self.identity();
        Hello {
            version: VERSION,
            version_oldest: if self.clients.keys().rules() < Rules::Fifth {
                VERSION_OLDEST
            } else {
                VERSION_WITH_FIFTH_RULES
            },
            cluster_id: identity.map_or_default(|identity| identity.cluster_id.clone()),
            node: identity.map_or(0, |identity| identity.node),
            run: self.run,
            name: self.settings.name.clone(),
            is_link,
            machine: self.settings.machine.clone(),
        }
    }

    fn welcome(&self, version: u32) -> Welcome {
        let Hello { cluster_id, node, run, name, machine, .. } = self.hello(false);
        Welcome { version, cluster_id, node, run, name, machine }
    }

    /// Sends a request to the leader, which may be this node.
    async fn ask_leader(&self, request: request::Kind, time: Duration) -> Result<reply::Kind, PeerError> {
        match self.role().leader {
            None => Err(PeerError::Refused(Refusal::untouched("no leader is known"))),
            Some(leader) => self.call(leader, request, time).await,
        }
    }

    /// Sends a request to the core of a node, which may be this one.
    async fn call(&self, to: u64, request: request::Kind, time: Duration) -> Result<reply::Kind, PeerError> {
        if to == self.node() && matches!(request, request::Kind::Keys(_)) {
            // The request cannot be lost on its way, and repeating it would make a slow disk slower.
            Ok(self.ask_core(request).await)
        } else if to == self.node() {
            tokio::time::timeout(time, self.ask_core(request)).await.map_err(|_| PeerError::Timeout(time))
        } else {
            match self.links.get(to) {
                Some(link) => link.call(request, time).await,
                None => Err(PeerError::NoLink(self.state().unwrap_or_default().called(to))),
            }
        }
        .and_then(|reply| match reply {
            reply::Kind::Refusal(refusal) => Err(PeerError::Refused(refusal)),
            reply => Ok(reply),
        })
    }

    /// Opens a temporary connection to an address, for a few questions.
    async fn visit(&self, addr: &str) -> Result<Link, PeerError> {
        let addr = discovery::resolve_one(addr).await?;
        self.endpoint.dial(addr, &self.hello(false)).await
    }
}
