//! Snapshots of keys on disk, in parts: a single value would need several times the memory of the keys.

use std::{collections::BTreeSet, io};

use carillon_keys::{NodeKeys, Replica};
use serde::{Deserialize, Serialize};

use super::{Disk, DiskError, writer::Batch};

/// Names the parts of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredKeys {
    snapshot: u64,
    parts: u64,
}

/// The snapshots of keys in a data folder.
#[derive(Debug)]
pub(super) struct KeySnapshots {
    disk: Disk,
    prefix: &'static [u8],
    /// The number of the last snapshot.
    last: u64,
    /// The keys of all parts on disk.
    parts: BTreeSet<Vec<u8>>,
}

impl KeySnapshots {
    /// The snapshots whose parts have this prefix.
    pub(super) fn open(disk: &Disk, prefix: &'static [u8]) -> Self {
        let parts = disk.keys(prefix);
        let last = parts.last().and_then(|key| key[prefix.len()..].first_chunk().copied());
        Self { disk: disk.clone(), prefix, last: last.map_or(0, u64::from_be_bytes), parts }
    }

    fn key(&self, snapshot: u64, part: u64) -> Vec<u8> {
        [self.prefix, &snapshot.to_be_bytes(), &part.to_be_bytes()].concat()
    }

    /// Removes the parts of all other snapshots, if space is short. A crash has interrupted them, and the next one may not fit beside them.
    pub(super) fn keep_only(&mut self, stored: Option<StoredKeys>) -> Result<(), DiskError> {
        let own = stored
            .map_or_default(|stored| self.key(stored.snapshot, 0)..self.key(stored.snapshot, stored.parts));
        if !self.disk.space().budget().is_short() {
            return Ok(());
        }
        let mut batch = Batch::default();
        self.parts.iter().filter(|key| !own.contains(*key)).for_each(|key| batch.remove(key));
        self.parts.retain(|key| own.contains(key));
        self.disk
            .write_now(batch)
            .map_err(|source| DiskError::Io { path: self.disk.path().to_owned(), source })
    }

    pub(super) fn read(&self, stored: StoredKeys) -> Result<Replica, DiskError> {
        let corrupt = |what: String| DiskError::Corrupt { path: self.disk.path().to_owned(), what };
        let mut keys = NodeKeys::restoration();
        for number in 0..stored.parts {
            let part = self.disk.take_bytes(&self.key(stored.snapshot, number))?;
            let part = part.ok_or_else(|| corrupt(format!("part {number} of the keys is missing")))?;
            keys.add(part.into()).map_err(|error| corrupt(error.to_string()))?;
        }
        Ok(keys.finish())
    }

    /// Writes keys, at least `together` bytes at a time. `batch` must contain the result, and removes the earlier snapshots.
    pub(super) fn write(
        &mut self,
        keys: &Replica,
        together: impl Fn() -> usize,
        batch: &mut Batch,
    ) -> io::Result<StoredKeys> {
        self.last += 1;
        let earlier = std::mem::take(&mut self.parts);
        let (mut own, mut bytes) = (Batch::default(), 0);
        for part in keys.parts() {
            let key = self.key(self.last, self.parts.len() as u64);
            bytes += part.len();
            self.disk.space().note_part(part.len());
            own.put_encoded(&key, part);
            self.parts.insert(key);
            if bytes >= together() {
                self.disk.write_now(std::mem::take(&mut own))?;
                bytes = 0;
            }
        }
        self.disk.write_now(own)?;
        earlier.iter().for_each(|key| batch.remove(key));
        Ok(StoredKeys { snapshot: self.last, parts: self.parts.len() as u64 })
    }
}

#[cfg(test)]
mod tests {
    use carillon_keys::{Batch as KeyBatch, Proposal, Proposer};
    use carillon_proto::resp::RequestDecoder;

    use super::*;

    const PREFIX: &[u8] = b"raft/snapshot/keys/";

    /// Keys of more than one part.
    fn keys() -> Replica {
        let keys = NodeKeys::default();
        let proposer = Proposer { node: 1, incarnation: 1 };
        for number in 1..=10 {
            let line = format!("xadd s {number} f {}\r\n", "x".repeat(50_000));
            let mut decoder = RequestDecoder::new(line.len());
            let (request, _) = decoder.decode(line.as_bytes()).unwrap().unwrap();
            let proposals = vec![Proposal::new(proposer, number, request)];
            keys.apply(&KeyBatch::new(number, proposals), |_| true);
        }
        keys.copy().unwrap()
    }

    #[test]
    fn an_interrupted_snapshot_leaves_nothing_for_ever() {
        let folder = tempfile::tempdir().unwrap();
        let (keys, mut stored) = (keys(), None);
        for _ in 0..3 {
            let disk = Disk::open(folder.path()).unwrap();
            let mut snapshots = KeySnapshots::open(&disk, PREFIX);
            if let Some(stored) = stored {
                assert!(snapshots.read(stored).unwrap().parts().eq(keys.parts()));
            }
            let mut batch = Batch::default();
            stored = Some(snapshots.write(&keys, || 0, &mut batch).unwrap());
            disk.write_now(batch).unwrap();
            assert!(snapshots.parts.len() > 1);
            // The node is killed before the next one is complete.
            snapshots.write(&keys, || 0, &mut Batch::default()).unwrap();
        }
        let disk = Disk::open(folder.path()).unwrap();
        assert_eq!(disk.keys(PREFIX).len(), 2 * keys.parts().count());
    }
}
