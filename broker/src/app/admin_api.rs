//! The answers of the admin port.

use std::sync::Arc;

use carillon_cluster::{ClusterNode, Condition, status_of_keys};
use carillon_server::Node;
use carillon_status::{NodeStatus, Stage};
use serde_json::{Value, json};
#[cfg(feature = "admin")]
use {
    super::users::NodeUsers,
    crate::admin::{Metric, Source},
    carillon_config::{Given, row},
    carillon_hub::{ChannelKind, SubscriptionKind},
    carillon_status::{ClientsAnswer, NodeSubscribers, SubscribersAnswer},
    tokio::sync::Semaphore,
};

use super::{member::MemberNode, recorder::Recorder};
use crate::observed::Observed;

/// Provides the answers of the admin port.
pub(super) struct AdminApi {
    pub(super) name: String,
    pub(super) node: Arc<Node>,
    pub(super) member: Option<Arc<MemberNode>>,
    pub(super) recorder: Arc<Recorder>,
    #[cfg(feature = "admin")]
    pub(super) users: NodeUsers,
    /// A permit for each backup that may run.
    #[cfg(feature = "admin")]
    pub(super) backups: Arc<Semaphore>,
    /// The same for traces.
    #[cfg(feature = "admin")]
    pub(super) traces: Arc<Semaphore>,
}

impl AdminApi {
    pub(super) fn cluster(&self) -> Option<Arc<ClusterNode>> {
        self.member.as_ref().and_then(|member| member.cluster.borrow().clone())
    }

    /// The status without a membership.
    fn lone_status(&self) -> NodeStatus {
        let running = if self.member.is_some() { Stage::Joining } else { Stage::Serving };
        let status = NodeStatus {
            name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            condition: if self.node.is_stopping() { Stage::Draining } else { running },
            in_view: self.member.is_none(),
            clients: self.node.clients(),
            keys: status_of_keys(&self.node.keys),
            ..NodeStatus::default()
        };
        status.with_own_troubles(None, self.node.troubles())
    }

    /// The status of each member, without a verdict about the cluster.
    #[cfg(feature = "admin")]
    pub(super) async fn members(&self) -> NodeStatus {
        match self.cluster() {
            Some(cluster) => cluster.nodes().await,
            None => self.lone_status().with_itself_as_member(),
        }
    }
}

impl Observed for AdminApi {
    fn readiness(&self) -> Result<(), String> {
        if self.node.is_stopping() {
            return Err("the node is stopping".to_owned());
        }
        let Some(member) = &self.member else { return Ok(()) };
        let Some(cluster) = self.cluster() else { return Err("just started".to_owned()) };
        match cluster.condition() {
            // A shard can notice the end of the lease before the thread `cluster` does.
            Condition::Serving if !self.node.gate.is_open() => Err("fenced: the lease expired".to_owned()),
            Condition::Serving if !*member.port.borrow() => {
                Err("the client port is not open yet; if this lasts, the log has the reason".to_owned())
            }
            Condition::Serving => Ok(()),
            Condition::Joining(why) | Condition::Entering(why) => Err(cluster.explain(why)),
            Condition::Draining => Err("the node is draining".to_owned()),
        }
    }

    #[cfg(feature = "admin")]
    fn metrics(&self) -> Vec<Metric> {
        self.numbers()
    }

    async fn status(&self) -> Value {
        json!(match self.cluster() {
            Some(cluster) => cluster.status().await.with_verdict(),
            None => self.lone_status(),
        })
    }
}

#[cfg(feature = "admin")]
impl Source for AdminApi {
    fn stop(&self) -> Option<String> {
        let warning = self.cluster().and_then(|cluster| cluster.warning_of_stop());
        self.node.stop();
        warning
    }

    async fn nodes(&self) -> Value {
        json!(self.members().await.with_verdict())
    }

    async fn console(&self) -> Value {
        if let Some(cluster) = self.cluster() {
            return cluster.console().await;
        }
        json!({"nodes": self.nodes().await, "overviews": {&self.name: self.recorder.overview().await}})
    }

    async fn clients(&self, count: usize) -> Value {
        json!(ClientsAnswer { name: self.name.clone(), clients: self.node.largest_clients(count).await })
    }

    async fn subscribers(&self, channel: String, is_shard_channel: bool) -> Value {
        let (kind, subscriptions) = if is_shard_channel {
            (ChannelKind::Shard, SubscriptionKind::ShardChannel)
        } else {
            (ChannelKind::Channel, SubscriptionKind::Channel)
        };
        let own = self.node.subscribers(kind, channel.as_bytes()).await;
        let mut nodes = vec![NodeSubscribers { name: Some(self.name.clone()), subscribers: Some(own) }];
        if let Some(cluster) = self.cluster() {
            nodes.extend(cluster.listeners(subscriptions, channel.into()).await);
        }
        json!(SubscribersAnswer { nodes })
    }

    fn set_log_level(&self, level: &str) -> Result<(), String> {
        let row = row("log-level").ok_or("there is no such setting")?;
        let value = row.kind.parse(&Given::Text(level.to_owned()));
        let value = value.ok_or_else(|| format!("'{level}' is invalid; use {}", row.kind.allowed()))?;
        let live = &self.node.settings.live;
        let mut wanted = live.current();
        row.set(&mut wanted, value);
        live.change(&wanted, &[row], |changed| {
            tracing::info!(setting = changed.name, old = changed.old, new = changed.new, "changed");
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    #[cfg(feature = "service")]
    fn each_route_has_an_entry_in_the_table_of_callers() {
        let [served, guarded] =
            crate::admin::served_and_guarded_paths::<super::AdminApi, carillon_sidecar::Sidecar>();
        assert_eq!(served, guarded, "say in admin/access.rs who may call a new route");
    }

    #[test]
    fn what_is_written_about_routes_matches_the_admin_port() {
        let table = crate::admin::routes_table::<super::AdminApi>();
        carillon_pages::assert_section_is("docs/REFERENCE.md", "routes", &table);
    }
}
