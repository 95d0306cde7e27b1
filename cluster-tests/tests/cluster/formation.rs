//! The first start of a cluster.

use std::collections::BTreeSet;

use carillon_cluster_tests::{
    Cluster, ClusterSettings, Status,
    scenario::{Scenario, clients_of},
};

use crate::ms;

/// Starts `size` nodes in random order; the last one starts late.
fn form_in_random_order(size: usize) {
    let mut cluster = Cluster::prepare(ClusterSettings::of(size));
    let mut order: Vec<usize> = (0..size).collect();
    cluster.random.shuffle(&mut order);
    let (late, early) = order.split_last().expect("there are nodes");
    for index in early {
        std::thread::sleep(ms(cluster.random.u64(0..200)));
        cluster.nodes[*index].start();
    }
    std::thread::sleep(ms(1500));
    for index in early {
        let status = cluster.status(*index);
        assert!(
            status.is_none_or(|status| !status.in_view),
            "a cluster was formed without one that was expected"
        );
        assert!(std::net::TcpStream::connect(cluster.nodes[*index].client).is_err(), "the port is closed");
    }
    cluster.nodes[*late].start();
    cluster.wait_until_serving(&order);
    let statuses: Vec<Status> = order.iter().filter_map(|index| cluster.status(*index)).collect();
    let ids: BTreeSet<Option<u64>> = statuses.iter().map(|status| status.node).collect();
    let clusters: BTreeSet<Option<String>> =
        statuses.iter().map(|status| status.cluster_id.clone()).collect();
    assert_eq!((ids.len(), clusters.len()), (size, 1), "each has its own id, and all one cluster's");
    cluster.wait("all of them vote", || {
        let status = cluster.status(*late)?;
        (status.voters.len() == size).then_some(())
    });
    let (publishers, subscribers) = clients_of(&order);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    scenario.healthy(300);
    scenario.finish();
}

#[test]
fn three_nodes_form_one_cluster_in_any_order() {
    form_in_random_order(3);
}

#[test]
fn five_nodes_form_one_cluster_in_any_order() {
    form_in_random_order(5);
}

/// With five nodes of which three form a cluster, nodes 2 to 4 formed one while node 1 waited for the answer of node 5. Then node 1 formed
/// another one.
#[test]
fn nodes_that_start_at_different_times_form_one_cluster() {
    let mut cluster = Cluster::prepare(ClusterSettings { spare: 2, ..ClusterSettings::of(3) });
    // The name of a pod does not resolve before it starts.
    let others: Vec<String> = (1..5).map(|node| cluster.network.gate(node).to_string()).collect();
    for early in [1, 2, 3] {
        cluster.nodes[early].set_flag("--peers", &others.join(","));
    }
    cluster.nodes[4].start();
    cluster.wait("node 5 answers", || cluster.status(4));
    cluster.stop(4);
    for early in [1, 2, 3] {
        cluster.nodes[early].start();
    }
    std::thread::sleep(ms(400));
    cluster.nodes[0].start();
    let is_member = |node: &usize| cluster.status(*node)?.cluster_id.filter(|id| !id.is_empty());
    let clusters = cluster.wait("the running nodes are in a cluster", || {
        [0, 1, 2, 3].iter().map(is_member).collect::<Option<BTreeSet<String>>>()
    });
    assert_eq!(clusters.len(), 1, "{clusters:?}");
}

/// Nodes 2 and 4 do not know node 1, which has formed a cluster with the consent of nodes 3 and 5. So node 3 must find it.
#[test]
fn a_node_finds_the_cluster_to_which_it_has_agreed() {
    let mut cluster = Cluster::prepare(ClusterSettings { spare: 2, ..ClusterSettings::of(3) });
    let others: Vec<String> = (1..4).map(|node| cluster.network.gate(node).to_string()).collect();
    for node in &mut cluster.nodes[1..5] {
        node.set_flag("--peers", &others.join(","));
    }
    for first in [0, 2, 4] {
        cluster.nodes[first].start();
    }
    cluster.wait_until_serving(&[0, 2, 4]);
    cluster.nodes[1].start();
    cluster.nodes[3].start();
    cluster.wait_until_serving(&[0, 1, 2, 3, 4]);
}

/// Four nodes, of which three form a cluster. The first one has the data folder of a founder that was killed before another node joined.
fn with_a_killed_founder() -> Cluster {
    let mut cluster = Cluster::prepare(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    cluster.nodes[0].set_flag("--expect", "1");
    cluster.nodes[0].start();
    cluster.wait_until_serving(&[0]);
    cluster.nodes[0].kill();
    cluster.nodes[0].set_flag("--expect", "3");
    cluster
}

/// The founder once completed a cluster of its own, and served alone.
#[test]
fn a_killed_founder_joins_the_cluster_of_the_others() {
    let mut cluster = with_a_killed_founder();
    (1..4).for_each(|node| cluster.nodes[node].start());
    cluster.wait_until_serving(&[1, 2, 3]);
    cluster.nodes[0].start();
    cluster.wait_until_serving(&[0, 1, 2, 3]);
}

#[test]
fn a_killed_founder_waits_for_the_expected_nodes() {
    let mut cluster = with_a_killed_founder();
    cluster.nodes[0].start();
    cluster.wait("it says why it waits", || {
        cluster.nodes[0].readiness().err().filter(|why| why.contains("1 of 3 expected"))
    });
    (1..3).for_each(|node| cluster.nodes[node].start());
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_eq!(cluster.status(0).expect("answers").node, Some(1));
}

/// Two clusters that were formed separately, with the same authority: they are not merged, but the first node
/// that finds another cluster at an address in its --peers reports it.
#[test]
fn two_clusters_are_reported() {
    let mut cluster = Cluster::prepare(ClusterSettings { is_direct: true, ..ClusterSettings::of(3) });
    let others = format!("{},{}", cluster.nodes[1].peer, cluster.nodes[2].peer);
    for node in &mut cluster.nodes[1..] {
        node.set_flag("--peers", &others);
        node.set_flag("--expect", "2");
    }
    let ids = form_apart(&mut cluster);
    cluster.wait("the node that reaches one of the other cluster tells it", || {
        let status = cluster.status(0)?;
        let foreign = status.foreign_clusters.first()?;
        assert_eq!(foreign.cluster_id, ids[1]);
        Some(())
    });
    let log = cluster
        .wait("it logs that", || Some(cluster.nodes[0].log()).filter(|log| log.contains("two clusters")));
    assert_eq!(log.matches("there are two clusters").count(), 1, "once for each cluster: {log}");
    assert!(log.contains(&ids[1]), "with its id");
    let (_, metrics) = cluster.nodes[0].get("/metrics").expect("answers");
    assert!(metrics.contains("carillon_foreign_clusters 1"), "{metrics}");
    for (index, id) in [(0, &ids[0]), (1, &ids[1])] {
        let status = cluster.status(index).expect("answers");
        assert_eq!(status.cluster_id.as_ref(), Some(id), "nothing is merged");
    }
}

/// The first node forms a cluster of its own, and the others form another one. Returns both cluster ids.
fn form_apart(cluster: &mut Cluster) -> [String; 2] {
    // The first one forms with --expect 1, as if it knew only itself.
    cluster.nodes[0].set_flag("--expect", "1");
    let peers = cluster.nodes[0].peer.to_string();
    let all = format!("{peers},{}", cluster.nodes[1].peer);
    cluster.nodes[0].set_flag("--peers", &peers);
    let id = |cluster: &Cluster, index: usize| {
        cluster.wait("it is in a cluster", || cluster.status(index)?.cluster_id.filter(|id| !id.is_empty()))
    };
    cluster.nodes[0].start();
    let first = id(cluster, 0);
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    let second = id(cluster, 1);
    assert_ne!(first, second);
    assert!(cluster.status(0).expect("answers").foreign_clusters.is_empty(), "it cannot know of it yet");
    assert_eq!(cluster.nodes[0].terminate(), Some(0));
    cluster.nodes[0].set_flag("--peers", &all);
    cluster.nodes[0].start();
    assert_eq!(id(cluster, 0), first);
    [first, second]
}
