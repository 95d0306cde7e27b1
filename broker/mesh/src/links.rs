//! The current links, one for each other node.

use std::{collections::BTreeMap, sync::Mutex, time::Instant};

use carillon_system::lock::lock;
use tokio::sync::watch;

use super::quic::{Link, PeerPort};

/// Limit for the remembered lost links: more than a cluster has nodes.
const LOST_MAX: usize = 64;

/// Shared by all threads that send to other nodes.
#[derive(Debug)]
pub struct Links {
    links: watch::Sender<BTreeMap<u64, Link>>,
    /// The last lost link to each node, the latest one first.
    lost: Mutex<Vec<(u64, PeerPort, Instant)>>,
}

impl Default for Links {
    fn default() -> Self {
        Self { links: watch::Sender::new(BTreeMap::new()), lost: Mutex::default() }
    }
}

impl Links {
    /// The link to a node, if it exists.
    pub fn get(&self, node: u64) -> Option<Link> {
        self.links.borrow().get(&node).filter(|link| !link.is_closed()).cloned()
    }

    /// The nodes to which there is a link, each with its version of the peer protocol.
    pub fn versions(&self) -> BTreeMap<u64, u32> {
        let links = self.links.borrow();
        links
            .iter()
            .filter(|(_, link)| !link.is_closed())
            .map(|(node, link)| (*node, link.peer.version))
            .collect()
    }

    /// Where a node without a link had its last one, and when that was lost.
    pub fn lost(&self, node: u64) -> Option<(PeerPort, Instant)> {
        lock(&self.lost).iter().find(|(other, ..)| *other == node).map(|(_, port, at)| (port.clone(), *at))
    }

    /// Signals each new and each lost link.
    pub fn subscribe(&self) -> watch::Receiver<BTreeMap<u64, Link>> {
        self.links.subscribe()
    }

    /// All links.
    pub fn all(&self) -> Vec<Link> {
        self.links.borrow().values().filter(|link| !link.is_closed()).cloned().collect()
    }

    /// Adds a link. Of two links to the same node, one is closed.
    pub fn set(&self, link: Link) {
        self.links.send_if_modified(|links| {
            if links.get(&link.peer.node).is_some_and(|earlier| !link.replaces(earlier)) {
                link.close("a simultaneous connection is used");
                return false;
            }
            lock(&self.lost).retain(|(node, ..)| *node != link.peer.node);
            if let Some(old) = links.insert(link.peer.node, link) {
                old.close("replaced by a newer connection");
            }
            true
        });
    }

    /// Removes a link, unless it has been replaced.
    pub fn remove(&self, link: &Link) {
        self.links.send_if_modified(|links| {
            let is_there = links.get(&link.peer.node).is_some_and(|there| there.is(link));
            if is_there {
                links.remove(&link.peer.node);
                let mut lost = lock(&self.lost);
                lost.insert(0, (link.peer.node, link.port(), Instant::now()));
                lost.truncate(LOST_MAX);
            }
            is_there
        });
    }

    /// Waits until there is a link to a node.
    pub async fn wait_for(&self, node: u64) -> Link {
        let mut links = self.links.subscribe();
        loop {
            if let Some(link) = self.get(node) {
                return link;
            }
            // The sender belongs to `self`, so this cannot fail.
            let _ = links.changed().await;
        }
    }
}
