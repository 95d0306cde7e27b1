//! `carillon sidecar` in front of one node. A cable between them fails in place of the node; `tests/cluster/sidecar.rs` has several nodes.

mod certificates;
mod handover;
mod keys_at;
mod kinds_of_redis;
mod limits;
mod link;
mod missed;
mod mistakes;
mod moves;
mod node_streams;
mod operation;
mod outages;
mod rights;
mod sentinels;
mod shared;
mod transactions;

use std::net::SocketAddr;

use carillon_cluster_tests::{PATIENCE, Running, Server, Wire, eventually, free_addr, http};

/// A channel that only an adapter of Socket.IO has. Its subscribers do not need the Redis.
const ROOM: &str = "io-request#/#";

/// A node with a password. A sidecar with a login for its Redis needs one.
fn guarded_node() -> Server {
    let node = Server::carillon(&[]);
    assert_eq!(Wire::connect(node.addr).say("config set requirepass nodes"), "OK");
    node
}

/// A client with that password.
#[track_caller]
fn logged_in(addr: SocketAddr) -> Wire {
    let mut wire = Wire::connect(addr);
    assert_eq!(wire.say("auth default nodes"), "OK");
    wire
}

/// A sidecar that has reached this node and this Redis.
#[track_caller]
fn beside(node: &Server, keys_at: &impl ToString, flags: &[&str]) -> Server {
    let sidecar = Server::sidecar(&[node.addr], &[&["--keys-at", &keys_at.to_string()], flags].concat());
    wait_for_readiness(&sidecar, 200, "ready");
    sidecar
}

/// A sidecar whose log the test reads, with the addresses for its clients and of its admin port.
fn logging(flags: &[&str], variables: &[(&str, &str)]) -> (Running, SocketAddr, SocketAddr) {
    let (addr, admin) = (free_addr(), free_addr());
    let own = ["sidecar", "--client-addr", &addr.to_string(), "--admin-addr", &admin.to_string()];
    let mut sidecar = Running::start_with(&[&own, flags].concat(), variables);
    sidecar.errors_until(&["ready", "client_addr"]);
    (sidecar, addr, admin)
}

#[track_caller]
fn wait_for_page(admin: SocketAddr, path: &str, code: u16, words: &str) {
    let found = eventually(PATIENCE, || {
        http::get(admin, path).filter(|answer| answer.0 == code && answer.1.contains(words))
    });
    assert!(found.is_some(), "{path}: {:?} instead of {code} with '{words}'", http::get(admin, path));
}

#[track_caller]
fn wait_for_readiness(sidecar: &Server, code: u16, words: &str) {
    wait_for_page(sidecar.admin, "/readyz", code, words);
}

/// Waits until the sidecar knows whether its Redis answers.
#[track_caller]
fn wait_for_redis(sidecar: &Server, is_up: bool) {
    wait_for_page(
        sidecar.admin,
        "/metrics",
        200,
        &format!("\ncarillon_sidecar_redis_up {}", u8::from(is_up)),
    );
}

/// Asks until the reply is this one.
#[track_caller]
fn wait_for(wire: &mut Wire, request: &str, reply: &str) {
    let found = eventually(PATIENCE, || (wire.say(request) == reply).then_some(()));
    assert!(found.is_some(), "{request}: {} instead of {reply}", wire.say(request));
}

/// Waits until the sidecar has closed a connection for this reason.
#[track_caller]
fn wait_for_close(sidecar: &Server, reason: &str) {
    let name = format!("carillon_sidecar_closed_total{{reason=\"{reason}\"}}");
    eventually(PATIENCE, || (sidecar.metric(&name) > 0.0).then_some(())).expect(reason);
}

/// The sidecar closes this connection, without further output.
#[track_caller]
fn expect_close(sidecar: &Server, wire: &mut Wire, reason: &str) {
    wait_for_close(sidecar, reason);
    assert_eq!(wire.try_receive().map_err(|error| error.kind()), Err(std::io::ErrorKind::UnexpectedEof));
}
