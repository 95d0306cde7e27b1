//! Work that takes longer with more keys.

use std::{
    io,
    sync::Mutex,
    time::{Duration, Instant},
};

use carillon_keys::{Batch, NodeKeys, Proposer};
use carillon_system::lock::lock;

/// Only an entry that visits most keys takes this long, such as FLUSHDB or a much lower limit.
const LONG_ENTRY: Duration = Duration::from_millis(750);

/// A working node visits keys of this size in a second, even on a busy machine. One that takes longer does lag.
const VISITED_BYTES_PER_S: f64 = 8e6;

/// Runs it on a thread of its own: leases are extended on the caller's thread, and would expire meanwhile.
pub(crate) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Frees a value in the same way. The last copy of millions of keys takes a second.
pub(crate) fn free<T: Send + 'static>(value: Option<T>) {
    if let (Some(value), Ok(runtime)) = (value, tokio::runtime::Handle::try_current()) {
        runtime.spawn_blocking(move || drop(value));
    }
}

/// Applies a batch, on another thread if that may take long.
pub(crate) async fn apply(
    keys: &NodeKeys,
    batch: Batch,
    is_present: impl Fn(Proposer) -> bool + Send + 'static,
) -> io::Result<()> {
    // New rules sort all keys anew.
    if batch.may_take_long() || batch.rules() > keys.rules() {
        let keys = keys.clone();
        return Ok(tokio::task::spawn_blocking(move || keys.apply(&batch, is_present)).await?);
    }
    keys.apply(&batch, is_present);
    Ok(())
}

/// Tells whether a single entry holds up the log. Every node has the same work with it, so the delay says nothing about this node.
#[derive(Debug, Default)]
pub(crate) struct LongEntries(Mutex<EntryTimes>);

#[derive(Debug, Default)]
struct EntryTimes {
    /// The start of the entry that is being applied.
    began: Option<Instant>,
    /// How long the size of the keys explains.
    time_max: Duration,
    /// After a long entry, the node has until then for those that have waited behind it.
    caught_up: Option<Instant>,
}

impl LongEntries {
    pub(crate) fn begin(&self, now: Instant, key_bytes: usize) {
        let times = &mut *lock(&self.0);
        (times.began, times.time_max) =
            (Some(now), Duration::from_secs_f64(key_bytes as f64 / VISITED_BYTES_PER_S));
    }

    pub(crate) fn end(&self, now: Instant) {
        let mut times = lock(&self.0);
        if let Some(took) = times
            .began
            .take()
            .map(|began| now - began)
            .filter(|took| (LONG_ENTRY..times.time_max).contains(took))
        {
            times.caught_up = Some(now + took / 2);
        }
    }

    pub(crate) fn hold_up_the_log(&self, now: Instant) -> bool {
        let times = lock(&self.0);
        times.began.is_some_and(|began| (LONG_ENTRY..times.time_max).contains(&(now - began)))
            || times.caught_up > Some(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_entry_explains_a_lag_and_not_for_ever() {
        let (entries, start) = (LongEntries::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        entries.begin(at(0), 1 << 26);
        entries.end(at(500));
        entries.begin(at(500), 1 << 26);
        assert_eq!([1000, 2000, 20_000].map(|ms| entries.hold_up_the_log(at(ms))), [false, true, false]);
        entries.end(at(4500));
        assert_eq!([6000, 7000].map(|ms| entries.hold_up_the_log(at(ms))), [true, false]);
    }
}
