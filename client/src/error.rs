//! The errors, each with its data and advice. The text contains the cause, so no error has a `source`: a
//! printed chain would repeat it.

use std::{io, sync::Arc, time::Duration, time::SystemTime};

use carillon_proto::resp::{Value, ValueError};

use crate::Endpoint;

/// An invalid address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{address}' is not a valid address: {problem}")]
#[non_exhaustive]
pub struct AddressError {
    /// The given text, without credentials.
    pub address: String,
    /// The problem.
    pub problem: &'static str,
}

/// Why connecting failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The client was given no address.
    #[error("the client has no server address")]
    NoAddress,
    /// The endpoint accepts no connections.
    #[error("cannot connect to {endpoint}: {error}{}", advice(endpoint))]
    Unreachable {
        /// The endpoint.
        endpoint: Endpoint,
        /// The system's error.
        error: io::Error,
    },
    /// It took longer than [`connect_time_max`](crate::ConnectionSettings::connect_time_max).
    #[error(
        "cannot connect to {endpoint}: no answer within {after:?}; check the address, and firewalls on the way"
    )]
    TimedOut {
        /// The endpoint.
        endpoint: Endpoint,
        /// The limit.
        after: Duration,
    },
    /// The server accepted the connection and then closed it.
    #[error("{endpoint} closed the connection before the handshake: {error}; its log should say why")]
    Ended {
        /// The server.
        endpoint: Endpoint,
        /// The system's error.
        error: io::Error,
    },
    /// The server does not use Redis's protocol.
    #[error(
        "{endpoint} does not speak Redis's protocol: {error}; check the address, and whether it wants TLS"
    )]
    NotRedis {
        /// The server.
        endpoint: Endpoint,
        /// The problem with its answer.
        error: ValueError,
    },
    /// TLS failed: the server's certificate is not trusted or has another name, it rejects the client's, or the port does not use TLS.
    #[error("TLS with {endpoint} failed: {error}; {}", crate::tls::advice(error))]
    Tls {
        /// The server.
        endpoint: Endpoint,
        /// The problem.
        error: io::Error,
    },
    /// A node in this process was stopped. It will not return.
    #[error("{endpoint} has stopped for good")]
    ServerEnded {
        /// The server.
        endpoint: Endpoint,
    },
    /// The server requires a password, and the client has none.
    #[error("{endpoint} requires a password: {reply}")]
    PasswordNeeded {
        /// The server.
        endpoint: Endpoint,
        /// The server's reply.
        reply: String,
    },
    /// The server rejects the credentials. The text omits the user's name: in `redis://PASSWORD@host`, that is the password.
    #[error("{endpoint} rejects the login; in a URL, a password without a user follows a colon: {reply}")]
    WrongPassword {
        /// The server.
        endpoint: Endpoint,
        /// The user, or "default".
        username: String,
        /// The server's reply.
        reply: String,
    },
    /// The server rejects the connection with another error: it is loading, full, or protected.
    #[error("{endpoint} rejects the connection: {reply}")]
    Refused {
        /// The server.
        endpoint: Endpoint,
        /// The server's reply.
        reply: String,
    },
}

/// Advice for an endpoint that accepts no connections. The error of a node in this process needs none.
fn advice(endpoint: &Endpoint) -> &'static str {
    match endpoint {
        Endpoint::InProcess(_) | Endpoint::BeyondProcess(_) => "",
        _ => "; check the address, and that a server runs there",
    }
}

impl ConnectError {
    /// Explains an error of [`Transport::open`](crate::Transport::open).
    #[doc(hidden)]
    pub fn of_opening(endpoint: Endpoint, error: io::Error) -> Self {
        match error {
            _ if crate::transport::has_ended(&error) => Self::ServerEnded { endpoint },
            _ if crate::transport::is_tls(&error) => Self::Tls { endpoint, error },
            _ => Self::Unreachable { endpoint, error },
        }
    }

    /// Whether the same server will always reject the same credentials.
    pub fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::NoAddress
                | Self::PasswordNeeded { .. }
                | Self::WrongPassword { .. }
                | Self::ServerEnded { .. }
        )
    }
}

/// The end of a connection.
#[derive(Clone, Debug, thiserror::Error)]
#[error("lost the connection to {endpoint}: {cause}")]
#[non_exhaustive]
pub struct ConnectionLost {
    /// The server.
    pub endpoint: Endpoint,
    /// The reason.
    pub cause: LossCause,
    /// When data last arrived. For [`LossCause::Stopped`]: when this value was created.
    pub last_heard: SystemTime,
    /// All messages that were published before this time have arrived; later ones may be missing. It is known
    /// when the server has answered a PING that was sent ten seconds after this time: before that, a node of
    /// a cluster may lack messages of other nodes. [`UNIX_EPOCH`](SystemTime::UNIX_EPOCH) if it is unknown.
    pub complete_until: SystemTime,
}

/// Why a connection was lost.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LossCause {
    /// The server closed it.
    #[error("the server closed it")]
    Closed,
    /// The client has left a working node for the leader, where all clients meet. No command fails for that.
    #[error("the client moves to the cluster's leader")]
    Moved,
    /// The node in this process closed it. The word is the reason in its log and metrics, see `docs/REFERENCE.md` of
    /// the broker.
    #[error("the node closed it: {0}")]
    ClosedBecause(&'static str),
    /// The system reported an error.
    #[error("{0}")]
    Io(Arc<io::Error>),
    /// The server did not answer a PING.
    #[error("the server was silent for {0:?}")]
    Silent(Duration),
    /// Requests waited for their replies behind unread messages.
    #[error("replies waited behind unread messages for {0:?}; read the subscriber in a separate task")]
    SubscriberTooSlow(Duration),
    /// The input is not valid RESP, or exceeds a limit.
    #[error("the server sent data that is not valid RESP: {0}")]
    Protocol(ValueError),
    /// A value without a request.
    #[error("the server sent an unexpected reply: {0}")]
    Unexpected(String),
    /// The server ended a subscription, as a Redis Cluster does when a slot moves to another node.
    #[error("the server ended the subscription to '{0}'; subscribe again")]
    Unsubscribed(String),
    /// The connection's runtime has ended.
    #[error("the runtime of the connection has ended")]
    Stopped,
}

impl From<ValueError> for LossCause {
    fn from(error: ValueError) -> Self {
        Self::Protocol(error)
    }
}

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The connection was lost. The server may or may not have executed the request. If
    /// [`Connection::send`](crate::Connection::send) returns this error, nothing was sent.
    #[error(transparent)]
    Lost(#[from] ConnectionLost),
    /// The server replied with an error.
    #[error("{endpoint} replied with an error: {reply}")]
    Refused {
        /// The server.
        endpoint: Endpoint,
        /// The server's reply, which starts with an error code.
        reply: String,
    },
    /// The reply does not fit the command.
    #[error("{endpoint} replied with {got:?} instead of {wanted}; is it a Redis-compatible server?")]
    UnexpectedReply {
        /// The server.
        endpoint: Endpoint,
        /// The expected type.
        wanted: &'static str,
        /// The reply.
        got: Value,
    },
    /// The connection has subscriptions and uses RESP2, which allows no requests at the same time.
    #[error(
        "{endpoint} speaks only RESP2, where a subscribed \
         connection accepts no requests; open a second connection"
    )]
    OnlySubscriptions {
        /// The server.
        endpoint: Endpoint,
    },
    /// A connection has at most one subscriber.
    #[error(
        "the connection to {endpoint} already has a subscriber; add to that one, or open another connection"
    )]
    AlreadySubscribed {
        /// The server.
        endpoint: Endpoint,
    },
    /// A command with more or fewer than one reply, or one that changes the protocol.
    #[error("'{verb}' cannot be sent as a request; use the methods of the connection")]
    NotARequest {
        /// The command.
        verb: String,
    },
    /// The command is empty, or there is no name to subscribe to.
    #[error("a request needs at least one argument")]
    Empty,
}
