//! Accepting connections.

pub(crate) mod per_address;
pub(crate) mod rate;

use std::{
    io::{self, Write as _},
    net::{IpAddr, SocketAddr, TcpListener},
    os::{
        fd::AsFd,
        unix::{fs::PermissionsExt as _, net::UnixListener},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_system::os;
use futures_util::future;
use socket2::SockRef;

use crate::{
    CloseReason, Node,
    listen::rate::{AcceptRate, SpareDescriptor, is_out_of_descriptors},
    transport::{Ends, SocketKind},
};

/// Pause after an error of `accept`.
const ACCEPT_REST: Duration = Duration::from_millis(100);

/// Pause after a client was rejected because there are no file descriptors.
const REFUSE_REST: Duration = Duration::from_millis(5);

/// Shortest time between log lines about such errors.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

const BACKLOG: i32 = 4096;

/// An address on which the node cannot listen.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// A TCP address.
    #[error("cannot listen on {addr}: {source}{}", carillon_system::bind::advice(source))]
    Tcp {
        /// The configured address.
        addr: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// A Unix socket.
    #[error("cannot listen on {}: {source}", path.display())]
    Unix {
        /// The configured path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// The addresses for clients.
#[derive(Clone, Debug, Default)]
pub struct ClientAddrs {
    /// The addresses without TLS.
    pub plain: Vec<SocketAddr>,
    /// The address with TLS.
    pub tls: Option<SocketAddr>,
    /// The address for Sentinel clients. It uses TLS if there is no address without it.
    pub sentinel: Option<SocketAddr>,
    /// The Unix socket.
    pub unix: Option<PathBuf>,
    /// The Unix socket's permissions, if they differ from the process's umask.
    pub unix_mode: Option<u32>,
}

impl ClientAddrs {
    /// Reserves the ports without accepting clients: connections are refused until [`Listeners::bind`], and
    /// no other process can use the ports.
    pub fn reserve(mut self) -> Result<ReservedPorts, ListenError> {
        let mut sockets = bind_all(&mut self.plain, bind_socket)?;
        for addr in [&mut self.tls, &mut self.sentinel].into_iter().flatten() {
            sockets.push(bind(addr, |addr| bind_socket(addr, false))?);
        }
        Ok(ReservedPorts {
            addrs: self,
            _sockets: sockets.into_iter().filter_map(os::reserve_port).collect(),
        })
    }

    /// The port for clients: the one without TLS, if it exists.
    pub fn port(&self) -> u16 {
        self.plain.first().or(self.tls.as_ref()).map_or(0, SocketAddr::port)
    }

    /// The addresses without TLS, separated by commas.
    pub fn plain_text(&self) -> String {
        self.plain.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")
    }
}

/// Reserved ports. The system does not assign them to outgoing connections, or to processes that ask for any
/// free port.
#[derive(Debug)]
pub struct ReservedPorts {
    /// The addresses, with the assigned ports if the configuration has port 0.
    pub addrs: ClientAddrs,
    /// Bound sockets that do not listen. Empty on macOS, which cannot reserve a port.
    _sockets: Vec<socket2::Socket>,
}

/// The listening sockets.
#[derive(Debug)]
pub struct Listeners {
    tcp: Vec<(TcpListener, TcpPort)>,
    unix: Option<(UnixListener, PathBuf)>,
    /// The addresses, with the assigned ports if the configuration has port 0.
    pub addrs: ClientAddrs,
}

impl Listeners {
    /// Listens on all addresses. Replaces the file of a Unix socket that nobody uses.
    pub fn bind(mut addrs: ClientAddrs) -> Result<Self, ListenError> {
        let plain = bind_all(&mut addrs.plain, listen)?;
        let mut tcp: Vec<_> = plain.into_iter().map(|socket| (socket, TcpPort::default())).collect();
        let others = [
            (&mut addrs.tls, TcpPort { is_tls: true, is_sentinel: false }),
            (&mut addrs.sentinel, TcpPort { is_tls: addrs.plain.is_empty(), is_sentinel: true }),
        ];
        for (addr, port) in others {
            if let Some(addr) = addr {
                tcp.push((bind(addr, |addr| listen(addr, false))?, port));
            }
        }
        let unix = match &addrs.unix {
            None => None,
            Some(path) => {
                let listener = bind_unix(path, addrs.unix_mode)
                    .map_err(|source| ListenError::Unix { path: path.clone(), source })?;
                Some((listener, path.clone()))
            }
        };
        Ok(Self { tcp, unix, addrs })
    }

    /// Accepts connections until the node stops or `closed` completes, then closes the sockets.
    pub async fn serve(self, node: Arc<Node>, closed: impl Future<Output = ()>) -> io::Result<()> {
        let closed = async {
            tokio::select! {
                () = node.stopped() => {}
                () = closed => {}
            }
        };
        self.pass_to(&*node, closed).await
    }

    /// Passes connections to `host` until `closed` completes, then closes the sockets.
    pub async fn pass_to(self, host: &dyn Host, closed: impl Future<Output = ()>) -> io::Result<()> {
        let mut acceptors = Vec::new();
        for (socket, port) in self.tcp {
            acceptors.push(Acceptor::Tcp(tokio::net::TcpListener::from_std(socket)?, port));
        }
        let (unix, path) = self.unix.unzip();
        if let (Some(socket), Some(path)) = (unix, &path) {
            // CLIENT LIST shows the path and port 0, as in Redis.
            let ends = Ends::named(&format!("{}:0", path.display()));
            acceptors.push(Acceptor::Unix(tokio::net::UnixListener::from_std(socket)?, ends));
        }
        tokio::select! {
            _ = accept_at_each(host, &acceptors), if !acceptors.is_empty() => {}
            () = closed => {}
        }
        path.map_or(Ok(()), std::fs::remove_file)
    }
}

/// Serves the connections of listeners: a node or a sidecar.
pub trait Host: Sync {
    /// Limit for new connections in a second; 0 for none.
    fn accepts_per_s(&self) -> u64;

    /// Serves a connection from this address, or returns it with the reason why not.
    fn admit(
        &self,
        kind: SocketKind,
        ends: Ends,
        ip: Option<IpAddr>,
    ) -> Result<(), (SocketKind, CloseReason)>;

    /// A client is rejected, because the process cannot open another file.
    fn note_no_descriptors(&self);
}

impl Host for Node {
    fn accepts_per_s(&self) -> u64 {
        self.settings.live.limits.accepts_per_s.get()
    }

    fn admit(
        &self,
        kind: SocketKind,
        ends: Ends,
        ip: Option<IpAddr>,
    ) -> Result<(), (SocketKind, CloseReason)> {
        self.adopt(kind, ends, ip)
    }

    fn note_no_descriptors(&self) {
        self.count_refused(CloseReason::NoDescriptors);
    }
}

/// The purpose of a TCP port.
#[derive(Clone, Copy, Debug, Default)]
struct TcpPort {
    is_tls: bool,
    is_sentinel: bool,
}

/// A connection, both of its ends, and the client's address without a port.
type Accepted = (SocketKind, Ends, Option<IpAddr>);

/// A listening socket.
enum Acceptor {
    Tcp(tokio::net::TcpListener, TcpPort),
    /// With the name of both ends.
    Unix(tokio::net::UnixListener, Ends),
}

impl Acceptor {
    async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Self::Tcp(listener, port) => {
                let (stream, peer) = listener.accept().await?;
                let stream = stream.into_std()?;
                let local = stream.local_addr()?.to_string().into();
                let ends = Ends { peer: peer.to_string(), local, is_sentinel: port.is_sentinel };
                let kind = if port.is_tls { SocketKind::Tls(stream) } else { SocketKind::Tcp(stream) };
                Ok((kind, ends, Some(peer.ip())))
            }
            Self::Unix(listener, ends) => {
                let stream = listener.accept().await?.0.into_std()?;
                Ok((SocketKind::Unix(stream), ends.clone(), None))
            }
        }
    }
}

/// Boxed, because an `async fn` is compiled in the crate that awaits it, which is not optimised.
fn accept_at_each<'a>(host: &'a dyn Host, acceptors: &'a [Acceptor]) -> future::BoxFuture<'a, Vec<()>> {
    Box::pin(future::join_all(acceptors.iter().map(|acceptor| accept_all(host, acceptor))))
}

/// Passes connections to their host. Errors of a connection do not stop the listener.
async fn accept_all(host: &dyn Host, acceptor: &Acceptor) {
    let (mut rate, mut spare) = (AcceptRate::new(Instant::now()), SpareDescriptor::new().ok());
    let mut warned = None;
    loop {
        let wait = rate.take_turn(host.accepts_per_s(), Instant::now());
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        match acceptor.accept().await {
            Ok((kind, ends, ip)) => {
                if let Err((kind, reason)) = host.admit(kind, ends, ip) {
                    refuse(kind, reason);
                }
            }
            Err(error) if is_out_of_descriptors(&error) => {
                host.note_no_descriptors();
                warn_now_and_then(&mut warned, &error);
                let can_refuse = spare.as_mut().is_some_and(SpareDescriptor::give_up);
                if can_refuse {
                    // The reserved descriptor serves the waiting client. It may have left, so this does not
                    // wait.
                    if let Ok(Ok((kind, ..))) = tokio::time::timeout(Duration::ZERO, acceptor.accept()).await
                    {
                        refuse(kind, CloseReason::NoDescriptors);
                    }
                }
                if let Some(spare) = &mut spare {
                    spare.take_back();
                }
                tokio::time::sleep(if can_refuse { REFUSE_REST } else { ACCEPT_REST }).await;
            }
            Err(error) => {
                warn_now_and_then(&mut warned, &error);
                tokio::time::sleep(ACCEPT_REST).await;
            }
        }
    }
}

fn warn_now_and_then(warned: &mut Option<Instant>, error: &io::Error) {
    if warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
        *warned = Some(Instant::now());
        tracing::warn!(
            %error,
            "cannot accept a connection; retrying. Further failures are not logged for a while",
        );
    }
}

/// Closes a connection that the node rejects.
fn refuse(kind: SocketKind, reason: CloseReason) {
    tracing::debug!(reason = reason.label(), "refused");
    // Fits into the buffer of every new connection.
    let text = b"-ERR max number of clients reached\r\n";
    let _ = match kind {
        SocketKind::Tcp(mut stream) => stream.write_all(text),
        SocketKind::Unix(mut stream) => stream.write_all(text),
        // A TLS client could not read the text, and a client in this process already has the reason.
        SocketKind::Tls(_) | SocketKind::Pipe(_) => Ok(()),
    };
}

/// Binds a socket to an address, and updates the address with the assigned port.
fn bind<S: AsFd>(
    addr: &mut SocketAddr,
    bind: impl Fn(SocketAddr) -> io::Result<S>,
) -> Result<S, ListenError> {
    let tcp_error = |source| ListenError::Tcp { addr: *addr, source };
    let socket = bind(*addr).map_err(tcp_error)?;
    let local = SockRef::from(&socket).local_addr().map_err(tcp_error)?;
    *addr = local.as_socket().ok_or_else(|| tcp_error(io::ErrorKind::AddrNotAvailable.into()))?;
    Ok(socket)
}

/// The same for several addresses. Without IPv6, as in many containers, it skips IPv6 addresses if there are
/// others.
fn bind_all<S: AsFd>(
    addrs: &mut Vec<SocketAddr>,
    socket: impl Fn(SocketAddr, bool) -> io::Result<S>,
) -> Result<Vec<S>, ListenError> {
    // By default, a socket for [::] also uses the IPv4 port.
    let is_v6_only = addrs.iter().any(SocketAddr::is_ipv4);
    let (mut sockets, mut bound, mut skipped) = (Vec::new(), Vec::new(), None);
    for mut addr in std::mem::take(addrs) {
        match bind(&mut addr, |addr| socket(addr, is_v6_only)) {
            Ok(socket) => {
                sockets.push(socket);
                bound.push(addr);
            }
            Err(ListenError::Tcp { source, .. })
                if addr.is_ipv6() && carillon_system::bind::is_without_ipv6(&source) =>
            {
                skipped = Some(ListenError::Tcp { addr, source });
            }
            Err(error) => return Err(error),
        }
    }
    if let Some(error) = skipped {
        if bound.is_empty() {
            return Err(error);
        }
        tracing::debug!(%error, "this machine has no IPv6; skipping the address");
    }
    *addrs = bound;
    Ok(sockets)
}

fn listen(addr: SocketAddr, is_v6_only: bool) -> io::Result<TcpListener> {
    let socket = bind_socket(addr, is_v6_only)?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

fn bind_socket(addr: SocketAddr, is_v6_only: bool) -> io::Result<socket2::Socket> {
    os::check_port_is_free(addr)?;
    let socket = socket2::Socket::new(socket2::Domain::for_address(addr), socket2::Type::STREAM, None)?;
    // A restarted node must get its port although old connections still linger.
    socket.set_reuse_address(true)?;
    if addr.is_ipv6() && is_v6_only {
        socket.set_only_v6(true)?;
    }
    socket.bind(&addr.into())?;
    Ok(socket)
}

fn bind_unix(path: &Path, mode: Option<u32>) -> io::Result<UnixListener> {
    if path.exists() && std::os::unix::net::UnixStream::connect(path).is_err() {
        std::fs::remove_file(path)?;
    }
    let socket = socket2::Socket::new(socket2::Domain::UNIX, socket2::Type::STREAM, None)?;
    socket.bind(&socket2::SockAddr::unix(path)?)?;
    // Before the socket listens.
    if let Some(mode) = mode {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    }
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr, TcpStream};

    use super::*;

    fn refuses(addr: SocketAddr) -> bool {
        TcpStream::connect(addr).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Checks whether an outgoing connection could get this address.
    fn can_be_taken(addr: SocketAddr) -> bool {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        socket.bind(&addr.into()).is_ok()
    }

    #[test]
    fn a_reserved_port_refuses_clients_and_cannot_be_taken() {
        let plain = vec![(Ipv4Addr::LOCALHOST, 0).into()];
        let ports = ClientAddrs { plain, ..ClientAddrs::default() }.reserve().unwrap();
        let addr = ports.addrs.plain[0];
        for _ in 0..2 {
            assert!(refuses(addr) && !can_be_taken(addr));
            let listeners = Listeners::bind(ports.addrs.clone()).unwrap();
            TcpStream::connect(addr).unwrap();
            assert!(ports.addrs.clone().reserve().is_err(), "another node asks for it");
            drop(listeners);
        }
        assert!(refuses(addr) && !can_be_taken(addr));
        drop(ports);
        assert!(can_be_taken(addr));
    }

    #[test]
    fn clients_can_connect_to_every_configured_address() {
        let plain = vec![(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()];
        let listeners = Listeners::bind(ClientAddrs { plain, ..ClientAddrs::default() }).unwrap();
        assert!(listeners.addrs.plain[0].is_ipv4(), "an address without IPv6 is never left out");
        listeners.addrs.plain.iter().for_each(|addr| drop(TcpStream::connect(addr).unwrap()));
    }
}
