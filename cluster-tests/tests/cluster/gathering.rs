//! Nodes save datagrams, writes and wake-ups.

use std::{fs, process::Command, thread};

use carillon_cluster_tests::{Cluster, ClusterSettings, Wire, carillon_binary, command, eventually};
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

/// A message and an acknowledgement for each peer. QUIC once acknowledged every second packet in a datagram of its own.
#[test]
fn a_publish_whose_client_waits_needs_four_datagrams() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut publishers = [0, 1, 2].map(|node| Wire::connect(cluster.nodes[node].client));
    let (rounds, mut means) = (100, Vec::new());
    // Leases and heartbeats add some, the more the slower the machine is.
    let is_low = (0..50).any(|_| {
        let before = cluster.network.totals().passed;
        for _ in 0..rounds {
            publishers.iter_mut().for_each(|publisher| drop(publisher.ask(&["publish", "news", "x"])));
        }
        let mean = (cluster.network.totals().passed - before) as f64 / f64::from(3 * rounds);
        means.push(mean);
        mean < 4.3
    });
    assert!(is_low, "{means:?}");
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

/// Nothing follows the last batch of a series, and its outboxes wait.
#[test]
fn gathered_messages_leave_without_further_ones() {
    let cluster = Cluster::form(ClusterSettings { shards: 1, ..ClusterSettings::with_default_times(1) });
    let connect = || Wire::connect(cluster.nodes[0].client);
    let (mut publisher, mut subscribers) = (connect(), [(); 20].map(|()| connect()));
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.ask(&["subscribe", "news"])));
    let writes = || cluster.nodes[0].metric("carillon_writes_total").expect("the metric") as usize;
    let batches = 300;
    let mut has_gathered = || {
        let before = writes();
        for _ in 0..batches {
            publisher.send(&command(&["publish", "news", "x"]).repeat(5));
            (0..5).for_each(|_| assert_eq!(publisher.receive(), Value::Integer(20)));
        }
        subscribers
            .iter_mut()
            .for_each(|subscriber| (0..5 * batches).for_each(|_| drop(subscriber.receive())));
        // Otherwise each batch needs a write for its replies, and one for each subscriber.
        writes() - before < batches * 20 / 2
    };
    assert!((0..100).any(|_| has_gathered()));
}

/// How often the threads of the cluster's processes have gone to sleep.
fn sleeps(cluster: &Cluster) -> u64 {
    let pids = cluster.nodes.iter().map(|node| node.pid().expect("it runs"));
    let threads = pids.flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).expect("it runs").flatten());
    let count = |status: String| -> Option<u64> {
        status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?.trim().parse().ok()
    };
    threads.filter_map(|thread| count(fs::read_to_string(thread.path().join("status")).ok()?)).sum()
}

/// With a timer each for leases, heartbeats, elections and keep-alives it was 420.
#[test]
fn an_idle_cluster_wakes_up_less_than_280_times_a_second() {
    let settings = ClusterSettings { shards: 1, is_direct: true, ..ClusterSettings::with_default_times(3) };
    let cluster = Cluster::form(settings);
    // After a slow sync, leases are more frequent for up to a minute.
    let mut rates = Vec::new();
    let is_quiet = (0..45).any(|_| {
        let before = sleeps(&cluster);
        thread::sleep(ms(2000));
        rates.push(sleeps(&cluster).saturating_sub(before) / 2);
        rates.last() < Some(&280)
    });
    assert!(is_quiet, "{rates:?}");
}

/// It was 39 and 8 when each datagram woke two threads, and the third node got each entry and commit at once.
#[test]
fn a_lone_change_needs_less_than_17_wake_ups_and_5_datagrams() {
    const CHANGES: u64 = 30;
    let cluster = Cluster::form(ClusterSettings { shards: 1, ..ClusterSettings::with_default_times(3) });
    let follower = (cluster.wait_for_leader(&[0, 1, 2]) + 1) % 3;
    let (mut client, mut costs) = (Wire::connect(cluster.nodes[follower].client), Vec::new());
    let counts = || [sleeps(&cluster), cluster.network.totals().passed];
    let is_cheap = eventually(ms(120_000), || {
        let before = counts();
        (0..CHANGES).for_each(|_| drop(client.ask(&["incr", "n"])));
        let after = counts();
        let [wake_ups, datagrams] = [0, 1].map(|at| after[at].saturating_sub(before[at]) / CHANGES);
        costs.push((wake_ups, datagrams));
        // For 5 s after a stall, all nodes get each entry at once. On a busy machine, further changes would renew that without end.
        if datagrams >= 5 {
            thread::sleep(ms(5100));
        }
        (wake_ups < 17 && datagrams < 5).then_some(())
    });
    assert!(is_cheap.is_some(), "{costs:?}");
}

/// A client at each follower of three nodes. The changes of one have a majority without the node of the other.
fn clients_of_followers(cluster: &Cluster) -> [Wire; 2] {
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    [1, 2].map(|after| Wire::connect(cluster.nodes[(leader + after) % 3].client))
}

/// This client does not ask the leader. The third node must not wait for a heartbeat with the changes that it can notice.
#[test]
fn a_blocking_read_sees_recent_changes_at_the_third_node() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let [mut writer, mut third] = clients_of_followers(&cluster);
    let arrived = (1..=30).filter(|id| {
        writer.say(&format!("xadd s {id} field value"));
        thread::sleep(ms(20));
        third.say(&format!("xread block 1 streams s {}", id - 1)).contains("field")
    });
    // A busy machine can delay any change. Heartbeats would bring one in ten in time.
    assert!(arrived.count() > 15);
}

#[test]
fn a_blocking_read_gets_no_error_for_a_string_that_is_gone() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let [mut writer, mut third] = clients_of_followers(&cluster);
    for _ in 0..3 {
        writer.say("set k value");
        let is_string = || third.say("xread block 1 streams k 0").contains("WRONGTYPE").then_some(());
        assert!(eventually(ms(30_000), is_string).is_some());
        // Until the leader has forgotten the reader.
        thread::sleep(ms(1200));
        writer.say("del k");
        assert_eq!(third.ask(&["xread", "block", "1", "streams", "k", "0"]), Value::Null);
    }
}
