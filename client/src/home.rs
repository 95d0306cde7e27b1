//! Finds the *home*: the node at which all clients meet, so that their subscribers see one order.
//!
//! A node cannot name the home's address, because there may be only a load balancer. The client therefore connects until it is there.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::{
    dialer::{Dialer, Failed},
    handshake::Opened,
};

/// The connections of one search, for each node behind a load balancer. One that chooses among three at random hides the home in 1 of 130
/// searches.
const CONNECTIONS_PER_NODE: usize = 4;

/// A search takes at most this long, besides the time of three connections. That is enough to pass one dead host.
const SEARCH_TIME: Duration = Duration::from_millis(400);

/// A slower connection has waited for something else than distance, such as a silent DNS server.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(1);

/// A node's reply to CARILLON HOME.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// 0 for the home, 1 for its successor, and so on.
    pub(crate) rank: i64,
    /// The number of nodes in its view.
    pub(crate) nodes: usize,
    /// Names the node until the next election.
    pub(crate) name: Vec<u8>,
}

/// A node's rank for a client that avoids some nodes; `None` for a server without one.
pub(crate) fn rank_of(opened: &Opened, avoided: &[Place]) -> Option<i64> {
    let Place { rank, name, .. } = opened.place.as_ref()?;
    Some(if avoided.iter().any(|other| other.name == *name) { i64::MAX } else { *rank })
}

/// Connects to the home. Otherwise, takes the node that is next in line, because it probably becomes the home.
pub(crate) async fn open(dialer: &Dialer, avoided: &[Place]) -> Result<Opened, Failed> {
    let began = Instant::now();
    let mut best = dialer.open(true).await?;
    let Some(mut best_rank) = rank_of(&best, avoided) else { return Ok(best) };
    let (nodes, servers) = (best.place.as_ref().map_or(1, |place| place.nodes), dialer.count());
    let connections = if servers < nodes { nodes.saturating_mul(CONNECTIONS_PER_NODE) } else { servers };
    let mut last = best.endpoint.clone();
    let search = async {
        for _ in 1..connections {
            if best_rank == 0 {
                return;
            }
            dialer.failed(&last.to_string());
            // A load balancer can lead to a node that has just ended.
            let Ok(next) = dialer.open(true).await else { continue };
            last = next.endpoint.clone();
            if let Some(rank) = rank_of(&next, avoided).filter(|rank| *rank < best_rank) {
                (best, best_rank) = (next, rank);
            }
        }
    };
    let _ = timeout(SEARCH_TIME + began.elapsed().min(CONNECTION_TIME_MAX) * 2, search).await;
    Ok(best)
}
