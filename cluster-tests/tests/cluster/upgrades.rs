//! Nodes of two builds in one cluster. `upgrade.sh` builds the other one.

use std::path::PathBuf;

use carillon_cluster_tests::{
    Cluster, ClusterSettings, PATIENCE, Server, Wire, carillon_binary, eventually, http,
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
fn roll(scenario: &mut Scenario) {
    for index in scenario.all() {
        assert_eq!(scenario.cluster.nodes[index].terminate(), Some(0), "SIGTERM ends with success");
        scenario.cluster.wait_until_serving(&scenario.others(&[index]));
        scenario.healthy_but(index);
        scenario.cluster.nodes[index].binary = None;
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

#[test]
#[ignore = "needs an earlier build in CARILLON_PREVIOUS_BIN: cluster-tests/upgrade.sh makes one and runs this"]
fn a_rolling_upgrade_only_causes_reconnects() {
    let (cluster, _) = of_previous_build();
    let before = cluster.status(0).expect("answers");
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    roll(&mut scenario);
    let after = scenario.cluster.status(0).expect("answers");
    assert_eq!((after.node, after.cluster_id), (before.node, before.cluster_id), "it is who it was");
    assert_eq!(
        Wire::connect(scenario.cluster.nodes[0].client).say("get count"),
        "12",
        "four changes after each of three steps"
    );
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    // The two subscribers of each node once, and those of two nodes that were killed.
    assert_closed(&history, (3 + 2) * 2, start, "only clients of nodes that went were disconnected");
}

#[test]
#[ignore = "needs an earlier build in CARILLON_PREVIOUS_BIN: cluster-tests/upgrade.sh makes one and runs this"]
fn sidecars_of_both_builds_lose_nothing_in_a_rolling_upgrade() {
    let (mut cluster, previous) = of_previous_build();
    let addrs = cluster.client_addrs();
    let upgrade = |cluster: &mut Cluster, index: usize| {
        assert_eq!(cluster.nodes[index].terminate(), Some(0));
        cluster.nodes[index].binary = None;
        cluster.nodes[index].start();
        cluster.wait_until_serving(&[0, 1, 2]);
    };
    let earlier = [(); 2].map(|()| Server::sidecar_of(&previous, &addrs, &[]));
    let sidecars = [Server::sidecar_of(&previous, &addrs, &[]), Server::sidecar(&addrs, &[])];
    let wait_for_new_sidecar = |cluster: &Cluster, code, words| {
        let answer = || http::get(sidecars[1].admin, "/startupz");
        cluster.wait(words, || answer().filter(|answer| answer.0 == code && answer.1.contains(words)));
    };
    let of_earlier = Events::start(&earlier);
    wait_for_new_sidecar(&cluster, 503, "upgrade them first");
    upgrade(&mut cluster, 0);
    wait_for_new_sidecar(&cluster, 200, "");
    of_earlier.wait_until_they_flow();
    of_earlier.finish();

    let events = Events::start(&sidecars);
    // At last, the new sidecar loses its node.
    for index in [1, 2, 0] {
        upgrade(&mut cluster, index);
        events.wait_until_they_flow();
    }
    // The sidecar of the earlier build needs no upgrade for this.
    crate::outages::pause(&mut cluster, &[0, 1, 2]);
    events.finish();
}

#[test]
#[ignore = "needs an earlier build in CARILLON_PREVIOUS_BIN: cluster-tests/upgrade.sh makes one and runs this"]
fn a_rolling_upgrade_loses_no_key_and_ends_the_evictions() {
    let (mut cluster, previous) = of_previous_build();
    let sidecar = Server::sidecar_of(&previous, &cluster.client_addrs(), &[]);
    let [mut client, mut subscriber] = [sidecar.addr; 2].map(Wire::connect);
    subscriber.say("subscribe c");
    let policy =
        |cluster: &Cluster| Wire::connect(cluster.nodes[0].client).say("config get maxmemory-policy");
    let mut stored = 0;
    for index in 0..3 {
        for _ in 0..10 {
            stored += 1;
            let replies =
                client.say(&format!("watch n;multi;set k{stored} {stored};incr n;publish c {stored};exec"));
            assert!(replies.ends_with(&format!(";OK {stored} 1")), "{replies}");
            assert_eq!(subscriber.hear(1), format!("message c {stored}"));
        }
        assert_eq!(policy(&cluster), "maxmemory-policy allkeys-lrm", "all nodes apply the log alike");
        assert_eq!(cluster.nodes[index].terminate(), Some(0));
        cluster.nodes[index].binary = None;
        cluster.nodes[index].start();
        cluster.wait_until_serving(&[0, 1, 2]);
    }
    cluster.wait("the new rules", || policy(&cluster).ends_with("noeviction").then_some(()));
    // More than the older version holds.
    let value = "x".repeat(1 << 20);
    (31..=70).for_each(|number| assert_eq!(client.say(&format!("set k{number} {value}")), "OK"));
    // The older sidecar replaces such a value by zeros.
    assert!(client.say(&format!("set k1 {}", value.repeat(33))).starts_with("ERR"));
    for mut wire in cluster.client_addrs().into_iter().map(Wire::connect) {
        assert_eq!(wire.say("dbsize;get k1;get n"), "71;1;30");
    }

    assert_eq!(cluster.nodes[2].terminate(), Some(0));
    cluster.nodes[2].wipe();
    cluster.nodes[2].binary = Some(previous);
    cluster.nodes[2].start();
    cluster.wait("an older node is refused", || {
        cluster.nodes[2].log_since_start().contains("upgrade the older node").then_some(())
    });
}
