//! Messages and values around the default limit of 32 MiB.

use std::net::SocketAddr;

use carillon_cluster_tests::{Cluster, ClusterSettings, PATIENCE, Server, Signal, Wire, command, run};
use carillon_proto::resp::Value;

use crate::key_limits::wait_for_trouble;

fn subscribed(addr: SocketAddr, request: &str) -> Wire {
    let mut subscriber = Wire::connect(addr);
    subscriber.say(request);
    subscriber
}

/// It vanished, and all connections stayed open.
#[test]
fn a_message_of_33_mib_closes_its_subscribers_as_at_a_redis() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let redis = Server::redis();
    let (nodes, sidecar) = (cluster.client_addrs(), Server::sidecar(&cluster.client_addrs(), &[]));
    let long = command(&["publish", "news", &"x".repeat(33 << 20)]);
    for (from, to) in [
        (redis.addr, [redis.addr; 2]),
        (nodes[0], [nodes[1], sidecar.addr]),
        (sidecar.addr, [sidecar.addr, nodes[2]]),
    ] {
        let closed = [subscribed(to[0], "subscribe news"), subscribed(to[1], "psubscribe n*")];
        let (mut other, mut publisher) = (subscribed(to[0], "subscribe other"), Wire::connect(from));
        publisher.send(&long);
        assert_eq!(publisher.hear(1), "2");
        assert_eq!(publisher.say("publish other after;publish news after").split(';').next(), Some("1"));
        assert_eq!(other.hear(1), "message other after");
        closed.into_iter().for_each(|mut subscriber| assert_eq!(subscriber.bytes_until_end(), b""));
        other.say("reset");
    }
    wait_for_trouble(&cluster, 1, "message of 34603008 bytes was too long");
    let counts = cluster.nodes.iter().filter_map(|node| node.metric("carillon_messages_too_long_total"));
    assert_eq!(counts.sum::<f64>() as u64, 2);
}

#[test]
fn a_subscriber_that_resumes_across_such_a_message_is_closed() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    let mut subscriber = subscribed(sidecar.addr, "subscribe news");
    let has_it =
        |node: &usize| Wire::connect(cluster.nodes[*node].client).say("client list").contains(" sub=1 ");
    let home = (0..3).find(has_it).expect("a node has the subscriber");
    sidecar.signal(Signal::STOP);
    cluster.nodes[home].kill();
    let mut publisher = Wire::connect(cluster.nodes[(home + 1) % 3].client);
    for payload in ["before", &"x".repeat(33 << 20), "after"] {
        publisher.ask(&["publish", "news", payload]);
    }
    sidecar.signal(Signal::CONT);
    assert_eq!(subscriber.hear(1), "message news before");
    assert_eq!(subscriber.bytes_until_end(), b"");
}

#[test]
fn our_own_client_rejects_such_a_message_and_closes_nobody() {
    let node = Server::carillon(&[]);
    let mut subscriber = subscribed(node.addr, "subscribe news");
    let ended = run(&["pub", "--server", &node.addr.to_string(), "news"], &[], &vec![b'x'; 33 << 20]);
    assert!(ended.code == Some(1) && ended.errors.contains("payload-bytes-max"), "{ended:?}");
    assert_eq!(subscriber.say("ping"), "pong ");
}

/// The reply was OK, and both values were gone.
#[test]
fn a_long_value_is_stored_or_the_old_one_stays() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    assert_eq!(cluster.nodes[2].terminate(), Some(0));
    let too_long = "x".repeat(33 << 20);
    for (addr, bytes) in [(cluster.nodes[0].client, 17 << 20), (sidecar.addr, 32 << 20)] {
        let mut client = Wire::connect(addr);
        // The value crosses the proxy of this test, which has little processor time beside other tests.
        client.socket.set_read_timeout(Some(PATIENCE)).expect("a socket takes a timeout");
        assert_eq!(client.ask(&["set", "k", &too_long[..bytes]]), Value::Simple("OK".into()));
        for request in [&["set", "k", &too_long][..], &["xadd", "s", "maxlen", "9", "*", "f", &too_long]] {
            assert!(matches!(client.ask(request), Value::Error(text) if text.contains("payload-bytes-max")));
        }
        // Users choose the names of their rooms, and the Streams adapter stores them. It does not survive an error.
        client.say("set sio:session:a before px 120000");
        assert_eq!(
            client.ask(&["set", "sio:session:a", &too_long, "px", "120000"]),
            Value::Simple("OK".into())
        );
        assert_eq!(client.say("strlen k;exists s sio:session:a"), format!("{bytes};0"));
    }
    wait_for_trouble(&cluster, 0, "were refused");
    cluster.nodes[2].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_eq!(Wire::connect(cluster.nodes[2].client).say("strlen k"), (32 << 20).to_string());
}
