//! Queries the kernel about the other end of TCP connections, over netlink
//! ([sock_diag(7)](https://man7.org/linux/man-pages/man7/sock_diag.7.html)). `getsockopt(TCP_INFO)` returns
//! the same, but no maintained crate offers it without unsafe code. A query takes two microseconds.

use std::{
    io::{self, Read as _},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use socket2::{Domain, Protocol, Socket, Type};

/// Queries that are sent together. Their answers fit into the socket's buffer.
pub const QUESTIONS_MAX: usize = 32;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
/// `idiag_state` of a connected socket, and of a listening one.
const TCP_ESTABLISHED: u8 = 1;
const TCP_LISTEN: u8 = 10;
/// The attribute with `tcp_info`.
const INET_DIAG_INFO: u16 = 2;

/// Length of `nlmsghdr`.
const HEADER_BYTES: usize = 16;
/// Length of `nlmsghdr` and `inet_diag_req_v2`.
const QUESTION_BYTES: u32 = 16 + 56;
/// Length of `inet_diag_msg`, before the attributes.
const ANSWER_BYTES: usize = 72;

/// The state of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpState {
    /// Unacknowledged bytes, sent or not.
    pub queued: u32,
    /// Sent segments without an acknowledgement.
    pub unacked: u32,
    /// Unanswered probes, because of a closed window or a silent host.
    pub probes: u8,
    /// Milliseconds since data was last sent.
    pub sent_ms: u32,
    /// Milliseconds since the last acknowledgement.
    pub acked_ms: u32,
}

impl TcpState {
    /// Since when the other host has owed an acknowledgement without interruption, as far as is known. `before` is the previous result.
    ///
    /// `TCP_USER_TIMEOUT` cannot tell that: it also ends the connection of a client that only pauses, whose host answers every probe.
    pub fn silent_since(&self, before: Option<Instant>, now: Instant) -> Option<Instant> {
        let is_waiting = self.probes > 0 || self.unacked > 0 && self.sent_ms <= self.acked_ms;
        let has_answered =
            |since: &Instant| now.duration_since(*since) > Duration::from_millis(self.acked_ms.into());
        is_waiting.then(|| before.filter(|since| !has_answered(since)).unwrap_or(now))
    }
}

/// A socket to the kernel.
#[derive(Debug)]
pub struct SockDiag(Socket);

impl SockDiag {
    /// Call it only if the system [reports silent hosts](super::REPORTS_SILENT_HOSTS).
    pub fn open() -> io::Result<Self> {
        let protocol = Some(Protocol::from(NETLINK_SOCK_DIAG));
        let socket = Socket::new(Domain::from(AF_NETLINK), Type::RAW, protocol)?;
        // The answer is ready when the send call returns.
        socket.set_nonblocking(true)?;
        Ok(Self(socket))
    }

    /// The state of up to [`QUESTIONS_MAX`] connections, each given by its own address and that of the
    /// client. `None` if the kernel does not know the connection.
    pub fn ask(&self, connections: &[(SocketAddr, SocketAddr)]) -> io::Result<Vec<Option<TcpState>>> {
        let mut questions = Vec::with_capacity(connections.len() * QUESTION_BYTES as usize);
        for (number, (local, peer)) in (0..).zip(connections) {
            write_question(&mut questions, number, *local, *peer);
        }
        self.0.send(&questions)?;
        let mut states = vec![None; connections.len()];
        let mut answer = [0; 4096];
        for _ in connections {
            let len = (&self.0).read(&mut answer)?;
            if let Some((number, state)) = read_answer(&answer[..len])
                && let Some(place) = states.get_mut(number as usize)
            {
                *place = state;
            }
        }
        Ok(states)
    }
}

/// Whether the system reports the user at the other end of a connection. Only Linux does.
pub const TELLS_USERS: bool = super::REPORTS_SILENT_HOSTS;

/// Whether the client of a connection is a process of this machine, of root or of this process's user. Unless the system
/// [tells that](TELLS_USERS), any client on loopback counts.
pub fn is_own_user(local: SocketAddr, client: SocketAddr) -> bool {
    let [local, client] = [local, client].map(|addr| SocketAddr::new(addr.ip().to_canonical(), addr.port()));
    if !TELLS_USERS {
        return client.ip().is_loopback();
    }
    let owner = || {
        let (mut socket, mut question, mut answer) = (SockDiag::open().ok()?.0, Vec::new(), [0; 4096]);
        write_question(&mut question, 0, client, local);
        let len = socket.send(&question).and_then(|_| socket.read(&mut answer)).ok()?;
        // `idiag_uid`. A closed socket can appear as one of root.
        let is_open =
            u16_at(&answer, 4)? == SOCK_DIAG_BY_FAMILY && answer[HEADER_BYTES + 1] == TCP_ESTABLISHED;
        u32_at(&answer[..len], HEADER_BYTES + 64).filter(|_| is_open)
    };
    owner().is_some_and(|user| user == 0 || user == rustix::process::geteuid().as_raw())
}

fn write_question(to: &mut Vec<u8>, number: u32, local: SocketAddr, peer: SocketAddr) {
    to.extend_from_slice(&QUESTION_BYTES.to_ne_bytes());
    to.extend_from_slice(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    to.extend_from_slice(&NLM_F_REQUEST.to_ne_bytes());
    to.extend_from_slice(&number.to_ne_bytes());
    to.extend_from_slice(&0_u32.to_ne_bytes());
    let family = if local.is_ipv4() { AF_INET } else { AF_INET6 };
    to.extend_from_slice(&[family, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0]);
    // In any state.
    to.extend_from_slice(&u32::MAX.to_ne_bytes());
    to.extend_from_slice(&local.port().to_be_bytes());
    to.extend_from_slice(&peer.port().to_be_bytes());
    for addr in [local, peer] {
        let mut bytes = [0; 16];
        match addr.ip() {
            IpAddr::V4(ip) => bytes[..4].copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => bytes = ip.octets(),
        }
        to.extend_from_slice(&bytes);
    }
    let interface = if let SocketAddr::V6(addr) = peer { addr.scope_id() } else { 0 };
    to.extend_from_slice(&interface.to_ne_bytes());
    // For any socket with these addresses.
    to.extend_from_slice(&u64::MAX.to_ne_bytes());
}

/// The number of the query, and the state if the kernel knows the connection.
fn read_answer(answer: &[u8]) -> Option<(u32, Option<TcpState>)> {
    let (kind, number) = (u16_at(answer, 4)?, u32_at(answer, 8)?);
    // For an ended connection, the kernel returns the socket that listens on its port.
    if kind != SOCK_DIAG_BY_FAMILY || answer.get(HEADER_BYTES + 1) == Some(&TCP_LISTEN) {
        return Some((number, None));
    }
    // `idiag_wqueue`.
    let queued = u32_at(answer, HEADER_BYTES + 60)?;
    let mut attributes = answer.get(HEADER_BYTES + ANSWER_BYTES..)?;
    while let (Some(len), Some(kind)) = (u16_at(attributes, 0), u16_at(attributes, 2)) {
        let info = attributes.get(4..usize::from(len))?;
        if kind == INET_DIAG_INFO {
            let state = TcpState {
                queued,
                probes: *info.get(3)?,
                unacked: u32_at(info, 24)?,
                sent_ms: u32_at(info, 44)?,
                acked_ms: u32_at(info, 56)?,
            };
            return Some((number, Some(state)));
        }
        attributes = attributes.get(usize::from(len).next_multiple_of(4)..)?;
    }
    Some((number, None))
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use std::{
        io::Write as _,
        net::{TcpListener, TcpStream},
        time::Duration,
    };

    use super::*;

    #[test]
    fn the_kernel_reports_acknowledged_bytes() {
        for addr in ["127.0.0.1:0", "[::1]:0"] {
            let Ok(listener) = TcpListener::bind(addr) else {
                carillon_not_checked::not_checked("ipv6", &format!("this machine has no {addr}"));
                continue;
            };
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (mut server, peer) = listener.accept().unwrap();
            let pair = (server.local_addr().unwrap(), peer);
            let unknown = (pair.0, SocketAddr::new(peer.ip(), 1));
            let diag = SockDiag::open().expect("netlink is there");
            server.write_all(b"hello").unwrap();
            let states = diag.ask(&[unknown, pair]).unwrap();
            assert_eq!(states[0], None);
            let state = states[1].expect("is known");
            assert_eq!(
                (state.queued, state.unacked, state.probes),
                (0, 0, 0),
                "the loopback acknowledges at once"
            );

            // More than both kernels buffer for a client that does not read.
            server.set_nonblocking(true).unwrap();
            let piece = vec![0; 65536];
            while server.write(&piece).is_ok() {}
            std::thread::sleep(Duration::from_millis(50));
            let state = diag.ask(&[pair]).unwrap()[0].expect("is known");
            assert!(state.queued > 65536, "{state:?}");
            drop(client);
        }
    }

    #[test]
    fn only_a_host_with_an_outstanding_answer_is_silent() {
        let start = Instant::now();
        let at = |ms: u64| start + Duration::from_millis(ms);
        let dead = |ms| TcpState { queued: 9, unacked: 1, sent_ms: 100, acked_ms: ms, probes: 0 };
        assert_eq!(
            dead(900).silent_since(None, at(1000)),
            Some(at(1000)),
            "it may only just have been asked"
        );
        assert_eq!(dead(5900).silent_since(Some(at(1000)), at(6000)), Some(at(1000)));
        assert_eq!(dead(400).silent_since(Some(at(1000)), at(6000)), Some(at(6000)), "it has answered since");
        // A closed window: the last probe was answered, and the next is not due.
        let standing = TcpState { queued: 9, unacked: 0, probes: 0, sent_ms: 60_000, acked_ms: 20_000 };
        assert_eq!(standing.silent_since(None, at(60_000)), None);
        // Data that did not fit was sent again and rejected again.
        let refusing = TcpState { unacked: 3, sent_ms: 20_001, ..standing };
        assert_eq!(refusing.silent_since(None, at(60_000)), None);
        let unanswered = TcpState { probes: 1, ..standing };
        assert_eq!(unanswered.silent_since(Some(at(50_000)), at(60_000)), Some(at(50_000)));
    }
}
