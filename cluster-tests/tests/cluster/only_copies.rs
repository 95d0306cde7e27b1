//! A node does not start without its data, unless other nodes can give it back.

use carillon_cluster_tests::{Cluster, ClusterSettings, Node, run};
use carillon_raft::store::Disk;

use crate::{
    backups::{assert_ends, assert_has_sample, store_sample},
    growth::wait_for_reason,
};

const NO_REFILL: &str = "no node of a cluster answers at --peers";

fn with_sample(size: usize) -> Cluster {
    let cluster = Cluster::form(ClusterSettings::with_default_times(size));
    store_sample(cluster.nodes[0].client);
    cluster
}

pub(crate) fn set_aside(node: &Node) {
    assert_ends(
        &run(&["set-aside", "--data-dir", node.data.to_str().expect("UTF-8")], &[], b""),
        0,
        "is now",
    );
}

fn remove(node: &Node, files: &[&str]) {
    files.iter().for_each(|file| std::fs::remove_file(node.data.join(file)).expect("it exists"));
}

/// The node formed an empty cluster, and was healthy.
#[test]
fn the_only_member_exits_with_a_corrupt_folder() {
    let damages: [fn(&mut Node); 3] =
        [Node::corrupt, |node| remove(node, &["format"]), |node| remove(node, &["journal", "synced"])];
    for damage in damages {
        let mut cluster = with_sample(1);
        let node = &mut cluster.nodes[0];
        node.kill();
        damage(node);
        for _ in 0..2 {
            node.start();
            assert_eq!(node.wait(), Some(70));
            assert!(node.log_since_start().contains("'carillon set-aside --data-dir"));
        }
        set_aside(node);
        cluster.start();
    }
}

/// `--expect 1` does not say that the node is still alone.
#[test]
fn a_founder_with_a_corrupt_folder_gets_the_data_from_later_members() {
    let mut cluster = with_sample(3);
    cluster.nodes[0].kill();
    cluster.nodes[0].corrupt();
    cluster.nodes[0].add_flag("--expect", "1");
    cluster.nodes[0].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_has_sample(cluster.nodes[0].client);
}

/// The three formed an empty cluster.
#[test]
fn a_corrupt_folder_and_two_empty_ones_form_no_cluster() {
    let mut cluster = with_sample(3);
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[0].corrupt();
    cluster.nodes[1..].iter_mut().for_each(Node::wipe);
    cluster.nodes.iter_mut().for_each(Node::start);
    for _ in 0..2 {
        wait_for_reason(&cluster, 0, NO_REFILL);
        wait_for_reason(&cluster, 1, "2 of 3 expected nodes");
        assert_eq!(cluster.nodes[0].terminate(), Some(0));
        cluster.nodes[0].start();
    }
    cluster.nodes[0].kill();
    set_aside(&cluster.nodes[0]);
    cluster.nodes[0].start();
    cluster.wait_until_serving(&[0, 1, 2]);
}

#[test]
fn a_node_with_a_corrupt_folder_waits_for_the_others() {
    let mut cluster = with_sample(3);
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[0].corrupt();
    cluster.nodes[0].start();
    wait_for_reason(&cluster, 0, NO_REFILL);
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_has_sample(cluster.nodes[0].client);
}

/// It served without keys and users.
#[test]
fn the_folder_of_a_member_does_not_run_alone() {
    let mut cluster = with_sample(1);
    cluster.nodes[0].kill();
    let data = cluster.nodes[0].data.to_str().unwrap();
    let alone = ["serve", "--client-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--data-dir", data];
    assert_ends(&run(&alone, &[], b""), 64, "'carillon rescue'");
    cluster.start();
    assert_has_sample(cluster.nodes[0].client);
}

/// 0.3.0 ran alone on such a folder. After that, later versions did, too.
#[test]
fn the_folder_of_a_member_does_not_run_alone_a_second_time() {
    let mut cluster = with_sample(1);
    assert_eq!(cluster.nodes[0].terminate(), Some(0));
    let data = cluster.nodes[0].data.clone();
    Disk::open(&data).unwrap().put_now(b"keys/log/0", &"").unwrap();
    let alone = [
        "serve",
        "--client-addr",
        "127.0.0.1:0",
        "--admin-addr",
        "127.0.0.1:0",
        "--data-dir",
        data.to_str().unwrap(),
    ];
    assert_ends(&run(&alone, &[], b""), 64, "A node has also run alone on this folder");
}
