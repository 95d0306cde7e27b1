//! Questions about the clients of other nodes.

use std::{future::Future, pin::Pin};

use bytes::Bytes;
use carillon_hub::SubscriptionKind;
use carillon_keys::StreamId;
use carillon_proto::{link::Standing, peer::StreamNames};

/// An answer that needs other nodes.
pub type FutureAnswer<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Asks the nodes of the view, and waits for each until it has answered or is gone. An error names a node without an answer.
pub trait Census: std::fmt::Debug + Send + Sync {
    /// The number of subscribers of each of these different names, on all nodes with this one.
    fn counts(&self, kind: SubscriptionKind, names: Vec<Bytes>) -> FutureAnswer<Vec<u64>>;

    /// Ends when a majority has this node's roster, and this node has all that the majority knew at the call; or when it is fenced.
    /// With `all_but`, it also waits briefly for every other member.
    fn exchange_rosters(&self, all_but: Option<Vec<u64>>) -> FutureAnswer<()>;

    /// The place of this node in the cluster. It needs no question.
    fn standing(&self) -> Standing;

    /// The nodes of the view whose process or lease has ended.
    fn gone(&self) -> FutureAnswer<Vec<u64>>;

    /// Whether all members answer, and one has served for so long that subscribers have had their time to return from an outage.
    fn is_settled(&self) -> FutureAnswer<bool>;

    /// Brings the rosters up to date. Returns the names that they lack and that match `pattern`, if it is set. The result may contain
    /// duplicates. Each node may return `bytes_max`.
    fn names(
        &self,
        kind: SubscriptionKind,
        pattern: Option<Bytes>,
        bytes_max: usize,
    ) -> FutureAnswer<Result<Vec<Bytes>, String>>;

    /// The same with digests of all patterns.
    fn patterns(&self) -> FutureAnswer<Result<Vec<u64>, String>>;

    /// Closes the clients of other nodes that match these filters of CLIENT KILL. Returns their number.
    fn kill(&self, filters: Vec<Bytes>) -> FutureAnswer<Result<u64, String>>;

    /// The last id of each of these streams at the leader; none if it does not answer.
    fn stream_ends(&self, streams: StreamNames) -> FutureAnswer<Vec<StreamId>>;

    /// The text of the script with this digest, if another node has it.
    fn script(&self, digest: String) -> FutureAnswer<Option<Bytes>>;
}
