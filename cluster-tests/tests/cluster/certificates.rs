//! Certificates between nodes, for users with their own certificate authority.

use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};

use carillon_cluster_tests::{Authority, Cluster, ClusterSettings};

/// The name in every node's certificate.
const NAME: &[&str] = &["carillon"];

/// A certificate and its key.
type Pair = (PathBuf, PathBuf);

/// Three nodes, each with a certificate, and the paths of the certificates.
fn form(authority: &Authority) -> (Cluster, Vec<Pair>) {
    let mut cluster = Cluster::prepare(ClusterSettings::of(3));
    let ca = authority.path("ca.pem").display().to_string();
    let mut pairs = Vec::new();
    for node in &mut cluster.nodes {
        let pair = authority.sign(&node.name, NAME);
        node.set_flag("--peer-ca-file", &ca);
        node.set_flag("--peer-cert-file", &pair.0.display().to_string());
        node.set_flag("--peer-key-file", &pair.1.display().to_string());
        node.start();
        pairs.push(pair);
    }
    cluster.wait_until_serving(&[0, 1, 2]);
    (cluster, pairs)
}

/// Replaces a certificate and its key, and waits until the node has noticed by itself.
fn exchange(cluster: &Cluster, index: usize, pair: &Pair, new: &Pair) {
    let node = &cluster.nodes[index];
    let from = node.log().len();
    std::fs::copy(&new.0, &pair.0).expect("copies");
    std::fs::copy(&new.1, &pair.1).expect("copies");
    cluster.wait("the new certificate is taken", || {
        node.log()[from..].contains("reloaded the peer certificates").then_some(())
    });
}

/// Cuts all links of a node until the other nodes have noticed, and then restores the network.
fn break_links(cluster: &Cluster, index: usize) {
    cluster.network.part(&[index]);
    let others: Vec<usize> = (0..3).filter(|other| *other != index).collect();
    cluster.wait_until_serving(&others);
    cluster.network.heal();
}

/// Tested in both directions: links with a renewed certificate are established again, and links with an
/// expired one are not.
#[test]
fn a_renewed_peer_certificate_is_used_for_new_links_without_a_restart() {
    let authority = Authority::new();
    let (mut cluster, pairs) = form(&authority);
    let pids: Vec<Option<u32>> = cluster.nodes.iter().map(carillon_cluster_tests::Node::pid).collect();

    // An expired certificate: existing links continue, but a broken one cannot be established again.
    let an_hour_ago = SystemTime::now() - Duration::from_secs(3600);
    exchange(&cluster, 2, &pairs[2], &authority.sign_until("run-out", NAME, an_hour_ago));
    cluster.wait_until_serving(&[0, 1, 2]);
    let from = cluster.nodes[2].log().len();
    break_links(&cluster, 2);
    cluster.wait("the node says why it is not linked", || {
        let log = cluster.nodes[2].log();
        let mut told = log[from..].lines().filter(|line| line.contains("cannot link to a peer"));
        told.any(|line| line.contains("--peer-cert-file") && line.contains("xpired")).then_some(())
    });
    assert!(cluster.nodes[2].readiness().is_err(), "{:?}", cluster.status(2));

    // With a renewed certificate the node is back. A certificate without its key, in between, changes
    // nothing.
    let renewed = authority.sign("renewed", NAME);
    exchange(&cluster, 2, &pairs[2], &renewed);
    cluster.wait_until_serving(&[0, 1, 2]);

    // The same on the other nodes, one after the other; each establishes new links.
    for index in [0, 1] {
        exchange(&cluster, index, &pairs[index], &authority.sign("renewed", NAME));
        break_links(&cluster, index);
        cluster.wait_until_serving(&[0, 1, 2]);
    }
    assert!(cluster.nodes.iter_mut().all(carillon_cluster_tests::Node::is_running));
    assert!(cluster.nodes.iter().map(carillon_cluster_tests::Node::pid).eq(pids), "nobody was restarted");
}

/// Changes the certificate authority: first both are trusted, then all nodes get certificates of the new one,
/// then the old one is no longer trusted.
#[test]
fn the_peer_certificate_authority_is_changed_without_a_restart() {
    let (old, new) = (Authority::new(), Authority::new());
    let (mut cluster, pairs) = form(&old);
    let [old_ca, new_ca] =
        [&old, &new].map(|authority| std::fs::read_to_string(authority.path("ca.pem")).expect("reads"));
    // All nodes have the same file.
    let trust = |cluster: &Cluster, what: &str| {
        let from: Vec<usize> = cluster.nodes.iter().map(|node| node.log().len()).collect();
        std::fs::write(old.path("ca.pem"), what).expect("writes");
        for (node, from) in cluster.nodes.iter().zip(from) {
            cluster.wait("the authorities are read again", || {
                node.log()[from..].contains("reloaded the peer certificates").then_some(())
            });
        }
    };
    trust(&cluster, &format!("{old_ca}{new_ca}"));
    for (index, pair) in pairs.iter().enumerate() {
        exchange(&cluster, index, pair, &new.sign("renewed", NAME));
        break_links(&cluster, index);
        cluster.wait_until_serving(&[0, 1, 2]);
    }
    trust(&cluster, &new_ca);
    // With two of three nodes, all links are included.
    for index in [0, 1] {
        break_links(&cluster, index);
        cluster.wait_until_serving(&[0, 1, 2]);
    }
    assert!(cluster.nodes.iter_mut().all(carillon_cluster_tests::Node::is_running));
}
