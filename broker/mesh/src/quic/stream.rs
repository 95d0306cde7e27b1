//! Connections and their streams.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_proto::{
    limits::{HANDSHAKE_BYTES_MAX, PEER_FRAME_BYTES_MAX},
    peer::{
        FrameError, FrameReader, Hello, PeerRequest, RaftRequest, Refusal, Reply, StreamHead, VERSION,
        VERSION_OLDEST, Verdict, Welcome, encode_frame, reply, request, stream_head, verdict,
    },
};
use carillon_system::lock::lock;
use prost::Message;
use quinn::VarInt;

use super::{PeerEndpoint, PeerError, StreamEnd, Violation, error::how_to_upgrade, socket::PeerSocket};

/// How long a handshake may take.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(3);

/// A failed handshake counts as in progress for this time. This also limits the number of handshakes a
/// second.
const FAILED_HANDSHAKE_TIME: Duration = Duration::from_millis(250);

/// Two nodes can see the handshakes within this time in different orders.
const SIMULTANEOUS_TIME: Duration = Duration::from_secs(1);

/// Limit for the streams of a link that are open without a request.
const IDLE_STREAMS_MAX: usize = 8;

/// How long a rejected datagram shows that a port is closed. Linux repeats its answer once a second.
const REJECTION_TIME: Duration = Duration::from_millis(1100);

/// Interval of the checks for the answer to a probe.
const PROBE_PAUSE: Duration = Duration::from_millis(2);

/// Number of chunks in one read.
const CHUNKS: usize = 32;

/// The identity of a peer.
#[derive(Clone, Debug)]
pub struct PeerIdentity {
    /// The peer's cluster; empty if it has none.
    pub cluster_id: String,
    /// The peer's id; 0 if it has none.
    pub node: u64,
    /// The peer's name.
    pub name: String,
    /// The host that it runs on; empty if unknown.
    pub machine: String,
    /// The run of its process.
    pub run: u64,
    /// The protocol version of the connection.
    pub version: u32,
}

/// The end of the refusal with which every release answers a node that is too new for it.
const ONE_AT_A_TIME: &str = "upgrade one version at a time";

/// The port at which a peer was linked.
#[derive(Clone, Debug)]
pub struct PeerPort {
    socket: Weak<PeerSocket>,
    addr: SocketAddr,
    since: Instant,
}

impl PeerPort {
    /// Whether the peer's system rejects datagrams to its port (ICMP port unreachable, RFC 792): its process has
    /// ended. False if there is no such answer within this time.
    pub async fn is_closed(&self, time: Duration) -> bool {
        let Some(socket) = self.socket.upgrade() else { return false };
        let (addr, is_recent) = (self.addr, |at: Instant| at > self.since && at.elapsed() < REJECTION_TIME);
        // The link may have had nothing to send.
        socket.probe(addr);
        let rejected = async {
            while !socket.rejected_at(addr).is_some_and(is_recent) {
                tokio::time::sleep(PROBE_PAUSE).await;
            }
        };
        tokio::time::timeout(time, rejected).await.is_ok()
    }
}

/// A connection to another node.
#[derive(Clone, Debug)]
pub struct Link {
    connection: quinn::Connection,
    /// The identity of the peer.
    pub peer: Arc<PeerIdentity>,
    /// Streams whose requests are answered. The next request uses one of them: opening and closing a stream costs a datagram each.
    idle: Arc<Mutex<Vec<Channel>>>,
    /// The stream for notices, while none is being written.
    notices: Arc<Mutex<Option<Channel>>>,
    socket: Weak<PeerSocket>,
    /// The end of the handshake. Earlier rejections belong to another process.
    since: Instant,
}

/// An incoming connection that has not been accepted.
#[derive(Debug)]
pub struct Incoming {
    connection: quinn::Connection,
    answer: quinn::SendStream,
    socket: Weak<PeerSocket>,
    /// The peer's first frame.
    pub hello: Hello,
}

impl PeerEndpoint {
    /// Connects to a node and performs the handshake.
    pub async fn dial(&self, addr: SocketAddr, hello: &Hello) -> Result<Link, PeerError> {
        let handshake = async {
            let connection = self.connect(addr)?.await?;
            let mut channel = Channel::open(&connection, HANDSHAKE_BYTES_MAX).await?;
            channel.send(hello).await?;
            match channel.receive::<Verdict>().await?.kind {
                Some(verdict::Kind::Welcome(welcome)) => {
                    let peer = PeerIdentity {
                        cluster_id: welcome.cluster_id,
                        node: welcome.node,
                        name: welcome.name,
                        machine: welcome.machine,
                        run: welcome.run,
                        version: welcome.version,
                    };
                    Ok(Link::new(connection, peer, self.socket.clone()))
                }
                Some(verdict::Kind::Refusal(refusal)) if refusal.text.ends_with(ONE_AT_A_TIME) => {
                    Err(PeerError::TooOld)
                }
                Some(verdict::Kind::Refusal(refusal)) => Err(PeerError::Refused(refusal)),
                None => Err(Violation::Unknown("answer").into()),
            }
        };
        timeout(HANDSHAKE_TIME_MAX, handshake).await
    }

    /// Waits for the next incoming connection; `None` when the endpoint is closed. The returned future
    /// authenticates the peer.
    pub async fn accept(&self) -> Option<impl Future<Output = Result<Incoming, PeerError>> + Send + 'static> {
        let incoming = self.endpoint.accept().await?;
        let (handshakes, socket) = (Arc::clone(&self.handshakes), self.socket.clone());
        Some(async move {
            // Before the sender has proved its address, it gets only a small answer.
            if !incoming.remote_address_validated() {
                let _ = incoming.retry();
                return Err(PeerError::AddressNotValidated);
            }
            let Some(_place) = handshakes.begin(incoming.remote_address().ip()) else {
                incoming.refuse();
                return Err(PeerError::TooManyHandshakes);
            };
            let handshake = async {
                let connection = incoming.await?;
                let (answer, receive) = connection.accept_bi().await?;
                let hello = Receiver::new(receive, HANDSHAKE_BYTES_MAX).receive().await?;
                Ok(Incoming { connection, answer, socket, hello })
            };
            let result = timeout(HANDSHAKE_TIME_MAX, handshake).await;
            if result.is_err() {
                tokio::time::sleep(FAILED_HANDSHAKE_TIME).await;
            }
            result
        })
    }
}

impl Incoming {
    /// The newest version that both sides support, or the refusal that says how to upgrade.
    pub fn common_version(&self) -> Result<u32, Refusal> {
        let Hello { version, version_oldest, .. } = self.hello;
        self.hello.common_version(VERSION_OLDEST..=VERSION).ok_or_else(|| {
            let advice = if version < VERSION_OLDEST { how_to_upgrade() } else { ONE_AT_A_TIME.to_owned() };
            Refusal::lasting(format!(
                "the connecting node speaks versions {version_oldest} to {version} of the peer protocol, \
                 this node speaks none of them; {advice}"
            ))
        })
    }

    /// The peer's address.
    pub fn addr(&self) -> SocketAddr {
        self.connection.remote_address()
    }

    /// Accepts the connection.
    pub async fn welcome(mut self, welcome: Welcome) -> Result<Link, PeerError> {
        let peer = PeerIdentity {
            cluster_id: self.hello.cluster_id,
            node: self.hello.node,
            name: self.hello.name,
            machine: self.hello.machine,
            run: self.hello.run,
            version: welcome.version,
        };
        let verdict = Verdict { kind: Some(verdict::Kind::Welcome(welcome)) };
        self.answer.write_chunk(encode_frame(&verdict)).await?;
        let _ = self.answer.finish();
        Ok(Link::new(self.connection, peer, self.socket))
    }

    /// Rejects the connection with a reason.
    pub async fn refuse(mut self, refusal: Refusal) {
        let verdict = Verdict { kind: Some(verdict::Kind::Refusal(refusal)) };
        if self.answer.write_chunk(encode_frame(&verdict)).await.is_ok() {
            let _ = self.answer.finish();
            // The peer closes the connection when it has read the reason.
            let _ = tokio::time::timeout(Duration::from_secs(1), self.connection.closed()).await;
        }
        self.connection.close(VarInt::from_u32(1), b"refused");
    }
}

impl Link {
    fn new(connection: quinn::Connection, peer: PeerIdentity, socket: Weak<PeerSocket>) -> Self {
        Self {
            connection,
            peer: Arc::new(peer),
            idle: Arc::default(),
            notices: Arc::default(),
            socket,
            since: Instant::now(),
        }
    }

    /// Whether this link takes the place of an earlier one to the same node, which is usually dead. Between simultaneous ones
    /// the rank decides, because each node could otherwise close the one that the other keeps.
    pub(crate) fn replaces(&self, earlier: &Self) -> bool {
        let are_rivals = !earlier.is_closed()
            && earlier.peer.run == self.peer.run
            && self.since < earlier.since + SIMULTANEOUS_TIME;
        !are_rivals || self.rank() > earlier.rank()
    }

    /// A random value that both ends of the connection know (RFC 5705).
    fn rank(&self) -> [u8; 8] {
        let mut rank = [0; 8];
        self.connection
            .export_keying_material(&mut rank, b"carillon link rank", b"")
            .expect("the handshake is complete, and the value is short");
        rank
    }

    /// Sends a request and waits for its answer.
    pub async fn call(&self, request: request::Kind, time: Duration) -> Result<reply::Kind, PeerError> {
        let answered = async {
            let idle = lock(&self.idle).pop();
            let mut channel = match idle {
                Some(channel) => channel,
                None => self.open().await?,
            };
            channel.request(request).await?;
            let reply = channel.receive::<Reply>().await?;
            self.reuse(channel);
            content(reply)
        };
        timeout(time, answered).await
    }

    /// Sends a request of Raft that gets no answer.
    pub async fn notify(&self, notice: RaftRequest, time: Duration) -> Result<(), PeerError> {
        let sent = async {
            let kept = lock(&self.notices).take();
            let mut channel = match kept {
                Some(channel) => channel,
                None => self.open().await?,
            };
            channel.send(&StreamHead { kind: Some(stream_head::Kind::Notice(notice)) }).await?;
            *lock(&self.notices) = Some(channel);
            Ok(())
        };
        timeout(time, sent).await
    }

    /// Keeps a stream whose last request is answered.
    fn reuse(&self, channel: Channel) {
        let mut idle = lock(&self.idle);
        if idle.len() < IDLE_STREAMS_MAX {
            idle.push(channel);
        }
    }

    /// Sends a request that can have several answers.
    pub async fn ask(&self, request: request::Kind) -> Result<Channel, PeerError> {
        let mut channel = self.open().await?;
        channel.request(request).await?;
        let _ = channel.sender.finish();
        Ok(channel)
    }

    /// Opens a stream of messages.
    pub async fn open(&self) -> Result<Channel, PeerError> {
        Channel::open(&self.connection, PEER_FRAME_BYTES_MAX).await
    }

    /// Waits for the next stream that the peer opens.
    pub async fn accept(&self) -> Result<Channel, PeerError> {
        let (sender, receiver) = self.connection.accept_bi().await?;
        Ok(Channel { sender, receiver: Receiver::new(receiver, PEER_FRAME_BYTES_MAX) })
    }

    /// Waits until the connection is lost, and returns the reason.
    pub async fn closed(&self) -> String {
        self.connection.closed().await.to_string()
    }

    /// Whether the connection is lost.
    pub fn is_closed(&self) -> bool {
        self.connection.close_reason().is_some()
    }

    /// Closes the connection.
    pub fn close(&self, why: &str) {
        self.connection.close(VarInt::from_u32(0), why.as_bytes());
    }

    /// The shortest round trip so far: the distance.
    pub fn shortest_round_trip(&self) -> Duration {
        self.connection.min_rtt()
    }

    /// The smoothed round-trip time.
    pub fn round_trip(&self) -> Duration {
        self.connection.rtt()
    }

    /// How much longer that is than the shortest round trip: the time that packets wait in queues.
    pub fn queue_time(&self) -> Duration {
        self.connection.rtt().saturating_sub(self.connection.min_rtt())
    }

    /// How many bytes congestion control lets this end send in a round trip.
    pub fn window(&self) -> u64 {
        self.connection.stats().path.cwnd
    }

    /// How many packets this end has sent, and how many of them were lost.
    pub fn packets(&self) -> (u64, u64) {
        let path = self.connection.stats().path;
        (path.sent_packets, path.lost_packets)
    }

    /// The peer's address, as seen by this node.
    pub fn addr(&self) -> SocketAddr {
        self.connection.remote_address()
    }

    /// The peer's port, which can be probed also after the end of the link.
    pub fn port(&self) -> PeerPort {
        PeerPort { socket: self.socket.clone(), addr: self.addr(), since: self.since }
    }

    /// Whether both are the same connection.
    pub fn is(&self, other: &Self) -> bool {
        self.connection.stable_id() == other.connection.stable_id()
    }
}

async fn timeout<T>(
    time: Duration,
    future: impl Future<Output = Result<T, PeerError>>,
) -> Result<T, PeerError> {
    tokio::time::timeout(time, future).await.unwrap_or(Err(PeerError::Timeout(time)))
}

/// A bidirectional stream.
#[derive(Debug)]
pub struct Channel {
    /// The sending direction.
    pub sender: quinn::SendStream,
    /// The receiving direction.
    pub receiver: Receiver,
}

impl Channel {
    async fn open(connection: &quinn::Connection, len_max: usize) -> Result<Self, PeerError> {
        let (sender, receiver) = connection.open_bi().await?;
        Ok(Self { sender, receiver: Receiver::new(receiver, len_max) })
    }

    /// Sends a frame.
    pub async fn send(&mut self, message: &impl Message) -> Result<(), PeerError> {
        Ok(self.sender.write_chunk(encode_frame(message)).await?)
    }

    /// Waits for a frame.
    pub async fn receive<M: Message + Default>(&mut self) -> Result<M, PeerError> {
        self.receiver.receive().await
    }

    async fn request(&mut self, request: request::Kind) -> Result<(), PeerError> {
        let request = PeerRequest { kind: Some(request) };
        self.send(&StreamHead { kind: Some(stream_head::Kind::Request(request)) }).await
    }

    /// Waits for the next answer on this stream.
    pub async fn next_reply(&mut self) -> Result<reply::Kind, PeerError> {
        content(self.receive().await?)
    }
}

fn content(reply: Reply) -> Result<reply::Kind, PeerError> {
    match reply.kind {
        Some(reply::Kind::Refusal(refusal)) => Err(PeerError::Refused(refusal)),
        Some(reply) => Ok(reply),
        None => Err(Violation::Unknown("answer").into()),
    }
}

/// The receiving direction of a stream, split into frames.
#[derive(Debug)]
pub struct Receiver {
    stream: quinn::RecvStream,
    frames: FrameReader,
    /// Chunks that have not been split yet.
    chunks: std::collections::VecDeque<Bytes>,
}

impl Receiver {
    fn new(stream: quinn::RecvStream, len_max: usize) -> Self {
        Self { stream, frames: FrameReader::new(len_max), chunks: std::collections::VecDeque::new() }
    }

    /// Waits for a frame.
    pub async fn receive<M: Message + Default>(&mut self) -> Result<M, PeerError> {
        loop {
            if let Some((mut frame, prefix)) = self.next_raw()? {
                bytes::Buf::advance(&mut frame, prefix);
                return Ok(M::decode(frame).map_err(FrameError::from)?);
            }
            self.read().await?;
        }
    }

    /// Waits for data.
    pub async fn read(&mut self) -> Result<(), PeerError> {
        let mut chunks = [const { Bytes::new() }; CHUNKS];
        let count = self.stream.read_chunks(&mut chunks).await?;
        let count = count.ok_or(StreamEnd::Closed)?;
        self.chunks.extend(chunks.into_iter().take(count));
        Ok(())
    }

    /// The next complete frame, and the length of its prefix.
    pub fn next_raw(&mut self) -> Result<Option<(Bytes, usize)>, PeerError> {
        loop {
            if let Some(frame) = self.frames.next_raw()? {
                return Ok(Some(frame));
            }
            let Some(chunk) = self.chunks.pop_front() else { return Ok(None) };
            self.frames.push(chunk);
        }
    }
}
