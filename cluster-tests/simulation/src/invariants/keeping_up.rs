//! A node that serves has applied what was committed some time ago, and has it on disk, if the cluster has keys and can do without it.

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
        // Another member may have to leave first, and the last lease may not have ended.
        let bound = 2 * settings.times.eviction + settings.times.lease + SECOND;
        Self { bound, committed: VecDeque::new() }
    }

    /// Each leader measures the lag anew.
    pub(super) fn restart(&mut self) {
        self.committed.clear();
    }

    /// Called once a second.
    pub(super) fn committed(&mut self, at: Nanos, entries: Option<u64>) {
        let Some(entries) = entries else { return self.restart() };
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
