//! Publishers that send as fast as they get replies, and subscribers that only count bytes.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{Shutdown, SocketAddr, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        mpsc::sync_channel,
    },
    thread::{self, JoinHandle},
};

use crate::{Wire, command};

const CHANNEL: &str = "flood";

#[derive(Debug, Default)]
struct Counts {
    is_over: AtomicBool,
    replies: AtomicU64,
    closed: AtomicU64,
}

/// The running clients. Dropping it disconnects them.
#[derive(Debug, Default)]
pub struct Flood {
    counts: Arc<Counts>,
    sockets: Vec<TcpStream>,
    threads: Vec<JoinHandle<()>>,
}

impl Flood {
    /// Adds a subscriber that reads as fast as it can.
    pub fn subscribe(&mut self, addr: SocketAddr) {
        let mut wire = Wire::connect(addr);
        wire.ask(&["subscribe", CHANNEL]);
        self.read_with(wire.socket, |mut socket, _| {
            let mut chunk = vec![0; 1 << 20];
            while socket.read(&mut chunk).is_ok_and(|len| len > 0) {}
        });
    }

    /// Adds a publisher with this many messages of this size in flight.
    pub fn publish(&mut self, addr: SocketAddr, in_flight: usize, payload_bytes: usize) {
        let request = command(&["publish", CHANNEL, &"x".repeat(payload_bytes)]);
        let socket = TcpStream::connect(addr).expect("the node accepts");
        let mut sender = socket.try_clone().expect("a socket can be cloned");
        let (sent, awaited) = sync_channel(in_flight);
        self.threads.push(thread::spawn(move || {
            while sent.send(()).is_ok() && sender.write_all(&request).is_ok() {}
        }));
        self.read_with(socket, move |socket, counts| {
            for reply in BufReader::new(socket).lines().map_while(Result::ok) {
                assert!(reply.starts_with(':'), "PUBLISH got {reply}");
                counts.replies.fetch_add(1, Relaxed);
                let _ = awaited.recv();
            }
        });
    }

    /// Reads on another thread until the connection ends.
    fn read_with(&mut self, socket: TcpStream, read: impl FnOnce(TcpStream, &Counts) + Send + 'static) {
        socket.set_read_timeout(None).expect("a socket takes a timeout");
        self.sockets.push(socket.try_clone().expect("a socket can be cloned"));
        let counts = Arc::clone(&self.counts);
        self.threads.push(thread::spawn(move || {
            read(socket, &counts);
            counts.closed.fetch_add(u64::from(!counts.is_over.load(Relaxed)), Relaxed);
        }));
    }

    /// Publishes with a reply so far.
    pub fn replies(&self) -> u64 {
        self.counts.replies.load(Relaxed)
    }

    /// Connections that a node has closed.
    pub fn closed(&self) -> u64 {
        self.counts.closed.load(Relaxed)
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.counts.is_over.store(true, Relaxed);
        self.sockets.iter().for_each(|socket| _ = socket.shutdown(Shutdown::Both));
        let has_failed = self.threads.drain(..).filter_map(|thread| thread.join().err()).count() > 0;
        assert!(!has_failed || thread::panicking(), "a client of the flood has failed");
    }
}
