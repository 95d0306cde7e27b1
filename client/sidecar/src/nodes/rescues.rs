//! Keeps the sidecar's clients at a rescued cluster, even if the one from before the rescue still serves because the two cannot reach
//! each other.

use std::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use carillon_proto::cluster_id::replaces;
use carillon_system::lock::lock;

#[derive(Debug, Default)]
pub(super) struct Rescues {
    /// The id of the last cluster that was admitted.
    latest: Mutex<String>,
    count: AtomicU64,
}

impl Rescues {
    /// Fails if the sidecar has met a cluster that replaces this one.
    pub(super) fn admit(&self, cluster: &str) -> Result<(), String> {
        let mut latest = lock(&self.latest);
        if replaces(&latest, cluster) {
            return Err(format!(
                "'carillon rescue' has replaced its cluster by {latest}; start the nodes of that cluster, or restart this sidecar if you have given it up"
            ));
        }
        if replaces(cluster, &latest) {
            tracing::warn!(cluster, "a rescued cluster answers; all clients move there");
            self.count.fetch_add(1, Relaxed);
        }
        cluster.clone_into(&mut latest);
        Ok(())
    }

    /// A connection from before the last rescue must end.
    pub(super) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }
}
