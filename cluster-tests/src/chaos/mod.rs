//! Random faults in rounds, with clients under load and a check after each round.

mod fault;
mod gaps;
mod ledger;
mod resize;
mod service;
mod setting;
mod tally;

use std::{
    net::SocketAddr,
    time::{Duration, Instant, SystemTime},
};

pub use fault::{Can, Fault};
use gaps::Gaps;
use ledger::Ledger;
use service::Service;
pub use setting::ChaosSettings;
pub use tally::Tally;

use crate::{
    Cluster, ClusterSettings, EntryLoad, Flood, PATIENCE, SlowDisk, SmallDisk, Workload,
    failover::{self, Load, Sent, Traffic},
    history::{Count, History, Period},
    numsub,
};

/// Faults in one round. The history is held in memory, so it is checked and started again after each round.
const FAULTS_A_ROUND: usize = 6;

/// When nothing has arrived for this long, missing messages count as lost.
const QUIET: Duration = Duration::from_millis(500);

/// Longest duration of a fault, in milliseconds: some faults are shorter than a lease, some longer than the
/// eviction time.
const FAULT_MS_MAX: u64 = 4000;

/// Duration of a long partition, in milliseconds: longer than anything is kept for a node that has left.
const LONG_CUT_MS: std::ops::Range<u64> = 45_000..75_000;

/// Steps between two long partitions, if there are any: some tens in an hour. More would take up most of the
/// run.
const LONG_CUT_STEPS: std::ops::Range<u32> = 10..30;

/// How long nodes may report different numbers of subscribers after a subscriber has come or gone.
const COUNTS_DIFFER_MAX: Duration = Duration::from_secs(1);

/// In one of this many faults, two nodes join and leave.
const RESIZE_EACH: u32 = 16;

/// One of this many faults with healthy nodes lasts for longer than any node waits for another.
const LASTING_EACH: u32 = 4;

/// During one of this many faults, nobody publishes.
const SILENT_EACH: u32 = 5;

/// Size of each node's disk in MiB: enough for its data and three corrupt folders that it has set aside.
const DISK_MIB: u32 = 512;

/// Load on a stream: more than the narrowest links carry, and enough for a snapshot every two minutes.
const ENTRY_BYTES_PER_S: u64 = 250_000;

/// What a node logs when a write to disk has failed.
const NOT_WRITTEN: &str = "cannot write to the data folder";

/// Violations that are explained in detail.
const EXPLAINED_MAX: usize = 10;

/// Load of the publishers that use the client crate, for one subscriber with positions.
const POSITIONS_LOAD: Load = Load { publishers: 3, payload: 50, pause: Duration::from_millis(5) };

/// The channel whose subscribers are counted while there is no fault.
const COUNTED: &str = "news";

/// A run.
#[derive(Debug)]
pub struct Chaos {
    cluster: Cluster,
    settings: ChaosSettings,
    can: Can,
    random: fastrand::Rng,
    /// Steps until the next long partition, including it.
    until_long_cut: u32,
    /// The faults that have not ended yet, and when each began.
    faults: Vec<(Fault, Instant)>,
    /// The clients of a flood that lasts.
    flood: Option<Flood>,
    /// Whether a publisher of this round sends messages of several datagrams.
    has_large_messages: bool,
    /// Healthy nodes that were fenced in this round, explained.
    outages: Vec<String>,
    gaps: Gaps,
    /// Statistics so far.
    pub tally: Tally,
    start: Instant,
}

/// What is recorded in a round besides what clients see.
#[derive(Debug, Default)]
struct Notes {
    healthy: Vec<(Instant, Instant)>,
    counts: Vec<Count>,
}

impl Chaos {
    /// Forms a cluster. Each node has its own disk if one can be mounted.
    pub fn new(settings: ChaosSettings) -> Self {
        let mut random = fastrand::Rng::with_seed(settings.seed);
        let mut cluster = Cluster::prepare(settings.cluster(&mut random));
        let disks: Option<Vec<SmallDisk>> = (0..settings.nodes).map(|_| SmallDisk::mount(DISK_MIB)).collect();
        let fill_disks = disks.is_some();
        for (node, disk) in cluster.nodes.iter_mut().zip(disks.into_iter().flatten()) {
            node.set_disk(disk);
        }
        let folder = cluster.folder().to_owned();
        let mut preload = true;
        for node in &mut cluster.nodes {
            node.allow_panics(&folder);
            match SlowDisk::prepare(&folder, &node.name) {
                Some(disk) => node.set_slow_disk(disk),
                None => preload = false,
            }
        }
        cluster.start();
        let can = Can { fill_disks, preload };
        let until_long_cut = random.u32(LONG_CUT_STEPS);
        let (tally, start) = (Tally::default(), Instant::now());
        Self {
            cluster,
            settings,
            can,
            random,
            until_long_cut,
            faults: Vec::new(),
            flood: None,
            has_large_messages: false,
            outages: Vec::new(),
            gaps: Gaps::default(),
            tally,
            start,
        }
    }

    /// The settings of the cluster, which depend on the seed.
    pub fn cluster(&self) -> &ClusterSettings {
        &self.cluster.settings
    }

    /// The state of all nodes and the ends of their logs.
    pub fn report(&mut self) -> String {
        self.cluster.keep_folder();
        self.cluster.report()
    }

    /// Runs one round. Returns the violations, explained.
    pub fn round(&mut self) -> Option<String> {
        let (publishers, subscribers) = setting::clients(&mut self.random, self.settings.nodes);
        self.has_large_messages = publishers.iter().any(|plan| plan.payload_bytes == setting::LARGE_BYTES);
        self.gaps = Gaps::with_load(
            publishers.iter().map(|plan| plan.payload_bytes as f64 / plan.every.as_secs_f64()).sum(),
        );
        let start = Instant::now();
        self.cluster.stopped.clear();
        self.cluster.overloaded.clear();
        let workload = Workload::start(self.cluster.client_addrs(), publishers, subscribers);
        let nodes = &self.cluster.client_addrs()[..self.settings.nodes];
        let positions = Traffic::start(nodes, POSITIONS_LOAD);
        let (entries, ledger) =
            (EntryLoad::start(nodes, ENTRY_BYTES_PER_S), Ledger::start(nodes, self.tally.rounds));
        let mut notes = Notes::default();
        for _ in 0..FAULTS_A_ROUND {
            let is_silent = self.random.u32(0..SILENT_EACH) == 0;
            workload.pause(is_silent);
            if is_silent {
                self.note("nobody publishes");
            }
            self.one_of_all();
            workload.pause(false);
            workload.wait_until_subscribed(PATIENCE);
            let from = Instant::now();
            workload.wait_for_answers(200);
            self.count(&mut notes);
            notes.healthy.push((from, Instant::now()));
        }
        let mut history = workload.finish(QUIET);
        history.healthy = notes.healthy;
        history.counts = notes.counts;
        history.stopped.clone_from(&self.cluster.stopped);
        history.overloaded.clone_from(&self.cluster.overloaded);
        self.tally.rounds += 1;
        let needless = self.gaps.judge(&positions.heard(), &self.cluster.settings);
        self.tally.violations += needless.len();
        let (of_positions, sent) = positions.finish_with_sent();
        history.slow_elsewhere = self.slow_answers(&sent);
        drop(entries);
        let problems = self.judge(&history, start).into_iter().chain(self.tally.add_entries(ledger.judge()));
        let all: Vec<String> = problems
            .chain(self.judge_positions(&of_positions))
            .chain(needless)
            .chain(self.outages.drain(..))
            .collect();
        (!all.is_empty()).then(|| all.join("\n"))
    }

    /// Injects a random fault. When this returns, all faults are over and the cluster has recovered.
    fn one_of_all(&mut self) {
        let is_resize = self.random.u32(0..RESIZE_EACH) == 0;
        self.until_long_cut -= u32::from(self.settings.has_long_cuts);
        if self.until_long_cut == 0 {
            self.until_long_cut = self.random.u32(LONG_CUT_STEPS);
            self.long_cut();
        } else if is_resize {
            self.grow_and_shrink();
        } else {
            self.break_and_heal();
        }
    }

    fn long_cut(&mut self) {
        let cut = Fault::any_cut(&mut self.random, self.settings.nodes);
        let time = Duration::from_millis(self.random.u64(LONG_CUT_MS));
        let service = Service::before(&self.cluster);
        self.note(&format!("for {time:?}"));
        self.begin_as(&cut, &format!("long {}", cut.kind()));
        std::thread::sleep(time);
        self.end_faults(&[]);
        self.wait_until_back();
        self.judge_service(&service, &[cut]);
    }

    /// Injects one fault, or two at once, ends them, and waits until the cluster has recovered.
    fn break_and_heal(&mut self) {
        let nodes = self.settings.nodes;
        let first = Fault::any(&mut self.random, nodes, self.can);
        let (mut faults, service) = (vec![first], Service::before(&self.cluster));
        self.begin(&faults[0].clone());
        if faults[0].is_slowness() {
            std::thread::sleep(self.cluster.settings.eviction);
        }
        self.last();
        let second = Fault::any(&mut self.random, nodes, self.can);
        if self.random.u32(0..3) == 0 && second.goes_with(&faults[0]) {
            self.begin(&second);
            faults.push(second);
            self.last();
        }
        if !service.spared(&faults).is_empty() && self.flood.is_none() && self.random.u32(..LASTING_EACH) == 0
        {
            self.note("it lasts");
            std::thread::sleep(self.cluster.settings.lease + 3 * self.cluster.settings.eviction);
        }
        self.end_faults(&[]);
        self.wait_until_back();
        self.judge_service(&service, &faults);
    }

    /// Ends all faults in a random order, and records which nodes had to hold back their publishers. `have_stopped` are nodes that were told to
    /// leave meanwhile.
    fn end_faults(&mut self, have_stopped: &[usize]) {
        self.flood = None;
        let (mut faults, to) = (std::mem::take(&mut self.faults), Instant::now());
        let lasted = faults.first().map_or_default(|(_, from)| to - *from);
        let kinds: Vec<&Fault> = faults.iter().map(|(fault, _)| fault).collect();
        self.gaps.note(&kinds, lasted, have_stopped.len(), self.settings.nodes);
        self.random.shuffle(&mut faults);
        let (nodes, has_second) = (self.cluster.nodes.len(), faults.len() + have_stopped.len() > 1);
        for (fault, from) in &faults {
            let overloaded = if has_second && fault.congests(self.cluster.settings.eviction) {
                (0..nodes).collect()
            } else {
                fault.overloads(nodes, self.has_large_messages)
            };
            self.cluster.overloaded.extend(overloaded.iter().map(|&node| Period { node, from: *from, to }));
            fault.end(&mut self.cluster);
        }
        self.cluster.network.heal();
        for node in faults.iter().filter_map(|(fault, _)| fault.may_end()) {
            self.start_again_if_it_ends(node);
        }
    }

    fn judge_service(&mut self, service: &Service, faults: &[Fault]) {
        let outages = service.judge(&self.cluster, faults);
        outages.iter().for_each(|outage| self.note(outage));
        self.tally.spared += service.spared(faults).len();
        self.tally.violations += outages.len();
        self.outages.extend(outages);
    }

    fn wait_until_back(&self) {
        let all: Vec<usize> = (0..self.settings.nodes).collect();
        self.cluster.wait_until_serving(&all);
        self.cluster.wait_until_caught_up(&all);
    }

    /// Asks every node for the number of subscribers of a channel until all agree or it takes too long. The
    /// last replies are checked.
    fn count(&self, notes: &mut Notes) {
        let nodes = &self.cluster.client_addrs()[..self.settings.nodes];
        let told = || -> Vec<Count> {
            let ask = |(node, addr): (usize, &SocketAddr)| {
                let asked = Instant::now();
                let count = numsub(*addr, COUNTED);
                Count { node, channel: COUNTED.to_owned(), asked, answered: Instant::now(), count }
            };
            nodes.iter().enumerate().map(ask).collect()
        };
        let is_agreed = |told: &[Count]| told.iter().all(|count| count.count == told[0].count);
        let start = Instant::now();
        let mut last = told();
        while !is_agreed(&last) && start.elapsed() < COUNTS_DIFFER_MAX {
            last = told();
        }
        notes.counts.extend(last);
    }

    /// A node that could not write exits, possibly a moment after the disk has space again.
    fn start_again_if_it_ends(&mut self, node: usize) {
        let node = &mut self.cluster.nodes[node];
        if node.log_since_start().contains(NOT_WRITTEN) {
            assert_eq!(node.wait(), Some(1), "{} cannot keep what it promises", node.name);
        }
        if !node.is_running() {
            node.start();
        }
    }

    fn note(&self, what: &str) {
        let at = self.start.elapsed().as_millis();
        eprintln!("{at:>7} ms: {what}");
    }

    fn begin(&mut self, fault: &Fault) {
        self.begin_as(fault, fault.kind());
    }

    fn begin_as(&mut self, fault: &Fault, kind: &str) {
        self.note(&fault.to_string());
        self.faults.push((fault.clone(), Instant::now()));
        self.flood = fault.begin(&mut self.cluster);
        *self.tally.faults.entry(kind.to_owned()).or_default() += 1;
    }

    /// Waits while a fault lasts: often briefly, sometimes longer than the eviction time.
    fn last(&mut self) {
        let longest = if self.random.bool() { FAULT_MS_MAX } else { FAULT_MS_MAX / 8 };
        std::thread::sleep(Duration::from_millis(self.random.u64(0..longest)));
    }

    /// Finds clients that got anything but a close from a node that was stopped for longer than its lease.
    fn woken_too_late(&self, history: &History) -> Vec<String> {
        let slept_too_long =
            history.stopped.iter().filter(|stopped| stopped.to - stopped.from > self.cluster.settings.lease);
        slept_too_long
            .filter_map(|stopped| {
                let received = history.received_before_close(stopped.node, stopped.to);
                let answered = history.answered_after(stopped.node, stopped.to);
                (received + answered > 0).then(|| {
                    format!(
                        "node {} slept for {:?}, and then {received} messages were received and {answered} answered on \
                         connections from before",
                        stopped.node,
                        stopped.to - stopped.from
                    )
                })
            })
            .collect()
    }

    fn judge(&mut self, history: &History, start: Instant) -> Option<String> {
        let mut bounds = self.cluster.bounds();
        // A second fault may delay the recovery from the first.
        bounds.settle *= 2;
        let verdict = history.judge(&bounds);
        self.tally.add(&verdict, history);
        let explained = verdict.violations.iter().take(EXPLAINED_MAX);
        let mut explained: Vec<String> =
            explained.map(|violation| history.explain(violation, start)).collect();
        let woken = self.woken_too_late(history);
        self.tally.violations += woken.len();
        explained.extend(woken);
        (!explained.is_empty()).then(|| {
            let began = (start - self.start).as_millis();
            format!("{verdict}\nof which (the round began at {began} ms)\n{}", explained.join("\n"))
        })
    }

    /// When replies arrived that had waited for the whole grace.
    fn slow_answers(&self, sent: &[Sent]) -> Vec<Instant> {
        let (now, now_system) = (Instant::now(), SystemTime::now());
        let at = |sent: &Sent| {
            let answered = sent.answered?;
            let waited = answered.duration_since(sent.sent).unwrap_or_default();
            let ago = now_system.duration_since(answered).unwrap_or_default();
            (waited >= self.cluster.settings.grace).then(|| now.checked_sub(ago)).flatten()
        };
        sent.iter().filter_map(at).collect()
    }

    /// A client with positions receives every message once and in order, whichever nodes it connects to, or
    /// is told about a gap.
    fn judge_positions(&mut self, verdict: &failover::Verdict) -> Option<String> {
        self.tally.add_positions(verdict);
        (!verdict.keeps_promises()).then(|| format!("the client with a position: {verdict:#?}"))
    }
}
