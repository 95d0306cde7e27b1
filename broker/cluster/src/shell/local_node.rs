//! What the membership needs from the rest of its node.

use std::{fmt::Debug, sync::Mutex};

use bytes::Bytes;
use carillon_hub::{Rosters, SubscriptionKind};
use carillon_keys::NodeKeys;
use carillon_proto::{
    peer::{TracePage, TraceRequest},
    pipe::ClientEnd,
};
use carillon_status::Trouble;
use carillon_system::Tasks;
use futures_util::future::BoxFuture;
use serde_json::Value;

/// Admits clients while the node has a lease.
pub trait ClientPort {
    /// The end of the lease, on the clock of leases.
    fn lease_until(&self) -> u64;
    /// Whether the lease has not ended.
    fn has_lease(&self) -> bool;
    /// Extends the lease.
    fn prolong(&self, until_ns: u64);
    /// Sets the id of the cluster, for which clients can ask.
    fn set_cluster_id(&self, id: &str);
    /// Starts to accept clients.
    fn open(&self);
    /// Ends the lease, disconnects every client, and accepts no more.
    fn fence(&self);
    /// Number of clients.
    fn count(&self) -> usize;
    /// Number of messages that clients have published or received so far.
    fn messages(&self) -> u64;
    /// Limits the size of the messages that one connection has on their way to the other nodes.
    fn limit_publishers(&self, bytes_max: usize);
    /// Whether clients get message numbers, with which they may resume at another node.
    fn has_resuming_clients(&self) -> bool;
    /// Some node has such clients.
    fn expect_resuming_clients(&self);
    /// Connects a client from the process of another node; `None` if this node does not accept it.
    fn connect(&self) -> Option<ClientEnd>;
}

/// What a census of another node can ask.
pub trait Subscriptions: Debug + Send + Sync {
    /// The subscribers of all nodes, as far as this one knows them.
    fn rosters(&self) -> &Mutex<Rosters>;
    /// Whether the node has served for so long that subscribers have had their time to return from an outage.
    fn is_settled(&self) -> bool;
    /// A part of the names with subscribers on this node; `None` after the last part.
    fn names(&self, kind: SubscriptionKind, part: usize) -> Option<Vec<Box<[u8]>>>;
    /// The clients of this node that get messages of a channel, as JSON.
    fn listeners(&self, kind: SubscriptionKind, channel: Bytes) -> BoxFuture<'static, Value>;
}

/// The client plane of this node.
pub trait LocalNode: ClientPort + Subscriptions + 'static {
    /// The keys of this node, which Raft's log changes.
    fn keys(&self) -> &NodeKeys;
    /// What is wrong with the keys, and what limits have cost lately.
    fn troubles(&self) -> Vec<Trouble>;
    /// The tasks of this node.
    fn tasks(&self) -> &Tasks;
    /// The text of a script that this node has.
    fn script(&self, digest: &str) -> Option<Bytes>;
    /// The next records of a shard; `None` if it does not run.
    fn trace(&self, request: TraceRequest) -> BoxFuture<'static, Option<TracePage>>;
    /// Ends when all connections have this revision of the users. Returns false if that takes too long.
    fn wait_for_users(&self, revision: u64) -> BoxFuture<'_, bool>;
    /// Closes the clients that match these filters of CLIENT KILL. Returns their number.
    fn kill(&self, filters: &[Bytes]) -> BoxFuture<'static, u64>;
    /// The console's data about this node, as JSON.
    fn overview(&self) -> BoxFuture<'static, Value>;
}
