//! A cluster of Raft nodes on the simulated network, with an event loop like that of the simulation's world.

use carillon_simulation::{
    Nanos, Pause, Queue, SECOND,
    network::{Effect as Net, LinkSettings, Network, Path, Stream, Wake},
    raft::{Effect, Event, Message, Raft, RaftSettings},
    trace::{Keep, Trace},
    trace_line,
};
use fastrand::Rng;

pub(crate) enum Happening {
    Wake(Wake),
    Arrival { from: usize, to: usize, generation: u32, message: Message<u64> },
    Raft(Event<u64>),
}

/// One node on each host: node `n` is on host `n - 1`.
pub(crate) struct Cluster {
    pub(crate) queue: Queue<Happening>,
    pub(crate) network: Network<Message<u64>>,
    pub(crate) raft: Raft<u64>,
    pub(crate) trace: Trace,
    pauses: Vec<Pause<Happening>>,
    net: Vec<Net<Message<u64>>>,
    out: Vec<Effect<u64>>,
    /// The number of applied entries of each node.
    pub(crate) applied: Vec<u64>,
    /// The proposals that were committed, and those that were lost: node and index.
    pub(crate) committed: Vec<(u64, u64)>,
    pub(crate) lost: Vec<(u64, u64)>,
    /// The installed snapshots: node, and the index behind the last entry.
    pub(crate) snapshots: Vec<(u64, u64)>,
    pub(crate) events: u64,
    now: Nanos,
}

impl Cluster {
    /// Starts all processes. Node 1 forms a cluster; the others are new.
    pub(crate) fn new(hosts: usize, settings: RaftSettings, seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let (links, raft) = (rng.fork(), rng.fork());
        let mut cluster = Self {
            queue: Queue::new(),
            network: Network::new(hosts, LinkSettings::default(), links),
            raft: Raft::new(hosts, settings, raft),
            trace: Trace::new(if std::env::var_os("TRACE").is_some() { Keep::All } else { Keep::Nothing }),
            pauses: (0..hosts).map(|_| Pause::default()).collect(),
            net: Vec::new(),
            out: Vec::new(),
            applied: vec![0; hosts + 1],
            committed: Vec::new(),
            lost: Vec::new(),
            snapshots: Vec::new(),
            events: 0,
            now: 0,
        };
        for host in 0..hosts {
            cluster.raft.add(0, host as u64 + 1, host);
            cluster.network.set_alive(0, host, true, &mut cluster.net);
        }
        cluster.raft.initialize(0, 1);
        cluster.pump();
        cluster
    }

    /// Adds voters one after the other, first as learners, like a real node.
    pub(crate) fn grow(&mut self, voters: &[u64]) {
        self.wait("a first leader", 2 * SECOND, |cluster| cluster.leader().is_some());
        for node in voters.iter().copied().filter(|node| *node != 1) {
            self.wait("a new learner", 10 * SECOND, |cluster| {
                let leader = cluster.leader().expect("nothing has died");
                cluster.change(|raft, now| raft.add_learner(now, leader, node)).is_ok()
            });
        }
        self.wait("the voters", 10 * SECOND, |cluster| {
            let leader = cluster.leader().expect("nothing has died");
            if cluster.raft.config(leader).is_some_and(|config| config.voters == [voters]) {
                return true;
            }
            let _ = cluster.change(|raft, now| raft.change_voters(now, leader, voters, true));
            false
        });
    }

    pub(crate) fn now(&self) -> Nanos {
        self.now
    }

    /// The leader of the highest term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let nodes = 1..=self.network.hosts() as u64;
        nodes.filter(|node| self.raft.is_leader(*node)).max_by_key(|node| self.raft.vote(*node))
    }

    pub(crate) fn change<T>(&mut self, change: impl FnOnce(&mut Raft<u64>, Nanos) -> T) -> T {
        let result = change(&mut self.raft, self.now);
        self.pump();
        result
    }

    pub(crate) fn path(&mut self, from: usize, to: usize, change: impl FnOnce(Path) -> Path) {
        let path = change(self.network.path(from, to));
        trace_line!(self.trace, self.now, "", "path {from} to {to}: {path:?}");
        self.network.set_path(self.now, from, to, path, &mut self.net);
        self.pump();
    }

    pub(crate) fn crash(&mut self, node: u64) {
        trace_line!(self.trace, self.now, node, "dies");
        self.pauses[node as usize - 1].clear();
        self.raft.crash(self.now, node);
        self.network.set_alive(self.now, node as usize - 1, false, &mut self.net);
        self.applied[node as usize] = 0;
        self.pump();
    }

    pub(crate) fn restart(&mut self, node: u64) {
        trace_line!(self.trace, self.now, node, "starts");
        self.network.set_alive(self.now, node as usize - 1, true, &mut self.net);
        self.raft.restart(self.now, node);
        self.pump();
    }

    pub(crate) fn set_paused(&mut self, node: u64, is_paused: bool) {
        trace_line!(self.trace, self.now, node, "{}", if is_paused { "pauses" } else { "goes on" });
        let host = node as usize - 1;
        self.network.set_paused(self.now, host, is_paused, &mut self.net);
        if is_paused {
            self.pauses[host].begin(self.now);
        } else {
            for happening in self.pauses[host].end() {
                self.queue.push(self.now, happening);
            }
        }
        self.pump();
    }

    /// Runs until the condition holds, which is checked every 10 ms.
    pub(crate) fn wait(
        &mut self,
        what: &str,
        most: Nanos,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Nanos {
        let begin = self.now;
        while !holds(self) {
            assert!(self.now < begin + most, "{what}: not within {} s\n{}", most / SECOND, self.describe());
            self.run_until(self.now + 10_000_000);
        }
        self.now - begin
    }

    pub(crate) fn run_until(&mut self, end: Nanos) {
        while self.queue.next_at().is_some_and(|at| at <= end) {
            let (now, happening) = self.queue.pop().expect("there is one");
            self.now = now;
            self.events += 1;
            self.step(happening);
            self.pump();
        }
        self.now = end;
    }

    fn step(&mut self, happening: Happening) {
        let host = match &happening {
            Happening::Wake(_) => None,
            Happening::Arrival { to, .. } => Some(*to),
            Happening::Raft(event) => Some(self.raft.host_of(event)),
        };
        let happening = match host {
            Some(host) => match self.pauses[host].pass(happening) {
                Some(happening) => happening,
                None => return,
            },
            None => happening,
        };
        match happening {
            Happening::Wake(wake) => self.network.wake(self.now, wake, &mut self.net),
            Happening::Arrival { from, to, generation, message } => {
                if self.network.takes(from, to, generation) {
                    let (from, to, what) = message.describe(&self.raft);
                    trace_line!(self.trace, self.now, to, "{from} {what}");
                    self.trace.mix(self.now ^ to << 56);
                    self.raft.deliver(self.now, message);
                }
            }
            Happening::Raft(event) => {
                self.trace.mix(self.now ^ self.raft.node_of(&event) << 48);
                self.raft.handle(self.now, event);
            }
        }
    }

    /// Processes effects until there are none.
    fn pump(&mut self) {
        loop {
            self.raft.take_effects(&mut self.out);
            if self.out.is_empty() && self.net.is_empty() {
                return;
            }
            for effect in std::mem::take(&mut self.net) {
                match effect {
                    Net::Wake(wake) => self.queue.push(wake.at(), Happening::Wake(wake)),
                    Net::Arrival { at, from, to, generation, message } => {
                        self.queue.push(at, Happening::Arrival { from, to, generation, message });
                    }
                    Net::Reach { from, to, is_reached } => {
                        self.raft.set_reach(self.now, from, to, is_reached);
                    }
                    Net::Up { .. } | Net::Down { .. } => {
                        trace_line!(self.trace, self.now, "", "{effect:?}");
                    }
                }
            }
            for effect in std::mem::take(&mut self.out) {
                self.carry_out(effect);
            }
        }
    }

    fn carry_out(&mut self, effect: Effect<u64>) {
        match effect {
            Effect::At(at, event) => self.queue.push(at, Happening::Raft(event)),
            Effect::Send { from, to, bytes, message } => {
                self.network.send(self.now, (from, to), Stream::Single, bytes, message, &mut self.net);
            }
            Effect::Applied { node, from, to, is_snapshot } => {
                assert_eq!(self.applied[node as usize], from, "node {node} applies in order");
                self.applied[node as usize] = to;
                self.snapshots.extend(is_snapshot.then_some((node, to)));
                self.trace.mix(to);
            }
            Effect::Committed { node, index } => self.committed.push((node, index)),
            Effect::Lost { node, index } => self.lost.push((node, index)),
            Effect::Role { node } => {
                let (vote, is_leader) = (self.raft.vote(node), self.raft.is_leader(node));
                trace_line!(
                    self.trace,
                    self.now,
                    node,
                    "{} {}",
                    vote.leader,
                    if is_leader { "leads" } else { "" }
                );
            }
        }
    }

    /// Checks Raft's guarantees, and that logs match: two logs with the same entry at an index are identical
    /// up to it.
    pub(crate) fn check(&self) {
        assert_eq!(self.raft.violations(), [], "{}", self.describe());
        let nodes = self.network.hosts() as u64;
        for (a, b) in (1..=nodes).flat_map(|a| (1..a).map(move |b| (a, b))) {
            let (log, other) = (self.raft.log(a), self.raft.log(b));
            let pairs = log.iter().zip(other);
            let same = pairs.clone().rposition(|(a, b)| a.leader == b.leader).map_or(0, |last| last + 1);
            let has_other = (0..same).find(|index| !self.raft.is_same_entry(a, b, *index as u64));
            assert_eq!(has_other, None, "logs of {a} and {b} differ\n{}", self.describe());
        }
    }

    pub(crate) fn describe(&self) -> String {
        let nodes = (1..=self.network.hosts() as u64).map(|node| {
            format!(
                "node {node}: {:?} leads: {} log {} applied {} config {:?}\n",
                self.raft.vote(node),
                self.raft.is_leader(node),
                self.raft.log_len(node),
                self.raft.applied(node),
                self.raft.config(node)
            )
        });
        let violations = self.raft.violations().iter().map(|violation| format!("{violation}\n"));
        format!("{}{}{}", self.trace, violations.collect::<String>(), nodes.collect::<String>())
    }
}
