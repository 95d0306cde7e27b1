//! Clusters of real processes with all known kinds of faults. Each test prints its seed. `CARILLON_TEST_SEED`
//! repeats a run, `CARILLON_LOG_LEVEL` sets the log level of the nodes.

#![allow(clippy::missing_panics_doc, reason = "a failed expectation is a failed test")]

mod applications;
mod backups;
mod certificates;
mod clients;
mod clocks;
mod counts;
mod disks;
mod entering;
mod ephemeral;
mod far_nodes;
mod formation;
mod full_disks;
mod full_store;
mod full_volumes;
mod gathering;
mod growth;
mod home;
mod home_of_clients;
mod hosts;
mod joint_configurations;
mod key_limits;
mod keys;
mod kills;
mod long_names;
mod lossy_links;
mod many_keys;
mod membership;
mod networks;
mod only_copies;
mod operators;
mod outages;
mod partial_partitions;
mod partitions;
mod pauses;
mod pipelines;
mod positions;
mod real_clients;
mod released;
mod rescues;
mod scripts;
mod secrets;
mod service;
mod sidecar;
mod slow_disks;
mod slow_members;
mod slow_nodes;
mod starts_and_stops;
mod too_long;
mod trace;
mod transactions;
mod upgrades;
mod users;

use std::time::{Duration, Instant};

use carillon_cluster_tests::{
    Cluster,
    history::History,
    scenario::{FENCE_MARGIN, Scenario},
};

/// A moment shortly before `moment`.
fn before(moment: Instant) -> Instant {
    moment.checked_sub(ms(100)).unwrap_or(moment)
}

/// Milliseconds.
fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A node without a lease refuses connections, and has closed its existing ones in time.
fn assert_fenced(cluster: &Cluster, history: &History, node: usize, cut: Instant) {
    let until = cut + cluster.settings.lease + FENCE_MARGIN;
    let open = history.still_open(node, cut, until);
    assert!(open.is_empty(), "connections {open:?} to node {node} stayed open behind the end of its lease");
}

/// Waits until a node accepts no clients, which must happen within its lease.
fn wait_until_closed(scenario: &Scenario, node: usize) {
    let addr = scenario.cluster.nodes[node].client;
    scenario.cluster.wait("a node that is cut off refuses connections", || {
        std::net::TcpStream::connect(addr).is_err().then_some(())
    });
}
