//! A member that answers but cannot keep up with the log: it leaves the view, costs the others nothing, and returns when it can.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Cluster, ClusterSettings, EntryLoad, PATIENCE, SlowDisk, Wire, eventually};
use carillon_proto::resp::Value;

use crate::ms;

/// The load: more than the slow member can follow.
const BYTES_PER_S: u64 = 4_000_000;

/// Limits for the other nodes, whatever the slow member does.
const DISK_MAX: u64 = 250_000_000;
const MEMORY_MAX: u64 = 200_000_000;

/// Longest time without a reply at a healthy node, with a slow follower.
const WAIT_MAX: Duration = Duration::from_millis(1500);

/// Shortest duration of the fault: `CARILLON_TEST_SECONDS`, or these seconds.
fn duration(seconds: u64) -> Duration {
    let given = std::env::var("CARILLON_TEST_SECONDS").ok().and_then(|seconds| seconds.parse().ok());
    Duration::from_secs(given.unwrap_or(seconds))
}

fn size_of(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => size_of(&entry.path()),
        Ok(metadata) => metadata.len(),
        // The node has just deleted it.
        Err(_) => 0,
    };
    entries.map(size).sum()
}

fn memory_of(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().split(' ').next()?.parse::<u64>().ok());
    kib.unwrap_or_default() * 1024
}

/// The member that becomes slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slow {
    Leader,
    Follower,
}

/// Slows a member down during the load, and then makes it fast again. While the member keeps up, `slow_down` runs again after each period of
/// these seconds.
fn slow_down(
    which: Slow,
    seconds: u64,
    mut slow_down: impl FnMut(&mut Cluster, usize),
    recover: impl FnOnce(&mut Cluster, usize),
) {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    cluster.use_slow_disks();
    cluster.start();
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let slow = if which == Slow::Leader { leader } else { (leader + 1) % 3 };
    let healthy: Vec<usize> = (0..3).filter(|node| *node != slow).collect();
    let addrs: Vec<_> = healthy.iter().map(|node| cluster.nodes[*node].client).collect();
    // The subscriber never sends anything, so only the node itself can notice that its lease has expired.
    let mut subscriber = Wire::connect(cluster.nodes[slow].client);
    subscriber.ask(&["subscribe", "news"]);
    // The bounds are about the log, so the stream must not grow with the memory of this machine.
    assert_eq!(Wire::connect(addrs[0]).say("config set maxmemory-streams 32mb"), "OK");
    let load = EntryLoad::start(&addrs, BYTES_PER_S);
    cluster.wait("the load runs", || (load.take().count > 0).then_some(()));
    slow_down(&mut cluster, slow);
    let (start, mut disk, mut memory) = (Instant::now(), 0, 0);
    let (mut left, mut periods) = (None, 1);
    while start.elapsed() < duration(seconds) || left.is_none() && start.elapsed() < PATIENCE {
        std::thread::sleep(ms(250));
        for node in &healthy {
            disk = disk.max(size_of(&cluster.nodes[*node].data));
            memory = memory.max(cluster.nodes[*node].pid().map_or(0, memory_of));
        }
        // A throttled node can also fail the check of readiness before it is fenced.
        if left.is_none() && cluster.nodes[slow].log().contains("fenced") {
            left = Some(start.elapsed());
        }
        if left.is_none() && start.elapsed() > duration(seconds) * periods {
            slow_down(&mut cluster, slow);
            periods += 1;
        }
    }
    let replies = load.take();
    eprintln!(
        "{replies:?}; a healthy node's disk had at most {} MB, its memory {} MB; the slow member left after {left:?}",
        disk / 1_000_000,
        memory / 1_000_000
    );
    recover(&mut cluster, slow);
    let healed = Instant::now();
    cluster.wait_until_serving(&[0, 1, 2]);
    eprintln!("the slow member serves again after {:?}", healed.elapsed());
    drop(load);
    assert!(disk <= DISK_MAX, "a healthy node's folder had {disk} bytes");
    assert!(memory <= MEMORY_MAX, "a healthy node's process had {memory} bytes");
    // Until a slow leader is replaced, the entries of all clients wait for it.
    let wait_max = if which == Slow::Leader { cluster.settings.eviction } else { WAIT_MAX };
    assert!(
        replies.longest_wait <= wait_max,
        "a client of a healthy node waited for {:?}",
        replies.longest_wait
    );
    assert!(left.is_some(), "the slow member stayed in the view");
    assert!(subscriber.try_receive().is_err(), "its subscriber was disconnected");
    let last = |node: usize| {
        Wire::connect(cluster.nodes[node].client).ask(&["xrevrange", "load", "+", "-", "count", "1"])
    };
    let expected = last(healthy[0]);
    assert!(matches!(&expected, Value::Array(entries) if entries.len() == 1), "{expected:?}");
    assert!(eventually(Duration::from_secs(5), || (last(slow) == expected).then_some(())).is_some());
}

fn with_8_mbit(which: Slow, seconds: u64) {
    slow_down(
        which,
        seconds,
        |cluster, slow| cluster.network.set_access(slow, 8_000_000),
        |cluster, _| cluster.network.heal(),
    );
}

fn with_syncs_of(sync: Duration, which: Slow) {
    slow_down(
        which,
        8,
        |cluster, slow| cluster.nodes[slow].set_sync_delay(sync),
        |cluster, slow| cluster.nodes[slow].set_sync_delay(Duration::ZERO),
    );
}

/// On a fast machine that can be enough for the load. The member then gets less.
fn with_3_percent_of_a_core(which: Slow) {
    let mut percents = [3, 2].into_iter();
    slow_down(
        which,
        8,
        |cluster, slow| cluster.nodes[slow].set_throttle(percents.next().or(Some(1))),
        |cluster, slow| cluster.nodes[slow].set_throttle(None),
    );
}

#[test]
fn a_follower_with_8_mbit_harms_only_itself() {
    // Long enough to exceed what the leader keeps for it.
    with_8_mbit(Slow::Follower, 40);
}

#[test]
fn a_leader_with_8_mbit_harms_only_itself() {
    with_8_mbit(Slow::Leader, 8);
}

#[test]
fn a_follower_with_syncs_of_a_second_harms_only_itself() {
    with_syncs_of(Duration::from_secs(1), Slow::Follower);
}

#[test]
fn a_leader_with_syncs_of_a_second_harms_only_itself() {
    with_syncs_of(Duration::from_secs(1), Slow::Leader);
}

#[test]
fn a_follower_with_a_hung_disk_harms_only_itself() {
    with_syncs_of(SlowDisk::HUNG, Slow::Follower);
}

#[test]
fn a_leader_with_a_hung_disk_harms_only_itself() {
    with_syncs_of(SlowDisk::HUNG, Slow::Leader);
}

#[test]
fn a_follower_with_3_percent_of_a_core_harms_only_itself() {
    with_3_percent_of_a_core(Slow::Follower);
}

#[test]
fn a_leader_with_3_percent_of_a_core_harms_only_itself() {
    with_3_percent_of_a_core(Slow::Leader);
}

/// Changes keys at full speed beside a follower with a limit on its processor time, until that is fenced or the time is over.
fn import_beside(percent: u32, time: Duration, expects_fence: bool) {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (mut writer, slower) = (Wire::connect(cluster.nodes[leader].client), (leader + 1) % 3);
    cluster.nodes[slower].set_throttle(Some(percent));
    let is_fenced = || cluster.nodes[slower].log().contains("fenced");
    let (start, mut scripts) = (Instant::now(), 0);
    while start.elapsed() < time && !is_fenced() {
        writer.ask(&["eval", "for n = 1, 5000 do redis.call('set', n, 'v') end", "0"]);
        scripts += 1;
    }
    eprintln!("{scripts} scripts in {:?}", start.elapsed());
    // While the cluster exists, so that a failure shows its logs.
    assert_eq!(is_fenced(), expects_fence, "whether the slower node was fenced");
}

#[test]
fn an_import_waits_for_a_node_with_less_processor_time() {
    import_beside(25, duration(12), false);
}

#[test]
fn an_import_does_not_wait_for_a_sick_node() {
    import_beside(3, PATIENCE, true);
}

/// A node that stored entries faster than it applied them had all of them in memory.
#[test]
fn a_long_backlog_of_entries_needs_little_memory() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (mut wire, late) = (Wire::connect(cluster.nodes[leader].client), (leader + 1) % 3);
    // With 400 MB of keys, no snapshot replaces 150 MB of entries.
    wire.say("config set maxmemory 1gb");
    (0..400).for_each(|key| assert_eq!(wire.say(&format!("setrange {key} 999999 v")), "1000000"));
    assert_eq!(Wire::connect(cluster.nodes[late].client).say("dbsize"), "400");
    let pid = cluster.nodes[late].pid().expect("it runs");
    let (before, mut peak, ballast) = (memory_of(pid), 0, "x".repeat(250_000));
    cluster.network.part(&[late]);
    let slow = "for n = 1, 20 do redis.call('setrange', 0, n, 'w') redis.call('get', 0) end return 1";
    (0..600).for_each(|_| assert_eq!(wire.ask(&["eval", slow, "0", &ballast]), Value::Integer(1)));
    cluster.wait_until_serving(&[leader, (leader + 2) % 3]);
    cluster.network.heal();
    cluster.wait("it catches up", || {
        peak = peak.max(memory_of(pid));
        cluster.nodes[late].readiness().ok()
    });
    eprintln!("from {before} to {peak} bytes");
    assert!(peak < before + 70_000_000);
}

/// Each leader took the slow changes for its own fault, and stepped aside.
#[test]
fn equally_busy_hosts_keep_their_leader() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let load = EntryLoad::start(&cluster.client_addrs(), BYTES_PER_S / 4);
    for node in &mut cluster.nodes {
        node.set_throttle(Some(10));
        // The nodes never run at the same time.
        std::thread::sleep(ms(33));
    }
    std::thread::sleep(duration(15));
    assert!(load.take().count > 0);
    assert!(cluster.nodes.iter().all(|node| !node.log().contains("should not lead")));
}

/// The node continued without the task, and said that it was ready.
#[test]
fn a_panic_in_any_task_ends_only_that_node() {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    let folder = cluster.folder().to_owned();
    cluster.nodes.iter_mut().for_each(|node| node.allow_panics(&folder));
    cluster.start();
    let _load = EntryLoad::start(&cluster.client_addrs(), BYTES_PER_S / 10);
    for node in (0..3).cycle().take(12) {
        assert_ne!(cluster.nodes[node].panic(), Some(0));
        let reply = Wire::connect(cluster.nodes[(node + 1) % 3].client).ask(&["set", "key", "value"]);
        assert_eq!(reply, Value::Simple("OK".to_owned()));
        cluster.nodes[node].start();
        cluster.wait_until_serving(&[0, 1, 2]);
    }
}
