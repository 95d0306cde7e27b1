//! Waits until every node has a message, so that the next one of its publisher does not overtake it on another way.

use std::time::Duration;

use carillon_proto::{
    peer::{reply, request},
    position::Stamp,
};
use futures_util::future::join_all;

use super::{FirstShard, Plane};

/// Timeout for an answer. The peer may have left the view meanwhile.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);

/// The pause between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(50);

impl<S: FirstShard> Plane<S> {
    /// Ends when each node of the view has delivered this message, or never will. The nodes that are `gone` have no subscribers.
    pub async fn wait_until_everywhere(&self, stamp: Stamp, gone: &[u64]) {
        while !self.is_everywhere(stamp, gone).await {
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn is_everywhere(&self, stamp: Stamp, gone: &[u64]) -> bool {
        let query = self.state.borrow().exchange.query_for(stamp);
        let has_it = |awaited| awaited == 0 || awaited > stamp.number;
        let (own, peers): (_, Vec<_>) = {
            let exchange = &self.state.borrow().exchange;
            let peers = exchange
                .received()
                .map(|((peer, _), _)| peer)
                .filter(|peer| *peer != stamp.origin.node && !gone.contains(peer));
            (exchange.answer_query(&query).awaited, peers.collect())
        };
        let ask = async |peer| {
            let Some(link) = self.links.get(peer) else { return false };
            let answer = link.call(request::Kind::CompletionQuery(query.clone()), ANSWER_TIME_MAX).await;
            matches!(answer, Ok(reply::Kind::CompletionQuery(held)) if has_it(held.awaited))
        };
        has_it(own) && !join_all(peers.into_iter().map(ask)).await.contains(&false)
    }
}
