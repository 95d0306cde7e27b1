//! What all links of a sidecar share.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use carillon_proto::position::Stamp;
use carillon_system::lock::lock;
use tokio::{sync::Notify, time::Instant};

use super::SharedMemory;

/// A node that lacks a message for so long is leaving the view.
const LACKED_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(super) memory: Arc<SharedMemory>,
    /// A link has got a sign of life or a refusal, or has ended.
    pub(crate) news: Notify,
    /// Messages that nodes have answered before the sidecar left them, and that their peers may lack.
    lacked: Mutex<Vec<(Stamp, Instant)>>,
    /// How often they have changed.
    changes: AtomicU64,
}

impl Shared {
    pub(crate) fn new(memory: Arc<SharedMemory>) -> Self {
        Self { memory, news: Notify::new(), lacked: Mutex::default(), changes: AtomicU64::new(0) }
    }

    /// No message through another node may overtake this one.
    pub(super) fn note_lacked(&self, stamp: Stamp) {
        let mut lacked = lock(&self.lacked);
        lacked.retain(|(known, at)| known.origin != stamp.origin && at.elapsed() < LACKED_TIME_MAX);
        lacked.push((stamp, Instant::now()));
        self.changes.fetch_add(1, Relaxed);
    }

    /// Those messages, if they have changed since the last call with this counter.
    pub(super) fn new_lacked(&self, known: &mut u64) -> Vec<Stamp> {
        let changes = self.changes.load(Relaxed);
        if std::mem::replace(known, changes) == changes {
            return Vec::new();
        }
        let lacked = lock(&self.lacked);
        lacked.iter().filter(|(_, at)| at.elapsed() < LACKED_TIME_MAX).map(|(stamp, _)| *stamp).collect()
    }
}
