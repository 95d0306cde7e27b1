//! What processes use, from `/proc`. Without it, each function returns `None`.

use std::{fs, os::unix::fs::FileExt as _, time::Duration};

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

/// Erases the arguments after the first `kept` from the list of processes, which every account can read. Afterwards,
/// [`std::env::args`] returns empty ones in their place.
pub fn hide_arguments(kept: usize) -> Option<()> {
    // `arg_start` and `arg_end` (proc(5), fields 48 and 49).
    let (start, end) = two_fields(&fs::read_to_string("/proc/self/stat").ok()?, 48)?;
    let start = start + std::env::args_os().take(kept).map(|arg| arg.len() as u64 + 1).sum::<u64>();
    // The memory belongs to no value of the program, so the kernel can write it without unsafe code here.
    let memory = fs::File::options().write(true).open("/proc/self/mem").ok()?;
    memory.write_all_at(&vec![0; end.checked_sub(start)? as usize], start).ok()
}

fn cpu_time_of(process: &str) -> Option<CpuTime> {
    // Ticks in user and system mode.
    let (user, system) = two_fields(&fs::read_to_string(format!("/proc/{process}/stat")).ok()?, 14)?;
    Some(CpuTime { user: time_of(user), system: time_of(system) })
}

fn time_of(ticks: u64) -> Duration {
    Duration::from_secs(ticks) / TICKS_PER_S
}

/// The field with this number in the text of a `stat` file (proc(5)), and the next one.
fn two_fields(stat: &str, number: usize) -> Option<(u64, u64)> {
    // The second field is a name in parentheses, which can contain any character.
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(number - 3);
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
        assert_eq!(two_fields(stat, 14), Some((123, 45)));
    }
}
