//! A connection with TLS, in its shard's runtime.
//!
//! It has four buffers: received encrypted data, decrypted data that has not been read, written data that
//! waits for the end of the handshake, and encrypted data that has not been sent. [`UNSENT_BYTES_MAX`] limits
//! the last two. All other output of the client is in its outbox. The first one counts as the client's input.

use std::{
    cell::{Cell, RefCell},
    io::{self, BufRead as _, IoSlice, Write},
    sync::Arc,
    task::{Context, Poll},
};

use carillon_proto::link;
use rustls::{ServerConfig, ServerConnection};
use tokio::{io::Interest, net::TcpStream};

use crate::{
    shard::turn::READ_BYTES,
    transport::{emptied, or_ask_kernel},
};

/// Limit for data that is encrypted or waits for encryption: a few TLS records of 16 KiB. The rest waits in
/// the outbox.
const UNSENT_BYTES_MAX: usize = 64 * 1024;

/// How a connection begins. A sidecar's link has its own TLS, so sidecars need not know whether the port has any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Opening {
    /// The first bytes lead to one of the next two.
    TlsOrLink,
    Tls,
    /// The client has sent CARILLON LINK without TLS. It gets the reply in the same way, and can send nothing else.
    Link,
}

/// A socket and its TLS session.
#[derive(Debug)]
pub(crate) struct TlsStream {
    pub(crate) socket: TcpStream,
    session: RefCell<ServerConnection>,
    /// There is unread decrypted data, so a read need not wait for the socket.
    has_plaintext: Cell<bool>,
    /// The unsent data belongs only to the session, for instance to the handshake. It can be sent without a
    /// check of the lease.
    is_unsent_own: Cell<bool>,
    /// Received bytes that have not completed the handshake or a record.
    undecrypted: Cell<usize>,
    opening: Cell<Opening>,
}

thread_local! {
    /// For one read from a socket. rustls alone would read 4 KiB at a time.
    static ENCRYPTED: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
}

/// The socket, for a library that writes. It never blocks.
struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        or_ask_kernel(self.0.try_write_vectored(slices), self.0, slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TlsStream {
    pub(crate) fn new(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let mut session = ServerConnection::new(config).map_err(io::Error::other)?;
        session.set_buffer_limit(Some(UNSENT_BYTES_MAX));
        Ok(Self {
            socket,
            session: RefCell::new(session),
            has_plaintext: Cell::new(false),
            is_unsent_own: Cell::new(false),
            undecrypted: Cell::new(0),
            opening: Cell::new(Opening::Tls),
        })
    }

    /// Lets the first command be CARILLON LINK without TLS.
    pub(crate) fn admit_link(&self) {
        self.opening.set(Opening::TlsOrLink);
    }

    /// Whether it was.
    pub(crate) fn is_plain_link(&self) -> bool {
        self.opening.get() == Opening::Link
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.session.borrow().is_handshaking()
    }

    /// Received bytes that have not completed the handshake or a record.
    pub(crate) fn undecrypted_bytes(&self) -> usize {
        self.undecrypted.get()
    }

    /// Whether there is unsent encrypted data.
    pub(crate) fn has_unsent(&self) -> bool {
        self.session.borrow().wants_write()
    }

    /// Ready when there may be data to read. Meanwhile sends the session's own data.
    pub(crate) fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.has_plaintext.get() {
            return Poll::Ready(Ok(()));
        }
        while self.is_unsent_own.get() {
            let Poll::Ready(is_ready) = self.socket.poll_write_ready(context) else { break };
            is_ready?;
            // A write that blocks again clears the socket's readiness, so this loop ends by waiting for it.
            match self.send_unsent() {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Poll::Ready(Err(error)),
                _ => {}
            }
        }
        self.socket.poll_read_ready(context)
    }

    /// Reads available data into the free capacity of `buffer`. Returns zero at the end.
    pub(crate) fn try_read(&self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let (before, mut session) = (buffer.len(), self.session.borrow_mut());
        let has_written = session.wants_write() && !self.is_unsent_own.get();
        let outcome = ENCRYPTED.with_borrow_mut(|encrypted| self.read(&mut session, encrypted, buffer));
        // If the buffer is full, there may be more data.
        self.has_plaintext.set(buffer.len() == buffer.capacity() && !is_empty(&mut session));
        drop(session);
        let sent = if has_written { Ok(()) } else { self.send_own() };
        match outcome {
            _ if buffer.len() > before => Ok(buffer.len() - before),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => sent.and(Err(error)),
            outcome => outcome.map(|()| 0),
        }
    }

    /// Sends the session's own data. If the socket is full, the next poll continues.
    fn send_own(&self) -> io::Result<()> {
        let sent = self.send_unsent();
        self.is_unsent_own.set(self.has_unsent());
        match sent {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(()),
        }
    }

    /// Accepts as much data as the session can buffer, and sends as much as the socket accepts.
    pub(crate) fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.is_plain_link() {
            return NonBlocking(&self.socket).write_vectored(slices);
        }
        self.send_unsent()?;
        let mut session = self.session.borrow_mut();
        let taken = session.writer().write_vectored(slices)?;
        if taken == 0 {
            // Only during the handshake can the buffer stay full, and there are no commands yet.
            return Err(io::Error::other("too much data waits for the TLS handshake"));
        }
        match send(&mut session, &self.socket) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    /// Sends encrypted data.
    pub(crate) fn send_unsent(&self) -> io::Result<()> {
        let sent = send(&mut self.session.borrow_mut(), &self.socket);
        if sent.is_ok() {
            self.is_unsent_own.set(false);
        }
        sent
    }

    /// Sends the end of the session (RFC 8446, section 6.1), if the socket accepts it.
    pub(crate) fn close_notify(&self) {
        let mut session = self.session.borrow_mut();
        session.send_close_notify();
        let _ = send(&mut session, &self.socket);
    }

    /// Decrypts until the socket is empty or the buffer is full. `Ok` means the end of the stream.
    fn read(
        &self,
        session: &mut ServerConnection,
        encrypted: &mut [u8],
        buffer: &mut Vec<u8>,
    ) -> io::Result<()> {
        while !take_plaintext(session, buffer)? {
            // No more than fits, so that the session keeps at most the one record that had begun before.
            let room = encrypted.len().min(buffer.capacity() - buffer.len());
            if room == 0 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let len = self.socket.try_read(&mut encrypted[..room])?;
            if 0 < len && len < room {
                let _ = self.socket.try_io(Interest::READABLE, emptied);
            }
            let mut rest = &encrypted[..len];
            match self.opening.get() {
                Opening::Tls => {}
                Opening::TlsOrLink if rest == link::REQUEST => {
                    self.opening.set(Opening::Link);
                    buffer.extend_from_slice(rest);
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                Opening::TlsOrLink => self.opening.set(Opening::Tls),
                Opening::Link => return Ok(()),
            }
            while self.decrypt(session, &mut rest)? > 0 && !rest.is_empty() {
                take_plaintext(session, buffer)?;
            }
        }
        Ok(())
    }

    /// Gives the session some of these bytes, and returns their number. No bytes mean the end of the stream.
    fn decrypt(&self, session: &mut ServerConnection, encrypted: &mut &[u8]) -> io::Result<usize> {
        let received = session.read_tls(encrypted)?;
        self.undecrypted.set(self.undecrypted.get() + received);
        let was_handshaking = session.is_handshaking();
        let state = session.process_new_packets().map_err(|error| {
            // Sends the reason to the client.
            let _ = send(session, &self.socket);
            let addr = self.socket.peer_addr().map_or_default(|addr| addr.to_string());
            tracing::info!(addr, %error, "TLS handshake with a client failed");
            io::Error::new(io::ErrorKind::InvalidData, error)
        })?;
        if was_handshaking != session.is_handshaking() || state.plaintext_bytes_to_read() > 0 {
            self.undecrypted.set(0);
        }
        Ok(received)
    }
}

/// Moves decrypted data to the free capacity of `buffer`. Returns whether the stream has ended.
fn take_plaintext(session: &mut ServerConnection, buffer: &mut Vec<u8>) -> io::Result<bool> {
    let mut reader = session.reader();
    while buffer.len() < buffer.capacity() {
        match reader.fill_buf() {
            Ok([]) => return Ok(true),
            Ok(chunk) => {
                let len = chunk.len().min(buffer.capacity() - buffer.len());
                buffer.extend_from_slice(&chunk[..len]);
                reader.consume(len);
            }
            // A close without a notification is accepted: requests contain their length.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(true),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

fn is_empty(session: &mut ServerConnection) -> bool {
    session.reader().fill_buf().map_or(true, <[u8]>::is_empty)
}

fn send(session: &mut ServerConnection, socket: &TcpStream) -> io::Result<()> {
    while session.wants_write() {
        session.write_tls(&mut NonBlocking(socket))?;
    }
    Ok(())
}
