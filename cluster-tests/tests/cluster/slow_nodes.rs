//! A node whose network is too slow for the load: it is evicted, and no client of other nodes waits for it.

use std::time::{Duration, Instant};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, NodeChoice, Path, PublisherPlan, SubscriberPlan, Wire,
    history::Pauses,
    scenario::{FENCE_MARGIN, PAUSE_MAX, Scenario, clients_of},
};

use carillon_proto::resp::Value;

use crate::{before, ms};

/// The metric for the age of the oldest message that a peer has not acknowledged.
const LAG_METRIC: &str = "carillon_peer_lag_seconds";

/// A cluster with publishers on the healthy nodes only, and a subscriber on each node.
struct Slow {
    scenario: Scenario,
    slow: usize,
    healthy: Vec<usize>,
}

/// Bytes of a payload at high load.
const LARGE: usize = 64 * 1024;

/// Bytes of a payload with which the slow node continues to acknowledge something.
const SMALL: usize = 8 * 1024;

/// All publishers together publish `bytes_per_s` bytes per second.
fn stage(settings: ClusterSettings, payload_bytes: usize, bytes_per_s: u64) -> Slow {
    let cluster = Cluster::form(settings);
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let slow = (leader + 1) % 3;
    let healthy: Vec<usize> = (0..3).filter(|node| *node != slow).collect();
    let publishers: Vec<PublisherPlan> = healthy
        .iter()
        .map(|node| PublisherPlan {
            every: Duration::from_micros(payload_bytes as u64 * 2 * 1_000_000 / bytes_per_s),
            in_flight: 256,
            payload_bytes,
            ..PublisherPlan::steady(NodeChoice::Only(*node))
        })
        .collect();
    let subscribers = (0..3).map(|node| SubscriberPlan::news(NodeChoice::Only(node))).collect();
    Slow { scenario: Scenario::with(cluster, publishers, subscribers), slow, healthy }
}

/// Prints and checks how long clients of the healthy nodes had to wait.
fn assert_healthy_do_not_wait(pauses: Pauses) {
    let Pauses { gap, wait } = pauses;
    eprintln!("on healthy nodes: longest pause {gap:?}, longest wait {wait:?}");
    assert!(wait <= PAUSE_MAX, "a PUBLISH on a healthy node waited {wait:?}");
    assert!(gap <= PAUSE_MAX, "a subscriber on a healthy node heard nothing for {gap:?}");
}

/// The load is higher than the bandwidth: the backlog fills.
fn overload(bits_per_s: u64, bytes_per_s: u64) {
    let settings = ClusterSettings { unacked_bytes_max: 6 << 20, ..ClusterSettings::of(3) };
    let Slow { mut scenario, slow, healthy } = stage(settings, LARGE, bytes_per_s);
    scenario.work_for(ms(500));
    let from = Instant::now();
    scenario.cluster.network.set_access(slow, bits_per_s);
    let mut longest_lag: f64 = 0.0;
    while from.elapsed() < scenario.cluster.settings.eviction * 6 {
        longest_lag =
            longest_lag.max(healthy.iter().map(|node| lag(&scenario, *node, slow)).fold(0.0, f64::max));
        scenario.work_for(ms(50));
    }
    let to = Instant::now();
    let fences = scenario.cluster.nodes[slow].metric("carillon_fences_total");
    scenario.recover();
    let log = healthy.iter().map(|node| scenario.cluster.nodes[*node].log()).collect::<String>();
    let history = scenario.rest();
    let problems = scenario.judge(&history);
    assert_healthy_do_not_wait(history.pauses(&healthy, before(from), to));
    assert!(problems.is_none(), "{}", problems.unwrap_or_default());
    assert!(fences.is_none_or(|fences| fences >= 1.0), "the slow node was not given up: {fences:?} fences");
    assert!(longest_lag > 0.2, "{LAG_METRIC} of the slow node never rose above {longest_lag} s");
    let says = |line: &str| line.contains("WARN") && ["lag", "behind"].iter().any(|word| line.contains(word));
    assert!(log.lines().any(says), "no healthy node's log warns that a node lags");
}

/// The lag of the slow node according to a healthy one; 0 without such a metric.
fn lag(scenario: &Scenario, node: usize, peer: usize) -> f64 {
    let start = format!("{LAG_METRIC}{{peer=\"{}\"}} ", scenario.cluster.nodes[peer].name);
    let told = scenario.cluster.nodes[node].get("/metrics").map_or_default(|(_, text)| text);
    told.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok()).unwrap_or_default()
}

#[test]
fn a_node_with_10_mbit_does_not_delay_the_others() {
    overload(10_000_000, 6_000_000);
}

#[test]
fn a_node_with_2_mbit_does_not_delay_the_others() {
    overload(2_000_000, 3_000_000);
}

/// The load is slightly higher than the bandwidth, and the backlog has room for minutes of it: the delay of
/// the node's subscribers must not grow for that long.
#[test]
fn a_node_that_slowly_falls_behind_is_evicted() {
    let Slow { mut scenario, slow, healthy } = stage(ClusterSettings::of(3), SMALL, 1_800_000);
    scenario.work_for(ms(500));
    let from = Instant::now();
    scenario.cluster.network.set_access(slow, 10_000_000);
    scenario.work_for(scenario.cluster.settings.eviction * 12);
    let to = Instant::now();
    let fences = scenario.cluster.nodes[slow].metric("carillon_fences_total");
    scenario.recover();
    let history = scenario.rest();
    let problems = scenario.judge(&history);
    let late = history.longest_delivery(slow);
    // The node is given up when the oldest message is older than the eviction time; then its lease has to
    // expire.
    let bound = scenario.cluster.settings.eviction + scenario.cluster.settings.lease + FENCE_MARGIN;
    eprintln!("longest way of a message to the slow node {late:?}, {fences:?} fences");
    assert!(late <= bound, "a message took {late:?} to a subscriber of the slow node");
    assert!(problems.is_none(), "{}", problems.unwrap_or_default());
    assert!(fences.is_none_or(|fences| fences >= 1.0), "the slow node was not given up");
    assert_healthy_do_not_wait(history.pauses(&healthy, before(from), to));
}

/// The backlog of a crashed node fills before it is evicted.
#[test]
fn publishers_do_not_wait_for_the_full_backlog_of_a_crashed_node() {
    let settings = ClusterSettings { unacked_bytes_max: 2 << 20, ..ClusterSettings::of(3) };
    let Slow { mut scenario, slow, healthy } = stage(settings, LARGE, 6_000_000);
    scenario.work_for(ms(500));
    let from = Instant::now();
    scenario.cluster.nodes[slow].kill();
    scenario.work_for(scenario.cluster.settings.eviction * 3);
    let to = Instant::now();
    scenario.cluster.nodes[slow].start();
    scenario.recover();
    let (_cluster, history) = scenario.finish();
    assert_healthy_do_not_wait(history.pauses(&healthy, before(from), to));
}

/// With 400 Mbit/s, a node gets such a message in a quarter of a second. It was evicted after the grace period.
#[test]
fn large_messages_of_several_clients_evict_no_node() {
    let settings = ClusterSettings { grace: ms(150), ..ClusterSettings::with_default_times(3) };
    let cluster = Cluster::form(settings);
    cluster.network.set_access(2, 400_000_000);
    let payload = "x".repeat(12 << 20);
    let addr = cluster.nodes[0].client;
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let mut publisher = Wire::connect(addr);
                for _ in 0..3 {
                    assert_eq!(publisher.ask(&["publish", "files", &payload]), Value::Integer(0));
                }
            });
        }
    });
    cluster.wait_until_caught_up(&[0, 1, 2]);
    let log = cluster.nodes[0].log();
    assert!(!log.contains("gave up a peer"), "{log}");
    assert_eq!(cluster.nodes[2].metric("carillon_fences_total"), Some(0.0));
}

/// Chaos took messages in flight for a backlog, and waited in vain for a moment with few of them.
#[test]
fn nodes_keep_up_with_many_messages_in_flight() {
    let all = [0, 1, 2];
    let (mut publishers, subscribers) = clients_of(&all);
    for publisher in &mut publishers {
        (publisher.every, publisher.in_flight) = (ms(1), 40);
    }
    let scenario = Scenario::with(Cluster::form(ClusterSettings::of(3)), publishers, subscribers);
    scenario.cluster.network.set_all(Path { delay: ms(12), ..Path::default() });
    scenario.wait_for_answers(3000);
    scenario.cluster.wait_until_caught_up(&all);
    let (_cluster, history) = scenario.finish();
    assert_eq!(history.closed_by_nodes(), 0);
}
