//! Disks on which a node cannot run: full before its first start, read-only, or failing.

use std::{net::SocketAddr, path::Path};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, Server, SmallDisk, Wire, eventually,
    scenario::{Scenario, assert_closed, clients_of},
};

use crate::ms;

/// Large enough for a store and its first segments.
const DISK_MIB: u32 = 8;

/// The operating system's error for a full disk.
const NO_ROOM: &str = "No space left on device";

/// Makes the writes of a node's store fail, and changes a key until the node has ended.
fn write_to_the_end(addr: SocketAddr, data: &Path) {
    let (mut wire, value) = (Wire::connect(addr), "x".repeat(500_000));
    std::fs::remove_dir_all(data.join("store/blobs")).expect("sled has this folder");
    assert!((0..100).any(|_| wire.try_ask(&["set", "key", &value]).is_err()), "the node continues");
}

/// A node whose write fails exits with the reason, the others continue, and it returns with the same id.
fn fail_a_write(pick: impl Fn(&Scenario, usize) -> usize) {
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(Cluster::form(ClusterSettings::of(3)), publishers, subscribers);
    let victim = pick(&scenario, scenario.cluster.wait_for_leader(&scenario.all()));
    let before = scenario.cluster.status(victim).expect("answers");
    scenario.healthy(200);
    let node = &mut scenario.cluster.nodes[victim];
    write_to_the_end(node.client, &node.data);
    assert_eq!(node.wait(), Some(1), "it stops rather than forget what it has promised");
    assert_ends_with(&node.log(), "cannot write to the data folder");
    scenario.wait_for_answers(200);
    scenario.cluster.nodes[victim].start();
    scenario.recover();
    let after = scenario.cluster.status(victim).expect("answers");
    assert_eq!(
        (after.node, after.cluster_id),
        (before.node, before.cluster_id),
        "nothing of it was set aside"
    );
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 2, start, "only the clients of that node were disconnected");
}

pub(crate) fn disk_of(cluster: &Cluster, node: usize) -> &SmallDisk {
    cluster.nodes[node].disk().expect("it was given one")
}

/// Starts a node twice; it exits each time with the reason.
fn assert_cannot_start(scenario: &mut Scenario, victim: usize, why: &str) {
    let node = &mut scenario.cluster.nodes[victim];
    for _ in 0..2 {
        let from = node.log().len();
        node.start();
        assert_eq!(node.wait(), Some(1), "node {victim} cannot keep a promise");
        assert_ends_with(&node.log()[from..], why);
    }
}

fn assert_ends_with(log: &str, why: &str) {
    assert!(!log.contains("panicked") && !log.contains("a bug"), "{log}");
    for words in ["ERROR", why, "carillon stops"] {
        assert!(log.contains(words), "'{words}' is not in\n{log}");
    }
}

#[test]
fn a_follower_whose_write_fails_exits_and_returns() {
    fail_a_write(|scenario, leader| scenario.others(&[leader])[0]);
}

#[test]
fn a_leader_whose_write_fails_exits_and_returns() {
    fail_a_write(|_, leader| leader);
}

#[test]
fn a_single_node_whose_write_fails_ends_with_the_reason() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path();
    let (server, log) = Server::carillon_with_log_pipe(&["--data-dir", data.to_str().expect("UTF-8")]);
    let log = std::thread::spawn(|| std::io::read_to_string(log).expect("a log in UTF-8"));
    write_to_the_end(server.addr, data);
    let log = log.join().expect("reads the log");
    assert_ends_with(&log, "cannot write to the data folder");
    assert!(
        !log.contains("did not read their last replies"),
        "it waited for a reply that cannot come: {log}"
    );
}

/// A new node without space on its disk reports that, and joins once there is space.
#[test]
fn a_new_node_with_a_full_disk_reports_it_and_does_not_join() {
    let Some(disk) = SmallDisk::mount(DISK_MIB) else { return };
    let mut cluster = Cluster::form(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    disk.fill();
    cluster.nodes[3].set_disk(disk);
    cluster.nodes[3].start();
    assert_eq!(cluster.nodes[3].wait(), Some(1));
    assert_ends_with(&cluster.nodes[3].log(), NO_ROOM);
    let joined = eventually(ms(500), || cluster.status(0).filter(|status| status.members.len() > 3));
    assert!(joined.is_none(), "{joined:?}");
    disk_of(&cluster, 3).free();
    cluster.nodes[3].start();
    cluster.wait_until_serving(&[0, 1, 2, 3]);
}

/// Like a file system after an error, or a volume that was mounted wrongly: a node that restarts with it
/// reports that and changes nothing, the others are not affected, and once the disk is writable the node
/// returns with the same id. A new node reports the same.
#[test]
fn a_node_with_a_read_only_disk_reports_it_and_keeps_its_id() {
    let disks: Option<Vec<SmallDisk>> = (0..2).map(|_| SmallDisk::mount(DISK_MIB)).collect();
    let Some(disks) = disks else { return };
    let mut cluster = Cluster::prepare(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    for (node, disk) in cluster.nodes[2..].iter_mut().zip(disks) {
        node.set_disk(disk);
    }
    cluster.start();
    let (publishers, subscribers) = clients_of(&[0, 1]);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    scenario.healthy(200);
    let before = scenario.cluster.status(2).expect("answers");
    assert_eq!(scenario.cluster.nodes[2].terminate(), Some(0));
    for victim in [2, 3] {
        disk_of(&scenario.cluster, victim).set_read_only(true);
        assert_cannot_start(&mut scenario, victim, "Read-only file system");
        disk_of(&scenario.cluster, victim).set_read_only(false);
        scenario.cluster.nodes[victim].start();
        scenario.cluster.wait("it is in", || scenario.cluster.nodes[victim].readiness().ok());
    }
    let after = scenario.cluster.status(2).expect("answers");
    assert_eq!(
        (after.node, after.cluster_id),
        (before.node, before.cluster_id),
        "nothing of it was set aside"
    );
    scenario.healthy(200);
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "the others noticed nothing");
}
