//! The keys of a node without a cluster, in a log of its own.

use std::{
    io,
    sync::{Arc, Mutex},
};

use carillon_keys::{Batch as KeyBatch, Keyspace, NodeKeys};
use carillon_system::{clock::unix_ms, lock::lock};
use prost::{DecodeError, Message as _};
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use super::{
    Disk, DiskError,
    key_snapshots::{KeySnapshots, StoredKeys},
    space::{Claim, SPACE_PAUSE},
    writer::Batch,
};
use crate::{EncodedBatch, long_work};

/// The users of a node without a cluster. Without this value there are none.
pub const USERS_KEY: &[u8] = b"users";

/// The log's other values start like this.
pub(super) const PREFIX: &[u8] = b"keys/";
const SNAPSHOT_KEY: &[u8] = b"keys/snapshot";
const SNAPSHOT_PREFIX: &[u8] = b"keys/snapshot/";
const ENTRY_PREFIX: &[u8] = b"keys/log/";

/// Limit for the requests in one entry, in bytes.
const ENTRY_BYTES_MAX: usize = 256 * 1024;

/// Size of the log at which a snapshot replaces it, or half of the size of the keys.
const LOG_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A shorter entry counts as this size.
const ENTRY_BYTES_MIN: usize = 4096;

/// All keys, up to an entry of the log.
#[derive(Serialize, Deserialize)]
struct KeyLogSnapshot {
    /// The number of the next entry.
    next: u64,
    keys: Option<StoredKeys>,
}

/// Writes the changes of keys to the disk, and applies them.
#[derive(Debug)]
pub struct KeyLog {
    disk: Disk,
    keys: NodeKeys,
    snapshots: Arc<Mutex<KeySnapshots>>,
    /// The number of the first entry after the snapshot.
    first: u64,
    /// The number of the next entry.
    next: u64,
    /// Size of the entries.
    bytes: usize,
    shortening: Option<Shortening>,
}

/// A snapshot is being written. Meanwhile the log continues.
#[derive(Debug)]
struct Shortening {
    /// Returns the last changes, which make the snapshot valid.
    task: JoinHandle<io::Result<Batch>>,
    /// The number of the first entry that it does not contain.
    next: u64,
    /// Size of the entries that it contains.
    bytes: usize,
    claim: Claim,
}

impl KeyLog {
    /// Whether a node without a cluster has stored keys or users in this folder. Ask before [`open`](Self::open).
    pub fn is_used(disk: &Disk) -> bool {
        [PREFIX, USERS_KEY].iter().any(|prefix| !disk.keys(prefix).is_empty())
    }

    /// Restores `keys` from a data folder. `incarnation` identifies this run.
    pub fn open(disk: &Disk, keys: &NodeKeys, incarnation: u64) -> Result<Self, DiskError> {
        let (log, stored) = Self::load(disk, keys)?;
        keys.forget(|proposer| proposer.incarnation == incarnation);
        disk.space().follow(keys);
        lock(&log.snapshots).keep_only(stored)?;
        keys.begin(1, incarnation);
        keys.serve(0);
        Ok(log)
    }

    /// Only reads. Also returns the snapshot that it has used.
    pub(super) fn load(disk: &Disk, keys: &NodeKeys) -> Result<(Self, Option<StoredKeys>), DiskError> {
        let corrupt = |what: String| DiskError::Corrupt { path: disk.path().to_owned(), what };
        let snapshots = KeySnapshots::open(disk, SNAPSHOT_PREFIX);
        let snapshot: Option<KeyLogSnapshot> = disk.take(SNAPSHOT_KEY)?;
        let first = snapshot.as_ref().map_or(0, |snapshot| snapshot.next);
        let stored = snapshot.and_then(|snapshot| snapshot.keys);
        keys.replace(stored.map(|stored| snapshots.read(stored)).transpose()?);
        let (mut next, mut bytes) = (first, 0);
        for key in disk.keys(ENTRY_PREFIX) {
            let Some(entry) = disk.take_bytes(&key)? else { continue };
            bytes += entry.len().max(ENTRY_BYTES_MIN);
            let batch = decode(entry).map_err(|error| corrupt(format!("an entry about keys: {error}")))?;
            keys.apply(&batch, |_| true);
            next += 1;
        }
        let snapshots = Arc::new(Mutex::new(snapshots));
        Ok((
            Self { disk: disk.clone(), keys: keys.clone(), snapshots, first, next, bytes, shortening: None },
            stored,
        ))
    }

    /// Writes and applies changes until the disk fails.
    pub async fn run(mut self) -> io::Error {
        loop {
            self.keys.asked().await;
            if let Err(error) = self.write_all().await {
                return error;
            }
        }
    }

    async fn write_all(&mut self) -> io::Result<()> {
        loop {
            let proposals = self.keys.unapplied(ENTRY_BYTES_MAX);
            if proposals.is_empty() {
                return Ok(());
            }
            let batch = KeyBatch { room: self.keys.room(), ..KeyBatch::new(unix_ms(), proposals) };
            let batch = batch.within(self.keys.capacity());
            if self.disk.space().try_admit(batch.encoded_len()).is_none() {
                self.compact().await?;
                if self.shortening.is_none() && !self.disk.space().budget().would_snapshot_help() {
                    // `admit` warns if the wait is long.
                    let _ = self.disk.space().admit(batch.encoded_len()).await;
                }
                tokio::time::sleep(SPACE_PAUSE).await;
                continue;
            }
            if batch.rules() > self.keys.rules() {
                let (disk, rules) = (self.disk.clone(), batch.rules());
                long_work::run(move || disk.exclude_older_versions(rules)).await?;
            }
            let entry = batch.encode_to_vec();
            let entry_bytes = entry.len().max(ENTRY_BYTES_MIN);
            let mut changes = Batch::default();
            changes.put_encoded(&entry_key(self.next), entry);
            self.disk.write_and_wait(changes).await?;
            self.next += 1;
            self.bytes += entry_bytes;
            long_work::apply(&self.keys, batch, |_| true).await?;
            self.compact().await?;
        }
    }

    /// Begins or completes a snapshot, if that is due.
    async fn compact(&mut self) -> io::Result<()> {
        if let Some(written) = self.shortening.take_if(|shortening| shortening.task.is_finished()) {
            return self.shorten(written).await;
        }
        let (space, is_long) = (
            self.disk.space(),
            self.bytes > LOG_BYTES_MAX.max(self.keys.read(Keyspace::snapshot_bytes) as usize / 2),
        );
        let budget = space.budget();
        let frees_needed_space = budget.is_short() && budget.would_snapshot_help();
        if self.shortening.is_none() && (is_long || frees_needed_space) {
            self.shortening = space.claim_own_snapshot().ok().map(|claim| self.write_snapshot(claim));
        }
        Ok(())
    }

    fn write_snapshot(&self, claim: Claim) -> Shortening {
        let (keys, next, snapshots) = (self.keys.copy(), self.next, Arc::clone(&self.snapshots));
        let write = long_work::run(move || {
            let mut changes = Batch::default();
            let keys = keys.map(|keys| lock(&snapshots).write(&keys, || 0, &mut changes)).transpose()?;
            changes.put(SNAPSHOT_KEY, &KeyLogSnapshot { next, keys })?;
            Ok(changes)
        });
        #[expect(clippy::disallowed_methods, reason = "`shorten` returns its panic")]
        let task = tokio::spawn(write);
        Shortening { task, next, bytes: self.bytes, claim }
    }

    /// Replaces entries by the snapshot that contains them.
    async fn shorten(&mut self, Shortening { task, next, bytes, claim }: Shortening) -> io::Result<()> {
        let mut changes = task.await.map_err(io::Error::other)??;
        (self.first..next).for_each(|number| changes.remove(&entry_key(number)));
        self.disk.write_and_wait(changes).await?;
        drop(claim);
        (self.first, self.bytes) = (next, self.bytes - bytes);
        Ok(())
    }
}

fn decode(entry: Vec<u8>) -> Result<KeyBatch, DecodeError> {
    // Earlier builds stored a string in JSON. A batch never starts with a quotation mark.
    let EncodedBatch(batch) = serde_json::from_slice(&entry).unwrap_or_else(|_| EncodedBatch(entry.into()));
    KeyBatch::decode(batch)
}

fn entry_key(number: u64) -> Vec<u8> {
    [ENTRY_PREFIX, &number.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use carillon_keys::Proposal;
    use carillon_proto::resp::{Protocol, RequestDecoder};
    use tokio::sync::oneshot;

    use super::*;

    async fn ask(log: &mut KeyLog, request: &str) -> String {
        let line = format!("{request}\r\n");
        let mut decoder = RequestDecoder::new(1 << 20);
        let (request, _) = decoder.decode(line.as_bytes()).unwrap().unwrap();
        let (answer, answered) = oneshot::channel();
        let answer = Box::new(move |reply| answer.send(reply).unwrap());
        log.keys.propose(0, Protocol::Resp2, answer, |me, number| Proposal::new(me, number, request));
        log.write_all().await.unwrap();
        answered.await.unwrap().unwrap().reply.escape_ascii().to_string()
    }

    #[tokio::test]
    async fn keys_survive_restarts_with_and_without_a_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        let open = |incarnation| {
            let disk = Disk::open(folder.path()).unwrap();
            KeyLog::open(&disk, &NodeKeys::default(), incarnation).unwrap()
        };
        let mut log = open(10);
        assert_eq!(ask(&mut log, "xadd s 5 f v").await, "$3\\r\\n5-0\\r\\n");
        drop(log);
        let mut log = open(11);
        assert_eq!(ask(&mut log, "xadd s 6 f v").await, "$3\\r\\n6-0\\r\\n");
        let written = log.write_snapshot(log.disk.space().claim_own_snapshot().unwrap());
        assert_eq!(ask(&mut log, "xadd s 7 f v").await, "$3\\r\\n7-0\\r\\n");
        log.shorten(written).await.unwrap();
        drop(log);
        let mut log = open(12);
        assert_eq!((log.first, log.next), (2, 3));
        assert_eq!(ask(&mut log, "xlen s").await, ":3\\r\\n");
    }

    /// An older version would start without an error, and ignore every INCR in the log.
    #[tokio::test]
    async fn older_versions_reject_a_folder_with_newer_rules() {
        let folder = tempfile::tempdir().unwrap();
        for (incarnation, changes, format) in [(1, false, "1\n"), (2, true, "8\n"), (3, false, "8\n")] {
            let mut log =
                KeyLog::open(&Disk::open(folder.path()).unwrap(), &NodeKeys::default(), incarnation).unwrap();
            if changes {
                ask(&mut log, "set k v").await;
            }
            drop(log);
            assert_eq!(std::fs::read_to_string(folder.path().join("format")).unwrap(), format);
        }
    }
}
