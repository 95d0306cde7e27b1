//! The clock of leases, the time of day, and processor time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// The time since 1970. It can go back.
pub fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The same in milliseconds.
pub fn unix_ms() -> u64 {
    unix_time().as_millis() as u64
}

/// Nanoseconds since the machine started, including the time in which it was suspended. `Instant` excludes
/// that time, and a lease could then seem valid after the node slept through its end.
pub fn now_ns() -> u64 {
    crate::os::since_boot_ns()
}

/// The processor time of this thread. It costs a system call.
pub fn thread_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
