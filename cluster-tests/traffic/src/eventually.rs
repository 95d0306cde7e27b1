//! Waiting for something that another process does.

use std::time::{Duration, Instant};

/// Time between two attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Calls `found` until it returns something; `None` when it has not by the deadline.
pub fn eventually<T>(within: Duration, mut found: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + within;
    loop {
        if let Some(found) = found() {
            return Some(found);
        }
        if Instant::now() >= deadline {
            return None;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
