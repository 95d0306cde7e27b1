//! The interfaces that only Linux has.

mod memory;
mod poller;
mod process;
mod sockets;

use std::{fs::File, io, ops::Range};

use rustix::{
    fs::{Advice, FallocateFlags, fadvise, fallocate},
    time::{ClockId, clock_gettime},
};

pub use self::{memory::memory_bytes, poller::Epoll as Poller, process::*, sockets::*};

pub(crate) fn since_boot_ns() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Advises the kernel to remove a file from its cache.
pub fn drop_cached_pages(file: &File) {
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

/// Gives a file the blocks of this range, without writing them or changing its length.
pub fn allocate(file: &File, range: Range<u64>) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::KEEP_SIZE, range.start, range.end - range.start)?)
}
