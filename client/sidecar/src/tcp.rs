//! The options of TCP connections.

use std::{io, time::Duration};

use carillon_client::Socket;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// The silence after which the kernel probes another host, and the interval of its probes.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// Prepares the connection of a client, which must not block.
pub fn tcp_socket(stream: std::net::TcpStream) -> io::Result<Socket> {
    let stream = TcpStream::from_std(stream)?;
    stream.set_nodelay(true)?;
    probe_when_silent(&stream)?;
    let (reader, writer) = stream.into_split();
    Ok(Socket::of_halves(reader, writer))
}

/// Lets the kernel end a silent connection whose other host is dead.
pub(crate) fn probe_when_silent(stream: &TcpStream) -> io::Result<()> {
    let probes = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE).with_retries(3);
    SockRef::from(stream).set_tcp_keepalive(&probes)
}
