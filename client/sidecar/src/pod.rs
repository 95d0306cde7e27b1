//! What the clients at one IP address share. Each pod has its own queues, so that it cannot delay its neighbours.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use ahash::HashSet;
use tokio::sync::Mutex;

use crate::{bookmarks::Bookmarks, succession::BookmarkId};

/// The number of the next pod. 0 is that of the sidecar's own lanes.
static NEXT_NUMBER: AtomicU32 = AtomicU32::new(1);

/// After this many turns of its clients, a pod lets all other pods go first.
const ROUND_TURNS: u32 = 16;

#[derive(Debug)]
pub(crate) struct Pod {
    /// `None` for a Unix socket.
    pub(crate) ip: Option<IpAddr>,
    pub(crate) bookmarks: Arc<Bookmarks>,
    /// The ids of those that have come from the nodes. It is held while a client fetches them.
    pub(crate) collected: Mutex<HashSet<BookmarkId>>,
    /// The lanes with one number share their part of a link.
    pub(crate) number: u32,
    turns_left: AtomicU32,
    /// The clients that wait for a turn, in their order.
    line: Mutex<()>,
}

impl Pod {
    pub(crate) fn new(ip: Option<IpAddr>) -> Self {
        Self {
            ip,
            bookmarks: Arc::default(),
            collected: Mutex::default(),
            number: NEXT_NUMBER.fetch_add(1, Relaxed),
            turns_left: AtomicU32::new(ROUND_TURNS),
            line: Mutex::default(),
        }
    }

    /// Takes a turn, if that needs no wait.
    pub(crate) fn try_turn(&self) -> bool {
        self.line.try_lock().is_ok() && self.take_turn()
    }

    /// Waits for a turn. Only the first client in the line is runnable, so the runtime treats a busy pod like one client.
    pub(crate) async fn turn(&self) {
        let _first = self.line.lock().await;
        if !self.take_turn() {
            // The runtime looks at all sockets before it continues here.
            tokio::task::yield_now().await;
            self.turns_left.store(ROUND_TURNS - 1, Relaxed);
        }
    }

    fn take_turn(&self) -> bool {
        self.turns_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_neighbour_does_not_wait_for_all_clients_of_a_busy_pod() {
        let (busy, turns) = (Arc::new(Pod::new(None)), Arc::new(AtomicU32::new(0)));
        let client = |pod: Arc<Pod>| {
            let turns = Arc::clone(&turns);
            tokio::spawn(async move {
                if !pod.try_turn() {
                    pod.turn().await;
                }
                turns.fetch_add(1, Relaxed)
            })
        };
        let flood: Vec<_> = (0..1000).map(|_| client(Arc::clone(&busy))).collect();
        let before = client(Arc::new(Pod::new(None))).await.unwrap();
        assert!(before < 300, "{before} turns came first");
        for client in flood {
            client.await.unwrap();
        }
    }
}
