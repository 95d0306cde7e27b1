//! Tells the cluster that a subscriber has ended. Otherwise counts would include it as absent, and `fetchSockets` would wait for it.

use std::sync::Arc;

use carillon_client::relay::{Link, NodeSocket};
use carillon_proto::session::ABSENCE_MAX;
use carillon_session::{SILENCE, Session};
use tokio::time::timeout;

use crate::{nodes::Nodes, pod::Pod};

/// Sends QUIT in the background: on the subscriber's own connection if that works, and otherwise to any node.
pub(crate) fn send(session: &mut Session, own: Option<Link>, nodes: &Arc<Nodes>, pod: &Pod) {
    let (requests, nodes, dials) = (session.farewell(), Arc::clone(nodes), Arc::clone(&pod.dials));
    tokio::spawn(timeout(ABSENCE_MAX, async move {
        let mut is_told = match own.filter(|link| link.output.is_empty() && link.is_open()) {
            Some(link) => tell(link, &requests[requests.len() - 1..]).await,
            None => false,
        };
        let mut failures = 0;
        while !is_told {
            if let Ok(greeted) = nodes.dial(failures, Some(Arc::clone(&dials))).await {
                let NodeSocket { link, .. } = greeted.link;
                is_told = tell(link, &requests).await;
            }
            failures += 1;
        }
    }));
}

/// Returns whether the node has answered all requests.
async fn tell(mut link: Link, requests: &[Vec<u8>]) -> bool {
    requests.iter().for_each(|request| link.output.push(request));
    let answered = async {
        for _ in requests {
            link.next_reply().await.ok()?;
        }
        Some(())
    };
    let is_told = timeout(SILENCE, answered).await == Ok(Some(()));
    if is_told {
        link.close().await;
    }
    is_told
}
