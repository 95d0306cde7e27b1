//! Raft's log and vote. Writes are on disk before other nodes learn of them.

use std::{
    fmt::Debug,
    io,
    ops::RangeBounds,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use carillon_system::lock::lock;
use futures_util::{Stream, stream};
use openraft::{
    LogIdOptionExt as _, OptionalSend, RaftLogReader,
    entry::RaftEntry as _,
    storage::{IOFlushed, LogState, RaftLogStorage},
};
use tokio::sync::Notify;

use super::{
    Disk, DiskError,
    log_entries::{LogEntries, Slot, load},
    segments::{StoredValues, ValueDigest},
    writer::{Batch, CHECKPOINT_AFTER},
};
use crate::{
    compaction::{self, Compaction, Positions},
    elections::{Ballot, PreVotes},
    keys,
    types::{Entry, LogId, TypeConfig, Vote},
};

const VOTE_KEY: &[u8] = b"raft/vote";
const COMMITTED_KEY: &[u8] = b"raft/committed";
const PURGED_KEY: &[u8] = b"raft/purged";
pub(super) const ENTRY_PREFIX: &[u8] = b"raft/log/";

/// Size of the changes of keys that are sent to another node at once. A longer one is sent alone.
const REPLICATED_BYTES_MAX: usize = 1024 * 1024;

/// The compaction looks at the log after this many bytes of new entries.
const REPORTED_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
struct Memory {
    entries: LogEntries,
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
}

impl Memory {
    /// The last entry, even if a snapshot has replaced it.
    fn last(&self) -> Option<LogId> {
        self.entries.last().or(self.purged)
    }

    fn end(&self) -> u64 {
        self.last().map_or(0, |last| last.index())
    }
}

/// The log of this node. openraft removes old entries after each snapshot.
#[derive(Clone, Debug)]
pub struct LogStore {
    disk: Disk,
    memory: Arc<Mutex<Memory>>,
    /// Index of the last entry that is certainly on disk.
    synced: Arc<AtomicU64>,
    /// Signals new entries.
    appended: Arc<Notify>,
    unreported_bytes: usize,
    ballot: Ballot,
}

impl LogStore {
    /// The log from the data folder.
    pub fn open(disk: &Disk) -> Result<Self, DiskError> {
        let mut memory = Memory {
            vote: disk.found(VOTE_KEY)?,
            committed: disk.found(COMMITTED_KEY)?,
            purged: disk.found(PURGED_KEY)?,
            entries: LogEntries::default(),
        };
        let corrupt = |what: String| DiskError::Corrupt { path: disk.path().to_owned(), what };
        for key in disk.keys(ENTRY_PREFIX) {
            let digest = disk.values().get(&key).map(|value| value.digest);
            if let Some(encoded) = disk.take_bytes(&key)? {
                let entry = keys::decode(&encoded.into())
                    .map_err(|error| corrupt(format!("{}: {error}", key.escape_ascii())))?;
                if !memory.entries.push(entry, digest) {
                    return Err(corrupt(format!("no log entry before {}", key.escape_ascii())));
                }
                memory.entries.shrink(|index| disk.values().get(&entry_key(index)));
            }
        }
        let synced = Arc::new(AtomicU64::new(memory.end()));
        let (memory, appended) = (Arc::new(Mutex::new(memory)), Arc::default());
        Ok(Self {
            disk: disk.clone(),
            memory,
            synced,
            appended,
            unreported_bytes: 0,
            ballot: Ballot::default(),
        })
    }

    /// Adds the changes for a log that begins after a snapshot with this entry.
    pub(super) fn begin_after(last: LogId, vote: Vote, batch: &mut Batch) -> io::Result<()> {
        batch.put(VOTE_KEY, &vote)?;
        batch.put(COMMITTED_KEY, &last)?;
        batch.put(PURGED_KEY, &last)
    }

    /// Reports to `ballot` when votes are on disk.
    pub(crate) fn with_ballot(self, ballot: Ballot) -> Self {
        Self { ballot, ..self }
    }

    /// Checks that the log continues the snapshot that ends with this entry, and has all committed entries.
    pub(crate) fn check(&self, in_snapshot: Option<LogId>) -> Result<(), DiskError> {
        let memory = self.memory();
        let first = memory.entries.range(..).next().map(|slot| slot.log_id.index());
        let missing = if memory.purged > in_snapshot {
            in_snapshot.next_index()
        } else if first > Some(memory.purged.next_index()) {
            memory.purged.next_index()
        } else if memory.committed > memory.last().max(in_snapshot) {
            memory.last().next_index()
        } else {
            return Ok(());
        };
        let what = format!("log entry {missing} is missing");
        Err(DiskError::Corrupt { path: self.disk.path().to_owned(), what })
    }

    /// A read-only view of its length.
    pub fn reach(&self) -> LogReach {
        let (memory, synced, appended) = (&self.memory, &self.synced, &self.appended);
        LogReach {
            memory: Arc::clone(memory),
            values: self.disk.values().clone(),
            synced: Arc::clone(synced),
            appended: Arc::clone(appended),
        }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        lock(&self.memory)
    }
}

/// The length of a log. It does not keep the data folder open.
#[derive(Clone, Debug)]
pub struct LogReach {
    memory: Arc<Mutex<Memory>>,
    values: StoredValues,
    synced: Arc<AtomicU64>,
    appended: Arc<Notify>,
}

impl LogReach {
    /// Index of the last entry, on disk or not; 0 if there is none.
    pub fn end(&self) -> u64 {
        lock(&self.memory).end()
    }

    /// Term and index of the last entry.
    pub(crate) fn last(&self) -> (u64, u64) {
        lock(&self.memory).last().map_or((0, 0), |last| (last.committed_leader_id().term, last.index()))
    }

    /// Index of the last entry that is known to be committed.
    pub(crate) fn committed(&self) -> u64 {
        lock(&self.memory).committed.map_or(0, |last| last.index())
    }

    /// The batch of a committed entry. Only applied entries leave the log.
    pub(super) async fn batch(&self, index: u64) -> io::Result<Bytes> {
        let slots = lock(&self.memory).entries.range(index..=index).cloned().collect();
        let batch = load(slots).await?.first().and_then(keys::batch_of).cloned();
        batch.ok_or_else(|| io::Error::other(format!("log entry {index} is missing")))
    }

    /// Waits for new entries. Meanwhile, those that were written leave the memory.
    pub(crate) async fn grown(&self) {
        loop {
            let appended = self.appended.notified();
            if lock(&self.memory).entries.shrink(|index| self.values.get(&entry_key(index))) {
                return appended.await;
            }
            if tokio::time::timeout(CHECKPOINT_AFTER, appended).await.is_ok() {
                return;
            }
        }
    }

    /// What to do about the size of the log.
    pub(crate) fn next_step(&self, at: Positions) -> Compaction {
        compaction::next_step(&lock(&self.memory).entries, at)
    }

    /// Index up to which every entry is certainly on disk.
    pub fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }
}

fn entry_key(index: u64) -> Vec<u8> {
    [ENTRY_PREFIX, &index.to_be_bytes()].concat()
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let slots = self.memory().entries.range(range).cloned().collect();
        load(slots).await
    }

    /// For the state machine, which [fetches](LogReach::batch) each long batch when it is due.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let slots = self.memory().entries.range(range).map(Slot::for_reading_ahead).collect();
        let (entries, error) =
            load(slots).await.map_or_else(|error| (Vec::new(), Some(error)), |entries| (entries, None));
        stream::iter(entries.into_iter().map(Ok).chain(error.map(Err)))
    }

    /// For other nodes. A request with all entries that a slow node lacks would keep both nodes busy for too long.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let mut bytes = 0;
        let fits = |slot: &&Slot| {
            let fits = bytes == 0 || bytes + slot.bytes <= REPLICATED_BYTES_MAX;
            bytes += slot.bytes;
            fits
        };
        let slots = self.memory().entries.range(start..end).take_while(fits).cloned().collect();
        load(slots).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.memory().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let memory = self.memory();
        Ok(LogState { last_purged_log_id: memory.purged, last_log_id: memory.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let before = self.memory().vote.replace(*vote);
        let mut batch = Batch::default();
        batch.put(VOTE_KEY, vote)?;
        // The vote itself is already written. That it won is repeated in the leader's next request, and is
        // written before the first entry of that leader. Nobody waits for it, which matters with a slow disk.
        if before.is_some_and(|before| before.leader_id == vote.leader_id && vote.committed) {
            self.disk.write_with_next(batch);
        } else {
            // openraft does nothing else until this returns. `network.rs` waits instead, and the disk reports its own failure.
            self.ballot.update(|pre_votes, _| pre_votes.begin_vote());
            let ballot = self.ballot.clone();
            self.disk.write(batch, move |result| {
                if result.is_ok() {
                    ballot.update(PreVotes::end_vote);
                }
            });
        }
        if vote.committed {
            self.ballot.update(|pre_votes, _| pre_votes.know_leader());
        }
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.memory().committed = committed;
        let mut batch = Batch::default();
        batch.put(COMMITTED_KEY, &committed)?;
        // An old value only makes a restart apply fewer entries at once, so nobody waits for it, and it needs
        // no separate sync.
        self.disk.write_with_next(batch);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.memory().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (mut batch, mut last, mut bytes) = (Batch::default(), 0, 0);
        {
            let mut memory = self.memory();
            for entry in entries {
                let encoded = keys::encode(&entry)?;
                bytes += encoded.len();
                let digest = ValueDigest::of(&encoded);
                batch.put_encoded(&entry_key(entry.index()), encoded);
                last = entry.index();
                if !memory.entries.push(entry, Some(digest)) {
                    return Err(io::Error::other(format!("log entry {last} does not follow the last one")));
                }
            }
        }
        self.unreported_bytes += bytes;
        if self.unreported_bytes >= REPORTED_BYTES {
            self.unreported_bytes = 0;
            self.appended.notify_one();
        }
        let synced = Arc::clone(&self.synced);
        self.disk.write(batch, move |result| {
            if result.is_ok() {
                synced.fetch_max(last, Ordering::AcqRel);
            }
            callback.io_completed(result);
        });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let mut batch = Batch::default();
        let first_gone = last.map_or(0, |log_id| log_id.index() + 1);
        let gone = self.memory().entries.truncate(first_gone);
        gone.for_each(|index| batch.remove(&entry_key(index)));
        self.disk.write_and_wait(batch).await?;
        // All earlier entries have been written by now.
        self.synced.fetch_min(first_gone.saturating_sub(1), Ordering::AcqRel);
        Ok(())
    }

    async fn purge(&mut self, through: LogId) -> Result<(), io::Error> {
        let mut batch = Batch::default();
        {
            let mut memory = self.memory();
            let gone = memory.entries.purge(through.index() + 1);
            gone.for_each(|index| batch.remove(&entry_key(index)));
            memory.purged = Some(through);
        }
        batch.put(PURGED_KEY, &through)?;
        // openraft does nothing else until this returns: a leader with a slow disk would send no entries and no heartbeats. Later
        // writes follow this one, and the disk reports its own failure.
        let synced = Arc::clone(&self.synced);
        self.disk.write(batch, move |result| {
            if result.is_ok() {
                // The snapshot that replaces these entries is on disk.
                synced.fetch_max(through.index(), Ordering::AcqRel);
            }
        });
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "a test needs no other tasks")]
#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::TryStreamExt as _;
    use openraft::{EntryPayload, storage::RaftLogStorageExt as _, vote::RaftLeaderId as _};

    use super::*;
    use crate::{Command, EncodedBatch, store::log_entries::CACHED_BYTES_MAX};

    type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;

    const LEN: usize = 200_000;
    const COUNT: u64 = 40;

    /// An entry with a change of keys. Its content depends on the leader's term.
    fn entry(term: u64, index: u64) -> Entry {
        let content = Bytes::from(vec![(term * 100 + index) as u8; LEN]);
        let log_id = LogId::new(LeaderId::new(term, 1).to_committed(), index);
        Entry::new(log_id, EntryPayload::Normal(Command::Keys(EncodedBatch(content))))
    }

    fn has(entries: &[Entry], expected: impl Iterator<Item = Entry>) -> bool {
        let encoded = |entry: &Entry| keys::encode(entry).expect("it can be stored");
        entries.iter().map(encoded).eq(expected.map(|entry| encoded(&entry)))
    }

    #[tokio::test]
    async fn earlier_entries_are_read_from_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(&Disk::open(folder.path()).unwrap()).unwrap();
        let reach = log.reach();
        tokio::spawn(async move {
            loop {
                reach.grown().await;
            }
        });
        for index in 0..COUNT {
            log.blocking_append([entry(1, index)]).await.unwrap();
        }
        while log.memory().entries.cached_bytes() > CACHED_BYTES_MAX {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(has(
            &log.try_get_log_entries(0..COUNT).await.unwrap(),
            (0..COUNT).map(|index| entry(1, index))
        ));
        let first = log.limited_get_log_entries(5, COUNT).await.unwrap();
        assert!(has(&first, (5..5 + (REPLICATED_BYTES_MAX / LEN) as u64).map(|index| entry(1, index))));
        // Another leader replaces entries that are on disk. Their files have the old ones for a moment.
        log.truncate_after(Some(entry(1, 9).log_id())).await.unwrap();
        for index in 10..COUNT {
            log.blocking_append([entry(2, index)]).await.unwrap();
        }
        log.purge(entry(1, 4).log_id()).await.unwrap();
        let expected = || (5..COUNT).map(|index| entry(if index < 10 { 1 } else { 2 }, index));
        assert!(has(&log.try_get_log_entries(0..COUNT).await.unwrap(), expected()));
        drop(log);
        let mut log = LogStore::open(&Disk::open(folder.path()).unwrap()).unwrap();
        assert!(has(&log.try_get_log_entries(0..COUNT).await.unwrap(), expected()));
        assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(entry(2, COUNT - 1).log_id()));
    }

    /// A node that applied more slowly than it stored needed 512 MiB.
    #[tokio::test]
    async fn reading_ahead_loads_no_long_batches() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(&Disk::open(folder.path()).unwrap()).unwrap();
        log.blocking_append((0..COUNT).map(|index| entry(1, index))).await.unwrap();
        let ahead: Vec<_> = log.entries_stream(0..COUNT).await.try_collect().await.unwrap();
        assert!(ahead.iter().filter_map(keys::batch_of).map(Bytes::len).eq((0..COUNT).map(|_| 0)));
        assert_eq!(keys::batch_of(&entry(1, 7)), Some(&log.reach().batch(7).await.unwrap()));
    }
}
