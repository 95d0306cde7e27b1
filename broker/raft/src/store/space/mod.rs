//! Keeps the data folder within its volume. All nodes have the same keys, so their volumes would fill at the same moment.

mod budget;
mod reserve;

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use carillon_keys::{Keyspace, NodeKeys};
use carillon_system::lock::lock;
use tokio::sync::Notify;

use self::{
    budget::{Budget, MIB},
    reserve::Reserve,
};
use super::{aside, journal::Change, segments::Segments};

/// Free space beside each write, for the blocks of the file system itself. XFS wants about 200 KiB to create a file.
const MARGIN: u64 = 384 * 1024;

/// A write that can wait leaves this much for the next start.
const START_BYTES: u64 = 3 * MIB / 2;

/// How often those who wait for space look again.
pub(crate) const SPACE_PAUSE: Duration = Duration::from_millis(20);

/// How long a change waits for space before its sender must repeat it.
const ADMISSION_TIME_MAX: Duration = Duration::from_secs(1);

/// Interval of repeated warnings.
const REPEAT: Duration = Duration::from_secs(60);

pub(super) fn is_lack_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The space of a data folder. It does not keep the folder open.
#[derive(Clone, Debug)]
pub(crate) struct Space(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// Set if the folders that were set aside there may be deleted.
    replaceable: Option<PathBuf>,
    /// Locked during writes, so only for threads that may wait for the disk.
    reserve: Mutex<Reserve>,
    budget: Mutex<Budget>,
    keys: OnceLock<NodeKeys>,
    /// The size of the last snapshot that did not fit.
    refused_bytes: AtomicU64,
    became_short: Notify,
    warned: Mutex<Option<Instant>>,
    is_closing: AtomicBool,
}

/// Space for changes or for a snapshot, until it is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    space: Space,
    waiting: u64,
    promised: u64,
}

impl Drop for Claim {
    fn drop(&mut self) {
        let budget = &mut *lock(&self.space.0.budget);
        budget.waiting -= self.waiting;
        budget.promised -= self.promised;
        budget.written = budget.written.saturating_sub(self.promised);
    }
}

/// What changes add to the files of entries and snapshots.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) bytes: u64,
    pub(super) removals: u64,
}

impl Load {
    pub(super) fn of(changes: &[Change]) -> Self {
        changes.iter().filter(|(key, _)| Segments::takes(key)).fold(Self::default(), |sum, (key, value)| {
            Self {
                bytes: sum.bytes + (key.len() + value.as_ref().map_or(0, Vec::len)) as u64,
                removals: sum.removals + u64::from(value.is_none()),
            }
        })
    }
}

impl Space {
    /// Opening the store needs `bytes`. A member of a cluster can do without the folders that it has set aside.
    pub(super) fn open(folder: &Path, is_member: bool, bytes: u64) -> io::Result<Self> {
        let space = Self(Arc::new(Shared {
            replaceable: is_member.then(|| folder.to_owned()),
            reserve: Mutex::new(Reserve::open(folder)?),
            budget: Mutex::default(),
            keys: OnceLock::new(),
            refused_bytes: AtomicU64::new(0),
            became_short: Notify::new(),
            warned: Mutex::default(),
            is_closing: AtomicBool::new(false),
        }));
        while lock(&space.0.reserve).available() < bytes + MARGIN && space.delete_aside() {}
        Ok(space)
    }

    /// Runs `remove`, which deletes or replaces this file. If space is tight, the reserve gets its blocks.
    pub(super) fn retire(
        &self,
        file: (&Path, Arc<File>),
        remove: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        if self.is_tight() { lock(&self.0.reserve).take_over(file, remove) } else { remove() }
    }

    /// A file was shortened by this size.
    pub(super) fn take_back(&self, bytes: u64) -> io::Result<()> {
        lock(&self.0.reserve).take_back(bytes)
    }

    /// From now on the reserve follows these keys, which must be loaded.
    pub(crate) fn follow(&self, keys: &NodeKeys) {
        self.0.keys.get_or_init(|| keys.clone()).set_capacity(self.budget().capacity());
    }

    /// As of the last write, or of two seconds ago. It does not touch the disk.
    pub(crate) fn budget(&self) -> Budget {
        let keys = self.0.keys.get().map_or(0, |keys| keys.read(Keyspace::snapshot_bytes));
        Budget { keys, ..*lock(&self.0.budget) }
    }

    /// Waits until a measurement or a change finds space short.
    pub(crate) async fn became_short(&self) {
        self.0.became_short.notified().await;
    }

    /// Space for changes of keys, until they are handed to the disk.
    pub(crate) fn try_admit(&self, bytes: usize) -> Option<Claim> {
        let waiting = bytes as u64;
        if self.budget().admits(waiting) {
            return Some(self.claim_for_log(waiting));
        }
        let budget = &mut *lock(&self.0.budget);
        budget.refused = budget.refused.max(waiting);
        self.0.became_short.notify_one();
        None
    }

    fn claim_for_log(&self, waiting: u64) -> Claim {
        let budget = &mut *lock(&self.0.budget);
        (budget.waiting, budget.refused) = (budget.waiting + waiting, 0);
        Claim { space: self.clone(), waiting, promised: 0 }
    }

    /// Like [`try_admit`](Self::try_admit), with some time for the compaction.
    pub(crate) async fn admit(&self, bytes: usize) -> Result<Claim, String> {
        let until = Instant::now() + ADMISSION_TIME_MAX;
        while Instant::now() < until {
            if let Some(claim) = self.try_admit(bytes) {
                return Ok(claim);
            }
            tokio::time::sleep(SPACE_PAUSE).await;
        }
        // Raft writes no snapshot without a new entry.
        let budget = self.budget();
        if budget.promised == 0 && budget.has_for_snapshot(budget.keys + 2 * bytes as u64) {
            return Ok(self.claim_for_log(bytes as u64));
        }
        Err(self.report_lack(bytes as u64))
    }

    /// Space for a snapshot of the node's own keys.
    pub(crate) fn claim_own_snapshot(&self) -> Result<Claim, String> {
        self.claim_snapshot(self.budget().keys)
    }

    /// Space for a snapshot of this size, until it is written.
    pub(crate) fn claim_snapshot(&self, promised: u64) -> Result<Claim, String> {
        if promised > 0 && !self.budget().has_for_snapshot(promised) {
            self.0.refused_bytes.store(promised, Relaxed);
            return Err(self.report_lack(promised));
        }
        lock(&self.0.budget).promised += promised;
        Ok(Claim { space: self.clone(), waiting: 0, promised })
    }

    /// Records whether the log still has entries that the latest snapshot replaces. Their removal will free space.
    pub(crate) fn note_replaced_entries(&self, has_some: bool) {
        lock(&self.0.budget).has_replaced_entries = has_some;
    }

    /// A part of a snapshot is on its way to the disk.
    pub(super) fn note_part(&self, bytes: usize) {
        let budget = &mut *lock(&self.0.budget);
        budget.written = (budget.written + bytes as u64).min(budget.promised);
    }

    /// Warns that so many bytes wait for space. Returns the text.
    fn report_lack(&self, bytes: u64) -> String {
        let available = lock(&self.0.budget).available;
        let text = format!(
            "the volume is full: {bytes} bytes wait for space, and the last {available} are too few or needed for a snapshot; enlarge the volume, or free some space"
        );
        let mut warned = lock(&self.0.warned);
        if warned.is_none_or(|at| at.elapsed() >= REPEAT) {
            *warned = Some(Instant::now());
            tracing::warn!("{text}");
        }
        text
    }

    /// These changes are on their way, until they are [settled](Self::settle).
    pub(super) fn expect(&self, load: Load) {
        let budget = &mut *lock(&self.0.budget);
        budget.waiting += load.bytes;
        budget.removals += load.removals;
    }

    /// Writes about so many bytes, from the reserve if necessary.
    pub(super) fn spend<T>(&self, bytes: u64, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        lock(&self.0.reserve).spend(bytes, write)
    }

    /// The same for a write that can be repeated. Without space it waits like a slow disk, because pub/sub needs none.
    pub(super) fn spend_or_wait<T>(
        &self,
        bytes: u64,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            // Also for the first attempt, which would otherwise take the space that another thread has just released for itself.
            let mut reserve = lock(&self.0.reserve);
            let result = write().or_else(|error| {
                let may_spend = is_lack_of_space(&error) && reserve.available() >= bytes + START_BYTES;
                if may_spend { reserve.spend(bytes, &mut write) } else { Err(error) }
            });
            drop(reserve);
            match result {
                Err(error) if is_lack_of_space(&error) && !self.0.is_closing.load(Relaxed) => {
                    if !self.delete_aside() {
                        self.report_lack(bytes);
                        std::thread::sleep(10 * SPACE_PAUSE);
                    }
                }
                result => return result,
            }
        }
    }

    /// Ends the waits for space.
    pub(super) fn close(&self) {
        self.0.is_closing.store(true, Relaxed);
    }

    /// Measures the volume and adjusts the reserve, after these changes have brought the files to this size.
    pub(super) fn settle(&self, done: Load, used: u64) -> io::Result<()> {
        let (mut reserve, before) = (lock(&self.0.reserve), self.budget());
        let wanted = before.keys.max(self.0.refused_bytes.swap(0, Relaxed));
        let measure = || Budget { available: reserve.available(), used, ..before };
        let mut now = measure();
        // Early enough that no string is refused because of those folders.
        while now.capacity() < 2 * wanted + MIB && self.delete_aside() {
            now = measure();
        }
        reserve.resize(now.reserve_needed(), self.0.keys.get().is_some())?;
        {
            let budget = &mut *lock(&self.0.budget);
            (budget.available, budget.used) = (now.available, used);
            budget.waiting -= done.bytes;
            budget.removals -= done.removals;
        }
        if let Some(keys) = self.0.keys.get() {
            keys.set_capacity(now.capacity());
        }
        if self.budget().is_short() {
            self.0.became_short.notify_one();
        }
        Ok(())
    }

    /// Whether a late report of freed space would distort the capacity: ext4 and XFS take seconds.
    fn is_tight(&self) -> bool {
        let budget = lock(&self.0.budget);
        budget.used > budget.available / 8 || budget.available < 64 * MIB
    }

    fn delete_aside(&self) -> bool {
        self.0.replaceable.as_deref().is_some_and(aside::delete_oldest)
    }
}
