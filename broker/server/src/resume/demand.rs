//! Whether clients may want to resume at this node. Otherwise it drops recent messages early.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use carillon_system::clock;

use crate::Node;

/// A connection counts for this long after its end, so that several requests for a lease report even a short one.
const AFTER_END_NS: u64 = 3_000_000_000;

/// What a node knows besides its present connections.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// Until when an ended connection counts.
    until_ns: AtomicU64,
    /// The leader has reported such clients since the data plane last looked.
    is_reported: AtomicBool,
}

impl Demand {
    /// A connection no longer gets message numbers.
    pub(super) fn note_end(&self) {
        self.until_ns.store(clock::now_ns() + AFTER_END_NS, Relaxed);
    }
}

impl Node {
    /// Whether a client of this node gets message numbers, or just did.
    pub fn has_resuming_clients(&self) -> bool {
        self.numbered.load(Relaxed) != 0 || clock::now_ns() < self.demand.until_ns.load(Relaxed)
    }

    /// Some node of the cluster has such clients.
    pub fn expect_resuming_clients(&self) {
        self.demand.is_reported.store(true, Relaxed);
    }

    /// Whether this node has such clients, or has heard of some since the last call.
    pub(crate) fn take_demand(&self) -> bool {
        self.demand.is_reported.swap(false, Relaxed) || self.has_resuming_clients()
    }
}
