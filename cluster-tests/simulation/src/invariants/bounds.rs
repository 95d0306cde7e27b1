//! The log that a node keeps has a limit, however slow the others are.

/// What stays for a slow member, and the entries between two snapshots.
const LOG_BYTES_MAX: u64 = (48 + 24) << 20;

pub(super) fn log(node: u64, bytes: u64) -> Result<(), String> {
    if bytes > LOG_BYTES_MAX {
        Err(format!("node {node} keeps {} MiB of log entries", bytes >> 20))
    } else {
        Ok(())
    }
}
