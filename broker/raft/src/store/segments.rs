//! Log entries and snapshots, in files that are only appended to.
//!
//! sled writes a node of its tree again after a few changes, and a node can hold a thousand values. For entries of some kilobytes this was
//! 50 times their size, and a snapshot of 40 MB was written again every second. Here each value is written once. A file is deleted when
//! none of its values is needed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use carillon_system::lock::lock;
use serde::{Deserialize, Serialize};

use super::{
    journal::{Change, decode, encode_after, value_starts},
    private,
    space::{Space, is_lack_of_space},
    tree::{Found, keys_with_prefix},
};

/// The keys of these values start like this. They are removed in about the order in which they were written.
const LOG_PREFIXES: [&[u8]; 2] = [b"raft/log/", b"keys/log/"];
const SNAPSHOT_PREFIXES: [&[u8]; 2] = [b"raft/snapshot", b"keys/snapshot"];

/// A file gets no more records above this size.
const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;

/// The next content of a file. A start deletes it, like any other name that is no number.
const NEW_FILE: &str = "new";

/// A file is not written again to free less than this.
const WASTED_BYTES_MIN: u64 = 256 * 1024;

/// A record is written in steps of this size. On a full volume, another program can take the space of one step.
const STEP_BYTES: usize = 128 * 1024;

/// Length and checksum of a record.
const HEADER_BYTES: usize = 4 + 4;

/// The end of the last record. The store has it, so that both always contain the same batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct End {
    segment: u64,
    len: u64,
}

/// The files, and which entries they have.
#[derive(Debug)]
pub(super) struct Segments {
    folder: PathBuf,
    /// Device and number of the folder. Another one can have its path after it was set aside.
    identity: (u64, u64),
    end: End,
    /// From the oldest on.
    files: BTreeMap<u64, Segment>,
    values: StoredValues,
    space: Space,
}

/// A file.
#[derive(Debug)]
struct Segment {
    file: Arc<File>,
    /// Number of values in it that were not removed.
    live: usize,
    /// Their size, and that of the file.
    live_bytes: u64,
    bytes: u64,
}

impl Segment {
    fn new(file: Arc<File>, bytes: u64) -> Self {
        Self { file, live: 0, live_bytes: 0, bytes }
    }
}

/// Where each value is. Other threads can read them.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredValues(Arc<Mutex<BTreeMap<Vec<u8>, StoredValue>>>);

impl StoredValues {
    pub(super) fn get(&self, key: &[u8]) -> Option<StoredValue> {
        lock(&self.0).get(key).cloned()
    }

    /// The keys that start with `prefix`.
    pub(super) fn keys(&self, prefix: &[u8]) -> Vec<Vec<u8>> {
        keys_with_prefix(&lock(&self.0), prefix).cloned().collect()
    }
}

/// A value in a file. It can be read even after the file is deleted.
#[derive(Clone, Debug)]
pub(super) struct StoredValue {
    segment: u64,
    /// The file, and the start in it. All clones move when the file is written again, so that none keeps the old one's space.
    place: Arc<Mutex<(Arc<File>, u64)>>,
    pub(super) digest: ValueDigest,
}

/// Tells a value from another one with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ValueDigest {
    len: usize,
    checksum: u32,
}

impl ValueDigest {
    pub(super) fn of(value: &[u8]) -> Self {
        Self { len: value.len(), checksum: crc32fast::hash(value) }
    }
}

impl StoredValue {
    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let (file, start) = lock(&self.place).clone();
        let mut value = vec![0; self.digest.len];
        file.read_exact_at(&mut value, start)?;
        if ValueDigest::of(&value) != self.digest {
            let what = format!("a log entry in file {:016x} is damaged", self.segment);
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        Ok(value)
    }
}

/// Why the files cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum SegmentError {
    /// A file is damaged or missing.
    #[error("log entries or snapshots in {} are damaged or missing", .0.display())]
    Damaged(PathBuf),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Segments {
    /// Whether a value belongs here.
    pub(super) fn takes(key: &[u8]) -> bool {
        LOG_PREFIXES.iter().chain(&SNAPSHOT_PREFIXES).any(|prefix| key.starts_with(prefix))
    }

    /// Whether these changes remove a log entry.
    pub(super) fn shortens_log(changes: &[Change]) -> bool {
        let is_entry = |key: &[u8]| LOG_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        changes.iter().any(|(key, value)| value.is_none() && is_entry(key))
    }

    /// Checks the values up to `end`. What follows was not acknowledged by the store, and is removed.
    pub(super) fn open(folder: &Path, end: Option<End>, space: Space) -> Result<Self, SegmentError> {
        space.spend(0, || private::create_folder(folder))?;
        let mut numbers = Vec::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let number = name.to_str().and_then(|name| u64::from_str_radix(name, 16).ok());
            match number {
                Some(number) if end.is_some_and(|end| number <= end.segment) => numbers.push(number),
                _ => remove(&space, &entry.path(), private::options().open(entry.path())?.into())?,
            }
        }
        numbers.sort_unstable();
        let mut segments = Self {
            folder: folder.to_owned(),
            identity: identity_of(folder)?,
            end: end.unwrap_or(End { segment: 0, len: 0 }),
            files: BTreeMap::new(),
            values: StoredValues::default(),
            space,
        };
        let Some(end) = end else { return Ok(segments) };
        let damaged = |number| SegmentError::Damaged(path_of(folder, number));
        let has_gap = numbers.windows(2).any(|pair| pair[0] + 1 != pair[1]);
        if has_gap || numbers.last() != Some(&end.segment) {
            return Err(damaged(end.segment));
        }
        for number in numbers {
            let (mut file, mut bytes) = (private::options().open(path_of(folder, number))?, Vec::new());
            let is_last = number == end.segment;
            let len = if is_last { end.len } else { u64::MAX };
            file.by_ref().take(len).read_to_end(&mut bytes)?;
            if is_last && bytes.len() as u64 != len {
                return Err(damaged(number));
            }
            if is_last {
                let unacknowledged = file.metadata()?.len() - len;
                file.set_len(len)?;
                segments.space.take_back(unacknowledged)?;
            }
            segments.files.insert(number, Segment::new(Arc::new(file), bytes.len() as u64));
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let (changes, after) = record(rest).ok_or_else(|| damaged(number))?;
                segments.note(&changes, number, (bytes.len() - rest.len()) as u64);
                rest = after;
            }
        }
        Ok(segments)
    }

    /// Writes and syncs changes of log entries.
    pub(super) fn append(&mut self, changes: &[Change]) -> io::Result<End> {
        let record = encode_record(changes)?;
        // The last file cannot be deleted or written again.
        let frees_last = changes.iter().any(|(_, value)| value.is_none()) && self.space.budget().is_short();
        let file = match self.files.get(&self.end.segment) {
            Some(last) if self.end.len < SEGMENT_BYTES && !frees_last => Arc::clone(&last.file),
            last => {
                if !self.is_in_place() {
                    return Err(io::Error::other("the data folder was moved"));
                }
                let segment = self.end.segment + u64::from(last.is_some());
                let path = path_of(&self.folder, segment);
                let file = Arc::new(self.space.spend_or_wait(0, || private::create_file(&path))?);
                File::open(&self.folder)?.sync_all()?;
                self.end = End { segment, len: 0 };
                self.files.insert(segment, Segment::new(Arc::clone(&file), 0));
                file
            }
        };
        for (at, step) in steps(&record) {
            self.space.spend_or_wait(step.len() as u64, || file.write_all_at(step, self.end.len + at))?;
        }
        file.sync_data()?;
        self.note(changes, self.end.segment, self.end.len);
        self.end.len += record.len() as u64;
        self.files.entry(self.end.segment).and_modify(|last| last.bytes = self.end.len);
        Ok(self.end)
    }

    /// Records the changes of a record that starts there.
    fn note(&mut self, changes: &[Change], segment: u64, start: u64) {
        let Some(file) = self.files.get(&segment).map(|segment| Arc::clone(&segment.file)) else { return };
        let starts = value_starts(changes, start + HEADER_BYTES as u64);
        let stored: Vec<_> = changes
            .iter()
            .zip(starts)
            .map(|((_, value), start)| {
                let digest = ValueDigest::of(value.as_ref()?);
                Some(StoredValue { segment, place: Arc::new(Mutex::new((Arc::clone(&file), start))), digest })
            })
            .collect();
        let mut values = lock(&self.values.0);
        for ((key, value), stored) in changes.iter().zip(stored) {
            let before = match stored {
                Some(stored) => values.insert(key.clone(), stored),
                None => values.remove(key),
            };
            if let Some(before) = before
                && let Some(segment) = self.files.get_mut(&before.segment)
            {
                segment.live -= 1;
                segment.live_bytes -= before.digest.len as u64;
            }
            if let (Some(value), Some(segment)) = (value, self.files.get_mut(&segment)) {
                segment.live += 1;
                segment.live_bytes += value.len() as u64;
            }
        }
    }

    /// Where each value is, also later.
    pub(super) fn values(&self) -> StoredValues {
        self.values.clone()
    }

    /// Deletes the oldest files as long as they have no entries. Later ones must stay: they can say which entries were removed.
    pub(super) fn delete_unused(&mut self) -> io::Result<()> {
        while self.is_in_place()
            && let Some(oldest) = self.files.first_entry()
            && oldest.get().live == 0
            && *oldest.key() != self.end.segment
        {
            let (number, unused) = oldest.remove_entry();
            remove(&self.space, &path_of(&self.folder, number), unused.file)?;
        }
        Ok(())
    }

    /// Writes the files again that consist largely of removed values. Otherwise a single entry would keep such a file and all later
    /// ones, for example with the parts of a snapshot that a crash has interrupted.
    pub(super) fn drop_removed_values(&mut self) -> io::Result<()> {
        let budget = self.space.budget();
        let is_wasteful = |segment: &Segment| {
            let wasted = segment.bytes - segment.live_bytes;
            wasted > WASTED_BYTES_MIN && budget.is_worth_copying(segment.bytes, wasted)
        };
        let earlier = self.files.range(..self.end.segment).filter(|(_, segment)| is_wasteful(segment));
        // The smallest copies first, because a larger one may fit only afterwards.
        let by_size: BTreeSet<_> = earlier.map(|(number, segment)| (segment.live_bytes, *number)).collect();
        for (_, number) in by_size {
            if self.is_in_place() {
                self.write_again(number)?;
            }
        }
        Ok(())
    }

    /// Does nothing without space for the copy.
    fn write_again(&mut self, number: u64) -> io::Result<()> {
        let (path, new_path) = (path_of(&self.folder, number), self.folder.join(NEW_FILE));
        // The last change of each key. Removals stay, because an earlier file can have the value.
        let (bytes, mut last) = (fs::read(&path)?, BTreeMap::new());
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let (changes, after) =
                record(rest).ok_or_else(|| io::Error::other(SegmentError::Damaged(path.clone())))?;
            last.extend(changes);
            rest = after;
        }
        last.retain(|key, value| {
            self.values.get(key).map_or(value.is_none(), |stored| stored.segment == number)
        });
        let kept = Vec::from_iter(last);
        let record = encode_record(&kept)?;
        let file = match self.space.spend(0, || private::create_file(&new_path)) {
            Err(error) if is_lack_of_space(&error) => return Ok(()),
            created => Arc::new(created?),
        };
        let written = steps(&record)
            .try_for_each(|(at, step)| self.space.spend(step.len() as u64, || file.write_all_at(step, at)));
        match written.and_then(|()| file.sync_all()) {
            Err(error) if is_lack_of_space(&error) => return remove(&self.space, &new_path, file),
            written => written?,
        }
        self.space.retire((&path, Arc::clone(&self.files[&number].file)), || fs::rename(new_path, &path))?;
        // Later files may rely on this content.
        File::open(&self.folder)?.sync_all()?;
        for ((key, _), start) in kept.iter().zip(value_starts(&kept, HEADER_BYTES as u64)) {
            if let Some(value) = self.values.get(key) {
                *lock(&value.place) = (Arc::clone(&file), start);
            }
        }
        let new = Segment { file, bytes: record.len() as u64, ..self.files[&number] };
        self.files.insert(number, new);
        Ok(())
    }

    /// Whether the folder still has its path.
    pub(super) fn is_in_place(&self) -> bool {
        identity_of(&self.folder).is_ok_and(|found| found == self.identity)
    }

    /// Size of all files.
    pub(super) fn bytes(&self) -> u64 {
        self.files.values().map(|segment| segment.bytes).sum()
    }

    /// All values.
    pub(super) fn read(&self) -> io::Result<Found> {
        let values = lock(&self.values.0);
        values.iter().map(|(key, value)| Ok((key.clone(), value.read()?))).collect()
    }

    /// Deletes all files. The store must have the entries.
    pub(super) fn delete(self) -> io::Result<()> {
        fs::remove_dir_all(&self.folder)
    }
}

fn remove(space: &Space, path: &Path, file: Arc<File>) -> io::Result<()> {
    space.retire((path, file), || fs::remove_file(path))
}

/// The parts of a record, each with its start.
fn steps(record: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    (0..).step_by(STEP_BYTES).zip(record.chunks(STEP_BYTES))
}

fn identity_of(folder: &Path) -> io::Result<(u64, u64)> {
    folder.metadata().map(|metadata| (metadata.dev(), metadata.ino()))
}

fn path_of(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{number:016x}"))
}

fn encode_record(changes: &[Change]) -> io::Result<Vec<u8>> {
    let mut record = encode_after(HEADER_BYTES, changes);
    let (header, payload) = record.split_at_mut(HEADER_BYTES);
    let len = u32::try_from(payload.len()).map_err(io::Error::other)?;
    header.copy_from_slice([len, crc32fast::hash(payload)].map(u32::to_be_bytes).as_flattened());
    Ok(record)
}

/// The first record, and the bytes after it.
fn record(bytes: &[u8]) -> Option<(Vec<Change>, &[u8])> {
    let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let [a, b, c, d, sum @ ..] = *header;
    let (payload, rest) = rest.split_at_checked(u32::from_be_bytes([a, b, c, d]) as usize)?;
    (crc32fast::hash(payload) == u32::from_be_bytes(sum)).then_some(())?;
    Some((decode(payload)?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(folder: &Path, end: Option<End>) -> Result<Segments, SegmentError> {
        let space = Space::open(tempfile::tempdir()?.path(), false, 0)?;
        space.settle(crate::store::space::Load::default(), 0)?;
        Segments::open(folder, end, space)
    }

    fn entry(number: u64, size: usize) -> Change {
        ([LOG_PREFIXES[0], &number.to_be_bytes()].concat(), Some(vec![b'x'; size]))
    }

    fn removed(number: u64) -> Change {
        (entry(number, 0).0, None)
    }

    #[test]
    fn entries_are_found_again_and_old_files_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("entries");
        let mut segments = opened(&folder, None).unwrap();
        assert!(segments.read().unwrap().is_empty());
        let mut end = None;
        for number in 0..100 {
            end = Some(segments.append(&[entry(number, 1 << 20)]).unwrap());
            if number >= 10 {
                end = Some(segments.append(&[removed(number - 10)]).unwrap());
            }
            segments.delete_unused().unwrap();
            assert!(segments.bytes() < 3 * SEGMENT_BYTES);
        }
        let mut segments = opened(&folder, end).unwrap();
        assert_eq!(
            segments.values().keys(b""),
            (90..100).map(|number| entry(number, 0).0).collect::<Vec<_>>()
        );
        // Without a later end, an entry was never acknowledged.
        segments.append(&[entry(100, 5)]).unwrap();
        let mut segments = opened(&folder, end).unwrap();
        assert_eq!(segments.read().unwrap().len(), 10);
        let end = segments.append(&[entry(200, 5)]).unwrap();
        assert_eq!(opened(&folder, Some(end)).unwrap().read().unwrap().len(), 11);
    }

    #[test]
    fn damage_is_detected() {
        let folder = tempfile::tempdir().unwrap();
        let open = |end| opened(folder.path(), Some(end));
        let mut segments = opened(folder.path(), None).unwrap();
        segments.append(&[entry(1, 100)]).unwrap();
        let end = segments.append(&[entry(2, 100)]).unwrap();
        let path = path_of(folder.path(), 0);
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            fs::write(&path, bytes).unwrap();
            assert!(matches!(open(end), Err(SegmentError::Damaged(_))), "byte {at}");
        }
        fs::write(&path, &whole[..whole.len() - 1]).unwrap();
        assert!(matches!(open(end), Err(SegmentError::Damaged(_))));
        fs::remove_file(&path).unwrap();
        assert!(matches!(open(end), Err(SegmentError::Damaged(_))));
    }

    /// A file was never written again while the log referred to its entries. Its removed values took the space for the next snapshot.
    #[test]
    fn a_file_is_written_again_while_the_log_has_its_entries() {
        let folder = tempfile::tempdir().unwrap();
        let mut segments = opened(folder.path(), None).unwrap();
        segments.append(&[entry(1, 9 << 20), entry(2, 5)]).unwrap();
        let in_log = segments.values().get(&entry(2, 0).0).unwrap();
        let old_file = Arc::downgrade(&segments.files[&0].file);
        segments.append(&[removed(1)]).unwrap();
        segments.drop_removed_values().unwrap();
        assert!(segments.bytes() < 1 << 20);
        assert!(old_file.strong_count() <= 1, "only the reserve may have it");
        assert_eq!(in_log.read().unwrap(), b"xxxxx");
    }

    #[test]
    fn files_that_are_written_again_keep_values_and_removals() {
        let folder = tempfile::tempdir().unwrap();
        let mut segments = opened(folder.path(), None).unwrap();
        segments.append(&[entry(1, 9 << 20), entry(2, 5), entry(3, 5)]).unwrap();
        segments
            .append(&[removed(2), removed(3), entry(4, 9 << 20), entry(5, 5), entry(5, 6), entry(6, 5)])
            .unwrap();
        let end = segments.append(&[removed(4), entry(3, 7), entry(6, 8)]).unwrap();
        let values = segments.read().unwrap();
        segments.drop_removed_values().unwrap();
        for segments in [segments, opened(folder.path(), Some(end)).unwrap()] {
            assert!(segments.bytes() < 10 << 20 && segments.read().unwrap() == values);
        }
    }
}
