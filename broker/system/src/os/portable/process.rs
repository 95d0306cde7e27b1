//! What processes use.

use std::{fs, time::Duration};

use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike as _,
};
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

use crate::os::reports::{CpuTime, ProcessUsage};

/// The unit of `ru_maxrss` in getrusage(2).
const RSS_UNIT_BYTES: u64 = if cfg!(target_os = "macos") { 1 } else { 1024 };

/// The processor time of this process.
pub fn cpu_time() -> Option<CpuTime> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
    let [user, system] = [usage.user_time(), usage.system_time()]
        .map(|time| Duration::from_micros(time.num_microseconds() as u64));
    Some(CpuTime { user, system })
}

/// Does nothing: macOS has no safe way to change the arguments in the list of processes.
#[cfg_attr(test, allow(dead_code, reason = "the tests of the binary check that of Linux"))]
pub fn hide_arguments(_kept: usize) -> Option<()> {
    None
}

/// The resident memory of this process.
pub fn resident_bytes() -> Option<u64> {
    Some(process_usage(std::process::id())?.resident_bytes)
}

/// The highest resident memory of this process so far.
pub fn resident_bytes_max() -> Option<u64> {
    Some(getrusage(UsageWho::RUSAGE_SELF).ok()?.max_rss() as u64 * RSS_UNIT_BYTES)
}

/// The number of files that this process has open.
pub fn open_file_count() -> Option<usize> {
    fs::read_dir("/dev/fd").ok().map(Iterator::count)
}

/// What any process uses, if it exists.
pub fn process_usage(pid: u32) -> Option<ProcessUsage> {
    let (mut system, pid) = (System::new().ok()?, Pid::from_u32(pid));
    let wanted = ProcessRefreshKind::nothing().without_tasks().with_cpu().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, wanted);
    let process = system.process(pid)?;
    Some(ProcessUsage {
        cpu: Duration::from_millis(process.accumulated_cpu_time()),
        resident_bytes: process.memory(),
    })
}

/// Unknown: sysinfo has only the current load of the machine.
pub fn machine_cpu_time() -> Option<Duration> {
    None
}
