//! Full disks, and disks that are read-only.

use carillon_cluster_tests::{
    Cluster, ClusterSettings, Server, SmallDisk, Wire, eventually,
    scenario::{Scenario, assert_closed, clients_of},
};

use crate::ms;

/// More changes than fit into the space that the store has already allocated.
const COMINGS_MAX: usize = 30;

/// Large enough for a store and its first segments.
const DISK_MIB: u32 = 8;

/// The operating system's error for a full disk.
const NO_ROOM: &str = "No space left on device";

/// Fills one node's disk under load and changes the view, which the node cannot write to disk: it exits with
/// the reason, the others continue, and once there is space it returns with the same id.
fn fill(pick: impl Fn(&Scenario, usize) -> usize) {
    let disks: Option<Vec<SmallDisk>> = (0..3).map(|_| SmallDisk::mount(DISK_MIB)).collect();
    let Some(disks) = disks else { return };
    let mut cluster = Cluster::prepare(ClusterSettings { spare: 1, ..ClusterSettings::of(3) });
    for (node, disk) in cluster.nodes.iter_mut().zip(disks) {
        node.set_disk(disk);
    }
    cluster.start();
    let (publishers, subscribers) = clients_of(&[0, 1, 2]);
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let victim = pick(&scenario, leader);
    let before = scenario.cluster.status(victim).expect("answers");
    disk_of(&scenario.cluster, victim).fill();
    scenario.healthy(200);

    // A fourth node joins, leaves and joins again: every node has to write that. Small changes still fit into
    // the space that the store has already allocated.
    let rest_and_fourth = [&scenario.others(&[victim])[..], &[3]].concat();
    let mut comings = 0;
    while scenario.cluster.nodes[victim].is_running() && comings < COMINGS_MAX {
        comings += 1;
        scenario.cluster.nodes[3].start();
        scenario.cluster.wait("the fourth node is in", || scenario.cluster.nodes[3].readiness().ok());
        assert_eq!(scenario.cluster.nodes[3].terminate(), Some(0));
    }
    eprintln!("the victim ended after {comings} comings and goings of the fourth node");
    assert_eq!(
        scenario.cluster.nodes[victim].wait(),
        Some(1),
        "it stops rather than forget what it has promised"
    );
    scenario.cluster.nodes[3].start();
    scenario.cluster.wait_until_serving(&rest_and_fourth);
    scenario.wait_for_answers(200);
    assert_ends_with(&scenario.cluster.nodes[victim].log(), NO_ROOM);

    // Restarted without free space, it exits again, each time with the reason.
    assert_cannot_start(&mut scenario, victim, NO_ROOM);

    disk_of(&scenario.cluster, victim).free();
    scenario.cluster.nodes[victim].start();
    scenario.cluster.wait_until_serving(&[0, 1, 2, 3]);
    let after = scenario.cluster.status(victim).expect("answers");
    assert_eq!(
        (after.node, after.cluster_id),
        (before.node, before.cluster_id),
        "nothing of it was set aside"
    );
    scenario.healthy(200);
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 2, start, "only the clients of the node without room were disconnected");
}

fn disk_of(cluster: &Cluster, node: usize) -> &SmallDisk {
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
    for words in ["ERROR", why, "carillon stops"] {
        assert!(log.contains(words), "'{words}' is not in\n{log}");
    }
}

#[test]
fn a_follower_with_a_full_disk_exits_and_returns_when_there_is_space() {
    fill(|scenario, leader| scenario.others(&[leader])[0]);
}

#[test]
fn a_leader_with_a_full_disk_exits_and_returns_when_there_is_space() {
    fill(|_, leader| leader);
}

#[test]
fn a_single_node_with_a_full_disk_ends_with_the_reason_and_without_a_panic() {
    let Some(disk) = SmallDisk::mount(24) else { return };
    let data = disk.data();
    let (server, log) = Server::carillon_with_log_pipe(&["--data-dir", data.to_str().expect("UTF-8")]);
    let log = std::thread::spawn(|| std::io::read_to_string(log).expect("a log in UTF-8"));
    disk.fill();
    let (mut wire, value) = (Wire::connect(server.addr), "x".repeat(500_000));
    assert!((0..100).any(|_| wire.try_ask(&["set", "key", &value]).is_err()), "the node continues");
    let log = log.join().expect("reads the log");
    assert_ends_with(&log, NO_ROOM);
    assert!(!log.contains("panicked"), "{log}");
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
