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
    /// What the folder has released or deleted, and not used again. The reserve may take it back.
    released: u64,
    is_supported: bool,
}

impl Reserve {
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let file = private::options().open(folder.join(RESERVE_FILE))?;
        let len = occupied(&file)?;
        file.set_len(len)?;
        Ok(Self { file, len, released: 0, is_supported: true })
    }

    fn free(&self) -> u64 {
        os::free_bytes(&self.file).unwrap_or(UNLIMITED).min(UNLIMITED)
    }

    /// Its own size and the free space.
    pub(super) fn available(&self) -> u64 {
        self.len + self.free()
    }

    /// Shrinks until the volume has this much free space, as far as possible.
    pub(super) fn make_free(&mut self, bytes: u64) -> io::Result<()> {
        self.release(bytes.saturating_sub(self.free()))
    }

    pub(super) fn release(&mut self, bytes: u64) -> io::Result<()> {
        let bytes = bytes.min(self.len);
        if bytes > 0 {
            self.file.set_len(self.len - bytes)?;
            (self.len, self.released) = (self.len - bytes, self.released + bytes);
            // ext4 frees the blocks with the next commit of its journal.
            self.file.sync_all()?;
        }
        Ok(())
    }

    /// The other files of the folder have changed their size.
    pub(super) fn note_used(&mut self, before: u64, now: u64) {
        self.released = (self.released + before).saturating_sub(now);
    }

    /// Takes about this size, or what the volume allows. Before the keys are known, `may_shrink` is false.
    pub(super) fn resize(&mut self, needed: u64, may_shrink: bool) -> io::Result<()> {
        let needed = if may_shrink { needed } else { needed.max(self.len + self.released) };
        let wanted = needed + if may_shrink { STEP } else { 0 };
        if self.len > wanted + STEP {
            self.file.set_len(wanted)?;
            self.len = wanted;
        } else if self.len < needed && self.is_supported {
            let free = self.free();
            let bytes = (wanted - self.len).min(self.released.max(free.saturating_sub(LEFT_BYTES)));
            // Root can use blocks that do not count as free.
            if !self.grow(bytes)? {
                self.grow(bytes.min(free))?;
            }
        }
        self.released = self.released.min(wanted.saturating_sub(self.len));
        Ok(())
    }

    /// Returns false if the volume lacks the space.
    fn grow(&mut self, bytes: u64) -> io::Result<bool> {
        if bytes == 0 {
            return Ok(true);
        }
        let (before, result) = (self.len, os::allocate(&self.file, self.len..self.len + bytes));
        self.len = occupied(&self.file)?;
        self.released = self.released.saturating_sub(self.len.saturating_sub(before));
        match result {
            Err(error) if is_lack_of_space(&error) || error.kind() == io::ErrorKind::Interrupted => {
                return Ok(false);
            }
            Ok(()) if self.len > before => {}
            _ => {
                tracing::info!(
                    "this file system cannot reserve space; do not let other files fill the volume"
                );
                self.is_supported = false;
            }
        }
        Ok(true)
    }
}

/// The length of a file, or 0 if it has holes: a copy can have them, and ZFS allocates nothing.
fn occupied(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    Ok(if metadata.blocks() * 512 >= metadata.len() { metadata.len() } else { 0 })
}
