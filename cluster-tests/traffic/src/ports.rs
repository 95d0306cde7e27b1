//! Ports that are reserved for a node during a whole test, in which it is killed and started again.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    sync::Mutex,
};

use socket2::{Domain, Socket, Type};

/// Below Linux's range for outgoing connections: no client's connection may take the port of a node that is
/// down for a moment.
const FIRST_PORT: u16 = 12_000;

/// Ports in one block.
const BLOCK_PORTS: u16 = 32;

/// Number of blocks.
const BLOCKS: u16 = 600;

/// A block of ports that no other test uses, in any process.
#[derive(Debug)]
pub struct Ports {
    next: u16,
    end: u16,
    /// Bound to the block's first port while the block is in use: a lock that works between users, and that
    /// is released after a crash.
    _lock: TcpListener,
}

impl Ports {
    /// Reserves a block.
    pub fn take() -> Self {
        let start = std::process::id() as u16;
        for offset in 0..BLOCKS {
            let block = start.wrapping_mul(7).wrapping_add(offset) % BLOCKS;
            let first = FIRST_PORT + block * BLOCK_PORTS;
            if let Ok(lock) = TcpListener::bind((Ipv4Addr::LOCALHOST, first)) {
                return Self { next: first + 1, end: first + BLOCK_PORTS, _lock: lock };
            }
        }
        panic!("all {BLOCKS} blocks of ports are taken");
    }

    /// The next loopback address whose port is free for TCP and UDP.
    pub fn next_addr(&mut self) -> SocketAddr {
        self.free_addrs().next().expect("a free port in this block")
    }

    fn free_addrs(&mut self) -> impl Iterator<Item = SocketAddr> {
        let ports = std::iter::from_fn(|| {
            let port = self.next;
            self.next += 1;
            (port < self.end).then_some(port)
        });
        ports
            .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
            .filter(|addr| bind_tcp(*addr).is_ok() && UdpSocket::bind(addr).is_ok())
    }
}

/// Binds without listening. A child process that another thread starts has a copy of the socket until its
/// `exec`, and a test would mistake a listening copy for its server.
fn bind_tcp(addr: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())?;
    Ok(socket)
}

/// A loopback address that no other test uses until this process ends.
pub fn free_addr() -> SocketAddr {
    static BLOCKS: Mutex<Vec<Ports>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock().expect("no test panics while it holds the lock");
    if let Some(addr) = blocks.last_mut().and_then(|block| block.free_addrs().next()) {
        return addr;
    }
    let mut block = Ports::take();
    let addr = block.next_addr();
    blocks.push(block);
    addr
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_of_a_port_is_not_mistaken_for_a_server() {
        let addr = free_addr();
        let _copy = bind_tcp(addr).expect("the port is free");
        std::net::TcpStream::connect(addr).expect_err("no server listens yet");
        let _server = TcpListener::bind(addr).expect("the copy does not block a server");
        bind_tcp(addr).expect_err("the port is taken");
    }

    #[test]
    fn two_tests_never_get_the_same_port() {
        let (mut one, mut other) = (Ports::take(), Ports::take());
        let mut ports: Vec<u16> =
            (0..5).flat_map(|_| [one.next_addr().port(), other.next_addr().port()]).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 10);
    }
}
