//! The values in sled, each with a checksum.

use std::{
    collections::BTreeMap,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

/// The number of the last batch in the store.
pub(super) const BATCH_KEY: &[u8] = b"batch";
/// The end of the log entries that belong to it.
pub(super) const END_KEY: &[u8] = b"entries";

/// Values by key.
pub(super) type Found = BTreeMap<Vec<u8>, Vec<u8>>;

pub(super) fn keys_with_prefix<'a, T>(
    values: &'a BTreeMap<Vec<u8>, T>,
    prefix: &'a [u8],
) -> impl Iterator<Item = &'a Vec<u8>> {
    values.range(prefix.to_vec()..).map(|(key, _)| key).take_while(move |key| key.starts_with(prefix))
}

/// Why a store cannot be read.
pub(super) enum Unread {
    /// The store is corrupt.
    Corrupt(String),
    /// The system returned an error, and the data may be intact: it must not be set aside.
    Io(io::Error),
}

impl From<sled::Error> for Unread {
    fn from(error: sled::Error) -> Self {
        use io::ErrorKind::{InvalidData, InvalidInput, Other, UnexpectedEof};
        match error {
            // sled's texts for files that are too short or have other content.
            sled::Error::Io(error)
                if !matches!(error.kind(), InvalidData | InvalidInput | Other | UnexpectedEof) =>
            {
                Self::Io(error)
            }
            error => Self::Corrupt(error.to_string()),
        }
    }
}

/// Opens the store, reads all values and checks them.
pub(super) fn read_store(path: &Path) -> Result<(sled::Db, Found), Unread> {
    // At each start sled writes a summary. It would read one that a full volume or a kill has left unfinished, and report damage.
    for file in std::fs::read_dir(path).map_err(Unread::Io)?.flatten().map(|entry| entry.path()) {
        if file.extension().is_some_and(|extension| extension == "generating") {
            std::fs::remove_file(file).map_err(Unread::Io)?;
        }
    }
    // sled panics on some kinds of damage. The node must report them as an error.
    catch_unwind(AssertUnwindSafe(|| {
        let config = sled::Config::new()
            .path(path)
            .mode(sled::Mode::HighThroughput)
            .cache_capacity(8 * 1024 * 1024)
            // The store's thread flushes after each batch. Automatic flushes would only add wake-ups.
            .flush_every_ms(None);
        let tree = config.open()?;
        let mut found = Found::new();
        for pair in tree.iter() {
            let (key, stored) = pair?;
            let value = checked(&key, &stored).ok_or_else(|| {
                let key = String::from_utf8_lossy(&key);
                Unread::Corrupt(format!("the checksum of '{key}' does not match"))
            })?;
            found.insert(key.to_vec(), value.to_vec());
        }
        Ok((tree, found))
    }))
    .unwrap_or_else(|_| Err(Unread::Corrupt("cannot read the store's pages".to_owned())))
}

/// A value with a checksum over key and value.
pub(super) fn sealed(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut stored = checksum(key, value).to_be_bytes().to_vec();
    stored.extend_from_slice(value);
    stored
}

fn checked<'a>(key: &[u8], stored: &'a [u8]) -> Option<&'a [u8]> {
    let (sum, value) = stored.split_first_chunk::<4>()?;
    (u32::from_be_bytes(*sum) == checksum(key, value)).then_some(value)
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(key.len() as u64).to_be_bytes());
    hasher.update(key);
    hasher.update(value);
    hasher.finalize()
}
