//! Tests of Raft on the simulated network.

use crate::cluster::Cluster;
use carillon_simulation::{
    MILLISECOND, SECOND,
    network::Path,
    raft::{DiskTimes, RaftSettings, Refused, TermRule},
};

fn five() -> Cluster {
    let mut cluster = Cluster::new(5, RaftSettings::default(), 1);
    cluster.grow(&[1, 2, 3, 4, 5]);
    cluster
}

fn three(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(3, RaftSettings::default(), seed);
    cluster.grow(&[1, 2, 3]);
    cluster
}

/// Proposes at the leader and waits until all given nodes have applied the entry.
fn commit(cluster: &mut Cluster, nodes: &[u64]) {
    let leader = cluster.leader().expect("a leader");
    let index = cluster.change(|raft, now| raft.propose(now, leader, 7)).expect("it leads");
    cluster.wait("a commit everywhere", 5 * SECOND, |cluster| {
        nodes.iter().all(|node| cluster.raft.applied(*node) > index)
    });
    assert!(cluster.committed.contains(&(leader, index)), "the proposer was told");
}

#[test]
fn a_cluster_grows_to_five_and_commits() {
    let mut cluster = five();
    commit(&mut cluster, &[1, 2, 3, 4, 5]);
    cluster.check();
    assert_eq!(cluster.raft.term(5), 1, "one election was enough");
}

#[test]
fn an_idle_cluster_causes_no_events() {
    let mut cluster = five();
    commit(&mut cluster, &[1, 2, 3, 4, 5]);
    cluster.run_until(cluster.now() + SECOND);
    let before = cluster.events;
    cluster.run_until(cluster.now() + 3600 * SECOND);
    assert_eq!(cluster.events, before);
    commit(&mut cluster, &[1, 2, 3, 4, 5]);
}

#[test]
fn a_dead_leader_is_replaced_within_a_second() {
    for seed in 0..200 {
        let mut cluster = three(seed);
        let old = cluster.leader().expect("a leader");
        cluster.crash(old);
        let took = cluster.wait("a new leader", 3 * SECOND, |cluster| cluster.leader().is_some());
        assert!((400 * MILLISECOND..1500 * MILLISECOND).contains(&took), "seed {seed}: {took}");
        let rest: Vec<u64> = (1..=3).filter(|node| *node != old).collect();
        commit(&mut cluster, &rest);
        cluster.restart(old);
        commit(&mut cluster, &[1, 2, 3]);
        cluster.check();
    }
}

#[test]
fn a_leader_whose_process_has_ended_is_replaced_at_once() {
    for seed in 0..200 {
        let mut cluster = Cluster::new(3, RaftSettings { succession: true, ..RaftSettings::default() }, seed);
        cluster.grow(&[1, 2, 3]);
        commit(&mut cluster, &[1, 2, 3]);
        let old = cluster.leader().expect("a leader");
        cluster.crash(old);
        let took = cluster.wait("a new leader", SECOND, |cluster| cluster.leader().is_some());
        assert!(took < 250 * MILLISECOND, "seed {seed}: {} ms", took / MILLISECOND);
        let rest: Vec<u64> = (1..=3).filter(|node| *node != old).collect();
        commit(&mut cluster, &rest);
        cluster.restart(old);
        commit(&mut cluster, &[1, 2, 3]);
        cluster.check();
    }
}

/// Elections failed again and again when each vote took longer than the shortest timeout of an election. The
/// settings are those of a node with the default lease, which allows 200 ms for each sync.
#[test]
fn slow_disks_do_not_prevent_the_first_election() {
    let settings = RaftSettings {
        heartbeat: 280 * MILLISECOND,
        election_min: 320 * MILLISECOND,
        election_max: 470 * MILLISECOND,
        tick: 70 * MILLISECOND,
        append_timeout: 2 * SECOND,
        ..RaftSettings::default()
    };
    for (size, seed) in [3, 5].into_iter().flat_map(|size| (0..500).map(move |seed| (size, seed))) {
        let mut cluster = Cluster::new(size, settings, seed);
        let nodes: Vec<u64> = (1..=size as u64).collect();
        cluster.grow(&nodes);
        for node in &nodes {
            cluster.raft.set_disk(*node, DiskTimes::constant(200 * MILLISECOND));
        }
        commit(&mut cluster, &nodes);
        cluster.run_until(cluster.now() + SECOND + seed * MILLISECOND);
        let old = cluster.leader().expect("a leader");
        let term = cluster.raft.term(old);
        cluster.crash(old);
        let took = cluster.wait("a new leader", 30 * SECOND, |cluster| cluster.leader().is_some());
        let new = cluster.leader().expect("a leader");
        assert!(took < 1400 * MILLISECOND, "{size} nodes, seed {seed}: {} ms", took / MILLISECOND);
        assert_eq!(cluster.raft.term(new), term + 1, "{size} nodes, seed {seed}: an election failed");
    }
}

#[test]
fn a_partitioned_leader_still_considers_itself_leader() {
    let mut cluster = three(1);
    let old = cluster.leader().expect("a leader");
    for peer in (0..3).filter(|peer| *peer + 1 != old as usize) {
        cluster.path(old as usize - 1, peer, Path::cut);
        cluster.path(peer, old as usize - 1, Path::cut);
    }
    cluster.wait("another leader", 3 * SECOND, |cluster| cluster.leader() != Some(old));
    assert!(cluster.raft.is_leader(old), "nobody has told it");
    let index = cluster.change(|raft, now| raft.propose(now, old, 1)).expect("it believes so");
    cluster.run_until(cluster.now() + 20 * SECOND);
    assert!(!cluster.committed.contains(&(old, index)), "without a majority");
    let rest: Vec<u64> = (1..=3).filter(|node| *node != old).collect();
    commit(&mut cluster, &rest);
    for peer in (0..3).filter(|peer| *peer + 1 != old as usize) {
        cluster.path(old as usize - 1, peer, Path::open);
        cluster.path(peer, old as usize - 1, Path::open);
    }
    commit(&mut cluster, &[1, 2, 3]);
    assert!(cluster.lost.contains(&(old, index)), "its entry was replaced");
    assert!(!cluster.raft.is_leader(old));
    cluster.check();
}

#[test]
fn a_follower_without_a_link_to_the_leader_disturbs_no_other_node() {
    let mut cluster = three(1);
    let leader = cluster.leader().expect("a leader");
    let follower = (1..=3).find(|node| *node != leader).expect("two others") as usize - 1;
    cluster.path(leader as usize - 1, follower, Path::cut);
    cluster.path(follower, leader as usize - 1, Path::cut);
    let term = cluster.raft.term(leader);
    cluster.run_until(cluster.now() + 60 * SECOND);
    assert_eq!((cluster.leader(), cluster.raft.term(leader)), (Some(leader), term), "pre-votes are refused");
}

#[test]
fn a_paused_leader_steps_down_when_it_resumes() {
    let mut cluster = three(3);
    let old = cluster.leader().expect("a leader");
    cluster.set_paused(old, true);
    cluster.wait("another leader", 3 * SECOND, |cluster| cluster.leader() != Some(old));
    cluster.run_until(cluster.now() + 5 * SECOND);
    cluster.set_paused(old, false);
    assert!(cluster.raft.is_leader(old));
    cluster.wait("the old one to follow", 3 * SECOND, |cluster| !cluster.raft.is_leader(old));
    commit(&mut cluster, &[1, 2, 3]);
    cluster.check();
}

#[test]
fn leadership_is_handed_over_immediately() {
    let mut cluster = five();
    let old = cluster.leader().expect("a leader");
    let successor = (1..=5).find(|node| *node != old).expect("others");
    assert!(cluster.change(|raft, now| raft.transfer(now, old, successor)));
    assert_eq!(
        cluster.change(|raft, now| raft.propose(now, old, 1)),
        Err(Refused::NotLeader(Some(successor))),
        "it takes nothing more"
    );
    let took = cluster.wait("the successor to lead", SECOND, |cluster| cluster.raft.is_leader(successor));
    assert!(took <= 20 * MILLISECOND, "{took}");
    commit(&mut cluster, &[1, 2, 3, 4, 5]);
}

#[test]
fn a_hand_over_to_a_crashed_node_causes_an_election() {
    let mut cluster = three(5);
    let old = cluster.leader().expect("a leader");
    let successor = (1..=3).find(|node| *node != old).expect("others");
    cluster.crash(successor);
    cluster.change(|raft, now| raft.transfer(now, old, successor));
    cluster.wait("a leader that takes proposals", 3 * SECOND, |cluster| {
        let leader = cluster.leader().expect("there is one always");
        cluster.change(|raft, now| raft.propose(now, leader, 1)).is_ok()
    });
}

/// If the leader dies between the two steps, the configuration stays joint until the next change.
#[test]
fn a_change_without_its_leader_stays_joint() {
    let mut cluster = five();
    let old = cluster.leader().expect("a leader");
    let voters: Vec<u64> = (1..=5).filter(|node| *node != old).take(3).collect();
    cluster.raft.set_apply_lag(old, (300 * MILLISECOND, 300 * MILLISECOND));
    cluster.change(|raft, now| raft.change_voters(now, old, &voters, true)).expect("nothing is under way");
    cluster.run_until(cluster.now() + 100 * MILLISECOND);
    cluster.crash(old);
    cluster.wait("a new leader", 3 * SECOND, |cluster| cluster.leader().is_some());
    cluster.run_until(cluster.now() + 60 * SECOND);
    let new = cluster.leader().expect("a leader");
    assert!(cluster.raft.config(new).expect("it has one").is_joint());
    cluster.change(|raft, now| raft.change_voters(now, new, &voters, true)).expect("it may be finished");
    cluster.run_until(cluster.now() + SECOND);
    assert_eq!(cluster.raft.config(new).expect("it has one").voters, [voters]);
    cluster.check();
}

/// While the voters change from 3 to 5, a majority of the union elects nobody and commits nothing.
#[test]
fn both_majorities_of_a_joint_change_are_needed() {
    let mut cluster = Cluster::new(5, RaftSettings::default(), 1);
    cluster.grow(&[1, 2, 3]);
    for learner in [4, 5] {
        let leader = cluster.leader().expect("a leader");
        cluster.change(|raft, now| raft.add_learner(now, leader, learner)).expect("nothing else changes");
        cluster.run_until(cluster.now() + SECOND);
    }
    cluster.change(|raft, now| raft.transfer(now, 1, 2));
    cluster.wait("node 2 to lead", SECOND, |cluster| cluster.raft.is_leader(2));
    cluster.run_until(cluster.now() + SECOND);
    // All have the joint configuration, but not the final one.
    cluster.raft.set_apply_lag(2, (SECOND, SECOND));
    cluster.change(|raft, now| raft.change_voters(now, 2, &[1, 2, 3, 4, 5], true)).expect("nothing changes");
    cluster.run_until(cluster.now() + 200 * MILLISECOND);
    for (a, b) in [0, 3, 4].into_iter().flat_map(|a| [1, 2].map(|b| (a, b))) {
        cluster.path(a, b, Path::cut);
        cluster.path(b, a, Path::cut);
    }
    cluster.run_until(cluster.now() + 30 * SECOND);
    assert_eq!(cluster.leader(), Some(2), "nodes 1, 4 and 5 are three of five, but one of three");
    let index = cluster.change(|raft, now| raft.propose(now, 2, 1)).expect("it leads");
    cluster.run_until(cluster.now() + 5 * SECOND);
    assert!(!cluster.committed.contains(&(2, index)), "nodes 2 and 3 are two of three, but two of five");
    cluster.check();
}

/// With syncs above the shortest election time, every vote once came too late.
#[test]
fn a_leader_is_elected_however_slow_the_disks_are() {
    for (sync, seed) in
        [160, 500, 2000, 9000].into_iter().flat_map(|ms| (0..50).map(move |seed| (ms * MILLISECOND, seed)))
    {
        let mut cluster = three(seed);
        (1..=3).for_each(|node| cluster.raft.set_disk(node, DiskTimes::constant(sync)));
        let old = cluster.leader().expect("a leader");
        cluster.crash(old);
        // Two candidates at once need a second round.
        cluster.wait("a new leader", 2 * SECOND + 3 * sync, |cluster| cluster.leader().is_some());
    }
}

#[test]
fn a_round_trip_above_the_timeout_commits_nothing() {
    let mut cluster = three(2);
    for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        cluster.path(from, to, |path| Path { delay: 30 * MILLISECOND, ..path });
    }
    let leader = cluster.leader().expect("a leader");
    let index = cluster.change(|raft, now| raft.propose(now, leader, 1)).expect("it leads");
    cluster.run_until(cluster.now() + 10 * SECOND);
    assert!(!cluster.committed.contains(&(leader, index)));
    assert!(cluster.raft.log_len(1).min(cluster.raft.log_len(2)) > index, "the entry is there, unanswered");
}

#[test]
fn a_node_with_a_restored_disk_gets_no_entries() {
    let mut cluster = three(4);
    let leader = cluster.leader().expect("a leader");
    let victim = (1..=3).find(|node| *node != leader).expect("others");
    let old = cluster.raft.copy_disk(victim);
    (0..5).for_each(|_| commit(&mut cluster, &[1, 2, 3]));
    cluster.crash(victim);
    cluster.raft.put_back(victim, old);
    cluster.restart(victim);
    let log = cluster.raft.log_len(victim);
    cluster.run_until(cluster.now() + 10 * SECOND);
    assert_eq!(cluster.raft.log_len(victim), log, "the leader knows that it had more");
    cluster.crash(leader);
    cluster.wait("a new leader", 3 * SECOND, |cluster| cluster.leader().is_some());
    cluster.restart(leader);
    commit(&mut cluster, &[1, 2, 3]);
    cluster.check();
}

#[test]
fn a_node_after_a_long_absence_gets_a_snapshot() {
    let settings = RaftSettings { snapshot_lag: 20, ..RaftSettings::default() };
    let mut cluster = Cluster::new(3, settings, 1);
    cluster.grow(&[1, 2, 3]);
    let away = (1..=3).find(|node| Some(*node) != cluster.leader()).expect("others");
    cluster.crash(away);
    let rest: Vec<u64> = (1..=3).filter(|node| *node != away).collect();
    (0..40).for_each(|_| commit(&mut cluster, &rest));
    assert_eq!(cluster.snapshots.len(), 0);
    cluster.restart(away);
    commit(&mut cluster, &[1, 2, 3]);
    assert_eq!(cluster.snapshots.len(), 1);
}

/// With Raft's original rule two candidates split the votes. With openraft's, the higher id wins in the same
/// term. Pre-votes prevent such candidates, so they are off here.
#[test]
fn terms_have_one_leader_only_with_that_option() {
    let has_two = |term_rule| {
        (0..300).any(|seed| {
            let settings = RaftSettings { term_rule, pre_vote: false, ..RaftSettings::default() };
            let mut cluster = Cluster::new(5, settings, seed);
            cluster.grow(&[1, 2, 3, 4, 5]);
            // Far enough apart that candidates overlap.
            for (from, to) in (0..25).map(|pair| (pair / 5, pair % 5)).filter(|(from, to)| from != to) {
                cluster.path(from, to, |path| Path { delay: 30 * MILLISECOND, ..path });
            }
            // Separated: the rejected candidate would give up.
            cluster.path(3, 4, Path::cut);
            cluster.path(4, 3, Path::cut);
            let old = cluster.leader().expect("a leader");
            cluster.crash(old);
            let mut leaders = std::collections::BTreeMap::<u64, std::collections::BTreeSet<u64>>::new();
            for _ in 0..2000 {
                cluster.run_until(cluster.now() + MILLISECOND);
                for node in (1..=5).filter(|node| cluster.raft.is_leader(*node)) {
                    leaders.entry(cluster.raft.term(node)).or_default().insert(node);
                }
            }
            cluster.check();
            leaders.values().any(|leaders| leaders.len() > 1)
        })
    };
    assert!(has_two(TermRule::ManyLeaders));
    assert!(!has_two(TermRule::OneLeader));
}
