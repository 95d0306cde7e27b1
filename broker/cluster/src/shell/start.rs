//! Starts a member from a data folder.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use carillon_keys::Keyspace;
use carillon_mesh::{Links, PlaneEvent, Voters};
use carillon_proto::peer::{RaftRequest, VERSION_OLDEST, reply, request};
use carillon_raft::{
    APPEND_TIME_MAX, Command, Network, Peers, RaftNode, RaftStartError, RaftTimes, Unanswered, WriteError,
    store::{Disk, DiskError, OwnData},
};
use carillon_system::{lending::lendable, lock::lock};
use futures_util::future::BoxFuture;
use tokio::{sync::mpsc, task::JoinHandle};

use super::{ClusterNode, Membership, reads};
use crate::{
    Condition, Core, CoreSettings, Ended, Identity,
    identity::{store_name, stored_successor},
};

/// Timeout for the answer of another node's system. Later ones are useless: an election is about to begin.
const PROBE_TIME_MAX: Duration = Duration::from_millis(100);

/// How long a restarted node waits for silent peers, which may belong to a rescued cluster. An answer needs three round trips, and an
/// election runs meanwhile.
const FIRST_LOOK_TIME_MAX: Duration = Duration::from_millis(300);

/// Timeout for the only voter to apply its own log.
const APPLY_TIME_MAX: Duration = Duration::from_secs(60);

/// See [`CoreSettings::batch_bytes_max`].
const BATCH_BYTES_MAX: usize = 256 * 1024;

/// Why a node did not become a member.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data folder cannot be used.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Raft did not start.
    #[error(transparent)]
    Raft(#[from] RaftStartError),
    /// The cluster could not be formed.
    #[error("cannot form the cluster: {0}")]
    Form(WriteError),
}

/// Sends Raft's requests over the links.
struct RaftOverLinks(Arc<Links>);

impl Peers for RaftOverLinks {
    fn call(
        &self,
        node: u64,
        request: RaftRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
        Box::pin(async move {
            let link =
                self.0.get(node).ok_or_else(|| Unanswered { node, reason: "there is no link".to_owned() })?;
            match link.call(request::Kind::Raft(request), timeout).await {
                Ok(reply::Kind::Raft(answer)) => Ok(answer.body),
                Ok(_) => Err(Unanswered { node, reason: "unexpected answer".to_owned() }),
                Err(error) => Err(Unanswered { node, reason: error.to_string() }),
            }
        })
    }

    fn notify(&self, node: u64, request: RaftRequest) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            match self.0.get(node) {
                Some(link) => link.notify(request, APPEND_TIME_MAX).await.is_ok(),
                None => false,
            }
        })
    }

    fn version(&self, node: u64) -> u32 {
        self.0.get(node).map_or(VERSION_OLDEST, |link| link.peer.version)
    }

    fn is_reachable(&self, node: u64) -> bool {
        self.0.get(node).is_some()
    }

    fn has_ended(&self, node: u64) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            match self.0.get(node) {
                Some(link) => link.port().is_closed(PROBE_TIME_MAX).await,
                None => false,
            }
        })
    }
}

/// Aborts its tasks when it is dropped.
struct Running(Vec<JoinHandle<()>>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

impl ClusterNode {
    /// Finds or forms the cluster, and runs until the node can no longer be a member.
    pub fn run<'a>(
        self: &'a Arc<Self>,
        disk: &'a Disk,
        times: RaftTimes,
        events: mpsc::UnboundedReceiver<PlaneEvent>,
    ) -> BoxFuture<'a, Result<Ended, StartError>> {
        Box::pin(async move {
            // A node runs once. Requests that wait for the core end with this future.
            let Some(inbox) = lock(&self.inbox).take() else { return Ok(Ended::Removed) };
            // The tasks end with this future, even if it is dropped.
            let mut running = Running(Vec::new());
            let tasks = self.tasks();
            // Until it has its membership, a node answers like a new one. Others would form an empty cluster while a member starts.
            let accept = || tasks.spawn_endless("links from peers", Arc::clone(self).accept());
            let (identity, is_restart) = if let Some(identity) = Identity::load(disk)? {
                let _ = self.own_data.set(identity.own_data);
                (identity, true)
            } else {
                let data = OwnData::of_single_node(disk)?;
                let _ = self.own_data.set(data.digest());
                running.0.push(accept());
                (self.get_identity(disk, data).await?, false)
            };
            // The first node may have been killed before it wrote its first entry.
            let forms = identity.node == 1;
            tracing::info!(cluster = identity.cluster_id, node = identity.node, "member of a cluster");
            self.clients.set_cluster_id(&identity.cluster_id);
            let network = Network::new(Arc::new(RaftOverLinks(Arc::clone(&self.links))));
            let keys = self.clients.keys();
            let raft = RaftNode::start(identity.node, disk, network, times, keys, tasks).await?;
            let _ = self.raft.set(raft.clone());
            let role = raft.watch_role();
            let was_forming = forms && is_restart && self.was_forming(&raft).await;
            running.0.extend(is_restart.then(accept));
            if was_forming && !self.may_go_on_forming(&identity.cluster_id).await {
                tracing::warn!("the other nodes have formed a cluster without this one");
                return Ok(Ended::Removed);
            }
            let cluster_id = identity.cluster_id.clone();
            let core = Mutex::new(Core::new(self.core_settings(&identity)));
            let membership =
                self.membership.get_or_init(|| Membership { identity, raft: raft.clone(), role, core });
            self.set_condition(Condition::Entering("looking for the leader".to_owned()));
            if forms {
                self.form(&raft, cluster_id).await.map_err(StartError::Form)?;
            }
            let reads =
                reads::ask(keys.clone(), Arc::clone(&self.links), raft.clone(), membership.role.clone());
            running.0.extend([
                self.endpoint.on_its_thread(|| tasks.spawn_endless("reads", reads)),
                self.endpoint
                    .on_its_thread(|| tasks.spawn_endless("rosters", Arc::clone(self).keep_rosters())),
                tasks.spawn_endless("links to peers", Arc::clone(self).keep_links()),
                tasks.spawn_endless("foreign clusters", Arc::clone(self).look_for_foreign_clusters()),
                tasks.spawn_endless("checks of peers", Arc::clone(self).check_peers()),
                tasks.spawn("majority", Arc::clone(self).watch_majority()),
                tasks.spawn_endless("delays", Arc::clone(self).watch_delays(disk.clone(), raft.times())),
            ]);
            self.note_cluster(&stored_successor(disk)?.unwrap_or_default());
            if is_restart {
                let _ = tokio::time::timeout(FIRST_LOOK_TIME_MAX, self.look_at_peers()).await;
            }
            let ended = lendable(Arc::clone(self).run_core(inbox, events)).await;
            if ended == Ended::Removed {
                self.stand_by(disk).await?;
            }
            Ok(ended)
        })
    }

    /// Finds the cluster of a new node, and stores its identity.
    async fn get_identity(&self, disk: &Disk, data: OwnData) -> Result<Identity, DiskError> {
        store_name(disk, &self.settings.name).await?;
        if self.own_data().is_some_and(|data| data != OwnData::ONLY_LIMITS) {
            tracing::info!(
                "this node has keys or users from running alone; they appear when its cluster has begun with them"
            );
        }
        let identity = self.find_cluster().await;
        let brings_data = identity.node == 1 && identity.own_data.is_some();
        identity.store(disk, data, brings_data.then(|| self.settings.member())).await?;
        Ok(identity)
    }

    fn core_settings(&self, identity: &Identity) -> CoreSettings {
        CoreSettings {
            node: identity.node,
            cluster_id: identity.cluster_id.clone(),
            name: self.settings.name.clone(),
            addr: self.settings.advertise.clone(),
            times: self.settings.times,
            renewal: self.settings.renewal.as_nanos() as u64,
            dead_after: self.settings.dead_after.as_nanos() as u64,
            batch_bytes_max: BATCH_BYTES_MAX,
        }
    }

    /// Whether the first node of a cluster has stopped before any of the expected others entered the view, and has stored nothing for clients.
    async fn was_forming(&self, raft: &RaftNode) -> bool {
        if self.settings.expect == 1 {
            return false;
        }
        if !raft.is_initialized().await {
            return true;
        }
        if !is_only_voter(raft) {
            return false;
        }
        // The node then knows its whole log.
        raft.wait_until_leader().await;
        if !raft.has_applied(raft.role().last_log_index, APPLY_TIME_MAX).await {
            return false;
        }
        let state = Arc::clone(&raft.state().borrow());
        let has_shrunk = state.members.len() == 1 && raft.role().voters_index > 0;
        let has_others = state
            .view
            .members
            .keys()
            .chain(state.durable.keys())
            .chain(&state.left)
            .any(|node| *node != raft.id());
        !has_shrunk && !has_others && state.users.is_none() && self.clients.keys().read(Keyspace::is_empty)
    }

    async fn form(&self, raft: &RaftNode, cluster_id: String) -> Result<(), WriteError> {
        let is_new = !raft.is_initialized().await;
        if is_new {
            raft.initialize(&self.settings.name).await?;
        }
        // A kill may have interrupted the founding after the initialisation of Raft: complete it. Directly
        // after the initialisation, the role may not contain the voters yet.
        let has_only_vote = is_new || is_only_voter(raft);
        if raft.state().borrow().cluster_id.is_empty() && has_only_vote {
            raft.wait_until_leader().await;
            match raft.write(Command::Found { cluster_id, member: self.settings.member() }).await {
                Ok(_) | Err(WriteError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Stops Raft and closes the endpoint.
    pub async fn stop(&self) {
        if let Some(raft) = self.raft.get() {
            raft.stop().await;
        }
        self.endpoint.close().await;
    }
}

fn is_only_voter(raft: &RaftNode) -> bool {
    raft.role().voters.configurations() == Voters::from([raft.id()]).configurations()
}
