//! A sidecar moves its clients between real nodes. `compat/` has the same with real libraries and many faults.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use carillon_cluster_tests::{Cable, Cluster, ClusterSettings, Node, Path, Server, Signal, Wire};

#[test]
fn a_rolling_restart_runs_each_change_exactly_once() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    let (mut writer, mut subscriber) = (Wire::connect(sidecar.addr), Wire::connect(sidecar.addr));
    subscriber.say("subscribe a");
    let is_over = std::sync::Arc::new(AtomicBool::new(false));
    let must_stop = std::sync::Arc::clone(&is_over);
    let writing = thread::spawn(move || {
        for count in (1..u64::MAX).take_while(|_| !must_stop.load(Relaxed)) {
            let replies = writer.say(&format!("incr n;publish a {count}"));
            assert!(replies.starts_with(&format!("{count};")), "{count}: {replies}");
            assert_eq!(subscriber.hear(1), format!("message a {count}"));
        }
    });
    for index in 0..3 {
        assert_eq!(cluster.nodes[index].terminate(), Some(0));
        cluster.nodes[index].start();
        cluster.wait_until_serving(&[0, 1, 2]);
    }
    is_over.store(true, Relaxed);
    writing.join().expect("it sees no error");
    assert!(sidecar.metric("carillon_sidecar_moves_total{cause=\"drained\"}") >= 2.0);
}

#[test]
fn a_moved_publisher_does_not_overtake_what_a_cut_link_delays() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (first, behind, addrs) = ((leader + 1) % 3, (leader + 2) % 3, cluster.client_addrs());
    let cable = Cable::to(addrs[first]);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let (mut publisher, mut subscriber) = (Wire::connect(sidecar.addr), Wire::connect(addrs[behind]));
    subscriber.say("subscribe a");

    // The message has its reply, but the subscriber's node gets it only when the first one is evicted.
    cluster.network.set_both(first, behind, Path::CUT);
    assert_eq!(publisher.say("publish a 1"), "1");
    cable.lead_to(addrs[leader]);
    cluster.nodes[first].vanish();
    publisher.say("publish a 2");
    assert_eq!(subscriber.hear(2), "message a 1;message a 2");
}

/// Three nodes, and a sidecar behind a load balancer that leads to one of them: the leader, or not.
fn behind_balancer(at_leader: bool) -> (Cluster, usize, Cable, Server) {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let first = (cluster.wait_for_leader(&[0, 1, 2]) + usize::from(!at_leader)) % 3;
    let cable = Cable::decrypting(cluster.nodes[first].client);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    (cluster, first, cable, sidecar)
}

#[test]
fn changes_wait_for_a_hung_leader_and_run_once() {
    let (mut cluster, first, cable, sidecar) = behind_balancer(true);
    let (mut client, mut direct) =
        (Wire::connect(sidecar.addr), Wire::connect(cluster.nodes[(first + 1) % 3].client));
    let limiter = "get n;incr n;eval return(redis.call('incr','n')) 0";
    assert_eq!(client.say(limiter), "null;1;2");
    cable.lead_to(cluster.nodes[(first + 1) % 3].client);

    // One request has run, and one is in the socket of the node.
    cable.drop_replies();
    client.tell(limiter);
    cluster.wait("it has run", || (direct.say("get n") == "4").then_some(()));
    cluster.nodes[first].stop();
    client.tell(limiter);
    assert_eq!(client.hear(6), "2;3;4;4;5;6");
}

#[test]
fn late_commands_of_a_replaced_connection_change_nothing() {
    let (cluster, first, cable, sidecar) = behind_balancer(false);
    let (mut writer, mut publisher) = (Wire::connect(sidecar.addr), Wire::connect(sidecar.addr));
    assert_eq!([writer.say("ping"), publisher.say("ping")], ["PONG"; 2]);
    cable.lead_to(cluster.nodes[(first + 1) % 3].client);
    cable.hold_requests();
    writer.tell("set k old;xadd s * f v");
    publisher.tell("publish a first");
    cable.cut_clients_after(&["xadd", "first"]);
    let _ = (writer.hear(2), publisher.hear(1));

    let mut subscribers: Vec<_> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    let mut publish = |subscribers: &mut [Wire], text: &str| {
        publisher.say(&format!("publish a {text}"));
        subscribers.iter_mut().for_each(|wire| assert_eq!(wire.hear(1), format!("message a {text}")));
    };
    subscribers.iter_mut().for_each(|wire| drop(wire.say("subscribe a")));
    assert_eq!(writer.say("set k new"), "OK");
    publish(&mut subscribers, "second");

    cable.release_requests();
    let replaced = || cluster.nodes[first].metric("carillon_connections_closed_total{reason=\"replaced\"}");
    cluster.wait("the node closes both", || replaced().filter(|count| *count >= 2.0));
    assert_eq!(writer.say("get k;xlen s"), "new;1");
    publish(&mut subscribers, "third");
}

/// The node woke up before its client moved, and delivered the waiting messages before it read the SUBSCRIBE.
#[test]
fn a_room_that_is_joined_during_a_short_stall_misses_nothing() {
    for shards in [1, 3] {
        let mut cluster = Cluster::form(ClusterSettings { shards, ..ClusterSettings::with_default_times(3) });
        let sidecar = Server::sidecar(&[cluster.nodes[0].client], &[]);
        let [mut here, mut elsewhere] = [0, 1].map(|node| Wire::connect(cluster.nodes[node].client));
        let mut subscribers = [sidecar.addr, sidecar.addr, cluster.nodes[0].client].map(Wire::connect);
        subscribers.iter_mut().for_each(|wire| drop(wire.say("subscribe lobby")));
        for round in 0..10 {
            let [a, b] = ["a", "b"].map(|room| format!("{room}{round}"));
            here.say(&format!("publish {b} before"));

            cluster.stop(0);
            // The sockets of both publishers have input before those of the subscribers.
            here.tell("publish other 0");
            elsewhere.say("publish other 0");
            subscribers.iter_mut().for_each(|wire| wire.tell(&format!("subscribe {a};subscribe {b}")));
            thread::sleep(crate::ms(60));
            here.tell(&format!("publish {b} 1"));
            elsewhere.say(&format!("publish {b} 1"));
            cluster.go_on(0);

            here.hear(2);
            let (first, second) = (2 * round + 2, 2 * round + 3);
            let expected =
                format!("subscribe {a} {first};subscribe {b} {second};message {b} 1;message {b} 1");
            subscribers.iter_mut().for_each(|wire| assert_eq!(wire.hear(4), expected, "{shards} shards"));
        }
    }
}

#[test]
fn messages_held_during_an_outage_reach_the_subscribers() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let sidecars = [(); 2].map(|()| Server::sidecar(&cluster.client_addrs(), &[]));
    let [mut publisher, mut subscriber] = sidecars.each_ref().map(|sidecar| Wire::connect(sidecar.addr));
    subscriber.say("subscribe a");
    cluster.nodes.iter_mut().for_each(Node::kill);
    (0..700).for_each(|number| publisher.tell(&format!("publish a {number}")));
    cluster.nodes.iter_mut().for_each(Node::start);
    assert_eq!(subscriber.bytes_until_end(), b"", "it may have missed others");
    let mut again = Wire::connect(sidecars[1].addr);
    again.say("subscribe a");
    (0..700).for_each(|number| assert_eq!(again.hear(1), format!("message a {number}")));
}

#[test]
fn a_bookmark_outlives_the_home_and_only_a_killed_sidecar_counts() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (home, addrs) = (cluster.wait_for_leader(&[0, 1, 2]), cluster.client_addrs());
    let mut sidecar = Server::sidecar(&addrs, &[]);
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.say("subscribe a");
    let others = [(home + 1) % 3, (home + 2) % 3];
    cluster.wait("the sidecar has both links", || {
        (sidecar.metric("carillon_sidecar_links") >= 2.0).then_some(())
    });

    sidecar.signal(Signal::INT);
    assert_eq!(subscriber.bytes_until_end(), b"");
    drop(subscriber);
    assert!(sidecar.stop());
    let mut publisher = Wire::connect(addrs[others[0]]);
    publisher.say("publish a meanwhile");
    assert_eq!(cluster.nodes[home].terminate(), Some(0));
    cluster.wait_for_leader(&others);
    sidecar.start_again();
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.tell("subscribe a");
    assert_eq!(subscriber.hear(2), "subscribe a 1;message a meanwhile");

    let lost = || {
        others
            .iter()
            .filter_map(|node| cluster.nodes[*node].metric("carillon_sidecars_lost_total"))
            .sum::<f64>()
    };
    sidecar.kill();
    assert_eq!(cluster.wait("a node notices", || Some(lost() as u64).filter(|count| *count > 0)), 1);
}
