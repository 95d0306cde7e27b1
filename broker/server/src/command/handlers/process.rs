//! Statistics of the process, for INFO. A field is absent if the kernel does not report it.

use std::time::Duration;

use carillon_system::os;

use crate::command::handlers::info::field;

/// CPU time of all threads, in the kernel and outside. There are no child processes.
pub(super) fn cpu(text: &mut String) {
    let Some(used) = os::cpu_time() else { return };
    for (name, time) in [
        ("used_cpu_sys", used.system),
        ("used_cpu_user", used.user),
        ("used_cpu_sys_children", Duration::ZERO),
        ("used_cpu_user_children", Duration::ZERO),
    ] {
        field(text, name, format_args!("{}.{:06}", time.as_secs(), time.subsec_micros()));
    }
}

/// Resident memory. Redis reports what its allocator has allocated instead.
pub(super) fn memory(text: &mut String) {
    let (now, peak) = (os::resident_bytes(), os::resident_bytes_max());
    for (name, bytes) in [("used_memory", now), ("used_memory_rss", now), ("used_memory_peak", peak)] {
        if let Some(bytes) = bytes {
            field(text, name, bytes);
        }
    }
}
