//! The UDP socket of a node and the settings for its connections.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use carillon_system::{Tasks, lock::lock, os};
use quinn::{
    AckFrequencyConfig, EndpointConfig, TransportConfig, VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use tokio::runtime::Handle;

use super::{
    Credentials, CredentialsError, congestion::Congestion, handshakes::Handshakes, runtime::OnOneRuntime,
    socket::PeerSocket,
};

/// Requested kernel buffers for each direction, in bytes. The default ones lose packets at full speed.
const SOCKET_BUFFER_BYTES: usize = 4 * 1024 * 1024;

/// Limit for first packets that have not been processed. [`Handshakes`] limits what follows.
const INCOMING_MAX: usize = 64;

/// Flow-control window of a stream: what a node buffers for a peer from which it does not read.
const STREAM_WINDOW_BYTES: u32 = 8 * 1024 * 1024;

/// Flow-control window of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 32 * 1024 * 1024;

/// Limit for the open streams of a peer, and so for its simultaneous requests.
const STREAMS_MAX: u32 = 256;

/// Initial estimate of the round-trip time. Nodes are close to each other, and a lost handshake packet should
/// not cost a third of a second, which is QUIC's own estimate.
const ROUND_TRIP_GUESS: Duration = Duration::from_millis(30);

/// Packets that a peer may get before it acknowledges them alone. With QUIC's default of one, such a datagram often leaves just before an
/// answer. A higher number would stall a small congestion window.
const UNACKNOWLEDGED_PACKETS: u32 = 3;

/// Timeouts of the links.
#[derive(Clone, Copy, Debug)]
pub struct EndpointSettings {
    /// After this silence a link is lost.
    pub idle: Duration,
    /// Longest interval of keep-alive packets on an idle link.
    pub keep_alive: Duration,
}

/// Random keys that survive a restart. With them, a restarted node can tell its peers at once that their old
/// connections are gone (stateless resets). Otherwise they would wait for the idle timeout.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct EndpointKeys {
    reset: [u8; 32],
    connection_id: u64,
}

impl EndpointKeys {
    /// New keys.
    pub fn random() -> io::Result<Self> {
        let mut reset = [0; 32];
        getrandom::fill(&mut reset).map_err(io::Error::other)?;
        Ok(Self { reset, connection_id: getrandom::u64().map_err(io::Error::other)? })
    }
}

/// Why a node cannot accept connections from peers.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    /// The address cannot be used.
    #[error("cannot listen for peers on {addr}/udp: {source}{}", carillon_system::bind::advice(source))]
    Bind {
        /// The configured address.
        addr: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// The credentials are invalid.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

/// A node's endpoint for all its links.
#[derive(Debug)]
pub struct PeerEndpoint {
    pub(super) endpoint: quinn::Endpoint,
    /// Ends with the endpoint, so that links do not keep the port.
    pub(super) socket: Weak<PeerSocket>,
    pub(super) name: String,
    pub(super) handshakes: Arc<Handshakes>,
    settings: EndpointSettings,
    runtime: Handle,
    /// The configuration for outgoing connections.
    client: Mutex<quinn::ClientConfig>,
}

impl PeerEndpoint {
    /// Binds the socket. All of quinn's tasks run on the current runtime, whichever thread uses the endpoint
    /// later.
    pub fn bind(
        addr: SocketAddr,
        credentials: &Credentials,
        keys: &EndpointKeys,
        settings: EndpointSettings,
        tasks: &Tasks,
    ) -> Result<Self, EndpointError> {
        let bind_error = |source| EndpointError::Bind { addr, source };
        let socket = UdpSocket::bind(addr).map_err(bind_error)?;
        size_buffers(&socket);
        let (server, client) = configs(credentials, &credentials.name, settings)?;
        let reset_key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &keys.reset);
        let mut config = EndpointConfig::new(Arc::new(reset_key));
        let connection_id = keys.connection_id;
        config.cid_generator(move || {
            Box::new(quinn_proto::HashedConnectionIdGenerator::from_key(connection_id))
        });
        let runtime = Arc::new(OnOneRuntime(Handle::current(), tasks.clone()));
        let socket = Arc::new(PeerSocket::new(socket).map_err(bind_error)?);
        let endpoint = quinn::Endpoint::new_with_abstract_socket(
            config,
            Some(server),
            Arc::clone(&socket) as _,
            runtime,
        )
        .map_err(bind_error)?;
        Ok(Self {
            endpoint,
            socket: Arc::downgrade(&socket),
            name: credentials.name.clone(),
            handshakes: Arc::default(),
            settings,
            runtime: Handle::current(),
            client: Mutex::new(client),
        })
    }

    /// Uses these credentials for new connections. Existing ones continue. The expected name in peers'
    /// certificates stays the same.
    pub fn renew(&self, credentials: &Credentials) -> Result<(), CredentialsError> {
        let (server, client) = configs(credentials, &self.name, self.settings)?;
        self.endpoint.set_server_config(Some(server));
        *lock(&self.client) = client;
        Ok(())
    }

    pub(super) fn connect(&self, addr: SocketAddr) -> Result<quinn::Connecting, quinn::ConnectError> {
        let config = lock(&self.client).clone();
        self.endpoint.connect_with(config, addr, &self.name)
    }

    /// Calls `spawn` so that its tasks run on the thread of quinn's tasks. They use streams without waking another thread.
    pub fn on_its_thread<T>(&self, spawn: impl FnOnce() -> T) -> T {
        let _guard = self.runtime.enter();
        spawn()
    }

    /// The address, with the assigned port if the configuration has port 0.
    pub fn addr(&self) -> io::Result<SocketAddr> {
        self.endpoint.local_addr()
    }

    /// Closes all connections and informs the peers.
    pub async fn close(&self) {
        self.endpoint.close(VarInt::from_u32(0), b"the node stops");
        let _ = tokio::time::timeout(Duration::from_millis(200), self.endpoint.wait_idle()).await;
    }
}

/// The configurations for incoming and outgoing connections.
fn configs(
    credentials: &Credentials,
    name: &str,
    settings: EndpointSettings,
) -> Result<(quinn::ServerConfig, quinn::ClientConfig), CredentialsError> {
    let tls = |error: &dyn std::fmt::Display| CredentialsError::Tls(error.to_string());
    let server = QuicServerConfig::try_from(credentials.server_config(name)?).map_err(|error| tls(&error))?;
    let mut server = quinn::ServerConfig::with_crypto(Arc::new(server));
    server.transport_config(Arc::new(transport(settings))).max_incoming(INCOMING_MAX);
    let client = QuicClientConfig::try_from(credentials.client_config()?).map_err(|error| tls(&error))?;
    let mut client = quinn::ClientConfig::new(Arc::new(client));
    // With the same interval at both ends, their keep-alives would cross, and both would need an acknowledgement.
    let sooner = EndpointSettings { keep_alive: settings.keep_alive * 15 / 16, ..settings };
    client.transport_config(Arc::new(transport(sooner)));
    Ok((server, client))
}

fn transport(settings: EndpointSettings) -> TransportConfig {
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(UNACKNOWLEDGED_PACKETS))
        .reordering_threshold(VarInt::from_u32(1));
    let mut transport = TransportConfig::default();
    transport
        .congestion_controller_factory(Arc::new(Congestion))
        .ack_frequency_config(Some(acks))
        .max_idle_timeout(settings.idle.try_into().ok())
        .keep_alive_interval(Some(settings.keep_alive))
        .initial_rtt(ROUND_TRIP_GUESS)
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES))
        .receive_window(VarInt::from_u32(CONNECTION_WINDOW_BYTES))
        .send_window(u64::from(CONNECTION_WINDOW_BYTES))
        .max_concurrent_bidi_streams(VarInt::from_u32(STREAMS_MAX))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None);
    transport
}

fn size_buffers(socket: &UdpSocket) {
    let granted = os::size_buffers(socket, SOCKET_BUFFER_BYTES);
    if granted < SOCKET_BUFFER_BYTES {
        tracing::info!(
            granted,
            wanted = SOCKET_BUFFER_BYTES,
            "small UDP buffers may drop packets between nodes; raise {}",
            os::BUFFER_LIMITS
        );
    }
}
