//! The events of a subscription.

use std::{sync::Arc, time::SystemTime};

use crate::{ConnectError, ConnectionLost, Message, RequestError};

/// An item of a [`Subscription`](crate::Subscription).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A message.
    Message(Message),
    /// Messages may be missing here. Earlier messages in the stream were published before or during the gap,
    /// later ones during or after it.
    Gap(Gap),
    /// The connection was lost. Messages that are published from now on are late or missing. The next
    /// [`Resumed`](Self::Resumed) or [`Gap`](Self::Gap) says which.
    Interrupted(ConnectionLost),
    /// No server has been reachable since then. The client continues to try. Reported once.
    Unreachable(Arc<ConnectError>),
    /// The client has reconnected, and all missed messages have arrived before this event.
    Resumed,
}

/// A time span in which messages may be missing: those published from `since` until `until`, by the clock of
/// this machine. It rather starts too early than too late.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Gap {
    /// The start.
    pub since: SystemTime,
    /// The end.
    pub until: SystemTime,
    /// The reason.
    pub cause: GapCause,
}

/// Why messages may be missing.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum GapCause {
    /// The connection was interrupted, and the server stores no messages.
    Reconnected(ConnectionLost),
    /// The connection was interrupted for longer than the servers store messages.
    Forgotten(ConnectionLost),
    /// The subscription was read too slowly, and the client dropped messages. The time span is that in which
    /// it dropped them.
    Overflow {
        /// Their number.
        dropped: u64,
    },
}

impl std::fmt::Display for GapCause {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Reconnected(lost) => write!(formatter, "{lost}, and the server keeps no messages"),
            Self::Forgotten(lost) => {
                write!(formatter, "{lost}, and the servers no longer have some of the messages since then")
            }
            Self::Overflow { dropped } => {
                write!(formatter, "dropped {dropped} messages that were not read")
            }
        }
    }
}

/// Why a subscription or a request failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// No server was reachable in time. Nothing was sent.
    #[error("no server was reachable within {patience:?} (tried: {servers}){}", told(last.as_ref()))]
    NoServer {
        /// How long the client tried: [`patience`](crate::ClientSettings::patience).
        patience: std::time::Duration,
        /// The addresses.
        servers: String,
        /// The last error. `None` if the first attempt had not ended, or if servers were reached and lost
        /// again.
        last: Option<Arc<ConnectError>>,
    },
    /// A server was reachable, but did not confirm the subscription in time. It may be slow, or another
    /// subscription of this client blocks: confirmations arrive after earlier messages.
    #[error(
        "the server did not confirm the subscription within {patience:?}; is another subscription of this client not read?"
    )]
    NotConfirmed {
        /// How long the client waited: [`patience`](crate::ClientSettings::patience).
        patience: std::time::Duration,
    },
    /// Servers close the connection each time they receive this subscription, for instance because a name is
    /// too long or the client has too many subscriptions. Their logs show the reason.
    #[error("servers close the connection when they receive this subscription: {0}")]
    SubscriptionRejected(ConnectionLost),
    /// No server will accept this client: it rejects the credentials, or it is a stopped node in this
    /// process. See [`ConnectError::is_permanent`]. Nothing was sent.
    #[error(transparent)]
    GivenUp(Arc<ConnectError>),
    /// The connection was lost after the request was sent and before its reply: the server may or may not
    /// have executed it.
    #[error("the request may or may not have been executed: {0}")]
    Unanswered(ConnectionLost),
    /// The server returned an error or an unexpected reply, or the command cannot be sent as a request.
    #[error(transparent)]
    Request(RequestError),
    /// The subscription was read too slowly, and its policy ends it.
    #[error("more than {bytes_max} bytes were not read; the subscription has ended")]
    Overflow {
        /// The limit.
        bytes_max: usize,
    },
    /// Messages may be missing, and the reader of the subscription cannot continue without them. The client itself reports an [`Event::Gap`].
    #[error("messages may be missing: {}", .0.cause)]
    Gap(Box<Gap>),
    /// The subscription has too many unread events about lost and new connections: nobody reads it.
    #[error("{events_max} events about lost and new connections were not read; the subscription has ended")]
    Unread {
        /// The limit.
        events_max: usize,
    },
    /// The client's runtime has ended or is ending.
    #[error("the client's runtime has ended")]
    Stopped,
}

impl ClientError {
    /// Whether the request was certainly not sent, so that it is safe to repeat it. After
    /// [`Unanswered`](Self::Unanswered) this is unknown, and [`Request`](Self::Request) contains the server's
    /// answer.
    pub fn is_unsent(&self) -> bool {
        match self {
            Self::NoServer { .. } | Self::GivenUp(_) => true,
            Self::Request(error) => {
                matches!(
                    error,
                    RequestError::Empty
                        | RequestError::NotARequest { .. }
                        | RequestError::OnlySubscriptions { .. }
                )
            }
            _ => false,
        }
    }
}

fn told(last: Option<&Arc<ConnectError>>) -> String {
    last.map_or_default(|last| format!("; last: {last}"))
}
