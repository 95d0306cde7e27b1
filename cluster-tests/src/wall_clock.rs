//! A wall clock that can be set for a single process, with Debian's libfaketime.

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

/// Replaces the time of day for a process. Monotonic clocks are not affected.
#[derive(Debug)]
pub struct WallClock {
    library: PathBuf,
    folder: TempDir,
}

impl WallClock {
    /// A clock that shows the real time. `None`, with a message on standard error, where libfaketime is not
    /// installed.
    pub fn right() -> Option<Self> {
        let library = fs::read_dir("/usr/lib").ok().and_then(|folders| {
            let places = folders.flatten().map(|folder| folder.path().join("faketime/libfaketime.so.1"));
            places.into_iter().find(|path| path.exists())
        });
        let Some(library) = library else {
            crate::not_checked("wrong-clocks", "install libfaketime (Debian: faketime)");
            return None;
        };
        let clock = Self { library, folder: tempfile::tempdir().expect("a temporary folder") };
        clock.set("+0");
        Some(clock)
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("time")
    }

    /// Sets the clock, in the syntax of libfaketime: `-10y` is ten years behind the machine's clock, `+90m`
    /// an hour and a half ahead.
    pub fn set(&self, offset: &str) {
        let next = self.folder.path().join("next");
        // Atomically: the process may read the file at any moment.
        fs::write(&next, offset).and_then(|()| fs::rename(&next, self.file())).expect("writes a file");
    }

    /// The environment variables for the process.
    pub fn environment(&self) -> [(&'static str, OsString); 4] {
        let path = |path: &Path| path.as_os_str().to_owned();
        [
            ("LD_PRELOAD", path(&self.library)),
            ("FAKETIME_TIMESTAMP_FILE", path(&self.file())),
            ("FAKETIME_NO_CACHE", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
        ]
    }
}
