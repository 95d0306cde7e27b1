//! What carries the commands of a connection: one stream, or a session that moves between nodes.

use std::{future::poll_fn, io, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};

use crate::{LossCause, Socket, roaming::Roaming};

/// Buffer space for one read, in bytes. Buffers shrink to this size after a burst.
const READ_BYTES: usize = 64 * 1024;
/// While more bytes wait to be written, no further request is accepted.
const WRITE_BYTES_MAX: usize = 64 * 1024;

pub(crate) enum Line {
    Direct(Direct),
    Roaming(Box<Roaming>),
}

impl Line {
    /// Whether it takes another request.
    pub(crate) fn has_room(&self) -> bool {
        match self {
            Self::Direct(direct) => direct.write_error.is_none() && direct.output.len() < WRITE_BYTES_MAX,
            Self::Roaming(roaming) => roaming.has_room(),
        }
    }

    /// Adds one encoded command.
    pub(crate) fn put(&mut self, command: Vec<u8>) {
        match self {
            // Large data is not copied.
            Self::Direct(Direct { output, .. }) if output.is_empty() && command.len() >= READ_BYTES / 4 => {
                *output = BytesMut::from(Bytes::from(command));
            }
            Self::Direct(direct) => direct.output.extend_from_slice(&command),
            Self::Roaming(roaming) => roaming.put(command),
        }
    }

    /// Writes, and reads if there is a buffer for that. Returns whether something has arrived. Cancellation is safe.
    pub(crate) async fn exchange(
        &mut self,
        input: Option<&mut BytesMut>,
        has_users: bool,
    ) -> Result<bool, LossCause> {
        match self {
            Self::Direct(direct) => direct.exchange(input).await,
            Self::Roaming(roaming) => {
                poll_fn(|context| roaming.poll(context, input.is_some(), has_users)).await.map(|()| true)
            }
        }
    }

    /// Gives up the server, after a wait of this length for a reply. Fails unless another node can continue.
    pub(crate) fn leave_server(&mut self, cause: LossCause, waited: Duration) -> Result<(), LossCause> {
        match self {
            Self::Roaming(roaming) if waited < roaming.patience => {
                roaming.leave_node(cause);
                Ok(())
            }
            _ => Err(cause),
        }
    }
}

/// A stream to one server.
pub(crate) struct Direct {
    socket: Socket,
    output: BytesMut,
    /// The error after which nothing can be written. Input that the server sent before is still read.
    write_error: Option<io::Error>,
}

impl Direct {
    pub(crate) fn new(socket: Socket) -> Self {
        Self { socket, output: BytesMut::new(), write_error: None }
    }

    async fn exchange(&mut self, input: Option<&mut BytesMut>) -> Result<bool, LossCause> {
        let Socket { reader, writer } = &mut self.socket;
        let must_write = !self.output.is_empty() || self.write_error.is_none() && writer.needs_flush();
        let reading = async {
            let Some(input) = input else { return std::future::pending().await };
            input.reserve(READ_BYTES);
            reader.read(input).await
        };
        tokio::select! {
            biased;
            written = writer.write(&mut self.output), if must_write => {
                if let Err(error) = written {
                    self.output.clear();
                    self.write_error = Some(error);
                }
                give_back(&mut self.output);
                Ok(false)
            }
            read = reading => match read {
                Ok(0) => Err(end_of(&self.socket, self.write_error.take())),
                Ok(_) => Ok(true),
                Err(error) => Err(end_of(&self.socket, Some(error))),
            },
        }
    }
}

/// Why a stream has ended.
pub(crate) fn end_of(socket: &Socket, error: Option<io::Error>) -> LossCause {
    match (socket.reader.end(), error) {
        (Some(reason), _) => LossCause::ClosedBecause(reason),
        (None, Some(error)) => LossCause::Io(Arc::new(error)),
        (None, None) => LossCause::Closed,
    }
}

/// Frees memory after a large message.
pub(crate) fn give_back(buffer: &mut BytesMut) {
    if buffer.is_empty() && buffer.capacity() > 4 * READ_BYTES {
        *buffer = BytesMut::new();
    }
}
