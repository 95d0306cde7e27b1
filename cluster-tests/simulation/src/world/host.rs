//! A host, and the process that runs on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use carillon_cluster::{Core, CoreSettings, Input, PendingWrite};
use carillon_keys::NodeKeys;
use carillon_mesh::{Exchange, Holdings, Nanos as LocalNanos, NodeIncarnation, SavedHistory};
use carillon_proto::peer::{DataOpen, request};
use carillon_raft::{ClusterState, DurableLogs, Outcome, OwnLog, Role};
use fastrand::Rng;

use super::{
    Happening, NodeEvent, WorldSettings,
    calls::{Asker, Call},
    counter::Subscriber,
    streams::{StreamId, StreamSide},
};
use crate::{Clock, Nanos, Pause, SECOND, network::Path, raft::DiskTimes};

pub(super) const CLUSTER_ID: &str = "c";

/// Small, so that the requests about keys often need several entries.
const BATCH_BYTES_MAX: usize = 200;

#[derive(Debug)]
pub(super) struct Host {
    /// The node whose disk is on this host; 0 for none.
    pub(super) id: u64,
    pub(super) is_alive: bool,
    /// Number of the process's run.
    pub(super) run: u32,
    pub(super) clock: Clock,
    pub(super) pause: Pause<Happening>,
    /// The end of its last pause.
    pub(super) runs_since: Nanos,
    pub(super) process: Option<Process>,
    /// What its last process has left in the data folder.
    pub(super) saved: Option<SavedHistory>,
    /// Number of active faults.
    pub(super) faults: u32,
    /// Whether its clients are silent.
    pub(super) is_quiet: bool,
    /// Its clients publish this many times as much as usual.
    pub(super) load: u64,
    pub(super) disk: DiskTimes,
    /// Since when the disk has had these times.
    pub(super) disk_since: Nanos,
    /// The path to each other host without faults.
    pub(super) path: Path,
    /// Since when its publishers have waited for room.
    pub(super) full_since: Option<Nanos>,
    /// Since when it has had no fault.
    pub(super) healthy_since: Nanos,
    /// Whether its process should run.
    pub(super) is_wanted: bool,
    /// Requests without a reply, by number.
    pub(super) calls: BTreeMap<u32, Call>,
    pub(super) last_call: u32,
}

impl Host {
    pub(super) fn new(settings: &WorldSettings, rng: &mut Rng) -> Self {
        Self {
            id: 0,
            is_alive: false,
            run: 0,
            clock: Clock::new(rng.u64(SECOND..1_000_000 * SECOND), 0),
            pause: Pause::default(),
            runs_since: 0,
            process: None,
            saved: None,
            faults: 0,
            is_quiet: false,
            load: 1,
            disk: settings.disk,
            disk_since: 0,
            path: Path { delay: settings.delay, ..Path::default() },
            full_since: None,
            healthy_since: 0,
            is_wanted: false,
            calls: BTreeMap::new(),
            last_call: 0,
        }
    }

    /// What a process knows about its disk: a write that hangs shows only how long it has taken so far.
    pub(super) fn write_time(&self, now: Nanos) -> Nanos {
        self.disk.sync.min(now - self.disk_since)
    }

    /// The process, for code that runs in it.
    pub(super) fn running(&mut self) -> &mut Process {
        self.process.as_mut().expect("events of a process end with it")
    }
}

/// The memory of a process.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) core: Core,
    pub(super) inbox: VecDeque<Input<Asker>>,
    /// The task of the core does not run.
    pub(super) is_blocked: bool,
    pub(super) timers: BTreeMap<NodeEvent, Nanos>,
    pub(super) links: BTreeMap<u64, u32>,
    /// These two are those of the last tick.
    pub(super) slow_links: Vec<u64>,
    pub(super) holdings: Holdings,
    /// The last linked run of each node's process.
    pub(super) runs: BTreeMap<u64, u32>,
    /// `None` until it is asked to stop.
    pub(super) leaves_for_good: Option<bool>,
    pub(super) role: Role,
    pub(super) state: ClusterState,
    /// Number of applied entries.
    pub(super) applied: u64,
    pub(super) logs: DurableLogs,
    pub(super) own_log: OwnLog,
    /// Entries that it has proposed, by index, with their outcome once they are applied.
    pub(super) writes: BTreeMap<u64, (PendingWrite<Asker>, Outcome)>,
    /// Time stamps that it has sent as the leader.
    pub(super) stamps: BTreeSet<LocalNanos>,
    pub(super) lease_until: LocalNanos,
    pub(super) is_open: bool,
    pub(super) open_since: Nanos,
    pub(super) exchange: Exchange<Nanos>,
    /// Since when it has had its incarnation.
    pub(super) begun: Nanos,
    /// Since when it has counted majorities among the present voters.
    pub(super) voters_since: Nanos,
    /// The peers that get messages, each with its stream.
    pub(super) targets: BTreeMap<NodeIncarnation, Option<StreamSide>>,
    /// Streams from others.
    pub(super) sources: BTreeMap<NodeIncarnation, StreamSide>,
    /// Number of streams that it has opened.
    pub(super) streams: u64,
    /// Streams and questions of others that wait for a view.
    pub(super) early: Vec<(StreamId, DataOpen)>,
    pub(super) queries: Vec<(Asker, request::Kind)>,
    pub(super) keys: NodeKeys,
    pub(super) subscriber: Subscriber,
    /// The entry for which the core waits.
    pub(super) awaited_index: Option<u64>,
}

impl Process {
    /// A process whose log ends here at its start. The name of a node is the number of its host.
    pub(super) fn new(node: u64, host: usize, log_end: u64, settings: &WorldSettings) -> Self {
        let WorldSettings { times, renewal, dead_after, .. } = *settings;
        let (cluster_id, name) = (CLUSTER_ID.to_owned(), host.to_string());
        let core = CoreSettings {
            node,
            cluster_id,
            name,
            addr: String::new(),
            times,
            renewal,
            dead_after,
            batch_bytes_max: BATCH_BYTES_MAX,
        };
        let (subscriber, keys) = Subscriber::new();
        Self {
            core: Core::new(core),
            inbox: VecDeque::new(),
            is_blocked: false,
            timers: BTreeMap::new(),
            links: BTreeMap::new(),
            slow_links: Vec::new(),
            holdings: Holdings::default(),
            runs: BTreeMap::new(),
            leaves_for_good: None,
            role: Role::default(),
            state: ClusterState::default(),
            applied: 0,
            logs: DurableLogs::default(),
            own_log: OwnLog::found(log_end),
            writes: BTreeMap::new(),
            stamps: BTreeSet::new(),
            lease_until: 0,
            is_open: false,
            open_since: 0,
            exchange: Exchange::new(settings.exchange),
            begun: 0,
            voters_since: 0,
            targets: BTreeMap::new(),
            sources: BTreeMap::new(),
            streams: 0,
            early: Vec::new(),
            queries: Vec::new(),
            keys,
            subscriber,
            awaited_index: None,
        }
    }
}
