//! Random faults: crashes, pauses, partitions, slow disks and networks, changes of the leader and the voters.

use carillon_simulation::{MILLISECOND, network::Path, raft::DiskTimes};
use fastrand::Rng;

use crate::cluster::Cluster;

pub(crate) const HOSTS: usize = 5;

/// The number of seeds to run: `SEEDS`, or this one.
pub(crate) fn seeds(default: u64) -> u64 {
    std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(default)
}

/// Starts or ends a random fault.
pub(crate) fn disturb(cluster: &mut Cluster, rng: &mut Rng, dead: &mut [bool], paused: &mut [bool]) {
    let (host, peer) = (rng.usize(..HOSTS), rng.usize(..HOSTS));
    let node = host as u64 + 1;
    match rng.u32(..20) {
        0 | 1 if host != peer => cluster.path(host, peer, Path::cut),
        2 => (0..HOSTS).filter(|peer| *peer != host).for_each(|peer| {
            cluster.path(host, peer, Path::cut);
            cluster.path(peer, host, Path::cut);
        }),
        3..=5 => heal_paths(cluster),
        6 | 7 if !dead[host] => {
            cluster.crash(node);
            (dead[host], paused[host]) = (true, false);
        }
        8..=10 => {
            if let Some(host) = dead.iter().position(|is_dead| *is_dead) {
                cluster.restart(host as u64 + 1);
                dead[host] = false;
            }
        }
        11 if !dead[host] && !paused[host] => {
            cluster.set_paused(node, true);
            paused[host] = true;
        }
        12..=14 if paused[host] => {
            cluster.set_paused(node, false);
            paused[host] = false;
        }
        15 => {
            let sync = [1, 10, 60, 120][rng.usize(..4)] * MILLISECOND;
            cluster.raft.set_disk(node, DiskTimes { jitter: sync, ..DiskTimes::constant(sync / 2) });
        }
        16 => cluster.raft.set_apply_lag(node, (0, [1, 100, 2000][rng.usize(..3)] * MILLISECOND)),
        17 if host != peer => {
            let delay = [0, 1, 20, 100][rng.usize(..4)] * MILLISECOND;
            let loss = if rng.bool() { 0.3 } else { 0.0 };
            cluster.path(host, peer, |path| Path { delay, jitter: delay, loss, ..path });
        }
        18 => {
            // Only to a voter, like a real node: otherwise the leader stays, and accepts no more proposals.
            if let Some(leader) = cluster.leader().filter(|leader| *leader != node)
                && cluster.raft.config(leader).is_some_and(|config| config.is_voter(node))
            {
                cluster.change(|raft, now| raft.transfer(now, leader, node));
            }
        }
        19 => change_config(cluster, rng),
        _ => {}
    }
}

fn change_config(cluster: &mut Cluster, rng: &mut Rng) {
    let Some(leader) = cluster.leader() else { return };
    let mut nodes: Vec<u64> = (1..=HOSTS as u64).collect();
    rng.shuffle(&mut nodes);
    if rng.bool() {
        let _ = cluster.change(|raft, now| raft.add_learner(now, leader, nodes[0]));
        return;
    }
    let config = cluster.raft.config(leader).cloned().unwrap_or_default();
    let mut voters: Vec<u64> = nodes.into_iter().filter(|node| config.contains(*node)).collect();
    voters.truncate(rng.usize(1..=5).min(voters.len()));
    let _ = cluster.change(|raft, now| raft.change_voters(now, leader, &voters, true));
}

fn heal_paths(cluster: &mut Cluster) {
    for (from, to) in (0..HOSTS).flat_map(|from| (0..HOSTS).map(move |to| (from, to))) {
        if !cluster.network.path(from, to).is_open {
            cluster.path(from, to, Path::open);
        }
    }
}

pub(crate) fn heal(cluster: &mut Cluster, dead: &[bool], paused: &[bool]) {
    for host in 0..HOSTS {
        let node = host as u64 + 1;
        if paused[host] {
            cluster.set_paused(node, false);
        }
        if dead[host] {
            cluster.restart(node);
        }
        cluster.raft.set_disk(node, DiskTimes::default());
        cluster.raft.set_apply_lag(node, (0, MILLISECOND));
    }
    for (from, to) in (0..HOSTS).flat_map(|from| (0..HOSTS).map(move |to| (from, to))) {
        cluster.path(from, to, |_| Path::default());
    }
}
