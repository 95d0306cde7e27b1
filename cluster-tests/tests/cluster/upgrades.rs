//! Nodes of two builds in one cluster. `upgrade.sh` builds the other one.

use std::{ops::Range, path::PathBuf, time::Instant};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, carillon_binary,
    scenario::{Scenario, assert_closed, clients_of},
};

/// Replaces the binary of every node, one after the other, under load. While both builds are running, one
/// node of each is killed and restarted; the leader, if it still runs the old build.
///
/// Returns, for each node, the time from its SIGTERM to its exit.
fn roll(scenario: &mut Scenario, binary: Option<&PathBuf>) -> Vec<Range<Instant>> {
    let mut stopping = Vec::new();
    for index in scenario.all() {
        let signalled = Instant::now();
        assert_eq!(scenario.cluster.nodes[index].terminate(), Some(0), "SIGTERM ends with success");
        stopping.push(signalled..Instant::now());
        scenario.cluster.wait_until_serving(&scenario.others(&[index]));
        scenario.healthy_but(index);
        scenario.cluster.nodes[index].binary = binary.cloned();
        scenario.cluster.nodes[index].start();
        scenario.recover();
        // From here on the two other nodes run the old build.
        if index == 0 {
            let leader = scenario.cluster.wait_for_leader(&scenario.all());
            let of_first_build = leader.max(1);
            for dead in [of_first_build, index] {
                scenario.cluster.nodes[dead].kill();
                scenario.cluster.wait_until_serving(&scenario.others(&[dead]));
                scenario.wait_for_answers(200);
                scenario.cluster.nodes[dead].start();
                scenario.recover();
            }
        }
    }
    stopping
}

/// Upgrades to the build under test, and downgrades again.
#[test]
#[ignore = "needs an earlier build in CARILLON_PREVIOUS_BIN: cluster-tests/upgrade.sh makes one and runs this"]
fn a_rolling_upgrade_and_downgrade_only_cause_reconnects() {
    let previous = std::env::var_os("CARILLON_PREVIOUS_BIN").map(PathBuf::from);
    let previous = previous.expect("CARILLON_PREVIOUS_BIN names the binary of an earlier build");
    let [before, now] = [&previous, &carillon_binary()].map(|path| std::fs::read(path).expect("a binary"));
    assert!(before != now, "both builds are the same: name an earlier one");
    let mut cluster = Cluster::prepare(ClusterSettings::of(3));
    for node in &mut cluster.nodes {
        node.binary = Some(previous.clone());
        node.start();
    }
    cluster.wait_until_serving(&[0, 1, 2]);
    let before = cluster.status(0).expect("answers");
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    // Up to version 0.1.0, nodes can fence themselves if the founder restarts within three eviction times of the cluster's formation.
    scenario.work_for(4 * scenario.cluster.settings.eviction);
    let previous_stopping = roll(&mut scenario, None);
    roll(&mut scenario, Some(&previous));
    let after = scenario.cluster.status(0).expect("answers");
    assert_eq!((after.node, after.cluster_id), (before.node, before.cluster_id), "it is who it was");
    let start = scenario.start;
    let (_cluster, mut history) = scenario.finish();
    // Up to version 0.1.0, a stopping node can accept a client that it has just disconnected.
    history.subscriptions.retain(|one| !previous_stopping[one.node].contains(&one.asked));
    // In each direction, the two subscribers of each node once, and those of two nodes that were killed.
    assert_closed(&history, 2 * (3 + 2) * 2, start, "only clients of nodes that went were disconnected");
}
