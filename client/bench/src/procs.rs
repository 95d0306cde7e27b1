//! CPU time and memory of processes.

use carillon_system::os;
use serde::Serialize;

/// The usage of processes up to a time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// CPU time in microseconds. The kernel's resolution is 10 ms.
    pub(super) cpu_us: f64,
    /// Resident memory, in bytes.
    pub(super) rss_bytes: u64,
}

/// The usage of servers and load generator during the measured time.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Machine {
    /// Cores that the servers used; absent if no process is known.
    pub(super) server_cores: Option<f64>,
    /// The servers' highest resident memory, in bytes.
    pub(super) server_rss_bytes_max: Option<u64>,
    /// Cores that the load generator used.
    pub(super) load_cores: f64,
    /// The used fraction of its threads' time; near 1 the load generator is the bottleneck.
    pub(super) load_saturation: f64,
    /// Cores that other processes used; above 0.1 they disturb the measurement.
    pub(super) other_cores: f64,
}

/// CPU time and memory of all `pids` together. Ended processes count as zero.
pub(super) fn usage(pids: &[u32]) -> Usage {
    pids.iter().copied().filter_map(usage_of).fold(Usage::default(), |sum, usage| Usage {
        cpu_us: sum.cpu_us + usage.cpu_us,
        rss_bytes: sum.rss_bytes + usage.rss_bytes,
    })
}

/// CPU time of this process.
pub(super) fn own_usage() -> Usage {
    usage_of(std::process::id()).unwrap_or_default()
}

/// Whether the process exists.
pub(super) fn exists(pid: u32) -> bool {
    usage_of(pid).is_some()
}

/// CPU time of all processes on this machine, in microseconds; 0 on macOS.
pub(super) fn machine_cpu_us() -> f64 {
    os::machine_cpu_time().unwrap_or_default().as_micros() as f64
}

fn usage_of(pid: u32) -> Option<Usage> {
    let usage = os::process_usage(pid)?;
    Some(Usage { cpu_us: usage.cpu.as_micros() as f64, rss_bytes: usage.resident_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory() {
        assert!(own_usage().rss_bytes > 100_000);
        assert_eq!(usage(&[std::process::id()]).rss_bytes > 100_000, exists(std::process::id()));
        assert!(!exists(u32::MAX));
    }
}
