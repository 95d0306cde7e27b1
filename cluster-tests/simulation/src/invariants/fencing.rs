//! A running node disconnects its clients within a tick after its lease, whatever its other threads do. A node without a place in the view
//! has no lease (`leases.rs`).

use crate::{MILLISECOND, Nanos};

/// A node still has clients, this long after the end of its lease.
pub(super) fn has_clients(node: u64, late: Nanos, tick: Nanos) -> Result<(), String> {
    // Its clock may run fast.
    if late <= tick + MILLISECOND {
        return Ok(());
    }
    Err(format!("node {node} has clients {} ms after the end of its lease", late / MILLISECOND))
}
