//! Commands whose work grows with the keys.

use std::net::SocketAddr;

use carillon_cluster_tests::{Canary, Cluster, ClusterSettings, Wire};

use crate::ms;

/// Runs a command a thousand times in each script, with a number as `n`.
///
/// Keeps to the pace of the slowest of `nodes`. They share this machine's cores unevenly, and one that falls far behind is evicted.
pub(crate) fn repeat(wire: &mut Wire, nodes: &[SocketAddr], thousands: u32, command: &str) {
    let script = format!("for n = ARGV[1] * 1000 + 1, ARGV[1] * 1000 + 1000 do redis.call({command}) end");
    for thousand in 0..thousands {
        wire.ask(&["eval", &script, "0", &thousand.to_string()]);
        if thousand % 50 == 49 {
            for node in nodes {
                // A read waits until its node has applied all earlier changes.
                assert_eq!(Wire::connect(*node).say("exists nothing"), "0");
            }
        }
    }
}

/// KEYS stopped a node's messages for a second and cost it its links. During FLUSHDB, one leader after the other stepped aside.
fn nothing_stops_with(thousands: u32) {
    let cluster =
        Cluster::form(ClusterSettings { is_direct: true, ..ClusterSettings::with_default_times(3) });
    let pids: Vec<u32> = cluster.nodes.iter().map(|node| node.pid().expect("it runs")).collect();
    let node = &cluster.nodes[cluster.wait_for_leader(&[0, 1, 2])];
    let (mut wire, count) = (Wire::connect(node.client), thousands * 1000);
    wire.socket.set_read_timeout(Some(ms(120_000))).expect("a timeout");
    assert_eq!(wire.say("config set maxmemory 1gb maxmemory-streams 1gb"), "OK");
    repeat(&mut wire, &cluster.client_addrs(), thousands, "'set', n, 'v'");
    wire.say("select 1");
    repeat(&mut wire, &cluster.client_addrs(), thousands, "'xadd', 's', n, 'f', 'v'");
    let terms = || cluster.status(0).map(|status| (status.term, status.epoch));
    let (before, last_entry) = (terms(), format!("{count}-0 *2 $1 f $1 v"));
    for (requests, end) in [
        ("keys s*", "s"),
        ("scan 0 match s* count 100000000", "0 *1 $1 s"),
        ("randomkey", "s"),
        ("xrange s - +", &last_entry),
        ("xread block 1 streams s 0", &last_entry),
        ("xadd s maxlen 1 * f v;xlen s", ":1"),
        ("multi;keys s*;exec", "*1 *1 $1 s"),
        ("select 0;dbsize;flushdb async;dbsize;set k v", &format!(":{count} +OK :0 +OK")),
    ] {
        let canary = Canary::through(node.client, &pids, "canary");
        // Decoding the long replies would delay the canary in this process.
        let end = format!("{end} ").replace(' ', "\r\n");
        wire.tell(requests);
        assert!(
            wire.read_until(|bytes| bytes.ends_with(end.as_bytes()).then_some(bytes.len())).is_ok(),
            "{requests}"
        );
        let seen = canary.end();
        eprintln!("{requests}: {seen:?}");
        assert!(seen.longest < ms(100), "{requests}: {seen:?}");
    }
    assert_eq!(terms(), before, "the leader and the view are the same");
    assert_eq!(node.metric("carillon_links_lost_total"), Some(0.0));
}

#[test]
fn half_a_million_keys_stop_no_messages() {
    nothing_stops_with(500);
}

#[test]
#[ignore = "needs minutes and 4 GiB"]
fn a_gigabyte_of_keys_stops_no_messages() {
    nothing_stops_with(6000);
}
