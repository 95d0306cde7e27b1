//! The file in which a node that stops in order leaves its recent messages for its next start.
//!
//! The node then claims to have every message that it has ever acknowledged, so a file from any other run must not count. Such a file lacks the
//! seal: a random number that the writer also puts into the lock file, which every version empties when it opens the folder.
//! A copy of the whole folder has the seal, and can be put back after a later run. The file therefore also contains the time of its own creation.
//!
//! The file is not synced. After a loss of power its checksum is wrong, and the node starts as after a crash.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::UNIX_EPOCH,
};

use bytes::Bytes;

use super::{layout::HISTORY_FILE, private};

/// The file consists of this, the seal, its [identity], the content, and a CRC-32 of all that. Other content needs another version.
const SIGNATURE: &[u8] = b"CARILLON HISTORY 1\n";

type Seal = [u8; 16];

/// The place of the file. It keeps the data folder locked.
#[derive(Debug)]
pub struct HistoryFile {
    pub(super) path: PathBuf,
    pub(super) lock: Arc<File>,
}

impl HistoryFile {
    /// Writes the file, and blocks meanwhile. After an error, none is left.
    pub fn write(&self, content: impl Iterator<Item = Vec<u8>>) -> io::Result<()> {
        let mut seal = Seal::default();
        getrandom::fill(&mut seal).map_err(io::Error::other)?;
        let write = || {
            let (mut file, mut checksum) = (private::create_file(&self.path)?, crc32fast::Hasher::new());
            for part in
                std::iter::once([SIGNATURE, &seal, &identity(&file.metadata()?)].concat()).chain(content)
            {
                checksum.update(&part);
                file.write_all(&part)?;
            }
            file.write_all(&checksum.finalize().to_be_bytes())?;
            self.lock.write_all_at(&seal, 0)
        };
        write().inspect_err(|_| drop(fs::remove_file(&self.path)))
    }
}

/// What a copy of a file does not share with it: the time of its creation, or its inode if the file system has no such time.
fn identity(file: &fs::Metadata) -> [u8; 16] {
    let created = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    created.map_or(file.ino().into(), |since| since.as_nanos()).to_be_bytes()
}

/// Removes the file and the seal of a locked folder. Returns the content if the folder's last run has written it.
pub(super) fn take(folder: &Path, lock: &File) -> io::Result<Option<Bytes>> {
    let (path, mut seal) = (folder.join(HISTORY_FILE), Seal::default());
    let is_sealed = lock.read_exact_at(&mut seal, 0).is_ok();
    if is_sealed {
        // If this run crashes, the next one must not find the seal again.
        lock.set_len(0)?;
        lock.sync_all()?;
    }
    let file = match fs::metadata(&path).and_then(|file| Ok((identity(&file), fs::read(&path)?))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| error.to_string()),
    };
    let content = file.and_then(|(identity, file)| {
        content(&file.into(), is_sealed.then_some(seal), &identity).map_err(str::to_owned)
    });
    if let Err(reason) = &content {
        tracing::warn!(
            path = %path.display(),
            reason,
            "ignoring the recent messages of an earlier run; subscribers get a gap unless another node has them"
        );
    }
    if let Err(error) = fs::remove_file(&path) {
        tracing::warn!(path = %path.display(), %error, "cannot delete the recent messages of the last run; delete the file");
    }
    Ok(content.ok())
}

fn content(file: &Bytes, seal: Option<Seal>, identity: &[u8]) -> Result<Bytes, &'static str> {
    const DAMAGED: &str = "the file is damaged";
    let (checked, checksum) = file.split_last_chunk().ok_or(DAMAGED)?;
    if crc32fast::hash(checked) != u32::from_be_bytes(*checksum) {
        return Err(DAMAGED);
    }
    let sealed = checked.strip_prefix(SIGNATURE).ok_or("another version has written the file")?;
    let content =
        seal.and_then(|seal| sealed.strip_prefix(&seal)).ok_or("the file is not from the last run")?;
    Ok(file.slice_ref(content.strip_prefix(identity).ok_or("the file is a copy")?))
}

#[cfg(test)]
mod tests {
    use super::{super::Disk, *};

    /// Runs a node, which leaves this content if it stops in order. Returns what it has found.
    fn run(folder: &Path, leaves: Option<&str>) -> Option<Bytes> {
        let disk = Disk::open(folder).unwrap();
        if let Some(content) = leaves {
            disk.history_file().write([content.into()].into_iter()).unwrap();
        }
        disk.take_history()
    }

    #[test]
    fn only_the_next_run_gets_the_history() {
        let folder = tempfile::tempdir().unwrap();
        let (folder, file) = (folder.path(), folder.path().join(HISTORY_FILE));
        assert_eq!(run(folder, Some("first")), None);
        let first = fs::read(&file).unwrap();
        assert_eq!(run(folder, None).unwrap(), "first");
        assert!(!file.exists());
        for later in [None, Some("second")] {
            run(folder, later);
            fs::write(&file, &first).unwrap();
            assert_eq!(run(folder, None), None, "after a run that left {later:?}");
        }
    }

    /// A client that had missed the whole second run got no gap.
    #[test]
    fn a_folder_that_is_put_back_from_a_copy_has_no_history() {
        let folder = tempfile::tempdir().unwrap();
        let files = [HISTORY_FILE, "lock"].map(|name| folder.path().join(name));
        run(folder.path(), Some("first"));
        let copies = files.clone().map(|file| fs::read(file).unwrap());
        // Keeps its inode in use, and lets the coarse clock of files advance.
        let _first = File::open(&files[0]).unwrap();
        std::thread::sleep(std::time::Duration::from_millis(20));
        run(folder.path(), None);
        files.iter().zip(copies).for_each(|(file, copy)| fs::write(file, copy).unwrap());
        assert_eq!(run(folder.path(), None), None);
    }

    /// Version 0.3.0 does not know the file, and leaves it in the folder.
    #[test]
    fn a_run_of_an_older_version_breaks_the_seal() {
        let folder = tempfile::tempdir().unwrap();
        run(folder.path(), Some("first"));
        File::create(folder.path().join("lock")).unwrap();
        assert_eq!(run(folder.path(), None), None);
    }

    #[test]
    fn a_damaged_file_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(HISTORY_FILE);
        let damages: [fn(&mut Vec<u8>); 3] = [Vec::clear, |file| _ = file.pop(), |file| file[60] ^= 1];
        for damage in damages {
            run(folder.path(), Some("some recent messages"));
            let mut bytes = fs::read(&file).unwrap();
            damage(&mut bytes);
            fs::write(&file, bytes).unwrap();
            assert_eq!((run(folder.path(), None), file.exists()), (None, false));
        }
    }
}
