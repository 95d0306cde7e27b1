//! Connections that misuse a server. It may close them.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

use carillon_cluster_tests::Wire;

/// A server that neither reads nor sends for this long has stopped the attack.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Opens connections to a server.
pub(super) struct Attacker {
    addr: SocketAddr,
}

impl Attacker {
    pub(super) fn new(addr: SocketAddr) -> Self {
        Self { addr }
    }

    /// One connection for a dialogue.
    pub(super) fn wire(&self) -> Wire {
        Wire::connect(self.addr)
    }

    /// As many connections as the server accepts, up to `count`.
    pub(super) fn connect(&self, count: usize) -> Vec<TcpStream> {
        let connect = |_| {
            let socket = TcpStream::connect_timeout(&self.addr, SILENCE_MAX).ok()?;
            socket.set_read_timeout(Some(SILENCE_MAX)).expect("a socket takes a timeout");
            socket.set_write_timeout(Some(SILENCE_MAX)).expect("a socket takes a timeout");
            Some(socket)
        };
        (0..count).filter_map(connect).collect()
    }

    /// Each of `count` clients sends its bytes and reads until the server is silent. Then all disconnect together.
    pub(super) fn send_and_read(&self, count: usize, requests: impl Fn(usize) -> Vec<u8> + Sync) {
        let sockets = self.connect(count);
        thread::scope(|scope| {
            for (client, socket) in sockets.iter().enumerate() {
                let requests = &requests;
                scope.spawn(move || send(socket, &requests(client)));
                scope.spawn(move || read_all(socket));
            }
        });
    }

    /// Each of `count` clients sends its bytes, reads nothing, and disconnects later.
    pub(super) fn send_only(&self, count: usize, requests: impl Fn(usize) -> Vec<u8> + Sync) {
        let sockets = self.connect(count);
        thread::scope(|scope| {
            for (client, socket) in sockets.iter().enumerate() {
                let requests = &requests;
                scope.spawn(move || send(socket, &requests(client)));
            }
        });
        thread::sleep(SILENCE_MAX);
    }
}

/// Ignores errors: the server may close the connection.
pub(super) fn send(mut socket: &TcpStream, bytes: &[u8]) {
    let _ = socket.write_all(bytes);
}

pub(super) fn read_all(mut socket: &TcpStream) {
    let mut chunk = vec![0; 256 * 1024];
    while matches!(socket.read(&mut chunk), Ok(1..)) {}
}
