//! Admits large requests before they take memory.
//!
//! While the requests of a shard's clients fill their share of the memory budget, only one connection of each queue may enlarge its buffer.
//! It keeps its turn until the memory is free again: its message is sent, or its change of keys has a reply. The others wait in order, and
//! TCP holds back their senders. Publishes have queues of their own, so that they never wait for a disk. So do shorter requests, which
//! would otherwise wait for each slow upload of a long one.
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

/// Longer requests have queues of their own.
const SHORT_BYTES_MAX: usize = 1024 * 1024;

/// A connection keeps its turn while it fills its buffer at this rate: 10 MB/s.
const BYTES_IN_MS: usize = 10_000;

/// Additional time for each enlargement, in which a sender can resume.
const RESUME_TIME: Duration = Duration::from_millis(20);

/// The queues of a shard: by whether a request publishes, and whether it is long.
#[derive(Debug)]
pub(crate) struct LargeRequests([[Semaphore; 2]; 2]);

impl Default for LargeRequests {
    fn default() -> Self {
        Self([(); 2].map(|()| [(); 2].map(|()| Semaphore::new(1))))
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

    /// The part of the budget that must stay free for this shard's requests: their size once more, up to the share. Running a request
    /// copies it, and the allocator keeps its buffer for a moment.
    pub(crate) fn room_for_requests(&self) -> u64 {
        let budget = self.node.settings.live.limits.clients_bytes.get();
        (self.memory_account.bytes() as u64).min(budget / SHARE as u64)
    }
}

impl LargeRequests {
    /// Waits until all connections that have asked earlier are done. Calls `before_waiting` if there are any.
    pub(crate) async fn admit(
        &self,
        is_for_publish: bool,
        bytes: usize,
        before_waiting: impl FnOnce(),
    ) -> Admission<'_> {
        let queue = &self.0[usize::from(is_for_publish)][usize::from(bytes > SHORT_BYTES_MAX)];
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

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// A message of 200 kB waited for seconds behind slow uploads of several megabytes.
    #[test]
    fn a_request_waits_only_for_others_of_its_kind() {
        let queues = LargeRequests::default();
        let admit = |is_for_publish, bytes| queues.admit(is_for_publish, bytes, || ()).now_or_never();
        let long = admit(true, 6_000_000);
        assert!(admit(true, 2_000_000).is_none());
        assert!(admit(true, 200_000).is_some() && admit(false, 6_000_000).is_some());
        drop(long);
        assert!(admit(true, 2_000_000).is_some());
    }
}
