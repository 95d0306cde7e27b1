//! Which commands belong to the nodes, and which to the Redis of `--keys-at`.

use carillon_client::relay::BRIDGE_CHANNEL;
use carillon_proto::{
    command::{CommandId as Id, CommandSpec},
    resp::Request,
};
use carillon_session::Kind;

use super::router::Place;

/// The settings for which StackExchange.Redis asks when it connects. A node must not answer for others, such as `maxmemory-policy`.
const HANDSHAKE_SETTINGS: [&str; 4] = ["databases", "replica-read-only", "slave-read-only", "timeout"];

/// Where a command belongs if there is a Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Nodes,
    /// To the nodes, in the database that the client has at the Redis.
    NodeKeys,
    /// To the nodes, unless the Redis would reject it: the client then falls back to RESP2, as it does there.
    Hello,
    Redis,
    /// The command tests the connection: to the Redis if the client uses that, otherwise to the nodes.
    Ping,
    /// Libraries send it when they connect: to the Redis, or to the nodes if that does not answer.
    Handshake,
}

impl Route {
    pub(super) fn of(spec: Option<&CommandSpec>, request: Request<'_>) -> Self {
        let Some(spec) = spec else {
            return Self::Redis;
        };
        match spec.id {
            _ if spec.group == "pubsub" => Self::Nodes,
            Id::Hello => Self::Hello,
            Id::Auth
            | Id::Reset
            | Id::ClientReply
            | Id::ClientSetname
            | Id::ClientGetname
            | Id::ClientSetinfo => Self::Nodes,
            // A Redis that accepts them could send the client to another address.
            Id::Client if request.is(1, "MAINT_NOTIFICATIONS") || request.is(1, "CAPA") => Self::Nodes,
            Id::Ping | Id::Echo => Self::Ping,
            Id::Info
            | Id::Select
            | Id::ClientId
            | Id::ClientInfo
            | Id::Time
            | Id::Role
            | Id::Command
            | Id::CommandCount
            | Id::CommandDocs
            | Id::CommandInfo => Self::Handshake,
            Id::ConfigGet if HANDSHAKE_SETTINGS.iter().any(|name| request.is(2, name)) => Self::Handshake,
            _ => Self::Redis,
        }
    }
}

/// Why a command cannot run with two servers behind one address.
pub(super) fn objection(
    request: Request<'_>,
    kind: &Kind,
    route: Route,
    transaction: Option<Place>,
) -> Option<&'static str> {
    const IN_TRANSACTION: &str =
        "ERR transactions run at the Redis of --keys-at; send this command before MULTI";
    const MIXED: &str = "ERR a transaction with keys of --node-streams can have no others, and must be sent in one pipeline without WATCH";
    let is_in_transaction = transaction.is_some();
    match kind {
        Kind::Multi | Kind::Exec | Kind::Discard => None,
        _ if matches!(
            (transaction, route),
            (Some(Place::Redis), Route::NodeKeys) | (Some(Place::Nodes), Route::Redis | Route::Handshake)
        ) =>
        {
            Some(MIXED)
        }
        // Redis compares names only up to a zero byte, so the command could be a login that the sidecar has not seen.
        _ if request.arg(0).contains(&0) => Some("ERR unknown command: its name contains a zero byte"),
        // Their replies would lead the client past the sidecar. Libraries know the first words from a single Redis.
        _ if request.is(0, "SENTINEL") => Some(
            "ERR unknown command 'sentinel': connect to the sidecar as to a single Redis, and name the Sentinels in --keys-at",
        ),
        // An operator would lock a user out at the Redis, while the nodes still admit it.
        _ if request.is(0, "ACL") && (request.is(1, "SETUSER") || request.is(1, "DELUSER"))
            || request.is(0, "CLIENT")
                && request.is(1, "KILL")
                && (2..request.len()).any(|at| request.is(at, "USER")) =>
        {
            Some(
                "ERR the nodes and the Redis of --keys-at have separate users; send this command directly to a node, or to the Redis",
            )
        }
        _ if request.is(0, "CLUSTER") => Some("ERR This instance has cluster support disabled"),
        Kind::Subscriptions(..) if is_in_transaction => Some(IN_TRANSACTION),
        Kind::Identity(part) if is_in_transaction && (part.login.is_some() || part.protocol.is_some()) => {
            Some(IN_TRANSACTION)
        }
        Kind::Subscriptions(..)
            if request.is(0, "SUBSCRIBE") && request.args(1).any(|name| name == BRIDGE_CHANNEL) =>
        {
            Some(
                "ERR behind a sidecar with --keys-at, a bridge would get its own messages; connect it to the servers",
            )
        }
        _ if request.is(0, "CLIENT")
            && request.is(1, "TRACKING")
            && (2..request.len()).any(|at| request.is(at, "REDIRECT")) =>
        {
            Some(
                "ERR REDIRECT does not reach a subscriber behind the sidecar; use CLIENT TRACKING with RESP3",
            )
        }
        _ => None,
    }
}
