//! One clock for the regular checks of a thread, so that they share their wake-ups.
//!
//! tokio also wakes a thread twice for most timers: first at the last multiple of 64 ms since the start of its runtime. The ticks are on
//! such multiples.

use std::{cell::Cell, time::Duration};

use tokio::time::{Instant, Interval, MissedTickBehavior};

/// About a quarter of a second.
pub const QUARTER: Duration = Duration::from_millis(256);

/// About a second.
pub const SECOND: Duration = Duration::from_millis(1024);

thread_local! {
    static START: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Starts the clock of this thread. Call it directly before its runtime is built.
pub fn start() {
    START.set(Some(Instant::now()));
}

/// Ticks at the multiples of this time. The first tick is the next one, and missed ones are skipped.
pub fn every(period: Duration) -> Interval {
    let now = Instant::now();
    let passed = START.get().map_or(0, |start| (now - start).as_nanos() % period.as_nanos());
    let mut ticks = tokio::time::interval_at(now + period - Duration::from_nanos(passed as u64), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn checks_that_begin_at_different_times_tick_together() {
        start();
        let (began, period) = (START.get().unwrap(), Duration::from_millis(8));
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(3)).await;
            assert_eq!((every(period).tick().await - began).as_nanos() % period.as_nanos(), 0);
        }
    }
}
