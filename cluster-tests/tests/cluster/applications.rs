//! Slow applications, and hosts that lose their network, with default settings and beside one Redis.

use std::time::Duration;

use carillon_client::{Client, Event};
use carillon_cluster_tests::{
    Cable, Cluster, ClusterSettings, Node, PATIENCE, Server, Wire,
    applications::{
        Fault::{CutOff, NodeKilled, NodeStopped, Reads},
        Outcome, Plan,
        Reading::{Frozen, Slow},
        Trial,
    },
    seed,
};

/// Fails if Carillon is wrong, or worse than Redis. Returns what the first application has seen at each.
fn compare(plan: Plan) -> Option<(Outcome, Outcome)> {
    let mut trial = Trial::run(plan)?;
    eprintln!("{trial}");
    assert_eq!(trial.violations(), [""; 0]);
    Some((trial.ours.remove(0), trial.theirs.remove(0)))
}

fn assert_closed(plan: Plan) {
    let closes = compare(plan).map(|(ours, theirs)| ours.closes.min(theirs.closes));
    assert_ne!(closes, Some(0), "the backlog exceeds the limits of both");
}

fn assert_kept(plan: Plan) {
    let closes = compare(plan).map_or(0, |(ours, theirs)| ours.closes + theirs.closes);
    assert_eq!(closes, 0);
}

/// Its replay never ended, so it got hole after hole, and was never closed.
#[test]
fn a_reader_that_has_stalled_too_long_gets_no_hole() {
    assert_closed(Plan::of_one(
        100,
        60_000,
        &[(0, 12, Reads(0, Frozen)), (12, 20, Reads(0, Slow { events_per_s: 90 }))],
    ));
}

#[test]
fn a_reader_that_stays_too_slow_gets_no_hole() {
    assert_closed(Plan::of_one(150, 10_000, &[(0, 100, Reads(0, Slow { events_per_s: 50 }))]));
}

/// The history had dropped its backlog for its age. The sidecar of a host has small sockets; those of another one could hold all of it.
#[test]
fn a_slow_reader_outlives_its_node() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (sidecar, payload) =
        (Server::sidecar(&cluster.client_addrs(), &["--for-host", "a"]), "x".repeat(10_000));
    let [mut subscriber, mut publisher] = [sidecar.addr; 2].map(Wire::connect);
    subscriber.say("subscribe a");
    let has_it = |node: &&mut Node| Wire::connect(node.client).say("client list").contains(" sub=1 ");
    let its_node = cluster.nodes.iter_mut().find(has_it).expect("it has a node");
    (0..800).for_each(|number| drop(publisher.say(&format!("publish a {number}{payload}"))));
    for number in 0..800 {
        match number {
            ..300 => std::thread::sleep(Duration::from_millis(250)),
            300 => its_node.kill(),
            _ => {}
        }
        assert!(subscriber.hear(1).starts_with(&format!("message a {number}x")), "{number} is missing");
    }
}

/// The same with steady events, counts and commands. Here the sockets hold the backlog.
#[test]
fn a_slow_reader_outlives_its_node_and_still_counts() {
    compare(Plan::of_one(
        50,
        10_000,
        &[(0, 60, Reads(0, Slow { events_per_s: 15 })), (45, 50, NodeKilled(0))],
    ));
}

/// The sidecar closed it after a minute, far below the limits of a node.
#[test]
fn a_reader_that_is_frozen_for_70_s_loses_nothing() {
    let (node, redis) = (Server::carillon(&[]), Server::redis());
    let (sidecar, payload) = (Server::sidecar(&[node.addr], &[]), "x".repeat(10_000));
    let subscribers = [sidecar.addr, redis.addr].map(|addr| {
        let [mut subscriber, mut publisher] = [addr; 2].map(Wire::connect);
        subscriber.say("subscribe a");
        (0..600).for_each(|number| drop(publisher.say(&format!("publish a {number}{payload}"))));
        subscriber
    });
    std::thread::sleep(Duration::from_secs(70));
    for mut subscriber in subscribers {
        (0..600).for_each(|number| assert!(subscriber.hear(1).starts_with(&format!("message a {number}x"))));
    }
}

#[test]
fn a_reader_that_is_frozen_for_70_s_still_counts() {
    assert_kept(Plan::of_one(10, 10_000, &[(0, 70, Reads(0, Frozen))]));
}

/// The node closed it after 6 s, and the client never learned that.
#[test]
fn a_direct_client_outlasts_9_s_without_a_network() {
    assert_kept(Plan { is_direct: true, ..Plan::of_one(20, 100, &[(1, 10, CutOff(0))]) });
}

#[test]
fn a_host_counts_during_12_s_without_a_network() {
    assert_kept(Plan::of_one(20, 100, &[(1, 13, CutOff(0))]));
}

/// Each node restarts meanwhile, so none of them has seen the host.
#[test]
fn a_host_outlasts_45_s_without_a_network_and_its_nodes() {
    let [first, second, third] =
        [0, 1, 2].map(|node| (5 + 12 * node as u64, 6 + 12 * node as u64, NodeStopped(node)));
    assert_kept(Plan::of_one(20, 100, &[(3, 48, CutOff(0)), first, second, third]));
}

#[tokio::test(flavor = "multi_thread")]
async fn our_own_client_outlasts_50_s_without_a_network() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let cable = Cable::to(cluster.nodes[0].client);
    let client = Client::new(&cable.addr.to_string()).expect("an address");
    let mut events = client.subscribe(["a"]).await.expect("a node answers");
    if !cable.set_unplugged(true) {
        return;
    }
    // The client must resume from the history.
    cluster.nodes[0].kill();
    cable.lead_to(cluster.nodes[1].client);
    let mut publisher = Wire::connect(cluster.nodes[2].client);
    for number in 0..100 {
        publisher.say(&format!("publish a {number}"));
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert!(cable.set_unplugged(false));
    let mut received = 0;
    while received < 100 {
        match tokio::time::timeout(PATIENCE, events.next()).await.expect("in time").expect("it goes on") {
            Ok(Event::Message(message)) => {
                assert_eq!(message.payload, received.to_string());
                received += 1;
            }
            event => assert!(!matches!(event, Ok(Event::Gap(_)) | Err(_)), "{event:?}"),
        }
    }
}

/// `chaos --applications` is the long form.
#[test]
fn random_faults_of_applications_cost_no_more_than_at_redis() {
    let seed = seed();
    eprintln!("CARILLON_TEST_SEED={seed}");
    compare(Plan::random(seed, Duration::from_secs(12)));
}
