//! Volumes that keys or other files have filled. Pub/sub, streams, deletions and restarts go on.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Canary, Cluster, ClusterSettings, Server, SlowDisk, SmallDisk, Wire, run};

use crate::full_disks::disk_of;

const ALL: [usize; 3] = [0, 1, 2];
/// As the Streams adapter adds one.
const ADD_EVENT: &str = "xadd events maxlen ~ 10000 * f";

fn form(mib: u32) -> Option<Cluster> {
    form_on(|| SmallDisk::mount(mib))
}

fn form_on(disk: impl Fn() -> Option<SmallDisk>) -> Option<Cluster> {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    for node in &mut cluster.nodes {
        node.set_disk(disk()?);
    }
    cluster.start();
    Some(cluster)
}

fn canary(cluster: &Cluster, node: usize) -> Canary {
    let node = &cluster.nodes[node];
    Canary::at(node.client, node.pid().expect("it runs"), &node.name)
}

/// Sends a request with a value of 200 kB.
fn write(wire: &mut Wire, request: &str) -> String {
    let value = "x".repeat(200_000);
    let args: Vec<&str> = request.split(' ').chain([&*value]).collect();
    wire.send(format!("*{}\r\n", args.len()).as_bytes());
    for arg in args {
        wire.send(format!("${}\r\n{arg}\r\n", arg.len()).as_bytes());
    }
    wire.hear(1)
}

fn write_strings(wire: &mut Wire, count: usize) {
    (0..count).for_each(|key| assert_eq!(write(wire, &format!("set {key}")), "OK"));
}

/// Adds strings until one is refused, then 20 MB of entries. Deletions still work.
fn use_up(wire: &mut Wire) {
    let mut replies = (0..500).map(|key| write(wire, &format!("set {key}")));
    let refusal = replies.find(|reply| reply != "OK").expect("a string is refused");
    assert!(refusal.starts_with("OOM") && refusal.contains("volumes"), "{refusal}");
    let ids: Vec<String> = (0..100).map(|_| write(wire, ADD_EVENT)).collect();
    assert!(ids.iter().all(|id| id.starts_with(char::is_numeric)), "{ids:?}");
    assert!(wire.say("xrevrange events + - count 1").starts_with(&ids[99]));
    assert!(wire.say("xlen events").parse::<u32>().expect("a number") < 100);
    assert_eq!(wire.say("del events"), "1");
    write(wire, ADD_EVENT);
}

/// All nodes exited at the same moment, and none started again.
fn stay_full(cluster: Option<Cluster>, time: Duration, has_other_files: bool) {
    let Some(mut cluster) = cluster else { return };
    let mut wire = Wire::connect(cluster.nodes[0].client);
    let refusal = wire.say("config set maxmemory 100mb");
    assert!(
        refusal.contains("132 MiB of strings and streams")
            && (17..=18).any(|mib| refusal.contains(&format!("can hold {mib} MiB"))),
        "{refusal}"
    );
    assert_eq!(wire.say("config set maxmemory 31mb;set kept v"), "OK;OK");
    write_strings(&mut wire, 10);
    let until = Instant::now() + time;
    for round in (0..).take_while(|round| *round < 3 || Instant::now() < until) {
        let [restarted, one, other] = ALL.map(|node| (node + round) % 3);
        let canaries = [one, other].map(|node| canary(&cluster, node));
        let fill = |cluster: &Cluster| {
            ALL.into_iter().filter(|_| has_other_files).for_each(|node| disk_of(cluster, node).fill());
        };
        fill(&cluster);
        let mut wire = Wire::connect(cluster.nodes[one].client);
        use_up(&mut wire);
        if round % 2 == 0 {
            cluster.nodes[restarted].kill();
        } else {
            assert_eq!(cluster.nodes[restarted].terminate(), Some(0));
        }
        use_up(&mut wire);
        fill(&cluster);
        cluster.nodes[restarted].start();
        cluster.wait_until_serving(&ALL);
        let sizes = "get kept;dbsize;xlen events";
        assert_eq!(Wire::connect(cluster.nodes[restarted].client).say(sizes), wire.say(sizes));
        assert!(canaries.into_iter().all(|canary| canary.end().messages > 0));
    }
    let node = &cluster.nodes[0];
    let status = run(&["status", "--admin-addr", &node.admin.to_string()], &[], b"").output;
    assert_eq!(status.matches("is nearly full").count(), 3, "{status}");
    assert_eq!(node.metric("carillon_volume_nearly_full"), Some(1.0));
    cluster.wait("a warning", || node.log().contains("cannot hold as many keys").then_some(()));
    assert_eq!(Wire::connect(node.client).say("get kept;flushall;set new v"), "v;OK;OK");
}

#[test]
fn keys_that_fill_all_volumes_end_no_node() {
    stay_full(form(64), Duration::ZERO, false);
}

#[test]
fn other_files_that_fill_all_volumes_end_no_node() {
    stay_full(form(64), Duration::ZERO, true);
}

#[test]
fn keys_that_fill_all_volumes_end_no_node_on_ext4() {
    stay_full(form_on(|| SmallDisk::format("ext4", 64)), Duration::ZERO, false);
}

#[test]
fn other_files_that_fill_all_volumes_end_no_node_on_ext4() {
    stay_full(form_on(|| SmallDisk::format("ext4", 64)), Duration::ZERO, true);
}

#[test]
fn keys_that_fill_all_volumes_end_no_node_on_xfs() {
    stay_full(form_on(|| SmallDisk::format("xfs", 64)), Duration::ZERO, false);
}

#[test]
fn other_files_that_fill_all_volumes_end_no_node_on_xfs() {
    stay_full(form_on(|| SmallDisk::format("xfs", 64)), Duration::ZERO, true);
}

#[test]
fn keys_that_fill_all_volumes_end_no_node_on_btrfs() {
    stay_full(form_on(|| SmallDisk::format("btrfs", 64)), Duration::ZERO, false);
}

#[test]
#[ignore = "takes ten minutes"]
fn all_volumes_stay_full_for_ten_minutes() {
    stay_full(form(64), Duration::from_secs(600), true);
}

#[test]
fn one_full_volume_does_not_restrict_the_other_nodes() {
    let Some(cluster) = form(256) else { return };
    let leader = cluster.wait_for_leader(&ALL);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let (canary, id) = (canary(&cluster, others[0]), || cluster.status(leader).expect("it runs").node);
    let before = id();
    disk_of(&cluster, leader).fill();
    write_strings(&mut Wire::connect(cluster.nodes[others[0]].client), 100);
    cluster.wait_until_serving(&others);
    assert!(cluster.nodes[leader].log().contains("the volume is full"));
    disk_of(&cluster, leader).free();
    cluster.wait_until_serving(&ALL);
    assert_eq!((Wire::connect(cluster.nodes[leader].client).say("dbsize"), id()), ("100".to_owned(), before));
    canary.end();
}

#[test]
fn a_stream_without_maxlen_keeps_its_entries_on_a_full_volume() {
    let Some(disk) = SmallDisk::mount(64) else { return };
    let server = Server::carillon(&["--data-dir", disk.data().to_str().expect("UTF-8")]);
    let mut wire = Wire::connect(server.addr);
    let mut replies = (0..500).map(|count| (count, write(&mut wire, "xadd orders * f")));
    let (count, refusal) = replies.find(|(_, reply)| reply.starts_with("OOM")).expect("an entry is refused");
    assert!(count > 50 && refusal.contains("volumes"), "{count}: {refusal}");
    assert_eq!(wire.say("xlen orders"), count.to_string());
}

/// The parts of an interrupted snapshot must not take the space of the next one.
#[test]
fn a_single_node_on_a_full_volume_survives_kills() {
    survive_kills(SmallDisk::mount(64), 8);
}

#[test]
fn a_single_node_on_a_full_volume_survives_kills_on_ext4() {
    survive_kills(SmallDisk::format("ext4", 64), 8);
}

#[test]
fn a_single_node_on_a_full_volume_survives_kills_on_xfs() {
    survive_kills(SmallDisk::format("xfs", 64), 2);
}

fn survive_kills(disk: Option<SmallDisk>, kills: usize) {
    let Some(disk) = disk else { return };
    let mut server = Server::carillon(&["--data-dir", disk.data().to_str().expect("UTF-8")]);
    let (seed, value) = (carillon_cluster_tests::seed(), "x".repeat(200_000));
    eprintln!("seed {seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    for _ in 0..kills {
        let mut wire = Wire::connect(server.addr);
        use_up(&mut wire);
        for _ in 0..random.u32(0..60) {
            wire.ask(&["xadd", "events", "maxlen", "10000", "*", "f", &value]);
        }
        let sizes = wire.say("dbsize;xlen events");
        disk.fill();
        server.kill();
        server.start_again();
        assert_eq!(Wire::connect(server.addr).say("dbsize;xlen events"), sizes);
    }
    disk.fill();
    assert_eq!(Wire::connect(server.addr).say("acl setuser ann;acl deluser ann"), "OK;1");
}

fn single_node_on_xfs() -> Option<Cluster> {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(1));
    cluster.nodes[0].set_disk(SmallDisk::format("xfs", 64)?);
    cluster.nodes[0].set_slow_disk(SlowDisk::fast());
    cluster.start();
    Some(cluster)
}

/// The node exited when it could not create that file.
#[test]
fn a_node_waits_if_another_program_takes_the_space_for_its_next_file() {
    let Some(cluster) = single_node_on_xfs() else { return };
    let (node, disk) = (&cluster.nodes[0], disk_of(&cluster, 0));
    let mut wire = Wire::connect(node.client);
    // Enough for the first file.
    write_strings(&mut wire, 42);
    let first = node.data.join("store/entries/0000000000000000");
    cluster.wait("it is written", || (fs::metadata(&first).ok()?.len() >= 8 << 20).then_some(()));
    disk.fill();
    // The node syncs between the release of space and its use.
    node.set_sync_delay(Duration::from_millis(50));
    let writer = thread::spawn(move || write_strings(&mut wire, 10));
    while !writer.is_finished() && !node.log().contains("the volume is full") {
        disk.take_free_space();
    }
    node.set_sync_delay(Duration::ZERO);
    disk.free();
    writer.join().expect("all changes are made");
    assert_eq!(Wire::connect(node.client).say("set new v;dbsize"), "OK;43");
}

/// The reserve could not name such a file, because that needed a block. Other programs then got megabytes.
#[test]
fn the_reserve_gets_a_deleted_file_even_if_its_folder_must_grow() {
    let Some(cluster) = single_node_on_xfs() else { return };
    let (node, disk) = (&cluster.nodes[0], disk_of(&cluster, 0));
    // XFS keeps the first few names without a block.
    let grows_folder =
        |path: &_| fs::write(path, "").and(fs::metadata(&node.data)).expect("a file").blocks() > 0;
    let last = (0..100).map(|number| node.data.join(format!("{number:024}"))).find(grows_folder);
    fs::remove_file(last.expect("the folder grows")).expect("it exists");
    let mut wire = Wire::connect(node.client);
    write_strings(&mut wire, 10);
    disk.fill();
    for _ in 0..200 {
        write_strings(&mut wire, 1);
        let free = disk.free_bytes();
        assert!(free < 2 << 20, "{free} bytes are free");
    }
}

/// The node joined, filled its volume, and exited at every start.
#[test]
fn a_folder_that_was_set_aside_goes_when_space_is_short() {
    let Some(mut cluster) = form(64) else { return };
    write_strings(&mut Wire::connect(cluster.nodes[0].client), 60);
    cluster.nodes[2].kill();
    fs::remove_dir_all(cluster.nodes[2].data.join("store/entries")).expect("it has entries");
    fs::write(cluster.nodes[2].data.join("store/damaged"), vec![1; 10 << 20]).expect("they have left space");
    disk_of(&cluster, 2).fill();
    cluster.nodes[2].start();
    cluster.wait_until_serving(&ALL);
    assert_eq!(Wire::connect(cluster.nodes[2].client).say("dbsize"), "60");
    cluster.wait("the folder goes", || cluster.nodes[2].log().contains("space is short").then_some(()));
}

/// btrfs has no reserve, because it needs new blocks for each write, and frees no part of a file.
#[test]
fn a_node_on_btrfs_loses_nothing_when_other_files_fill_it() {
    let Some(disk) = SmallDisk::format("btrfs", 64) else { return };
    let mut server = Server::carillon(&["--data-dir", disk.data().to_str().expect("UTF-8")]);
    let mut wire = Wire::connect(server.addr);
    write_strings(&mut wire, 10);
    disk.fill();
    let counted = (0..10_000).take_while(|_| wire.try_ask(&["incr", "n"]).is_ok()).count();
    assert!(counted < 10_000, "the volume is full");
    server.kill();
    disk.free();
    server.start_again();
    let after = Wire::connect(server.addr).say("incr n;dbsize");
    assert!([1, 2].iter().any(|more| after == format!("{};11", counted + more)), "{after} after {counted}");
}
