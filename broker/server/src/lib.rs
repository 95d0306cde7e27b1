//! The client plane: listeners, shards, connections, sessions, commands.
//!
//! A shard is a thread with a single-threaded runtime. Each connection belongs to one shard, and its task
//! reads and runs commands. The hub collects all output in outboxes. At the end of each turn of the event
//! loop, the shard writes them. A message therefore does not wake the tasks of its subscribers.

pub(crate) mod access;
mod bridges;
mod close;
pub(crate) mod command;
pub(crate) mod connection;
pub(crate) mod discovery;
mod link;
pub(crate) mod listen;
mod node;
pub(crate) mod observe;
pub(crate) mod resume;
pub(crate) mod settings;
pub(crate) mod shard;
pub(crate) mod subscriptions;
pub(crate) mod transport;

pub use access::{StoreError, UserStore};
pub use close::CloseReason;
pub use command::unknown::UnknownCommands;
pub use discovery::{Announced, Discovery};
pub use listen::{ClientAddrs, Host, ListenError, Listeners, ReservedPorts};
pub use node::{Node, NodeSettings};
pub use observe::{
    histogram::Histogram,
    losses::{Loss, Losses},
    stats::{CommandStats, CommandTable, Counter, ShardStats},
};
pub use settings::{
    LiveSettings, Log, OutboxLimit, Setting, key_limits,
    limits::Limits,
    machine::{clients_bytes_max, room_for_keys},
};
pub use shard::{Shard, gate::Gate, inbox::Ticket};
pub use subscriptions::{
    census::{Census, FutureAnswer},
    directory::{Directory, ShardSet},
    lists::too_long,
};
pub use transport::{
    Ends, SocketKind,
    tls::{Tls, TlsError, TlsFiles},
};
