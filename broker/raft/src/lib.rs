//! The control plane: openraft, with its log and state machine on disk, and its RPCs over the links between nodes.
//!
//! openraft's types stay in this folder as far as possible.

mod append;
mod commit_wait;
pub mod compaction;
mod compactor;
mod durable_logs;
mod elections;
mod encoded_batch;
mod keys;
mod long_work;
mod network;
mod node;
mod role;
mod runtime;
mod serve;
mod snapshot_transfer;
mod state;
pub mod store;
mod succession;
mod times;
mod types;
mod urgency;
mod wire;

pub use durable_logs::{DurableLogs, OwnLog, lost_entries};
pub use elections::{Candidate, PreVotes, VOTE_TIME_MAX};
pub use encoded_batch::EncodedBatch;
pub use network::{APPEND_TIME_MAX, Network, Peers, Unanswered, transfer_time_max};
pub use node::{RaftNode, StartError as RaftStartError, WriteError};
pub use role::Role;
pub use serve::serve_rpc;
pub use state::{ClusterState, Command, Member, Outcome, users_after_restore};
pub use times::{LeaseBudget, RaftTimes};
pub use types::{NodeId, RaftMember, TypeConfig};
