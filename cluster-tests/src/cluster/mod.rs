//! A cluster of real processes, connected through a network in which faults can be injected.

mod node;
mod status;

use std::{
    fmt::Write as _,
    fs,
    net::SocketAddr,
    path::Path,
    time::{Duration, Instant},
};

use tempfile::TempDir;

pub use node::Node;
pub use status::{MemberStatus, Status};

use crate::{
    Authority, Ports, ProcessorWait, Signal, SlowDisk, UdpProxy, eventually,
    history::{Bounds, Period},
};

/// Time limit of everything that waits for the cluster.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Longest pause between two questions for the statuses.
const STATUS_PAUSE_MAX: Duration = Duration::from_millis(45);

/// Most voters.
const VOTERS_MAX: usize = 5;

/// Lines of each node's log that are printed after a failure.
const LOG_LINES: usize = 80;

/// A node with at most this many unacknowledged messages keeps up.
const CAUGHT_UP: u64 = 10;

/// So does one with more, if none of them has grown old for this long: busy publishers always have many in flight.
const KEPT_UP: Duration = Duration::from_secs(2);

/// Settings of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// Nodes that form the cluster.
    pub size: usize,
    /// More nodes, which may join later.
    pub spare: usize,
    /// Duration of a lease.
    pub lease: Duration,
    /// Silence after which a node is evicted.
    pub eviction: Duration,
    /// How long a PUBLISH waits for a node that does not answer.
    pub grace: Duration,
    /// Silence after which a link counts as broken.
    pub link_idle: Duration,
    /// Time in which a stopping node closes its clients.
    pub drain: Duration,
    /// Shortest election timeout.
    pub election: Duration,
    /// How long recent messages are kept for clients that resume. Messages of a node that has left are kept
    /// for twice this time, or six times the eviction time if that is longer.
    pub recent: Duration,
    /// Most bytes that a node may leave unacknowledged.
    pub unacked_bytes_max: u64,
    /// Absence after which a node is removed permanently; whole seconds.
    pub dead_after: Duration,
    /// Shards of each node.
    pub shards: usize,
    /// Shortest time between two writes of a shard; zero to write at once.
    pub flush_interval: Duration,
    /// Seed of all randomness.
    pub seed: u64,
    /// Whether the nodes are connected directly, without the network for faults, which adds latency.
    pub is_direct: bool,
    /// Whether the nodes share a secret instead of having certificates. Deriving its key is slow on purpose: in a short test, that
    /// needs more processor time than all the rest.
    pub has_secret: bool,
}

impl ClusterSettings {
    /// A cluster of `size` nodes with short timeouts.
    pub fn of(size: usize) -> Self {
        Self {
            size,
            spare: 0,
            lease: Duration::from_millis(1200),
            eviction: Duration::from_millis(1700),
            grace: Duration::from_millis(50),
            link_idle: Duration::from_millis(800),
            drain: Duration::from_millis(300),
            election: Duration::from_millis(150),
            recent: Duration::from_secs(15),
            unacked_bytes_max: 32 << 20,
            dead_after: Duration::from_secs(600),
            shards: 1,
            flush_interval: Duration::ZERO,
            seed: seed(),
            is_direct: false,
            has_secret: false,
        }
    }

    /// A cluster of `size` nodes with the default timeouts.
    pub fn with_default_times(size: usize) -> Self {
        Self {
            lease: Duration::from_millis(2500),
            eviction: Duration::from_millis(3500),
            link_idle: Duration::from_millis(600),
            recent: carillon_proto::session::PATIENCE,
            ..Self::of(size)
        }
    }
}

/// The seed of this run: `CARILLON_TEST_SEED`, or a random one.
pub fn seed() -> u64 {
    let given = std::env::var("CARILLON_TEST_SEED").ok().and_then(|seed| seed.parse().ok());
    given.unwrap_or_else(|| fastrand::u64(..1_000_000))
}

/// Writes the files with which nodes trust each other, and returns their flags.
fn credentials(folder: &Path, has_secret: bool) -> Vec<(&'static str, String)> {
    if has_secret {
        let secret = folder.join("secret");
        fs::write(&secret, "a secret that only this test's nodes know\n").expect("writes the secret");
        return vec![("--cluster-secret-file", secret.display().to_string())];
    }
    // The algorithm of the certificates that nodes derive from a secret, so the handshake is the same.
    let authority = Authority::with_algorithm(&rcgen::PKCS_ED25519);
    authority.sign("peer", &["carillon"]);
    let copy = |name: &str| {
        fs::copy(authority.path(name), folder.join(name)).expect("copies a file");
        folder.join(name).display().to_string()
    };
    vec![
        ("--peer-ca-file", copy("ca.pem")),
        ("--peer-cert-file", copy("peer.pem")),
        ("--peer-key-file", copy("peer.key")),
    ]
}

/// A cluster under test; dropping it kills all its processes.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, running or not.
    pub nodes: Vec<Node>,
    /// The network between them.
    pub network: UdpProxy,
    /// The cluster's settings.
    pub settings: ClusterSettings,
    /// When nodes were paused, for the check of the history.
    pub stopped: Vec<Period>,
    /// When nodes were offered more than they could send.
    pub overloaded: Vec<Period>,
    /// Random numbers from the seed.
    pub random: fastrand::Rng,
    folder: TempDir,
    _ports: Ports,
}

impl Cluster {
    /// Prepares a cluster without starting its nodes. Prints the seed.
    pub fn prepare(settings: ClusterSettings) -> Self {
        eprintln!("seed: CARILLON_TEST_SEED={}", settings.seed);
        let mut ports = Ports::take();
        let folder = tempfile::tempdir().expect("a temporary folder");
        let credentials = credentials(folder.path(), settings.has_secret);
        let count = settings.size + settings.spare;
        let gates: Vec<SocketAddr> = (0..count).map(|_| ports.next_addr()).collect();
        let addrs: Vec<[SocketAddr; 3]> =
            (0..count).map(|_| [ports.next_addr(), ports.next_addr(), ports.next_addr()]).collect();
        let peers: Vec<SocketAddr> = addrs.iter().map(|[_, _, peer]| *peer).collect();
        let advertised = if settings.is_direct { &peers } else { &gates };
        let list =
            |addrs: &[SocketAddr]| addrs.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",");
        let ms = |duration: Duration| duration.as_millis().to_string();
        let node = |index: usize| {
            let flags = [
                ("--advertise-addr", advertised[index].to_string()),
                ("--peers", list(advertised)),
                ("--expect", settings.size.to_string()),
                ("--lease-ms", ms(settings.lease)),
                ("--eviction-ms", ms(settings.eviction)),
                ("--election-ms", ms(settings.election)),
                ("--grace-ms", ms(settings.grace)),
                ("--link-idle-ms", ms(settings.link_idle)),
                ("--drain-ms", ms(settings.drain)),
                ("--recent-ms", ms(settings.recent)),
                ("--unacked-bytes-max", settings.unacked_bytes_max.to_string()),
                ("--shards", settings.shards.to_string()),
                ("--dead-after-s", settings.dead_after.as_secs().to_string()),
                ("--flush-interval-ms", ms(settings.flush_interval)),
            ];
            Node::new(
                &format!("n{}", index + 1),
                addrs[index],
                folder.path(),
                &[&flags[..], &credentials].concat(),
            )
        };
        let mut nodes: Vec<Node> = (0..count).map(node).collect();
        let network = UdpProxy::start(&gates, &peers, settings.seed);
        for (index, node) in nodes.iter_mut().enumerate() {
            node.set_gate(network.switch(index));
        }
        let random = fastrand::Rng::with_seed(settings.seed);
        Self {
            nodes,
            network,
            settings,
            stopped: Vec::new(),
            overloaded: Vec::new(),
            random,
            folder,
            _ports: ports,
        }
    }

    /// Forms a cluster: starts its nodes and waits until all of them serve.
    pub fn form(settings: ClusterSettings) -> Self {
        let mut cluster = Self::prepare(settings);
        cluster.start();
        cluster
    }

    /// Starts the nodes that form the cluster and waits until all of them serve and there are as many voters
    /// as there should be: before that, a majority of the nodes is not a majority of the voters.
    pub fn start(&mut self) {
        let all: Vec<usize> = (0..self.settings.size).collect();
        all.iter().for_each(|index| self.nodes[*index].start());
        self.wait_until_serving(&all);
        let voters = Self::voters_of(self.settings.size);
        self.wait(&format!("there are {voters} voters, as all know"), || {
            let known = |index: &usize| Some(self.status(*index)?.voters.len());
            all.iter().all(|index| known(index) == Some(voters)).then_some(())
        });
    }

    /// Gives each node a disk whose syncs can be delayed, from its next start on. Needs a C compiler.
    pub fn use_slow_disks(&mut self) {
        for node in &mut self.nodes {
            let disk = SlowDisk::prepare(self.folder.path(), &node.name);
            node.set_slow_disk(disk.expect("cc can be run: install a C compiler"));
        }
    }

    /// Number of voters in a cluster of `nodes` nodes: always odd.
    pub fn voters_of(nodes: usize) -> usize {
        let odd = nodes - usize::from(nodes.is_multiple_of(2));
        odd.min(VOTERS_MAX)
    }

    /// The folder of this cluster, for more files.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Client addresses of all nodes, started or not.
    pub fn client_addrs(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.client).collect()
    }

    /// The time limits for checking a history of this cluster.
    pub fn bounds(&self) -> Bounds {
        Bounds {
            // An election, after which the eviction time starts again, the completion, and the delay of a
            // busy machine.
            settle: self.settings.eviction + Duration::from_millis(2500) + self.waited_for_processors(),
            answer_max: Duration::from_secs(5),
            grace: self.settings.grace,
        }
    }

    /// The time in which the most delayed node was ready to run but had no processor.
    fn waited_for_processors(&self) -> Duration {
        let pids = self.nodes.iter().filter_map(Node::pid);
        pids.map(|pid| ProcessorWait::of_shard(pid).total()).max().unwrap_or_default()
    }

    /// The status of node `index`; `None` while it does not answer.
    pub fn status(&self, index: usize) -> Option<Status> {
        self.nodes[index].status()
    }

    /// Waits until the view consists of exactly these nodes, and all of them agree on it and serve clients.
    pub fn wait_until_serving(&self, nodes: &[usize]) {
        let mut names: Vec<&str> = nodes.iter().map(|index| self.nodes[*index].name.as_str()).collect();
        names.sort_unstable();
        self.wait_for_statuses(&format!("only {names:?} are in the view and serve"), || {
            let statuses: Option<Vec<Status>> = nodes.iter().map(|index| self.status(*index)).collect();
            let statuses = statuses?;
            let is_agreed = statuses
                .iter()
                .all(|status| status.in_view && status.epoch == statuses[0].epoch && status.view() == names);
            let is_open = |index: &usize| self.nodes[*index].readiness().is_ok();
            (is_agreed && nodes.iter().all(is_open)).then_some(())
        });
    }

    /// Waits until no node has a backlog: until then, replies may count fewer subscribers than there are.
    pub fn wait_until_caught_up(&self, nodes: &[usize]) {
        let mut last_behind = Instant::now();
        self.wait_for_statuses("all nodes have caught up", || {
            let statuses: Option<Vec<Status>> = nodes.iter().map(|index| self.status(*index)).collect();
            let members = statuses?.into_iter().flat_map(|status| status.members);
            let busy: Vec<MemberStatus> = members.filter(|member| member.lag > Some(CAUGHT_UP)).collect();
            if busy.iter().any(|member| member.lag_ms != Some(0)) {
                last_behind = Instant::now();
            }
            (busy.is_empty() || last_behind.elapsed() >= KEPT_UP).then_some(())
        });
        // Messages that were sent while a node was behind are still being answered.
        std::thread::sleep(self.settings.grace * 2);
    }

    /// Waits until a majority of `nodes` follows one leader. Returns the leader's index.
    pub fn wait_for_leader(&self, nodes: &[usize]) -> usize {
        self.wait_for_statuses("they follow one leader", || {
            let statuses: Option<Vec<Status>> = nodes.iter().map(|index| self.status(*index)).collect();
            let statuses = statuses?;
            let newest = statuses.iter().max_by_key(|status| status.term)?;
            let leader = newest.leader?;
            let follow = |status: &&Status| status.leader == Some(leader) && status.term == newest.term;
            if statuses.iter().filter(follow).count() <= nodes.len() / 2 {
                return None;
            }
            nodes
                .iter()
                .zip(&statuses)
                .find(|(_, status)| status.node == Some(leader))
                .map(|(index, _)| *index)
        })
    }

    /// Waits until `found` returns something; panics with the state of all nodes after the time limit.
    pub fn wait<T>(&self, what: &str, found: impl FnMut() -> Option<T>) -> T {
        eventually(PATIENCE, found).unwrap_or_else(|| panic!("after {PATIENCE:?} it is not so that {what}"))
    }

    /// Like [`wait`](Self::wait), but a long wait asks less often: the statuses of all nodes cost as much processor time as the load.
    fn wait_for_statuses<T>(&self, what: &str, mut found: impl FnMut() -> Option<T>) -> T {
        let start = Instant::now();
        self.wait(what, || {
            std::thread::sleep((start.elapsed() / 20).min(STATUS_PAUSE_MAX));
            found()
        })
    }

    /// Sends SIGTERM to these nodes, and waits until each has exited with success.
    pub fn terminate_at_once(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.nodes[*node].signal(Signal::TERM));
        for &node in nodes {
            assert_eq!(self.nodes[node].wait(), Some(0), "SIGTERM ends node {node} with success");
        }
    }

    /// Pauses a node's process.
    pub fn stop(&mut self, index: usize) {
        self.nodes[index].stop();
    }

    /// Resumes a paused process, and records the pause for the check of the history.
    pub fn go_on(&mut self, index: usize) {
        if let Some(from) = self.nodes[index].go_on() {
            self.stopped.push(Period { node: index, from, to: Instant::now() });
        }
    }

    /// The state of all nodes and the ends of their logs.
    pub fn report(&mut self) -> String {
        let mut report = format!("seed {}; datagrams {:?}\n", self.settings.seed, self.network.totals());
        for node in &mut self.nodes {
            let is_running = node.is_running();
            let log = node.log();
            if log.is_empty() {
                continue;
            }
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n  ");
            let status = is_running.then(|| (node.status(), node.readiness()));
            let name = &node.name;
            let _ = writeln!(report, "{name}: running: {is_running}, {status:?}\n  {last}");
        }
        report
    }

    /// Keeps the folder with data and logs, and prints its path.
    pub fn keep_folder(&mut self) {
        self.folder.disable_cleanup(true);
        eprintln!("logs and data are kept in {}", self.folder.path().display());
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.report());
            if std::env::var_os("CARILLON_TEST_KEEP").is_some() {
                self.keep_folder();
            }
        }
    }
}
