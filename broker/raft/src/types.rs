//! openraft's configured types.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Command, Outcome, runtime::WatchedRuntime};

/// A node's id, assigned by the cluster and never reused.
pub type NodeId = u64;

/// The data about a node in Raft's own membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftMember {
    /// Its name.
    pub name: String,
}

impl fmt::Display for RaftMember {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}

openraft::declare_raft_types!(
    /// openraft's configuration.
    pub TypeConfig:
        D = Command,
        R = Outcome,
        NodeId = NodeId,
        Node = RaftMember,
        AsyncRuntime = WatchedRuntime,
);

pub(super) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(super) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(super) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(super) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(super) type Metrics = openraft::RaftMetrics<TypeConfig>;
