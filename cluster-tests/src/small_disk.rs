//! A disk that can be filled or made read-only.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

/// Bytes of each write while it is filled; at the end single bytes.
const CHUNK_BYTES: usize = 64 * 1024;

/// A small file system in memory; unmounted when dropped.
#[derive(Debug)]
pub struct SmallDisk {
    folder: TempDir,
}

impl SmallDisk {
    /// Mounts one of `mib` MiB, which needs root. `None`, with a message on standard error, where that is not
    /// permitted.
    pub fn mount(mib: u32) -> Option<Self> {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let options = format!("size={mib}m");
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(folder.path()).output();
        match mounted {
            Ok(output) if output.status.success() => Some(Self { folder }),
            refused => {
                eprintln!("mount failed: {refused:?}");
                crate::not_checked("full-disks", "mounting a small file system needs root");
                None
            }
        }
    }

    /// A folder on it for a node's data.
    pub fn data(&self) -> PathBuf {
        self.path().join("data")
    }

    /// The disk's mount point.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    fn ballast(&self) -> PathBuf {
        self.path().join("ballast")
    }

    /// Fills it completely, also what has become free since the last time.
    pub fn fill(&self) {
        let mut ballast =
            File::options().append(true).create(true).open(self.ballast()).expect("a file on the small disk");
        for bytes in [CHUNK_BYTES, 1] {
            while ballast.write_all(&vec![0; bytes]).is_ok() {}
        }
    }

    /// Makes it read-only, or writable again. No file on it may be open for writing.
    pub fn set_read_only(&self, is_read_only: bool) {
        let option = if is_read_only { "remount,ro" } else { "remount,rw" };
        let done =
            Command::new("mount").args(["-o", option]).arg(self.path()).output().expect("mount can be run");
        assert!(done.status.success(), "mount -o {option}: {}", String::from_utf8_lossy(&done.stderr));
    }

    /// Deletes the file that fills it.
    pub fn free(&self) {
        fs::remove_file(self.ballast()).expect("it was filled");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: processes that still use a file on it are about to exit.
        let _ = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}
