//! A socket with its buffers.

use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use carillon_client::{Socket, relay::encode};
use carillon_proto::resp::FrameScanner;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use crate::buffer::Buffer;

/// Bytes of one read.
pub(crate) const READ_BYTES: usize = 32 * 1024;

/// How long the other end may take to read the last bytes and to close its side.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

/// Bytes of a reply that appear in the log.
const SHOWN_BYTES_MAX: usize = 200;

/// The silence after which the kernel probes another host, and the interval of its probes.
const KEEPALIVE: Duration = Duration::from_secs(5);

pub(crate) struct Link {
    reader: Box<dyn AsyncRead + Send + Unpin>,
    writer: Box<dyn AsyncWrite + Send + Unpin>,
    input: Buffer,
    scanner: FrameScanner,
    pub(crate) output: Buffer,
    /// TLS keeps written bytes if the socket is full.
    needs_flush: bool,
    writing: Writing,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Writing {
    Open,
    /// The end of the stream follows the output.
    Finishing,
    /// Further output is dropped. What the other end has sent can still be read.
    Over,
}

impl Link {
    pub(crate) fn new(socket: Socket) -> Self {
        let (reader, writer) = socket.into_halves().expect("a sidecar has no node in its process");
        let (input, scanner, output) = Default::default();
        Self { reader, writer, input, scanner, output, needs_flush: false, writing: Writing::Open }
    }

    /// Reads once. The end of the stream is an error.
    pub(crate) fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        #[expect(clippy::large_stack_arrays, reason = "so an idle connection needs no buffer")]
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut read = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut self.reader).poll_read(context, &mut read))?;
        // This also frees the memory of a long value that is done.
        self.input.reserve(read.filled().len());
        self.input.push(read.filled());
        Poll::Ready(if read.filled().is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }

    pub(crate) fn input(&self) -> &[u8] {
        &self.input
    }

    /// The input, for a reader with a scanner of its own, and the output.
    pub(crate) fn buffers(&mut self) -> (&mut Buffer, &mut Buffer) {
        (&mut self.input, &mut self.output)
    }

    /// The first value of the input, if it is complete.
    pub(crate) fn frame(&mut self) -> io::Result<Option<&[u8]>> {
        Ok(self.scanner.scan(&self.input).map_err(io::Error::other)?.map(|len| &self.input[..len]))
    }

    /// Removes input that is processed.
    pub(crate) fn consume(&mut self, len: usize) {
        self.scanner = FrameScanner::default();
        self.input.advance(len);
    }

    /// Writes as much as the socket takes. Returns whether the output has become shorter.
    pub(crate) fn write(&mut self, context: &mut Context<'_>) -> bool {
        let before = self.output.len();
        if self.writing == Writing::Over || matches!(self.poll_write(context), Poll::Ready(Err(_))) {
            (self.writing, self.needs_flush) = (Writing::Over, false);
            self.output.clear();
        }
        self.output.len() < before
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut writer = Pin::new(&mut self.writer);
        while !self.output.is_empty() {
            match ready!(writer.as_mut().poll_write(context, &self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.output.advance(written),
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            ready!(writer.as_mut().poll_flush(context))?;
            self.needs_flush = false;
        }
        if self.writing == Writing::Finishing {
            ready!(writer.poll_shutdown(context))?;
            self.writing = Writing::Over;
        }
        Poll::Ready(Ok(()))
    }

    /// Ends this direction after the output.
    pub(crate) fn finish(&mut self) {
        if self.is_open() {
            self.writing = Writing::Finishing;
        }
    }

    /// Whether it takes more output.
    pub(crate) fn is_open(&self) -> bool {
        self.writing == Writing::Open
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.input.held_bytes() + self.output.held_bytes()
    }

    /// Sends a command, and returns its short reply.
    pub(crate) async fn ask(&mut self, words: &[&str]) -> io::Result<Vec<u8>> {
        self.output.push(&encode(words));
        self.next_reply().await
    }

    /// Writes the output, and returns the next short reply. It skips signs of life.
    pub(crate) async fn next_reply(&mut self) -> io::Result<Vec<u8>> {
        while self.input.len() < READ_BYTES {
            if let Some(reply) = self.frame()?.map(<[u8]>::to_vec) {
                self.consume(reply.len());
                if !reply.starts_with(b">") {
                    return Ok(reply);
                }
            } else {
                self.exchange().await?;
            }
        }
        Err(io::Error::other("the server sends an endless reply"))
    }

    /// Closes both directions in order. Dropping a socket with unread input would reset the connection.
    pub(crate) async fn close(&mut self) {
        self.finish();
        let closed = async {
            while self.exchange().await.is_ok() {
                self.input.clear();
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIME_MAX, closed).await;
    }

    async fn exchange(&mut self) -> io::Result<()> {
        poll_fn(|context| {
            self.write(context);
            self.poll_read(context)
        })
        .await
    }
}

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

/// The start of a reply or a name, for the log.
pub(crate) fn shown(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(SHOWN_BYTES_MAX)].trim_ascii_end().escape_ascii().to_string()
}
