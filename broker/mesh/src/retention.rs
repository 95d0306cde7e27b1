//! The age limit of messages.

use crate::Nanos;

/// The progress of a ring at the last two ticks.
#[derive(Debug)]
pub(crate) struct Age {
    marks: [u64; 2],
    marked: Nanos,
    time: Nanos,
}

impl Age {
    /// For a ring whose next message has this number.
    pub(crate) fn new(next: u64, time: Nanos) -> Self {
        Self { marks: [next; 2], marked: 0, time }
    }

    /// Call it regularly with the number of the ring's next message. Returns a number before which all
    /// messages are at least twice as old as `time`. Later ones are at most three times as old.
    pub(crate) fn tick(&mut self, now: Nanos, next: u64) -> Option<u64> {
        if now.saturating_sub(self.marked) < self.time {
            return None;
        }
        let old = self.marks[0];
        self.marks = [self.marks[1], next];
        self.marked = now;
        Some(old)
    }
}

/// Limits for messages that are stored only for resuming clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecentBounds {
    /// Bytes of all origins together. Messages that a node may lack do not count.
    pub bytes_max: usize,
    /// Messages stay at least this long, if the cluster has such clients. They are dropped when they are two to three times as old.
    pub time: Nanos,
}
