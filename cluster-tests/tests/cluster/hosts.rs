//! The warning that a majority depends on one host.

use carillon_cluster_tests::{Cluster, ClusterSettings, run};

const WARNING: &str = "a majority depends on the host";

/// Waits until the metric and `carillon status` of these nodes report this host, or none.
fn wait_for_report(cluster: &Cluster, nodes: &[usize], host: Option<&str>) {
    let (gauge, words) = host.map_or((0.0, WARNING.to_owned()), |host| (1.0, format!("{WARNING} {host}.")));
    for node in nodes.iter().map(|index| &cluster.nodes[*index]) {
        cluster.wait(&format!("{} reports {host:?}", node.name), || {
            let status = run(&["status", "--admin-addr", &node.admin.to_string()], &[], b"");
            let is_printed = status.code == Some(0) && status.output.contains(&words) == host.is_some();
            (is_printed && node.metric("carillon_critical_host") == Some(gauge)).then_some(())
        });
    }
}

#[test]
fn a_majority_on_one_host_is_reported_until_a_node_moves() {
    let mut cluster = Cluster::prepare(ClusterSettings::of(3));
    for (node, host) in cluster.nodes.iter_mut().zip(["host-a", "host-b", "host-b"]) {
        node.add_flag("--machine", host);
    }
    cluster.start();
    wait_for_report(&cluster, &[0, 1, 2], Some("host-b"));

    // Both remaining hosts are needed while a node is down, but that is no fault of the placement.
    cluster.terminate_at_once(&[2]);
    cluster.wait_until_serving(&[0, 1]);
    wait_for_report(&cluster, &[0, 1], None);

    cluster.nodes[2].set_flag("--machine", "host-c");
    cluster.nodes[2].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    wait_for_report(&cluster, &[0, 1, 2], None);
}
