//! What a node and a client with a session must agree on. `docs/RESUME.md` describes the commands.

use std::time::Duration;

/// How long a client may be without a network and lose nothing. TCP gives a client of Redis about as long.
pub const PATIENCE: Duration = Duration::from_mins(15);

/// How long an absent subscriber counts after its last sign of life. By then Socket.IO has dropped the browsers of its server, and
/// Kubernetes has given up its host.
pub const ABSENCE_MAX: Duration = Duration::from_secs(50);

/// How long a count waits to learn whether a subscriber is absent or gone. A proxy that cuts a connection looks like a process that has ended.
pub const MOVE_TIME_MAX: Duration = Duration::from_millis(1500);

/// The user for applications, which the settings of the nodes provide.
pub const APP_USER: &[u8] = b"carillon-app";

/// Its rights. Libraries check a server with INFO and ROLE, and SCAN shows as much as KEYS.
pub const APP_RULES: &str = "~* &* +@all -@dangerous +info +role +keys";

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
