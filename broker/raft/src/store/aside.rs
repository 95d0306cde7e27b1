//! Sets an unusable data folder aside.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use super::{layout::LOCK_FILE, private};

/// Whether a running node uses a data folder.
pub fn is_in_use(path: &Path) -> bool {
    let lock = fs::File::open(path.join(LOCK_FILE)).map(|lock| lock.try_lock());
    matches!(lock, Ok(Err(fs::TryLockError::WouldBlock)))
}

/// Renames a data folder, so that a node can start without it. Nothing is deleted. Returns the new path.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    // The mount point of a volume cannot be renamed: its content is moved to a folder inside.
    let beside = path.with_file_name(format!("{name}.aside-{seconds}"));
    if fs::rename(path, &beside).is_ok() {
        return Ok(beside);
    }
    let inside = path.join(format!("aside-{seconds}"));
    private::create_folder(&inside)?;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name();
        if !name.to_string_lossy().starts_with("aside-") && name != LOCK_FILE {
            fs::rename(entry.path(), inside.join(name))?;
        }
    }
    Ok(inside)
}

/// Number of folders that a member of a cluster keeps aside.
const KEPT: usize = 3;

/// Like [`set_aside`], for a member that joins its cluster as a new node. Deletes all such folders but the latest three: they filled a volume
/// after many changes of the cluster's size.
pub fn replace_folder(path: &Path) -> io::Result<PathBuf> {
    let aside = set_aside(path)?;
    if let Err(error) = delete_older(&aside) {
        tracing::warn!(%error, "cannot delete data folders that were set aside earlier");
    }
    Ok(aside)
}

fn delete_older(aside: &Path) -> io::Result<()> {
    let (Some(folder), Some(name)) = (aside.parent(), aside.file_name()) else { return Ok(()) };
    // The parent of a name without a folder is empty.
    let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
    let name = name.to_string_lossy();
    let prefix = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let seconds =
        |path: &PathBuf| path.file_name()?.to_string_lossy().strip_prefix(prefix)?.parse::<u64>().ok();
    let found = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    let mut all: Vec<_> = found.into_iter().filter_map(|path| Some((seconds(&path)?, path))).collect();
    all.sort_unstable();
    for (_, old) in &all[..all.len().saturating_sub(KEPT)] {
        // The clock may have gone back.
        if old.file_name() != aside.file_name() {
            tracing::warn!(path = %old.display(), "deletes a data folder that was set aside earlier");
            fs::remove_dir_all(old)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Disk, layout::FORMAT_FILE},
        *,
    };

    #[test]
    fn a_corrupt_folder_is_set_aside_completely() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data");
        let disk = Disk::open(&path).unwrap();
        assert!(is_in_use(&path));
        drop(disk);
        assert!(!is_in_use(&path));
        let aside = set_aside(&path).unwrap();
        assert!(!path.exists() && aside.join(FORMAT_FILE).exists());
    }

    #[test]
    fn folders_that_were_set_aside_do_not_fill_the_volume() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data");
        let aside = |seconds| folder.path().join(format!("data.aside-{seconds}"));
        for seconds in [9, 10, 11, 12] {
            private::create_folder(&aside(seconds)).unwrap();
        }
        let other = folder.path().join("data.aside-by-hand");
        private::create_folder(&other).unwrap();
        private::create_folder(&path).unwrap();
        let latest = replace_folder(&path).unwrap();
        assert!([latest, aside(12), aside(11), other].iter().all(|kept| kept.exists()));
        assert!(!aside(10).exists() && !aside(9).exists());
    }
}
