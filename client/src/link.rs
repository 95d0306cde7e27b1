//! A socket with its buffers.

use std::{
    collections::VecDeque,
    fmt,
    future::poll_fn,
    io::{self, IoSlice},
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use carillon_proto::{pipe::Piece, resp::FrameScanner};
use carillon_session::{Buffer, NodeLink, encode};
use tokio::io::{AsyncRead as _, AsyncWrite as _, BufReader, ReadBuf};
use tokio_rustls::TlsConnector;

use crate::{
    Endpoint, LossCause, Socket, Tls,
    home::Place,
    line::end_of,
    socket::{Reader, Writer},
};

/// Bytes of one read.
pub const READ_BYTES: usize = 32 * 1024;

/// The shared parts in one write.
const SLICES: usize = 64;

/// How long the other end may take to read the last bytes and to close its side.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

/// A socket for a caller that polls.
#[derive(Debug)]
pub struct Link {
    socket: Socket,
    input: Buffer,
    /// What follows the input, from a node in this process. The caller takes the messages at its front.
    pub(crate) pieces: VecDeque<Piece>,
    scanner: FrameScanner,
    /// What waits for the socket before `output`. Other sockets may share these bytes.
    pub shared: VecDeque<Bytes>,
    /// The bytes that wait for the socket.
    pub output: Buffer,
    writing: Writing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writing {
    Open,
    /// The end of the stream follows the output.
    Finishing,
    /// Further output is dropped. What the other end has sent can still be read.
    Over,
}

impl Link {
    /// With empty buffers.
    pub fn new(socket: Socket) -> Self {
        let (input, pieces, scanner, shared, output) = Default::default();
        Self { socket, input, pieces, scanner, shared, output, writing: Writing::Open }
    }

    /// Continues with TLS. Input so far is dropped, because it was not encrypted.
    pub async fn encrypt(self, tls: &Tls) -> io::Result<Self> {
        let (Reader::Stream(reader), Writer::Stream { stream, .. }) =
            (self.socket.reader, self.socket.writer)
        else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        // rustls alone would read 4 KiB at a time.
        let stream = tokio::io::join(BufReader::with_capacity(2 * READ_BYTES, reader), stream);
        let name = "carillon".try_into().map_err(io::Error::other)?;
        Ok(Self::new(Socket::new(TlsConnector::from(tls.rustls_config()).connect(name, stream).await?)))
    }

    /// The size of the shared output.
    pub fn shared_bytes(&self) -> usize {
        self.shared.iter().map(Bytes::len).sum()
    }

    /// Whether the socket has taken all output.
    pub fn is_written(&self) -> bool {
        self.shared.is_empty() && self.output.is_empty()
    }

    /// Reads once. The end of the stream is an error.
    pub fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = match &mut self.socket.reader {
            Reader::Stream(stream) => stream,
            Reader::Pipe(end) => {
                if self.pieces.is_empty() && ready!(end.poll_receive(context, &mut self.pieces)) == 0 {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }
                while let Some(Piece::Bytes(bytes)) = self.pieces.front() {
                    self.input.push(bytes);
                    self.pieces.pop_front();
                }
                return Poll::Ready(Ok(()));
            }
        };
        #[expect(clippy::large_stack_arrays, reason = "so an idle connection needs no buffer")]
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut read = ReadBuf::uninit(&mut space);
        ready!(Pin::new(stream).poll_read(context, &mut read))?;
        // This also frees the memory of a long value that is done.
        self.input.reserve(read.filled().len());
        self.input.push(read.filled());
        Poll::Ready(if read.filled().is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }

    /// What an error of [`poll_read`](Self::poll_read) means.
    pub(crate) fn cause_of(&self, error: io::Error) -> LossCause {
        end_of(&self.socket, Some(error).filter(|error| error.kind() != io::ErrorKind::UnexpectedEof))
    }

    /// The bytes that have arrived.
    pub fn input(&self) -> &[u8] {
        &self.input
    }

    /// The first value of the input, if it is complete.
    pub fn frame(&mut self) -> io::Result<Option<&[u8]>> {
        Ok(self.scanner.scan(&self.input).map_err(io::Error::other)?.map(|len| &self.input[..len]))
    }

    /// Removes input that is processed.
    pub fn consume(&mut self, len: usize) {
        self.scanner = FrameScanner::default();
        self.input.advance(len);
    }

    /// Writes as much as the socket takes. Returns whether the output has become shorter.
    pub fn write(&mut self, context: &mut Context<'_>) -> bool {
        let unwritten =
            |link: &Self| (link.shared.len(), link.shared.front().map(Bytes::len), link.output.len());
        let before = unwritten(self);
        if self.writing == Writing::Over || matches!(self.poll_write(context), Poll::Ready(Err(_))) {
            self.writing = Writing::Over;
            self.shared.clear();
            self.output.clear();
        }
        unwritten(self) != before
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (mut writer, needs_flush) = match &mut self.socket.writer {
            Writer::Stream { stream, needs_flush } => (Pin::new(stream), needs_flush),
            // A pipe cannot end in one direction.
            Writer::Pipe(_) if self.output.is_empty() => return Poll::Ready(Ok(())),
            Writer::Pipe(end) => {
                return end.poll_send(context, || Bytes::from(std::mem::take(&mut self.output))).map_ok(drop);
            }
        };
        while !self.shared.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES];
            slices.iter_mut().zip(&self.shared).for_each(|(slice, part)| *slice = IoSlice::new(part));
            let slices = &slices[..SLICES.min(self.shared.len())];
            let mut written = ready!(writer.as_mut().poll_write_vectored(context, slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            while let Some(part) = self.shared.pop_front_if(|part| part.len() <= written) {
                written -= part.len();
            }
            self.shared.front_mut().into_iter().for_each(|part| part.advance(written));
            *needs_flush = true;
        }
        while !self.output.is_empty() {
            match ready!(writer.as_mut().poll_write(context, &self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.output.advance(written),
            }
            *needs_flush = true;
        }
        if *needs_flush {
            ready!(writer.as_mut().poll_flush(context))?;
            *needs_flush = false;
        }
        if self.writing == Writing::Finishing {
            ready!(writer.poll_shutdown(context))?;
            self.writing = Writing::Over;
        }
        Poll::Ready(Ok(()))
    }

    /// Ends this direction after the output.
    pub fn finish(&mut self) {
        if self.is_open() {
            self.writing = Writing::Finishing;
        }
    }

    /// Whether it takes more output.
    pub fn is_open(&self) -> bool {
        self.writing == Writing::Open
    }

    /// The memory of its buffers.
    pub fn held_bytes(&self) -> usize {
        self.input.held_bytes() + self.output.held_bytes()
    }

    /// Sends a command, and returns its short reply.
    pub async fn ask(&mut self, words: &[&str]) -> io::Result<Vec<u8>> {
        self.output.push(&encode(words));
        self.next_reply().await
    }

    /// Writes the output, and returns the next short reply. It skips signs of life.
    pub async fn next_reply(&mut self) -> io::Result<Vec<u8>> {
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
    pub async fn close(&mut self) {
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

/// A connection to a node.
#[derive(Debug)]
pub(crate) struct NodeSocket {
    pub(crate) link: Link,
    pub(crate) endpoint: Endpoint,
    pub(crate) place: Option<Place>,
}

impl fmt::Display for NodeSocket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.endpoint.fmt(formatter)
    }
}

impl NodeLink for NodeSocket {
    fn buffers(&mut self) -> (&mut Buffer, &mut Buffer) {
        (&mut self.link.input, &mut self.link.output)
    }

    fn finish(&mut self) {
        self.link.finish();
    }

    fn is_open(&self) -> bool {
        self.link.is_open()
    }
}
