//! Decides which commands go to the nodes, and which to the Redis of `--keys-at`.

use carillon_client::relay::BRIDGE_CHANNEL;
use carillon_proto::{
    command::{CommandId as Id, CommandSpec},
    resp::Request,
};
use carillon_session::{Command, Kind, Place, Session};

/// Where a command belongs if there is a Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Nodes,
    Redis,
    /// It tests the connection: to the Redis if the client uses that, otherwise to the nodes.
    Ping,
    /// Libraries send it when they connect: to the Redis, or to the nodes if that does not answer.
    Handshake,
}

impl Route {
    pub(super) fn of(spec: Option<&CommandSpec>, request: Request<'_>) -> Self {
        let Some(spec) = spec else {
            return if request.is(0, "SENTINEL") { Self::Handshake } else { Self::Redis };
        };
        match spec.id {
            _ if spec.group == "pubsub" => Self::Nodes,
            Id::Auth
            | Id::Hello
            | Id::Reset
            | Id::ClientReply
            | Id::ClientSetname
            | Id::ClientGetname
            | Id::ClientSetinfo => Self::Nodes,
            // A Redis that accepts it could send the client to another address.
            Id::Client if request.is(1, "MAINT_NOTIFICATIONS") => Self::Nodes,
            Id::Ping | Id::Echo => Self::Ping,
            Id::Info | Id::Select | Id::ClientId | Id::ClientInfo | Id::Time | Id::ConfigGet | Id::Role => {
                Self::Handshake
            }
            Id::Command
            | Id::CommandCount
            | Id::CommandDocs
            | Id::CommandInfo
            | Id::ClusterInfo
            | Id::ClusterNodes
            | Id::ClusterSlots => Self::Handshake,
            _ => Self::Redis,
        }
    }

    /// Where a command runs; `None` while that depends on a reply of a node.
    pub(super) fn place(
        self,
        command: &mut Command,
        is_in_transaction: bool,
        session: &mut Session,
    ) -> Option<Place> {
        if command.request.is_empty() {
            return Some(session.place);
        }
        session.needs_node = true;
        let place = match self {
            _ if !session.has_redis || matches!(command.kind, Kind::Reset) => return Some(Place::Nodes),
            _ if is_in_transaction => return Some(Place::Redis),
            Self::Nodes => return Some(Place::Nodes),
            Self::Ping if !session.uses_redis => return Some(Place::Nodes),
            Self::Handshake if !session.uses_redis => Place::Either,
            _ => Place::Redis,
        };
        if session.waits_for(Place::Nodes) {
            return None;
        }
        if !session.subscriptions.is_empty() && !session.identity.is_resp3() {
            // Only the node knows that the client may send nothing else now.
            return Some(Place::Nodes);
        }
        if session.identity.login.is_none() && session.needs_login? {
            // The sidecar may have a password for the Redis.
            *command = Command::answered("-NOAUTH Authentication required.\r\n");
            return Some(session.place);
        }
        Some(place)
    }
}

/// Why a command cannot run with two servers behind one address.
pub(super) fn objection(request: Request<'_>, kind: &Kind, is_in_transaction: bool) -> Option<&'static str> {
    const IN_TRANSACTION: &str =
        "ERR transactions run at the Redis of --keys-at; send this command before MULTI";
    match kind {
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
