//! The counters of a sidecar.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::{CloseReason, MoveCause};

/// A number for a metric.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    /// Adds to it.
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Relaxed);
    }

    pub(crate) fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }

    /// The counter's value.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// What has happened since the start.
#[derive(Debug, Default)]
pub struct Stats {
    /// Connections of clients that have ended, by [`CloseReason`].
    pub closed: [Count; CloseReason::ALL.len()],
    /// Connections to nodes that were given up, by [`MoveCause`].
    pub moves: [Count; MoveCause::ALL.len()],
    /// Messages from nodes that were passed on.
    pub messages: Count,
    /// Commands that got an error, because nobody knows whether they have run.
    pub unknown_outcomes: Count,
    /// Addresses of `--to` that did not answer the last check.
    pub unreachable: Count,
    /// Times that a subscriber stopped getting the messages of the Redis.
    pub redis_interruptions: Count,
}
