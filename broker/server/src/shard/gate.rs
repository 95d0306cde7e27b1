//! The lease: whether the node may serve its clients now.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use carillon_system::clock;

/// The lease of a single node never ends.
const FOREVER: u64 = u64::MAX;

/// The node's lease, for all shards. They check it directly before each write, not with a timer: a process
/// that was paused notices the expired lease before it sends anything.
#[derive(Debug)]
pub struct Gate {
    /// The end, on the clock of [`clock::now_ns`].
    until_ns: AtomicU64,
    /// How often the node was fenced. A shard that has seen fewer must first close its connections.
    fences: AtomicU64,
    /// Whether the node accepts new connections.
    admits: AtomicBool,
    /// When it last began to do so.
    admits_since_ns: AtomicU64,
    /// When it was last fenced.
    fenced_ns: AtomicU64,
}

impl Gate {
    /// For a single node.
    pub fn of_single_node() -> Self {
        Self {
            until_ns: AtomicU64::new(FOREVER),
            fences: AtomicU64::new(0),
            admits: AtomicBool::new(true),
            admits_since_ns: AtomicU64::new(0),
            fenced_ns: AtomicU64::new(0),
        }
    }

    /// For a member of a cluster, which must enter the view first.
    pub fn of_member() -> Self {
        Self {
            until_ns: AtomicU64::new(0),
            fences: AtomicU64::new(0),
            admits: AtomicBool::new(false),
            admits_since_ns: AtomicU64::new(0),
            fenced_ns: AtomicU64::new(0),
        }
    }

    /// Whether the node may deliver, acknowledge and answer now.
    pub fn is_open(&self) -> bool {
        let until = self.until_ns.load(Ordering::SeqCst);
        until == FOREVER || clock::now_ns() < until
    }

    /// The end of the lease.
    pub fn until_ns(&self) -> u64 {
        self.until_ns.load(Ordering::SeqCst)
    }

    /// How often the node was fenced.
    pub fn fences(&self) -> u64 {
        self.fences.load(Ordering::SeqCst)
    }

    /// Whether the node accepts new connections.
    pub fn admits(&self) -> bool {
        self.admits.load(Ordering::SeqCst) && self.is_open()
    }

    /// How long the node has accepted connections.
    pub fn admitting_time(&self) -> Duration {
        Duration::from_nanos(clock::now_ns().saturating_sub(self.admits_since_ns.load(Ordering::SeqCst)))
    }

    /// Whether the node was fenced less than this time ago.
    pub(crate) fn was_fenced_within(&self, time: Duration) -> bool {
        let passed = clock::now_ns().saturating_sub(self.fenced_ns.load(Ordering::SeqCst));
        self.fences() > 0 && Duration::from_nanos(passed) < time
    }

    /// Extends the lease.
    pub fn prolong(&self, until_ns: u64) {
        self.until_ns.fetch_max(until_ns, Ordering::SeqCst);
    }

    /// Starts to accept connections.
    pub fn admit(&self) {
        self.admits_since_ns.store(clock::now_ns(), Ordering::SeqCst);
        self.admits.store(true, Ordering::SeqCst);
    }

    /// Ends the lease. All existing connections must close.
    pub fn close(&self) {
        self.admits.store(false, Ordering::SeqCst);
        self.fenced_ns.store(clock::now_ns(), Ordering::SeqCst);
        // The end comes first: a shard that still sees the old number of fences must find the lease expired.
        self.until_ns.store(0, Ordering::SeqCst);
        self.fences.fetch_add(1, Ordering::SeqCst);
    }
}
