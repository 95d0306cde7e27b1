//! Admits large requests before they take memory.
//!
//! While the requests of a shard's clients fill their share of the memory budget, only one connection at a time may enlarge its buffer.
//! It keeps its turn until the memory is free again: its message is sent, or its change of keys has a reply. The others wait in order, and
//! TCP holds back their senders. Publishes have a queue of their own, so that they never wait for a disk.
//!
//! A slow sender loses its turn, and keeps its buffer. Many of them can therefore still exceed the budget, which then disconnects some.

use std::time::Duration;

use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

use crate::Shard;

/// Requests may fill this part of the budget. A buffer at most doubles at once, so most of the budget stays for output.
const SHARE: usize = 8;

/// A connection keeps its turn while it fills its buffer at this rate: 10 MB/s.
const BYTES_IN_MS: usize = 10_000;

/// Additional time for each enlargement, in which a sender can resume.
const RESUME_TIME: Duration = Duration::from_millis(20);

/// The queues of a shard.
#[derive(Debug)]
pub(crate) struct LargeRequests {
    publishes: Semaphore,
    others: Semaphore,
}

impl Default for LargeRequests {
    fn default() -> Self {
        Self { publishes: Semaphore::new(1), others: Semaphore::new(1) }
    }
}

/// The right to enlarge a buffer beyond the share. Dropping it lets the next connection continue.
#[derive(Debug)]
pub(crate) struct Admission<'a> {
    _permit: Option<SemaphorePermit<'a>>,
    /// The holder must drop it if it still waits for input at this time.
    pub(crate) until: Instant,
    pub(crate) is_for_publish: bool,
    pub(crate) has_run: bool,
}

impl Admission<'_> {
    /// The buffer has got this much room.
    pub(crate) fn extend(&mut self, bytes: usize) {
        self.until = Instant::now() + RESUME_TIME + Duration::from_millis((bytes / BYTES_IN_MS) as u64);
    }
}

impl Shard {
    /// Whether a buffer for a request may only grow with an [`Admission`].
    pub(crate) fn are_requests_at_their_share(&self) -> bool {
        let settings = &self.node.settings;
        settings
            .live
            .limits
            .clients_bytes
            .is_exceeded_by(self.memory_account.bytes() * SHARE * settings.shards)
    }

    /// Waits until all connections that have asked earlier are done. Calls `before_waiting` if there are any.
    pub(crate) async fn admit_large_request(
        &self,
        is_for_publish: bool,
        before_waiting: impl FnOnce(),
    ) -> Admission<'_> {
        let queue = if is_for_publish { &self.large_requests.publishes } else { &self.large_requests.others };
        if queue.available_permits() == 0 {
            before_waiting();
        }
        Admission {
            _permit: queue.acquire().await.ok(),
            until: Instant::now(),
            is_for_publish,
            has_run: false,
        }
    }
}
