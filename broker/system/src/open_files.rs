//! The limit on open files. Each connection needs one.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit to at least `needed`, as far as the system allows. Returns the resulting limit.
pub fn allow(needed: u64) -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.current.unwrap_or(u64::MAX);
    if current >= needed {
        return current;
    }
    let wanted = limit.maximum.map_or(needed, |maximum| needed.min(maximum));
    let set = |files| setrlimit(Resource::Nofile, Rlimit { current: Some(files), ..limit }).is_ok();
    raise(current, wanted, set)
}

/// macOS reports no hard limit, but can reject more than `kern.maxfilesperproc`. Its default of 256 files would then stay.
fn raise(current: u64, wanted: u64, set: impl Fn(u64) -> bool) -> u64 {
    std::iter::successors(Some(wanted), |files| Some(files - files.div_ceil(8)))
        .take_while(|files| *files > current)
        .find(|files| set(*files))
        .unwrap_or(current)
}

/// The current limit.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Limit for connections of operators: enough for consoles, probes and tools, but less if clients need the
/// files.
pub fn operators_max() -> usize {
    operators_max_of(limit())
}

/// The same for a given limit on open files.
pub fn operators_max_of(limit: u64) -> usize {
    (limit / 32).clamp(4, 32) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_limit_is_lowered_until_it_is_accepted() {
        assert_eq!(raise(256, 100_000, |_| true), 100_000);
        assert!((8_960..=10_240).contains(&raise(256, u64::MAX, |files| files <= 10_240)));
        assert_eq!(raise(256, 100_000, |_| false), 256);
    }
}
