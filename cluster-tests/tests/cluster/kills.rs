//! Nodes that crash.

use std::{
    io::{ErrorKind, Read as _},
    time::{Duration, Instant},
};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, NodeChoice, Path, PublisherPlan, Status, SubscriberPlan, Wire, command,
    scenario::{Scenario, assert_closed, assert_no_pause, clients_of},
};
use carillon_proto::resp::Value;

use crate::{assert_fenced, before, ms, wait_until_closed};

/// Kills one node under load: clients of the others are not affected, and its own clients reconnect when it
/// is back.
fn kill_one(pick: impl Fn(&Scenario, usize) -> usize) {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let victim = pick(&scenario, leader);
    let survivors = scenario.others(&[victim]);
    scenario.wait_for_answers(300);
    let killed = Instant::now();
    scenario.cluster.nodes[victim].kill();
    scenario.cluster.wait_until_serving(&survivors);
    scenario.wait_for_answers(300);
    let voted_out = Instant::now();
    scenario.cluster.nodes[victim].start();
    scenario.recover();
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_no_pause(&history, &survivors, before(killed), voted_out);
    assert_closed(&history, 2, start, "only the dead node's clients were disconnected");
}

#[test]
fn killing_a_follower_stops_nothing() {
    kill_one(|scenario, leader| scenario.others(&[leader])[0]);
}

#[test]
fn killing_the_leader_stops_nothing() {
    kill_one(|_, leader| leader);
}

/// Many messages are in flight when their node crashes: each is received by subscribers of all survivors, or
/// of none.
#[test]
fn a_crashed_nodes_messages_reach_all_survivors_or_none() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let (_, subscribers) = clients_of(&[1, 2]);
    let fast =
        PublisherPlan { every: Duration::ZERO, in_flight: 64, ..PublisherPlan::steady(NodeChoice::Only(0)) };
    let publishers = vec![fast.clone(), fast, PublisherPlan::steady(NodeChoice::Only(1))];
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    scenario.wait_for_answers(2000);
    for _ in 0..2 {
        scenario.cluster.nodes[0].kill();
        scenario.cluster.wait_until_serving(&[1, 2]);
        scenario.cluster.nodes[0].start();
        scenario.recover();
        scenario.wait_for_answers(1000);
    }
    let (_cluster, history) = scenario.finish();
    assert!(history.unanswered() > 0, "nothing was on its way");
}

/// The messages were answered although one survivor did not have them: it gets them from the other one.
#[test]
fn survivors_complete_answered_messages_of_a_crashed_node() {
    const MESSAGES: usize = 50;
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let (dead, without) = (cluster.random.usize(0..2), 2);
    let with = 1 - dead;
    let mut subscribers = [with, without].map(|node| Wire::connect(cluster.nodes[node].client));
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.ask(&["subscribe", "news"])));
    let mut publisher = Wire::connect(cluster.nodes[dead].client);
    publisher.ask(&["ping"]);
    cluster.network.set_both(dead, without, Path::CUT);
    let numbers: Vec<String> = (0..MESSAGES).map(|number| number.to_string()).collect();
    publisher
        .send(&numbers.iter().flat_map(|number| command(&["publish", "news", number])).collect::<Vec<u8>>());
    for _ in 0..MESSAGES {
        assert_eq!(publisher.receive(), Value::Integer(2), "a majority has it, and the grace is over");
    }
    cluster.nodes[dead].kill();
    for (subscriber, node) in subscribers.iter_mut().zip([with, without]) {
        for number in &numbers {
            let Value::Array(message) = subscriber.receive() else { panic!("a message is an array") };
            assert_eq!(message[2], Value::Bulk(number.clone().into_bytes()), "on node {node}");
        }
        assert_eq!(
            subscriber.ask(&["ping"]),
            Value::Array(vec![Value::Bulk(b"pong".to_vec()), Value::Bulk(Vec::new())])
        );
    }
}

/// Both nodes that had the messages crash before the third one can get them, and are back before it has
/// missed a lease. The third one once continued as if nothing had happened.
#[test]
fn a_survivor_that_cannot_complete_messages_closes_its_clients() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let (dead, without) = (cluster.random.usize(0..2), 2);
    let with = 1 - dead;
    let mut subscriber = Wire::connect(cluster.nodes[without].client);
    subscriber.ask(&["subscribe", "news"]);
    let mut publisher = Wire::connect(cluster.nodes[dead].client);
    cluster.network.set_both(dead, without, Path::CUT);
    publisher.ask(&["publish", "news", "lost"]);
    cluster.nodes[dead].kill();
    cluster.nodes[with].kill();
    cluster.network.heal();
    cluster.nodes[with].start();
    cluster.nodes[dead].start();
    let mut rest = Vec::new();
    let end = subscriber.socket.read_to_end(&mut rest).map_err(|error| error.kind());
    assert!(matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset)), "closed before all else: {end:?}");
    cluster.wait_until_serving(&[0, 1, 2]);
}

/// A second node crashes while the survivors complete the messages of the first.
#[test]
fn a_second_crash_during_the_completion_loses_nothing() {
    let cluster = Cluster::form(ClusterSettings::of(5));
    let (mut publishers, subscribers) = clients_of(&[0, 1, 2, 3, 4]);
    publishers.truncate(2);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    scenario.wait_for_answers(300);
    let cut = Path::CUT;
    scenario.cluster.network.set_both(0, 2, cut);
    scenario.cluster.network.set_both(0, 3, cut);
    scenario.wait_for_answers(20);
    scenario.cluster.nodes[0].kill();
    // About when the first one is evicted.
    let until_second = scenario.cluster.settings.eviction + ms(scenario.cluster.random.u64(0..600));
    scenario.work_for(until_second);
    scenario.cluster.nodes[1].kill();
    scenario.cluster.network.heal();
    scenario.cluster.wait_until_serving(&[2, 3, 4]);
    scenario.cluster.nodes[0].start();
    scenario.cluster.nodes[1].start();
    scenario.recover();
    scenario.finish();
}

/// Clients of the crashed node connect to another one, and miss nothing after they are subscribed there.
#[test]
fn subscribers_of_a_crashed_node_continue_on_another() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let publishers =
        vec![PublisherPlan::steady(NodeChoice::Only(1)), PublisherPlan::steady(NodeChoice::Only(2))];
    let subscribers = (0..20).map(|_| SubscriberPlan::news(NodeChoice::From(0))).collect();
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    let killed = Instant::now();
    scenario.cluster.nodes[0].kill();
    scenario.cluster.wait_until_serving(&[1, 2]);
    scenario.healthy(200);
    let (_cluster, history) = scenario.finish();
    let confirmed = |from: Instant| {
        history
            .subscriptions
            .iter()
            .filter_map(move |subscription| subscription.confirmed)
            .filter(move |at| *at > from)
    };
    let back = confirmed(killed).max().expect("they came back") - killed;
    eprintln!("all 20 are subscribed again {back:?} after the kill");
    assert_eq!(confirmed(killed).count(), 20);
    assert!(back <= ms(500), "{back:?}");
}

/// Without a majority no node serves; with a majority all serve again.
#[test]
fn the_last_node_closes_its_clients_until_there_is_a_majority() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let last = scenario.others(&[leader])[0];
    let dead = scenario.others(&[last]);
    let killed = Instant::now();
    dead.iter().for_each(|index| scenario.cluster.nodes[*index].kill());
    wait_until_closed(&scenario, last);
    assert!(scenario.cluster.nodes[last].readiness().is_err());
    dead.iter().for_each(|index| scenario.cluster.nodes[*index].start());
    scenario.recover();
    let (cluster, history) = scenario.finish();
    assert_fenced(&cluster, &history, last, killed);
}

/// Publishers that wait for a majority, and therefore send nothing more, are answered once it is back.
#[test]
fn a_majority_that_returns_within_the_lease_answers_waiting_publishes() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let (_, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(cluster, vec![PublisherPlan::steady(NodeChoice::Only(0))], subscribers);
    for _ in 0..3 {
        scenario.wait_for_answers(100);
        for node in [1, 2] {
            scenario.cluster.nodes[node].kill();
        }
        for node in [1, 2] {
            scenario.cluster.nodes[node].start();
        }
        scenario.recover();
    }
    scenario.finish();
}

/// What Raft has committed survives a crash of all nodes at the same time.
#[test]
fn all_nodes_crash_and_return_with_their_ids() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let statuses = |scenario: &Scenario| -> Vec<Status> {
        scenario.all().iter().map(|index| scenario.cluster.status(*index).expect("answers")).collect()
    };
    let mut before = statuses(&scenario);
    for _ in 0..3 {
        scenario.all().iter().for_each(|index| scenario.cluster.nodes[*index].kill());
        scenario.all().iter().for_each(|index| scenario.cluster.nodes[*index].start());
        scenario.recover();
        let after = statuses(&scenario);
        for (before, after) in before.iter().zip(&after) {
            assert_eq!((after.node, &after.cluster_id), (before.node, &before.cluster_id));
            assert!(after.epoch > before.epoch, "epoch {} follows {}", after.epoch, before.epoch);
            assert!(after.term >= before.term, "term {} follows {}", after.term, before.term);
        }
        before = after;
        // The next crash may happen at any moment, also while nodes enter the view.
        scenario.all().iter().for_each(|index| scenario.cluster.nodes[*index].kill());
        scenario.all().iter().for_each(|index| scenario.cluster.nodes[*index].start());
        let moment = scenario.cluster.random.u64(0..1500);
        scenario.work_for(ms(moment));
    }
    scenario.recover();
    scenario.finish();
}
