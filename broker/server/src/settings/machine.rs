//! Limits of the machine or container.

use std::path::Path;

use carillon_system::{open_files, os};

/// Open files of a node with one shard and no client: its store, its own sockets, its runtimes, and temporary
/// ones.
const OWN_FILES: u64 = 24;

/// Open files of each further shard.
const SHARD_FILES: u64 = 4;

/// Reserve of open files, if the system allows it, for the embedding program and unforeseen needs.
const SPARE_FILES: u64 = 64;

/// By default, clients can use this fraction of the memory.
const CLIENTS_MEMORY_PART: u64 = 2;

/// Lower limit for that default, in bytes.
const CLIENTS_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// By default, keys can use this fraction of the memory. A snapshot keeps the earlier values while it is written or replaced.
const KEYS_MEMORY_PART: u64 = 4;

/// The same if the data folder is in memory, too. Its files can have five times the size of the keys.
const KEYS_MEMORY_PART_ON_TMPFS: u64 = 10;

/// The size of keys that the memory of a node with this data folder can hold.
pub fn room_for_keys(data_dir: &Path) -> u64 {
    os::memory_bytes() / if os::is_in_memory(data_dir) { KEYS_MEMORY_PART_ON_TMPFS } else { KEYS_MEMORY_PART }
}

/// The possible number of clients, up to `wanted`.
pub(crate) fn clients_max(wanted: u64, shards: u64) -> u64 {
    let reserved = |limit| OWN_FILES + SHARD_FILES * shards + open_files::operators_max_of(limit) as u64;
    let needed = wanted.saturating_add(reserved(u64::MAX));
    let allowed = open_files::allow(needed.saturating_add(SPARE_FILES));
    let clients_max = allowed.saturating_sub(reserved(allowed)).max(1);
    if clients_max >= wanted {
        return wanted;
    }
    tracing::warn!(
        clients_max,
        wanted,
        open_files = allowed,
        reserved = reserved(allowed),
        "the limit on open files (ulimit -n, LimitNOFILE) is too low for --clients-max \
         {wanted}, which needs {needed}; this node accepts {clients_max} clients and \
         reserves the other files for itself and its operators"
    );
    clients_max
}

/// The memory limit for all clients: the setting, or a fraction of the available memory.
pub fn clients_bytes_max(set: u64) -> u64 {
    if set > 0 {
        return set;
    }
    (os::memory_bytes() / CLIENTS_MEMORY_PART).max(CLIENTS_BYTES_MIN)
}
