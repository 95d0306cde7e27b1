//! `carillon rescue`.

use carillon_cluster_tests::{Cluster, ClusterSettings, Node, Server, Wire};

use crate::{
    backups::{assert_ends, assert_has_sample, operate, store_sample},
    growth::wait_for_reason,
    only_copies::set_aside,
};

const ALL: [usize; 3] = [0, 1, 2];

const REPLACED: &str = "has replaced the cluster of this node";

/// Waits until the command without `--force` says this.
fn wait_for_refusal(cluster: &Cluster, node: usize, words: &str) {
    let attempt = || Some(operate(cluster.nodes[node].admin, &["rescue"], b""));
    assert_eq!(cluster.wait(words, || attempt().filter(|ended| ended.errors.contains(words))).code, Some(1));
}

pub(crate) fn rescue(cluster: &Cluster, node: usize) {
    wait_for_refusal(cluster, node, "add --force");
    assert_ends(&operate(cluster.nodes[node].admin, &["rescue", "--force"], b""), 0, "will be missing");
}

/// The only way was to delete the third disk, too.
#[test]
fn the_last_of_three_disks_begins_a_new_cluster_without_the_old_members() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&ALL);
    let (old, survivor) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes[old].kill();
    assert_ends(
        &operate(cluster.nodes[survivor].admin, &["rescue", "--force"], b""),
        1,
        "reaches a majority",
    );
    // The survivor has the last change on its disk, but not that it is committed.
    store_sample(cluster.nodes[leader].client);
    cluster.nodes[survivor].kill();
    cluster.nodes[leader].kill();
    cluster.nodes[leader].wipe();
    cluster.nodes[leader].start();
    cluster.nodes[survivor].start();
    wait_for_refusal(&cluster, leader, "has no data of a cluster");
    rescue(&cluster, survivor);
    cluster.wait_until_serving(&[leader, survivor]);

    cluster.nodes[old].start();
    cluster.wait("a rejection", || {
        cluster.nodes[old].log_since_start().contains("belongs to cluster").then_some(())
    });
    assert!(cluster.nodes[old].readiness().is_err());
    cluster.nodes[old].kill();
    cluster.nodes[old].wipe();
    cluster.nodes[old].start();
    cluster.nodes[survivor].kill();
    cluster.nodes[survivor].start();
    cluster.wait_until_serving(&ALL);
    cluster.nodes.iter().for_each(|node| assert_has_sample(node.client));
}

#[test]
fn of_two_survivors_only_the_one_with_the_newer_log_is_rescued() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(5));
    let leader = cluster.wait_for_leader(&[0, 1, 2, 3, 4]);
    let [older, newer, lost @ ..] = [1, 2, 3, 4, 0].map(|step| (leader + step) % 5);
    cluster.nodes[older].kill();
    store_sample(cluster.nodes[newer].client);
    lost.into_iter().for_each(|node| cluster.nodes[node].kill());
    cluster.nodes[older].start();
    wait_for_refusal(&cluster, older, &format!("'{}' has newer data", cluster.nodes[newer].name));
    rescue(&cluster, newer);
    cluster.wait_until_serving(&[newer]);
    wait_for_refusal(&cluster, older, "is in another cluster");
    assert_has_sample(cluster.nodes[newer].client);
    assert_eq!(Wire::connect(cluster.nodes[newer].client).say("incr n"), "8");
}

/// Both clusters were ready, and a lock had two holders.
#[test]
fn old_nodes_that_return_after_a_rescue_never_serve() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    store_sample(cluster.nodes[0].client);
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    rescue(&cluster, 0);
    cluster.wait_until_serving(&[0]);
    // The second time they have only their disks to tell them.
    for _ in 0..2 {
        cluster.nodes[1..].iter_mut().for_each(Node::start);
        for old in [1, 2] {
            wait_for_reason(&cluster, old, REPLACED);
            assert!(!cluster.nodes[old].log_since_start().contains("ready for clients"));
        }
        assert_eq!(cluster.nodes[1].terminate(), Some(0));
        cluster.nodes.iter_mut().for_each(Node::kill);
    }
    // A new node joins the rescued cluster, although it sees the old one, too.
    set_aside(&cluster.nodes[1]);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.wait_until_serving(&[0, 1]);
    assert_has_sample(cluster.nodes[1].client);
    let status = operate(cluster.nodes[0].admin, &["status"], b"").output;
    assert!(status.starts_with("Not healthy") && status.contains("only 2 of the 3 nodes"), "{status}");
    assert_eq!(cluster.nodes[0].metric("carillon_members_expected"), Some(3.0));
    cluster.nodes[2].kill();
    set_aside(&cluster.nodes[2]);
    cluster.nodes[2].start();
    cluster.wait_until_serving(&ALL);
    assert_eq!(cluster.nodes[0].metric("carillon_foreign_clusters"), Some(0.0));
}

#[test]
fn a_rescue_of_a_node_that_was_only_cut_off_wins_and_can_be_undone() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    cluster.network.part(&[0]);
    cluster.wait_until_serving(&[1, 2]);
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    let mut client = Wire::connect(sidecar.addr);
    assert_eq!(client.say("set side old"), "OK");
    rescue(&cluster, 0);
    cluster.wait_until_serving(&[0]);
    assert_eq!(Wire::connect(cluster.nodes[0].client).say("set side rescued"), "OK");

    // The sidecar reaches both clusters, which cannot reach each other.
    cluster.wait("the client moves", || (client.say("get side") == "rescued").then_some(()));
    assert!((0..10).all(|_| Wire::connect(sidecar.addr).say("get side") == "rescued"));
    let mut direct = Wire::connect(cluster.nodes[1].client);
    assert_eq!(direct.say("get side"), "old");

    cluster.network.heal();
    for old in [1, 2] {
        wait_for_reason(&cluster, old, REPLACED);
    }
    assert!(direct.try_ask(&["ping"]).is_err());

    // The runbook's way back.
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[1].start();
    rescue(&cluster, 1);
    cluster.wait_until_serving(&[1]);
    assert_eq!(client.say("get side"), "old");
    cluster.nodes[0].start();
    wait_for_reason(&cluster, 0, REPLACED);
}

#[test]
fn of_two_rescued_clusters_only_one_goes_on() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    cluster.nodes[2].kill();
    cluster.network.part(&[0]);
    for node in [0, 1] {
        rescue(&cluster, node);
    }
    cluster.wait_until_serving(&[0]);
    cluster.network.heal();
    wait_for_reason(&cluster, 0, REPLACED);
    cluster.wait_until_serving(&[1]);
}
