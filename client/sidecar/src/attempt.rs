//! Attempts to reach a server, and the two ways in which they fail.

use std::{io, pin::Pin, time::Duration};

use carillon_client::{
    ConnectError, Endpoint, Network, Transport,
    relay::{Backoff, Link, speaks_tls},
};
use carillon_session::shown;
use tokio::time::{sleep, timeout};

/// Short at first: a load balancer may lead the next attempt to a better server.
pub(crate) const BACKOFF: Backoff =
    Backoff { min: Duration::from_millis(5), max: Duration::from_millis(500) };

/// Enough for a lost packet.
pub(crate) const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);

/// How long the sidecar tries whether a silent port answers with or without TLS.
const OTHER_PROTOCOL_TIME: Duration = Duration::from_secs(1);

/// How the error of a server without room for another client begins.
const FULL: &str = "-ERR max number";

/// An attempt to connect.
pub(crate) type Dial<T, E = ConnectError> = Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

/// Why a server is of no use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    /// The server is down, unreachable or not ready. That can pass.
    #[error("{0}")]
    Silence(String),
    /// The server's answer shows a mistake that an operator must correct.
    #[error("{0}")]
    Refusal(String),
    /// The mistake of a `--keys-at` that leads to a node or a sidecar.
    #[error(
        "{0} is Carillon, so messages would arrive twice or circulate; name your Redis, or omit --keys-at"
    )]
    Carillon(String),
}

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Self {
        if is_refusal(&error) { Self::Refusal(error.to_string()) } else { Self::Silence(error.to_string()) }
    }
}

impl Failure {
    pub(crate) fn is_refusal(&self) -> bool {
        !matches!(self, Self::Silence(_))
    }

    /// A port is silent if only one side uses TLS. This tries the other protocol, and sends no password.
    pub(crate) async fn or_wrong_protocol(self, endpoint: &Endpoint) -> Self {
        let advice = async {
            match endpoint.clone() {
                Endpoint::Tcp { host, port } => {
                    speaks_tls(&host, port).await.then_some("needs TLS; begin its address with rediss")
                }
                Endpoint::Tls { host, port, .. } => {
                    let mut link = open(&Network::default(), &Endpoint::Tcp { host, port }).await.ok()?;
                    let reply = link.ask(&["PING"]).await.ok()?;
                    (reply.starts_with(b"+PONG") || reply.starts_with(b"-NOAUTH"))
                        .then_some("has no TLS; begin its address with redis")
                }
                _ => None,
            }
        };
        match timeout(OTHER_PROTOCOL_TIME, advice).await {
            Ok(Some(advice)) => Self::Refusal(format!("{endpoint} {advice}")),
            Ok(None) | Err(_) => self,
        }
    }
}

/// Whether it is a [`Failure::Refusal`].
pub(crate) fn is_refusal(error: &ConnectError) -> bool {
    match error {
        ConnectError::Refused { reply, .. } => !is_not_ready(reply.as_bytes()),
        ConnectError::Tls { .. } | ConnectError::NotRedis { .. } => true,
        other => other.is_permanent(),
    }
}

/// Whether this is the error of a server that accepts connections, but cannot serve a new one at present.
fn is_not_ready(reply: &[u8]) -> bool {
    reply.starts_with(b"-LOADING") || reply.starts_with(FULL.as_bytes())
}

/// Whether a server has refused a connection because it has as many clients as it takes.
pub(crate) fn is_full(error: &ConnectError) -> bool {
    matches!(error, ConnectError::Refused { reply, .. } if reply.starts_with(FULL))
}

/// The same, or that of Redis's protected mode.
pub(crate) fn rejects_connection(reply: &[u8]) -> bool {
    is_not_ready(reply) || reply.starts_with(b"-DENIED")
}

/// Sends a request, and returns the next reply, unless that rejects the connection.
pub(crate) async fn ask(
    link: &mut Link,
    endpoint: &Endpoint,
    request: &[u8],
) -> Result<Vec<u8>, ConnectError> {
    link.output.push(request);
    let reply = within(CONNECT_TIME_MAX, endpoint, async {
        link.next_reply().await.map_err(|error| of_reading(endpoint.clone(), error))
    })
    .await?;
    if rejects_connection(&reply) {
        return Err(ConnectError::Refused { endpoint: endpoint.clone(), reply: shown(&reply) });
    }
    Ok(reply)
}

fn of_reading(endpoint: Endpoint, error: io::Error) -> ConnectError {
    match error.downcast() {
        Ok(error) => ConnectError::NotRedis { endpoint, error },
        // With TLS 1.3, the first read reports a rejected certificate.
        Err(error) => match ConnectError::of_opening(endpoint, error) {
            ConnectError::Unreachable { endpoint, error } => ConnectError::Ended { endpoint, error },
            other => other,
        },
    }
}

pub(crate) async fn back_off(failures: u32) {
    // Even a timer of no length takes a millisecond.
    if failures > 0 {
        sleep(BACKOFF.after(failures)).await;
    }
}

pub(crate) async fn open(network: &dyn Transport, endpoint: &Endpoint) -> Result<Link, ConnectError> {
    let socket = network.open(endpoint).await;
    socket.map(Link::new).map_err(|error| ConnectError::of_opening(endpoint.clone(), error))
}

pub(crate) async fn within<T>(
    after: Duration,
    endpoint: &Endpoint,
    attempt: impl Future<Output = Result<T, ConnectError>>,
) -> Result<T, ConnectError> {
    timeout(after, attempt).await.map_err(|_| ConnectError::TimedOut { endpoint: endpoint.clone(), after })?
}
