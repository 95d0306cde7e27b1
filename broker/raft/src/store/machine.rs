//! The state machine: the cluster's state in memory, and its last snapshot on disk.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use carillon_keys::{Batch as KeyBatch, Keyspace, NodeKeys, Proposer, Replica, Rules};
use carillon_mesh::View;
use carillon_system::lock::lock;
use futures_util::{Stream, TryStreamExt as _};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
    type_config::alias::{SnapshotMetaOf, SnapshotOf},
};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};

use super::{
    Disk, DiskError, LogReach,
    key_snapshots::{KeySnapshots, StoredKeys},
    writer::Batch,
};
use crate::{
    ClusterState, Command, Outcome,
    long_work::{self, LongEntries},
    types::{LogId, StoredMembership, TypeConfig},
    users_after_restore,
};

/// How long entries are applied before the other tasks of the thread have their turn. They extend leases, or deliver messages.
const TURN_TIME_MAX: Duration = Duration::from_millis(1);

/// How much of a snapshot is written at a time while the node waits for it. With small parts, a slow disk needs a minute for the syncs.
pub(super) const INSTALLED_BYTES: usize = 4 * 1024 * 1024;

pub(super) const SNAPSHOT_KEY: &[u8] = b"raft/snapshot";
pub(super) const KEYS_PREFIX: &[u8] = b"raft/snapshot/keys/";

/// The cluster's state, for all parts of this node.
pub type StateWatch = watch::Receiver<Arc<ClusterState>>;

/// All views in order. Only a snapshot can skip some.
pub type Views = mpsc::UnboundedReceiver<View>;

/// A snapshot on the disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Snapshot {
    pub(super) meta: SnapshotMetaOf<TypeConfig>,
    pub(super) state: ClusterState,
    /// Omitted without keys, so that older versions can read the rest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keys: Option<StoredKeys>,
}

/// The replicated state at one time, for other nodes. It shares the keys with the current state.
#[derive(Clone, Debug, Default)]
pub struct StateCopy {
    pub(crate) state: ClusterState,
    /// `None` if there was never a key.
    pub(crate) keys: Option<Replica>,
}

impl Drop for StateCopy {
    fn drop(&mut self) {
        long_work::free(self.keys.take());
    }
}

/// The snapshots of a data folder.
#[derive(Debug)]
struct Snapshots {
    disk: Disk,
    keys: KeySnapshots,
    /// The position of the snapshot on disk.
    on_disk: SnapshotMetaOf<TypeConfig>,
    is_installing: Arc<AtomicBool>,
}

impl Snapshots {
    /// Replaces the snapshot on disk. Blocks until that is done.
    fn write(&mut self, meta: &SnapshotMetaOf<TypeConfig>, copy: &StateCopy) -> io::Result<()> {
        // The log may lack entries that a later snapshot has.
        if self.on_disk.last_log_id.is_some() && self.on_disk.last_log_id >= meta.last_log_id {
            return Ok(());
        }
        if let Some(rules) = copy.keys.as_ref().map(Replica::rules).filter(|rules| *rules > Rules::First) {
            self.disk.exclude_older_versions(rules)?;
        }
        let mut batch = Batch::default();
        // Usually in small parts: log entries and votes wait while one is written.
        let together = || if self.is_installing.load(Ordering::Relaxed) { INSTALLED_BYTES } else { 0 };
        let keys = copy.keys.as_ref().map(|keys| self.keys.write(keys, together, &mut batch)).transpose()?;
        batch.put(SNAPSHOT_KEY, &Snapshot { meta: meta.clone(), state: copy.state.clone(), keys })?;
        self.disk.write_now(batch)?;
        self.on_disk = meta.clone();
        Ok(())
    }
}

/// The state machine of this node.
#[derive(Debug)]
pub struct StateMachine {
    snapshots: Arc<Mutex<Snapshots>>,
    applied: Option<LogId>,
    /// The index of `applied`, for other tasks. openraft's metrics change only at the end of a backlog, which can take seconds.
    pub(crate) applied_index: Arc<AtomicU64>,
    /// The last entry in the latest snapshot that this run has begun or received.
    in_snapshot: u64,
    /// The same for the snapshot whose successor has its space on the volume. The compactor sets it.
    pub(crate) replaceable: Arc<AtomicU64>,
    membership: StoredMembership,
    state: watch::Sender<Arc<ClusterState>>,
    /// All views in order. Readers of the state alone can miss some.
    views: mpsc::UnboundedSender<View>,
    keys: NodeKeys,
    log: Option<LogReach>,
    pub(crate) long_entries: Arc<LongEntries>,
    has_started: Arc<AtomicBool>,
    /// Another node's snapshot is being written, or waits for one of this node.
    is_installing: Arc<AtomicBool>,
}

impl StateMachine {
    /// Loads the last snapshot. openraft applies the later log entries again.
    pub fn open(disk: &Disk, keys: &NodeKeys) -> Result<(Self, StateWatch, Views), DiskError> {
        let snapshot: Option<Snapshot> = disk.take(SNAPSHOT_KEY)?;
        let Snapshot { meta, state, keys: stored } = snapshot.unwrap_or_default();
        let mut of_keys = KeySnapshots::open(disk, KEYS_PREFIX);
        keys.replace(stored.map(|stored| of_keys.read(stored)).transpose()?);
        of_keys.keep_only(stored)?;
        let is_installing = Arc::default();
        let snapshots = Snapshots {
            disk: disk.clone(),
            keys: of_keys,
            on_disk: meta.clone(),
            is_installing: Arc::clone(&is_installing),
        };
        let state = watch::Sender::new(Arc::new(state));
        let reader = state.subscribe();
        let (views, followed) = mpsc::unbounded_channel();
        let machine = Self {
            snapshots: Arc::new(Mutex::new(snapshots)),
            applied: meta.last_log_id,
            applied_index: Arc::new(meta.last_log_id.map_or(0, |last| last.index()).into()),
            in_snapshot: 0,
            replaceable: Arc::default(),
            membership: meta.last_membership,
            state,
            views,
            keys: keys.clone(),
            log: None,
            long_entries: Arc::default(),
            has_started: Arc::default(),
            is_installing,
        };
        machine.tell_view(0);
        Ok((machine, reader, followed))
    }

    /// Fetches the batches from this log that openraft has not read ahead.
    pub(crate) fn with_log(self, log: LogReach) -> Self {
        Self { log: Some(log), ..self }
    }

    /// The last applied entry.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.applied
    }

    fn note_applied(&mut self, last: Option<LogId>) {
        self.applied = last;
        self.applied_index.store(last.map_or(0, |last| last.index()), Ordering::Release);
    }

    /// Set it when openraft has started with this state machine.
    pub fn has_started(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.has_started)
    }

    async fn apply_keys(&self, batch: KeyBatch) -> io::Result<()> {
        if batch.rules() > self.keys.rules() {
            let (snapshots, rules) = (Arc::clone(&self.snapshots), batch.rules());
            long_work::run(move || lock(&snapshots).disk.exclude_older_versions(rules)).await?;
        }
        let state = Arc::clone(&self.state.borrow());
        self.long_entries.begin(Instant::now(), self.keys.read(Keyspace::snapshot_bytes) as usize);
        long_work::apply(&self.keys, batch, move |proposer| is_in(&state.view)(proposer)).await?;
        self.long_entries.end(Instant::now());
        let users = self.keys.read(|keys| users_after_restore(self.state.borrow().users.as_ref(), keys));
        if users.is_some() {
            self.state.send_modify(|state| Arc::make_mut(state).users = users);
        }
        Ok(())
    }

    /// Reports the view, if its epoch differs from this one.
    fn tell_view(&self, before: u64) {
        let state = self.state.borrow();
        if state.view.epoch != before {
            self.keys.forget(is_in(&state.view));
            let _ = self.views.send(state.view.clone());
        }
    }
}

/// Only nodes of the view may change keys.
fn is_in(view: &View) -> impl Fn(Proposer) -> bool {
    |proposer| view.has(proposer.node, proposer.incarnation)
}

/// Writes a snapshot of the state at one time.
#[derive(Debug)]
pub struct MachineBuilder {
    snapshots: Arc<Mutex<Snapshots>>,
    meta: SnapshotMetaOf<TypeConfig>,
    copy: StateCopy,
}

impl RaftSnapshotBuilder<TypeConfig> for MachineBuilder {
    type SnapshotData = StateCopy;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, StateCopy>, io::Error> {
        let (snapshots, meta, snapshot) = (Arc::clone(&self.snapshots), self.meta.clone(), self.copy.clone());
        long_work::run(move || {
            lock(&snapshots).write(&meta, &snapshot)?;
            Ok(openraft::Snapshot { meta, snapshot })
        })
        .await
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = StateCopy;
    type SnapshotBuilder = MachineBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut turn_start = Instant::now();
        while let Some((entry, responder)) = entries.try_next().await? {
            let log_id = entry.log_id;
            let outcome = match entry.payload {
                EntryPayload::Blank => Outcome::Done,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(log_id), membership);
                    Outcome::Done
                }
                EntryPayload::Normal(Command::Keys(batch)) => {
                    let batch = match &self.log {
                        Some(log) if batch.0.is_empty() => log.batch(log_id.index()).await?,
                        _ => batch.0,
                    };
                    // A damaged entry cannot come from the log, which has checksums. It would be the same on all nodes.
                    if let Ok(batch) = KeyBatch::decode(batch) {
                        self.apply_keys(batch).await?;
                    }
                    Outcome::At(log_id.index())
                }
                EntryPayload::Normal(command) => {
                    let mut state = ClusterState::clone(&self.state.borrow());
                    let before = state.view.epoch;
                    let outcome = state.apply(log_id.index(), &command);
                    self.state.send_replace(Arc::new(state));
                    self.tell_view(before);
                    outcome
                }
            };
            self.note_applied(Some(log_id));
            if let Some(responder) = responder {
                responder.send(outcome);
            }
            // openraft passes a backlog in one call, and its stream never waits.
            if turn_start.elapsed() > TURN_TIME_MAX {
                tokio::task::yield_now().await;
                turn_start = Instant::now();
            }
        }
        Ok(())
    }

    /// A repeated request can arrive just after its snapshot is complete. A second one would have no space, and stop all writes.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<MachineBuilder> {
        if !force && self.in_snapshot > self.replaceable.load(Ordering::Acquire) {
            return None;
        }
        self.in_snapshot = self.applied_index.load(Ordering::Acquire);
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> MachineBuilder {
        let meta =
            openraft::SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        let copy = StateCopy { state: ClusterState::clone(&self.state.borrow()), keys: self.keys.copy() };
        MachineBuilder { snapshots: Arc::clone(&self.snapshots), meta, copy }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        mut copy: StateCopy,
    ) -> Result<(), io::Error> {
        let (snapshots, own, of_copy) = (Arc::clone(&self.snapshots), self.keys.clone(), meta.clone());
        self.is_installing.store(true, Ordering::Relaxed);
        let state = long_work::run(move || {
            lock(&snapshots).write(&of_copy, &copy)?;
            own.replace(copy.keys.take());
            Ok(copy.state.clone())
        })
        .await?;
        self.is_installing.store(false, Ordering::Relaxed);
        self.membership = meta.last_membership.clone();
        let before = self.state.send_replace(Arc::new(state)).view.epoch;
        self.tell_view(before);
        self.note_applied(meta.last_log_id);
        self.in_snapshot = self.applied_index.load(Ordering::Acquire);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<TypeConfig, StateCopy>>, io::Error> {
        let (meta, snapshot) = if self.has_started.load(Ordering::Relaxed) {
            // The snapshot is for another node. The current state is as good as the last snapshot, and needs no disk.
            let MachineBuilder { meta, copy, .. } = self.get_snapshot_builder().await;
            (meta, copy)
        } else {
            // openraft asks which log entries it may remove. It does not read the content, because `open` has loaded it.
            (lock(&self.snapshots).on_disk.clone(), StateCopy::default())
        };
        Ok(meta.last_log_id.is_some().then_some(openraft::Snapshot { meta, snapshot }))
    }
}

#[cfg(test)]
mod tests {
    use openraft::{type_config::alias::LeaderIdOf, vote::RaftLeaderId as _};

    use super::*;

    /// On a full volume the second one filled the rest. The removal of entries, which would have made room, waited behind it.
    #[tokio::test]
    async fn a_repeated_request_starts_no_second_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::open(folder.path()).unwrap();
        let (mut machine, ..) = StateMachine::open(&disk, &NodeKeys::default()).unwrap();
        let at = |index| Some(LogId::new(LeaderIdOf::<TypeConfig>::new(1, 1).to_committed(), index));
        machine.note_applied(at(5));
        machine.try_create_snapshot_builder(false).await.unwrap().build_snapshot().await.unwrap();
        machine.note_applied(at(6));
        assert!(machine.try_create_snapshot_builder(false).await.is_none());

        machine.replaceable.store(5, Ordering::Release);
        assert_eq!(machine.try_create_snapshot_builder(false).await.unwrap().meta.last_log_id, at(6));

        machine.replaceable.store(6, Ordering::Release);
        let received = openraft::SnapshotMeta { last_log_id: at(9), ..Default::default() };
        machine.install_snapshot(&received, StateCopy::default()).await.unwrap();
        assert!(machine.try_create_snapshot_builder(false).await.is_none(), "that one has taken its place");
    }
}
