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
    /// Reads bytes. Returns their approximate number, or 0 at the end. Cancellation is safe.
    pub(crate) async fn read(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        match self {
            Self::Stream(stream) => stream.read_buf(input).await,
            Self::Pipe(end) => {
                let mut pieces = VecDeque::new();
                let count = std::future::poll_fn(|context| end.poll_receive(context, &mut pieces)).await;
                // Only a session gets messages as values.
                for piece in pieces {
                    if let Piece::Bytes(bytes) = piece {
                        input.extend_from_slice(&bytes);
                    }
                }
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
