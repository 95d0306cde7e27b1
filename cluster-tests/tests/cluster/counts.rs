//! PUBSUB reports the numbers of the whole cluster on every node.

use std::{
    io::{ErrorKind, Read as _},
    time::{Duration, Instant},
};

use carillon_cluster_tests::{
    Cable, Cluster, ClusterSettings, Node, PATIENCE, Path, Server, Signal, Wire, eventually,
};
use carillon_proto::{resp::Value, session::ABSENCE_MAX};

use crate::ms;

/// A node's replies about all channels, two channels, and patterns.
#[derive(Debug, PartialEq)]
struct Counts {
    channels: Vec<String>,
    numsub: Vec<i64>,
    numpat: i64,
    shardnumsub: i64,
}

fn text(value: &Value) -> String {
    let Value::Bulk(text) = value else { panic!("{value:?} is not a string") };
    String::from_utf8_lossy(text).into_owned()
}

fn integer(value: &Value) -> i64 {
    let Value::Integer(integer) = value else { panic!("{value:?} is not an integer") };
    *integer
}

fn counts(wire: &mut Wire) -> Counts {
    let mut list = |args: &[&str]| {
        let Value::Array(values) = wire.ask(args) else { panic!("an array") };
        values
    };
    let mut channels: Vec<String> = list(&["pubsub", "channels"]).iter().map(text).collect();
    channels.sort();
    let numsub = list(&["pubsub", "numsub", "all", "one"]);
    let shardnumsub = integer(&list(&["pubsub", "shardnumsub", "s"])[1]);
    let numpat = integer(&wire.ask(&["pubsub", "numpat"]));
    Counts { channels, numsub: vec![integer(&numsub[1]), integer(&numsub[3])], numpat, shardnumsub }
}

#[test]
fn every_node_reports_correct_numbers_around_a_crash() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let mut subscribers = Vec::new();
    for (index, node) in cluster.nodes.iter().enumerate() {
        let own = format!("only on {index}");
        let subscriptions =
            [["subscribe", "all"], ["subscribe", own.as_str()], ["psubscribe", "a*"], ["ssubscribe", "s"]];
        for subscription in subscriptions {
            let mut wire = Wire::connect(node.client);
            wire.ask(&subscription);
            subscribers.push(wire);
        }
        if index == 1 {
            let mut wire = Wire::connect(node.client);
            wire.ask(&["subscribe", "one"]);
            wire.ask(&["psubscribe", "b*"]);
            subscribers.push(wire);
        }
    }
    let mut wires: Vec<Wire> = cluster.nodes.iter().map(|node| Wire::connect(node.client)).collect();
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let all = Counts {
        channels: names(&["all", "one", "only on 0", "only on 1", "only on 2"]),
        numsub: vec![3, 1],
        numpat: 2,
        shardnumsub: 3,
    };
    for wire in &mut wires {
        assert_eq!(counts(wire), all);
    }
    cluster.nodes[1].kill();
    let rest = Counts {
        channels: names(&["all", "only on 0", "only on 2"]),
        numsub: vec![2, 0],
        numpat: 1,
        shardnumsub: 2,
    };
    for index in [0, 2] {
        assert_eq!(counts(&mut wires[index]), rest, "node {index}");
    }
}

/// Three nodes with a subscriber each. The one at the second node is behind a sidecar and a load balancer, which now leads to the third.
struct Stage {
    cluster: Cluster,
    cable: Cable,
    sidecar: Server,
    subscribers: [Wire; 3],
    /// A client of the first node.
    asker: Wire,
}

const COUNT: &str = "pubsub numsub all";

fn start() -> Stage {
    let stage = start_without_spare();
    stage.cable.lead_to(stage.cluster.nodes[2].client);
    stage
}

/// The load balancer still leads to the second node, so the sidecar has no link to another one.
fn start_without_spare() -> Stage {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let addrs = cluster.client_addrs();
    let cable = Cable::to(addrs[1]);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let mut subscribers = [addrs[0], sidecar.addr, addrs[2]].map(Wire::connect);
    subscribers.iter_mut().for_each(|wire| drop(wire.say("subscribe all")));
    let mut asker = Wire::connect(addrs[0]);
    assert_eq!(asker.say(COUNT), "all 3");
    Stage { cluster, cable, sidecar, subscribers, asker }
}

/// Counts until the failed node has left the view. Returns the longest wait.
fn count_during(fault: impl Fn(&mut Node)) -> Duration {
    let mut stage = start();
    fault(&mut stage.cluster.nodes[1]);
    let (end, mut longest) = (Instant::now() + stage.cluster.settings.eviction + ms(1000), Duration::ZERO);
    while Instant::now() < end {
        let began = Instant::now();
        assert_eq!(stage.asker.say(&format!("{COUNT};pubsub channels")), "all 3;all");
        longest = longest.max(began.elapsed());
    }
    assert_eq!(stage.cluster.nodes[0].metric("carillon_counts_incomplete_total"), Some(0.0));
    eprintln!("the longest count took {longest:?}");
    longest
}

#[test]
fn a_count_is_whole_and_hardly_late_after_a_kill() {
    assert!(count_during(Node::kill) < ms(1000), "it has waited for the lease");
}

#[test]
fn a_count_is_whole_after_a_hang() {
    count_during(Node::stop);
}

#[test]
fn a_publish_does_not_wait_behind_a_count() {
    let mut stage = start();
    stage.cluster.nodes[2].stop();
    stage.asker.tell(&format!("{COUNT};ping;{COUNT};publish all x"));
    assert_eq!(stage.subscribers[0].hear(1), "message all x");
    stage.cluster.nodes[2].go_on();
    assert_eq!(stage.asker.hear(3), "all 3;PONG;all 3");
}

#[test]
fn a_moving_subscriber_counts_once() {
    let mut stage = start();
    for round in 0..5 {
        stage.cable.lead_to(stage.cluster.nodes[round % 3].client);
        if round == 4 {
            // The subscriber's node does not notice the end of this connection.
            stage.cable.hold_requests();
            stage.cable.cut_clients_after(&[]);
        } else {
            stage.cable.cut();
        }
        assert_eq!(stage.asker.say(COUNT), "all 3");
        stage.subscribers[1].say("ping");
        assert_eq!(stage.asker.say(COUNT), "all 3");
    }
}

#[test]
fn the_first_count_waits_for_a_slow_subscriber_of_a_dead_node() {
    let mut stage = start();
    let mut asker = Wire::connect(stage.cluster.nodes[2].client);
    stage.sidecar.signal(Signal::STOP);
    stage.cluster.nodes[1].kill();
    asker.tell(COUNT);
    std::thread::sleep(ms(400));
    stage.sidecar.signal(Signal::CONT);
    assert_eq!(asker.hear(1), "all 3");
}

const GIVEN_UP: &str = "carillon_subscribers_given_up_total";

/// Counts at a node for longer than counts wait for a moving subscriber. It must not count for other names.
fn assert_counted_meanwhile(node: &Node) {
    let (mut asker, end) = (Wire::connect(node.client), Instant::now() + ms(2500));
    while Instant::now() < end {
        assert_eq!(asker.say(&format!("{COUNT} other;pubsub shardnumsub all")), "all 3 other 0;all 0");
    }
}

/// Counts left it out after 1.5 s, so `fetchSockets` succeeded without the users of its server.
#[test]
fn a_subscriber_of_a_dead_node_counts_until_it_is_back() {
    let mut stage = start();
    stage.sidecar.signal(Signal::STOP);
    stage.cluster.nodes[1].kill();
    assert_counted_meanwhile(&stage.cluster.nodes[0]);
    assert_eq!(stage.asker.say("publish all question"), "3");
    stage.sidecar.signal(Signal::CONT);
    assert_eq!(stage.subscribers[1].hear(1), "message all question");
    assert_eq!(stage.asker.say(COUNT), "all 3");
    stage.subscribers[1].say("quit");
    // The sidecar answers QUIT itself, and then tells the node.
    let changed = eventually(ms(5000), || Some(stage.asker.say(COUNT)).filter(|count| count != "all 3"));
    assert_eq!(changed.as_deref(), Some("all 2"));
    assert_eq!(stage.cluster.nodes[0].metric(GIVEN_UP), Some(0.0));
}

/// A node had no record of a subscriber until its replay was over.
#[test]
fn a_slow_subscriber_counts_when_its_node_dies_during_the_replay() {
    let mut stage = start();
    stage.sidecar.signal(Signal::STOP);
    stage.cable.lead_to(stage.cluster.nodes[1].client);
    stage.cable.cut();
    let payload = "x".repeat(100_000);
    (0..250).for_each(|_| drop(stage.asker.ask(&["publish", "all", &payload])));
    stage.sidecar.signal(Signal::CONT);
    assert!(stage.subscribers[1].hear(1).starts_with("message all x"));
    stage.sidecar.signal(Signal::STOP);
    stage.cluster.nodes[1].kill();
    assert_counted_meanwhile(&stage.cluster.nodes[0]);
}

/// The restarted node has never heard of it.
#[test]
fn a_subscriber_that_does_not_read_during_a_restart_counts_at_every_node() {
    let mut stage = start();
    stage.sidecar.signal(Signal::STOP);
    assert_eq!(stage.cluster.nodes[1].terminate(), Some(0));
    stage.cluster.nodes[1].start();
    stage.cluster.wait_until_serving(&[0, 1, 2]);
    assert_counted_meanwhile(&stage.cluster.nodes[1]);
}

/// Waits until a count leaves out a subscriber that has given no sign of life since this time.
fn assert_given_up_after_50_s(asker: &mut Wire, since: Instant, [before, after]: [&str; 2]) {
    let changed = eventually(2 * ABSENCE_MAX, || Some(asker.say(COUNT)).filter(|count| count != before));
    assert_eq!(changed.as_deref(), Some(after));
    assert!((ABSENCE_MAX..ABSENCE_MAX + ms(15_000)).contains(&since.elapsed()), "{:?}", since.elapsed());
}

#[test]
fn a_subscriber_that_dies_with_its_node_is_given_up() {
    let mut stage = start();
    // Otherwise it could reach another node between the two kills.
    stage.sidecar.signal(Signal::STOP);
    let since = Instant::now();
    stage.cluster.nodes[1].kill();
    stage.sidecar.kill();
    assert_given_up_after_50_s(&mut stage.asker, since, ["all 3", "all 2"]);
    assert_eq!(stage.cluster.nodes[0].metric(GIVEN_UP), Some(1.0));
}

#[test]
fn a_silent_subscriber_is_given_up_and_keeps_its_messages() {
    let (mut stage, single) = (start(), Server::carillon(&[]));
    let [mut alone, mut its_asker] = [(); 2].map(|()| Wire::connect(single.addr));
    alone.say("subscribe all");
    let since = Instant::now();
    if !stage.subscribers[2].die() || !alone.die() {
        return;
    }
    std::thread::scope(|scope| {
        scope.spawn(|| assert_given_up_after_50_s(&mut its_asker, since, ["all 1", "all 0"]));
        assert_given_up_after_50_s(&mut stage.asker, since, ["all 3", "all 2"]);
    });
    stage.asker.say("publish all meanwhile");
    stage.subscribers[2].revive();
    assert_eq!(stage.subscribers[2].hear(1), "message all meanwhile");
    stage.cluster.wait("it counts again", || (stage.asker.say(COUNT) == "all 3").then_some(()));
}

/// As when a host is drained, and its node and an application stop together.
#[test]
fn a_subscriber_that_ends_without_a_node_is_not_counted() {
    let mut stage = start_without_spare();
    stage.cluster.nodes[1].kill();
    stage.subscribers[1].socket.shutdown(std::net::Shutdown::Both).expect("a socket");
    stage
        .cluster
        .wait("it has left", || (stage.sidecar.metric("carillon_sidecar_clients") < 1.0).then_some(()));
    assert_eq!(stage.asker.say(COUNT), "all 3", "no node knows that yet");
    stage.cable.lead_to(stage.cluster.nodes[2].client);
    stage.cluster.wait("its sidecar says so", || (stage.asker.say(COUNT) == "all 2").then_some(()));
    assert_eq!(stage.cluster.nodes[0].metric(GIVEN_UP), Some(0.0));
}

/// As when a host is drained.
#[test]
fn a_subscriber_that_ends_just_before_its_node_stops_is_not_counted() {
    let mut stage = start();
    stage.sidecar.kill();
    // The cable passes the end on later. A node that already drains would take it for a move.
    let clients = || stage.cluster.nodes[1].metric("carillon_clients");
    stage.cluster.wait("its node has seen the end", || clients().filter(|count| *count == 0.0));
    assert_eq!(stage.cluster.nodes[1].terminate(), Some(0));
    assert_eq!(stage.asker.say(COUNT), "all 2");
}

/// The attempts came one after the other, and four of them took longer than a count waited.
#[test]
fn attempts_at_one_address_overlap() {
    let mut stage = start_without_spare();
    let hung = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    stage.cable.balance(&[hung.local_addr().expect("an address")]);
    stage.cluster.nodes[1].kill();
    let attempts = [(); 4].map(|()| hung.accept().expect("the sidecar tries").0);
    let is_open = |mut attempt: &std::net::TcpStream| {
        attempt.set_nonblocking(true).expect("a socket");
        attempt.read_to_end(&mut Vec::new()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    };
    assert!(is_open(&attempts[0]), "a slow node still has time to answer");
    stage.cable.lead_to(stage.cluster.nodes[2].client);
    assert_eq!(stage.subscribers[1].say("subscribe other"), "subscribe other 2");
}

/// Asks while all nodes are down. The subscriber returns to the third node a little after the asker.
fn assert_count_waits_after_outage(start_nodes: impl Fn(&mut Cluster)) {
    let mut stage = start();
    let other = Server::sidecar(&[stage.cluster.nodes[2].client], &[]);
    let mut asker = Wire::connect(other.addr);
    asker.say("ping");
    stage.sidecar.signal(Signal::STOP);
    stage.cluster.nodes.iter_mut().for_each(Node::kill);
    asker.tell(&format!("ping;{COUNT}"));
    start_nodes(&mut stage.cluster);
    assert_eq!(asker.hear(1), "PONG");
    std::thread::sleep(ms(200));
    stage.sidecar.signal(Signal::CONT);
    assert_eq!(stage.subscribers[1].bytes_until_end(), b"", "all nodes have crashed");
    let mut again = Wire::connect(stage.sidecar.addr);
    again.say("subscribe all");
    assert_eq!(asker.hear(1), "all 1");
}

#[test]
fn a_count_from_an_outage_waits_for_returning_subscribers() {
    assert_count_waits_after_outage(|cluster| cluster.nodes.iter_mut().for_each(Node::start));
}

/// The others have served for long, but have never seen the subscriber.
#[test]
fn a_count_from_an_outage_waits_at_a_node_that_starts_late() {
    assert_count_waits_after_outage(|cluster| {
        cluster.nodes[..2].iter_mut().for_each(Node::start);
        cluster.wait_until_serving(&[0, 1]);
        cluster.nodes[2].start();
    });
}

/// Counts at the second node as soon as it is back from a pause. Returns the answer, and the time for it.
fn count_after_pause(before: impl Fn(&Stage)) -> (String, Duration) {
    let mut stage = start();
    let cable = Cable::to(stage.cluster.nodes[0].client);
    let other = Server::sidecar(&[cable.addr], &[]);
    let mut asker = Wire::connect(other.addr);
    asker.say("ping");
    before(&stage);
    stage.cluster.nodes[1].stop();
    stage.cluster.wait_until_serving(&[0, 2]);
    stage.cluster.nodes[1].go_on();
    stage.cluster.wait_until_serving(&[0, 1, 2]);
    let began = Instant::now();
    cable.lead_to(stage.cluster.nodes[1].client);
    cable.cut();
    (asker.say(COUNT), began.elapsed())
}

/// It waited for 1.5 s as after an outage. Together with the pause of a cut link, that exceeded the 5 s of `emitWithAck`.
#[test]
fn a_count_does_not_wait_at_a_node_that_has_returned_alone() {
    let (count, time) = count_after_pause(|_| {});
    assert_eq!(count, "all 3");
    assert!(time < ms(1000), "{time:?}");
}

#[test]
fn an_absent_subscriber_counts_at_a_node_that_has_returned_alone() {
    assert_eq!(count_after_pause(|stage| stage.sidecar.signal(Signal::STOP)).0, "all 3");
}

#[test]
fn a_subscriber_that_dies_with_its_sidecar_is_not_counted() {
    let mut stage = start();
    stage.sidecar.kill();
    stage.cluster.wait("it is gone", || (stage.asker.say(COUNT) == "all 2").then_some(()));
    assert_eq!(stage.cluster.nodes[0].metric(GIVEN_UP), Some(0.0), "it has not lost its node");
}

#[test]
fn counts_are_whole_at_a_distance() {
    let mut stage = start();
    stage.cluster.network.set_all(Path { delay: ms(40), ..Path::default() });
    (0..10).for_each(|_| assert_eq!(stage.asker.say(COUNT), "all 3"));
    (0..10).for_each(|_| assert_eq!(stage.asker.say("publish all x"), "3"));
}

#[test]
fn counts_are_whole_beside_a_throttled_node() {
    let mut stage = start();
    stage.cluster.nodes[2].set_throttle(Some(20));
    let end = Instant::now() + ms(1500);
    for number in (0..u64::MAX).take_while(|_| Instant::now() < end) {
        // No earlier answer can stand in for this one.
        stage.subscribers[2].say(&format!("subscribe {number}"));
        assert_eq!(stage.asker.say(&format!("{COUNT} {number}")), format!("all 3 {number} 1"));
        assert_eq!(stage.asker.say(&format!("publish {number} x")), "1");
        stage.subscribers[2].hear(1);
    }
}

#[test]
fn a_count_goes_around_a_cut_link() {
    let mut stage = start();
    stage.cluster.network.set_both(0, 2, Path::CUT);
    assert_eq!(stage.asker.say(COUNT), "all 3");
    assert_eq!(stage.cluster.nodes[0].metric("carillon_counts_incomplete_total"), Some(0.0));
}

/// The publisher's node learns of this subscription only from the third node.
#[test]
fn a_publish_counts_a_subscriber_behind_a_cut_link() {
    let mut stage = start();
    stage.cluster.network.set_both(0, 2, Path::CUT);
    stage.subscribers[2].say("psubscribe new*");
    assert_eq!(stage.asker.say("publish news x;publish all x;publish other x"), "1;3;0");
}

/// Its node has missed the grace period, so the reply was 0.
#[test]
fn a_publish_counts_the_subscribers_of_a_stalled_node() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let stalled = (leader + 1) % 3;
    let [mut publisher, mut subscriber] =
        [leader, stalled].map(|node| Wire::connect(cluster.nodes[node].client));
    subscriber.say("subscribe a;psubscribe a*;ssubscribe shard");
    cluster.stop(stalled);
    assert_eq!(publisher.say("multi;incr n;publish ab w;exec"), "OK;QUEUED;QUEUED;1 1");
    assert_eq!(publisher.say("publish a x;spublish shard y;publish shard z"), "2;1;0");
    cluster.go_on(stalled);
    assert_eq!(subscriber.hear(4), "pmessage a* ab w;message a x;pmessage a* a x;smessage shard y");
}

#[test]
fn a_publish_soon_leaves_out_the_direct_subscribers_of_a_killed_node() {
    let mut stage = start();
    stage.cluster.nodes[2].kill();
    stage.cluster.wait("it is gone", || (stage.asker.say("publish all x") == "2").then_some(()));
    assert_eq!(stage.cluster.nodes[0].metric("carillon_view_members"), Some(3.0));
}

#[test]
fn a_subscription_is_confirmed_when_a_majority_knows_it() {
    let mut stage = start();
    [0, 1].into_iter().for_each(|node| stage.cluster.stop(node));
    let subscriber = &mut stage.subscribers[2];
    subscriber.tell("subscribe new");
    subscriber.socket.set_read_timeout(Some(ms(200))).expect("a socket");
    assert_eq!(subscriber.try_receive().expect_err("no other node answers").kind(), ErrorKind::WouldBlock);
    subscriber.socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
    stage.cluster.go_on(0);
    assert_eq!(subscriber.hear(1), "subscribe new 2");
}

/// More names than fit into one exchange, for a node that begins with none.
#[test]
fn a_restarted_node_counts_a_subscriber_with_many_names() {
    let mut stage = start();
    let names: Vec<String> = (0..20_000).map(|number| format!("room-{number}")).collect();
    for some in names.chunks(1000) {
        stage.subscribers[1].tell(&format!("subscribe {}", some.join(" ")));
        stage.subscribers[1].hear(some.len());
    }
    stage.sidecar.signal(Signal::STOP);
    assert_eq!(stage.cluster.nodes[1].terminate(), Some(0));
    stage.cluster.nodes[1].start();
    stage.cluster.wait_until_serving(&[0, 1, 2]);
    let mut asker = Wire::connect(stage.cluster.nodes[1].client);
    assert_eq!(asker.say("pubsub numsub room-0 room-19999 room-20000"), "room-0 1 room-19999 1 room-20000 0");
    assert_eq!(asker.say("publish room-19999 x;publish room-20000 x"), "1;0");
}

#[test]
fn a_publish_counts_a_subscriber_that_leaves_while_another_node_is_awaited() {
    let mut stage = start();
    stage.subscribers[1].say("subscribe answer");
    stage.cluster.stop(2);
    stage.asker.tell("publish answer x");
    assert_eq!(stage.subscribers[1].hear(1), "message answer x");
    stage.subscribers[1].say("unsubscribe answer");
    assert_eq!(stage.asker.hear(1), "1");
}

/// Meanwhile it has taken the others for gone.
#[test]
fn a_node_that_was_cut_off_counts_the_subscribers_of_the_others() {
    let mut stage = start();
    [1, 2].into_iter().for_each(|other| stage.cluster.network.set_both(0, other, Path::CUT));
    stage.asker.tell(COUNT);
    stage.cluster.wait_until_serving(&[1, 2]);
    stage.cluster.network.set_all(Path::default());
    stage.cluster.wait_until_serving(&[0, 1, 2]);
    assert_eq!(Wire::connect(stage.cluster.nodes[0].client).say(COUNT), "all 2");
}
