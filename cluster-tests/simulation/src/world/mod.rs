//! A cluster of simulated nodes. Each runs the broker's own `Core`, `Exchange` and replicated state. The rest is simulated: network, disks,
//! clocks, Raft, clients, and the faults of a script.

mod body;
mod calls;
mod clients;
mod counter;
mod faults;
mod host;
mod keys;
mod log;
mod messages;
mod modes;
mod processes;
mod script;
mod sessions;
mod sidecars;
mod streams;

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use carillon_cluster::LeaseTimes;
use carillon_mesh::{ExchangeSettings, NodeIncarnation, RecentBounds};
use carillon_raft::{APPEND_TIME_MAX, Command, LeaseBudget, RaftTimes};
use fastrand::Rng;

use crate::{
    MILLISECOND, Nanos, Queue, SECOND,
    invariants::Judge,
    network::{Effect as NetEffect, LinkSettings, Network, Path, Wake},
    raft::{DiskTimes, Effect as RaftEffect, Event as RaftEvent, Raft, RaftSettings},
    trace::{Keep, Trace},
};
use calls::Message;
use host::Host;
pub(crate) use keys::Entry;
pub use modes::Mode;
pub use script::{Cue, Fault, FaultKind, Impairment, Moment, Way};

/// The sizes and times of a world.
#[derive(Clone, Copy, Debug)]
pub struct WorldSettings {
    /// Number of hosts, each with a node.
    pub hosts: usize,
    /// How many of them exist from the start. The others arrive later.
    pub first_hosts: usize,
    /// Lease and eviction time.
    pub times: LeaseTimes,
    /// Shortest interval of the requests for a lease.
    pub renewal: Nanos,
    /// How much later they are sent by a node that nothing else wakes. No heartbeat does so here, which is the worst case.
    pub renewal_slack: Nanos,
    /// Interval of the regular tasks.
    pub tick: Nanos,
    /// The exchange of messages.
    pub exchange: ExchangeSettings,
    /// Mean time between two publishes of a node's clients.
    pub publish_every: Nanos,
    /// Duration of the time with faults.
    pub faults: Nanos,
    /// Absence after which a member is removed.
    pub dead_after: Nanos,
    /// Raft's times.
    pub raft: RaftSettings,
    /// Times of each disk without a fault.
    pub disk: DiskTimes,
    /// Delay of each path without a fault, in one direction.
    pub delay: Nanos,
    /// Whether clients also add entries to a stream.
    pub has_streams: bool,
    /// Whether clients use a counter, with scripts and reads, instead of publishing.
    pub has_counter: bool,
    /// Whether the clients that move are applications behind a sidecar.
    pub has_sessions: bool,
    /// Whether the subscriber among them reads slowly, stalls, and reads in bursts.
    pub has_slow_reader: bool,
    /// One bit for each host that must serve all the time.
    pub spared: u64,
    /// No fault takes all copies of a message, so nothing excuses a gap.
    pub loses_nothing: bool,
}

impl WorldSettings {
    /// The cluster of a seed: 3, 5 or 7 hosts, or 3 that become 5, with different disks, distances and
    /// snapshots. `hosts` overrides the number.
    pub fn of_seed(seed: u64, hosts: Option<usize>) -> Self {
        let mut settings = match (hosts, seed % 5) {
            (Some(hosts), _) => Self::of(hosts),
            (None, 0 | 1) => Self::of(3),
            (None, 2) => Self::of(5),
            (None, 3) => Self { first_hosts: 3, ..Self::of(5) },
            (None, _) => Self::of(7),
        };
        if seed.is_multiple_of(3) {
            // Nodes drop messages as soon as no other node can lack them.
            settings.exchange.recent.bytes_max = 0;
        }
        let settings = match seed / 5 % 4 {
            0 => settings,
            1 => Self { disk: DiskTimes::constant((80 + seed / 20 % 6 * 20) * MILLISECOND), ..settings },
            2 => Self { delay: 30 * MILLISECOND, ..settings },
            // A cloud volume.
            _ => Self {
                disk: DiskTimes {
                    sync: MILLISECOND,
                    jitter: 9 * MILLISECOND,
                    spike_chance: 0.1,
                    spike: 150 * MILLISECOND,
                    ..DiskTimes::default()
                },
                ..settings
            },
        };
        // A dead machine, or a firewall, does not reject datagrams: then the followers wait for an election.
        let raft = RaftSettings { succession: (seed / 2).is_multiple_of(2), ..settings.raft };
        let settings = Self { raft, ..settings };
        if (seed / 20).is_multiple_of(2) {
            // Some megabytes a second: a slow member reaches the limit of the leader's log.
            return Self { raft: RaftSettings { stored_entry_bytes: 1 << 20, ..settings.raft }, ..settings };
        }
        // A node that was away for a short time gets a snapshot.
        Self { raft: RaftSettings { snapshot_lag: 1 + seed / 40 % 3, ..settings.raft }, ..settings }
    }

    /// This number of hosts, with the times of real nodes.
    pub fn of(hosts: usize) -> Self {
        let times = LeaseTimes { lease: 2500 * MILLISECOND, eviction: 3500 * MILLISECOND };
        Self {
            hosts,
            first_hosts: hosts,
            times,
            renewal: 150 * MILLISECOND,
            renewal_slack: 100 * MILLISECOND,
            tick: 250 * MILLISECOND,
            exchange: ExchangeSettings {
                grace: 50 * MILLISECOND,
                unacked_bytes_max: 64 * 1024,
                lease: times.lease,
                eviction: times.eviction,
                ring_time: 3 * times.eviction,
                recent: RecentBounds { bytes_max: 128 * 1024, time: 20 * SECOND },
            },
            publish_every: 400 * MILLISECOND,
            faults: 120 * SECOND,
            dead_after: 60 * SECOND,
            raft: raft_settings(&times, 250 * MILLISECOND),
            disk: DiskTimes::default(),
            delay: Path::default().delay,
            has_streams: true,
            has_counter: false,
            has_sessions: false,
            has_slow_reader: false,
            spared: 0,
            loses_nothing: false,
        }
    }

    /// All hosts except these must serve all the time.
    pub fn spare_all_but(&mut self, faulty: &[usize]) {
        self.spared = (0..self.hosts).filter(|host| !faulty.contains(host)).map(|host| 1 << host).sum();
    }

    pub(crate) fn is_spared(&self, host: usize) -> bool {
        self.spared & (1 << host) != 0
    }
}

/// Raft's times, computed like those of a real node.
fn raft_settings(times: &LeaseTimes, renewal: Nanos) -> RaftSettings {
    let budget = LeaseBudget { lease_ms: times.lease / MILLISECOND, renewal_ms: renewal / MILLISECOND };
    let fitting = RaftTimes::fitting(ELECTION_MS, Duration::ZERO, Duration::ZERO, budget);
    RaftSettings {
        heartbeat: fitting.heartbeat_ms * MILLISECOND,
        election_min: fitting.election_min_ms * MILLISECOND,
        election_max: fitting.election_max_ms * MILLISECOND,
        append_timeout: APPEND_TIME_MAX.as_nanos() as Nanos,
        ..RaftSettings::default()
    }
}

/// The real node's default of `--election-ms`.
const ELECTION_MS: u64 = 150;

/// An event.
#[derive(Debug)]
enum Happening {
    Link(Wake),
    Arrival {
        from: usize,
        generation: u32,
        message: Message,
    },
    /// A message of the process with this number to itself.
    Own(u32, Message),
    Raft(RaftEvent<Command>),
    /// An event for the run of a process with this number.
    Node(u32, NodeEvent),
    Start,
    Due(usize),
    /// The links of a process notice the end of its pause.
    Awake(usize),
    Begin(usize),
    End(usize),
    /// The process of this fault runs, or waits.
    Throttle(usize, bool),
    Die(usize),
    Restore,
    Look,
    Sessions,
    Sidecars,
}

/// A planned event of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NodeEvent {
    Tick,
    Wake,
    Deadline,
    /// Acknowledgements have waited long enough for a message.
    ReleaseAcks,
    Advance,
    Publish,
    /// The time for the request with this number is over.
    Timeout(u32),
    /// A new node looks for its cluster.
    Join,
    /// A stopping node leaves the view, for good or not.
    Leave(bool),
    /// The stream to an incarnation is opened again.
    Reopen(NodeIncarnation),
}

/// The world.
#[derive(Debug)]
pub struct World {
    settings: WorldSettings,
    now: Nanos,
    rng: Rng,
    queue: Queue<(Option<usize>, Happening)>,
    network: Network<Message>,
    raft: Raft<Command>,
    hosts: Vec<Host>,
    /// The host of each node, by id.
    host_of: BTreeMap<u64, usize>,
    clients: Vec<clients::Client>,
    sessions: sessions::Sessions,
    sidecars: sidecars::Sidecars,
    entries: keys::Entries,
    script: Rc<[Fault]>,
    active: faults::Active,
    net: Vec<NetEffect<Message>>,
    raft_effects: Vec<RaftEffect<Command>>,
    /// What happened, for people and for comparison.
    pub trace: Trace,
    /// The judge.
    pub judge: Judge,
    incarnations: u64,
    /// Number of processed events.
    pub events: u64,
}

/// Time for the nodes to form a cluster before the first fault.
const SETTLING: Nanos = 6 * SECOND;

/// From when on the spared hosts must serve.
pub(crate) const SPARED_SINCE: Nanos = SETTLING + modes::QUIET;

impl World {
    /// A world at its start.
    pub fn new(settings: WorldSettings, seed: u64, script: &[Fault], keep: Keep) -> Self {
        let mut rng = Rng::with_seed(seed);
        let (links, raft) = (rng.fork(), rng.fork());
        let path = Path { delay: settings.delay, ..Path::default() };
        let mut world = Self {
            settings,
            now: 0,
            queue: Queue::new(),
            network: Network::new(settings.hosts, LinkSettings::default(), links),
            raft: Raft::new(settings.hosts, settings.raft, raft),
            hosts: (0..settings.hosts).map(|_| Host::new(&settings, &mut rng)).collect(),
            host_of: BTreeMap::new(),
            clients: Vec::new(),
            sessions: sessions::Sessions::new(),
            sidecars: sidecars::Sidecars::new(seed),
            entries: keys::Entries::default(),
            script: script.into(),
            active: faults::Active::default(),
            net: Vec::new(),
            raft_effects: Vec::new(),
            trace: Trace::new(keep),
            judge: Judge::new(&settings),
            incarnations: 0,
            events: 0,
            rng,
        };
        for host in 0..settings.first_hosts {
            world.queue.push(0, (Some(host), Happening::Start));
        }
        for (index, fault) in script.iter().enumerate() {
            world.queue.push(SETTLING + fault.at, (None, Happening::Due(index)));
        }
        world.queue.push(SETTLING + settings.faults, (None, Happening::Restore));
        world.queue.push(SECOND, (None, Happening::Look));
        world.queue.push(SECOND, (None, Happening::Sidecars));
        for (from, to) in
            (0..settings.hosts).flat_map(|from| (0..from).flat_map(move |to| [(from, to), (to, from)]))
        {
            world.network.set_path(0, from, to, path, &mut world.net);
        }
        if settings.has_sessions {
            world.queue.push(SETTLING, (None, Happening::Sessions));
        } else {
            world.clients = (0..settings.hosts).map(clients::Client::new).collect();
        }
        world
    }

    /// The time of the last event.
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// Runs all faults, the recovery, and the final checks.
    pub fn run(&mut self) {
        let end = SETTLING + self.settings.faults + self.judge.recovery_time() + 5 * SECOND;
        while let Some((now, (host, happening))) = self.queue.pop() {
            if now > end || self.judge.is_over() {
                break;
            }
            self.now = now;
            self.events += 1;
            self.trace.mix(now);
            self.step(host, happening);
            self.pump();
            // At once, because other invariants rely on Raft.
            if let Some(violation) = self.raft.violations().first() {
                self.judge.raft_broke(now, violation.to_string());
            }
        }
        if !self.judge.is_over() {
            self.final_look();
            self.check_sessions_at_the_end();
        }
    }

    fn step(&mut self, host: Option<usize>, happening: Happening) {
        let Some(host) = host else { return self.happen(&happening) };
        if matches!(happening, Happening::Start) {
            return self.start(host);
        }
        let Some(happening) = self.hosts[host].pause.pass(happening) else { return };
        self.trace.mix(host as u64);
        match happening {
            Happening::Arrival { from, generation, message }
                if self.network.takes(from, host, generation) =>
            {
                self.receive(host, from, message);
            }
            Happening::Own(run, message) if self.hosts[host].run == run => self.receive(host, host, message),
            Happening::Raft(event) => self.raft.handle(self.now, event),
            Happening::Node(run, event) if self.hosts[host].run == run && self.hosts[host].is_alive => {
                self.node_event(host, event);
            }
            _ => {}
        }
    }

    fn happen(&mut self, happening: &Happening) {
        match *happening {
            Happening::Link(wake) => self.network.wake(self.now, wake, &mut self.net),
            Happening::Due(index) => self.due(index),
            Happening::Awake(host) => self.awake(host),
            Happening::Begin(index) => self.begin_fault(index),
            Happening::End(index) => self.end_fault(index),
            Happening::Throttle(index, runs) => self.throttle(index, runs),
            // The fault may end before its second part.
            Happening::Die(host) if self.is_held_down(host) => self.take_down(host),
            Happening::Sessions => self.step_sessions(),
            Happening::Sidecars => self.step_sidecars(),
            Happening::Restore => self.restore(),
            Happening::Look => {
                self.look();
                self.queue.push(self.now + SECOND, (None, Happening::Look));
            }
            _ => {}
        }
    }

    /// Processes effects and inputs until there are none.
    fn pump(&mut self) {
        loop {
            self.raft.take_effects(&mut self.raft_effects);
            if self.raft_effects.is_empty()
                && self.net.is_empty()
                && !(0..self.hosts.len()).any(|host| self.run_core(host))
            {
                return;
            }
            for effect in std::mem::take(&mut self.net) {
                match effect {
                    NetEffect::Wake(wake) => self.queue.push(wake.at(), (None, Happening::Link(wake))),
                    NetEffect::Arrival { at, from, to, generation, message } => {
                        self.queue.push(at, (Some(to), Happening::Arrival { from, generation, message }));
                    }
                    NetEffect::Reach { from, to, is_reached } => {
                        self.raft.set_reach(self.now, from, to, is_reached);
                    }
                    NetEffect::Up { host, peer, .. } => self.link_changed(host, peer, true),
                    NetEffect::Down { host, peer, .. } => self.link_changed(host, peer, false),
                }
            }
            for effect in std::mem::take(&mut self.raft_effects) {
                self.raft_effect(effect);
            }
        }
    }

    fn raft_effect(&mut self, effect: RaftEffect<Command>) {
        match effect {
            RaftEffect::At(at, event) => {
                let host = self.raft.host_of(&event);
                self.queue.push(at, (Some(host), Happening::Raft(event)));
            }
            RaftEffect::Send { from, to, bytes, message } => {
                self.send(from, to, crate::network::Stream::Single, bytes, Message::Raft(message));
            }
            RaftEffect::Applied { node, from, to, is_snapshot } => self.applied(node, from, to, is_snapshot),
            RaftEffect::Committed { node, index } => self.decided(node, index, true),
            RaftEffect::Lost { node, index } => self.decided(node, index, false),
            RaftEffect::Role { node } => self.role_changed(node),
        }
    }

    fn send(
        &mut self,
        from: usize,
        to: usize,
        stream: crate::network::Stream,
        bytes: u64,
        message: Message,
    ) -> bool {
        self.network.send(self.now, (from, to), stream, bytes, message, &mut self.net)
    }

    fn plan(&mut self, host: usize, at: Nanos, event: NodeEvent) {
        let run = self.hosts[host].run;
        self.queue.push(at, (Some(host), Happening::Node(run, event)));
    }

    /// The host on which a node runs, if it does.
    fn host_with(&self, node: u64) -> Option<usize> {
        self.host_of
            .get(&node)
            .copied()
            .filter(|host| self.hosts[*host].id == node && self.hosts[*host].process.is_some())
    }

    fn local(&self, host: usize) -> Nanos {
        self.hosts[host].clock.local(self.now)
    }
}
