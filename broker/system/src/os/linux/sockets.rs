//! Options of TCP and UDP sockets.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    os::fd::{AsFd, AsRawFd as _},
    time::Duration,
};

use nix::{
    errno::Errno,
    sys::socket::{
        ControlMessageOwned::{Ipv4RecvErr, Ipv6RecvErr},
        MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt,
    },
};
use socket2::{SockRef, Socket};

use crate::os::reports::DatagramError;

/// Whether the kernel can report that a host does not acknowledge data.
pub const REPORTS_SILENT_HOSTS: bool = true;

/// The kernel's settings that limit [`size_buffers`].
pub const BUFFER_LIMITS: &str = "net.core.rmem_max and wmem_max";

/// Limit for the errors that are read at a time, so that a flood of them does not hold the thread.
const ERRORS_MAX: usize = 256;

/// Room for the control messages of an error.
const CONTROL_BYTES: usize = 512;

/// Returns a bound socket if it can stay open to reserve its port. Linux allows another socket to listen on the same address, because both
/// may reuse it.
pub fn reserve_port(bound: Socket) -> Option<Socket> {
    Some(bound)
}

/// Does nothing: Linux refuses to bind an address on which another socket accepts connections.
pub fn check_port_is_free(_: SocketAddr) -> io::Result<()> {
    Ok(())
}

/// Sets TCP's timeout for missing acknowledgements and for a closed window.
pub fn set_user_timeout(socket: &impl AsFd, time: Duration) -> io::Result<()> {
    SockRef::from(socket).set_tcp_user_timeout(Some(time))
}

/// Limits the data that TCP accepts before it can send it.
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) {
    // A sandbox may lack this option.
    let _ = SockRef::from(socket).set_tcp_notsent_lowat(bytes);
}

/// Requests buffers of this size in both directions. Returns the granted size of the receive buffer.
pub fn size_buffers(socket: &UdpSocket, bytes: usize) -> usize {
    let socket = SockRef::from(socket);
    let _ = socket.set_send_buffer_size(bytes);
    let _ = socket.set_recv_buffer_size(bytes);
    // Linux reports twice the size.
    socket.recv_buffer_size().unwrap_or_default() / 2
}

/// Lets the kernel queue the errors of sent datagrams: `IP_RECVERR` in ip(7).
pub fn keep_datagram_errors(socket: &UdpSocket) -> io::Result<()> {
    // A socket for IPv6 can have peers with IPv4, too.
    let mut result = setsockopt(socket, sockopt::Ipv4RecvErr, &true);
    if socket.local_addr()?.is_ipv6() {
        result = setsockopt(socket, sockopt::Ipv6RecvErr, &true);
    }
    Ok(result?)
}

/// Empties that queue.
pub fn read_datagram_errors(socket: &UdpSocket, mut report: impl FnMut(DatagramError)) {
    let mut control = vec![0; CONTROL_BYTES];
    for _ in 0..ERRORS_MAX {
        let (socket, flags) = (socket.as_raw_fd(), MsgFlags::MSG_ERRQUEUE);
        let Ok(error) = recvmsg::<SockaddrStorage>(socket, &mut [], Some(&mut control), flags) else {
            return;
        };
        let cause = error.cmsgs().into_iter().flatten().find_map(|message| match message {
            Ipv4RecvErr(cause, _) | Ipv6RecvErr(cause, _) => Some(cause),
            _ => None,
        });
        let Some(cause) = cause else { continue };
        let peer = error.address.as_ref().and_then(destination);
        if cause.ee_errno == Errno::EMSGSIZE as u32 {
            report(DatagramError::TooLarge { mtu: cause.ee_info, peer });
        } else if cause.ee_errno == Errno::ECONNREFUSED as u32
            && let Some(peer) = peer
        {
            report(DatagramError::PortClosed(peer));
        }
    }
}

fn destination(addr: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = addr.as_sockaddr_in().map(|addr| (addr.ip(), addr.port()).into());
    v4.or_else(|| addr.as_sockaddr_in6().map(|addr| (addr.ip().to_canonical(), addr.port()).into()))
}
