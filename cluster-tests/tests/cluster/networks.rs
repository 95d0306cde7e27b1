//! Networks that are bad, but not partitioned.

use carillon_cluster_tests::{
    Cluster, ClusterSettings, NameServer, Path,
    scenario::{Scenario, assert_all_answered, assert_closed},
};

use crate::ms;

#[test]
fn thirty_percent_of_loss_lose_nothing() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    scenario.cluster.network.set_all(Path { loss: 0.3, ..Path::default() });
    scenario.work_for(ms(5000));
    scenario.recover();
    scenario.finish();
}

/// Nodes that advertise names needed the DNS server for each new link, and stayed without one until it returned.
#[test]
fn links_return_while_no_name_can_be_resolved() {
    let names = NameServer::start();
    let mut cluster = Cluster::prepare(ClusterSettings::of(3));
    let addrs: Vec<String> =
        (0..3).map(|node| format!("n{}.test:{}", node + 1, cluster.network.gate(node).port())).collect();
    for (node, addr) in cluster.nodes.iter_mut().zip(&addrs) {
        node.set_flag("--advertise-addr", addr);
        node.set_flag("--peers", &addrs.join(","));
        node.set_environment(names.environment());
    }
    cluster.start();
    names.set_up(false);
    cluster.network.set_all(Path::CUT);
    cluster.wait("the links are lost", || {
        (0..3).all(|node| cluster.nodes[node].readiness().is_err()).then_some(())
    });
    cluster.network.heal();
    cluster.wait_until_serving(&[0, 1, 2]);
}

/// Up to a quarter of the datagrams are reordered, duplicated or lost.
#[test]
fn a_reordering_network_loses_nothing() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    scenario.cluster.network.set_all(Path { loss: 0.02, reorder: 0.25, duplicate: 0.25, ..Path::default() });
    scenario.wait_for_answers(3000);
    scenario.recover();
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "this much every network may do");
}

/// Operators can see the latency between nodes: the duration of a PUBLISH includes it, the duration of a
/// delivery within a shard does not.
#[test]
fn the_duration_of_a_publish_includes_the_network_latency() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let mean = |scenario: &Scenario, name: &str| {
        let (_, told) = scenario.cluster.nodes[0].get("/metrics").expect("answers");
        let number = |field: &str| -> f64 {
            let start = format!("carillon_{name}_seconds_{field} ");
            let value = told.lines().find_map(|line| line.strip_prefix(&start));
            value.expect("a metric").parse().expect("a number")
        };
        (number("sum"), number("count"))
    };
    let before = mean(&scenario, "publish");
    scenario.cluster.network.set_all(Path { delay: ms(15), ..Path::default() });
    scenario.wait_for_answers(1500);
    let (publish, delivery) = (mean(&scenario, "publish"), mean(&scenario, "delivery"));
    let published = (publish.0 - before.0) / (publish.1 - before.1);
    assert!((0.03..0.2).contains(&published), "a PUBLISH takes {published} s, after {before:?} {publish:?}");
    let delivered = delivery.0 / delivery.1;
    assert!(delivered < published / 2.0, "a delivery takes {delivered} s, a PUBLISH {published}");
    scenario.recover();
    scenario.finish();
}

/// The latency to one node is longer than the grace: replies do not wait for it, and it stays in the view.
#[test]
fn a_slow_link_evicts_no_node() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let slow = Path { delay: ms(80), ..Path::default() };
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let far = scenario.others(&[leader])[0];
    scenario.others(&[far]).iter().for_each(|near| scenario.cluster.network.set_both(*near, far, slow));
    scenario.work_for(ms(3000));
    scenario.recover();
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "nobody has to notice");
    assert_all_answered(&history, start, "nothing is lost on its way");
}
