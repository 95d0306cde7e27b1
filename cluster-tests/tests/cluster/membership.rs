//! Nodes that join, nodes that leave, and nodes that must not join.

use carillon_cluster_tests::{
    Cluster, ClusterSettings, Node,
    scenario::{Scenario, assert_all_answered, assert_closed, clients_of},
};

use crate::ms;

/// Lets a node try for a while; it must not join or change its disk, and it must report why.
fn assert_stays_out(cluster: &mut Cluster, index: usize, says: &str) {
    let before = files(&cluster.nodes[index]);
    cluster.nodes[index].start();
    cluster.wait(&format!("a node that must not come in says '{says}'"), || {
        cluster.nodes[index].log().contains(says).then_some(())
    });
    std::thread::sleep(ms(1000));
    let members = cluster.status(0).expect("answers").members;
    assert_eq!(members.len(), 3, "{members:?}");
    cluster.nodes[index].kill();
    let after = files(&cluster.nodes[index]);
    assert!(before.iter().all(|file| after.contains(file)), "{before:?} became {after:?}");
}

fn files(node: &Node) -> Vec<String> {
    let entries = std::fs::read_dir(&node.data).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

#[test]
fn a_node_with_another_secret_cannot_join() {
    let mut scenario =
        Scenario::start(ClusterSettings { spare: 1, has_secret: true, ..ClusterSettings::of(3) });
    let secret = scenario.cluster.folder().join("another-secret");
    std::fs::write(&secret, "a secret that is not that of the cluster\n").expect("writes");
    scenario.cluster.nodes[3].set_flag("--cluster-secret-file", &secret.display().to_string());
    assert_stays_out(&mut scenario.cluster, 3, "check --cluster-secret-file");
    scenario.recover();
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "nobody has to notice");
}

#[test]
fn a_node_of_another_cluster_cannot_join() {
    let mut other = Cluster::form(ClusterSettings::of(1));
    let other_id = other.status(0).and_then(|status| status.cluster_id).expect("has a cluster");
    other.nodes[0].kill();
    let mut scenario = Scenario::start(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    std::fs::rename(&other.nodes[0].data, &scenario.cluster.nodes[3].data).expect("the folder can be moved");
    assert_stays_out(&mut scenario.cluster, 3, &other_id);
    scenario.recover();
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "nobody has to notice");
}

/// The node retries several times per second; this once filled its own log and those of the cluster with the
/// same two lines.
#[test]
fn a_node_whose_peers_formed_another_cluster_reports_each_once() {
    let mut cluster = Cluster::form(ClusterSettings { is_direct: true, ..ClusterSettings::of(3) });
    let peers = [cluster.nodes[0].peer, cluster.nodes[1].peer].map(|addr| addr.to_string()).join(",");
    for node in &mut cluster.nodes[..2] {
        node.kill();
        node.wipe();
        node.set_flag("--peers", &peers);
        node.set_flag("--expect", "2");
    }
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    cluster.wait_until_serving(&[0, 1]);
    let count = |node: &Node, words: &str| node.log().lines().filter(|line| line.contains(words)).count();
    let refused = "a peer rejected this node";
    cluster.wait("both refuse it", || (count(&cluster.nodes[2], refused) >= 2).then_some(()));
    // Time for ten more attempts.
    std::thread::sleep(ms(1500));
    assert_eq!(count(&cluster.nodes[2], refused), 2, "{}", cluster.nodes[2].log());
    for node in &cluster.nodes[..2] {
        // A node that has not yet formed its cluster rejects peers for that reason.
        let for_its_cluster =
            |line: &&str| line.contains("rejected a peer") && line.contains("belongs to cluster");
        assert_eq!(node.log().lines().filter(for_its_cluster).count(), 1, "{}", node.log());
    }
}

#[test]
fn a_node_with_the_name_of_a_running_one_cannot_join() {
    let mut scenario = Scenario::start(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    scenario.cluster.nodes[3].set_flag("--name", "n2");
    assert_stays_out(&mut scenario.cluster, 3, "the name 'n2' belongs to node");
    assert!(scenario.cluster.nodes[3].log().contains("give each node its own --name"));
    scenario.recover();
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "nobody has to notice");
}

/// Lets two nodes without a cluster try; each must report why, in its log and in its readiness.
fn assert_form_nothing(cluster: &mut Cluster, nodes: &[usize], says: &[&str]) {
    nodes.iter().for_each(|index| cluster.nodes[*index].start());
    for index in nodes {
        let is_said = |text: &str| says.iter().all(|words| text.contains(words));
        cluster.wait(&format!("it says {says:?}"), || {
            let line = cluster.nodes[*index].log().lines().any(is_said);
            let reason = cluster.nodes[*index].readiness().err()?;
            (line && is_said(&reason)).then_some(())
        });
        assert!(!cluster.status(*index).expect("answers").in_view);
    }
}

#[test]
fn nodes_with_different_expect_values_report_it_and_form_no_cluster() {
    let mut cluster = Cluster::prepare(ClusterSettings::of(2));
    cluster.nodes[1].set_flag("--expect", "3");
    assert_form_nothing(&mut cluster, &[0, 1], &["expects", "2", "3", "set the same --expect on all nodes"]);
    cluster.nodes[1].kill();
    cluster.nodes[1].set_flag("--expect", "2");
    cluster.nodes[1].start();
    cluster.wait_until_serving(&[0, 1]);
}

#[test]
fn an_unreachable_address_is_named() {
    let mut cluster = Cluster::prepare(ClusterSettings::of(2));
    // The second node is not running: it is not started.
    let peers = [cluster.nodes[0].peer, cluster.nodes[1].peer].map(|addr| addr.to_string());
    cluster.nodes[0].set_flag("--peers", &peers.join(","));
    assert_form_nothing(
        &mut cluster,
        &[0],
        &["1 of 2 expected nodes are reachable; no answer from", &peers[1]],
    );
    cluster.nodes[1].start();
    cluster.wait_until_serving(&[0, 1]);
}

/// A cluster grows from three to five nodes and back under load.
#[test]
fn nodes_join_and_leave_under_load() {
    let cluster = Cluster::form(ClusterSettings { spare: 2, ..ClusterSettings::of(3) });
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    scenario.cluster.nodes[3].start();
    scenario.cluster.wait_until_serving(&[0, 1, 2, 3]);
    scenario.cluster.nodes[4].start();
    scenario.cluster.wait_until_serving(&[0, 1, 2, 3, 4]);
    scenario.healthy(200);
    scenario.cluster.wait("all five vote", || {
        let status = scenario.cluster.status(0)?;
        (status.voters.len() == 5).then_some(())
    });
    for index in [4, 3] {
        assert_eq!(scenario.cluster.nodes[index].terminate(), Some(0));
        let rest: Vec<usize> = (0..index).collect();
        scenario.cluster.wait_until_serving(&rest);
        scenario.healthy(100);
    }
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "nobody who was there has to notice");
    assert_all_answered(&history, start, "nothing is lost on its way");
}

/// During a rolling restart clients only have to reconnect.
#[test]
fn a_rolling_restart_under_load_only_causes_reconnects() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    for index in scenario.all() {
        assert_eq!(scenario.cluster.nodes[index].terminate(), Some(0), "SIGTERM ends with success");
        scenario.cluster.wait_until_serving(&scenario.others(&[index]));
        scenario.healthy_but(index);
        scenario.cluster.nodes[index].start();
        scenario.recover();
    }
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 6, start, "each node's two subscribers, once");
    assert_all_answered(&history, start, "what a node was sent it answers before it goes");
    let longest = history.longest_answer();
    assert!(longest <= ms(500), "a PUBLISH waited {longest:?}");
}
