//! Raft under random faults: its guarantees always hold, and it continues after the faults.

use crate::cluster::Cluster;
use crate::faults::{HOSTS, disturb, heal, seeds};
use carillon_simulation::{
    MILLISECOND, SECOND,
    raft::{DiskTimes, RaftSettings, TermRule},
};
use fastrand::Rng;

/// Runs a seed. Returns the hash of its trace, and the number of committed entries.
fn run(seed: u64, settings: RaftSettings, disturbances: usize) -> (u64, u64) {
    let mut cluster = Cluster::new(HOSTS, settings, seed);
    let mut rng = Rng::with_seed(seed ^ 0x5eed);
    cluster.grow(if seed.is_multiple_of(2) { &[1, 2, 3] } else { &[1, 2, 3, 4, 5] });
    let (mut dead, mut paused) = ([false; HOSTS], [false; HOSTS]);
    for step in 0..disturbances {
        disturb(&mut cluster, &mut rng, &mut dead, &mut paused);
        for _ in 0..rng.u32(..4) {
            let node = rng.u64(1..=HOSTS as u64);
            if cluster.raft.is_leader(node) && !dead[node as usize - 1] && !paused[node as usize - 1] {
                let _ = cluster.change(|raft, now| raft.propose(now, node, step as u64));
            }
            let wait = [1, 30, 300, 1500][rng.usize(..4)] * MILLISECOND;
            cluster.run_until(cluster.now() + rng.u64(..wait));
        }
        cluster.check();
    }
    heal(&mut cluster, &dead, &paused);
    cluster.wait("a proposal to be taken after all is healed", 10 * SECOND, |cluster| {
        cluster.leader().is_some_and(|leader| {
            cluster.change(|raft, now| raft.propose(now, leader, 0)).is_ok() && {
                let committed = cluster.raft.committed();
                cluster.run_until(cluster.now() + SECOND);
                cluster.raft.committed() > committed
            }
        })
    });
    // A change of the voters may just have removed that leader.
    cluster.wait("a leader that stays", 5 * SECOND, |cluster| cluster.leader().is_some());
    let leader = cluster.leader().expect("there is one");
    let everyone: Vec<u64> = cluster.raft.config(leader).expect("it leads").nodes().collect();
    cluster.wait("all to have applied what is committed", 10 * SECOND, |cluster| {
        everyone.iter().all(|node| cluster.raft.applied(*node) == cluster.raft.committed())
    });
    cluster.check();
    (cluster.trace.hash(), cluster.raft.committed())
}

#[test]
fn raft_keeps_its_guarantees_and_recovers() {
    let seeds = seeds(1500);
    let mut committed = 0;
    for seed in 0..seeds {
        let term_rule = if seed % 3 == 0 { TermRule::OneLeader } else { TermRule::ManyLeaders };
        let settings = RaftSettings { term_rule, snapshot_lag: 10, ..RaftSettings::default() };
        let ran = std::panic::catch_unwind(|| run(seed, settings, 60));
        let (_, count) = ran.unwrap_or_else(|_| panic!("seed {seed}"));
        committed += count;
    }
    assert!(committed > 20 * seeds, "only {committed}: the faults leave nothing to test");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let hash = |seed| run(seed, RaftSettings::default(), 60).0;
    for seed in 0..20 {
        assert_eq!(hash(seed), hash(seed), "seed {seed}");
    }
    assert_ne!(hash(1), hash(2));
}

/// By default, a restarted leader of openraft continues at once. If a process dies when the others have an
/// entry and its own disk does not, it then proposes another one in its place.
#[test]
fn leading_again_without_an_election_loses_entries() {
    let lost = (0..300).find(|seed| {
        let settings = RaftSettings { leader_restore: true, ..RaftSettings::default() };
        let mut cluster = Cluster::new(3, settings, *seed);
        cluster.grow(&[1, 2, 3]);
        let leader = cluster.leader().expect("a leader");
        cluster.raft.set_disk(leader, DiskTimes::constant(20 * MILLISECOND));
        cluster.change(|raft, now| raft.propose(now, leader, 1)).expect("it leads");
        cluster.run_until(cluster.now() + 10 * MILLISECOND);
        cluster.crash(leader);
        cluster.run_until(cluster.now() + 100 * MILLISECOND);
        cluster.restart(leader);
        cluster.change(|raft, now| raft.propose(now, leader, 2)).expect("it leads again");
        cluster.run_until(cluster.now() + 5 * SECOND);
        !cluster.raft.violations().is_empty()
    });
    assert!(lost.is_some());
}
