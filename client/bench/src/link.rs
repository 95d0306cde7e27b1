//! A nonblocking connection with its unwritten output and incomplete input.

use std::{
    io::{self, Read as _, Write as _},
    sync::Arc,
};

use carillon_system::os::Poller;
use rustls::{ClientConfig, ClientConnection, pki_types::ServerName};
use socket2::{Domain, SockAddr, Socket, Type};

/// Size of the plaintext that is encrypted before the kernel accepts it: a TLS record.
const RECORD_BYTES: usize = 16 * 1024;

/// Free space in the buffer that is required before more is decrypted: rustls's largest read fits into it.
const DECRYPT_ROOM_BYTES_MIN: usize = 64 * 1024;

/// The address of a server, with its protocol.
#[derive(Clone, Debug)]
pub(super) struct ServerAddress {
    pub(super) addr: SockAddr,
    /// For TLS: the configuration, and the name that the server's certificate must contain.
    pub(super) tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

/// A connection, possibly still being established.
#[derive(Debug)]
pub(super) struct Link {
    socket: Socket,
    tls: Option<Box<ClientConnection>>,
    /// The output. The first `written` bytes are written.
    pub(super) out: Vec<u8>,
    written: usize,
    /// The start of an incomplete frame.
    rest: Vec<u8>,
    waits_to_write: bool,
}

impl Link {
    /// Starts to connect without waiting. The content of `out` is sent when the server accepts.
    pub(super) fn dial(address: ServerAddress, poller: &Poller, client: usize) -> io::Result<Self> {
        let ServerAddress { addr, tls } = address;
        let tls = tls.map(|(config, name)| ClientConnection::new(config, name)).transpose();
        let tls = tls.map_err(io::Error::other)?.map(Box::new);
        let socket = Socket::new(Domain::from(i32::from(addr.family())), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        if addr.as_socket().is_some() {
            socket.set_tcp_nodelay(true)?;
        }
        match socket.connect(&addr) {
            Ok(()) => {}
            Err(error) if error.raw_os_error() == Some(rustix::io::Errno::INPROGRESS.raw_os_error()) => {}
            Err(error) => return Err(error),
        }
        poller.add(&socket, client, true)?;
        Ok(Self { socket, tls, out: Vec::new(), written: 0, rest: Vec::new(), waits_to_write: true })
    }

    /// Bytes that neither the kernel nor TLS has accepted.
    pub(super) fn unwritten(&self) -> usize {
        self.out.len() - self.written
    }

    /// Writes as much as possible. If there is more, the poller reports when the socket is writable.
    pub(super) fn flush(&mut self, poller: &Poller, client: usize) -> io::Result<()> {
        let is_stuck = self.write()?;
        if self.written == self.out.len() {
            self.out.clear();
            self.written = 0;
        }
        if self.waits_to_write != is_stuck {
            self.waits_to_write = is_stuck;
            poller.set_write(&self.socket, client, is_stuck)?;
        }
        Ok(())
    }

    /// Asks for the next event, after one was handled.
    pub(super) fn rearm(&self, poller: &Poller, client: usize) -> io::Result<()> {
        poller.rearm(&self.socket, client, self.waits_to_write)
    }

    /// Writes until all is written or the kernel is full. Returns whether it is full. Output that waits for
    /// the other side's part of a handshake does not count.
    fn write(&mut self) -> io::Result<bool> {
        loop {
            let plain = &self.out[self.written..];
            let wrote = match &mut self.tls {
                Some(tls) if tls.wants_write() => tls.write_tls(&mut self.socket).map(|_| 0),
                Some(tls) if !plain.is_empty() && !tls.is_handshaking() => {
                    tls.writer().write(&plain[..plain.len().min(RECORD_BYTES)])
                }
                None if !plain.is_empty() => self.socket.write(plain),
                _ => return Ok(false),
            };
            match wrote {
                Ok(count) => self.written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
                // What macOS returns while the socket still connects.
                Err(error) if error.kind() == io::ErrorKind::NotConnected => return Ok(true),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether reading has caused output: the next part of a handshake, and what waited for its end.
    pub(super) fn has_more_to_write(&self) -> bool {
        self.tls
            .as_ref()
            .is_some_and(|tls| tls.wants_write() || !tls.is_handshaking() && self.unwritten() > 0)
    }

    /// Reads available data after the incomplete frame. Returns the number of bytes in `buffer`, or `None` at
    /// the end of the connection.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let begun = self.rest.len();
        buffer[..begun].copy_from_slice(&self.rest);
        let read = match &mut self.tls {
            Some(tls) => decrypt(tls, &self.socket, &mut buffer[begun..]),
            None => self.socket.read(&mut buffer[begun..]),
        };
        match read {
            Ok(0) => Ok(None),
            Ok(count) => Ok(Some(begun + count)),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                Ok(Some(begun))
            }
            Err(error) => Err(error),
        }
    }

    /// Stores the start of an incomplete frame for the next read.
    pub(super) fn keep(&mut self, rest: &[u8]) {
        self.rest.clear();
        self.rest.extend_from_slice(rest);
    }
}

/// Reads and decrypts until there is no more data, or no space. It leaves no decrypted data behind, because
/// the poller only knows the socket. The result is that of a socket's read.
fn decrypt(tls: &mut ClientConnection, mut socket: &Socket, buffer: &mut [u8]) -> io::Result<usize> {
    let mut len = 0;
    loop {
        match tls.reader().read(&mut buffer[len..]) {
            Ok(0) => return Ok(len),
            Ok(count) => {
                len += count;
                continue;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        if buffer.len() - len < DECRYPT_ROOM_BYTES_MIN {
            return Ok(len);
        }
        match tls.read_tls(&mut socket) {
            // Earlier data is processed first. The next read returns the end again.
            Ok(0) => return Ok(len),
            Ok(_) => {
                tls.process_new_packets().map_err(io::Error::other)?;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && len > 0 => return Ok(len),
            Err(error) => return Err(error),
        }
    }
}
