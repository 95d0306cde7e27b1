//! The files of a data folder, and the versions of its format.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use carillon_keys::Rules;

use super::private;

/// The format while a node is running: the journal may contain batches that the store lacks, and log entries are in files of their own.
/// Older versions reject it. Format 2 had a journal only, and format 3 stored changes of keys as base64.
pub(super) const FORMAT: u32 = 4;
/// The newest format that this version opens.
pub(super) const FORMAT_NEWEST: u32 = format_with(Rules::NEWEST);
/// The format after a graceful stop: the store is complete, as in versions without a journal.
pub(super) const FORMAT_WITHOUT_JOURNAL: u32 = 1;

pub(super) const FORMAT_FILE: &str = "format";
const NEW_FORMAT_FILE: &str = "format.new";
pub(super) const LOCK_FILE: &str = "lock";
/// The numbers of the last acknowledged batch, and of the last one that the store has synced.
pub(super) const SYNCED_FILE: &str = "synced";
pub(super) const JOURNAL_FILE: &str = "journal";
/// Exists only between a stop in order and the next start.
pub(super) const HISTORY_FILE: &str = "history";
/// Occupies the space that the folder will need.
pub(super) const RESERVE_FILE: &str = "reserve";
/// Further files of the reserve start like this.
pub(super) const SPARE_PREFIX: &str = "reserve-";
pub(super) const STORE_FOLDER: &str = "store";
/// The content of a data folder.
pub(super) const FILES: [&str; 6] =
    [RESERVE_FILE, FORMAT_FILE, LOCK_FILE, SYNCED_FILE, JOURNAL_FILE, STORE_FOLDER];
/// sled's file in the store, which must be synced.
pub(super) const STORE_FILE: &str = "db";
/// The files of log entries, in the folder of the store.
pub(super) const ENTRIES_FOLDER: &str = "entries";

/// The files with [`SPARE_PREFIX`] and a number.
pub(super) fn spare_files(folder: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(|entry| {
        let name = entry.file_name();
        let number = name.to_str()?.strip_prefix(SPARE_PREFIX).filter(|number| number.len() == 16)?;
        u64::from_str_radix(number, 16).is_ok().then(|| entry.path())
    })
}

/// The format of a folder whose keys follow these rules. A folder keeps one above [`FORMAT`]: older versions would replay its log wrongly.
pub(super) const fn format_with(rules: Rules) -> u32 {
    match rules {
        Rules::First => FORMAT,
        Rules::Second => 5,
        Rules::Third => 6,
        Rules::Fourth => 7,
        Rules::Fifth => 8,
    }
}

/// Whether a folder has a format that it keeps, and at least this one.
pub(super) fn keeps_format(folder: &Path, format: u32) -> bool {
    fs::read_to_string(folder.join(FORMAT_FILE))
        .is_ok_and(|text| text.trim().parse().is_ok_and(|found: u32| found > FORMAT && found >= format))
}

/// Writes the format of a folder atomically: an empty file would be an unknown format.
pub(super) fn write_format(folder: &Path, format: u32) -> io::Result<()> {
    if keeps_format(folder, format) {
        return Ok(());
    }
    let unnamed = folder.join(NEW_FORMAT_FILE);
    let mut file = private::create_file(&unnamed)?;
    file.write_all(format!("{format}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(&unnamed, folder.join(FORMAT_FILE))?;
    File::open(folder)?.sync_all()
}
