//! Options of TCP and UDP sockets.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket},
    os::fd::AsFd,
    time::Duration,
};

use socket2::{SockRef, Socket};

use crate::os::reports::DatagramError;

/// Only keep-alive probes and TCP's own limit for retransmissions detect a dead host.
pub const REPORTS_SILENT_HOSTS: bool = false;

/// The kernel's setting that limits [`size_buffers`].
pub const BUFFER_LIMITS: &str = "kern.ipc.maxsockbuf";

/// How long to wait for a listener on this machine. A firewall can drop the attempt.
const PROBE_TIME_MAX: Duration = Duration::from_millis(100);

/// Fails if a program accepts connections at this address. With `SO_REUSEADDR`, macOS binds 127.0.0.1 beside another program's
/// 0.0.0.0, and the new socket then takes that program's clients.
pub fn check_port_is_free(mut addr: SocketAddr) -> io::Result<()> {
    match addr.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => addr.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => addr.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    let is_own = addr.port() != 0 && UdpSocket::bind((addr.ip(), 0)).is_ok();
    if is_own && TcpStream::connect_timeout(&addr, PROBE_TIME_MAX).is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    Ok(())
}

/// Closes the socket. On macOS, it would prevent the listener from binding the same address.
pub fn reserve_port(_: Socket) -> Option<Socket> {
    None
}

/// Fails: macOS has no `TCP_USER_TIMEOUT`. See [`REPORTS_SILENT_HOSTS`].
pub fn set_user_timeout(_: &impl AsFd, _: Duration) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing: the size of the send buffer is the limit.
pub fn limit_unsent(_: &impl AsFd, _: u32) {}

/// Requests buffers of this size in both directions. Returns the granted size of the receive buffer.
pub fn size_buffers(socket: &UdpSocket, mut bytes: usize) -> usize {
    let socket = SockRef::from(socket);
    // macOS can reject a size above its limit (ENOBUFS), and then keeps a send buffer of 9 KiB.
    while bytes > 0 && socket.set_send_buffer_size(bytes).and(socket.set_recv_buffer_size(bytes)).is_err() {
        bytes /= 2;
    }
    socket.recv_buffer_size().unwrap_or_default()
}

/// Fails: macOS reports errors only to connected sockets.
pub fn keep_datagram_errors(_: &UdpSocket) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Reports none, for the same reason.
pub fn read_datagram_errors(_: &UdpSocket, _: impl FnMut(DatagramError)) {}
