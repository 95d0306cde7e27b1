//! Client streams: TCP, TLS and Unix sockets, the pipe inside this process, and the lanes of links.

pub(crate) mod tls;

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    ops::RangeInclusive,
    os::fd::{AsFd, AsRawFd},
    rc::Rc,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use carillon_proto::pipe::NodeEnd;
use carillon_proto::session::PATIENCE;
use carillon_system::os;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::Interest,
    net::{TcpStream, UnixStream},
};

use crate::{
    CloseReason, Node,
    link::Lane,
    listen::per_address::AddressSlot,
    transport::tls::{Tls, TlsStream},
};

/// How to distinguish a dead peer from a silent one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Liveness {
    /// Seconds of silence before the first keep-alive probe; 0 disables probes.
    pub(crate) keepalive_s: u64,
    /// Milliseconds for which data may stay unacknowledged and probes unanswered.
    pub(crate) user_timeout_ms: u64,
    /// Only the kernel handles unacknowledged data.
    pub(crate) is_left_to_kernel: bool,
}

impl Liveness {
    /// The settings for the connection with this id. Its first probe is up to twice as early, and its timeout
    /// stays the same. After a message for everyone, thousands of clients fall silent together. When all were
    /// probed at the same moment, some lost every probe and were disconnected.
    pub(crate) fn spread(self, client: u64) -> Self {
        Self { keepalive_s: self.keepalive_s - client % (self.keepalive_s / 2 + 1), ..self }
    }
}

/// A small receive buffer. Linux doubles it, which is its initial size.
const RECEIVED_BYTES_MAX: usize = 64 * 1024;

/// The number of keep-alive probes without an answer that end a connection. One must be able to get lost, and Linux accepts up to 127.
const PROBES: RangeInclusive<u64> = 2..=127;

/// An accepted connection, before it reaches its shard.
#[derive(Debug)]
pub(crate) struct Socket {
    pub(crate) kind: SocketKind,
    pub(crate) caller: Caller,
}

/// The origin of a connection.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) ends: Ends,
    /// Counts the connection for its address; none for a Unix socket.
    pub(crate) address_slot: Option<AddressSlot>,
}

/// Both ends of a connection, for CLIENT LIST.
#[derive(Clone, Debug)]
pub struct Ends {
    /// The client's address.
    pub peer: String,
    /// The address it connected to.
    pub(crate) local: Arc<str>,
    /// It is an address for Sentinel clients.
    pub(crate) is_sentinel: bool,
}

impl Ends {
    /// Ends without addresses, which share a name.
    pub(crate) fn named(name: &str) -> Self {
        Self { peer: name.to_owned(), local: name.into(), is_sentinel: false }
    }
}

/// A new connection.
#[derive(Debug)]
pub enum SocketKind {
    /// Without TLS.
    Tcp(std::net::TcpStream),
    /// A TCP connection that uses TLS.
    Tls(std::net::TcpStream),
    /// From a Unix socket.
    Unix(std::os::unix::net::UnixStream),
    /// From inside this process.
    Pipe(NodeEnd),
}

/// A connection in its shard's runtime.
#[derive(Debug)]
pub(crate) enum Stream {
    Tcp(TcpStream),
    Tls(Rc<TlsStream>),
    Unix(UnixStream),
    Pipe(NodeEnd),
    Lane(Box<Lane>),
}

/// Applies an expression to the socket below any protocol. The further arms are for the streams without one.
macro_rules! on_socket {
    ($stream:expr, $inner:ident => $call:expr, $($pattern:pat => $other:expr),+) => {
        match $stream {
            Stream::Tcp($inner) => $call,
            Stream::Tls(tls) => {
                let $inner = &tls.socket;
                $call
            }
            Stream::Unix($inner) => $call,
            $($pattern => $other,)+
        }
    };
}

impl Stream {
    /// `tls` is set if there can be TLS connections.
    pub(crate) fn new(kind: SocketKind, liveness: Liveness, tls: Option<&Tls>) -> io::Result<Self> {
        Ok(match kind {
            SocketKind::Tcp(socket) => Self::Tcp(new_tcp(socket, liveness)?),
            SocketKind::Tls(socket) => {
                let tls = tls.ok_or_else(|| io::Error::other("there are no certificates"))?;
                Self::Tls(Rc::new(tls.accept(new_tcp(socket, liveness)?)?))
            }
            SocketKind::Unix(socket) => Self::Unix(UnixStream::from_std(socket)?),
            SocketKind::Pipe(end) => Self::Pipe(end),
        })
    }

    /// Lets a sidecar begin its link at the port with TLS as it does without, if it can recognise the node, and needs no certificate.
    pub(crate) fn admit_link(&self, node: &Node) {
        if let Self::Tls(stream) = self
            && node.link_tls.get().is_some_and(Tls::has_files)
            && !node.tls.get().is_some_and(Tls::requires_certificates)
        {
            stream.admit_link();
        }
    }

    /// The same socket for a link, with encryption if it has none and may leave the machine.
    pub(crate) fn for_link(&self, node: &Node) -> io::Result<Self> {
        self.tcp().inspect(|socket| os::limit_unsent(*socket, carillon_proto::link::UNSENT_BYTES_MAX));
        let encrypted = |socket: &TcpStream| {
            let tls = match node.link_tls.get() {
                Some(tls) => tls,
                None => Tls::self_signed().map(|new| node.link_tls.get_or_init(|| new))?,
            };
            tls.accept(TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?).map(Rc::new)
        };
        Ok(match self {
            Self::Tcp(stream) => Self::Tls(encrypted(stream)?),
            Self::Tls(stream) if stream.is_plain_link() => Self::Tls(encrypted(&stream.socket)?),
            Self::Tls(stream) => Self::Tls(Rc::clone(stream)),
            Self::Unix(stream) => {
                Self::Unix(UnixStream::from_std(stream.as_fd().try_clone_to_owned()?.into())?)
            }
            Self::Pipe(_) | Self::Lane(_) => return Err(io::Error::other("it needs a socket of its own")),
        })
    }

    #[inline]
    pub(crate) fn lane(&self) -> Option<&Lane> {
        if let Self::Lane(lane) = self { Some(lane) } else { None }
    }

    pub(crate) fn is_unix(&self) -> bool {
        matches!(self.lane().map_or(self, Lane::carrier), Self::Unix(_))
    }

    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// The file descriptor for CLIENT LIST; -1 without a socket.
    pub(crate) fn fd(&self) -> i32 {
        on_socket!(self, stream => stream.as_raw_fd(), Self::Pipe(_) => -1, Self::Lane(lane) => lane.carrier().fd())
    }

    /// Sends the reason for the end to a client in this process, which has no access to the log.
    pub(crate) fn set_end(&self, reason: CloseReason) {
        if let Self::Pipe(pipe) = self {
            pipe.set_end(reason.label());
        }
    }

    /// The addresses of the node and the client, if the kernel knows the connection.
    pub(crate) fn addrs(&self) -> Option<(SocketAddr, SocketAddr)> {
        let Some(socket) = self.tcp() else { return self.lane()?.addrs() };
        socket.local_addr().ok().zip(socket.peer_addr().ok())
    }

    /// Sets the kernel's timeout for missing acknowledgements and for a closed window.
    pub(crate) fn give_up_after(&self, time: Duration) {
        if let Some(socket) = self.tcp().filter(|_| !time.is_zero()) {
            // Fails if the connection has ended.
            let _ = os::set_user_timeout(socket, time);
        }
    }

    /// Prevents the growth of the kernel's receive buffer, for a client that must wait for memory: thousands of them took gigabytes. The
    /// connection keeps this size for good. A buffer that has grown already stays, because the kernel would drop data.
    pub(crate) fn keep_receive_buffer_small(&self) {
        self.lane().inspect(|lane| lane.keep_window_small());
        if let Some(socket) = self.tcp().map(SockRef::from)
            && socket.recv_buffer_size().is_ok_and(|bytes| bytes <= 2 * RECEIVED_BYTES_MAX)
        {
            let _ = socket.set_recv_buffer_size(RECEIVED_BYTES_MAX);
        }
    }

    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(stream) => Some(stream),
            Self::Tls(tls) => Some(&tls.socket),
            Self::Unix(_) | Self::Pipe(_) | Self::Lane(_) => None,
        }
    }

    pub(crate) fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(stream) => stream.poll_read_ready(context),
            Self::Tls(stream) => stream.poll_read_ready(context),
            Self::Unix(stream) => stream.poll_read_ready(context),
            Self::Pipe(pipe) => pipe.poll_readable(context).map(Ok),
            Self::Lane(lane) => lane.poll_read_ready(context).map(Ok),
        }
    }

    pub(crate) fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_socket!(self, stream => stream.poll_write_ready(context),
            Self::Pipe(pipe) => pipe.poll_writable(context).map(Ok),
            Self::Lane(lane) => lane.poll_write_ready(context)
        )
    }

    /// Reads available data into the free capacity of `buffer`.
    pub(crate) fn try_read(&self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let room = buffer.capacity() - buffer.len();
        let count = match self {
            Self::Tcp(stream) => stream.try_read_buf(buffer)?,
            Self::Tls(stream) => return stream.try_read(buffer),
            Self::Unix(stream) => stream.try_read_buf(buffer)?,
            Self::Pipe(pipe) => return pipe.try_read(buffer),
            Self::Lane(lane) => return lane.try_read(buffer),
        };
        if 0 < count && count < room {
            let _ = on_socket!(self, stream => stream.try_io(Interest::READABLE, emptied), _ => Ok(()));
        }
        Ok(count)
    }

    pub(crate) fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match (self, slices) {
            (Self::Tcp(stream), [slice]) => or_ask_kernel(stream.try_write(slice), stream, slices),
            (Self::Tcp(stream), _) => or_ask_kernel(stream.try_write_vectored(slices), stream, slices),
            (Self::Tls(stream), _) => stream.try_write(slices),
            (Self::Unix(stream), [slice]) => or_ask_kernel(stream.try_write(slice), stream, slices),
            (Self::Unix(stream), _) => or_ask_kernel(stream.try_write_vectored(slices), stream, slices),
            (Self::Lane(lane), _) => Ok(slices.first().map_or(0, |first| lane.send(first))),
            (Self::Pipe(_), _) => unreachable!("what waits for it is handed over in pieces"),
        }
    }

    /// Received bytes that [`try_read`](Self::try_read) cannot return yet.
    pub(crate) fn undecrypted_bytes(&self) -> usize {
        if let Self::Tls(stream) = self { stream.undecrypted_bytes() } else { 0 }
    }

    /// Whether [`try_write`](Self::try_write) has accepted data that the socket has not.
    pub(crate) fn has_unsent(&self) -> bool {
        matches!(self, Self::Tls(stream) if stream.has_unsent())
    }

    /// Sends that data.
    pub(crate) fn send_unsent(&self) -> io::Result<()> {
        if let Self::Tls(stream) = self { stream.send_unsent() } else { Ok(()) }
    }

    /// Whether the connection cannot receive commands yet.
    pub(crate) fn is_handshaking(&self) -> bool {
        matches!(self, Self::Tls(stream) if stream.is_handshaking())
    }

    /// Sends FIN after the written data.
    pub(crate) fn finish(&self) -> io::Result<()> {
        if let Self::Tls(stream) = self {
            stream.close_notify();
        }
        self.cut()
    }

    /// The same without the data that waits for encryption or for the socket, which would need a lease.
    pub(crate) fn cut(&self) -> io::Result<()> {
        let how = std::net::Shutdown::Write;
        on_socket!(self, stream => SockRef::from(stream).shutdown(how), Self::Pipe(pipe) => {
            pipe.finish();
            Ok(())
        }, Self::Lane(lane) => {
            lane.close();
            Ok(())
        })
    }
}

/// For `try_io` after a short read, which has emptied the socket. Clearing the readiness avoids a read without data; new data sets it again.
fn emptied() -> io::Result<()> {
    Err(io::ErrorKind::WouldBlock.into())
}

/// Repeats a write that the runtime has refused. It takes a socket for full until it checks all sockets again, after 61 tasks. In a flood
/// of large messages, that is 100 ms later.
fn or_ask_kernel(
    written: io::Result<usize>,
    socket: &impl AsFd,
    slices: &[IoSlice<'_>],
) -> io::Result<usize> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            SockRef::from(socket).send_vectored(slices)
        }
        other => other,
    }
}

/// The kernel takes this much for a client that does not read, instead of 4 MiB. A container's limit counts that memory, and the budget
/// of the clients cannot. Data in flight has no such limit.
const UNSENT_BYTES_MAX: u32 = 256 * 1024;

fn new_tcp(socket: std::net::TcpStream, liveness: Liveness) -> io::Result<TcpStream> {
    socket.set_nodelay(true)?;
    os::limit_unsent(&socket, UNSENT_BYTES_MAX);
    set_liveness(&SockRef::from(&socket), liveness)?;
    TcpStream::from_std(socket)
}

/// Lets the kernel detect a dead peer of an idle connection within the timeout, instead of its default of two
/// hours. `hosts` handles the other cases.
fn set_liveness(socket: &SockRef<'_>, liveness: Liveness) -> io::Result<()> {
    if liveness.keepalive_s > 0 {
        let (count, interval_s) = probes(liveness);
        let keepalive = TcpKeepalive::new()
            .with_time(Duration::from_secs(liveness.keepalive_s))
            .with_interval(Duration::from_secs(interval_s))
            .with_retries(count as u32);
        socket.set_tcp_keepalive(&keepalive)?;
    }
    if liveness.is_left_to_kernel && liveness.user_timeout_ms > 0 {
        os::set_user_timeout(&**socket, Duration::from_millis(liveness.user_timeout_ms))?;
    }
    Ok(())
}

/// The number of unanswered probes after which a silent host is dead, and the seconds between them. Together they fill the timeout.
fn probes(liveness: Liveness) -> (u64, u64) {
    let timeout_s = if liveness.user_timeout_ms == 0 {
        PATIENCE.as_secs()
    } else {
        liveness.user_timeout_ms.div_ceil(1000)
    };
    let time_s = timeout_s.saturating_sub(liveness.keepalive_s).max(*PROBES.start());
    let interval_s = time_s.div_ceil(*PROBES.end());
    (time_s.div_ceil(interval_s), interval_s)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_clients_are_probed_at_different_times_with_the_same_time_limit() {
        let liveness = Liveness { keepalive_s: 4, user_timeout_ms: 6000, is_left_to_kernel: false };
        let mut probed_at = [0; 5];
        for client in 1..=9_000 {
            let own = liveness.spread(client);
            probed_at[own.keepalive_s as usize] += 1;
            assert_eq!(probes(own), (6 - own.keepalive_s, 1));
        }
        assert_eq!(probed_at, [0, 0, 3_000, 3_000, 3_000]);
        for user_timeout_ms in [0, 900_000] {
            assert_eq!(probes(Liveness { user_timeout_ms, ..liveness }), (112, 8));
        }
        for keepalive_s in [0, 1] {
            assert_eq!(Liveness { keepalive_s, ..liveness }.spread(7).keepalive_s, keepalive_s);
        }
    }
}
