//! The users of a cluster. They are part of Raft's state, and the same on every node.

use std::{
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use carillon_acl::{Change, Changed, UserTable};
use carillon_cluster::{ClusterNode, Unconfirmed};
use carillon_keys::{KeysCopy, NodeKeys};
use carillon_raft::{ClusterState, store::StateWatch};
use carillon_server::{FutureAnswer, Node, StoreError, UserStore};
use carillon_system::lock::lock;
use tokio::{sync::watch, task::JoinHandle};

use super::configured_users::ConfiguredUsers;

/// How long this node may take to apply a committed change.
const NOTICED_TIME_MAX: Duration = Duration::from_secs(4);

/// Applies the cluster's users to this node's connections.
#[derive(Debug)]
pub(super) struct ClusterUsers {
    cluster: Mutex<Option<Arc<ClusterNode>>>,
    configured: Mutex<ConfiguredUsers>,
    /// The revision of the users that all connections of this node have applied.
    installed: watch::Sender<u64>,
    follower: Mutex<Option<JoinHandle<()>>>,
    /// The node owns this value.
    node: Weak<Node>,
}

impl ClusterUsers {
    pub(super) fn new(node: &Arc<Node>, configured: ConfiguredUsers) -> Arc<Self> {
        Arc::new(Self {
            cluster: Mutex::default(),
            configured: Mutex::new(configured),
            installed: watch::Sender::new(0),
            follower: Mutex::default(),
            node: Arc::downgrade(node),
        })
    }

    /// Sets the current membership, or none.
    pub(super) fn set(&self, cluster: Option<Arc<ClusterNode>>) {
        *lock(&self.cluster) = cluster;
        if let Some(follower) = lock(&self.follower).take() {
            follower.abort();
        }
    }

    /// Applies the users of the replicated state to the node, now and after each change. Call it before
    /// clients can connect: the state then contains every change that was acknowledged before the node
    /// entered the view.
    pub(super) fn follow(self: &Arc<Self>) {
        let Some(mut state) = lock(&self.cluster).as_ref().and_then(|cluster| cluster.follow_state()) else {
            return;
        };
        let now = Arc::clone(&state.borrow_and_update());
        // The shards' queues apply this before any later connection.
        drop(self.install(&state));
        self.installed.send_replace(revision(&now));
        let (this, Some(node)) = (Arc::clone(self), self.node.upgrade()) else { return };
        let follower = node.tasks.spawn("users", async move {
            let mut revision = revision(&now);
            while state.changed().await.is_ok() {
                let now = Arc::clone(&state.borrow_and_update());
                if self::revision(&now) != revision {
                    revision = self::revision(&now);
                    this.install(&state).await;
                    this.installed.send_replace(revision);
                }
            }
        });
        if let Some(before) = lock(&self.follower).replace(follower) {
            before.abort();
        }
    }

    fn install(&self, state: &StateWatch) -> impl Future<Output = ()> + Send + use<> {
        // Two threads call this. With the lock, the later one installs the newer users.
        let configured = lock(&self.configured);
        let users = configured.with(&state.borrow().users.clone().unwrap_or_default());
        let installing = self.node.upgrade().map(|node| node.install_users(users));
        drop(configured);
        async move {
            if let Some(installing) = installing {
                installing.await;
            }
        }
    }

    pub(super) fn configured(&self) -> ConfiguredUsers {
        lock(&self.configured).clone()
    }

    /// Sets the users of the settings.
    pub(super) async fn set_configured(&self, configured: ConfiguredUsers) {
        *lock(&self.configured) = configured;
        let state = lock(&self.cluster).as_ref().and_then(|cluster| cluster.follow_state());
        // Without a cluster there are no clients, and the next one starts with this value.
        if let Some(state) = state {
            self.install(&state).await;
        }
    }

    /// The keys and the users at the same entry of the log. If that entry is a restore, the users may not have followed it yet.
    pub(super) fn with_keys(&self, keys: &NodeKeys) -> (KeysCopy, UserTable) {
        let state = lock(&self.cluster).as_ref().and_then(|cluster| cluster.follow_state());
        // While the state is borrowed, the log cannot pass a change of users.
        let borrowed = state.as_ref().map(StateWatch::borrow);
        let (keys, state) = (keys.hold(), borrowed.map(|state| Arc::clone(&state)));
        (keys, state.and_then(|state| state.users.clone()).unwrap_or_default())
    }

    /// Returns whether the connections of this node have got a revision in time.
    pub(super) async fn wait_until_installed(&self, revision: u64) -> bool {
        let mut installed = self.installed.subscribe();
        let is_installed = installed.wait_for(|installed| *installed >= revision);
        matches!(tokio::time::timeout(NOTICED_TIME_MAX, is_installed).await, Ok(Ok(_)))
    }

    /// Ends when the connections of every serving node have a revision.
    pub(super) async fn wait_until_everywhere(&self, revision: u64) -> Result<(), NotEverywhere> {
        let cluster = lock(&self.cluster).clone();
        match cluster {
            Some(cluster) if self.wait_until_installed(revision).await => {
                Ok(cluster.wait_for_users_everywhere(revision).await?)
            }
            _ => Err(Unconfirmed::Silent("this node".to_owned()).into()),
        }
    }
}

/// A node may still serve with the users from before a change.
#[derive(Debug, thiserror::Error)]
#[error("the change of users is stored, but {0}")]
pub(super) struct NotEverywhere(#[from] Unconfirmed);

fn revision(state: &ClusterState) -> u64 {
    state.users.as_ref().map_or(0, |users| users.revision)
}

/// The interface for clients' commands.
#[derive(Debug)]
pub(super) struct ClusterUserStore(pub(super) Arc<ClusterUsers>);

impl UserStore for ClusterUserStore {
    fn change(&self, change: Change) -> FutureAnswer<Result<Changed, StoreError>> {
        let users = Arc::clone(&self.0);
        Box::pin(async move {
            let cluster = lock(&users.cluster).clone();
            let Some(cluster) = cluster else {
                return Err(StoreError::NoCluster);
            };
            let changed =
                cluster.change_users(&change).await.map_err(|error| StoreError::Store(Arc::new(error)))?;
            users
                .wait_until_everywhere(changed.revision)
                .await
                .map_err(|error| StoreError::Store(Arc::new(error)))?;
            Ok(changed)
        })
    }

    fn load(&self) -> FutureAnswer<Result<(), StoreError>> {
        Box::pin(std::future::ready(Err(StoreError::NoFile)))
    }

    fn save(&self) -> FutureAnswer<Result<(), StoreError>> {
        Box::pin(std::future::ready(Err(StoreError::NoFile)))
    }
}
