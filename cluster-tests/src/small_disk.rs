//! A disk that can be filled or made read-only.

use std::{
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tempfile::TempDir;

/// Bytes of each write while it is filled; at the end single bytes.
const CHUNK_BYTES: usize = 64 * 1024;

/// The size of the sparse image of a real file system. `mkfs.xfs` needs 300 MiB.
const IMAGE_BYTES: u64 = 512 << 20;

/// A small file system; unmounted when dropped.
#[derive(Debug)]
pub struct SmallDisk {
    folder: TempDir,
}

impl SmallDisk {
    /// Mounts one of `mib` MiB in memory, which needs root. `None`, with a message on standard error, where that is not
    /// permitted.
    pub fn mount(mib: u32) -> Option<Self> {
        Self::mount_with(&["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"], "full-disks")
    }

    /// Mounts a real file system, such as `xfs`, on which `mib` MiB are free.
    pub fn format(kind: &str, mib: u32) -> Option<Self> {
        // The loop device keeps the image until it is unmounted.
        let image = tempfile::NamedTempFile::new().expect("a temporary file");
        image.as_file().set_len(IMAGE_BYTES).expect("a sparse file");
        let path = image.path().to_str().expect("UTF-8");
        // ext4 would keep 5 % for root, which nodes usually are not.
        let options: &[&str] = if kind == "ext4" { &["-q", "-m0", "-b4096"] } else { &["-q"] };
        let made = Command::new(format!("/sbin/mkfs.{kind}")).args(options).arg(path).output();
        assert!(made.as_ref().is_ok_and(|made| made.status.success()), "mkfs.{kind}: {made:?}");
        let disk = Self::mount_with(&["-t", kind, "-o", "loop", path], "file-systems")?;
        let padding = File::create(disk.path().join("padding")).expect("a file on the small disk");
        let bytes = disk.free_bytes() - (u64::from(mib) << 20);
        fallocate(&padding, FallocateFlags::empty(), 0, bytes).expect("that much is free");
        Some(disk)
    }

    /// `check` is the name of the skip.
    fn mount_with(args: &[&str], check: &str) -> Option<Self> {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mounted = Command::new("mount").args(args).arg(folder.path()).output();
        match mounted {
            Ok(output) if output.status.success() => {
                let disk = Self { folder };
                // Now, because a node may leave too little space to create a file.
                File::create(disk.ballast()).expect("a file on the small disk");
                Some(disk)
            }
            refused => {
                eprintln!("mount failed: {refused:?}");
                crate::not_checked(
                    check,
                    "mounting a small file system needs root, and a kernel that has it",
                );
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
            File::options().append(true).open(self.ballast()).expect("a file on the small disk");
        for bytes in [CHUNK_BYTES, 1] {
            while ballast.write_all(&vec![0; bytes]).is_ok() {}
            // A real file system then releases what it has set aside for these writes.
            let _ = ballast.sync_all();
        }
    }

    /// Takes what is free at this moment, much faster than [`fill`](Self::fill), but not the last blocks.
    pub fn take_free_space(&self) {
        let ballast = File::options().write(true).open(self.ballast()).expect("a file on the small disk");
        let end = || ballast.metadata().expect("it is open").len();
        while fallocate(&ballast, FallocateFlags::empty(), end(), CHUNK_BYTES as u64).is_ok() {}
    }

    /// What another program could take now.
    pub fn free_bytes(&self) -> u64 {
        let volume = statvfs(self.path()).expect("it is mounted");
        // A full XFS can report a negative number.
        u64::try_from(volume.f_bavail.cast_signed()).unwrap_or(0) * volume.f_frsize
    }

    /// Makes it read-only, or writable again. No file on it may be open for writing.
    pub fn set_read_only(&self, is_read_only: bool) {
        let option = if is_read_only { "remount,ro" } else { "remount,rw" };
        let done =
            Command::new("mount").args(["-o", option]).arg(self.path()).output().expect("mount can be run");
        assert!(done.status.success(), "mount -o {option}: {}", String::from_utf8_lossy(&done.stderr));
    }

    /// Empties the file that fills it.
    pub fn free(&self) {
        File::create(self.ballast()).expect("it exists");
        // btrfs frees the blocks with its next commit.
        rustix::fs::syncfs(File::open(self.path()).expect("it is mounted")).expect("a sync");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: processes that still use a file on it are about to exit.
        let _ = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}
