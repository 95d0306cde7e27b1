//! The options of TCP connections.

use std::{io, time::Duration};

use carillon_client::Socket;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// The silence after which the kernel probes another host, and the interval of its probes.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// The kernel's buffer for the input of a shared sidecar. That is enough for about 100 MiB a second within a data centre.
const INPUT_BYTES: usize = 128 * 1024;

/// Prepares the connection of a client, which must not block. `is_shared` says that the sidecar serves several pods.
pub fn tcp_socket(stream: std::net::TcpStream, is_shared: bool) -> io::Result<Socket> {
    let stream = TcpStream::from_std(stream)?;
    stream.set_nodelay(true)?;
    probe_when_silent(&stream)?;
    if is_shared {
        limit_buffers(&stream)?;
    }
    let (reader, writer) = stream.into_split();
    Ok(Socket::of_halves(reader, writer))
}

/// Lets the kernel end a silent connection whose other host is dead.
pub(crate) fn probe_when_silent(stream: &TcpStream) -> io::Result<()> {
    let probes = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE).with_retries(3);
    SockRef::from(stream).set_tcp_keepalive(&probes)
}

/// Prepares the socket of a link.
pub(crate) fn prepare_link(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_notsent_lowat(carillon_proto::link::UNSENT_BYTES_MAX)?;
    // Otherwise the kernel would deliver the commands of an abandoned link minutes later, when nobody recognises the copies.
    socket.set_linger(Some(Duration::ZERO))
}

/// Keeps a backlog in the sidecar's own buffers, which count for its pod. The kernel would hold megabytes for each slow reader, and
/// charge them to the memory limit that all pods share.
pub(crate) fn limit_buffers(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_notsent_lowat(16 * 1024)?;
    socket.set_recv_buffer_size(INPUT_BYTES)
}
