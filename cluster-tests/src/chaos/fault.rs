//! The faults: how each is injected and ended.

use std::{fmt, time::Duration};

use crate::{Cluster, Flood, Path, SlowDisk};

/// One-way latencies, in milliseconds, with which a round trip exceeds Raft's request timeout.
const FAR_MS: std::ops::Range<u64> = 75..200;

/// Bandwidths of a slow link, in Mbit/s: both below and above what is published.
const NARROW_MBIT: std::ops::Range<u64> = 1..20;

/// Latency of each sync of a slow disk, in milliseconds: from a cloud volume with a spike to one that is
/// overloaded.
const SLOW_SYNC_MS: std::ops::Range<u64> = 10..250;

/// Delay of all that a node sends, in milliseconds: its uplink has a full queue.
const LATE_MS: std::ops::Range<u64> = 200..1500;

/// The same as [`SLOW_SYNC_MS`] for shared storage that is too slow for a quick election.
const STALLED_SYNC_MS: std::ops::Range<u64> = 250..1000;

/// Which faults this machine can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Can {
    /// Each node has its own disk, which can be filled.
    pub fill_disks: bool,
    /// The disk of each node can be slowed down, and its tasks can panic.
    pub preload: bool,
}

/// A fault. Numbers are indexes of nodes.
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// kill -9; started again at the end.
    Kill(Vec<usize>),
    /// SIGTERM; started again at the end.
    Terminate(usize),
    /// SIGSTOP; SIGCONT at the end.
    Stop(usize),
    /// kill -9; started again with an empty disk.
    Wipe(usize),
    /// kill -9; started again with corrupt data.
    Corrupt(usize),
    /// The disk of the first node is full, and the second node leaves, which every node has to write to disk:
    /// the first node may fail to write and exit.
    FullDisk(usize, usize),
    /// These nodes are partitioned from the rest.
    Part(Vec<usize>),
    /// Nothing arrives at the second node from the first.
    OneWay(usize, usize),
    /// Two nodes cannot reach each other.
    Link(usize, usize),
    /// Every link is bad.
    Bad(Path),
    /// Every link of one node is bad, in both directions.
    BadNode(usize, Path),
    /// Every link is so slow that a round trip exceeds Raft's request timeout.
    Far(Path),
    /// The node's own connection has this bandwidth, in Mbit/s.
    Narrow(usize, u64),
    /// The same only for what it sends.
    ThinUplink(usize, u64),
    /// All that the node sends is late by this time.
    Late(usize, Duration),
    /// The disks of all nodes are very slow or hang, one a moment after the other.
    Stall(Duration),
    /// Clients of these nodes publish large messages as fast as they can.
    Flood(Vec<usize>),
    /// Every sync of these nodes' disks takes this long.
    SlowDisks(Vec<usize>, Duration),
    /// No sync of the node's disk ends.
    HungDisk(usize),
    /// The node runs for this many percent of the time.
    Throttle(usize, u32),
    /// A task of the node panics; started again at the end.
    Panic(usize),
    /// The link between two nodes is cut, and then the first node crashes: only other nodes have the messages
    /// that it has answered.
    CutAndKill(usize, usize),
    /// No node reaches another one.
    Apart,
    /// SIGSTOP for a majority; SIGCONT at the end.
    StopMost(Vec<usize>),
    /// SIGTERM for a majority at once; started again at the end.
    TerminateMost(Vec<usize>),
}

impl Fault {
    /// Its kind, for statistics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Kill(nodes) if nodes.len() == 1 => "kill",
            Self::Kill(_) => "kill several",
            Self::Terminate(_) => "terminate",
            Self::Stop(_) => "pause",
            Self::Wipe(_) => "wipe",
            Self::Corrupt(_) => "corrupt",
            Self::FullDisk(..) => "full disk",
            Self::Part(_) => "partition",
            Self::OneWay(..) => "one-way cut",
            Self::Link(..) => "link cut",
            Self::Bad(_) => "bad network",
            Self::BadNode(..) => "bad way to one node",
            Self::Far(_) => "long round trips",
            Self::Narrow(..) => "little bandwidth",
            Self::ThinUplink(..) => "thin uplink",
            Self::Late(..) => "late packets",
            Self::Stall(_) => "stall of all disks",
            Self::Flood(_) => "flood",
            Self::SlowDisks(..) => "slow disks",
            Self::HungDisk(_) => "hung disk",
            Self::Throttle(..) => "little processor time",
            Self::Panic(_) => "panic",
            Self::CutAndKill(..) => "link cut, then kill",
            Self::Apart => "cut of all links",
            Self::StopMost(_) => "pause of a majority",
            Self::TerminateMost(_) => "stop of a majority",
        }
    }

    /// A random fault of any kind that this machine can inject.
    pub fn any(random: &mut fastrand::Rng, nodes: usize, can: Can) -> Self {
        let one = random.usize(0..nodes);
        let other = (one + random.usize(1..nodes)) % nodes;
        let mut several: Vec<usize> = (0..nodes).collect();
        random.shuffle(&mut several);
        let minority = several[..random.usize(1..=(nodes - 1) / 2)].to_vec();
        let majority = several[..random.usize(nodes / 2 + 1..=nodes)].to_vec();
        match random.u32(0..180) {
            0..16 => Self::Kill(minority),
            16..22 => Self::Kill(majority),
            22..30 => Self::Terminate(one),
            30..44 => Self::Stop(one),
            44..48 => Self::Wipe(one),
            48..52 => Self::Corrupt(one),
            52..56 if can.fill_disks => Self::FullDisk(one, other),
            52..64 => Self::Part(minority),
            64..72 => Self::OneWay(one, other),
            72..80 => Self::Link(one, other),
            80..86 => Self::Bad(Self::bad(random)),
            86..92 => Self::BadNode(one, Self::bad(random)),
            92..96 => Self::Far(Path { delay: Duration::from_millis(random.u64(FAR_MS)), ..Path::default() }),
            96..102 => Self::Narrow(one, random.u64(NARROW_MBIT)),
            102..108 if can.preload => {
                let slow = several[..random.usize(1..=nodes)].to_vec();
                Self::SlowDisks(slow, Duration::from_millis(random.u64(SLOW_SYNC_MS)))
            }
            108..114 if can.preload => Self::HungDisk(one),
            114..120 if can.preload => Self::Panic(one),
            120..126 => Self::Throttle(one, random.u32(2..30)),
            126..132 => Self::ThinUplink(one, random.u64(NARROW_MBIT)),
            132..140 => Self::Late(one, Duration::from_millis(random.u64(LATE_MS))),
            140..144 if can.preload => Self::Stall(Duration::from_millis(random.u64(STALLED_SYNC_MS))),
            144..148 if can.preload => Self::Stall(SlowDisk::HUNG),
            148..154 => Self::Flood(several[..random.usize(1..=nodes)].to_vec()),
            154..160 => Self::Apart,
            160..166 => Self::StopMost(majority),
            166..172 => Self::TerminateMost(majority),
            _ => Self::CutAndKill(one, other),
        }
    }

    /// A random partition, partial or complete, in one direction or both.
    pub fn any_cut(random: &mut fastrand::Rng, nodes: usize) -> Self {
        let one = random.usize(0..nodes);
        let other = (one + random.usize(1..nodes)) % nodes;
        let mut several: Vec<usize> = (0..nodes).collect();
        random.shuffle(&mut several);
        match random.u32(0..5) {
            0..2 => Self::Link(one, other),
            2..4 => Self::OneWay(one, other),
            _ => Self::Part(several[..random.usize(1..=(nodes - 1) / 2)].to_vec()),
        }
    }

    /// A random fault during which nodes can still leave.
    pub fn any_beside_departures(random: &mut fastrand::Rng, nodes: usize) -> Self {
        let one = random.usize(0..nodes);
        let other = (one + random.usize(1..nodes)) % nodes;
        match random.u32(0..7) {
            0 => Self::Bad(Self::bad(random)),
            1 => Self::OneWay(one, other),
            2 => Self::Link(one, other),
            3 => Self::Kill(vec![one]),
            4 => Self::CutAndKill(one, other),
            5 => Self::Stop(one),
            _ => Self::Narrow(one, random.u64(NARROW_MBIT)),
        }
    }

    fn bad(random: &mut fastrand::Rng) -> Path {
        Path {
            is_cut: false,
            delay: Duration::from_millis(random.u64(0..80)),
            loss: random.f64() * 0.3,
            reorder: random.f64() * 0.3,
            duplicate: random.f64() * 0.2,
            bits_per_s: 0,
        }
    }

    /// The nodes whose processes it affects.
    fn processes(&self) -> Vec<usize> {
        match self {
            Self::Kill(nodes) | Self::StopMost(nodes) | Self::TerminateMost(nodes) => nodes.clone(),
            Self::Terminate(node)
            | Self::Stop(node)
            | Self::Wipe(node)
            | Self::Corrupt(node)
            | Self::HungDisk(node)
            | Self::Throttle(node, _)
            | Self::Panic(node)
            | Self::CutAndKill(node, _) => vec![*node],
            Self::FullDisk(full, leaving) => vec![*full, *leaving],
            _ => Vec::new(),
        }
    }

    /// Whether a node may lose its memory.
    pub fn may_crash(&self) -> bool {
        matches!(
            self,
            Self::Kill(_)
                | Self::Wipe(_)
                | Self::Corrupt(_)
                | Self::FullDisk(..)
                | Self::Panic(_)
                | Self::CutAndKill(..)
        )
    }

    /// The nodes that may have to disconnect their clients because of it; `None` if all may. Of the two ends of a link, either may.
    pub fn culprits(&self) -> Option<Vec<usize>> {
        Some(match self {
            Self::Bad(_) | Self::Apart => return None,
            Self::Far(_) | Self::Stall(_) | Self::Flood(_) | Self::SlowDisks(..) => Vec::new(),
            Self::Part(nodes) => nodes.clone(),
            Self::OneWay(one, other) | Self::Link(one, other) => vec![*one, *other],
            Self::BadNode(node, _)
            | Self::Narrow(node, _)
            | Self::ThinUplink(node, _)
            | Self::Late(node, _) => vec![*node],
            _ => self.processes(),
        })
    }

    /// The nodes whose publishers may have to wait until it ends.
    pub fn overloads(&self, nodes: usize, has_large_messages: bool) -> Vec<usize> {
        match self {
            // A link that loses a fifth of its datagrams carries about 50 KB/s: seconds for the messages of one publisher.
            Self::Bad(_) if has_large_messages => (0..nodes).collect(),
            Self::BadNode(node, _) if has_large_messages => vec![*node],
            Self::Narrow(node, _) | Self::ThinUplink(node, _) => vec![*node],
            Self::Flood(_) => (0..nodes).collect(),
            _ => Vec::new(),
        }
    }

    /// Whether it delays a majority so much that replies wait for every peer, also for one that another fault has silenced.
    pub fn congests(&self, eviction: Duration) -> bool {
        match self {
            Self::Late(_, delay) => *delay >= eviction / 4,
            // Such links carry less than the streams get.
            Self::Bad(_) => true,
            _ => false,
        }
    }

    /// Whether it may happen during `other`: each process has at most one fault at a time, and a node id is
    /// given up only while all other nodes are running.
    pub fn goes_with(&self, other: &Self) -> bool {
        let is_rare = |fault: &Self| {
            matches!(fault, Self::Wipe(_) | Self::Corrupt(_) | Self::Stall(_) | Self::Flood(_))
                || matches!(fault, Self::Apart | Self::StopMost(_) | Self::TerminateMost(_))
                || matches!(fault, Self::Kill(nodes) if nodes.len() > 1)
        };
        let others = other.processes();
        !is_rare(self) && !is_rare(other) && self.processes().iter().all(|node| !others.contains(node))
    }

    /// Injects the fault. A flood lasts until its clients are dropped.
    pub fn begin(&self, cluster: &mut Cluster) -> Option<Flood> {
        let cut = Path::CUT;
        match self {
            Self::Flood(nodes) => {
                let mut flood = Flood::default();
                for addr in nodes.iter().map(|node| cluster.nodes[*node].client) {
                    flood.subscribe(addr);
                    (0..4).for_each(|_| flood.publish(addr, 16, 1 << 20));
                }
                return Some(flood);
            }
            Self::ThinUplink(node, mbit_per_s) => cluster.network.set_uplink(*node, mbit_per_s * 1_000_000),
            Self::Late(node, delay) => {
                // A queue fills step by step, so the links may stay.
                for step in 1..=8 {
                    let path = Path { delay: *delay * step / 8, ..Path::default() };
                    (0..cluster.nodes.len())
                        .filter(|other| other != node)
                        .for_each(|other| cluster.network.set(*node, other, path));
                    std::thread::sleep(Duration::from_millis(100));
                }
            }
            Self::Stall(sync) => {
                for node in &cluster.nodes[..cluster.settings.size] {
                    node.set_sync_delay(*sync);
                    std::thread::sleep(Duration::from_millis(cluster.random.u64(..100)));
                }
            }
            Self::Kill(nodes) => {
                for node in nodes {
                    if cluster.random.bool() {
                        cluster.nodes[*node].kill();
                    } else {
                        cluster.nodes[*node].vanish();
                    }
                }
            }
            Self::Terminate(node) => {
                let code = cluster.nodes[*node].terminate();
                assert_eq!(code, Some(0), "SIGTERM ends with success");
            }
            Self::Stop(node) => cluster.stop(*node),
            Self::Apart => cluster.network.set_all(cut),
            Self::StopMost(nodes) => nodes.iter().for_each(|node| cluster.stop(*node)),
            Self::TerminateMost(nodes) => cluster.terminate_at_once(nodes),
            Self::Wipe(node) => {
                cluster.nodes[*node].kill();
                cluster.nodes[*node].wipe();
            }
            Self::Corrupt(node) => {
                cluster.nodes[*node].kill();
                cluster.nodes[*node].corrupt();
            }
            Self::FullDisk(full, leaving) => {
                cluster.nodes[*full].disk().expect("each node has one").fill();
                Self::Terminate(*leaving).begin(cluster);
            }
            Self::Part(part) => cluster.network.part(part),
            Self::OneWay(from, to) => cluster.network.set(*from, *to, cut),
            Self::Link(one, other) => cluster.network.set_both(*one, *other, cut),
            Self::Bad(path) | Self::Far(path) => cluster.network.set_all(*path),
            Self::BadNode(node, path) => {
                for other in (0..cluster.nodes.len()).filter(|other| other != node) {
                    cluster.network.set_both(*node, other, *path);
                }
            }
            Self::Narrow(node, mbit_per_s) => cluster.network.set_access(*node, mbit_per_s * 1_000_000),
            Self::SlowDisks(nodes, delay) => {
                nodes.iter().for_each(|node| cluster.nodes[*node].set_sync_delay(*delay));
            }
            Self::HungDisk(node) => cluster.nodes[*node].set_sync_delay(SlowDisk::HUNG),
            Self::Throttle(node, percent) => cluster.nodes[*node].set_throttle(Some(*percent)),
            Self::Panic(node) => assert_ne!(cluster.nodes[*node].panic(), Some(0), "a panic is a failure"),
            Self::CutAndKill(node, other) => {
                cluster.network.set_both(*node, *other, cut);
                // Long enough for replies that only wait for the grace to end.
                std::thread::sleep(cluster.settings.grace * 2);
                cluster.nodes[*node].kill();
            }
        }
        None
    }

    /// Ends the fault, except in the network, which is healed as a whole.
    pub fn end(&self, cluster: &mut Cluster) {
        match self {
            Self::Stop(node) => cluster.go_on(*node),
            Self::StopMost(nodes) => nodes.iter().for_each(|node| cluster.go_on(*node)),
            Self::HungDisk(node) => cluster.nodes[*node].set_sync_delay(Duration::ZERO),
            Self::Throttle(node, _) => cluster.nodes[*node].set_throttle(None),
            Self::FullDisk(full, leaving) => {
                cluster.nodes[*full].disk().expect("each node has one").free();
                cluster.nodes[*leaving].start();
            }
            Self::SlowDisks(nodes, _) => {
                nodes.iter().for_each(|node| cluster.nodes[*node].set_sync_delay(Duration::ZERO));
            }
            Self::Stall(_) => cluster.nodes[..cluster.settings.size]
                .iter()
                .for_each(|node| node.set_sync_delay(Duration::ZERO)),
            _ => self.processes().iter().for_each(|node| cluster.nodes[*node].start()),
        }
    }

    /// Whether a node still answers, but may not keep up. That takes longer to show than silence.
    pub fn is_slowness(&self) -> bool {
        matches!(
            self,
            Self::HungDisk(_)
                | Self::Throttle(..)
                | Self::Narrow(..)
                | Self::ThinUplink(..)
                | Self::Late(..)
                | Self::Stall(_)
        )
    }

    /// The node that may exit because of it.
    pub fn may_end(&self) -> Option<usize> {
        match self {
            Self::FullDisk(full, _) => Some(*full),
            _ => None,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self:?}")
    }
}
