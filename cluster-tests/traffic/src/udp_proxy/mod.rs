//! A network between nodes in which faults can be injected: every datagram passes through this proxy.
//!
//! Each node advertises the address of its gate. A datagram that arrives at the gate of node B from the
//! socket of node A (recognized by its port) leaves through the gate of A to the socket of B. So B receives
//! it from the address at which it would connect to A itself, and replies on the same path.

mod bottleneck;
mod network;

use std::{
    net::{SocketAddr, UdpSocket as StdUdpSocket},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::JoinHandle,
    time::Duration,
};

use tokio::sync::{Notify, oneshot};

/// What happens to datagrams from one node to another. By default they pass.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Path {
    /// Nothing passes, and datagrams on their way are lost.
    pub is_cut: bool,
    /// Each datagram is delayed by this time.
    pub delay: Duration,
    /// Probability of loss.
    pub loss: f64,
    /// Probability that later datagrams overtake it.
    pub reorder: f64,
    /// Probability that it arrives twice.
    pub duplicate: f64,
    /// Bandwidth; 0 for no limit. What does not fit into the queue is lost.
    pub bits_per_s: u64,
}

impl Path {
    /// Nothing passes.
    pub const CUT: Self =
        Self { is_cut: true, delay: Duration::ZERO, loss: 0.0, reorder: 0.0, duplicate: 0.0, bits_per_s: 0 };
}

/// Number of datagrams in one direction between two nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PathCounts {
    /// Datagrams that passed.
    pub passed: u64,
    /// Datagrams that were dropped.
    pub lost: u64,
}

/// The running proxy; stops when dropped.
#[derive(Debug)]
pub struct UdpProxy {
    shared: Arc<Shared>,
    gates: Vec<SocketAddr>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    nodes: usize,
    /// By sender and receiver.
    paths: Mutex<Vec<Path>>,
    /// By node: the bandwidth of its own connection to the network, outgoing and incoming; 0 for no limit.
    access: Vec<[AtomicU64; 2]>,
    passed: Vec<AtomicU64>,
    lost: Vec<AtomicU64>,
    strangers: AtomicU64,
    /// By node: whether its gate is closed, and the signal that this has changed.
    closed: Vec<(AtomicBool, Notify)>,
}

/// Closes and opens the gate of a node.
#[derive(Clone, Debug)]
pub struct GateSwitch {
    shared: Arc<Shared>,
    node: usize,
}

impl GateSwitch {
    /// The system rejects datagrams to a closed gate, as it does for a port without a process.
    pub fn set_open(&self, is_open: bool) {
        let (is_closed, changed) = &self.shared.closed[self.node];
        is_closed.store(!is_open, Relaxed);
        changed.notify_one();
    }
}

impl Shared {
    fn path(&self, from: usize, to: usize) -> Path {
        self.paths.lock().unwrap_or_else(PoisonError::into_inner)[from * self.nodes + to]
    }
}

impl UdpProxy {
    /// Starts with one gate for each node; `nodes` are the nodes' own addresses.
    pub fn start(gates: &[SocketAddr], nodes: &[SocketAddr], seed: u64) -> Self {
        let sockets: Vec<StdUdpSocket> =
            gates.iter().map(|gate| StdUdpSocket::bind(gate).expect("the gate's port is free")).collect();
        let gates = sockets.iter().map(|socket| socket.local_addr().expect("is bound")).collect();
        let pairs = nodes.len() * nodes.len();
        let counters = || (0..pairs).map(|_| AtomicU64::new(0)).collect();
        let shared = Arc::new(Shared {
            nodes: nodes.len(),
            paths: Mutex::new(vec![Path::default(); pairs]),
            access: nodes.iter().map(|_| Default::default()).collect(),
            passed: counters(),
            lost: counters(),
            strangers: AtomicU64::new(0),
            closed: nodes.iter().map(|_| (AtomicBool::new(false), Notify::new())).collect(),
        });
        let (stop, stopped) = oneshot::channel();
        let (of_thread, nodes) = (Arc::clone(&shared), nodes.to_vec());
        let thread = std::thread::Builder::new()
            .name("udp-proxy".to_owned())
            .spawn(move || network::run(sockets, nodes, of_thread, seed, stopped))
            .expect("a thread");
        Self { shared, gates, stop: Some(stop), thread: Some(thread) }
    }

    /// The address at which other nodes reach node `index`.
    pub fn gate(&self, index: usize) -> SocketAddr {
        self.gates[index]
    }

    /// The switch of a node's gate.
    pub fn switch(&self, node: usize) -> GateSwitch {
        GateSwitch { shared: Arc::clone(&self.shared), node }
    }

    /// Sets the path from one node to another, in this direction only.
    pub fn set(&self, from: usize, to: usize, path: Path) {
        self.shared.paths.lock().unwrap_or_else(PoisonError::into_inner)[from * self.shared.nodes + to] =
            path;
    }

    /// Sets both directions between two nodes.
    pub fn set_both(&self, one: usize, other: usize, path: Path) {
        self.set(one, other, path);
        self.set(other, one, path);
    }

    /// Sets all directions between all nodes.
    pub fn set_all(&self, path: Path) {
        self.shared.paths.lock().unwrap_or_else(PoisonError::into_inner).fill(path);
    }

    /// Partitions `part` from all other nodes, in both directions.
    pub fn part(&self, part: &[usize]) {
        for one in 0..self.shared.nodes {
            for other in (0..self.shared.nodes).filter(|other| part.contains(&one) != part.contains(other)) {
                self.set(one, other, Path::CUT);
            }
        }
    }

    /// Limits the bandwidth of a node's own connection to the network: everything that it sends shares one
    /// bottleneck, and everything that is sent to it shares another one. 0 for no limit.
    pub fn set_access(&self, node: usize, bits_per_s: u64) {
        self.shared.access[node].iter().for_each(|access| access.store(bits_per_s, Relaxed));
    }

    /// The same only for what the node sends.
    pub fn set_uplink(&self, node: usize, bits_per_s: u64) {
        self.shared.access[node][0].store(bits_per_s, Relaxed);
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.set_all(Path::default());
        self.shared.access.iter().flatten().for_each(|access| access.store(0, Relaxed));
    }

    /// Datagrams from one node to another so far.
    pub fn counts(&self, from: usize, to: usize) -> PathCounts {
        let pair = from * self.shared.nodes + to;
        PathCounts {
            passed: self.shared.passed[pair].load(Relaxed),
            lost: self.shared.lost[pair].load(Relaxed),
        }
    }

    /// Datagrams between all nodes so far.
    pub fn totals(&self) -> PathCounts {
        let sum = |counters: &[AtomicU64]| counters.iter().map(|counter| counter.load(Relaxed)).sum();
        PathCounts { passed: sum(&self.shared.passed), lost: sum(&self.shared.lost) }
    }

    /// Datagrams from sockets that belong to no node.
    pub fn strangers(&self) -> u64 {
        self.shared.strangers.load(Relaxed)
    }
}

impl Drop for UdpProxy {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::Ports;

    struct World {
        proxy: UdpProxy,
        nodes: Vec<StdUdpSocket>,
        _ports: Ports,
    }

    fn world() -> World {
        let mut ports = Ports::take();
        let nodes: Vec<StdUdpSocket> =
            (0..3).map(|_| StdUdpSocket::bind(ports.next_addr()).expect("a free port")).collect();
        let gates: Vec<SocketAddr> = nodes.iter().map(|_| ports.next_addr()).collect();
        let addrs: Vec<SocketAddr> = nodes.iter().map(|node| node.local_addr().expect("is bound")).collect();
        nodes.iter().for_each(|node| {
            node.set_read_timeout(Some(Duration::from_millis(200))).expect("takes a timeout");
        });
        World { proxy: UdpProxy::start(&gates, &addrs, 1), nodes, _ports: ports }
    }

    impl World {
        fn send(&self, from: usize, to: usize, text: &str) {
            self.nodes[from].send_to(text.as_bytes(), self.proxy.gate(to)).expect("sends");
        }

        fn receive(&self, at: usize) -> Option<(String, SocketAddr)> {
            let mut buffer = [0; 100];
            let (len, addr) = self.nodes[at].recv_from(&mut buffer).ok()?;
            Some((String::from_utf8_lossy(&buffer[..len]).into_owned(), addr))
        }

        /// Receives until nothing more arrives.
        fn receive_all(&self, at: usize) -> Vec<String> {
            std::iter::from_fn(|| self.receive(at)).map(|(text, _)| text).collect()
        }
    }

    #[test]
    fn a_datagram_arrives_from_its_senders_gate_and_can_be_answered() {
        let world = world();
        world.send(0, 1, "question");
        let (text, from) = world.receive(1).expect("arrives");
        assert_eq!((text.as_str(), from), ("question", world.proxy.gate(0)));
        world.nodes[1].send_to(b"answer", from).expect("sends");
        assert_eq!(world.receive(0), Some(("answer".to_owned(), world.proxy.gate(1))));
        assert_eq!(world.proxy.counts(0, 1), PathCounts { passed: 1, lost: 0 });
    }

    #[test]
    fn a_closed_gate_rejects_datagrams_until_it_is_open() {
        let world = world();
        let sender = StdUdpSocket::bind("127.0.0.1:0").expect("a free port");
        sender.connect(world.proxy.gate(1)).expect("an address");
        sender.set_read_timeout(Some(Duration::from_millis(10))).expect("takes a timeout");
        let is_rejected = || {
            let _ = sender.send(b"?");
            let error = sender.recv(&mut [0]).expect_err("nobody answers");
            error.kind() == std::io::ErrorKind::ConnectionRefused
        };
        assert!(!is_rejected());
        let switch = world.proxy.switch(1);
        switch.set_open(false);
        crate::eventually(Duration::from_secs(5), || is_rejected().then_some(())).expect("it is closed");
        switch.set_open(true);
        crate::eventually(Duration::from_secs(5), || (!is_rejected()).then_some(())).expect("it is open");
        world.send(0, 1, "passes again");
        assert_eq!(world.receive_all(1), ["passes again"]);
    }

    #[test]
    fn a_single_direction_can_be_cut() {
        let world = world();
        world.proxy.set(0, 1, Path::CUT);
        world.send(0, 1, "lost");
        world.send(1, 0, "passes");
        assert_eq!(world.receive_all(0), ["passes"]);
        assert!(world.receive_all(1).is_empty());
        assert_eq!(world.proxy.counts(0, 1), PathCounts { passed: 0, lost: 1 });
        world.proxy.heal();
        world.send(0, 1, "passes again");
        assert_eq!(world.receive_all(1), ["passes again"]);
    }

    #[test]
    fn a_cut_loses_datagrams_in_flight() {
        let world = world();
        world.proxy.set(0, 1, Path { delay: Duration::from_millis(60), ..Path::default() });
        world.send(0, 1, "on its way");
        let is_held = || (world.proxy.counts(0, 1).passed == 1).then_some(());
        crate::eventually(Duration::from_secs(5), is_held).expect("the proxy has taken it");
        world.proxy.set(0, 1, Path::CUT);
        assert!(world.receive_all(1).is_empty());
        assert_eq!(world.proxy.counts(0, 1), PathCounts { passed: 0, lost: 1 });
    }

    #[test]
    fn a_slow_connection_limits_everything_sent_to_its_node() {
        let world = world();
        world.proxy.set_access(1, 1_000_000);
        let payload = "x".repeat(90);
        let start = Instant::now();
        for _ in 0..100 {
            world.send(0, 1, &payload);
            world.send(2, 1, &payload);
            world.send(0, 2, &payload);
        }
        let mut last = start;
        let mut arrived = 0;
        while world.receive(1).is_some() {
            (arrived, last) = (arrived + 1, Instant::now());
        }
        // 200 datagrams of 118 bytes with headers, at 125,000 bytes a second.
        let needed = Duration::from_millis(185);
        assert_eq!(arrived, 200, "they fit into the queue");
        assert!(last - start >= needed, "all arrived within {:?}", last - start);
        assert_eq!(world.receive_all(2).len(), 100, "others are not limited");
    }

    #[test]
    fn a_partition_separates_only_the_given_nodes() {
        let world = world();
        world.proxy.part(&[2]);
        for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 1)] {
            world.send(from, to, &format!("{from} to {to}"));
        }
        assert_eq!(world.receive_all(0), ["1 to 0"]);
        assert_eq!(world.receive_all(1), ["0 to 1"]);
        assert!(world.receive_all(2).is_empty());
    }

    #[test]
    fn datagrams_are_delayed_lost_duplicated_and_reordered() {
        let world = world();
        let numbers: Vec<String> = (0..200).map(|number| number.to_string()).collect();
        let send_all = || numbers.iter().for_each(|number| world.send(0, 1, number));
        world.proxy.set(0, 1, Path { delay: Duration::from_millis(60), ..Path::default() });
        let start = Instant::now();
        send_all();
        assert_eq!(world.receive_all(1), numbers, "a delay alone keeps the order");
        assert!(start.elapsed() >= Duration::from_millis(60));
        world.proxy.set(0, 1, Path { loss: 0.3, ..Path::default() });
        send_all();
        let arrived = world.receive_all(1).len();
        assert!((100..180).contains(&arrived), "{arrived} of 200 arrived");
        world.proxy.set(0, 1, Path { duplicate: 0.5, ..Path::default() });
        send_all();
        let arrived = world.receive_all(1).len();
        assert!((250..350).contains(&arrived), "{arrived} of 200 arrived");
        world.proxy.set(0, 1, Path { reorder: 0.2, ..Path::default() });
        send_all();
        let mut arrived = world.receive_all(1);
        assert_ne!(arrived, numbers);
        arrived.sort_by_key(|number| number.parse::<u32>().expect("a number"));
        assert_eq!(arrived, numbers);
    }
}
