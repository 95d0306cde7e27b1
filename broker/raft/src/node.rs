//! Runs openraft.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use carillon_keys::NodeKeys;
use carillon_status::SnapshotProgress;
use carillon_system::{Tasks, lending::lendable, lock::lock};
use futures_util::future::BoxFuture;
use openraft::{
    ChangeMembers, Config, EntryPayload, Membership, ReadPolicy, ServerState, SnapshotPolicy,
    async_runtime::watch::WatchReceiver as _,
    errors::{ChangeMembershipError, ClientWriteError, Fatal, ForwardReason, RaftError},
    raft::{ClientWriteResponse, Precondition},
};
use tokio::{sync::watch, task::AbortHandle};

use super::{
    Command, NodeId, Outcome, RaftMember, RaftTimes, Role, TypeConfig,
    commit_wait::CommitWait,
    compactor,
    durable_logs::{DurableLogs, OwnLog},
    elections::Candidate,
    long_work::LongEntries,
    network::Network,
    runtime,
    snapshot_transfer::ReceivedKeys,
    store::{Disk, DiskError, LogReach, LogStore, Space, StateMachine, StateWatch, SyncTimes, Views},
    types::{Metrics, StoredMembership},
};

type Raft = openraft::Raft<TypeConfig, StateMachine>;
type RaftWriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

/// Why a change failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    /// Another node is the leader, or none.
    #[error("not the leader; {}", if .0.is_some() { "another node leads" } else { "there is no leader" })]
    NotLeader(Option<NodeId>),
    /// Raft's error. The change may or may not have been made.
    #[error(transparent)]
    Failed(Arc<dyn Error + Send + Sync>),
    /// The voters are changing, for instance because several nodes join at once.
    #[error("another change of the voters is in progress")]
    InProgress,
    /// The change is not allowed.
    #[error("{0}")]
    Refused(String),
}

impl Outcome {
    /// Converts a refusal to an error.
    pub fn into_result(self) -> Result<Self, WriteError> {
        match self {
            Self::Refused(reason) => Err(WriteError::Refused(reason)),
            outcome => Ok(outcome),
        }
    }
}

/// Raft on this node.
#[derive(Clone)]
pub struct RaftNode {
    id: NodeId,
    raft: Raft,
    state: StateWatch,
    pub(super) keys: NodeKeys,
    views: Arc<Mutex<Option<Views>>>,
    /// Whether writing to the data folder has failed. openraft does not wait for the end of some writes.
    disk_has_failed: watch::Receiver<bool>,
    pub(super) network: Network,
    times: RaftTimes,
    sync_times: SyncTimes,
    pub(super) space: Space,
    log: LogReach,
    applied_index: Arc<AtomicU64>,
    long_entries: Arc<LongEntries>,
    pub(super) logs: Arc<DurableLogs>,
    own_log: Arc<Mutex<OwnLog>>,
    pub(super) received_keys: Arc<ReceivedKeys>,
    commit_wait: Arc<Mutex<CommitWait>>,
    /// Tasks that end when Raft stops. If Raft panics, they end before, which ends the node.
    running: Arc<Mutex<Vec<AbortHandle>>>,
    tasks: Tasks,
}

impl std::fmt::Debug for RaftNode {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("RaftNode").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Why Raft did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data folder cannot be used.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The configuration is invalid, or openraft has failed.
    #[error("cannot start Raft: {0}")]
    Raft(String),
}

impl RaftNode {
    /// Starts Raft with the content of the data folder. The log changes `keys`.
    pub fn start<'a>(
        id: NodeId,
        disk: &'a Disk,
        network: Network,
        times: RaftTimes,
        keys: &'a NodeKeys,
        tasks: &'a Tasks,
    ) -> BoxFuture<'a, Result<Self, StartError>> {
        Box::pin(async move {
            let config = Config {
                cluster_name: "carillon".to_owned(),
                heartbeat_interval: times.heartbeat_ms,
                election_timeout_min: times.election_min_ms,
                election_timeout_max: times.election_max_ms,
                enable_pre_vote: Some(true),
                // The others have usually replaced a restarted leader. It would disturb them with an election without a pre-vote.
                enable_leader_restore: Some(false),
                // `compaction.rs` decides both.
                snapshot_policy: SnapshotPolicy::Never,
                max_in_snapshot_log_to_keep: u64::MAX,
                max_payload_entries: 1000,
                ..Config::default()
            };
            let config = config.validate().map_err(|error| StartError::Raft(error.to_string()))?;
            // First, because it can free space only in files that the log does not read.
            let (machine, state, views) = StateMachine::open(disk, keys)?;
            let log = LogStore::open(disk)?.with_ballot(network.ballot.clone());
            log.check(machine.applied())?;
            let (has_started, long_entries) = (machine.has_started(), Arc::clone(&machine.long_entries));
            let applied_index = Arc::clone(&machine.applied_index);
            let replaceable = Arc::clone(&machine.replaceable);
            let views = Arc::new(Mutex::new(Some(views)));
            let logs = network.logs();
            logs.follow(state.clone());
            let reach = log.reach();
            let own_log = Arc::new(Mutex::new(OwnLog::found(reach.end())));
            let raft = Raft::new(id, Arc::new(config), network.clone(), log, machine.with_log(reach.clone()));
            let raft = Box::pin(runtime::with_tasks(tasks.clone(), raft)).await;
            let raft = raft.map_err(|error| StartError::Raft(error.to_string()))?;
            has_started.store(true, Ordering::Relaxed);
            let space = disk.space().clone();
            space.follow(keys);
            let compaction = compactor::run(
                raft.clone(),
                reach.clone(),
                network.clone(),
                keys.clone(),
                space.clone(),
                replaceable,
            );
            let compaction = tasks.spawn("Raft's log", compaction).abort_handle();
            let (disk_has_failed, commit_wait) = (disk.has_failed(), Arc::default());
            let sync_times = disk.sync_times().clone();
            network.urgency.own_disk.get_or_init(|| sync_times.clone());
            Ok(Self {
                id,
                raft,
                state,
                keys: keys.clone(),
                views,
                disk_has_failed,
                network,
                times,
                sync_times,
                space,
                log: reach,
                applied_index,
                long_entries,
                logs,
                own_log,
                received_keys: Arc::default(),
                commit_wait,
                running: Arc::new(Mutex::new(vec![compaction])),
                tasks: tasks.clone(),
            })
        })
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// openraft itself, for RPCs of other nodes.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Whether this node, with this vote, supports a candidate to which openraft has no objection.
    pub(super) fn supports(&self, candidate: Candidate, vote: Candidate) -> bool {
        let election_min = Duration::from_millis(self.times.election_min_ms);
        self.network.ballot.update(|pre_votes, now| pre_votes.support(now, candidate, vote, election_min))
    }

    /// The replicated state that this node has applied.
    pub fn state(&self) -> StateWatch {
        self.state.clone()
    }

    /// All views since the start, in order. Only the first caller gets them.
    pub fn views(&self) -> Views {
        lock(&self.views).take().unwrap_or_else(|| tokio::sync::mpsc::unbounded_channel().1)
    }

    /// Forms a cluster with only this node. Requires an empty data folder.
    pub fn initialize<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), WriteError>> {
        Box::pin(async move {
            let members = BTreeMap::from([(self.id, RaftMember { name: name.to_owned() })]);
            self.raft.initialize(members).await.map_err(failed)
        })
    }

    /// Whether the log has entries.
    pub fn is_initialized(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move { self.raft.is_initialized().await.unwrap_or(false) })
    }

    /// Waits until this node is the leader.
    pub async fn wait_until_leader(&self) {
        while !self.role().is_leader {
            self.changed().await;
        }
    }

    /// Changes the replicated state. Only on the leader.
    pub fn write(&self, command: Command) -> BoxFuture<'_, Result<Outcome, WriteError>> {
        Box::pin(async move {
            let _claim = match &command {
                Command::Keys(batch) => {
                    Some(self.space.admit(batch.0.len()).await.map_err(WriteError::Refused)?)
                }
                _ => None,
            };
            let streams = self.keys.revision_of_streams();
            let written = self.append(command).await.map_err(write_error).inspect_err(|_| {
                if self.role().is_leader {
                    lock(&self.commit_wait).refused(Instant::now());
                }
            })?;
            if self.keys.revision_of_streams() != streams {
                // A blocking XREAD does not ask the leader, and may wait at any node.
                self.network.urgency.spread(written.log_id.index());
            }
            written.data.into_result()
        })
    }

    /// openraft takes no entry while its last heartbeat is old. On a starved machine, copying a long batch takes that long, and so would
    /// each repetition by its sender. A batch therefore waits here for one new heartbeat.
    async fn append(&self, command: Command) -> Result<ClientWriteResponse<TypeConfig>, RaftWriteError> {
        let batch = matches!(command, Command::Keys(_)).then(|| command.clone());
        let written = self.raft.client_write(command).await;
        if let Some(batch) = batch
            && let Err(RaftError::APIError(ClientWriteError::ForwardToLeader(refusal))) = &written
            && refusal.reason == ForwardReason::LeaseExpired
            && self.read_index().await.is_ok()
        {
            return self.raft.client_write(batch).await;
        }
        written
    }

    /// Only on the leader: a node that has applied the log up to this index knows everything that was acknowledged before this call.
    pub async fn read_index(&self) -> Result<u64, WriteError> {
        let read = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await;
        let (index, _) = read.map_err(failed)?;
        Ok(index.log_id().index())
    }

    /// Only on the leader: clients of this node read, so it needs the log without a delay.
    pub fn note_reader(&self, node: NodeId) {
        self.network.urgency.note_reader(node);
    }

    /// Waits until this node has applied the log up to an index. Returns whether it did in this time.
    pub async fn has_applied(&self, index: u64, time_max: Duration) -> bool {
        let mut applied = self.raft.watch_apply_progress();
        let reached = applied.wait_until(|last| last.as_ref().is_some_and(|last| last.index() >= index));
        matches!(tokio::time::timeout(time_max, reached).await, Ok(Ok(_)))
    }

    /// The same for all that is committed now, as far as this node knows.
    pub async fn has_applied_commits(&self, time_max: Duration) -> bool {
        let committed = self.raft.watch_commit_progress().get();
        self.has_applied(committed.map_or(0, |last| last.index()), time_max).await
    }

    /// Replicates the log to another node, which gets no vote.
    pub fn add_learner(&self, node: NodeId, name: String) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(async move {
            self.raft.add_learner(node, RaftMember { name }, false).await.map(drop).map_err(write_error)
        })
    }

    /// Sets the voters. Nodes that lose their vote stay learners if `keep` is set.
    ///
    /// Each change passes through a joint configuration. openraft would skip it for a single voter, which is safe for the log. But leases and
    /// messages count majorities too, and the simulation checks them only with joint consensus.
    pub fn set_voters(&self, voters: BTreeSet<NodeId>, keep: bool) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(async move {
            let after =
                |last_membership_log_id| [Precondition::LastMembershipLogId { last_membership_log_id }];
            let current = self.raft.with_raft_state(|state| Arc::clone(state.membership_state.effective()));
            let current = current.await.map_err(failed)?;
            let (mut last, configs) = (*current.log_id(), current.membership().get_joint_config());
            if !configs.contains(&voters) {
                let both = configs.last().into_iter().chain([&voters]).cloned().collect();
                let nodes: BTreeMap<_, _> = current.nodes().map(|(id, node)| (*id, node.clone())).collect();
                let joint = Membership::new(both, nodes).map_err(failed)?;
                let written = self.raft.append_membership(joint, EntryPayload::Blank, after(last)).await;
                last = Some(written.map_err(write_error)?.log_id);
            }
            self.raft.change_membership_if(voters, keep, after(last)).await.map(drop).map_err(write_error)
        })
    }

    /// Stops replication to a node without a vote.
    pub fn remove_learner(&self, node: NodeId) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(async move {
            let change = ChangeMembers::RemoveNodes(BTreeSet::from([node]));
            self.raft.change_membership(change, false).await.map(drop).map_err(write_error)
        })
    }

    /// Transfers leadership to another voter. Returns when another election has begun, or this node may begin one.
    ///
    /// If the transfer fails, openraft campaigns after one timeout, and often wins with its longer log. But this node is stopping or
    /// unfit, so it lets the others try first.
    pub fn transfer_leadership(&self, to: NodeId) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(async move {
            self.network.urgency.hurry();
            self.raft.runtime_config().elect(false);
            let result = self.raft.trigger().transfer_leader(to).await.map_err(failed);
            let wait = self.raft.wait(Some(self.times.two_elections()));
            // After a timeout, only this node may be able to win.
            let _ = wait.metrics(|metrics| metrics.state != ServerState::Leader, "transfer").await;
            self.raft.runtime_config().elect(true);
            result
        })
    }

    /// The current role of this node.
    pub fn role(&self) -> Role {
        self.role_in(&self.raft.metrics().borrow_watched())
    }

    fn role_in(&self, metrics: &Metrics) -> Role {
        let mut role = Role::of(self.id, metrics, *self.disk_has_failed.borrow());
        if role.is_leader {
            role.reachable = self.reachable(&role).collect();
        }
        role
    }

    fn reachable(&self, role: &Role) -> impl Iterator<Item = NodeId> {
        let nodes = role.replicated_to.iter().copied();
        nodes.filter(|node| *node == self.id || self.network.peers().is_reachable(*node))
    }

    /// Updates a role with these members, and returns whether that is [a change](Role::is_change_from).
    /// openraft reports several times for each entry, and usually only positions differ.
    fn update(&self, role: &mut Role, members: &mut Arc<StoredMembership>, metrics: &Metrics) -> bool {
        let is_same = Arc::ptr_eq(members, &metrics.membership_config)
            && !role.is_changing_members()
            && (role.term, role.leader) == (metrics.current_term, metrics.current_leader)
            && role.is_leader == (metrics.state == ServerState::Leader)
            && role.has_failed == (*self.disk_has_failed.borrow() || metrics.running_state.is_err())
            && (!role.is_leader || self.reachable(role).eq(role.reachable.iter().copied()));
        if is_same {
            role.set_positions(metrics);
            return false;
        }
        *members = Arc::clone(&metrics.membership_config);
        let before = std::mem::replace(role, self.role_in(metrics));
        self.network.urgency.needs().set_voters(self.id, role.voters.clone(), &role.replicated_to);
        role.is_change_from(&before)
    }

    /// Set while the leader sends its keys to this node.
    pub fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        self.received_keys.progress()
    }

    /// The election times.
    pub fn times(&self) -> RaftTimes {
        self.times
    }

    /// The sync times of its disk.
    pub fn sync_times(&self) -> &SyncTimes {
        &self.sync_times
    }

    /// Index of the last log entry. Until the node has [entered](Self::entered) the view: of the log that was
    /// on its disk at startup.
    pub fn log_end(&self) -> u64 {
        lock(&self.own_log).tell(self.log.end())
    }

    /// Term and index of the last entry. Of two logs, the newer one has the greater pair.
    pub fn last_entry(&self) -> (u64, u64) {
        self.log.last()
    }

    /// Index up to which this node's log is committed and on disk. It must never lose these entries.
    pub fn durable(&self) -> u64 {
        lock(&self.own_log).tell(self.applied())
    }

    /// Index up to which this node has applied the log and has it on disk. While a long entry holds up all nodes, only the disk counts.
    pub fn applied(&self) -> u64 {
        if self.long_entries.hold_up_the_log(Instant::now()) {
            return self.log.synced().min(self.log.committed());
        }
        self.log.synced().min(self.applied_index.load(Ordering::Acquire))
    }

    /// The leader has accepted this process into the view, after comparing its log with what the cluster knows of it.
    pub fn entered(&self) {
        lock(&self.own_log).entered();
    }

    /// What the other nodes have reported about their logs.
    pub fn logs(&self) -> &DurableLogs {
        &self.logs
    }

    /// Records the length of a node's log before its restart. The leader must call it before it sends
    /// anything to the new process, whose acknowledgements would otherwise count for the old one.
    pub fn note_restart(&self, node: NodeId) {
        let role = self.role();
        let matched = role.matched.get(&node).copied().unwrap_or_default();
        self.logs.note_restart(node, role.term, matched, role.last_applied);
    }

    /// Only on the leader: how long entries have waited without a commit; zero if none waits.
    pub fn commit_wait(&self) -> Duration {
        lock(&self.commit_wait).get(Instant::now())
    }

    /// Waits for a change of Raft's state, or for a short time.
    async fn changed(&self) {
        let mut metrics = self.raft.metrics();
        let _ = tokio::time::timeout(Duration::from_millis(50), metrics.changed()).await;
    }

    /// A watch of this node's role. It always has the current positions in the log, but does not signal each new entry.
    pub fn watch_role(&self) -> watch::Receiver<Role> {
        let (sender, receiver) = watch::channel(self.role());
        let node = self.clone();
        let watch = async move {
            let (mut metrics, mut disk_has_failed) = (node.raft.metrics(), node.disk_has_failed.clone());
            let mut members = Arc::default();
            loop {
                disk_has_failed.borrow_and_update();
                sender.send_if_modified(|role| {
                    let is_change = node.update(role, &mut members, &metrics.borrow_watched());
                    lock(&node.commit_wait).note(role, Instant::now());
                    is_change
                });
                let is_over = tokio::select! {
                    changed = metrics.changed() => changed.is_err(),
                    // The writer ends with its last user, after Raft.
                    Ok(()) = disk_has_failed.changed() => false,
                };
                if is_over {
                    if *disk_has_failed.borrow()
                        || matches!(metrics.borrow_watched().running_state, Err(Fatal::StorageError(_)))
                    {
                        // The core ends the node with that cause. The end of this task would count as a bug.
                        sender.send_modify(|role| role.has_failed = true);
                        std::future::pending::<()>().await;
                    }
                    return;
                }
            }
        };
        lock(&self.running).push(self.tasks.spawn_endless("Raft", lendable(watch)).abort_handle());
        receiver
    }

    /// Runs a call of Raft; `None` if Raft stops before its end. openraft would log an error for it.
    pub async fn unless_stopped<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let mut is_stopping = self.network.is_stopping.subscribe();
        tokio::select! {
            biased;
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => None,
            result = call => Some(result),
        }
    }

    /// Stops Raft.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.network.is_stopping.send_replace(true);
            lock(&self.running).drain(..).for_each(|task| task.abort());
            let _ = tokio::time::timeout(Duration::from_secs(2), self.raft.shutdown()).await;
        })
    }
}

fn write_error(error: RaftWriteError) -> WriteError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            WriteError::NotLeader(forward.leader_id)
        }
        RaftError::APIError(
            ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
            )
            | ClientWriteError::PreconditionFailed(_),
        ) => WriteError::InProgress,
        other => failed(other),
    }
}

fn failed(error: impl Error + Send + Sync + 'static) -> WriteError {
    WriteError::Failed(Arc::new(error))
}
