//! What `/status` and `/nodes` return. `Broker::status` explains the fields.

use std::collections::{BTreeMap, BTreeSet};

use carillon_keys::{KeyCounts, Keyspace, NodeKeys};
use carillon_raft::SnapshotProgress;
use serde::Serialize;
use serde_json::{Value, json};

/// The status of a node.
#[derive(Clone, Debug, Serialize)]
pub struct Status {
    pub(crate) name: String,
    version: &'static str,
    condition: &'static str,
    in_view: bool,
    clients: usize,
    keys: KeysStatus,
    #[serde(flatten)]
    pub(crate) cluster: Option<ClusterStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) members: Option<Vec<MemberStatus>>,
}

#[derive(Clone, Debug, Serialize)]
struct KeysStatus {
    strings: usize,
    streams: usize,
    entries: u64,
    bytes: usize,
    readers: usize,
    capacity: Option<u64>,
    volume_nearly_full: bool,
    oldest_release: Option<&'static str>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ClusterStatus {
    pub(crate) node: u64,
    pub(crate) cluster_id: String,
    pub(crate) reason: Option<String>,
    pub(crate) incarnation: u64,
    pub(crate) epoch: u64,
    pub(crate) lease_ms_left: u64,
    pub(crate) role: &'static str,
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
    pub(crate) last_entry: Option<(u64, u64)>,
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) expect: u32,
    pub(crate) delays: Option<DelaysStatus>,
    pub(crate) foreign_clusters: Vec<ForeignStatus>,
    pub(crate) machine: Option<String>,
    pub(crate) critical_host: Option<String>,
    pub(crate) snapshot: Option<SnapshotProgress>,
    pub(crate) warnings: Vec<String>,
    pub(crate) messages: MessagesStatus,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct DelaysStatus {
    pub(crate) disk_sync_ms: u64,
    pub(crate) disk_sync_ms_max: Option<u64>,
    pub(crate) round_trip_us: u64,
    pub(crate) election_ms_min: u64,
    pub(crate) election_ms_max: u64,
    pub(crate) commit_wait_ms: u64,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ForeignStatus {
    pub(crate) cluster_id: String,
    pub(crate) name: String,
    pub(crate) addr: String,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct MessagesStatus {
    pub(crate) published: u64,
    pub(crate) unanswered: u64,
    pub(crate) received: BTreeMap<u64, u64>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct MemberStatus {
    pub(crate) name: String,
    pub(crate) in_view: bool,
    #[serde(flatten)]
    pub(crate) peer: Option<PeerStatus>,
    /// Only in `/nodes`: its own status, or null without an answer. Another version may have other fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<Value>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct PeerStatus {
    pub(crate) id: u64,
    pub(crate) addr: String,
    pub(crate) voter: bool,
    pub(crate) link_up: bool,
    pub(crate) rtt_us: Option<u64>,
    pub(crate) lag: Option<u64>,
    pub(crate) lag_ms: Option<u64>,
    pub(crate) lease_asked_ms_ago: Option<u64>,
}

impl Status {
    /// Of a node without a cluster.
    pub fn new(
        name: String,
        condition: &'static str,
        in_view: bool,
        clients: usize,
        keys: &NodeKeys,
    ) -> Self {
        let KeyCounts { keys: all, streams, entries, bytes, .. } = keys.read(Keyspace::counts);
        let keys = KeysStatus {
            strings: all - streams,
            streams,
            entries,
            bytes,
            readers: keys.readers(),
            capacity: keys.capacity(),
            volume_nearly_full: keys.is_volume_nearly_full(),
            oldest_release: keys.rules().oldest_release(),
        };
        Self {
            name,
            version: env!("CARGO_PKG_VERSION"),
            condition,
            in_view,
            clients,
            keys,
            cluster: None,
            members: None,
        }
    }

    /// `/nodes` of a node without a cluster.
    #[must_use]
    pub fn with_itself_as_member(self) -> Self {
        let member =
            MemberStatus { name: self.name.clone(), in_view: true, peer: None, status: Some(json!(self)) };
        Self { members: Some(vec![member]), ..self }
    }

    /// Without the members, which are the same for all nodes.
    pub(crate) fn own_part(&self) -> Value {
        json!(Self { members: None, ..self.clone() })
    }
}
