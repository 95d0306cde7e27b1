//! The keys of the broker: [streams](https://redis.io/docs/latest/develop/data-types/streams/), and strings with deadlines. Pure,
//! except for [`NodeKeys`], where clients wait for replies.
//!
//! Socket.IO's Streams adapter needs them, and applications that keep sessions, locks or documents next to it. Other types are
//! deliberately absent.

pub mod backup;
mod capacity;
mod commands;
mod compiled;
mod copies;
mod creations;
mod deadlines;
mod error;
mod id;
mod item;
mod keyspace;
mod limits;
mod node;
mod old;
mod orders;
mod receivers;
mod replica;
mod room;
mod rules;
mod sessions;
mod shared_queue;
mod snapshot;
mod stream;
mod text;
mod tree;
mod undo;

/// The [database](https://redis.io/docs/latest/commands/select/) with this number. There are 16, Redis's default.
pub fn database(number: i64) -> Option<u8> {
    u8::try_from(number).ok().filter(|database| *database < 16)
}

pub use commands::{Reading, View};
pub use copies::KeysCopy;
pub use error::KeyError;
pub use id::StreamId;
pub use keyspace::{Evicted, KeyCounts, Keyspace};
pub use limits::{ChosenLimits, KeyLimits, WhenFull};
pub use node::{LIMITS, LogEvent, NodeKeys, OnApplied, ReadAuthority, WaitingReader};
pub use receivers::OpenCounts;
pub use replica::{Applied, Batch, NOSCRIPT, Proposal, Proposer, Replica, ScriptMessage, Watched};
pub use rules::Rules;
pub use sessions::{Numbering, SessionCommand};
pub use snapshot::{Restoration, SnapshotError};
