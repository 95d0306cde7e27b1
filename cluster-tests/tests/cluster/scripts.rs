//! Scripts on several nodes. Some clients, such as redis-py, load a script over one connection and run it
//! over another one, and treat a second NOSCRIPT as an error.

use carillon_cluster_tests::{Cluster, ClusterSettings, Path, Wire, command};
use carillon_proto::resp::Value;

#[test]
fn a_script_that_one_node_knows_runs_on_all() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let mut wires: Vec<Wire> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    for wire in &mut wires {
        wire.ask(&["subscribe", "a", "b"]);
        wire.receive();
    }
    let mut publishers: Vec<Wire> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    let script = "local sum = 0 for _, channel in ipairs(KEYS) do sum = sum + redis.call('publish', channel, ARGV[1]) end return sum";
    let Value::Bulk(digest) = publishers[0].ask(&["script", "load", script]) else {
        panic!("a script's name")
    };
    let digest = String::from_utf8(digest).expect("hexadecimal digits");
    for (number, publisher) in publishers.iter_mut().enumerate() {
        let payload = number.to_string();
        let answer = publisher.ask(&["evalsha", &digest, "2", "a", "b", &payload]);
        assert_eq!(answer, Value::Integer(6), "the receivers on all nodes, at node {number}");
        for wire in &mut wires {
            for channel in ["a", "b"] {
                let message = ["message", channel, &payload].map(|text| Value::Bulk(text.into()));
                assert_eq!(wire.receive(), Value::Array(message.into()));
            }
        }
    }
    let unknown = publishers[0].ask(&["evalsha", &"0".repeat(40), "0"]);
    assert_eq!(unknown, Value::Error("NOSCRIPT No matching script. Please use EVAL.".into()));
}

/// Such a lock could be taken, but not released.
#[test]
fn a_script_releases_a_lock_and_wakes_each_waiter_once() {
    let release = "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end \
        redis.call('publish', 'free', ARGV[1]) return redis.call('unlink', KEYS[1])";
    let message = |payload: &str| {
        Value::Array(["message", "free", payload].map(|text| Value::Bulk(text.into())).into())
    };
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let addrs = cluster.client_addrs();
    let mut waiters: Vec<Wire> = addrs.iter().copied().map(Wire::connect).collect();
    waiters.iter_mut().for_each(|waiter| drop(waiter.ask(&["subscribe", "free"])));
    for round in 1..=9 {
        let (mut holder, token) = (Wire::connect(addrs[round % 3]), round.to_string());
        assert_eq!(holder.ask(&["incr", "tokens"]), Value::Integer(round as i64));
        assert_eq!(holder.ask(&["setnx", "lock", &token]), Value::Integer(1));
        assert_eq!(holder.ask(&["eval", release, "1", "lock", "another"]), Value::Integer(0));
        holder.send(
            &[command(&["eval", release, "1", "lock", &token]), command(&["publish", "free", "next"])]
                .concat(),
        );
        for (waiter, addr) in waiters.iter_mut().zip(&addrs) {
            assert_eq!(waiter.receive(), message(&token));
            assert_eq!(Wire::connect(*addr).ask(&["get", "lock"]), Value::Null, "the change comes first");
            assert_eq!(waiter.receive(), message("next"));
        }
        assert_eq!(holder.receive(), Value::Integer(1));
    }
    // A node that applies its log again publishes nothing.
    let follower = (cluster.wait_for_leader(&[0, 1, 2]) + 1) % 3;
    cluster.nodes[follower].kill();
    cluster.nodes[follower].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    Wire::connect(addrs[follower]).ask(&["publish", "free", "end"]);
    assert_eq!(waiters[(follower + 1) % 3].receive(), message("end"));
}

#[test]
fn time_and_random_numbers_are_the_same_on_all_nodes() {
    let script = "local parts = {math.random(), tostring({}), unpack(redis.call('time'))} \
        for name in pairs({a = 1, b = 2, c = 3, d = 4, e = 5, f = 6}) do table.insert(parts, name) end \
        redis.call('set', 'k', table.concat(parts, ' ')) return redis.call('get', 'k')";
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut wires: Vec<Wire> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    for writer in 0..3 {
        let stored = wires[writer].ask(&["eval", script, "0"]);
        assert!(matches!(stored, Value::Bulk(_)), "{stored:?}");
        wires.iter_mut().for_each(|wire| assert_eq!(wire.ask(&["get", "k"]), stored));
    }
}

const COUNT: &str = "eval redis.call('publish','c',redis.call('incr',KEYS[1])) 1 n";

/// A sixth of the numbers came after a higher one.
#[test]
fn messages_of_scripts_have_the_order_of_their_changes() {
    let cluster = Cluster::form(ClusterSettings { shards: 2, ..ClusterSettings::with_default_times(3) });
    let addrs = cluster.client_addrs().repeat(2);
    let mut subscribers: Vec<Wire> = addrs.iter().copied().map(Wire::connect).collect();
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.say("subscribe c")));
    std::thread::scope(|scope| {
        for mut wire in addrs.iter().copied().map(Wire::connect) {
            scope.spawn(move || (0..50).for_each(|_| drop(wire.say(&[COUNT; 3].join(";")))));
        }
    });
    for subscriber in &mut subscribers {
        (1..=900).for_each(|number| assert_eq!(subscriber.hear(1), format!("message c {number}")));
    }
}

#[test]
fn a_stored_change_keeps_its_message_when_its_node_dies() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (dying, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let [mut client, mut subscriber, mut reader] =
        [dying, other, leader].map(|index| Wire::connect(cluster.nodes[index].client));
    subscriber.say("subscribe c");
    // The node can propose the script, but never applies it.
    cluster.network.set(leader, dying, Path::CUT);
    client.tell(COUNT);
    cluster.wait("the change", || (reader.say("get n") == "1").then_some(()));
    cluster.nodes[dying].kill();
    assert_eq!(subscriber.hear(1), "message c 1");
}

#[test]
fn a_message_of_a_script_does_not_overtake_an_earlier_publish() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let [sender, behind] = [1, 2].map(|next| (leader + next) % 3);
    let [mut publisher, mut subscriber] =
        [sender, behind].map(|node| Wire::connect(cluster.nodes[node].client));
    subscriber.say("subscribe a");

    // The PUBLISH gets its reply without the subscriber's node, which has a faster way to the log.
    cluster.network.set(sender, behind, Path { delay: crate::ms(400), ..Path::default() });
    publisher.say("publish a 0;eval redis.call('publish','a',redis.call('incr','n')) 0");
    assert_eq!(subscriber.hear(2), "message a 0;message a 1");
}
