//! Nodes with a high latency between them.

use std::time::Duration;

use carillon_cluster_tests::{
    Cluster, ClusterSettings, Path, Wire, run,
    scenario::{Scenario, clients_of},
};

use crate::ms;

/// A cluster of three with this round-trip time forms, elects another leader when one crashes, evicts the
/// crashed node, and accepts it again.
fn live_with(round_trip: Duration) {
    let settings = ClusterSettings { lease: ms(2500), eviction: ms(3500), ..ClusterSettings::of(3) };
    let mut cluster = Cluster::prepare(settings);
    cluster.network.set_all(Path { delay: round_trip / 2, ..Path::default() });
    cluster.start();
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let scenario_of = |cluster| Scenario::with(cluster, publishers, subscribers);
    let mut scenario = scenario_of(cluster);
    for victim_leads in [true, false] {
        let leader = scenario.cluster.wait_for_leader(&scenario.all());
        let victim = if victim_leads { leader } else { scenario.others(&[leader])[0] };
        let survivors = scenario.others(&[victim]);
        scenario.wait_for_answers(20);
        scenario.cluster.nodes[victim].kill();
        scenario.cluster.wait_until_serving(&survivors);
        scenario.cluster.nodes[victim].start();
        scenario.cluster.wait_until_serving(&[0, 1, 2]);
    }
    // All at once, so that no node can measure the latency beforehand.
    for node in &mut scenario.cluster.nodes {
        node.kill();
    }
    for node in &mut scenario.cluster.nodes {
        node.start();
    }
    scenario.cluster.wait_until_serving(&[0, 1, 2]);
    for node in &scenario.cluster.nodes {
        let waits = node.metric("carillon_raft_commit_wait_seconds");
        assert!(waits.is_some_and(|waits| waits < 3.5), "{waits:?}");
    }
    scenario.recover();
    scenario.finish();
}

#[test]
fn nodes_60_ms_apart_form_elect_and_evict() {
    live_with(ms(60));
}

#[test]
fn nodes_150_ms_apart_form_elect_and_evict() {
    live_with(ms(150));
}

/// Leases are renewed without commits, so the problem would stay unnoticed until a node has to be evicted.
#[test]
fn a_blocked_commit_is_reported() {
    let mut cluster = Cluster::form(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let waits = |cluster: &Cluster| {
        (0..3)
            .filter_map(|node| cluster.nodes[node].metric("carillon_raft_commit_wait_seconds"))
            .fold(0.0, f64::max)
    };
    assert!(waits(&cluster) < 0.5);
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    // The leader has no majority any more, so it cannot commit the eviction until it steps down.
    for other in &others {
        cluster.nodes[*other].kill();
    }
    cluster.wait("the leader tells that it waits", || (waits(&cluster) > 2.0).then_some(()));
    for other in others {
        cluster.nodes[other].start();
    }
    cluster.wait_until_serving(&[0, 1, 2]);
    cluster.wait("nothing waits any more", || (waits(&cluster) < 0.5).then_some(()));
}

/// Each break began the transfer anew, so the node never served, and no log said why.
#[test]
fn a_snapshot_continues_after_breaks_and_shows_its_progress() {
    let mut cluster = Cluster::form(ClusterSettings { spare: 1, ..ClusterSettings::with_default_times(3) });
    let (mut wire, value) = (Wire::connect(cluster.nodes[0].client), "x".repeat(100_000));
    // Enough changes for the log to lose its first entries.
    for key in (0..100).cycle().take(500) {
        wire.ask(&["set", &key.to_string(), &value]);
    }
    let far = Path { delay: ms(15), bits_per_s: 20_000_000, ..Path::default() };
    let set_paths = |cluster: &Cluster, path| (0..3).for_each(|node| cluster.network.set_both(node, 3, path));
    set_paths(&cluster, far);
    cluster.nodes[3].start();
    let (admin, mut received) = (cluster.nodes[3].admin.to_string(), 0);
    for _ in 0..2 {
        received = cluster.wait("2 MiB more arrive", || {
            let warnings = run(&["nodes", "--admin-addr", &admin], &[], b"").output;
            let mib: u32 =
                warnings.split_once("a snapshot of the keys: ")?.1.split_once(" of 9 MiB")?.0.parse().ok()?;
            assert!(mib >= received, "the transfer has begun anew");
            (mib >= received + 2).then_some(mib)
        });
        let lost = || cluster.nodes[3].metric("carillon_links_lost_total");
        let before = lost().expect("it answers");
        set_paths(&cluster, Path::CUT);
        cluster.wait("the links break", || lost().filter(|lost| *lost >= before + 3.0));
        set_paths(&cluster, far);
    }
    cluster.wait_until_serving(&[0, 1, 2, 3]);
    assert_eq!(Wire::connect(cluster.nodes[3].client).say("dbsize;strlen 99"), "100;100000");
    assert!(cluster.nodes[3].log().contains("receiving a snapshot"));
    assert_eq!(
        cluster.nodes.iter().map(|node| node.log().matches("sending a snapshot").count()).sum::<usize>(),
        1
    );
}
