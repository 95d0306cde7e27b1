//! What a node and a client with a session must agree on. `docs/RESUME.md` describes the commands.

use std::time::Duration;

/// How long a count waits for a known subscriber that has lost its connection. Its process may have ended.
pub const MOVE_TIME_MAX: Duration = Duration::from_millis(1500);

/// How long a subscriber still counts if it is *stranded*: its node has failed or stopped. It may have died with the same host, and a node
/// counts a subscriber on a dead host for about as long.
pub const STRANDED_TIME_MAX: Duration = Duration::from_secs(10);

/// The error for a repeated command whose reply the cluster does not have. A library may send the command again after a disconnect.
pub const UNKNOWN_OUTCOME: &str =
    "ERR the node failed before it replied; the command may or may not have run";

/// The arguments of `CARILLON SESSION`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionStart {
    /// A random number that identifies the client. Nodes show it to nobody.
    pub secret: u64,
    /// The generation rises with each connection of the client, from 1.
    pub generation: u64,
    /// The number of the next command on this connection, from 1.
    pub first: u64,
    /// Commands before this number may have run on an earlier connection.
    pub first_new: u64,
}

/// Omits the secret.
impl std::fmt::Debug for SessionStart {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "generation {} from command {}", self.generation, self.first)
    }
}
