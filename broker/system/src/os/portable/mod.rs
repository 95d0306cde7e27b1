//! The counterparts for macOS, from interfaces that Linux has, too.

mod poller;
mod process;
mod sockets;

use std::{fs::File, io, ops::Range};

use nix::{libc::CLOCK_MONOTONIC_RAW, time::ClockId};
use sysinfo::{MemoryRefreshKind, System};

pub use self::{poller::EdgePoller as Poller, process::*, sockets::*};

/// On macOS, this clock continues during sleep, and no adjustment of the time affects it: see its `clock_gettime(3)`. On Linux it stops.
pub(crate) fn since_boot_ns() -> u64 {
    let time = ClockId::from_raw(CLOCK_MONOTONIC_RAW).now().expect("macOS has this clock since 10.12");
    time.tv_sec() as u64 * 1_000_000_000 + time.tv_nsec() as u64
}

/// The memory of the machine.
pub fn memory_bytes() -> u64 {
    let mut system = System::new().expect("sysinfo supports this system");
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    system.total_memory()
}

/// Does nothing: macOS has no `posix_fadvise`.
pub fn drop_cached_pages(_: &File) {}

/// Fails: macOS has no `fallocate`.
pub fn allocate(_: &File, _: Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
