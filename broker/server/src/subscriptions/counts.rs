//! Counts the subscribers of a node that runs alone.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;
use carillon_hub::SubscriptionKind;

use crate::{Node, Shard};

impl Node {
    /// Whether counts leave out a subscriber of the directory, because its host is silent.
    pub(crate) fn has_given_up(&self) -> bool {
        self.total(|shard| shard.given_up.load(Relaxed)) > 0
    }

    /// The subscribers of each name.
    pub(crate) async fn count_subscribers(&self, kind: SubscriptionKind, names: &[Bytes]) -> Vec<u64> {
        let mut counts: Vec<u64> = names.iter().map(|name| self.directory.subscribers(kind, name)).collect();
        let names = Arc::<[Bytes]>::from(names);
        for answer in self.ask_shards(None, move |shard| given_up(shard, kind, &names)) {
            // Without an answer the node stops, and no client gets the result.
            for (count, given_up) in counts.iter_mut().zip(answer.await.unwrap_or_default()) {
                *count = count.saturating_sub(given_up);
            }
        }
        counts
    }
}

fn given_up(shard: &Shard, kind: SubscriptionKind, names: &[Bytes]) -> Vec<u64> {
    let (hub, mut given_up) = (shard.hub.borrow(), shard.given_up.borrow().clone());
    given_up.retain(|(seat, client)| shard.connections.of_client(*seat, *client).is_some());
    let of_name =
        |name: &Bytes| given_up.iter().filter(|(seat, _)| hub.has_name(*seat, kind, name)).count() as u64;
    names.iter().map(of_name).collect()
}
