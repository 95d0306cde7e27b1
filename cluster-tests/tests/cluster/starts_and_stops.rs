//! What a member shows and logs while it starts and stops.

use std::net::TcpListener;

use carillon_cluster_tests::{Cluster, ClusterSettings, SlowDisk, Wire, scenario::Scenario};

use crate::ms;

/// `/status` said "serving" until the member had opened its peer port.
#[test]
fn a_member_that_starts_does_not_say_that_it_serves() {
    let mut cluster = Cluster::prepare(ClusterSettings::of(3));
    cluster.use_slow_disks();
    // It stores the keys of that port first.
    cluster.nodes[0].set_sync_delay(ms(300));
    cluster.nodes[0].start();
    let (_, first) = cluster.wait("it answers", || cluster.nodes[0].get("/status"));
    let first: serde_json::Value = serde_json::from_str(&first).expect("the status is JSON");
    assert_eq!(first["condition"], "joining", "{first}");
}

/// The thread that notices the signal waited for the disk, to store the node's new id.
#[test]
fn sigterm_ends_a_node_whose_disk_hangs_during_its_join() {
    let mut cluster = Cluster::prepare(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    cluster.use_slow_disks();
    cluster.start();
    cluster.network.part(&[3]);
    cluster.nodes[3].start();
    cluster.wait("it looks for its cluster", || cluster.nodes[3].log().find("not in a cluster yet"));
    cluster.nodes[3].set_sync_delay(SlowDisk::HUNG);
    cluster.network.heal();
    cluster.wait("it is admitted", || cluster.status(0).filter(|status| status.members.len() == 4));
    // Nothing shows that it has got the answer.
    std::thread::sleep(ms(1000));
    assert_eq!(cluster.nodes[3].terminate(), Some(0));
}

/// The first line of a log that would alarm an operator.
fn alarm(log: &str) -> Option<&str> {
    log.lines()
        .find(|line| ["ERROR", "fenced", "may be, lost", "gave up"].iter().any(|text| line.contains(text)))
}

/// Each node of a rolling update logged that it was fenced, and errors of Raft.
#[test]
fn a_rolling_update_logs_no_fault() {
    let mut scenario = Scenario::start(ClusterSettings::with_default_times(3));
    for node in [0, 1, 2, 0, 1, 2] {
        assert_eq!(scenario.cluster.nodes[node].terminate(), Some(0));
        scenario.cluster.nodes[node].start();
        scenario.recover();
    }
    let (cluster, _) = scenario.finish();
    cluster.nodes.iter().for_each(|node| assert_eq!(alarm(&node.log()), None, "{}", node.name));
}

/// The last node logged that messages of the others may be lost.
#[test]
fn a_stop_of_all_nodes_logs_no_fault() {
    let mut scenario = Scenario::start(ClusterSettings::with_default_times(3));
    scenario.cluster.terminate_at_once(&[0, 1, 2]);
    scenario.cluster.nodes.iter().for_each(|node| assert_eq!(alarm(&node.log()), None, "{}", node.log()));
}

/// It was ready as soon as it was in the view: a moment before it accepted clients, or although it never did.
#[test]
fn a_node_is_not_ready_before_its_client_port_is_open() {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    cluster.nodes[2].start();
    cluster.wait("it waits for the others", || cluster.status(2));
    let other_program = TcpListener::bind(cluster.nodes[2].client).expect("the node does not listen yet");
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    cluster.wait("it names the port", || {
        let node = &cluster.nodes[2];
        node.log().contains("cannot open the client port").then_some(())?;
        let why = node.readiness().expect_err("no client can connect");
        why.contains("client port").then_some(())
    });
    drop(other_program);
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_eq!(Wire::connect(cluster.nodes[2].client).say("incr n"), "1");
}
