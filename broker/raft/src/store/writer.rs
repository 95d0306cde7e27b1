//! The two threads that write to the data folder.
//!
//! The writer appends each batch to the journal, and acknowledges it after one sync. Shortly afterwards, the
//! second thread writes the batches to the store and syncs that; nobody waits for it.

use std::{
    collections::{BTreeSet, HashSet},
    fs::{self, File},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, RecvTimeoutError, SendError, Sender, channel},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use carillon_system::{lock::lock, os};
use serde::Serialize;
use tokio::sync::watch;

use super::{
    journal::{Change, Journal, encode},
    layout::{FORMAT_WITHOUT_JOURNAL, LOCK_FILE, write_format},
    private,
    segments::Segments,
    space::{Load, Space, is_lack_of_space},
    sync_times::SyncTimes,
    tree::{BATCH_KEY, END_KEY, sealed},
};

/// The folder of large values in that of the store.
pub(super) const BLOBS_FOLDER: &str = "blobs";

/// Log entries up to this size are moved to the tree when the node stops.
const MOVED_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Two of sled's segments, which is more than a checkpoint adds to the tree.
const TREE_GROWTH_BYTES: u64 = 1024 * 1024;

/// A tree with longer values can need a file for one of its nodes.
const SHORT_VALUE_BYTES: usize = 1024;

/// How long a stopping node waits for its last writes. A hung disk may never end them.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(8);

/// A checkpoint writes the journal's batches to the store after this time at the latest. It limits how much is only in
/// the journal, and how long the number of the last batch may not be on disk.
pub(super) const CHECKPOINT_AFTER: Duration = Duration::from_secs(1);

/// An idle node measures its volume this often, because other files can fill it, and operators can enlarge it.
const MEASURE_AFTER: Duration = Duration::from_secs(2);

/// Changes that are written together.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) changes: Vec<Change>,
    /// The batch goes to the store at once, so that it can be read when it is acknowledged.
    pub(super) is_direct: bool,
    /// The batch only measures the disk.
    is_probe: bool,
}

impl Batch {
    /// Sets a value.
    pub(super) fn put<T: Serialize>(&mut self, key: &[u8], value: &T) -> io::Result<()> {
        self.put_encoded(key, serde_json::to_vec(value)?);
        Ok(())
    }

    /// Sets a value that is already encoded.
    pub(super) fn put_encoded(&mut self, key: &[u8], value: Vec<u8>) {
        self.changes.push((key.to_vec(), Some(value)));
    }

    /// Removes a value.
    pub(super) fn remove(&mut self, key: &[u8]) {
        self.changes.push((key.to_vec(), None));
    }
}

/// Called with the result when a batch is on disk.
type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Why nothing is written any more. After a failed sync, the next one may succeed although data is lost, and
/// a batch must not exist without the previous one.
#[derive(Clone, Debug)]
struct Failure {
    first: Arc<Mutex<Option<(io::ErrorKind, String)>>>,
    tell: watch::Sender<bool>,
}

impl Failure {
    fn set(&self, error: &io::Error) {
        tracing::error!(%error, "cannot write to the data folder");
        lock(&self.first).get_or_insert_with(|| (error.kind(), error.to_string()));
        self.tell.send_replace(true);
    }

    fn outcome(&self) -> io::Result<()> {
        let first = lock(&self.first);
        first.as_ref().map_or(Ok(()), |(kind, text)| Err(io::Error::new(*kind, text.clone())))
    }
}

/// The parts of an open data folder that the writer needs.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) folder: PathBuf,
    /// The locked file. It identifies the folder after a move.
    pub(super) lock: Arc<File>,
    pub(super) journal: Journal,
    pub(super) store_writer: StoreWriter,
    pub(super) last_batch: u64,
    pub(super) times: SyncTimes,
}

/// The writer's thread and its queue. Batches that wait together are synced together.
///
/// The senders limit the queue: the leader admits few entries at a time, and all others wait for their last batch.
#[derive(Debug)]
pub(super) struct Writer {
    queue: Option<Sender<(Batch, Option<Done>)>>,
    failure: Failure,
    space: Space,
    /// Changes for the next batch, one for each key. In the queue they would wake the thread.
    postponed: Mutex<Vec<Change>>,
    /// Closed when the thread has ended.
    end: Mutex<Receiver<()>>,
}

impl Writer {
    pub(super) fn start(opened: Opened) -> io::Result<Self> {
        let (queue, waiting) = channel();
        let failure = Failure { first: Arc::default(), tell: watch::Sender::new(false) };
        let Opened { folder, lock, journal, store_writer, last_batch, times } = opened;
        let (mark, space) = (Mark { file: store_writer.mark.file.try_clone()? }, store_writer.space.clone());
        // The first write needs a block, which a full volume lacks later.
        mark.write_acknowledged(mark.read()?.0)?;
        let (begin_checkpoint, checkpoints) = channel();
        let (end_checkpoint, checkpoint_ended) = channel();
        let of_store_writer = failure.clone();
        let store_writer = std::thread::Builder::new()
            .name("store-writer".to_owned())
            .spawn(move || store_writer.run(&checkpoints, &end_checkpoint, &of_store_writer))?;
        let writing = Writing {
            folder,
            lock,
            journal,
            mark,
            space: space.clone(),
            last_batch,
            times,
            failure: failure.clone(),
            pending: Pending::default(),
            store_writer: Some((begin_checkpoint, store_writer)),
            checkpoint_ended,
            is_in_checkpoint: false,
        };
        let (running, end) = channel();
        std::thread::Builder::new().name("journal".to_owned()).spawn(move || {
            writing.run(&waiting);
            drop(running);
        })?;
        Ok(Self { queue: Some(queue), failure, space, postponed: Mutex::default(), end: Mutex::new(end) })
    }

    /// Becomes true when writing has failed, even if nobody waits for the failed write.
    pub(super) fn has_failed(&self) -> watch::Receiver<bool> {
        self.failure.tell.subscribe()
    }

    /// Reports a failed write of another thread to the same folder.
    pub(super) fn fail(&self, error: &io::Error) {
        self.failure.set(error);
    }

    /// Writes a batch. Calls `done` when it is on disk.
    pub(super) fn write(&self, mut batch: Batch, done: Done) {
        // Locked until the batch is queued: that of another thread must not overtake these changes.
        let mut postponed = lock(&self.postponed);
        batch.changes.splice(..0, postponed.drain(..));
        self.space.expect(Load::of(&batch.changes));
        self.send(batch, Some(done));
    }

    /// Writes a batch together with the next one for which somebody waits, and before it. If the process is
    /// killed earlier, the batch is lost.
    pub(super) fn write_with_next(&self, batch: Batch) {
        let mut postponed = lock(&self.postponed);
        for change in batch.changes {
            postponed.retain(|(key, _)| *key != change.0);
            postponed.push(change);
        }
    }

    /// Syncs a few bytes, to measure the disk.
    pub(super) fn probe(&self) {
        self.send(Batch { is_probe: true, ..Batch::default() }, None);
    }

    /// Never blocks.
    fn send(&self, batch: Batch, done: Option<Done>) {
        let Some(queue) = &self.queue else { return };
        let refused = match self.failure.outcome() {
            Ok(()) => match queue.send((batch, done)) {
                Ok(()) => return,
                Err(SendError((_, done))) => {
                    (done, io::Error::other("the writer of the data folder has stopped"))
                }
            },
            Err(error) => (done, error),
        };
        if let (Some(done), error) = refused {
            done(Err(error));
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.space.close();
        self.write(Batch::default(), Box::new(drop));
        // The thread ends with its queue, and then releases the folder.
        self.queue = None;
        if lock(&self.end).recv_timeout(CLOSE_TIME_MAX) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!(
                "the disk has not finished the last writes within {} s; leaving without them",
                CLOSE_TIME_MAX.as_secs()
            );
        }
    }
}

/// The batches in the current half of the journal.
#[derive(Debug, Default)]
struct Pending {
    changes: Vec<Change>,
    since: Option<Instant>,
}

/// The state of the writer's thread.
struct Writing {
    folder: PathBuf,
    lock: Arc<File>,
    journal: Journal,
    mark: Mark,
    space: Space,
    last_batch: u64,
    times: SyncTimes,
    failure: Failure,
    pending: Pending,
    /// The thread of the store returns whether older versions can read the store.
    store_writer: Option<(Sender<Checkpoint>, JoinHandle<bool>)>,
    checkpoint_ended: Receiver<()>,
    /// A checkpoint of the other half of the journal is in progress.
    is_in_checkpoint: bool,
}

impl Writing {
    fn run(mut self, waiting: &Receiver<(Batch, Option<Done>)>) {
        while let Some(group) = self.next_group(waiting) {
            let is_direct = group.iter().any(|(batch, _)| batch.is_direct);
            let (mut changes, mut done, mut is_probe) = (Vec::new(), Vec::new(), false);
            for (batch, tell) in group {
                is_probe |= batch.is_probe;
                changes.extend(batch.changes);
                done.extend(tell);
            }
            let times = self.times.clone();
            if !changes.is_empty() {
                times.watch(|| self.try_to(|writing| writing.commit(changes, is_direct)));
            } else if is_probe {
                times.watch(|| self.probe());
            }
            for done in done {
                done(self.failure.outcome());
            }
        }
        self.close();
    }

    /// Waits for batches and returns all that are queued. Meanwhile it starts the checkpoints that are due.
    fn next_group(
        &mut self,
        waiting: &Receiver<(Batch, Option<Done>)>,
    ) -> Option<Vec<(Batch, Option<Done>)>> {
        let first = loop {
            let Some(since) = self.pending.since else { break waiting.recv().ok()? };
            match waiting.recv_timeout((since + CHECKPOINT_AFTER).saturating_duration_since(Instant::now())) {
                Ok(first) => break first,
                Err(RecvTimeoutError::Disconnected) => return None,
                Err(RecvTimeoutError::Timeout) => {
                    if self.is_in_checkpoint && self.checkpoint_ended.try_recv().is_err() {
                        self.pending.since = Some(Instant::now());
                        continue;
                    }
                    self.is_in_checkpoint = false;
                    self.try_to(Self::switch_halves);
                }
            }
        };
        Some(std::iter::once(first).chain(waiting.try_iter()).collect())
    }

    fn try_to(&mut self, act: impl FnOnce(&mut Self) -> io::Result<()>) {
        if self.failure.outcome().is_ok()
            && let Err(error) = act(self)
        {
            self.failure.set(&error);
        }
    }

    /// Writes the number of the last batch again. Nothing depends on it, so a failure ends no node.
    fn probe(&self) {
        let start = Instant::now();
        match self.mark.write_acknowledged(self.last_batch).and_then(|()| self.mark.file.sync_data()) {
            Ok(()) => self.times.note(start.elapsed()),
            Err(error) => {
                tracing::warn!(%error, "a probe of the disk has failed; check the volume of the data folder");
            }
        }
    }

    fn commit(&mut self, changes: Vec<Change>, is_direct: bool) -> io::Result<()> {
        let number = self.last_batch + 1;
        let frees_needed_space = Load::of(&changes).removals > 0 && self.space.budget().is_short();
        if is_direct || frees_needed_space || !Journal::can_take(&changes) {
            return self.commit_to_store(number, changes);
        }
        let payload = encode(&changes);
        if !self.journal.has_room(&payload) {
            self.wait_for_checkpoint()?;
            self.switch_halves()?;
        }
        let start = Instant::now();
        self.journal.append(number, &payload)?;
        self.times.note(start.elapsed());
        // Written before any acknowledgement, because only acknowledged batches must exist when the folder is
        // opened again. The number is synced at the next checkpoint.
        self.mark.write_acknowledged(number)?;
        self.last_batch = number;
        self.pending.changes.extend(changes);
        self.pending.since.get_or_insert_with(Instant::now);
        Ok(())
    }

    /// Writes a batch directly to the store, after all earlier ones.
    fn commit_to_store(&mut self, number: u64, changes: Vec<Change>) -> io::Result<()> {
        self.wait_for_checkpoint()?;
        self.switch_halves()?;
        self.wait_for_checkpoint()?;
        self.last_batch = number;
        self.pending.changes = changes;
        self.switch_halves()?;
        self.wait_for_checkpoint()?;
        self.mark.write_acknowledged(number)
    }

    /// Starts a checkpoint of this half of the journal, and continues with the other one.
    fn switch_halves(&mut self) -> io::Result<()> {
        let Pending { changes, .. } = std::mem::take(&mut self.pending);
        if changes.is_empty() {
            return Ok(());
        }
        self.journal.switch();
        let Some((store_writer, _)) = &self.store_writer else { return Ok(()) };
        self.is_in_checkpoint = true;
        let stopped = |_| io::Error::other("the store's thread has stopped");
        store_writer.send(Checkpoint { changes, last_batch: self.last_batch }).map_err(stopped)
    }

    fn wait_for_checkpoint(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_in_checkpoint) {
            let stopped = |_| io::Error::other("the store's thread has stopped");
            self.checkpoint_ended.recv().map_err(stopped)?;
        }
        self.failure.outcome()
    }

    /// Empties the journal, so that older versions can open the folder.
    fn close(mut self) {
        self.try_to(|writing| {
            writing.wait_for_checkpoint()?;
            writing.switch_halves()?;
            writing.wait_for_checkpoint()
        });
        let is_readable = self.store_writer.take().is_some_and(|(store_writer, thread)| {
            drop(store_writer);
            thread.join().unwrap_or_default()
        });
        // A folder that was set aside keeps its format: another one may have its place.
        if is_readable && self.is_in_place() {
            self.try_to(|writing| write_format(&writing.folder, FORMAT_WITHOUT_JOURNAL));
        }
    }

    fn is_in_place(&self) -> bool {
        let there =
            self.folder.join(LOCK_FILE).metadata().and_then(|there| Ok((there, self.lock.metadata()?)));
        there.is_ok_and(|(there, own)| (there.dev(), there.ino()) == (own.dev(), own.ino()))
    }
}

/// Two numbers next to the store. The first is that of the last acknowledged batch: a folder with fewer has
/// lost data. The second is that of the last batch that the store has synced.
#[derive(Debug)]
pub(super) struct Mark {
    file: File,
}

impl Mark {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { file: private::options().open(path)? })
    }

    /// The two numbers. Missing ones are 0: the node was killed before it wrote the first, and older versions
    /// do not write the second.
    pub(super) fn read(&self) -> io::Result<(u64, u64)> {
        let number = |at| {
            let mut bytes = [0; 8];
            match self.file.read_exact_at(&mut bytes, at) {
                Ok(()) => Ok(u64::from_be_bytes(bytes)),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
                Err(error) => Err(error),
            }
        };
        Ok((number(0)?, number(8)?))
    }

    fn write_acknowledged(&self, number: u64) -> io::Result<()> {
        self.file.write_all_at(&number.to_be_bytes(), 0)
    }

    fn sync_stored(&self, number: u64) -> io::Result<()> {
        self.file.write_all_at(&number.to_be_bytes(), 8)?;
        self.file.sync_data()
    }
}

/// The batches for the store.
struct Checkpoint {
    changes: Vec<Change>,
    last_batch: u64,
}

/// The owner of the store, with its own thread. It is the only writer, because sled's own asynchronous flush
/// can fill its thread pool and deadlock.
#[derive(Debug)]
pub(super) struct StoreWriter {
    pub(super) tree: sled::Db,
    /// Where sled has a file for each large value.
    pub(super) blobs: PathBuf,
    /// sled's file, which must be synced.
    pub(super) file: File,
    pub(super) mark: Mark,
    /// The log entries.
    pub(super) segments: Segments,
    /// Log entries that are in the tree: older versions wrote them, or the last stop.
    pub(super) in_tree: BTreeSet<Vec<u8>>,
    pub(super) space: Space,
}

impl StoreWriter {
    fn run(mut self, checkpoints: &Receiver<Checkpoint>, ended: &Sender<()>, failure: &Failure) -> bool {
        loop {
            let checkpoint = match checkpoints.recv_timeout(MEASURE_AFTER) {
                Ok(checkpoint) => checkpoint,
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    if let Err(error) = self.measure() {
                        tracing::warn!(%error, "cannot adjust the reserve; check the volume of the data folder");
                    }
                    continue;
                }
            };
            if failure.outcome().is_ok()
                && let Err(error) = self.checkpoint(checkpoint.changes, checkpoint.last_batch)
            {
                failure.set(&error);
            }
            let _ = ended.send(());
        }
        failure.outcome().is_ok()
            && self.complete().unwrap_or_else(|error| {
                failure.set(&error);
                false
            })
    }

    pub(super) fn measure(&self) -> io::Result<()> {
        self.space.settle(Load::default(), self.segments.bytes())
    }

    /// Moves the log entries to the tree, so that older versions can read them. Returns false if there are too many: only keys make the
    /// log long, and older versions have none.
    fn complete(self) -> io::Result<bool> {
        let bytes = self.segments.bytes();
        // sled writes a value several times, and the reserve is for the next start.
        let has_space = os::free_bytes(&self.file).is_none_or(|free| free > MOVED_BYTES_MAX + 8 * bytes);
        if !self.segments.is_in_place() || bytes > MOVED_BYTES_MAX || !has_space {
            return Ok(false);
        }
        let mut all = sled::Batch::default();
        for (key, value) in self.segments.read().map_err(io::Error::other)? {
            let stored = sealed(&key, &value);
            all.insert(key, stored);
        }
        all.remove(END_KEY);
        self.tree.apply_batch(all)?;
        self.tree.flush()?;
        self.file.sync_data()?;
        self.segments.delete()?;
        Ok(true)
    }

    /// Writes changes to the store and syncs it.
    pub(super) fn checkpoint(&mut self, changes: Vec<Change>, last_batch: u64) -> io::Result<()> {
        self.write(changes, last_batch).inspect_err(|_| {
            // With this reference, sled does not close the tree: after a failed write, that never ends.
            std::mem::forget(self.tree.clone());
        })
    }

    /// The changes form one sled batch, with no other write in between: sled must not move synced data while
    /// the new copy is only in the disk's cache.
    fn write(&mut self, changes: Vec<Change>, last_batch: u64) -> io::Result<()> {
        let mut all = sled::Batch::default();
        let load = Load::of(&changes);
        let (entries, others): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|(key, _)| Segments::takes(key));
        let is_long =
            |(_, value): &Change| value.as_ref().is_some_and(|value| value.len() > SHORT_VALUE_BYTES);
        let blobs = self.blobs()?;
        let may_need_files = !self.in_tree.is_empty() || others.iter().any(is_long) || !blobs.is_empty();
        for (key, _) in &entries {
            if self.in_tree.remove(key) {
                all.remove(&key[..]);
            }
        }
        if !entries.is_empty() {
            let end = serde_json::to_vec(&self.segments.append(&entries)?)?;
            all.insert(END_KEY, sealed(END_KEY, &end));
        }
        for (key, value) in others {
            match value {
                Some(value) => {
                    let stored = sealed(&key, &value);
                    all.insert(key, stored);
                }
                None => all.remove(key),
            }
        }
        all.insert(BATCH_KEY, sealed(BATCH_KEY, &last_batch.to_be_bytes()));
        self.allocate_ahead()?;
        if may_need_files {
            self.space.spend(TREE_GROWTH_BYTES, || self.write_tree(all, &blobs))?;
        } else {
            self.write_tree(all, &blobs)?;
        }
        self.mark.sync_stored(last_batch)?;
        self.segments.delete_unused()?;
        if load.removals > 0 && self.space.budget().is_time_to_copy(Segments::shortens_log(&entries)) {
            self.segments.drop_removed_values()?;
        }
        self.space.settle(load, self.segments.bytes())
    }

    /// Gives sled's file its next blocks, and those of its holes, because sled cannot repeat a write. Only a lack of space is an error.
    ///
    /// XFS wants free space for a whole range, even for blocks that the file has. So this asks only if some are missing, and in steps.
    fn allocate_ahead(&self) -> io::Result<()> {
        const STEP: u64 = TREE_GROWTH_BYTES / 2;
        let file = self.file.metadata()?;
        let end = file.len().next_multiple_of(STEP) + TREE_GROWTH_BYTES;
        if file.blocks() * 512 >= end {
            return Ok(());
        }
        (end.saturating_sub(8 * TREE_GROWTH_BYTES)..end).step_by(STEP as usize).try_for_each(|start| {
            self.space.spend_or_wait(STEP, || match os::allocate(&self.file, start..start + STEP) {
                Err(error) if is_lack_of_space(&error) => Err(error),
                _ => Ok(()),
            })
        })
    }

    /// `blobs` are the files that sled has before this write.
    fn write_tree(&self, all: sled::Batch, blobs: &HashSet<PathBuf>) -> io::Result<()> {
        if let Err(error) = self.tree.apply_batch(all) {
            // sled leaves the file that it could not write, and could then never write one of that name.
            for path in self.blobs()?.difference(blobs) {
                fs::remove_file(path)?;
            }
            return Err(error.into());
        }
        self.tree.flush()?;
        self.file.sync_data()
    }

    fn blobs(&self) -> io::Result<HashSet<PathBuf>> {
        fs::read_dir(&self.blobs)?.map(|entry| Ok(entry?.path())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(folder: &Path, file: File) -> Opened {
        let tree = sled::open(folder.join("tree")).unwrap();
        let (journal, _) = Journal::open(&folder.join("journal")).unwrap();
        let mark = Mark::open(&folder.join("synced")).unwrap();
        let times = SyncTimes::measured(&File::create(folder.join("trial")).unwrap()).unwrap();
        let space = Space::open(folder, false, 0).unwrap();
        let segments = Segments::open(&folder.join("entries"), None, space.clone()).unwrap();
        let blobs = folder.join("tree").join(BLOBS_FOLDER);
        let store_writer = StoreWriter { tree, blobs, file, mark, segments, in_tree: BTreeSet::new(), space };
        let lock = Arc::new(File::create(folder.join(LOCK_FILE)).unwrap());
        Opened { folder: folder.to_owned(), lock, journal, store_writer, last_batch: 0, times }
    }

    /// A node noticed the error only with the next write for which somebody waited, perhaps much later. Until
    /// then it counted as a voter, although it could not be one.
    #[tokio::test]
    async fn a_store_failure_is_reported_without_a_waiting_caller() {
        let folder = tempfile::tempdir().unwrap();
        // Cannot be synced, like a file on a failed disk.
        let unsyncable = File::open("/dev/null").unwrap();
        let writer = Writer::start(opened(folder.path(), unsyncable)).unwrap();
        let mut has_failed = writer.has_failed();
        assert!(!*has_failed.borrow());
        let mut batch = Batch::default();
        batch.put(b"key", &1).unwrap();
        let (done, wait) = tokio::sync::oneshot::channel();
        writer.write(batch, Box::new(|result| done.send(result).unwrap()));
        wait.await.unwrap().expect("the journal has it");
        has_failed.wait_for(|failed| *failed).await.unwrap();
        let (done, wait) = tokio::sync::oneshot::channel();
        let mut batch = Batch::default();
        batch.put(b"key", &2).unwrap();
        writer.write(batch, Box::new(|result| done.send(result).unwrap()));
        wait.await.unwrap().expect_err("nothing is written any more");
    }

    /// With 8,192 waiting batches, the thread that extends leases waited for the disk. Its clients stayed connected after the node had been
    /// evicted. Later, a long queue counted as a failed disk, and ended a healthy leader.
    #[test]
    fn a_hung_disk_blocks_no_sender() {
        let folder = tempfile::tempdir().unwrap();
        let unsyncable = File::create(folder.path().join("file")).unwrap();
        let writer = Writer::start(opened(folder.path(), unsyncable)).unwrap();
        // The writer's thread waits in this call, as for a sync that never ends.
        let (hang, hung) = channel::<()>();
        let mut first = Batch::default();
        first.put(b"key", &1).unwrap();
        writer.write(first, Box::new(move |_| assert!(hung.recv().is_err(), "nothing is sent")));
        let (done, outcomes) = channel();
        let value = "x".repeat(1024 * 1024);
        for _ in 0..70 {
            let (mut batch, done) = (Batch::default(), done.clone());
            batch.put(b"key", &value).unwrap();
            writer.write(batch, Box::new(move |outcome| done.send(outcome.is_ok()).unwrap()));
        }
        assert!(!*writer.has_failed().borrow());
        drop((hang, done));
        assert_eq!(outcomes.iter().collect::<Vec<_>>(), [true; 70]);
    }
}
