//! Tells the cluster that a subscriber has ended. Otherwise counts would include it as absent, and `fetchSockets` would wait for it.

use std::sync::Arc;

use carillon_proto::session::ABSENCE_MAX;
use carillon_session::{NodeLink as _, SILENCE, Session};
use tokio::time::timeout;

use crate::{nodes::Nodes, pod::Pod, uplink::Lane};

/// Sends QUIT in the background: on the subscriber's own lane if that works, and otherwise to any node.
pub(crate) fn send(session: &mut Session, own: Option<Lane>, nodes: &Arc<Nodes>, pod: &Pod) {
    let (requests, nodes, pod) = (session.farewell(), Arc::clone(nodes), pod.number);
    tokio::spawn(timeout(ABSENCE_MAX, async move {
        let mut is_told = match own.filter(|lane| lane.output.is_empty() && lane.is_open()) {
            Some(lane) => tell(lane, &requests[requests.len() - 1..]).await,
            None => false,
        };
        let mut failures = 0;
        while !is_told {
            if let Ok((_, lane)) = nodes.lane(pod, failures, 0).await {
                is_told = tell(lane, &requests).await;
            }
            failures += 1;
        }
    }));
}

/// Returns whether the node has answered all requests.
async fn tell(lane: Lane, requests: &[Vec<u8>]) -> bool {
    matches!(timeout(SILENCE, lane.ask_and_close(requests)).await, Ok(Some(_)))
}
