//! A subscriber misses no message of the other broker while it stays connected.

use std::{io::ErrorKind, net::SocketAddr};

use carillon_client::{Client, Event};
use carillon_cluster_tests::{
    Cable, Cluster, ClusterSettings, PATIENCE, Server, Signal, Wire, eventually, run,
};
use tokio::time::timeout;

use crate::bridge::{Bridge, subscribers};

fn subscriber(addr: SocketAddr, request: &str) -> Wire {
    let mut wire = Wire::connect(addr);
    wire.say(request);
    wire
}

#[track_caller]
fn expect_close(mut wire: Wire) {
    assert_eq!(wire.try_receive().map_err(|error| error.kind()), Err(ErrorKind::UnexpectedEof));
}

/// A message crosses to this subscriber of `news`. The nodes have then heard of the bridge, too.
#[track_caller]
fn expect_crossing(from: SocketAddr, subscriber: &mut Wire) {
    Wire::connect(from).say("publish news crossed");
    assert_eq!(subscriber.hear(1), "message news crossed");
}

/// Waits until a bridge says this word at a broker.
fn wait_for_news(addr: SocketAddr, word: &str) {
    let mut listener = subscriber(addr, "psubscribe carillon:bridge");
    while !listener.hear(1).contains(word) {}
}

#[tokio::test]
async fn subscribers_of_every_kind_learn_that_the_bridge_was_killed() {
    let (redis, cluster) = (Server::redis(), Cluster::form(ClusterSettings::of(3)));
    let nodes = [0, 1, 2].map(|index| cluster.nodes[index].client);
    let sidecar = Server::sidecar(&nodes, &[]);
    let bridge =
        Bridge::with(&redis.addr.to_string(), &nodes[0].to_string(), &["--pattern", "new*"]).at_work();
    let mut direct = nodes.map(|node| subscriber(node, "subscribe news"));
    let (mut behind, by_pattern) =
        (subscriber(sidecar.addr, "subscribe news"), subscriber(nodes[1], "psubscribe n?"));
    let mut others = ["subscribe other", "psubscribe old*"].map(|request| subscriber(nodes[2], request));
    let client = Client::new(&nodes.map(|node| node.to_string()).join(",")).expect("addresses");
    let mut ours = client.subscribe(["newer"]).await.expect("subscribes");
    expect_crossing(redis.addr, &mut behind);
    direct.iter_mut().for_each(|one| assert_eq!(one.hear(1), "message news crossed"));
    wait_for_news(nodes[2], "carries");

    drop(bridge);
    Wire::connect(redis.addr).say("publish news lost");
    direct.into_iter().chain([by_pattern, behind]).for_each(expect_close);
    // Its library reconnects, and misses no message of the nodes meanwhile.
    Wire::connect(nodes[0]).say("publish news between");
    assert_eq!(subscriber(sidecar.addr, "subscribe news").hear(1), "message news between");
    let has_gap = async { while !matches!(ours.next().await, Some(Ok(Event::Gap(_)))) {} };
    timeout(PATIENCE, has_gap).await.expect("our client reports a gap");
    others.iter_mut().for_each(|other| assert_eq!(other.say("ping"), "pong "));
}

#[test]
fn the_next_bridge_closes_the_subscribers_of_both_brokers() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "pw").expect("writes");
    let node = Server::carillon(&["--app-password-file", &file.path().display().to_string()]);
    let redis = Server::redis_with(&[
        "--user",
        "bridge",
        "on",
        ">pw",
        "+@pubsub",
        "+client|list",
        "+client|kill",
        "&*",
    ]);
    let (from, to) =
        (format!("redis://bridge:pw@{}", redis.addr), format!("redis://carillon-app:pw@{}", node.addr));
    let [mut old, mut new] = [&redis, &node].map(|server| subscriber(server.addr, "subscribe news"));
    let first = Bridge::between(&from, &to).at_work();
    wait_for_news(node.addr, "carries");
    expect_crossing(redis.addr, &mut new);
    assert_eq!(old.hear(1), "message news crossed", "the first start closes nobody");

    // As Kubernetes restarts a container: the nodes have not given up the first one yet.
    drop(first);
    let mut second = Bridge::between(&from, &to);
    [old, new].into_iter().for_each(expect_close);
    node.wait_for_closed("bridge_lost", 1.0);
    assert_eq!(node.closed("bridge_lost"), 1.0);

    expect_crossing(node.addr, &mut subscriber(redis.addr, "subscribe news"));
    second.process.signal(Signal::TERM);
    let log = second.process.errors_until(&["stopped"]);
    assert!(!log.contains("reconnecting"), "it spares its own connections: {log}");
}

#[test]
fn a_restart_of_the_redis_closes_the_subscribers_of_the_nodes() {
    let (mut redis, node) = (Server::redis(), Server::carillon(&[]));
    let _bridge = Bridge::active(&redis, &node);
    let subscribers = [&redis, &node].map(|server| subscriber(server.addr, "subscribe news"));
    redis.kill();
    redis.start_again();
    subscribers.into_iter().for_each(expect_close);
    expect_crossing(redis.addr, &mut subscriber(node.addr, "subscribe news"));
    let doctor = run(&["doctor", "--json", "--admin-addr", &node.admin.to_string()], &[], b"");
    assert!(doctor.output.contains(r#""kind":"bridge_lost""#), "{doctor:?}");
}

#[test]
fn a_gap_at_the_nodes_closes_the_subscribers_of_the_redis() {
    let (redis, mut node) = (Server::redis(), Server::carillon(&[]));
    let _bridge = Bridge::active(&redis, &node);
    let at_redis = subscriber(redis.addr, "subscribe news");
    node.kill();
    node.start_again();
    expect_close(at_redis);
}

#[test]
fn a_bridge_that_only_changes_its_node_closes_nobody() {
    let (redis, node) = (Server::redis(), Server::carillon(&[]));
    let cable = Cable::to(node.addr);
    let _bridge = Bridge::between(&redis.addr.to_string(), &cable.addr.to_string()).at_work();
    let [mut old, mut new] = [&redis, &node].map(|server| subscriber(server.addr, "subscribe news"));
    cable.cut();
    for server in [&redis, &node] {
        wait_for_news(node.addr, "carries");
        expect_crossing(server.addr, &mut new);
        assert_eq!(old.hear(1), "message news crossed");
    }
}

/// A standby has no pattern for them.
#[test]
fn a_second_bridge_closes_the_subscribers_of_shard_channels() {
    let (redis, node) = (Server::redis(), Server::carillon(&[]));
    let first = Bridge::active(&redis, &node);
    let _second = Bridge::start(&redis, &node);
    wait_for_news(node.addr, "standby");
    // It has heard the first one at work since.
    wait_for_news(node.addr, "carries");
    let sharded = [&redis, &node].map(|server| subscriber(server.addr, "ssubscribe socket.io#/#"));
    drop(first);
    sharded.into_iter().for_each(expect_close);
}

#[test]
fn a_bridge_that_stops_in_order_is_a_loss_only_with_servers_at_both() {
    let (empty, redis, node) = (Server::redis(), Server::redis(), Server::carillon(&[]));
    let subscribe = |server: &Server, key| subscriber(server.addr, &format!("subscribe {key}-request#/#"));
    let start = |(from, key): (&Server, _)| {
        Bridge::with(&from.addr.to_string(), &node.addr.to_string(), &["--pattern", key])
    };
    let mut bridges = [(&empty, "moved*"), (&redis, "split*")].map(start).map(Bridge::at_work);
    let (mut moved, split, _old) =
        (subscribe(&node, "moved"), subscribe(&node, "split"), subscribe(&redis, "split"));
    let is_counted = || (subscribers(&node, "numsub", "split-request#/#") == 2).then_some(());
    eventually(PATIENCE, is_counted).expect("the bridge counts");

    bridges.iter().for_each(|bridge| bridge.process.signal(Signal::TERM));
    bridges[1].process.errors_until(&["servers are at both"]);
    expect_close(split);
    assert_eq!(moved.say("ping"), "pong ");
}
