//! Notices new contents of files, such as renewed certificates.
//!
//! It reads the files instead of asking for notifications: volumes in pods change by replacing links, and some file systems send none.

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::Duration,
};

use ring::digest::{SHA256, digest};
use tokio::signal::unix::Signal;

/// Interval of the checks. Kubernetes itself needs a minute to update a secret in a pod.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Limit for the compared part of a file, far more than a certificate with its chain.
const LOOKED_AT_BYTES_MAX: u64 = 1024 * 1024;

/// A digest for each readable file.
type Fingerprints = Vec<Option<Vec<u8>>>;

/// Files, and the contents that their user has.
#[derive(Debug)]
pub struct WatchedFiles {
    paths: Vec<Option<PathBuf>>,
    taken: Fingerprints,
}

/// A reason to read the files again.
#[derive(Debug)]
pub struct FileChange {
    /// A signal has asked for it.
    pub is_asked: bool,
    /// For each file, whether it has new contents.
    pub is_new: Vec<bool>,
}

impl WatchedFiles {
    /// Call it before the first use of the files, so that it notices a change in between.
    pub fn new<'a>(paths: impl IntoIterator<Item = Option<&'a Path>>) -> Self {
        let paths: Vec<_> = paths.into_iter().map(|path| path.map(Path::to_owned)).collect();
        Self { taken: fingerprints(&paths), paths }
    }

    /// Lets all files count as changed.
    pub fn forget(&mut self) {
        self.taken.clear();
    }

    /// Waits for the signal, or until two checks see the same new contents: a file may be incomplete.
    pub async fn changed(&mut self, hangup: &mut Signal) -> FileChange {
        let mut last = self.taken.clone();
        loop {
            let is_asked = tokio::select! {
                Some(()) = hangup.recv() => true,
                () = tokio::time::sleep(POLL_INTERVAL) => false,
            };
            let paths = self.paths.clone();
            // The file may be on a disk that does not answer, and the program must continue.
            let seen = tokio::task::spawn_blocking(move || fingerprints(&paths)).await.unwrap_or_default();
            if is_asked || seen == last && seen != self.taken {
                let is_new = (0..self.paths.len()).map(|at| self.taken.get(at) != seen.get(at)).collect();
                self.taken = seen;
                return FileChange { is_asked, is_new };
            }
            last = seen;
        }
    }
}

fn fingerprints(paths: &[Option<PathBuf>]) -> Fingerprints {
    paths.iter().map(|path| fingerprint(path.as_deref()?).ok()).collect()
}

fn fingerprint(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(LOOKED_AT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(digest(&SHA256, &bytes).as_ref().to_vec())
}
