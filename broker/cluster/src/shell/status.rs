//! The status of the node and its cluster.

use std::time::Duration;

use bytes::Bytes;
use carillon_hub::SubscriptionKind;
use carillon_keys::{KeyCounts, Keyspace, NodeKeys};
use carillon_mesh::PlaneCommand;
use carillon_proto::peer::{self, QueryRequest, query_request, reply, request};
use carillon_raft::RaftNode;
use carillon_status::{
    ClusterStatus, KeysStatus, MemberStatus, MessagesStatus, NodeStatus, NodeSubscribers, PeerStatus,
    RaftRole, Stage,
};
use carillon_system::{clock, lock::lock};
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{ClusterNode, Condition};

/// Timeout for the status of another node.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// What a node contributes to the console. Other versions have other fields, which pass unchanged.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Overview {
    status: Option<Box<NodeStatus>>,
    #[serde(flatten)]
    of_clients: Value,
}

/// The part of a status that is about the keys.
pub fn status_of_keys(keys: &NodeKeys) -> KeysStatus {
    let KeyCounts { keys: all, streams, entries, bytes, .. } = keys.read(Keyspace::counts);
    KeysStatus {
        strings: all - streams,
        streams,
        entries,
        bytes: bytes as u64,
        readers: keys.readers(),
        capacity: keys.capacity(),
        volume_nearly_full: keys.is_volume_nearly_full(),
        oldest_release: keys.rules().oldest_release().map(str::to_owned),
    }
}

impl ClusterNode {
    /// This node's [`status`](Self::status), with the status of each member.
    pub async fn nodes(&self) -> NodeStatus {
        let mut nodes = self.status().await;
        let own = &nodes.own_part();
        let asked = nodes.members.iter_mut().flatten().map(|member| async move {
            member.status = Some(match self.other_node(member) {
                None => Some(own.clone()),
                Some(node) => self.status_of(node).await,
            });
        });
        futures_util::future::join_all(asked).await;
        nodes
    }

    /// The id of a member, unless it is this node.
    fn other_node(&self, member: &MemberStatus) -> Option<u64> {
        member.peer.as_ref().map(|peer| peer.id).filter(|id| *id != self.node())
    }

    /// The clients on the other nodes of the view that get messages of a channel.
    pub async fn listeners(&self, kind: SubscriptionKind, channel: Bytes) -> Vec<NodeSubscribers> {
        let (state, view) = (self.state().unwrap_or_default(), self.view());
        let kind = kind.number();
        let others = view.members.keys().filter(|node| **node != self.node());
        let asked = others.map(|node| {
            let what = Some(query_request::What::Listeners(channel.clone()));
            let name = state.members.get(node).map(|member| member.name.clone());
            async move {
                let query = request::Kind::Query(QueryRequest { kind, what, ..QueryRequest::default() });
                NodeSubscribers { name, subscribers: self.ask_for_json(*node, query).await }
            }
        });
        futures_util::future::join_all(asked).await
    }

    /// The data for the console: [`nodes`](Self::nodes), and an overview of each node by name; `null` if it
    /// does not answer. Each node gets one request for both.
    pub async fn console(&self) -> Value {
        let mut nodes = self.status().await;
        let own = &nodes.own_part();
        let asked = nodes.members.iter_mut().flatten().map(|member| async move {
            let (status, overview) = match self.other_node(member) {
                None => (Some(own.clone()), self.clients.overview().await),
                Some(node) => self.overview_of(node).await,
            };
            member.status = Some(status);
            (member.name.clone(), overview)
        });
        let overviews = Value::from_iter(futures_util::future::join_all(asked).await);
        json!({"nodes": nodes.with_verdict(), "overviews": overviews})
    }

    /// This node's part.
    pub(super) async fn overview(&self) -> Overview {
        Overview { of_clients: self.clients.overview().await, status: Some(self.status().await.own_part()) }
    }

    /// The status and the overview of another node.
    async fn overview_of(&self, node: u64) -> (Option<Box<NodeStatus>>, Value) {
        let query = QueryRequest { what: Some(query_request::What::Overview(())), ..QueryRequest::default() };
        let Overview { status, of_clients } =
            self.ask_for_json(node, request::Kind::Query(query)).await.unwrap_or_default();
        (status, of_clients)
    }

    pub(super) async fn status_of(&self, node: u64) -> Option<Box<NodeStatus>> {
        Some(self.ask_for_json::<NodeStatus>(node, request::Kind::Status(())).await?.own_part())
    }

    async fn ask_for_json<T: DeserializeOwned>(&self, node: u64, question: request::Kind) -> Option<T> {
        match self.links.get(node)?.call(question, ANSWER_TIME_MAX).await {
            Ok(reply::Kind::Status(peer::NodeStatus { json })) => serde_json::from_str(&json).ok(),
            _ => None,
        }
    }

    /// This node's status, with only its own troubles.
    pub fn status(&self) -> BoxFuture<'_, NodeStatus> {
        Box::pin(async move {
            let (role, state, me) = (self.role(), self.state().unwrap_or_default(), self.node());
            let report = {
                let (answer, wait) = oneshot::channel();
                let _ = self.plane.send(PlaneCommand::Report(answer));
                wait.await.unwrap_or_default()
            };
            let (condition, why) = match self.condition() {
                Condition::Joining(why) => (Stage::Joining, Some(why)),
                Condition::Entering(why) => (Stage::Entering, Some(why)),
                Condition::Serving => (Stage::Serving, None),
                Condition::Draining => (Stage::Draining, None),
            };
            let (now, lags, view) = (clock::now_ns(), self.lags.borrow().clone(), self.view());
            let members = state
                .members
                .iter()
                .map(|(node, member)| {
                    let link = self.links.get(*node);
                    let lag = lags.get(node);
                    let incarnation = view.members.get(node);
                    let heard = incarnation.and_then(|incarnation| {
                        lock(&self.membership.get()?.core).last_request(*node, *incarnation)
                    });
                    let peer = PeerStatus {
                        id: *node,
                        addr: member.addr.clone(),
                        voter: role.voters.contains(*node),
                        link_up: link.is_some() || *node == me,
                        rtt_us: link.map(|link| link.round_trip().as_micros() as u64),
                        lag: lag.map(|lag| lag.messages),
                        lag_ms: lag.map(|lag| lag.time / 1_000_000),
                        lease_asked_ms_ago: heard.map(|heard| now.saturating_sub(heard) / 1_000_000),
                    };
                    MemberStatus {
                        name: member.name.clone(),
                        in_view: incarnation.is_some(),
                        peer: Some(peer),
                        status: None,
                    }
                })
                .collect();
            let raft_role = if role.is_leader {
                RaftRole::Leader
            } else if me == 0 {
                RaftRole::None
            } else if !role.voters.contains(me) {
                RaftRole::Learner
            } else if role.leader.is_some() {
                RaftRole::Follower
            } else {
                RaftRole::Candidate
            };
            let mut troubles = self.checks.troubles();
            let cluster = ClusterStatus {
                node: me,
                cluster_id: state.cluster_id.clone(),
                reason: why.map(|why| self.explain(why)),
                incarnation: self.incarnation(),
                epoch: view.epoch,
                lease_ms_left: self.clients.lease_until().saturating_sub(now) / 1_000_000,
                role: raft_role,
                leader: role.leader,
                term: role.term,
                last_entry: self.raft.get().map(RaftNode::last_entry),
                // Until a change is complete, the cluster still needs the majority of the earlier voters.
                voters: role.voters.configurations().first().cloned().unwrap_or_default(),
                expect: Some(self.settings.expect),
                delays: self.delays_for_status(),
                foreign_clusters: self.foreign(),
                machine: Some(self.settings.machine.clone()).filter(|machine| !machine.is_empty()),
                critical_host: self.critical_host(),
                snapshot: self.raft.get().and_then(RaftNode::snapshot_progress),
                warnings: troubles.iter().map(ToString::to_string).collect(),
                messages: MessagesStatus {
                    published: report.published,
                    unanswered: report.unanswered,
                    received: report
                        .received
                        .iter()
                        .map(|(node, count)| (node.to_string(), *count))
                        .collect(),
                },
            };
            troubles.extend(self.no_commit().into_iter().chain(self.clients.troubles()));
            let status = NodeStatus {
                name: self.settings.name.clone(),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                condition,
                in_view: condition == Stage::Serving,
                clients: self.clients.count(),
                keys: status_of_keys(self.clients.keys()),
                cluster: Some(cluster),
                members: Some(members),
                ..NodeStatus::default()
            };
            status.with_own_troubles(self.obstacle(), troubles)
        })
    }
}
