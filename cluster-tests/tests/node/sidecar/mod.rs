//! `carillon sidecar` in front of one node. A cable between them fails in place of the node; `tests/cluster/sidecar.rs` has several nodes.

mod keys_at;
mod limits;
mod moves;
mod operation;

use carillon_cluster_tests::{PATIENCE, Server, Wire, eventually};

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
