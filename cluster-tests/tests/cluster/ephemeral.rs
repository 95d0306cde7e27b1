//! Nodes whose disks do not outlive their processes, as in containers without volumes or inside an application.

use std::time::{Duration, Instant};

use carillon_cluster_tests::{Cluster, ClusterSettings, Path, Wire};
use carillon_proto::resp::Value;

fn prepare(size: usize) -> Cluster {
    let mut cluster = Cluster::prepare(ClusterSettings { spare: 1, ..ClusterSettings::of(size) });
    for node in &mut cluster.nodes {
        node.set_environment([("CARILLON_EPHEMERAL", "true".into())]);
    }
    cluster
}

fn form(size: usize) -> Cluster {
    let mut cluster = prepare(size);
    cluster.start();
    cluster
}

/// A cluster of two nodes has one voter. When it left, the other node once stopped serving clients permanently.
#[test]
fn a_node_that_leaves_for_good_passes_its_vote_on() {
    let mut cluster = form(2);
    for _ in 0..3 {
        let leader = cluster.wait_for_leader(&[0, 1]);
        assert_eq!(cluster.nodes[leader].terminate(), Some(0));
        let other = 1 - leader;
        assert_eq!(cluster.wait_for_leader(&[other]), other);
        assert_eq!(cluster.nodes[other].metric("carillon_fences_total"), Some(0.0));
        cluster.nodes[leader].wipe();
        cluster.nodes[leader].start();
        cluster.wait_until_serving(&[0, 1]);
    }
}

/// After ten seconds, all nodes took the others' disks for lost, and deleted the data of the cluster.
#[test]
fn data_survives_an_interruption_of_all_links() {
    let mut cluster = form(3);
    Wire::connect(cluster.nodes[0].client).ask(&["set", "session", "s"]);
    cluster.network.set_all(Path::CUT);
    // A new node does not replace the majority.
    cluster.nodes[3].start();
    let is_over = Instant::now() + Duration::from_secs(14);
    cluster.wait("more time than nodes wait for lost disks", || (Instant::now() > is_over).then_some(()));
    cluster.network.heal();
    cluster.wait_until_serving(&[0, 1, 2, 3]);
    assert_eq!(Wire::connect(cluster.nodes[1].client).ask(&["get", "session"]), Value::Bulk(b"s".to_vec()));
}

#[test]
fn nodes_form_a_new_cluster_when_most_disks_are_lost() {
    let mut cluster = prepare(3);
    cluster.nodes[2].add_flag("--strings-when-full", "refuse");
    cluster.start();
    let cluster_id = |cluster: &Cluster| cluster.status(2).and_then(|status| status.cluster_id);
    let before = cluster_id(&cluster);
    for lost in [0, 1] {
        cluster.nodes[lost].kill();
        cluster.nodes[lost].wipe();
    }
    for lost in [0, 1] {
        cluster.nodes[lost].start();
    }
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_ne!(cluster_id(&cluster), before);
    let policy = Wire::connect(cluster.nodes[2].client).say("set a b;config get maxmemory-policy");
    assert_eq!(policy, "OK;maxmemory-policy noeviction", "the settings of a running node hold again");
}
