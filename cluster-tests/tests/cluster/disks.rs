//! Disks that come back empty, corrupt, or in an older state.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use carillon_cluster_tests::{Cluster, ClusterSettings, Node, SlowDisk, Status, Wire, scenario::Scenario};

use crate::{backups::operate, ms};

/// Kills a follower, damages its disk and starts it again: it joins as a new node, and its old id is removed.
fn come_back_as_new(harm: impl Fn(&mut carillon_cluster_tests::Node)) -> Scenario {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let victim = scenario.others(&[leader])[0];
    let before = scenario.cluster.status(victim).expect("answers");
    scenario.cluster.nodes[victim].kill();
    harm(&mut scenario.cluster.nodes[victim]);
    scenario.cluster.nodes[victim].start();
    scenario.recover();
    let after = scenario.cluster.status(victim).expect("answers");
    assert_eq!(after.cluster_id, before.cluster_id);
    assert_ne!(after.node, before.node, "an id never comes back with another disk");
    let has_settled = |status: &Status| {
        let mut members: Vec<u64> = status.members.iter().map(|member| member.id).collect();
        members.sort_unstable();
        let mut voters = status.voters.clone();
        voters.sort_unstable();
        members.len() == 3 && members == voters && !before.node.is_some_and(|id| members.contains(&id))
    };
    scenario.cluster.wait("the old id is removed and the new node votes", || {
        scenario.cluster.status(leader).filter(has_settled)
    });
    scenario
}

#[test]
fn a_node_with_an_empty_disk_is_a_new_node() {
    come_back_as_new(carillon_cluster_tests::Node::wipe).finish();
}

#[test]
fn a_node_with_a_corrupt_disk_sets_it_aside_and_is_a_new_node() {
    let scenario = come_back_as_new(carillon_cluster_tests::Node::corrupt);
    let (cluster, _) = scenario.finish();
    let folders = std::fs::read_dir(cluster.folder()).expect("the cluster's folder");
    let aside = folders.flatten().filter(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        entry.path().is_dir() && cluster.nodes.iter().all(|node| node.name != name)
    });
    assert_eq!(aside.count(), 1, "what could not be read is kept");
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(copied.is_ok_and(|status| status.success()), "cp -a {} {}", from.display(), to.display());
}

/// Copies a node's data folder while it is stopped, as a backup does, and lets its log grow.
fn back_up(scenario: &mut Scenario, victim: usize) -> PathBuf {
    let backup = scenario.cluster.folder().join("backup");
    scenario.cluster.nodes[victim].kill();
    copy(&scenario.cluster.nodes[victim].data, &backup);
    // Two restarts: the second time it reports a log that is longer than that of the copy.
    for _ in 0..2 {
        scenario.cluster.nodes[victim].start();
        scenario.recover();
        scenario.cluster.nodes[victim].kill();
    }
    backup
}

fn put_back(node: &mut Node, backup: &Path) {
    node.wipe();
    copy(backup, &node.data);
}

/// A node with a restored backup once entered the view, applied nothing any more, and cost the leader a third
/// of a core.
#[test]
fn a_node_with_a_restored_disk_is_a_new_node() {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let victim = scenario.others(&[leader])[0];
    let before = scenario.cluster.status(victim).expect("answers");
    let backup = back_up(&mut scenario, victim);
    put_back(&mut scenario.cluster.nodes[victim], &backup);
    scenario.cluster.nodes[victim].start();
    assert_is_new(&mut scenario, victim, &before);
    scenario.finish();
}

/// The leader to which the node had reported its log is dead: the next leader finds the information in the
/// log.
#[test]
fn a_restored_disk_is_recognised_by_a_new_leader() {
    let mut scenario = Scenario::start(ClusterSettings::of(5));
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let victim = scenario.others(&[leader])[0];
    let before = scenario.cluster.status(victim).expect("answers");
    let backup = back_up(&mut scenario, victim);
    scenario.cluster.nodes[leader].kill();
    let survivors = scenario.others(&[leader, victim]);
    scenario.cluster.wait_until_serving(&survivors);
    // After a restart the survivors have forgotten what the node reported: only the log still contains it.
    for index in survivors {
        scenario.cluster.nodes[index].kill();
        scenario.cluster.nodes[index].start();
        scenario.cluster.wait_until_serving(&scenario.others(&[leader, victim]));
    }
    put_back(&mut scenario.cluster.nodes[victim], &backup);
    scenario.cluster.nodes[victim].start();
    scenario.cluster.nodes[leader].start();
    assert_is_new(&mut scenario, victim, &before);
    scenario.finish();
}

fn assert_is_new(scenario: &mut Scenario, victim: usize, before: &Status) {
    scenario.cluster.wait("it is in under another number", || {
        let status = scenario.cluster.status(victim).filter(|status| status.in_view)?;
        (status.node != before.node).then_some(())
    });
    scenario.recover();
    let log = scenario.cluster.nodes[victim].log_since_start();
    assert!(log.contains("restored to an older state"), "it says why:\n{log}");
}

/// The other two can never return with their old ids, and the remaining node must not report them as if they
/// were alive.
#[test]
fn two_wiped_disks_of_three_are_reported_as_a_lost_majority() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    // The leader keeps its disk, because it is the node that still considers itself the leader.
    let left = cluster.wait_for_leader(&[0, 1, 2]);
    let wiped: Vec<usize> = (0..3).filter(|index| *index != left).collect();
    wiped.iter().for_each(|index| cluster.nodes[*index].kill());
    for index in &wiped {
        cluster.nodes[*index].wipe();
        cluster.nodes[*index].start();
    }
    let lost = format!("2 of 3 cannot be reached from '{}'", cluster.nodes[left].name);
    for index in [left, wiped[0], wiped[1]] {
        let says = |text: &str| {
            let names = wiped.iter().all(|index| text.contains(&format!("'{}'", cluster.nodes[*index].name)));
            text.contains("no majority of the voters is reachable") && text.contains(&lost) && names
        };
        cluster.wait("each says in /status and on /readyz that the majority is lost", || {
            let reason = cluster.status(index)?.reason?;
            let readiness = cluster.nodes[index].readiness().err()?;
            (says(&reason) && says(&readiness)).then_some(())
        });
        cluster.wait("each has it in its log", || says(&cluster.nodes[index].log()).then_some(()));
        let log = cluster.nodes[index].log();
        let told = log.lines().filter(|line| line.contains("no majority of the voters is reachable")).count();
        assert!(told <= 3, "it is told once and not again and again: {told} times");
    }
    for index in wiped {
        let log = cluster.nodes[index].log_since_start();
        assert!(
            !log.contains("member of a cluster"),
            "no other cluster is formed, and none is joined: {log}"
        );
    }
}

/// The others also connected to its predecessor, which has the same address, and each of these links replaced the one to the new node.
/// It then never got ready. With a slow disk, the new node itself knows only the predecessors of the others for a while.
#[test]
fn a_node_with_a_lost_disk_keeps_its_links() {
    let slow = SlowDisk::fast();
    slow.set(ms(100));
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    for (lost, is_slow) in [(0, false), (1, false), (2, false), (0, true)] {
        let others: Vec<usize> = (0..3).filter(|index| *index != lost).collect();
        let lost_links = |cluster: &Cluster| -> f64 {
            others.iter().filter_map(|other| cluster.nodes[*other].metric("carillon_links_lost_total")).sum()
        };
        cluster.nodes[lost].kill();
        cluster.nodes[lost].wipe();
        cluster.wait_until_serving(&others);
        let before = lost_links(&cluster);
        if is_slow {
            cluster.nodes[lost].set_environment(slow.environment());
        }
        cluster.nodes[lost].start();
        cluster.wait_until_serving(&[0, 1, 2]);
        let more = lost_links(&cluster) - before;
        // Two nodes can connect to each other at the same time, and then keep one of the links, or try again.
        assert!(more <= 6.0, "{more} links were lost");
        cluster.wait("it has the vote of its predecessor", || {
            let node = cluster.status(lost)?.node?;
            (0..3)
                .all(|index| cluster.status(index).is_some_and(|status| status.voters.contains(&node)))
                .then_some(())
        });
    }
}

/// All remaining files are intact, so only the log notices the loss. The node exited at every start.
#[test]
fn a_node_without_its_oldest_log_file_is_a_new_node() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let before = cluster.status(2).expect("answers").node;
    let (mut client, text) = (Wire::connect(cluster.nodes[2].client), "x".repeat(200_000));
    for _ in 0..60 {
        client.ask(&["xadd", "files", "*", "f", &text]);
    }
    let length = client.ask(&["xlen", "files"]);
    assert_eq!(cluster.nodes[2].terminate(), Some(0));
    std::fs::remove_file(cluster.nodes[2].data.join("store/entries/0000000000000000"))
        .expect("the first file");
    cluster.nodes[2].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    assert_ne!(cluster.status(2).expect("answers").node, before);
    assert!(cluster.nodes[2].log().contains("log entry 0 is missing"));
    assert_eq!(Wire::connect(cluster.nodes[2].client).ask(&["xlen", "files"]), length);
}

/// An operator learned it when the rollback was stuck.
#[test]
fn status_and_log_say_when_older_versions_lose_the_data_folder() {
    const CLOSED: &str = "versions before 0.5.0 cannot open the data folder";
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(1));
    let node = &mut cluster.nodes[0];
    let says = |node: &Node| {
        [operate(node.admin, &["status"], b"").output, node.log_since_start()]
            .map(|text| text.matches(CLOSED).count())
    };
    let mut wire = Wire::connect(node.client);
    assert_eq!((wire.say("publish a b"), says(node)), ("0".to_owned(), [0, 0]));
    assert_eq!((wire.say("watch k;set k v;set k w"), says(node)), ("OK;OK;OK".to_owned(), [1, 1]));
    node.kill();
    cluster.start();
    assert_eq!(says(&cluster.nodes[0]), [1, 0]);
}
