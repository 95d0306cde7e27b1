//! Creates streams to servers: TCP, TLS, Unix sockets, or custom ones.

use std::{fmt, future::Future, io, net::SocketAddr, pin::Pin, time::Duration};

use tokio::{
    net::{TcpStream, UnixStream, lookup_host},
    task::JoinSet,
    time::sleep,
};
use tokio_rustls::TlsConnector;

use crate::{Endpoint, Socket, Tls};

/// After this time without an answer from the host, another socket tries.
const REDIAL: Duration = Duration::from_millis(250);

/// Limit for the sockets that try one server at the same time.
const SOCKETS_MAX: usize = 12;

/// A stream that is being opened. Dropping it cancels that.
pub type Opening<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// Creates streams to servers. [`Network`] supports all ordinary endpoints. A server in the same process, a
/// tunnel or a test can have its own transport.
///
/// ```
/// use carillon_client::{Endpoint, Network, Opening, Socket, Transport};
///
/// /// Every server is reached through a tunnel on this machine.
/// #[derive(Debug)]
/// struct Tunnel(Network);
///
/// impl Transport for Tunnel {
///     fn open<'a>(&'a self, _endpoint: &'a Endpoint) -> Opening<'a, Socket> {
///         Box::pin(async { Ok(Socket::new(tokio::net::TcpStream::connect("127.0.0.1:7000").await?)) })
///     }
/// }
/// ```
pub trait Transport: fmt::Debug + Send + Sync {
    /// Opens a stream to a server. The client may drop the future if it takes too long. An error that
    /// contains [`TlsFailed`] counts as a TLS error, and one with [`ServerEnded`] is permanent. The client
    /// retries after all others.
    fn open<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Socket>;

    /// Resolves an endpoint: a name may have several addresses, each of another server.
    fn resolve<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Vec<Endpoint>> {
        Box::pin(async { Ok(vec![endpoint.clone()]) })
    }
}

/// TCP, TLS and Unix sockets of this machine.
#[derive(Clone, Debug, Default)]
pub struct Network {
    tls: Option<Tls>,
    set_options: Option<fn(&TcpStream) -> io::Result<()>>,
}

impl Network {
    /// Uses this TLS configuration. The default trusts the system's authorities.
    pub fn with_tls(tls: Tls) -> Self {
        Self { tls: Some(tls), set_options: None }
    }

    /// Calls this function for each new TCP socket.
    #[doc(hidden)]
    #[must_use]
    pub fn with_options(self, set_options: fn(&TcpStream) -> io::Result<()>) -> Self {
        Self { set_options: Some(set_options), ..self }
    }

    async fn tcp(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let stream = tcp(host, port).await?;
        self.set_options.map_or(Ok(()), |set_options| set_options(&stream))?;
        Ok(stream)
    }
}

impl Transport for Network {
    fn open<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Socket> {
        Box::pin(async move {
            match endpoint {
                Endpoint::Tcp { host, port } => {
                    let (reader, writer) = self.tcp(host, *port).await?.into_split();
                    Ok(Socket::of_halves(reader, writer))
                }
                Endpoint::Tls { host, port, name } => {
                    let tls = match &self.tls {
                        Some(tls) => tls.clone(),
                        None => Tls::system()?,
                    };
                    let name = name.clone().try_into().map_err(io::Error::other)?;
                    let stream = self.tcp(host, *port).await?;
                    Ok(Socket::new(TlsConnector::from(tls.rustls_config()).connect(name, stream).await?))
                }
                Endpoint::Unix(path) => {
                    let (reader, writer) = UnixStream::connect(path).await?.into_split();
                    Ok(Socket::of_halves(reader, writer))
                }
                Endpoint::InProcess(_) | Endpoint::BeyondProcess(_) => {
                    let problem = "to reach a node in this process, use the transport that the node provides";
                    Err(io::Error::new(io::ErrorKind::Unsupported, problem))
                }
            }
        })
    }

    fn resolve<'a>(&'a self, endpoint: &'a Endpoint) -> Opening<'a, Vec<Endpoint>> {
        Box::pin(async move {
            let (Endpoint::Tcp { host, port } | Endpoint::Tls { host, port, .. }) = endpoint else {
                return Ok(vec![endpoint.clone()]);
            };
            let addrs = lookup_host((host.as_str(), *port)).await?;
            let hosts = addrs.map(|addr| addr.ip().to_string());
            Ok(match endpoint {
                Endpoint::Tls { name, .. } => {
                    hosts.map(|host| Endpoint::Tls { host, port: *port, name: name.clone() }).collect()
                }
                _ => hosts.map(|host| Endpoint::Tcp { host, port: *port }).collect(),
            })
        })
    }
}

/// The result of the first socket that gets an answer. A load balancer, such as a Service of Kubernetes, can lead
/// a socket to a dead host, and then does so with all of its retransmissions.
///
/// Each socket starts with another address, and goes on to the next one if it is refused.
async fn first_answer(addrs: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut sockets = JoinSet::new();
    loop {
        let rotated: Vec<_> = addrs.iter().copied().cycle().skip(sockets.len()).take(addrs.len()).collect();
        sockets.spawn(async move { TcpStream::connect(rotated.as_slice()).await });
        let has_room = sockets.len() < SOCKETS_MAX;
        tokio::select! {
            biased;
            Some(answer) = sockets.join_next() => return answer?,
            () = sleep(REDIAL), if has_room => {}
        }
    }
}

async fn tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = first_answer(lookup_host((host, port)).await?.collect()).await?;
    // A connection to a free port of the ephemeral range can connect to itself. With many retries this
    // happens sooner or later, and the server could not use its port.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    // Writes are already combined, so Nagle's algorithm would only add latency.
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// The error of a [`Transport`] whose server will not return. The client does not retry.
#[derive(Clone, Copy, Debug, Default, thiserror::Error)]
#[error("the node has stopped for good")]
pub struct ServerEnded;

impl From<ServerEnded> for io::Error {
    fn from(ended: ServerEnded) -> Self {
        Self::new(io::ErrorKind::NotConnected, ended)
    }
}

/// The error of a [`Transport`] that connected, but failed to establish TLS.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct TlsFailed(Box<dyn std::error::Error + Send + Sync>);

impl TlsFailed {
    /// With the error of the TLS library.
    pub fn new(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(error.into())
    }
}

impl From<TlsFailed> for io::Error {
    fn from(failed: TlsFailed) -> Self {
        Self::new(io::ErrorKind::InvalidData, failed)
    }
}

/// Whether the error says that the server will not return.
pub(crate) fn has_ended(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<ServerEnded>)
}

/// Whether TLS failed, not the stream below it.
pub(crate) fn is_tls(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<TlsFailed>() || inner.is::<tokio_rustls::rustls::Error>())
}

#[cfg(test)]
mod tests {
    use tokio::{net::TcpSocket, time::timeout};

    use super::*;

    #[tokio::test]
    async fn a_silent_first_address_does_not_hide_the_others() {
        let listeners = [0, 8].map(|backlog| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket.listen(backlog).unwrap()
        });
        let [silent, alive] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        // With a full backlog, Linux ignores further connections.
        let _waiting = TcpStream::connect(silent).await.unwrap();
        let stream = timeout(Duration::from_secs(20), first_answer(vec![silent, alive])).await.unwrap();
        assert_eq!(stream.unwrap().peer_addr().unwrap(), alive);
    }
}
