//! A disk with slow syncs: a library that is loaded before the C library (`preload/slow_sync.c`).

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tempfile::TempDir;

use crate::preload;

const SOURCE: &str = include_str!("../preload/slow_sync.c");

/// The delay of every sync of the nodes that are started with its [`environment`](Self::environment).
#[derive(Clone, Debug)]
pub struct SlowDisk {
    library: PathBuf,
    delay: PathBuf,
    /// Kept as long as the disk, if it has its own folder.
    _folder: Option<Arc<TempDir>>,
}

impl SlowDisk {
    /// A delay that lasts until a shorter one is set.
    pub const HUNG: Duration = Duration::from_secs(3600);

    /// A disk without delay, in its own folder. Needs a C compiler.
    pub fn fast() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let disk = Self::prepare(folder.path(), "all").expect("cc can be run: install a C compiler");
        Self { _folder: Some(Arc::new(folder)), ..disk }
    }

    /// A disk without delay. The library is compiled into `folder` once, and the delay is in a file there,
    /// under `name`. `None`, with a message on standard error, without a C compiler.
    pub fn prepare(folder: &Path, name: &str) -> Option<Self> {
        let library = preload::compile(folder, "slow_sync", SOURCE)?;
        let disk = Self { library, delay: folder.join(format!("{name}.sync-delay-ms")), _folder: None };
        disk.set(Duration::ZERO);
        Some(disk)
    }

    /// The environment variables for a node, for [`Node::set_environment`](crate::Node::set_environment).
    pub fn environment(&self) -> [(&'static str, OsString); 2] {
        [("LD_PRELOAD", self.library.clone().into()), ("SLOW_SYNC_FILE", self.delay.clone().into())]
    }

    /// Delays every sync from now on, in whole milliseconds; zero for no delay.
    pub fn set(&self, delay: Duration) {
        // Renamed atomically: a node must not read an incomplete file.
        let new = self.delay.with_extension("new");
        fs::write(&new, delay.as_millis().to_string()).expect("a file in the folder");
        fs::rename(&new, &self.delay).expect("a file in the folder");
    }
}

#[cfg(test)]
mod tests {
    use std::{process::Command, time::Instant};

    use super::*;

    /// `sync FILE` of the coreutils calls fsync.
    #[test]
    fn a_sync_takes_the_configured_time() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("file");
        fs::write(&file, "something").expect("writes");
        let Some(disk) = SlowDisk::prepare(folder.path(), "test") else { return };
        let time = || {
            let start = Instant::now();
            let status =
                Command::new("sync").arg(&file).envs(disk.environment()).status().expect("sync can be run");
            assert!(status.success());
            start.elapsed()
        };
        disk.set(Duration::from_millis(400));
        let slow = time();
        assert!(slow >= Duration::from_millis(400), "{slow:?}");
        disk.set(Duration::ZERO);
        let fast = time();
        assert!(fast < Duration::from_millis(400), "{fast:?}");
    }
}
