//! Limits operators' connections: there are few, and each serves one request. A client that sends half a
//! request, or does not read the answer, cannot block probes, operators or clients.

use std::{
    collections::VecDeque,
    fmt,
    future::Future as _,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    extract::connect_info::Connected,
    http::{HeaderValue, header::CONNECTION},
    response::Response,
    serve::{IncomingStream, Listener},
};
use carillon_system::os::sock_diag;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    time::{Instant, Sleep},
};

/// Timeout for a request with its answer. The slowest one asks all other nodes, which takes up to five
/// seconds.
const TIME_MAX: Duration = Duration::from_secs(15);

/// Timeout for the next bytes of a [transfer](Caller::begin_transfer).
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    addr: SocketAddr,
    /// The address at which it has reached this port.
    local: Option<SocketAddr>,
    is_transfer: Arc<AtomicBool>,
}

impl Caller {
    /// Whether it could read the data folder anyway.
    pub(super) fn is_own_user(&self) -> bool {
        self.local.is_some_and(|local| sock_diag::is_own_user(local, self.addr))
    }

    /// Lets the connection last as long as bytes move. New connections replace others first.
    pub(super) fn begin_transfer(&self) {
        self.is_transfer.store(true, Relaxed);
    }
}

/// The caller's address, for the log.
impl fmt::Display for Caller {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        SocketAddr::new(self.addr.ip().to_canonical(), self.addr.port()).fmt(formatter)
    }
}

impl Connected<IncomingStream<'_, Connections>> for Caller {
    fn connect_info(incoming: IncomingStream<'_, Connections>) -> Self {
        let Connection { stream, is_transfer, .. } = incoming.io();
        Self {
            addr: *incoming.remote_addr(),
            local: stream.local_addr().ok(),
            is_transfer: Arc::clone(is_transfer),
        }
    }
}

/// Accepts connections. At the limit, a new connection replaces the oldest, so that probes always get an
/// answer.
#[derive(Debug)]
pub(super) struct Connections {
    listener: TcpListener,
    most: usize,
    /// The oldest first, each with whether it is a transfer. Dropping a sender ends its connection.
    open: VecDeque<(oneshot::Sender<!>, Arc<AtomicBool>)>,
}

impl Connections {
    pub(super) fn new(listener: TcpListener, most: usize) -> Self {
        Self { listener, most, open: VecDeque::new() }
    }
}

impl Listener for Connections {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        let (stream, addr) = Listener::accept(&mut self.listener).await;
        self.open.retain(|(connection, _)| !connection.is_closed());
        if self.open.len() >= self.most {
            let oldest = self.open.iter().position(|(_, is_transfer)| !is_transfer.load(Relaxed));
            self.open.remove(oldest.unwrap_or_default());
        }
        let ((place, taken), is_transfer) = (oneshot::channel(), Arc::default());
        self.open.push_back((place, Arc::clone(&is_transfer)));
        let time = Box::pin(tokio::time::sleep(TIME_MAX));
        (Connection { stream, time, taken, is_transfer, last_progress: Instant::now(), is_over: false }, addr)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection that fails after its timeout, or when it is replaced.
#[derive(Debug)]
pub(super) struct Connection {
    stream: TcpStream,
    time: Pin<Box<Sleep>>,
    taken: oneshot::Receiver<!>,
    is_transfer: Arc<AtomicBool>,
    last_progress: Instant,
    is_over: bool,
}

impl Connection {
    /// The stream, as long as it is valid. Its task is woken at the end.
    fn stream(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut TcpStream>> {
        if self.is_transfer.load(Relaxed) {
            self.time.as_mut().reset(self.last_progress + IDLE_TIME_MAX);
        }
        self.is_over = self.is_over
            || self.time.as_mut().poll(context).is_ready()
            || Pin::new(&mut self.taken).poll(context).is_ready();
        if self.is_over { Err(io::ErrorKind::TimedOut.into()) } else { Ok(Pin::new(&mut self.stream)) }
    }

    fn note_progress<T>(&mut self, result: T) -> T {
        self.last_progress = Instant::now();
        result
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream(context)?.poll_read(context, buffer).map(|read| self.note_progress(read))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write(context, bytes).map(|written| self.note_progress(written))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream(context)?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream(context)?.poll_shutdown(context)
    }
}

/// Ends the connection after the answer: an idle one would use a place.
pub(super) async fn one_request(mut response: Response) -> Response {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
