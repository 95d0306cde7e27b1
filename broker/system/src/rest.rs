//! A busy thread sleeps for a moment before it waits for its sockets, so that several messages share its next wake-up.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// A shorter rest would cost a wake-up, and gather nothing.
const REST_MIN: Duration = Duration::from_micros(100);

thread_local! {
    /// The end of the next rest. The runtime's hook cannot hold the state of the thread, which is not `Send`.
    static UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Plans the next rest of this thread, or none. The earliest plan counts: a thread that has had no time to rest is behind.
pub fn plan(until: Option<Instant>) {
    UNTIL.set(until.map(|until| UNTIL.get().unwrap_or(until)));
}

/// How long the planned rest would last if it began now.
pub fn left() -> Option<Duration> {
    UNTIL.get().map(|until| until.saturating_duration_since(Instant::now())).filter(|time| *time >= REST_MIN)
}

/// Takes the planned rest, and returns whether there was one. It is for the runtime's `on_thread_park`.
pub fn take() -> bool {
    let time = left();
    plan(None);
    time.map(std::thread::sleep).is_some()
}
