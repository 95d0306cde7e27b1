//! Requests about keys that a client sends without waiting, between publishes.

use std::{
    net::Shutdown,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Cluster, ClusterSettings, Wire};
use carillon_proto::resp::Value;

const EVAL: &str = "eval return(redis.call('incr',KEYS[1])) 1 n";

/// Each script, transaction, and change between other commands had an entry of the log and a sync of its own.
#[test]
fn all_kinds_of_requests_share_their_syncs() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let node = &cluster.nodes[(cluster.wait_for_leader(&[0, 1, 2]) + 1) % 3];
    // This file of the data folder begins with the number of synced batches.
    let synced = || std::fs::read(node.data.join("synced")).expect("it runs");
    let syncs = || u64::from_be_bytes(*synced().first_chunk().expect("a number"));
    let mut wire = Wire::connect(node.client);
    // `N` stands for the number of the round.
    for (requests, replies) in [
        (EVAL, "N"),
        ("incr n;publish news x", "N;0"),
        ("incr n;get n;select 0", "N;N;OK"),
        ("multi;incr n;get n;exec", "OK;QUEUED;QUEUED;N N"),
        ("multi;incr n;publish news x;exec", "OK;QUEUED;QUEUED;N 0"),
    ] {
        assert_eq!(wire.say("set n 0"), "OK");
        let numbered = |round: u32| replies.replace('N', &round.to_string());
        let before = syncs();
        assert_eq!(
            wire.say(&[requests; 200].join(";")),
            (1..=200).map(numbered).collect::<Vec<_>>().join(";")
        );
        assert!(syncs() - before < 50, "{requests}: {} syncs", syncs() - before);
    }
}

#[test]
fn a_message_follows_earlier_changes_also_if_its_client_has_left() {
    let mut cluster =
        Cluster::prepare(ClusterSettings { shards: 2, ..ClusterSettings::with_default_times(3) });
    cluster.use_slow_disks();
    cluster.start();
    cluster.nodes.iter().for_each(|node| node.set_sync_delay(Duration::from_millis(20)));
    let [mut writer, mut subscriber, mut reader] =
        [0, 1, 2].map(|index| Wire::connect(cluster.nodes[index].client));
    subscriber.say("subscribe news");
    writer.tell(
        &(0..50).map(|number| format!("set k{number} v;publish news {number}")).collect::<Vec<_>>().join(";"),
    );
    writer.socket.shutdown(Shutdown::Both).expect("it is open");
    for number in 0..50 {
        assert_eq!(subscriber.hear(1), format!("message news {number}"));
        assert_eq!(reader.say(&format!("get k{number}")), "v");
    }
}

/// Together they exceed the limit for unread replies.
#[test]
fn long_replies_after_a_change_wait_for_their_client() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (mut wire, value) = (Wire::connect(cluster.nodes[0].client), "x".repeat(500_000));
    wire.say("set long short");
    wire.tell(&format!("set long {value}{}", ";get long".repeat(200)));
    assert_eq!(wire.hear(1), "OK");
    (0..200).for_each(|_| assert_eq!(wire.receive(), Value::Bulk(value.clone().into())));
    wire.say(&format!("xadd s * f {value}"));
    wire.tell(&["eval return(redis.call('xrange',KEYS[1],'-','+')) 1 s"; 200].join(";"));
    (0..200).for_each(|_| assert!(matches!(wire.receive(), Value::Array(_))));
}

/// A sidecar learns from them that its node drains, and which messages another node lacks.
#[test]
fn overlapping_transactions_hold_back_no_push_of_a_relay() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (mut wire, transaction) = (Wire::connect(cluster.nodes[0].client), "multi;incr n;publish a b;exec");
    wire.tell(&format!("carillon relay;{}", [transaction; 600].join(";")));
    let (mut pushes, start) = (0, Instant::now());
    while pushes < 2 {
        assert!(start.elapsed() < Duration::from_secs(20), "a node sends one each second");
        match wire.receive() {
            Value::Array(_) => wire.tell(transaction),
            Value::Push(_) => pushes += 1,
            _ => {}
        }
    }
}
