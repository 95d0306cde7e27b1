//! A node that has run alone becomes a member of a cluster.

use std::{net::SocketAddr, process::Command};

use carillon_cluster_tests::{Cluster, ClusterSettings, Node, Server, Wire};

use crate::{
    backups::{assert_has_sample, store_sample},
    only_copies::set_aside,
};

/// Runs a single node on the data folder of this one.
fn run_alone(node: &Node, use_it: impl FnOnce(SocketAddr)) -> Server {
    let server = Server::carillon(&["--data-dir", node.data.to_str().expect("UTF-8")]);
    use_it(server.addr);
    server
}

pub(crate) fn wait_for_reason(cluster: &Cluster, node: usize, words: &str) {
    cluster.wait(words, || cluster.nodes[node].readiness().err().filter(|why| why.contains(words)));
}

/// The keys and users were gone without a word.
#[test]
fn a_cluster_begins_with_the_keys_and_users_of_a_node_that_ran_alone() {
    for single in 0..3 {
        let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
        let mut server = run_alone(&cluster.nodes[single], store_sample);
        if single == 1 {
            server.kill();
        } else {
            assert!(server.terminate());
        }
        run_alone(&cluster.nodes[(single + 1) % 3], |addr| {
            drop(Wire::connect(addr).say("config set maxmemory 5mb;set tried v;del tried"));
        })
        .kill();
        for _ in 0..2 {
            cluster.start();
            cluster.nodes.iter().for_each(|node| assert_has_sample(node.client));
            cluster.nodes.iter_mut().for_each(Node::kill);
        }
    }
}

#[test]
fn nodes_with_different_data_wait_for_a_choice_and_copies_do_not() {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    run_alone(&cluster.nodes[0], |addr| drop(Wire::connect(addr).say("acl setuser bob"))).kill();
    run_alone(&cluster.nodes[1], store_sample).kill();
    assert!(
        Command::new("cp")
            .arg("-R")
            .arg(cluster.nodes[1].data.join("."))
            .arg(&cluster.nodes[2].data)
            .status()
            .unwrap()
            .success()
    );
    cluster.nodes.iter_mut().for_each(Node::start);
    (0..3).for_each(|node| wait_for_reason(&cluster, node, "have different keys or users"));
    cluster.nodes[0].kill();
    set_aside(&cluster.nodes[0]);
    cluster.nodes[0].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    cluster.nodes.iter().for_each(|node| assert_has_sample(node.client));
}

#[test]
fn a_node_does_not_lose_its_data_to_an_existing_cluster() {
    let mut cluster = Cluster::form(ClusterSettings { spare: 1, ..ClusterSettings::with_default_times(3) });
    run_alone(&cluster.nodes[3], store_sample).kill();
    cluster.nodes[3].start();
    wait_for_reason(&cluster, 3, "has not begun with them");
    cluster.nodes[3].kill();
    run_alone(&cluster.nodes[3], assert_has_sample).kill();
}

#[test]
fn a_node_without_keys_brings_its_limits_and_is_no_conflict() {
    let mut cluster =
        Cluster::prepare(ClusterSettings { spare: 1, ..ClusterSettings::with_default_times(3) });
    for (node, size) in [(2, "7mb"), (3, "9mb")] {
        let requests = format!("config set maxmemory {size} maxmemory-policy noeviction");
        run_alone(&cluster.nodes[node], |addr| assert_eq!(Wire::connect(addr).say(&requests), "OK")).kill();
    }
    cluster.start();
    cluster.nodes[3].start();
    cluster.wait_until_serving(&[0, 1, 2, 3]);
    for node in &cluster.nodes {
        let limits = Wire::connect(node.client).say("config get maxmemory;config get maxmemory-policy");
        assert_eq!(limits, "maxmemory 7340032;maxmemory-policy noeviction");
    }
}
