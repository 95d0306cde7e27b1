//! What processes use, from `/proc`. Without it, each function returns `None`.

use std::{fs, time::Duration};

use rustix::param::page_size;

use crate::os::reports::{CpuTime, ProcessUsage};

/// Clock ticks a second in `/proc`: `USER_HZ`. It is part of the kernel's interface, and has this value on
/// all of Rust's Linux targets.
const TICKS_PER_S: u32 = 100;

/// The processor time of this process.
pub fn cpu_time() -> Option<CpuTime> {
    cpu_time_of("self")
}

/// The resident memory of this process.
pub fn resident_bytes() -> Option<u64> {
    status_bytes("VmRSS:")
}

/// The highest resident memory of this process so far.
pub fn resident_bytes_max() -> Option<u64> {
    status_bytes("VmHWM:")
}

/// The number of files that this process has open.
pub fn open_file_count() -> Option<usize> {
    fs::read_dir("/proc/self/fd").ok().map(Iterator::count)
}

/// What any process uses, if it exists.
pub fn process_usage(pid: u32) -> Option<ProcessUsage> {
    // `/proc` may belong to another namespace, in which this process has another id.
    let process = if pid == std::process::id() { "self".to_owned() } else { pid.to_string() };
    let CpuTime { user, system } = cpu_time_of(&process)?;
    let statm = fs::read_to_string(format!("/proc/{process}/statm")).ok()?;
    let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    Some(ProcessUsage { cpu: user + system, resident_bytes: pages * page_size() as u64 })
}

/// The processor time of all processes on this machine.
pub fn machine_cpu_time() -> Option<Duration> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    // user, nice and system. Interrupts belong to no process.
    stat.split_whitespace().skip(1).take(3).map(|ticks| ticks.parse().ok().map(time_of)).sum()
}

fn cpu_time_of(process: &str) -> Option<CpuTime> {
    let (user, system) = ticks(&fs::read_to_string(format!("/proc/{process}/stat")).ok()?)?;
    Some(CpuTime { user: time_of(user), system: time_of(system) })
}

fn time_of(ticks: u64) -> Duration {
    Duration::from_secs(ticks) / TICKS_PER_S
}

/// Ticks in user and system mode, from the text of a `stat` file (proc(5), fields 14 and 15).
fn ticks(stat: &str) -> Option<(u64, u64)> {
    // The second field is a name in parentheses, which can contain any character.
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(11);
    Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}

/// A line of `/proc/self/status` with a number of bytes; see `proc_pid_status(5)`.
fn status_bytes(name: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kib| kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_ticks_are_parsed_after_any_process_name() {
        let stat = "7 (a) b (c) S 1 1 1 0 -1 4194560 9 0 0 0 123 45 0 0 20 0 5 0 100 1000 200";
        assert_eq!(ticks(stat), Some((123, 45)));
    }
}
