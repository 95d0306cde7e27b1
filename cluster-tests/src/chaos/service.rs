//! Healthy nodes stay in service: a healthy majority whatever the others do, and all nodes if they share one fault.

use super::Fault;
use crate::Cluster;

/// How often each node had been fenced before a step; `None` if it did not answer.
#[derive(Debug)]
pub(super) struct Service(Vec<Option<f64>>);

fn fences(cluster: &Cluster, node: usize) -> Option<f64> {
    cluster.nodes[node].metric("carillon_fences_total")
}

impl Service {
    pub(super) fn before(cluster: &Cluster) -> Self {
        Self((0..cluster.settings.size).map(|node| fences(cluster, node)).collect())
    }

    /// The nodes that must serve during these faults.
    pub(super) fn spared(&self, faults: &[Fault]) -> Vec<usize> {
        let nodes = self.0.len();
        let Some(culprits) = faults.iter().map(Fault::culprits).collect::<Option<Vec<_>>>() else {
            return Vec::new();
        };
        let healthy: Vec<usize> =
            (0..nodes).filter(|node| !culprits.iter().any(|some| some.contains(node))).collect();
        let is_promised = match faults {
            [Fault::Link(..) | Fault::OneWay(..)] => true,
            [_] => healthy.len() > nodes / 2,
            // A fault of all nodes leaves no healthy majority for another one.
            _ => healthy.len() > nodes / 2 && culprits.iter().all(|some| !some.is_empty()),
        };
        if is_promised { healthy } else { Vec::new() }
    }

    /// The violations, after the cluster has recovered from these faults.
    pub(super) fn judge(&self, cluster: &Cluster, faults: &[Fault]) -> Vec<String> {
        let fenced = self.spared(faults).into_iter().filter(|node| fences(cluster, *node) != self.0[*node]);
        fenced
            .map(|node| {
                format!("node {node} has no fault of its own, and has disconnected its clients: {faults:?}")
            })
            .collect()
    }
}
