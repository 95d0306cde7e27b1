//! What the kernel reports, in the same form on every system.

use std::{net::SocketAddr, time::Duration};

/// The processor time of all threads of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuTime {
    /// Outside the kernel.
    pub user: Duration,
    /// In the kernel.
    pub system: Duration,
}

/// What a process uses.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// Processor time so far, with a resolution of 10 ms or better.
    pub cpu: Duration,
    /// Resident memory.
    pub resident_bytes: u64,
}

/// Why an earlier datagram has not arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatagramError {
    /// No process has this port. An IPv4 address is never mapped to IPv6.
    PortClosed(SocketAddr),
    /// The network carries only smaller packets.
    TooLarge {
        /// Their size, in bytes.
        mtu: u32,
        /// The destination.
        peer: Option<SocketAddr>,
    },
}

/// An event of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Ready {
    /// The number with which the socket was added to the poller.
    pub client: usize,
    /// There is input, the end of the stream, or an error.
    pub read: bool,
    /// The socket is writable.
    pub write: bool,
}
