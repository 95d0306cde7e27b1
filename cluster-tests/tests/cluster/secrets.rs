//! Changes of the cluster's secret.

use std::{fs, os::unix::fs::symlink};

use carillon_cluster_tests::{Cluster, ClusterSettings};

const OLD: &str = "the secret with which this cluster was formed";
const NEW: &str = "a newer secret, known only to this test's nodes";

const RELOADED: &str = "reloaded the cluster secret";

/// Three nodes and a spare one, each with its own copy of the old secret.
fn form() -> Cluster {
    let mut cluster = Cluster::prepare(ClusterSettings {
        spare: 1,
        has_secret: true,
        ..ClusterSettings::with_default_times(3)
    });
    for index in 0..4 {
        let folder = mount(&cluster, index, OLD, None);
        cluster.nodes[index].set_flag("--cluster-secret-file", &format!("{folder}/current"));
        cluster.nodes[index].add_flag("--previous-cluster-secret-file", &format!("{folder}/previous"));
    }
    cluster.start();
    cluster
}

/// Replaces both files of a node at once, as Kubernetes does. Returns their folder.
fn mount(cluster: &Cluster, index: usize, secret: &str, previous: Option<&str>) -> String {
    let files = tempfile::tempdir_in(cluster.folder()).expect("a folder").keep();
    fs::write(files.join("current"), secret).expect("writes");
    if let Some(previous) = previous {
        fs::write(files.join("previous"), previous).expect("writes");
    }
    let (link, folder) = (cluster.folder().join("link"), cluster.folder().join(format!("secrets-{index}")));
    symlink(files, &link).expect("links");
    fs::rename(link, &folder).expect("renames");
    folder.display().to_string()
}

/// Changes the files of running nodes, and waits until each logs `words`.
fn change(cluster: &Cluster, nodes: &[usize], secret: &str, previous: Option<&str>, words: &str) {
    let count = |index: usize| cluster.nodes[index].log().matches(words).count();
    let before: Vec<usize> = nodes.iter().copied().map(count).collect();
    for &index in nodes {
        mount(cluster, index, secret, previous);
    }
    for (&index, before) in nodes.iter().zip(before) {
        cluster.wait(&format!("node {index} logs '{words}'"), || (count(index) > before).then_some(()));
    }
}

/// Restarts a node, and waits until it has new links to all of the first `count` nodes.
fn restart(cluster: &mut Cluster, index: usize, count: usize) {
    if cluster.nodes[index].is_running() {
        cluster.nodes[index].kill();
    }
    cluster.nodes[index].start();
    cluster.wait_until_serving(&(0..count).collect::<Vec<_>>());
    for other in (0..count).filter(|other| *other != index) {
        let link = format!("carillon_link_up{{peer=\"{}\"}} 1", cluster.nodes[other].name);
        cluster.wait(&link, || cluster.nodes[index].get("/metrics")?.1.contains(&link).then_some(()));
    }
}

#[test]
fn the_secret_changes_while_nodes_restart_and_join() {
    let mut cluster = form();

    // One node sees the change early. The others link to it with the old secret, and a new node joins with both.
    change(&cluster, &[0], NEW, Some(OLD), RELOADED);
    restart(&mut cluster, 1, 3);
    mount(&cluster, 3, NEW, Some(OLD));
    restart(&mut cluster, 3, 4);
    change(&cluster, &[1, 2], NEW, Some(OLD), RELOADED);

    // The removal of the previous secret also reaches one node first.
    mount(&cluster, 3, NEW, None);
    restart(&mut cluster, 3, 4);
    change(&cluster, &[0, 1, 2], NEW, None, RELOADED);

    // Now the old secret admits no node.
    cluster.nodes[3].kill();
    mount(&cluster, 3, OLD, None);
    cluster.nodes[3].start();
    cluster.wait("the old secret is rejected", || {
        cluster.nodes[3].log_since_start().contains("peer authentication failed").then_some(())
    });
    cluster.wait_until_serving(&[0, 1, 2]);

    // The rejected node needs only the right file.
    change(&cluster, &[3], NEW, None, RELOADED);
    cluster.wait_until_serving(&[0, 1, 2, 3]);
    for index in [0, 2] {
        let fences =
            cluster.wait("the node answers", || cluster.nodes[index].metric("carillon_fences_total"));
        assert!(fences < 1.0, "node {index} has disconnected its clients");
    }
}

#[test]
fn a_weak_new_secret_is_rejected_at_the_reload() {
    let mut cluster = form();
    change(&cluster, &[0], &"changeme".repeat(4), None, "the cluster secret was not reloaded");

    // New links still use the old secret.
    restart(&mut cluster, 1, 3);
    let log = cluster.nodes[0].log();
    assert!(log.contains("openssl rand -hex 32"), "{log}");
    assert!(!log.contains("changeme") && !log.contains(RELOADED), "{log}");

    change(&cluster, &[0], NEW, Some(OLD), RELOADED);
}

/// All nodes logged that they had reloaded it, and the next restart locked a correct one out.
#[test]
fn a_mistyped_secret_is_reported_while_the_previous_one_still_works() {
    let cluster = form();
    let reports = |counts: [f64; 3]| {
        let found = cluster.nodes[..3].iter().map(|node| node.metric("carillon_peers_with_other_secret"));
        found.eq(counts.map(Some)).then_some(())
    };
    change(&cluster, &[0, 1], NEW, Some(OLD), RELOADED);
    change(&cluster, &[2], &NEW.replace("newer", "never"), Some(OLD), RELOADED);
    cluster.wait("the third node differs from both others", || reports([1.0, 1.0, 2.0]));
    assert!(cluster.nodes[2].log().contains("n1 and n3 have different cluster secrets"));
    change(&cluster, &[2], NEW, Some(OLD), RELOADED);
    cluster.wait("the warnings end", || reports([0.0; 3]));
}
