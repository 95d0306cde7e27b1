//! What a node knows at the moment of a decision.

use std::collections::BTreeMap;

use carillon_keys::NodeKeys;
use carillon_mesh::{Holdings, Nanos};
use carillon_raft::{ClusterState, DurableLogs, Role};

/// The state of a node's clock, Raft, links and keys.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The time, on the clock of leases.
    pub now: Nanos,
    /// The time for keys, in milliseconds since 1970.
    pub unix_ms: u64,
    /// How long a request for a lease that is due may wait for another input, which is usually a heartbeat.
    pub renewal_slack: Nanos,
    /// The node's role in Raft.
    pub role: &'a Role,
    /// The replicated state, as far as this node has applied the log.
    pub state: &'a ClusterState,
    /// The keys as far as it has applied the log, and the requests of its clients that wait.
    pub keys: &'a NodeKeys,
    /// Whether clients of this node may resume at another one.
    pub has_resuming_clients: bool,
    /// The nodes with a link, each with its version of the peer protocol.
    pub links: &'a BTreeMap<u64, u32>,
    /// The nodes whose link loses many packets, has a queue, or is [too slow](carillon_raft::RaftTimes::is_too_far) for Raft's heartbeats.
    pub slow_links: &'a [u64],
    /// The messages that this node has.
    pub holdings: &'a Holdings,
    /// How long a write to its disk takes now.
    pub write_time: Nanos,
    /// How late its timers are on average, because it waits for a processor.
    pub lateness: Nanos,
    /// This node's log.
    pub log: LogPositions,
    /// What the other nodes have reported about theirs.
    pub logs: &'a DurableLogs,
}

/// What a node reports about its log. Until [`LogAccepted`](super::Output::LogAccepted), `end` and `durable` do not exceed the log with which the
/// process has started.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogPositions {
    /// Index of the last entry.
    pub end: u64,
    /// Index up to which the log is committed and on disk. The node must never lose these entries.
    pub durable: u64,
    /// Index up to which the log is applied and on disk.
    pub applied: u64,
}

/// Whether the cluster has removed a node. Its id is the index of the log entry that admitted it. If that entry is not applied here, the node
/// may be new.
pub fn is_removed(node: u64, state: &ClusterState, last_applied: u64) -> bool {
    !state.members.is_empty() && !state.members.contains_key(&node) && node <= last_applied
}
