//! A node that serves has applied what was committed some time ago, and has it on disk.

use std::collections::VecDeque;

use crate::{Nanos, SECOND, world::WorldSettings};

#[derive(Debug)]
pub(super) struct KeepingUp {
    bound: Nanos,
    /// The number of committed entries at earlier times.
    committed: VecDeque<(Nanos, u64)>,
}

impl KeepingUp {
    pub(super) fn new(settings: &WorldSettings) -> Self {
        // A new leader first has to see how far the log was, and the last lease may not have ended.
        let bound = 2 * settings.times.eviction + settings.times.lease + SECOND;
        Self { bound, committed: VecDeque::new() }
    }

    /// Called once a second.
    pub(super) fn committed(&mut self, at: Nanos, entries: u64) {
        self.committed.push_back((at, entries));
        while self.committed.get(1).is_some_and(|(then, _)| at - then >= self.bound) {
            self.committed.pop_front();
        }
    }

    /// A node that serves has so many entries.
    pub(super) fn serves(&self, at: Nanos, node: u64, entries: u64) -> Result<(), String> {
        let expected = self.committed.front().filter(|(then, _)| at - then >= self.bound);
        match expected {
            Some((then, expected)) if entries < *expected => Err(format!(
                "node {node} serves with {entries} entries, although {expected} were committed {} s ago",
                (at - then) / SECOND
            )),
            _ => Ok(()),
        }
    }
}
