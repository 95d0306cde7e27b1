//! Files that only occupy space, so that nobody else can take it. They shrink for a write that would not fit, and grow again afterwards.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use carillon_system::os;

use super::{MARGIN, budget::MIB, is_lack_of_space};
use crate::store::{
    layout::{RESERVE_FILE, SPARE_PREFIX, spare_files},
    private,
};

/// The file is up to twice this much larger than needed, so that most writes do not change it.
const STEP: u64 = 2 * MIB;

/// Less than this is not worth another attempt to grow.
const STEP_BYTES_MIN: u64 = 16 * 1024;

/// A growing folder leaves this much. Another node on the same volume may have just released it for a write.
const LEFT_BYTES: u64 = 8 * MIB;

/// Stands for the free space of a volume without a size.
const UNLIMITED: u64 = 1 << 50;

#[derive(Debug)]
pub(super) struct Reserve {
    file: File,
    len: u64,
    is_supported: bool,
    folder: PathBuf,
    spares: Vec<Spare>,
}

/// A file of entries that is no longer needed. If it were deleted, another program could take its blocks before the reserve does.
#[derive(Debug)]
struct Spare {
    path: PathBuf,
    file: Arc<File>,
    len: u64,
}

impl Spare {
    /// What it can release now. Another thread may still read an entry from it.
    fn releasable(&self) -> u64 {
        if Arc::strong_count(&self.file) == 1 { self.len } else { 0 }
    }
}

impl Reserve {
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let file = private::options().open(folder.join(RESERVE_FILE))?;
        let is_supported = os::frees_blocks_in_parts(&file);
        let len = if is_supported { occupied(&file)? } else { 0 };
        file.set_len(len)?;
        let mut reserve =
            Self { file, len, is_supported: true, folder: folder.to_owned(), spares: Vec::new() };
        if !is_supported {
            reserve.give_up();
        }
        for path in spare_files(folder) {
            let file = private::options().open(&path)?;
            reserve.add(path, file.into())?;
        }
        Ok(reserve)
    }

    /// Keeps the blocks of a file while `remove` deletes or replaces its name.
    pub(super) fn take_over(
        &mut self,
        (path, file): (&Path, Arc<File>),
        remove: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let spare = self.folder.join(format!("{SPARE_PREFIX}{:016x}", rand::random::<u64>()));
        // One more name can need a block for the folder. Some file systems have no links.
        let is_kept = self.spend(0, || fs::hard_link(path, &spare)).is_ok();
        remove()?;
        // After a power failure, the name must not return with a shortened file.
        File::open(path.parent().unwrap_or(path))?.sync_all()?;
        if is_kept { self.add(spare, file) } else { Ok(()) }
    }

    fn add(&mut self, path: PathBuf, file: Arc<File>) -> io::Result<()> {
        let len = occupied(&file)?;
        // After a crash it can still have its other name, and be needed.
        if len == 0 || !self.is_supported || file.metadata()?.nlink() > 1 {
            return fs::remove_file(path);
        }
        self.spares.push(Spare { path, file, len });
        Ok(())
    }

    fn bytes(&self) -> u64 {
        self.len + self.spares.iter().map(Spare::releasable).sum::<u64>()
    }

    /// Shrinks by at most its size, the spare files first.
    fn release(&mut self, mut bytes: u64) -> io::Result<()> {
        for spare in &mut self.spares {
            let part = bytes.min(spare.releasable());
            if part > 0 {
                (spare.len, bytes) = (spare.len - part, bytes - part);
                spare.file.set_len(spare.len)?;
                spare.file.sync_all()?;
            }
        }
        for spare in self.spares.extract_if(.., |spare| spare.len == 0) {
            // An operator may have deleted it.
            let _ = fs::remove_file(spare.path);
        }
        self.len -= bytes;
        self.file.set_len(self.len)
    }

    fn free(&self) -> u64 {
        os::free_bytes(&self.file).unwrap_or(UNLIMITED).min(UNLIMITED)
    }

    /// The reserve's own size and the free space. A file that is being read counts, because that takes only a moment.
    pub(super) fn available(&self) -> u64 {
        self.len + self.spares.iter().map(|spare| spare.len).sum::<u64>() + self.free()
    }

    /// Releases what a write of about this size lacks, and takes back what it leaves.
    pub(super) fn spend<T>(&mut self, bytes: u64, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let released = self.make_free(bytes + MARGIN)?;
        let result = write();
        self.take_back(released)?;
        result
    }

    /// Shrinks until the volume has this much free space, as far as possible. Returns by how much.
    fn make_free(&mut self, bytes: u64) -> io::Result<u64> {
        let released = bytes.saturating_sub(self.free()).min(self.bytes());
        if released > 0 {
            self.release(released)?;
            // ext4 frees the blocks with the next commit of its journal.
            self.file.sync_all()?;
        }
        Ok(released)
    }

    /// Takes what is left of the space that the folder has just released or freed, before another program does.
    pub(super) fn take_back(&mut self, bytes: u64) -> io::Result<()> {
        if bytes == 0 {
            return Ok(());
        }
        match self.free() {
            // Root can use blocks that do not count as free.
            0 => self.grow(bytes),
            free if free < bytes + 2 * LEFT_BYTES => self.grow(bytes.min(free)),
            _ => Ok(()),
        }
    }

    /// Takes about this size, or what the volume allows. Before the keys are known, `may_shrink` is false.
    pub(super) fn resize(&mut self, needed: u64, may_shrink: bool) -> io::Result<()> {
        let (present, wanted) = (self.bytes(), needed + STEP);
        if present > wanted + STEP && may_shrink {
            self.release(present - wanted)?;
        } else if present < needed {
            self.grow((wanted - present).min(self.free().saturating_sub(LEFT_BYTES)))?;
        }
        Ok(())
    }

    /// A lack of space is no error.
    fn grow(&mut self, bytes: u64) -> io::Result<()> {
        let (end, mut step) = (self.len + bytes, bytes);
        while self.len < end && self.is_supported {
            let range = self.len..end.min(self.len + step);
            let result = os::allocate(&self.file, range.clone());
            if result.is_ok() {
                self.len = (self.file.metadata()?.blocks() * 512).clamp(range.start, range.end);
            }
            self.file.set_len(self.len)?;
            match result {
                Ok(()) if self.len > range.start => {}
                Err(error) if is_lack_of_space(&error) || error.kind() == io::ErrorKind::Interrupted => {
                    // XFS never gives away all that it reports as free.
                    step /= 2;
                    if step < STEP_BYTES_MIN {
                        break;
                    }
                }
                _ => self.give_up(),
            }
        }
        Ok(())
    }

    fn give_up(&mut self) {
        tracing::info!("this file system cannot reserve space; do not let other files fill the volume");
        self.is_supported = false;
    }
}

/// The length of a file, or 0 if it has holes: a copy can have them, and ZFS allocates nothing.
fn occupied(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    Ok(if metadata.blocks() * 512 >= metadata.len() { metadata.len() } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_file_keeps_its_blocks_until_nobody_needs_it() {
        let folder = tempfile::tempdir().unwrap();
        let (path, open) = (folder.path().join("entries"), || Reserve::open(folder.path()).unwrap());
        fs::write(&path, [1; 8192]).unwrap();
        let file = Arc::new(private::options().open(&path).unwrap());
        open().take_over((&path, Arc::clone(&file)), || Err(io::Error::other("a crash"))).unwrap_err();
        let mut reserve = open();
        assert_eq!(reserve.bytes(), 0, "the store still has the file");
        reserve.take_over((&path, Arc::clone(&file)), || fs::remove_file(&path)).unwrap();
        assert_eq!(reserve.make_free(u64::MAX).unwrap(), 0, "it has a reader");
        drop(file);
        assert_eq!([reserve.bytes(), open().make_free(u64::MAX).unwrap()], [8192; 2]);
        assert_eq!(spare_files(folder.path()).count(), 0);
    }
}
