//! The UDP socket below QUIC, which also learns that a peer's port is closed.
//!
//! When a process has ended, its system answers datagrams with *port unreachable* (ICMP, RFC 792). Only the answers to the flow of the links
//! prove that. Linux sends about six answers to each host and then one a second, and the links use them up. A firewall or NAT can also
//! reject a new flow to a running peer. With `IP_RECVERR` (ip(7)), this socket gets those answers. macOS does not report them.

use std::{
    collections::VecDeque,
    io::{self, IoSliceMut},
    net::{SocketAddr, UdpSocket},
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use carillon_system::{
    lock::lock,
    os::{self, DatagramError},
};
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit, UdpSocketState},
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    time::Sleep,
};

/// Limit for the addresses whose rejections are remembered: more than a cluster has nodes.
const REJECTIONS_MAX: usize = 64;

/// Attempts to send a datagram. The system reports the error of an earlier datagram, for any peer, instead of sending the next one.
const SEND_ATTEMPTS: usize = 3;

/// Pause when the send buffer is full. After the first error, tokio would report the socket as writable for ever.
const FULL_PAUSE: Duration = Duration::from_millis(1);

/// QUIC's 1200 bytes (RFC 9000, section 14) and the headers of UDP and IPv4. Every network with IPv6 carries enough.
const MTU_MIN: u32 = 1228;

/// A node's socket for all its links.
#[derive(Debug)]
pub(super) struct PeerSocket {
    socket: AsyncFd<UdpSocket>,
    state: UdpSocketState,
    /// The last datagram did not fit into the send buffer.
    is_full: AtomicBool,
    /// The last MTU that the log has called too small, or 0.
    reported_mtu: AtomicU32,
    /// When each address last rejected a datagram, the latest one first.
    rejections: Mutex<VecDeque<(SocketAddr, Instant)>>,
}

impl PeerSocket {
    /// Registers a socket with the current runtime.
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        if let Err(error) = os::keep_datagram_errors(&socket) {
            tracing::info!(%error, "the system reports no closed ports; replacing a killed leader takes an election");
        }
        Ok(Self {
            state: UdpSocketState::new((&socket).into())?,
            // tokio's own UDP socket would also wake the thread after each sent datagram, because it is writable again.
            #[allow(deprecated, reason = "sound for an owned socket; its successor needs unsafe code")]
            socket: AsyncFd::with_interest(socket, Interest::READABLE)?,
            is_full: AtomicBool::new(false),
            reported_mtu: AtomicU32::new(0),
            rejections: Mutex::default(),
        })
    }

    /// Sends a byte that a running peer ignores, because it is no packet of QUIC.
    pub(super) fn probe(&self, destination: SocketAddr) {
        let _ = self.try_send(&Transmit {
            destination,
            ecn: None,
            contents: &[0],
            segment_size: None,
            src_ip: None,
        });
    }

    /// When this address last rejected a datagram.
    pub(super) fn rejected_at(&self, addr: SocketAddr) -> Option<Instant> {
        self.read_errors();
        let addr = canonical(addr);
        lock(&self.rejections).iter().find_map(|(by, at)| (*by == addr).then_some(*at))
    }

    /// Logs an MTU with which no link can work. Larger ones only answer the probes of QUIC.
    fn report_mtu(&self, mtu: u32, peer: Option<SocketAddr>) {
        if (1..MTU_MIN).contains(&mtu) && self.reported_mtu.swap(mtu, Relaxed) != mtu {
            tracing::error!(
                peer = peer.map(|addr| tracing::field::display(addr.ip())),
                "the network to a peer has an MTU of {mtu} bytes, and links need {MTU_MIN}; \
                 raise the MTU of the interface or tunnel, or use another network for --peers"
            );
        }
    }

    /// Empties the queue of errors, which shares its memory with received datagrams.
    fn read_errors(&self) {
        os::read_datagram_errors(self.socket.get_ref(), |error| match error {
            DatagramError::TooLarge { mtu, peer } => self.report_mtu(mtu, peer),
            DatagramError::PortClosed(addr) => {
                let mut rejections = lock(&self.rejections);
                rejections.retain(|(by, _)| *by != addr);
                rejections.push_front((addr, Instant::now()));
                rejections.truncate(REJECTIONS_MAX);
            }
        });
    }
}

fn canonical(addr: SocketAddr) -> SocketAddr {
    (addr.ip().to_canonical(), addr.port()).into()
}

impl AsyncUdpSocket for PeerSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(SendPause { socket: self, pause: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        for _ in 0..SEND_ATTEMPTS {
            match self.state.try_send(self.socket.get_ref().into(), transmit) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_full.store(true, Relaxed);
                    return Err(error);
                }
                Err(error) => {
                    tracing::debug!(to = %transmit.destination, %error, "a datagram was not sent");
                    self.read_errors();
                }
            }
        }
        // For QUIC, a datagram that cannot be sent is a lost one.
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut readable = ready!(self.socket.poll_read_ready(context))?;
            match self.state.recv(self.socket.get_ref().into(), buffers, meta) {
                Ok(count) => {
                    if count < buffers.len() {
                        // The socket is empty, which saves the call that would say so.
                        readable.clear_ready();
                    }
                    return Poll::Ready(Ok(count));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => readable.clear_ready(),
                Err(_) => self.read_errors(),
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.get_ref().local_addr()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }
}

/// Delays a connection that has found the send buffer full.
#[derive(Debug)]
struct SendPause {
    socket: Arc<PeerSocket>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl UdpPoller for SendPause {
    fn poll_writable(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.socket.is_full.swap(false, Relaxed) {
            self.pause = Some(Box::pin(tokio::time::sleep(FULL_PAUSE)));
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_rejection_names_its_peer_and_costs_no_other_datagram() {
        for loopback in ["127.0.0.1:0", "[::1]:0", "[::ffff:127.0.0.1]:0"] {
            let Ok(running) = UdpSocket::bind(loopback) else {
                carillon_not_checked::not_checked("ipv6", &format!("this machine has no {loopback}"));
                continue;
            };
            running.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            let socket = PeerSocket::new(UdpSocket::bind(loopback).unwrap()).unwrap();
            let ended = UdpSocket::bind(loopback).unwrap().local_addr().unwrap();
            socket.probe(ended);
            socket.probe(running.local_addr().unwrap());
            assert_eq!(running.recv(&mut [0; 8]).unwrap(), 1);
            assert!(socket.rejected_at(ended).is_some(), "{loopback}");
            assert_eq!(socket.rejected_at(running.local_addr().unwrap()), None);
        }
    }
}
