//! The streams of a connection.

use std::{collections::VecDeque, fmt, io, sync::Arc};

use bytes::BytesMut;
use carillon_proto::pipe::{ClientEnd, Piece};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The two directions of a stream, or of a server in the same process. A [`Transport`](crate::Transport)
/// creates it.
pub struct Socket {
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
}

/// Boxed: a virtual call costs little compared with a system call.
pub(crate) enum Reader {
    Stream(Box<dyn AsyncRead + Send + Unpin>),
    Pipe(Arc<ClientEnd>),
}

pub(crate) enum Writer {
    Stream {
        stream: Box<dyn AsyncWrite + Send + Unpin>,
        /// TLS keeps written bytes if the socket is full. Nothing else sends them.
        needs_flush: bool,
    },
    Pipe(Arc<ClientEnd>),
}

impl Socket {
    /// Both directions of one stream.
    pub fn new(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self::of_halves(reader, writer)
    }

    /// A stream with separate directions.
    pub fn of_halves(
        reader: impl AsyncRead + Send + Unpin + 'static,
        writer: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Self {
        let writer = Writer::Stream { stream: Box::new(writer), needs_flush: false };
        Self { reader: Reader::Stream(Box::new(reader)), writer }
    }

    /// A node in the same process, which passes messages as values.
    #[doc(hidden)]
    pub fn of_pipe(end: ClientEnd) -> Self {
        let end = Arc::new(end);
        Self { reader: Reader::Pipe(Arc::clone(&end)), writer: Writer::Pipe(end) }
    }

    /// The two directions; `None` for a node in the same process.
    #[doc(hidden)]
    pub fn into_halves(
        self,
    ) -> Option<(Box<dyn AsyncRead + Send + Unpin>, Box<dyn AsyncWrite + Send + Unpin>)> {
        match (self.reader, self.writer) {
            (Reader::Stream(reader), Writer::Stream { stream, .. }) => Some((reader, stream)),
            _ => None,
        }
    }

    pub(crate) fn is_pipe(&self) -> bool {
        matches!(self.reader, Reader::Pipe(_))
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Socket")
    }
}

impl Reader {
    /// Reads bytes into `input`, and data that follows them into `pieces`. Returns the approximate number of
    /// bytes, or 0 at the end. Cancellation is safe.
    pub(crate) async fn read(
        &mut self,
        input: &mut BytesMut,
        pieces: &mut VecDeque<Piece>,
    ) -> io::Result<usize> {
        match self {
            Self::Stream(stream) => stream.read_buf(input).await,
            Self::Pipe(end) => {
                let count = std::future::poll_fn(|context| end.poll_receive(context, pieces)).await;
                take_bytes(input, pieces);
                Ok(count)
            }
        }
    }

    /// Why the server has closed the connection, if it reports that.
    pub(crate) fn end(&self) -> Option<&'static str> {
        match self {
            Self::Stream(_) => None,
            Self::Pipe(end) => end.end(),
        }
    }
}

/// Moves bytes from the front of `pieces` to the end of `input`.
pub(crate) fn take_bytes(input: &mut BytesMut, pieces: &mut VecDeque<Piece>) {
    while let Some(Piece::Bytes(bytes)) = pieces.front() {
        input.extend_from_slice(bytes);
        pieces.pop_front();
    }
}

impl Writer {
    /// Whether [`write`](Self::write) has something to do without output.
    pub(crate) fn needs_flush(&self) -> bool {
        matches!(self, Self::Stream { needs_flush: true, .. })
    }

    /// Writes some of `output` and removes it there. After the last byte, waits until all are sent. Cancellation is safe.
    pub(crate) async fn write(&mut self, output: &mut BytesMut) -> io::Result<()> {
        match self {
            Self::Stream { stream, needs_flush } => {
                if !output.is_empty() {
                    stream.write_buf(output).await?;
                    *needs_flush = true;
                }
                if output.is_empty() {
                    stream.flush().await?;
                    *needs_flush = false;
                }
                Ok(())
            }
            Self::Pipe(end) => {
                std::future::poll_fn(|context| end.poll_send(context, || output.split().freeze())).await?;
                Ok(())
            }
        }
    }
}
