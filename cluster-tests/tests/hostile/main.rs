//! Abuse of the client port. Meanwhile the node must serve its well-behaved clients, and its memory must stay
//! within a limit.

mod census;
mod connections;
mod descriptors;
mod logging;
mod memory;
mod requests;
mod resume;
mod scripts;
mod subscriptions;

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use carillon_cluster_tests::{Canary, Server, command, eventually};

/// How long a well-behaved client may wait meanwhile. A shard with a long command delays its other clients
/// for as long as it takes.
const LATENCY_MAX: Duration = Duration::from_millis(750);

/// Time limit for everything that is awaited.
const PATIENCE: Duration = Duration::from_secs(30);

const MIB: u64 = 1024 * 1024;

/// A node under attack, with its well-behaved clients.
struct Siege {
    server: Server,
    canary: Canary,
}

impl Siege {
    fn begin(flags: &[&str]) -> Self {
        carillon_cluster_tests::raise_open_files_limit();
        Self::of(Server::carillon(flags))
    }

    fn of(server: Server) -> Self {
        let canary = Canary::start(&server);
        Self { server, canary }
    }

    /// Twenty subscribers of the channel `flood` that never read.
    fn deaf_subscribers(&self) -> Vec<TcpStream> {
        let subscribe = |_| {
            let mut socket = TcpStream::connect(self.server.addr).expect("the node accepts");
            socket.write_all(&command(&["subscribe", "flood"])).expect("the node reads");
            socket
        };
        (0..20).map(subscribe).collect()
    }

    /// Waits until only the well-behaved clients are connected.
    fn wait_until_alone(&self) {
        self.wait_until_alone_but(0);
    }

    /// Waits until only the well-behaved clients and `others` more are connected.
    fn wait_until_alone_but(&self, others: u32) {
        let (clients, expected) = (|| self.server.metric("carillon_clients"), f64::from(2 + others));
        let found = eventually(PATIENCE, || ((clients() - expected).abs() < 0.5).then_some(()));
        assert!(found.is_some(), "{} are left", clients());
    }

    /// Checks that nothing was lost, that no well-behaved client waited long, and that the node's memory
    /// stayed below this limit.
    fn end(self, resident_mib_max: u64) {
        let seen = self.canary.end();
        let peak = self.server.resident_bytes_peak() / MIB;
        eprintln!("{seen:?}, {peak} of at most {resident_mib_max} MiB resident");
        assert!(seen.longest < LATENCY_MAX, "{seen:?}");
        assert!(peak < resident_mib_max, "{peak} MiB resident, {resident_mib_max} are allowed");
    }
}

/// Waits until a connection ends, and returns the bytes before that.
fn last_words(mut socket: &TcpStream) -> String {
    socket.set_read_timeout(Some(PATIENCE)).expect("a socket takes a timeout");
    let mut bytes = Vec::new();
    match socket.read_to_end(&mut bytes) {
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
        Err(error) => panic!("the node does not close: {error}"),
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
