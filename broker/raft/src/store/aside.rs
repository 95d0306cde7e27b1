//! Sets an unusable data folder aside.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use super::{
    layout::{LOCK_FILE, RESERVE_FILE, spare_files},
    private,
};

/// Whether a running node uses a data folder.
pub fn is_in_use(path: &Path) -> bool {
    let lock = fs::File::open(path.join(LOCK_FILE)).map(|lock| lock.try_lock());
    matches!(lock, Ok(Err(fs::TryLockError::WouldBlock)))
}

/// Renames a data folder, so that a node can start without it. No data is deleted. Returns the new path.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    // The next folder needs that space. Older versions have no reserve.
    spare_files(path).chain([path.join(RESERVE_FILE)]).for_each(|file| drop(fs::remove_file(file)));
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let name = path.file_name().map_or_default(|name| name.to_string_lossy().into_owned());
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
    // The clock may have gone back.
    let earlier = all_aside(path).into_iter().filter(|other| other.file_name() != aside.file_name());
    for old in earlier.rev().skip(KEPT - 1) {
        delete(&old, "there are newer ones");
    }
    Ok(aside)
}

/// Deletes the oldest folder that was set aside in place of this one. Returns whether it did.
pub(super) fn delete_oldest(path: &Path) -> bool {
    all_aside(path).iter().any(|old| delete(old, "space is short"))
}

fn delete(aside: &Path, reason: &str) -> bool {
    let (path, result) = (aside.display(), fs::remove_dir_all(aside));
    match &result {
        Ok(()) => tracing::warn!(%path, reason, "deleted a data folder that was set aside earlier"),
        Err(error) => tracing::warn!(%path, %error, "cannot delete a data folder that was set aside earlier"),
    }
    result.is_ok()
}

/// The folders that were set aside in place of this one, the oldest first.
fn all_aside(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // The parent of a name without a folder is empty.
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut all = Vec::new();
    for (folder, prefix) in [(parent, &*format!("{name}.aside-")), (path, "aside-")] {
        all.extend(fs::read_dir(folder).into_iter().flatten().flatten().filter_map(|entry| {
            let seconds: u64 = entry.file_name().to_str()?.strip_prefix(prefix)?.parse().ok()?;
            Some((seconds, entry.path()))
        }));
    }
    all.sort_unstable();
    all.into_iter().map(|(_, path)| path).collect()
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
