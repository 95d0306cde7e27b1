//! Transactions and scripts that change keys and publish. Each test also runs at a Redis, unless it kills a node.

use std::{net::SocketAddr, thread, time::Duration};

use carillon_cluster_tests::{Cluster, ClusterSettings, Path, Server, Wire, command};

/// Three nodes with several shards, so that subscribers and publishers are on different threads.
fn with_shards(settings: ClusterSettings) -> Cluster {
    let mut cluster = Cluster::prepare(settings);
    cluster.nodes.iter_mut().for_each(|node| node.add_flag("--shards", "2"));
    cluster.start();
    cluster
}

/// Runs a test with three addresses each of a Redis, of a single node, of a cluster, and of a sidecar.
fn at_each_server(test: fn([SocketAddr; 3])) {
    let cluster = with_shards(ClusterSettings::with_default_times(3));
    let (redis, single) = (Server::redis(), Server::carillon(&["--shards", "2"]));
    let (nodes, sidecar) = (cluster.client_addrs(), Server::sidecar(&cluster.client_addrs(), &[]));
    for addrs in [[redis.addr; 3], [single.addr; 3], [nodes[0], nodes[1], nodes[2]], [sidecar.addr; 3]] {
        assert_eq!(Wire::connect(addrs[0]).say("flushall"), "OK");
        test(addrs);
    }
}

/// Adds 1 to `n`, and publishes the sum, until `commits` transactions have succeeded.
fn count_up(mut wire: Wire, commits: usize, more: &str) {
    let mut done = 0;
    while done < commits {
        let next = wire.say("watch n;get n")[3..].parse().unwrap_or(0) + 1;
        let replies = wire.say(&format!("multi;set n {next};{more}publish sums {next};exec"));
        if !replies.ends_with(";null") {
            assert!(replies.ends_with(" 1"), "{replies}");
            done += 1;
        }
    }
}

/// All 300 succeeded, and the value was 109.
#[test]
fn watch_protects_a_transaction_that_publishes() {
    at_each_server(|addrs| {
        let mut subscriber = Wire::connect(addrs[0]);
        subscriber.say("subscribe sums");
        thread::scope(|scope| {
            for client in 0..6 {
                scope
                    .spawn(move || count_up(Wire::connect(addrs[client % 3]), 50, ["", "ping;"][client % 2]));
            }
        });
        assert_eq!(Wire::connect(addrs[1]).say("get n"), "300");
        (1..=300).for_each(|sum| assert_eq!(subscriber.hear(1), format!("message sums {sum}")));
        assert_eq!(subscriber.say("unsubscribe"), "unsubscribe sums 0");
    });
}

#[test]
fn other_commands_keep_their_places_and_obey_watch() {
    at_each_server(|addrs| {
        let [mut client, mut other] = [addrs[0], addrs[1]].map(Wire::connect);
        let last = |replies: String| replies.rsplit(';').next().unwrap().to_owned();
        let unknown = "0".repeat(40);
        let mixed = format!(
            "multi;echo a;incr n;select 1;client setname b;eval return{{redis.call('incrby','n',7)}} 0;evalsha {unknown} 0;\
             publish c d;set s x;incr s;exec"
        );
        assert_eq!(
            last(client.say(&mixed)),
            "a 1 OK OK 7 NOSCRIPT No matching script. Please use EVAL. 0 OK ERR value is not an integer or out of range"
        );
        assert_eq!(client.say("get n;client getname;select 0;get n"), "7;b;OK;1");
        for commands in ["", "client setname changed;", "publish c d;", "select 2;incr n;"] {
            client.say("watch n");
            other.say("incr n");
            assert_eq!(last(client.say(&format!("multi;{commands}exec"))), "null", "{commands}");
        }
        assert_eq!(client.say("client getname;get n;watch n;multi;exec"), "b;5;OK;OK;");
    });
}

#[test]
fn the_counts_of_transactions_and_scripts_are_those_of_redis() {
    at_each_server(|addrs| {
        let mut publisher = Wire::connect(addrs[1]);
        let script = "redis.call('incr', 'n') local n = redis.call('publish', 'ab', 'x') return {n, {redis.call('publish', 'b', 'x')}}";
        for _ in 0..10 {
            let subscribers = (0..6).map(|at| {
                let mut subscriber = Wire::connect(addrs[at % 3]);
                subscriber.say(["subscribe ab", "psubscribe a*"][at / 3]);
                subscriber
            });
            let subscribers: Vec<Wire> = subscribers.collect();
            publisher.send(&command(&["eval", script, "0"]));
            assert_eq!(publisher.hear(1), "6 0");
            thread::scope(|scope| {
                // They leave at once, and still count.
                for mut subscriber in subscribers {
                    scope.spawn(move || (subscriber.hear(2), subscriber.say("reset")));
                }
                let replies = publisher.say("multi;set k v;publish ab x;spublish ab x;publish b x;exec");
                assert!(replies.ends_with(";OK 6 0 0"), "{replies}");
            });
        }
    });
}

/// It got 0, and stored a message that was also delivered.
#[test]
fn a_script_that_computes_with_the_receivers_does_nothing() {
    let node = Server::carillon(&[]);
    let [mut client, mut subscriber] = [node.addr; 2].map(Wire::connect);
    subscriber.say("subscribe c");
    for computes in [
        "n == 0",
        "0 ~= n",
        "n > 0",
        "n + 1",
        "'' .. n",
        "tonumber(n)",
        "({})[n]",
        "{[n] = 1}",
        "redis.pcall('set', 'k', n)",
    ] {
        let script = format!(
            "redis.call('incr', 'k') local n = redis.call('publish', 'c', 'never') if {computes} then return 1 end"
        );
        client.send(&command(&["eval", &script, "0"]));
        assert!(
            client.hear(1).starts_with("ERR a script with keys can only return the result of PUBLISH"),
            "{computes}"
        );
    }
    let passes = "local n = redis.pcall('publish', 'c', redis.call('incr', 'k')) if n and n ~= false and type(n) == 'number' then return n end";
    client.send(&command(&["eval", passes, "0"]));
    assert_eq!([client.hear(1), subscriber.hear(1)], ["1", "message c 1"]);
    let refused = client.say("multi;incr k;subscribe c;exec;get k");
    assert!(refused.contains("EXECABORT") && refused.ends_with("send it before MULTI;1"), "{refused}");
}

#[test]
fn a_transaction_keeps_its_messages_when_its_node_dies() {
    // On a busy machine too, the link must outlast the cut until the proposal has left.
    let link_idle = Duration::from_secs(2);
    let mut cluster = Cluster::form(ClusterSettings { link_idle, ..ClusterSettings::with_default_times(3) });
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (dying, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let [mut client, mut subscriber, mut reader] =
        [dying, other, leader].map(|index| Wire::connect(cluster.nodes[index].client));
    subscriber.say("subscribe c");
    // Not through the dying node: it can answer before the leader has, and would then wait behind the cut with its next proposal.
    reader.say("set n 0");
    assert_eq!(client.say("get n"), "0");
    // The node can propose the transaction, but never applies it.
    cluster.network.set(leader, dying, Path::CUT);
    client.tell("multi;publish c before;incr n;publish c after;exec");
    cluster.wait("the change", || (reader.say("get n") == "1").then_some(()));
    cluster.nodes[dying].kill();
    assert_eq!(subscriber.hear(2), "message c before;message c after");
}

#[test]
fn transactions_run_once_while_the_nodes_of_a_sidecar_are_killed() {
    let mut cluster = with_shards(ClusterSettings::with_default_times(3));
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    let [mut client, mut subscriber] = [sidecar.addr; 2].map(Wire::connect);
    subscriber.say("subscribe c");
    for node in 0..3 {
        let numbers = || 200 * node + 1..=200 * (node + 1);
        numbers().for_each(|number| {
            client
                .tell(&format!("multi;incr n;{};publish c {number};exec", ["ping", "get none"][number % 2]));
        });
        for number in numbers() {
            assert_eq!(subscriber.hear(1), format!("message c {number}"));
            if number % 200 == 20 {
                cluster.nodes[node].kill();
            }
            let replies = client.hear(5);
            assert!(replies.starts_with(&format!("OK;QUEUED;QUEUED;QUEUED;{number} ")), "{replies}");
        }
        cluster.nodes[node].start();
        cluster.wait_until_serving(&[0, 1, 2]);
    }
}

/// The node stopped at the first reply that it could not write.
#[test]
fn a_transaction_of_messages_outlasts_its_client() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let [mut client, mut subscriber] = [0, 1].map(|node| Wire::connect(cluster.nodes[node].client));
    subscriber.say("subscribe c");
    let publishes: Vec<_> = (0..20_000).map(|number| format!("publish c {number}")).collect();
    client.say(&format!("multi;{}", publishes.join(";")));
    client.tell("exec");
    drop(client);
    (0..20_000).for_each(|number| assert_eq!(subscriber.hear(1), format!("message c {number}")));
}
