//! The data folder: locked, versioned, and checked when it is opened.

use std::{
    collections::BTreeSet,
    fs::{self, File, TryLockError},
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use carillon_keys::Rules;
use carillon_system::lock::lock;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::{oneshot, watch};

use super::{
    history_file::{self, HistoryFile},
    journal::{Change, JOURNAL_BYTES, Journal},
    layout::{
        ENTRIES_FOLDER, FILES, FORMAT, FORMAT_FILE, FORMAT_NEWEST, FORMAT_WITHOUT_JOURNAL, HISTORY_FILE,
        JOURNAL_FILE, LOCK_FILE, STORE_FILE, STORE_FOLDER, SYNCED_FILE, format_with, keeps_format,
        write_format,
    },
    private,
    segments::{SegmentError, Segments, StoredValues},
    space::{Load, Space, is_lack_of_space},
    sync_times::SyncTimes,
    tree::{BATCH_KEY, END_KEY, Found, Unread, keys_with_prefix, read_store},
    writer::{BLOBS_FOLDER, Batch, Mark, Opened, StoreWriter, Writer},
};

/// Written and removed before the store is opened: a store that fills the disk while it opens looks corrupt,
/// and leaves half of its data.
const ROOM_FILE: &str = "room";
/// Two of sled's segments, and some space for the other files.
const ROOM_BYTES: usize = 1200 * 1024;

/// Why a data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// Another node uses it, in this process or another one.
    #[error(
        "the data folder {} is in use by another node; set another --data-dir, or stop that node first",
        .0.display()
    )]
    InUse(PathBuf),
    /// The folder has an unknown format.
    #[error(
        "the data folder {} has format {found:?}; this version supports formats up to {FORMAT_NEWEST}",
        path.display()
    )]
    Format {
        /// The folder.
        path: PathBuf,
        /// The content of its format file.
        found: String,
    },
    /// The folder is corrupt.
    #[error("the data folder {} is corrupt: {what}", path.display())]
    Corrupt {
        /// The folder.
        path: PathBuf,
        /// The problem.
        what: String,
    },
    /// There is too little space to start.
    #[error(
        "the data folder {} lacks space for {bytes} bytes: {source}; free some space",
        path.display()
    )]
    Full {
        /// The folder.
        path: PathBuf,
        /// The required space.
        bytes: usize,
        /// The system's error.
        source: io::Error,
    },
    /// An error of the system.
    #[error("cannot use the data folder {}: {source}", path.display())]
    Io {
        /// The folder.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// An open data folder. Reads use memory. A single thread writes, and syncs several batches together.
#[derive(Clone, Debug)]
pub struct Disk {
    path: PathBuf,
    writer: Arc<Writer>,
    /// The content of the store when the folder was opened, without what was taken.
    found: Arc<Mutex<Found>>,
    /// The content of the history file then, until it is taken.
    history: Arc<Mutex<Option<Bytes>>>,
    values: StoredValues,
    times: SyncTimes,
    space: Space,
    /// Locked as long as the folder is open.
    lock: Arc<File>,
}

impl Disk {
    /// Opens a data folder, and creates it if necessary.
    pub fn open(path: &Path) -> Result<Self, DiskError> {
        Self::open_for(path, false)
    }

    /// The same. A member of a cluster deletes the folders that it has set aside when space is short: the other nodes have their data.
    pub fn open_for(path: &Path, is_member: bool) -> Result<Self, DiskError> {
        let io_error = |source| DiskError::Io { path: path.to_owned(), source };
        private::create_folder(path).map_err(io_error)?;
        let lock = private::options().open(path.join(LOCK_FILE)).map_err(io_error)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => DiskError::InUse(path.to_owned()),
            TryLockError::Error(source) => io_error(source),
        })?;
        let found_format = check_format(path)?;
        // Only a folder that was completely open gets such a format. Without these files, nothing else shows what it lacks.
        let is_empty = |name| !path.join(name).metadata().is_ok_and(|file| file.len() > 0);
        let corrupt = |what: String| DiskError::Corrupt { path: path.to_owned(), what };
        if found_format > Some(FORMAT) && is_empty(JOURNAL_FILE) && is_empty(SYNCED_FILE) {
            return Err(corrupt(format!(
                "it had keys, but its files {JOURNAL_FILE} and {SYNCED_FILE} are missing or empty"
            )));
        }
        // Before anything needs space.
        let history = history_file::take(path, &lock).map_err(io_error)?;
        let space = Space::open(path, is_member, (ROOM_BYTES + JOURNAL_BYTES) as u64).map_err(io_error)?;
        if found_format.is_none() {
            space.spend(0, || write_format(path, FORMAT)).map_err(io_error)?;
        }
        private::create_folder(&path.join(STORE_FOLDER)).map_err(io_error)?;
        private::close_to_others(path, &FILES);
        let times = space.spend(ROOM_BYTES as u64, || Ok(find_room(path))).map_err(io_error)??;
        let mark = Mark::open(&path.join(SYNCED_FILE)).map_err(io_error)?;
        let (acknowledged, stored) = mark.read().map_err(io_error)?;
        let read = space.spend(ROOM_BYTES as u64, || Ok(read_store(&path.join(STORE_FOLDER))));
        let (tree, mut found) = read.map_err(io_error)?.map_err(|error| match error {
            Unread::Corrupt(what) => corrupt(what),
            Unread::Io(source) => io_error(source),
        })?;
        let in_store = found.get(BATCH_KEY).and_then(|value| value.as_slice().try_into().ok());
        let in_store = in_store.map_or(0, u64::from_be_bytes);
        if in_store < stored {
            return Err(corrupt(format!(
                "the store should contain batch {stored}, but its last batch is {in_store}"
            )));
        }
        let end = found.remove(END_KEY).map(|end| serde_json::from_slice(&end)).transpose();
        let end = end.map_err(|error| corrupt(format!("the end of the log entries: {error}")))?;
        let in_tree = found.keys().filter(|key| Segments::takes(key)).cloned().collect();
        let segments = Segments::open(&path.join(STORE_FOLDER).join(ENTRIES_FOLDER), end, space.clone());
        let segments = segments.map_err(|error| match error {
            SegmentError::Damaged(_) => corrupt(error.to_string()),
            SegmentError::Io(source) => io_error(source),
        })?;
        let (journal, mut records) = Journal::open(&path.join(JOURNAL_FILE)).map_err(io_error)?;
        let (mut last_batch, mut missed) = (in_store, Vec::new());
        while let Some(changes) = records.remove(&(last_batch + 1)) {
            last_batch += 1;
            missed.extend(changes);
        }
        let last_there = records.keys().next_back().copied().unwrap_or_default().max(acknowledged);
        if last_batch < last_there {
            return Err(corrupt(format!(
                "batch {last_there} was written, but the last readable batch is {last_batch}"
            )));
        }
        // The store's library has just created some of them.
        private::close_tree(&path.join(STORE_FOLDER));
        let store_file =
            private::options().open(path.join(STORE_FOLDER).join(STORE_FILE)).map_err(io_error)?;
        let blobs = path.join(STORE_FOLDER).join(BLOBS_FOLDER);
        let values = segments.values();
        let mut store_writer =
            StoreWriter { tree, blobs, file: store_file, mark, segments, in_tree, space: space.clone() };
        if !missed.is_empty() {
            update(&mut found, &missed);
            space.expect(Load::of(&missed));
            // When the store has all batches, the next record may overwrite any part of the journal.
            store_writer.checkpoint(missed, last_batch).map_err(io_error)?;
        }
        if found_format.is_some_and(|found| found < FORMAT) {
            space.spend(0, || write_format(path, FORMAT)).map_err(io_error)?;
        }
        store_writer.measure().map_err(io_error)?;
        let folder = path.to_owned();
        let lock = Arc::new(lock);
        let of_writer = Arc::clone(&lock);
        let opened =
            Opened { folder, lock: of_writer, journal, store_writer, last_batch, times: times.clone() };
        let writer = Writer::start(opened).map_err(io_error)?;
        Ok(Self {
            path: path.to_owned(),
            writer: Arc::new(writer),
            found: Arc::new(Mutex::new(found)),
            history: Arc::new(Mutex::new(history)),
            values,
            times,
            space,
            lock,
        })
    }

    /// Makes versions without these rules for keys reject this folder. Blocks until that is on disk.
    pub(super) fn exclude_older_versions(&self, rules: Rules) -> io::Result<()> {
        let format = format_with(rules);
        if let Some(release) = rules.oldest_release().filter(|_| !keeps_format(&self.path, format)) {
            tracing::info!(format, "from now on, versions before {release} cannot open the data folder");
        }
        self.space.spend(0, || write_format(&self.path, format)).inspect_err(|error| self.writer.fail(error))
    }

    /// The folder.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What the last run has written to the [`HistoryFile`].
    pub fn take_history(&self) -> Option<Bytes> {
        lock(&self.history).take()
    }

    /// The file for the next run.
    pub fn history_file(&self) -> HistoryFile {
        HistoryFile { path: self.path.join(HISTORY_FILE), lock: Arc::clone(&self.lock) }
    }

    pub(crate) fn space(&self) -> &Space {
        &self.space
    }

    /// The times of its syncs.
    pub fn sync_times(&self) -> &SyncTimes {
        &self.times
    }

    /// Measures a sync, unless a write has done so within this time or is doing it. An idle node would not notice a hung disk.
    pub fn probe(&self, idle: Duration) {
        if self.times.is_idle_for(idle) {
            self.writer.probe();
        }
    }

    /// A value at the time when the folder was opened.
    pub fn found<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, DiskError> {
        lock(&self.found).get(key).map(|value| self.decoded(key, value)).transpose()
    }

    /// A log entry, or a part of a snapshot. It is read from its file, or removed from [`found`](Self::found), so that it needs no memory here.
    pub(super) fn take_bytes(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        match self.values.get(key) {
            Some(value) => value.read().map(Some).map_err(|source| match source.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    DiskError::Corrupt { path: self.path.clone(), what: source.to_string() }
                }
                _ => DiskError::Io { path: self.path.clone(), source },
            }),
            None => Ok(lock(&self.found).remove(key)),
        }
    }

    /// Like [`take_bytes`](Self::take_bytes), for a value in JSON.
    pub(super) fn take<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, DiskError> {
        self.take_bytes(key)?.map(|value| self.decoded(key, &value)).transpose()
    }

    /// The keys of log entries or of parts of snapshots, in order.
    pub(super) fn keys(&self, prefix: &[u8]) -> BTreeSet<Vec<u8>> {
        let found = lock(&self.found);
        keys_with_prefix(&found, prefix).cloned().chain(self.values.keys(prefix)).collect()
    }

    /// Where log entries and snapshots are in their files. A new value is there about a second after it was written. Until then, the
    /// one before it is.
    pub(super) fn values(&self) -> &StoredValues {
        &self.values
    }

    fn decoded<T: DeserializeOwned>(&self, key: &[u8], value: &[u8]) -> Result<T, DiskError> {
        serde_json::from_slice(value).map_err(|error| DiskError::Corrupt {
            path: self.path.clone(),
            what: format!("{}: {error}", key.escape_ascii()),
        })
    }

    /// Becomes true when a write has failed. Nothing is written after that.
    pub fn has_failed(&self) -> watch::Receiver<bool> {
        self.writer.has_failed()
    }

    /// Writes a value and blocks until it is on disk.
    pub fn put_now<T: Serialize>(&self, key: &[u8], value: &T) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.put(key, value)?;
        self.write_now(batch)
    }

    /// Writes a batch and blocks until it is on disk.
    pub(super) fn write_now(&self, batch: Batch) -> io::Result<()> {
        let (done, wait) = std::sync::mpsc::channel();
        self.write(batch, move |result| {
            let _ = done.send(result);
        });
        wait.recv().map_err(|_| io::Error::other("the writer of the data folder has stopped"))?
    }

    /// The same, as if the folder had contained the batch when it was opened.
    pub(super) fn write_as_found(&self, mut batch: Batch) -> io::Result<()> {
        update(&mut lock(&self.found), &batch.changes);
        batch.is_direct = true;
        self.write_now(batch)
    }

    /// Writes a value and waits until it is on disk.
    pub async fn put<T: Serialize>(&self, key: &[u8], value: &T) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.put(key, value)?;
        self.write_and_wait(batch).await
    }

    /// Writes a value, unless the disk is nearly full. Nothing can be written after a write that failed, but this can be
    /// tried again.
    pub async fn put_if_room<T: Serialize>(&self, key: &[u8], value: &T) -> io::Result<()> {
        // The store writes whole segments, and copies of what is in them.
        let bytes = ROOM_BYTES + 4 * serde_json::to_vec(value)?.len();
        let (path, space) = (self.path.clone(), self.space.clone());
        // The write itself gets no more than this from the reserve.
        let check = move || space.spend(ROOM_BYTES as u64, || with_room(&path, bytes, |_| Ok(())));
        tokio::task::spawn_blocking(check).await??;
        self.put(key, value).await
    }

    /// Writes a batch. Calls `done` when it is on disk.
    pub(super) fn write(&self, batch: Batch, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        self.writer.write(batch, Box::new(done));
    }

    /// Writes a batch together with the next one for which somebody waits, and before it. If the process is
    /// killed earlier, the batch is lost.
    pub(super) fn write_with_next(&self, batch: Batch) {
        self.writer.write_with_next(batch);
    }

    /// Writes a batch and waits until it is on disk.
    pub(super) async fn write_and_wait(&self, batch: Batch) -> io::Result<()> {
        let (done, wait) = oneshot::channel();
        self.write(batch, move |result| {
            let _ = done.send(result);
        });
        wait.await.map_err(|_| io::Error::other("the writer of the data folder has stopped"))?
    }
}

/// Applies changes to the values that were found in sled.
fn update(found: &mut Found, changes: &[Change]) {
    for (key, value) in changes {
        match value {
            Some(value) if !Segments::takes(key) => drop(found.insert(key.clone(), value.clone())),
            _ => drop(found.remove(key)),
        }
    }
}

/// Checks the free space, and measures the disk.
fn find_room(path: &Path) -> Result<SyncTimes, DiskError> {
    let has_journal = path.join(JOURNAL_FILE).metadata().is_ok_and(|file| file.len() >= JOURNAL_BYTES as u64);
    let bytes = ROOM_BYTES + if has_journal { 0 } else { JOURNAL_BYTES };
    let measured = with_room(path, bytes, SyncTimes::measured);
    measured.map_err(|source| {
        let path = path.to_owned();
        if is_lack_of_space(&source) {
            DiskError::Full { path, bytes, source }
        } else {
            DiskError::Io { path, source }
        }
    })
}

/// Passes a temporary file with this many bytes to `use_file`, or fails if the disk lacks the space.
fn with_room<T>(folder: &Path, bytes: usize, use_file: impl FnOnce(&File) -> io::Result<T>) -> io::Result<T> {
    let path = folder.join(ROOM_FILE);
    let mut file = private::create_file(&path)?;
    // In small parts. sled's sparse table of pages would reuse a large buffer, and keep all of it in memory.
    let used = io::copy(&mut io::repeat(0xa5).take(bytes as u64), &mut file).and_then(|_| {
        // Some file systems report the error only now.
        file.sync_all()?;
        use_file(&file)
    });
    fs::remove_file(&path)?;
    used
}

/// The format of a folder; `None` for a new one.
fn check_format(path: &Path) -> Result<Option<u32>, DiskError> {
    let io_error = |source| DiskError::Io { path: path.to_owned(), source };
    match fs::read_to_string(path.join(FORMAT_FILE)) {
        Ok(text) => match text.trim().parse() {
            Ok(format) if (FORMAT_WITHOUT_JOURNAL..=FORMAT_NEWEST).contains(&format) => Ok(Some(format)),
            _ => Err(DiskError::Format { path: path.to_owned(), found: text.trim().to_owned() }),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            if path.join(STORE_FOLDER).exists() {
                let what = format!("there is a {STORE_FOLDER} folder but no {FORMAT_FILE} file");
                return Err(DiskError::Corrupt { path: path.to_owned(), what });
            }
            Ok(None)
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Err(DiskError::Format { path: path.to_owned(), found: "no text".to_owned() })
        }
        Err(error) => Err(io_error(error)),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Seek as _, SeekFrom, Write as _},
        os::unix::fs::FileExt as _,
    };

    use super::*;
    use crate::store::tree::sealed;

    #[test]
    fn a_store_is_persistent_and_its_folder_is_locked() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::open(folder.path()).unwrap();
        disk.put_now(b"answer", &42).unwrap();
        assert!(matches!(Disk::open(folder.path()), Err(DiskError::InUse(_))));
        drop(disk);
        let disk = Disk::open(folder.path()).unwrap();
        assert_eq!(disk.found::<u32>(b"answer").unwrap(), Some(42));
        assert_eq!(disk.found::<u32>(b"question").unwrap(), None);
    }

    #[test]
    fn corruption_is_detected_everywhere() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::open(folder.path()).unwrap();
        for number in 0..200_u32 {
            disk.put_now(&number.to_be_bytes(), &"x".repeat(200)).unwrap();
        }
        drop(disk);
        let path = folder.path().join(STORE_FOLDER).join(STORE_FILE);
        let whole = fs::read(&path).unwrap();
        let used = whole.iter().rposition(|byte| *byte == b'x').unwrap();
        for at in (0..used).step_by(used / 23) {
            let mut file = File::options().write(true).open(&path).unwrap();
            file.seek(SeekFrom::Start(at as u64)).unwrap();
            file.write_all(&[!whole[at]; 1]).unwrap();
            drop(file);
            match Disk::open(folder.path()) {
                Err(DiskError::Corrupt { .. }) => {}
                Err(error) => panic!("byte {at}: {error}"),
                // A changed byte may be unused.
                Ok(disk) => {
                    for number in 0..200_u32 {
                        let value = disk.found::<String>(&number.to_be_bytes()).unwrap();
                        assert_eq!(value, Some("x".repeat(200)), "byte {at}, value {number}");
                    }
                }
            }
            fs::remove_dir_all(folder.path().join(STORE_FOLDER)).unwrap();
            fs::create_dir(folder.path().join(STORE_FOLDER)).unwrap();
            fs::write(&path, &whole).unwrap();
        }
    }

    #[test]
    fn another_format_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(FORMAT_FILE), "9").unwrap();
        let error = Disk::open(folder.path()).unwrap_err();
        assert!(error.to_string().contains("format \"9\""), "{error}");
    }

    /// Such a store once counted as corrupt, and the node as a new one.
    #[test]
    fn a_store_that_cannot_be_opened_is_not_corrupt() {
        let full = io::Error::from(io::ErrorKind::StorageFull);
        assert!(matches!(Unread::from(sled::Error::Io(full)), Unread::Io(_)));
        let short = io::Error::from(io::ErrorKind::UnexpectedEof);
        assert!(matches!(Unread::from(sled::Error::Io(short)), Unread::Corrupt(_)));
    }

    fn copy_folder(from: &Path, to: &Path) {
        fs::create_dir_all(to).unwrap();
        for entry in fs::read_dir(from).unwrap() {
            let (entry, to) = entry.map(|entry| (entry.path(), to.join(entry.file_name()))).unwrap();
            if entry.is_dir() {
                copy_folder(&entry, &to);
            } else {
                fs::copy(&entry, &to).unwrap();
            }
        }
    }

    /// Copies the data folder of a running node: the state after a kill.
    fn killed(folder: &Path) -> tempfile::TempDir {
        let copy = tempfile::tempdir().unwrap();
        copy_folder(folder, copy.path());
        copy
    }

    fn last_there(folder: &Path) -> Result<Option<u32>, DiskError> {
        Disk::open(folder)?.found(b"last")
    }

    #[test]
    fn a_crash_loses_no_confirmed_write() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::open(folder.path()).unwrap();
        // Through both halves of the journal and back to the first.
        for number in 0..400_u32 {
            disk.put_now(b"last", &number).unwrap();
            if number % 57 == 0 {
                let copy = killed(folder.path());
                assert_eq!(last_there(copy.path()).unwrap(), Some(number));
                assert_eq!(last_there(copy.path()).unwrap(), Some(number), "once the store has it, too");
            }
        }
        // More than half of the journal.
        disk.put_now(b"large", &"x".repeat(JOURNAL_BYTES)).unwrap();
        disk.put_now(b"last", &400).unwrap();
        let copy = killed(folder.path());
        let disk = Disk::open(copy.path()).unwrap();
        assert_eq!(disk.found::<String>(b"large").unwrap().map(|large| large.len()), Some(JOURNAL_BYTES));
        assert_eq!(disk.found::<u32>(b"last").unwrap(), Some(400));
    }

    #[tokio::test]
    async fn a_crash_loses_no_log_entry_and_restores_none() {
        let folder = tempfile::tempdir().unwrap();
        let key = |number: u32| [&b"raft/log/"[..], &number.to_be_bytes()].concat();
        for start in [0, 500] {
            // The second time, the store has entries of the last run.
            let disk = Disk::open(folder.path()).unwrap();
            for number in start..start + 500 {
                let mut batch = Batch::default();
                batch.put(&key(number), &format!("{number} {}", "x".repeat(3000))).unwrap();
                if number >= 50 {
                    batch.remove(&key(number - 50));
                }
                disk.write_and_wait(batch).await.unwrap();
                if number % 83 == 0 {
                    let copy = Disk::open(killed(folder.path()).path()).unwrap();
                    let found = copy.keys(b"raft/log/").into_iter();
                    let found: Vec<String> = found.map(|key| copy.take(&key).unwrap().unwrap()).collect();
                    let numbers = found.iter().map(|entry| entry.split(' ').next().unwrap().parse().unwrap());
                    let expected = (number.saturating_sub(49)..=number).collect::<Vec<u32>>();
                    assert_eq!(numbers.collect::<Vec<u32>>(), expected);
                }
            }
        }
    }

    #[test]
    fn a_missing_confirmed_batch_is_corruption() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::open(folder.path()).unwrap();
        for number in 0..3_u32 {
            disk.put_now(b"last", &number).unwrap();
        }
        for lost in 0..3 {
            let copy = killed(folder.path());
            let file = File::options().write(true).open(copy.path().join(JOURNAL_FILE)).unwrap();
            file.write_all_at(&[0; 64], lost * 4096).unwrap();
            let error = last_there(copy.path()).unwrap_err();
            assert!(error.to_string().contains("batch 3 was written"), "record {lost}: {error}");
        }
        // An unacknowledged batch is no loss.
        let copy = killed(folder.path());
        let file = File::options().write(true).open(copy.path().join(JOURNAL_FILE)).unwrap();
        file.write_all_at(&[0; 64], 2 * 4096).unwrap();
        fs::write(copy.path().join(SYNCED_FILE), 2_u64.to_be_bytes()).unwrap();
        assert_eq!(last_there(copy.path()).unwrap(), Some(1));
    }

    #[test]
    fn missing_synced_data_is_corruption() {
        let folder = tempfile::tempdir().unwrap();
        drop(Disk::open(folder.path()).unwrap());
        let empty = killed(folder.path());
        let disk = Disk::open(folder.path()).unwrap();
        disk.put_now(b"last", &1).unwrap();
        drop(disk);
        fs::remove_dir_all(folder.path().join(STORE_FOLDER)).unwrap();
        copy_folder(&empty.path().join(STORE_FOLDER), &folder.path().join(STORE_FOLDER));
        // The journal still has it, but other data may be lost.
        let error = last_there(folder.path()).unwrap_err();
        assert!(error.to_string().contains("the store should contain batch 1"), "{error}");
    }

    /// Closing a folder that was set aside must not affect its replacement.
    #[test]
    fn a_folder_that_was_set_aside_does_not_change_its_replacement() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data");
        let old = Disk::open(&path).unwrap();
        old.put_now(b"last", &1).unwrap();
        super::super::set_aside(&path).unwrap();
        let new = Disk::open(&path).unwrap();
        new.put_now(b"last", &2).unwrap();
        drop(old);
        assert_eq!(fs::read_to_string(path.join(FORMAT_FILE)).unwrap(), "4\n");
        assert_eq!(last_there(killed(&path).path()).unwrap(), Some(2));
    }

    #[test]
    fn after_a_clean_stop_older_versions_can_read_the_store() {
        let folder = tempfile::tempdir().unwrap();
        let format = || fs::read_to_string(folder.path().join(FORMAT_FILE)).unwrap();
        let disk = Disk::open(folder.path()).unwrap();
        assert_eq!(format(), "4\n");
        disk.put_now(b"last", &7).unwrap();
        let mut postponed = Batch::default();
        postponed.put(b"postponed", &8).unwrap();
        disk.write_with_next(postponed);
        drop(disk);
        assert_eq!(format(), "1\n");
        let (tree, found) = read_store(&folder.path().join(STORE_FOLDER)).ok().unwrap();
        assert_eq!((&found[&b"last"[..]][..], &found[&b"postponed"[..]][..]), (&b"7"[..], &b"8"[..]));
        // The data of such a version replaces the journal's.
        let mut batch = sled::Batch::default();
        batch.insert(b"last", sealed(b"last", b"9"));
        batch.insert(BATCH_KEY, sealed(BATCH_KEY, &3_u64.to_be_bytes()));
        tree.apply_batch(batch).unwrap();
        tree.flush().unwrap();
        drop(tree);
        fs::write(folder.path().join(SYNCED_FILE), 3_u64.to_be_bytes()).unwrap();
        assert_eq!(last_there(folder.path()).unwrap(), Some(9));
    }

    /// The folder counted as corrupt, and was set aside.
    #[test]
    fn a_start_that_ran_out_of_space_damages_nothing() {
        let folder = tempfile::tempdir().unwrap();
        Disk::open(folder.path()).unwrap().put_now(b"last", &1).unwrap();
        fs::write(folder.path().join(STORE_FOLDER).join("snap.00000000000FFFFF.generating"), "").unwrap();
        assert_eq!(last_there(folder.path()).unwrap(), Some(1));
    }
}
