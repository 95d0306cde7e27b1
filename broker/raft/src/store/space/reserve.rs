//! A file that only occupies space, so that nobody else can take it. It shrinks for a write that would not fit, and grows again afterwards.

use std::{fs::File, io, os::unix::fs::MetadataExt as _, path::Path};

use carillon_system::os;

use super::{budget::MIB, is_lack_of_space};
use crate::store::{layout::RESERVE_FILE, private};

/// The file is up to twice this much larger than needed, so that most writes do not change it.
const STEP: u64 = 2 * MIB;

/// A growing folder leaves this much. Another node on the same volume may have just released it for a write.
const LEFT_BYTES: u64 = 8 * MIB;

/// Stands for the free space of a volume without a size.
const UNLIMITED: u64 = 1 << 50;

#[derive(Debug)]
pub(super) struct Reserve {
    file: File,
    len: u64,
    is_supported: bool,
}

impl Reserve {
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let file = private::options().open(folder.join(RESERVE_FILE))?;
        let len = occupied(&file)?;
        file.set_len(len)?;
        Ok(Self { file, len, is_supported: true })
    }

    fn free(&self) -> u64 {
        os::free_bytes(&self.file).unwrap_or(UNLIMITED).min(UNLIMITED)
    }

    /// Its own size and the free space.
    pub(super) fn available(&self) -> u64 {
        self.len + self.free()
    }

    /// Shrinks until the volume has this much free space, as far as possible. Returns by how much.
    pub(super) fn make_free(&mut self, bytes: u64) -> io::Result<u64> {
        let released = bytes.saturating_sub(self.free()).min(self.len);
        if released > 0 {
            self.file.set_len(self.len - released)?;
            self.len -= released;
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
        let wanted = needed + STEP;
        if self.len > wanted + STEP && may_shrink {
            self.file.set_len(wanted)?;
            self.len = wanted;
        } else if self.len < needed {
            self.grow((wanted - self.len).min(self.free().saturating_sub(LEFT_BYTES)))?;
        }
        Ok(())
    }

    /// A lack of space is no error.
    fn grow(&mut self, bytes: u64) -> io::Result<()> {
        if bytes == 0 || !self.is_supported {
            return Ok(());
        }
        let (before, result) = (self.len, os::allocate(&self.file, self.len..self.len + bytes));
        let allocated = (self.file.metadata()?.blocks() * 512).clamp(before, before + bytes);
        self.len = if result.is_ok() { allocated } else { before };
        self.file.set_len(self.len)?;
        match result {
            Err(error) if is_lack_of_space(&error) || error.kind() == io::ErrorKind::Interrupted => {}
            Ok(()) if self.len > before => {}
            _ => {
                tracing::info!(
                    "this file system cannot reserve space; do not let other files fill the volume"
                );
                self.is_supported = false;
            }
        }
        Ok(())
    }
}

/// The length of a file, or 0 if it has holes: a copy can have them, and ZFS allocates nothing.
fn occupied(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    Ok(if metadata.blocks() * 512 >= metadata.len() { metadata.len() } else { 0 })
}
