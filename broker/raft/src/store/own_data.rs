//! The keys and users with which a node can begin a cluster: it has run alone, or the rest of its cluster is lost.
//!
//! They become a snapshot before the first entry of the new log, so that Raft sends them to every other node.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use carillon_acl::UserTable;
use carillon_keys::{NodeKeys, Replica};
use carillon_system::clock::unix_ms;
use futures_util::TryStreamExt as _;
use openraft::{
    LogIdOptionExt as _, Membership, RaftLogReader as _, SnapshotMeta, storage::RaftStateMachine as _,
    vote::RaftLeaderId as _,
};
use serde::Serialize;

use super::{
    Disk, DiskError, KeyLog, LogStore, StateMachine, USERS_KEY, key_log,
    key_snapshots::KeySnapshots,
    log::ENTRY_PREFIX,
    machine::{INSTALLED_BYTES, KEYS_PREFIX, SNAPSHOT_KEY, Snapshot},
    writer::Batch,
};
use crate::{
    ClusterState, Command, Member, RaftMember, long_work,
    types::{LogId, StoredMembership, Vote},
    users_after_restore,
};

/// The keys and users of a data folder. The folder keeps them until one batch gives the node its new identity.
#[derive(Debug)]
pub struct OwnData {
    disk: Disk,
    keys: NodeKeys,
    users: Option<UserTable>,
    snapshots: KeySnapshots,
    /// Removes the values from which they were read.
    batch: Batch,
}

impl OwnData {
    /// Before anything is read, because the disk forgets the values that were taken.
    fn stored_at(disk: &Disk, prefixes: &[&[u8]]) -> Self {
        let (mut batch, snapshots) = (Batch::default(), KeySnapshots::open(disk, KEYS_PREFIX));
        prefixes.iter().flat_map(|prefix| disk.keys(prefix)).for_each(|key| batch.remove(&key));
        Self { disk: disk.clone(), keys: NodeKeys::default(), users: None, snapshots, batch }
    }

    /// What the node has stored while it ran alone, which may be nothing.
    pub fn of_single_node(disk: &Disk) -> Result<Self, DiskError> {
        let data = Self::stored_at(disk, &[key_log::PREFIX, USERS_KEY]);
        KeyLog::load(disk, &data.keys)?;
        let stored = disk.found(USERS_KEY)?;
        let users = data.keys.read(|keys| users_after_restore(stored.as_ref(), keys)).or(stored);
        Ok(Self { users, ..data })
    }

    /// The result of a member's whole log. Clients may have replies for entries that this node does not know to be committed.
    pub async fn of_member(disk: &Disk) -> Result<Self, DiskError> {
        let data = Self::stored_at(disk, &[ENTRY_PREFIX]);
        let (machine, state, _) = StateMachine::open(disk, &data.keys)?;
        let mut log = LogStore::open(disk)?;
        log.check(machine.applied())?;
        let mut machine = machine.with_log(log.reach());
        let entries =
            log.entries_stream(machine.applied().next_index()..).await.map_ok(|entry| (entry, None));
        machine
            .apply(Box::pin(entries))
            .await
            .map_err(|source| DiskError::Io { path: disk.path().to_owned(), source })?;
        let users = state.borrow().users.clone();
        Ok(Self { users, ..data })
    }

    /// The [digest](Self::digest) of a folder that has limits for keys, but no keys and no users.
    pub const ONLY_LIMITS: u64 = 0;

    /// A number that is equal for copies of a folder; `None` without keys, users and limits.
    pub fn digest(&self) -> Option<u64> {
        let users = self.users.as_ref().map_or_default(UserTable::rules);
        self.keys.read(|keys| {
            keys.digest_with(users, unix_ms()).or(keys.has_chosen_limits().then_some(Self::ONLY_LIMITS))
        })
    }

    /// Stores the node's identity in place of the data, because its cluster has the same.
    pub async fn discard(mut self, (key, identity): (&[u8], &impl Serialize)) -> io::Result<()> {
        self.batch.put(key, identity)?;
        long_work::free(Some(self.keys));
        self.disk.write_and_wait(self.batch).await
    }

    /// Stores the node's identity, and a cluster with the data. The node is its only member, with the id 1.
    pub async fn found(
        self,
        cluster_id: String,
        member: Member,
        (key, identity): (&[u8], &impl Serialize),
    ) -> io::Result<()> {
        let Self { disk, keys, users, mut snapshots, mut batch } = self;
        let vote = Vote::new(1, 1);
        let last = LogId::new(vote.leader_id.to_committed(), 1);
        let nodes = BTreeMap::from([(1, RaftMember { name: member.name.clone() })]);
        let voters = Membership::new(vec![BTreeSet::from([1])], nodes).map_err(io::Error::other)?;
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: StoredMembership::new(Some(last), voters),
        };
        let mut state = ClusterState { users, ..ClusterState::default() };
        state.apply(last.index(), &Command::Found { cluster_id, member });
        LogStore::begin_after(last, vote, &mut batch)?;
        batch.put(key, identity)?;
        long_work::run(move || {
            let keys = keys.copy().map(Replica::for_new_log);
            let keys = keys.map(|keys| snapshots.write(&keys, || INSTALLED_BYTES, &mut batch)).transpose()?;
            batch.put(SNAPSHOT_KEY, &Snapshot { meta, state, keys })?;
            disk.write_as_found(batch)
        })
        .await
    }
}
