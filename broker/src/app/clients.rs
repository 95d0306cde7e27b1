//! Connects the client plane with the membership.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use carillon_cluster::{ClientPort, LocalNode, Subscriptions};
use carillon_hub::{ChannelKind, Rosters, SubscriptionKind};
use carillon_keys::NodeKeys;
use carillon_proto::{
    peer::{TracePage, TraceRequest},
    pipe::{ClientEnd, Form},
    session::MOVE_TIME_MAX,
};
use carillon_server::{FutureAnswer, Node};
use carillon_status::Trouble;
use carillon_system::{Tasks, lock::lock};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{cluster_users::ClusterUsers, recorder::Recorder};

/// The node's clients, for its membership.
#[derive(Debug)]
pub(super) struct NodeClients {
    pub(super) node: Arc<Node>,
    /// The cluster's users, unless an ACL file contains them.
    pub(super) users: Option<Arc<ClusterUsers>>,
    /// The data for the console.
    pub(super) recorder: Arc<Recorder>,
    /// Whether the client port is open.
    pub(super) is_open: watch::Sender<bool>,
}

impl ClientPort for NodeClients {
    fn lease_until(&self) -> u64 {
        self.node.gate.until_ns()
    }

    fn has_lease(&self) -> bool {
        self.node.gate.is_open()
    }

    fn prolong(&self, until_ns: u64) {
        self.node.gate.prolong(until_ns);
    }

    fn set_cluster_id(&self, id: &str) {
        id.clone_into(&mut lock(&self.node.cluster_id));
    }

    fn open(&self) {
        if let Some(users) = &self.users {
            users.follow();
        }
        self.node.keys.serve(self.node.gate.fences());
        self.node.gate.admit();
        self.is_open.send_replace(true);
    }

    fn fence(&self) {
        self.is_open.send_replace(false);
        self.node.fence();
    }

    fn count(&self) -> usize {
        self.node.clients()
    }

    fn messages(&self) -> u64 {
        self.node.total(|stats| stats.published.get() + stats.delivered.get())
    }

    fn limit_publishers(&self, bytes_max: usize) {
        self.node.publisher_bytes_max.store(bytes_max, std::sync::atomic::Ordering::Relaxed);
    }

    fn has_resuming_clients(&self) -> bool {
        self.node.has_resuming_clients()
    }

    fn expect_resuming_clients(&self) {
        self.node.expect_resuming_clients();
    }

    fn connect(&self) -> Option<ClientEnd> {
        self.node.connect(Form::Bytes).ok()
    }
}

impl Subscriptions for NodeClients {
    fn rosters(&self) -> &Mutex<Rosters> {
        &self.node.rosters
    }

    fn is_settled(&self) -> bool {
        self.node.gate.admits() && self.node.gate.admitting_time() >= MOVE_TIME_MAX
    }

    fn names(&self, kind: SubscriptionKind, part: usize) -> Option<Vec<Box<[u8]>>> {
        self.node.directory.part(kind, part)
    }

    fn listeners(&self, kind: SubscriptionKind, channel: Bytes) -> FutureAnswer<Value> {
        let node = Arc::clone(&self.node);
        let kind = match kind {
            SubscriptionKind::ShardChannel => ChannelKind::Shard,
            SubscriptionKind::Channel | SubscriptionKind::Pattern => ChannelKind::Channel,
        };
        Box::pin(async move { json!(node.subscribers(kind, &channel).await) })
    }
}

impl LocalNode for NodeClients {
    fn tasks(&self) -> &Tasks {
        &self.node.tasks
    }

    fn keys(&self) -> &NodeKeys {
        &self.node.keys
    }

    fn troubles(&self) -> Vec<Trouble> {
        self.node.troubles()
    }

    fn script(&self, digest: &str) -> Option<Bytes> {
        self.node.script(digest)
    }

    fn trace(&self, request: TraceRequest) -> FutureAnswer<Option<TracePage>> {
        self.node.trace(request)
    }

    fn wait_for_users(&self, revision: u64) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Some(users) = &self.users else { return true };
            users.wait_until_installed(revision).await
        })
    }

    fn kill(&self, filters: &[Bytes]) -> FutureAnswer<u64> {
        Box::pin(self.node.kill_clients(filters))
    }

    fn overview(&self) -> FutureAnswer<Value> {
        let recorder = Arc::clone(&self.recorder);
        Box::pin(async move { recorder.overview().await })
    }
}
