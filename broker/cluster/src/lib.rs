//! Membership: joining, leases, eviction, and the replicated state's meaning for this node.
//!
//! [`Core`] makes the decisions. [`ClusterNode`] executes them with real links and Raft, and the simulation with simulated ones.

mod core;
mod discovery;
mod identity;
mod name_servers;
mod own_addr;
mod shell;

pub use self::{
    core::{
        Condition, Core, CoreSettings, Ended, Facts, Input, LeaseTimes, LogChange, LogPositions, Output,
        PendingQuestion, PendingWrite, TimedStanding, is_removed,
    },
    identity::{Identity, endpoint_keys, joined_name},
    own_addr::own_addr,
    shell::{
        ClientPort, ClusterNode, ClusterSettings, Counted, Counters, Delays, LocalNode, PeerChecks,
        StartError, Subscriptions, Unconfirmed, UsersError, status_of_keys,
    },
};
