//! A raw connection.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    os::fd::AsFd,
    time::Duration,
};

use carillon_proto::resp::{Value, ValueDecoder};
use carillon_traffic::command;

/// How long a reply may take.
const REPLY_TIME_MAX: Duration = Duration::from_secs(10);

/// A raw connection, with the bytes that were received but not yet parsed.
#[derive(Debug)]
pub struct Wire {
    /// The socket itself.
    pub socket: TcpStream,
    received: Vec<u8>,
}

fn words(value: &Value) -> String {
    match value {
        Value::Array(parts) | Value::Push(parts) => parts.iter().map(words).collect::<Vec<_>>().join(" "),
        Value::Bulk(text) => text.escape_ascii().to_string(),
        Value::Simple(text) | Value::Error(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        other => format!("{other:?}").to_lowercase(),
    }
}

/// Lets a socket drop all incoming packets, or take them again. See [`Wire::die`].
pub(crate) fn set_deaf(socket: &impl AsFd, is_deaf: bool) -> bool {
    let socket = socket2::SockRef::from(socket);
    if !is_deaf {
        // It may have no filter.
        let _ = socket.detach_filter();
        return true;
    }
    // "ret #0": accept zero bytes of every packet.
    let drop_everything = [socket2::SockFilter::new(0x06, 0, 0, 0)];
    match socket.attach_filter(&drop_everything) {
        Ok(()) => true,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            crate::not_checked("dead-clients", "this kernel lets only root filter sockets");
            false
        }
        Err(error) => panic!("cannot filter a socket: {error}"),
    }
}

impl Wire {
    /// Connects.
    pub fn connect(addr: SocketAddr) -> Self {
        Self::try_connect(addr).expect("the server accepts")
    }

    /// Connects to a server that may be gone.
    pub fn try_connect(addr: SocketAddr) -> io::Result<Self> {
        Self::on(TcpStream::connect(addr)?)
    }

    /// Uses either end of a connection.
    pub fn on(socket: TcpStream) -> io::Result<Self> {
        socket.set_read_timeout(Some(REPLY_TIME_MAX))?;
        socket.set_nodelay(true)?;
        Ok(Self { socket, received: Vec::new() })
    }

    /// Sends bytes as they are.
    pub fn send(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).expect("the server reads");
    }

    /// Sends a request and returns the next value, which may be its reply or a push message.
    pub fn ask(&mut self, args: &[&str]) -> Value {
        self.send(&command(args));
        self.receive()
    }

    /// Sends requests in one write. Semicolons separate them, and spaces their words.
    pub fn tell(&mut self, requests: &str) {
        let encode = |request: &str| command(&request.split_whitespace().collect::<Vec<_>>());
        self.send(&requests.split(';').flat_map(encode).collect::<Vec<_>>());
    }

    /// Receives this many values, in the same notation.
    pub fn hear(&mut self, count: usize) -> String {
        (0..count).map(|_| words(&self.receive())).collect::<Vec<_>>().join(";")
    }

    /// Both: sends requests, and receives a value for each.
    pub fn say(&mut self, requests: &str) -> String {
        self.tell(requests);
        self.hear(requests.split(';').count())
    }

    /// Sends a request to a server that may be gone.
    pub fn try_ask(&mut self, args: &[&str]) -> io::Result<Value> {
        self.socket.write_all(&command(args))?;
        self.try_receive()
    }

    /// Receives the next value.
    pub fn receive(&mut self) -> Value {
        match self.try_receive() {
            Ok(value) => value,
            Err(error) => panic!("{error} after {}", self.received.escape_ascii()),
        }
    }

    /// Receives the next value from a server that may be gone.
    pub fn try_receive(&mut self) -> io::Result<Value> {
        let mut decoder = ValueDecoder::new(1 << 28);
        loop {
            let decoded = decoder.decode(&self.received).expect("the server speaks RESP");
            if let Some((value, used)) = decoded {
                self.received.drain(..used);
                return Ok(value);
            }
            let mut chunk = vec![0; 65536];
            let count = self.socket.read(&mut chunk)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            self.received.extend_from_slice(&chunk[..count]);
        }
    }

    /// Reads until `end` returns the length of the wanted bytes, and returns those. When the connection ends
    /// or nothing more arrives, the error contains all bytes that were received.
    pub fn read_until(&mut self, end: impl Fn(&[u8]) -> Option<usize>) -> Result<Vec<u8>, Vec<u8>> {
        loop {
            if let Some(len) = end(&self.received) {
                let len = len.min(self.received.len());
                return Ok(self.received.drain(..len).collect());
            }
            let mut chunk = vec![0; 65536];
            match self.socket.read(&mut chunk) {
                Ok(count @ 1..) => self.received.extend_from_slice(&chunk[..count]),
                Ok(0) | Err(_) => return Err(std::mem::take(&mut self.received)),
            }
        }
    }

    /// Makes this end behave like a dead peer: a filter on the socket drops all incoming packets, so that
    /// nothing is acknowledged or reset. False, with a message, where the kernel lets only root attach
    /// filters; most kernels allow it.
    #[must_use]
    pub fn die(&self) -> bool {
        set_deaf(&self.socket, true)
    }

    /// The opposite of [`die`](Self::die).
    pub fn revive(&self) {
        set_deaf(&self.socket, false);
    }

    /// Reads all bytes until the connection ends.
    pub fn bytes_until_end(&mut self) -> Vec<u8> {
        let mut bytes = std::mem::take(&mut self.received);
        // A reset counts as an end.
        let _ = self.socket.read_to_end(&mut bytes);
        bytes
    }
}
