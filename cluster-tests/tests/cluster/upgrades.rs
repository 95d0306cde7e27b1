//! Nodes of two builds in one cluster. `upgrade.sh` builds the other one.

use std::path::PathBuf;

use carillon_cluster_tests::{
    Cluster, ClusterSettings, PATIENCE, Server, Wire, carillon_binary, eventually,
    scenario::{Scenario, assert_closed, clients_of},
};
use carillon_proto::resp::Value;

use crate::outages::Events;

/// Each node sees the changes of keys at the others, and their subscriptions.
fn assert_one_cluster(cluster: &Cluster) {
    let mut clients: Vec<Wire> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    let mut subscriber = Wire::connect(cluster.nodes[0].client);
    subscriber.ask(&["subscribe", "own"]);
    let Value::Integer(mut count) = clients[0].ask(&["incr", "count"]) else { panic!("no number") };
    for client in &mut clients {
        assert_eq!(client.ask(&["get", "count"]), Value::Bulk(count.to_string().into()));
        count += 1;
        assert_eq!(
            client.ask(&["eval", "return redis.call('incr', KEYS[1])", "1", "count"]),
            Value::Integer(count)
        );
        let is_listed = || (client.say("pubsub channels own") == "own").then_some(());
        eventually(PATIENCE, is_listed).expect("it knows the subscription at another node");
    }
}

/// Replaces the binary of every node, one after the other, under load. While both builds are running, one
/// node of each is killed and restarted; the leader, if it still runs the old build.
fn roll(scenario: &mut Scenario, binary: Option<&PathBuf>) {
    for index in scenario.all() {
        assert_eq!(scenario.cluster.nodes[index].terminate(), Some(0), "SIGTERM ends with success");
        scenario.cluster.wait_until_serving(&scenario.others(&[index]));
        scenario.healthy_but(index);
        scenario.cluster.nodes[index].binary = binary.cloned();
        scenario.cluster.nodes[index].start();
        scenario.recover();
        assert_one_cluster(&scenario.cluster);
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
}

/// Three nodes of the earlier build, and its binary.
fn of_previous_build() -> (Cluster, PathBuf) {
    let previous = std::env::var_os("CARILLON_PREVIOUS_BIN").map(PathBuf::from);
    let previous = previous.expect("CARILLON_PREVIOUS_BIN names the binary of an earlier build");
    let [before, now] = [&previous, &carillon_binary()].map(|path| std::fs::read(path).expect("a binary"));
    assert!(before != now, "both builds are the same: name an earlier one");
    let mut cluster = Cluster::prepare(ClusterSettings { has_secret: true, ..ClusterSettings::of(3) });
    for node in &mut cluster.nodes {
        node.binary = Some(previous.clone());
        node.start();
    }
    cluster.wait_until_serving(&[0, 1, 2]);
    (cluster, previous)
}

/// Upgrades to the build under test, and downgrades again.
#[test]
#[ignore = "needs an earlier build in CARILLON_PREVIOUS_BIN: cluster-tests/upgrade.sh makes one and runs this"]
fn a_rolling_upgrade_and_downgrade_only_cause_reconnects() {
    let (cluster, previous) = of_previous_build();
    let before = cluster.status(0).expect("answers");
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    roll(&mut scenario, None);
    roll(&mut scenario, Some(&previous));
    let after = scenario.cluster.status(0).expect("answers");
    assert_eq!((after.node, after.cluster_id), (before.node, before.cluster_id), "it is who it was");
    assert_eq!(
        Wire::connect(scenario.cluster.nodes[0].client).say("get count"),
        "24",
        "four changes after each of six steps"
    );
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    // In each direction, the two subscribers of each node once, and those of two nodes that were killed.
    assert_closed(&history, 2 * (3 + 2) * 2, start, "only clients of nodes that went were disconnected");
}

#[test]
#[ignore = "needs an earlier build in CARILLON_PREVIOUS_BIN: cluster-tests/upgrade.sh makes one and runs this"]
fn sidecars_of_both_builds_lose_nothing_in_a_rolling_upgrade() {
    let (mut cluster, previous) = of_previous_build();
    let addrs = cluster.client_addrs();
    let sidecars = [Server::sidecar_of(&previous, &addrs, &[]), Server::sidecar(&addrs, &[])];
    let events = Events::start(&sidecars);
    for index in 0..3 {
        assert_eq!(cluster.nodes[index].terminate(), Some(0));
        cluster.nodes[index].binary = None;
        cluster.nodes[index].start();
        cluster.wait_until_serving(&[0, 1, 2]);
        events.wait_until_they_flow();
    }
    // The sidecar of the earlier build needs no upgrade for this.
    crate::outages::pause(&mut cluster, &[0, 1, 2]);
    events.finish();
}
