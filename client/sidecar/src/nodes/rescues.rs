//! Keeps the sidecar's clients at a rescued cluster, even if the one from before the rescue still serves because the two cannot reach
//! each other.

use std::sync::Mutex;

use carillon_proto::cluster_id::replaces;
use carillon_system::lock::lock;

#[derive(Debug, Default)]
pub(super) struct Rescues {
    /// The id of the last cluster that was admitted.
    latest: Mutex<String>,
}

impl Rescues {
    /// Fails if the sidecar has met a cluster that replaces this one. Returns whether this one replaces the last.
    pub(super) fn admit(&self, cluster: &str) -> Result<bool, String> {
        let mut latest = lock(&self.latest);
        if replaces(&latest, cluster) {
            return Err(format!(
                "'carillon rescue' has replaced its cluster by {latest}; start the nodes of that cluster, or restart this sidecar if you have given it up"
            ));
        }
        let is_rescue = replaces(cluster, &latest);
        if is_rescue {
            tracing::warn!(cluster, "a rescued cluster answers; all clients move there");
        }
        cluster.clone_into(&mut latest);
        Ok(is_rescue)
    }
}
