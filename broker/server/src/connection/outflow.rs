//! Whether a client takes its output: from the outbox, from the socket, and at its host.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use carillon_proto::session::ABSENCE_MAX;

#[derive(Debug, Default)]
pub(crate) struct Outflow {
    is_blocked: Cell<bool>,
    slow_since: Cell<Option<Instant>>,
    may_be_unacknowledged: Cell<bool>,
    host_silent_since: Cell<Option<Instant>>,
}

impl Outflow {
    /// The socket accepts no more data, or a long reply pauses: the connection's task writes the rest.
    pub(crate) fn block(&self) {
        self.is_blocked.set(true);
    }

    /// Another write follows, which may block again.
    pub(crate) fn unblock(&self) {
        self.is_blocked.set(false);
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked.get()
    }

    /// Records whether the outbox is above the soft limit.
    pub(crate) fn note_outbox(&self, is_above_limit: bool, now: Instant) {
        self.slow_since.update(|since| is_above_limit.then(|| since.unwrap_or(now)));
    }

    /// Since when the outbox is above the soft limit.
    pub(crate) fn slow_since(&self) -> Option<Instant> {
        self.slow_since.get()
    }

    /// The kernel has taken data, which the client's host must acknowledge.
    pub(crate) fn note_write(&self) {
        self.may_be_unacknowledged.set(true);
    }

    /// Records what the kernel says: whether it still has data or a probe for the host, and since when the host owes an acknowledgement.
    pub(crate) fn note_host(&self, is_waiting: bool, silent_since: Option<Instant>) {
        self.may_be_unacknowledged.set(is_waiting);
        self.host_silent_since.set(silent_since);
    }

    /// Whether the shard must ask the kernel.
    pub(crate) fn may_be_unacknowledged(&self) -> bool {
        self.may_be_unacknowledged.get()
    }

    pub(crate) fn host_silent_since(&self) -> Option<Instant> {
        self.host_silent_since.get()
    }

    pub(crate) fn host_silence(&self, now: Instant) -> Duration {
        self.host_silent_since().map_or(Duration::ZERO, |since| now.duration_since(since))
    }

    /// Whether counts leave the client out. It keeps its connection and its messages.
    pub(crate) fn is_given_up(&self, now: Instant) -> bool {
        self.host_silence(now) >= ABSENCE_MAX
    }
}
