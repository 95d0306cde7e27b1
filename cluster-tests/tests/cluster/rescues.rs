//! `carillon rescue`.

use carillon_cluster_tests::{Cluster, ClusterSettings, Wire};

use crate::backups::{assert_ends, assert_has_sample, operate, store_sample};

const ALL: [usize; 3] = [0, 1, 2];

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
