//! Nodes save datagrams and wake-ups for publishers that do not wait for their replies.

use std::process::Command;

use carillon_cluster_tests::{Cluster, ClusterSettings, Wire, carillon_binary, command};
use carillon_proto::resp::Value;

use crate::ms;

/// Each node has just published when the message of the other one arrives, and then publishes nothing until it is acknowledged.
#[test]
fn a_held_acknowledgement_leaves_without_a_message() {
    let cluster =
        Cluster::form(ClusterSettings { grace: ms(1000), ..ClusterSettings::with_default_times(3) });
    let connect = |node: usize| Wire::connect(cluster.nodes[node].client);
    let mut subscribers = [0, 1, 2].map(connect);
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.ask(&["subscribe", "news"])));
    let mut publishers = [0, 1].map(connect);
    // After a burst, they count as patient.
    for messages in [10].into_iter().chain([1; 100]) {
        for publisher in &mut publishers {
            publisher.send(&command(&["publish", "news", "x"]).repeat(messages));
            (0..messages).for_each(|_| assert_eq!(publisher.receive(), Value::Integer(3)));
        }
    }
}

#[test]
fn a_busy_shard_rests_unless_its_publishers_wait() {
    let cluster = Cluster::form(ClusterSettings { shards: 1, ..ClusterSettings::with_default_times(1) });
    let node = &cluster.nodes[0];
    let rests_after = |load: [&str; 2]| {
        let mut bench = Command::new(carillon_binary());
        bench.args(["bench", "--seconds", "1", "--server", &node.client.to_string()]).args(load);
        let output = bench.output().expect("it runs");
        assert!(output.status.success(), "a message was lost, repeated or late: {output:?}");
        node.metric("carillon_shard_rests_total").expect("the metric") as u64
    };
    assert_eq!(rests_after(["--pipeline", "1"]), 0);
    assert!((0..30).any(|_| rests_after(["--rate", "50000"]) > 0));
}
