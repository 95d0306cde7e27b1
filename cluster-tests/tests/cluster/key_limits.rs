//! The limits for the memory of keys, which all nodes share.

use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Canary, Cluster, ClusterSettings, Wire};

/// Sends a hundred requests at a time, with a number in place of `#`, and a value of 1,000 bytes. Returns the last replies.
fn write(wire: &mut Wire, request: &str, hundreds: Range<u32>) -> String {
    let (value, mut replies) = ("x".repeat(1000), String::new());
    for hundred in hundreds {
        for number in 100 * hundred..100 * (hundred + 1) {
            wire.send(format!("{} {value}\r\n", request.replace('#', &number.to_string())).as_bytes());
        }
        replies = wire.hear(100);
    }
    replies
}

/// Sessions vanished while every node reported `maxmemory 0` and `noeviction`, and CONFIG SET changed nothing.
#[test]
fn a_limit_holds_on_all_nodes_and_evictions_are_logged() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut wire = Wire::connect(cluster.nodes[0].client);
    assert_eq!(
        wire.say("config get maxmemory maxmemory-policy"),
        "maxmemory 33554432 maxmemory-policy allkeys-lrm"
    );
    for unsupported in ["maxmemory 0", "maxmemory 2gb", "maxmemory-policy volatile-ttl"] {
        assert!(wire.say(&format!("config set {unsupported}")).starts_with("ERR CONFIG SET failed"));
    }
    write(&mut wire, "set s#", 0..20);
    assert_eq!(wire.say("exists s0;config set maxmemory 1mb;exists s0 s1999"), "1;OK;1");
    let left = wire.say("dbsize");
    cluster.wait("a warning", || cluster.nodes[1].log().contains("evicted keys").then_some(()));
    cluster.nodes[2].kill();
    cluster.nodes[2].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    for mut wire in cluster.client_addrs().into_iter().map(Wire::connect) {
        assert_eq!(wire.say("dbsize"), left);
        assert!(wire.say("info memory").contains("maxmemory:1048576"));
    }
}

#[test]
fn full_strings_can_be_refused_instead() {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    cluster.nodes[1].add_flag("--strings-bytes-max", "1MiB");
    cluster.nodes[1].add_flag("--strings-when-full", "refuse");
    cluster.start();
    let mut wire = Wire::connect(cluster.nodes[1].client);
    assert!(wire.say("config set maxmemory 2mb").ends_with("change --strings-bytes-max instead"));
    assert!(write(&mut wire, "set s#", 0..12).starts_with("OOM"));
    let mut wire = Wire::connect(cluster.nodes[0].client);
    assert!(
        wire.say("multi;del s0;set a b;exec").contains("EXECABORT Transaction discarded because of: OOM")
    );
    assert!(wire.say("eval redis.call('set','a','b') 0").contains("OOM"));
    assert!(wire.say("multi;del s0;set a b;publish a b;exec").contains("EXECABORT"));
    let replace = "eval return{redis.call('persist','s2'),redis.call('set','a','b')} 0;rename a longer";
    assert_eq!(wire.say(replace), "0 OK;OK", "a script does not stop after its first change");
    assert_eq!(wire.say("xadd events 1 f v;publish a b;del s0 s1;set a b"), "1-0;0;2;OK");
}

#[test]
fn ten_times_the_default_memory_stalls_nothing() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (away, node) = ((leader + 1) % 3, &cluster.nodes[leader]);
    let (mut wire, (addr, pid)) = (Wire::connect(node.client), (node.client, node.pid().expect("it runs")));
    assert_eq!(wire.say("config set maxmemory 320mb maxmemory-streams 320mb"), "OK");
    cluster.nodes[away].terminate();
    let (canary, is_over) = (Canary::at(addr, pid, "canary"), &AtomicBool::new(false));
    write(&mut wire, "xadd events * f", 0..3400);
    write(&mut wire, "set s#", 0..3000);
    let slowest = thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let hundreds = (3000..6000).take_while(|_| !is_over.load(Ordering::Relaxed));
            let timed = hundreds.map(|hundred| {
                thread::sleep(Duration::from_millis(40));
                let start = Instant::now();
                write(&mut wire, "set s#", hundred..hundred + 1);
                start.elapsed()
            });
            timed.max()
        });
        for how in ["with a snapshot of the leader", "from its own disk"] {
            let start = Instant::now();
            cluster.nodes[away].kill();
            cluster.nodes[away].start();
            cluster.wait_until_serving(&[0, 1, 2]);
            eprintln!("a node serves {how} after {:?}", start.elapsed());
        }
        is_over.store(true, Ordering::Relaxed);
        writing.join().expect("the writer ends")
    });
    let (seen, sizes) = (canary.end(), "dbsize;xlen events;config get maxmemory");
    eprintln!("{}; {seen:?}; the slowest hundred changes took {slowest:?}", wire.say(sizes));
    assert!(seen.longest < Duration::from_millis(500), "{seen:?}");
    for node in &cluster.nodes {
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid().expect("it runs")));
        eprintln!("{:?}", status.expect("it runs").lines().find(|line| line.starts_with("VmHWM")));
        assert_eq!(Wire::connect(node.client).say(sizes), wire.say(sizes));
        assert_eq!(node.metric("carillon_fences_total"), Some(0.0));
    }
}
