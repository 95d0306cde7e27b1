//! The limits for the memory of keys, which all nodes share.

use std::{
    net::SocketAddr,
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Canary, Cluster, ClusterSettings, Server, Wire, run};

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

/// Waits until `carillon status` says this, and that the node is not healthy.
pub(crate) fn wait_for_trouble(cluster: &Cluster, node: usize, words: &str) {
    cluster.wait(words, || {
        let status = run(&["status", "--admin-addr", &cluster.nodes[node].admin.to_string()], &[], b"");
        (status.output.contains("Not healthy") && status.output.contains(words)).then_some(())
    });
}

/// Stores more sessions, short keys and streams than the defaults of 0.4.0 kept, while it holds a lock.
fn store_much(addr: SocketAddr) {
    let (mut wire, session) = (Wire::connect(addr), "x".repeat(1024));
    assert_eq!(wire.say("set lock first nx px 600000"), "OK");
    // The first is the command of connect-redis.
    for (request, thousands) in
        [("set sess:# V ex 86400", 40), ("set k# 1 px 600000", 138), ("xadd s# 1 f v", 12)]
    {
        let request = request.replace('V', &session) + "\r\n";
        for thousand in 0..thousands {
            let requests = (1000 * thousand..1000 * (thousand + 1))
                .map(|number| request.replace('#', &number.to_string()));
            wire.send(requests.collect::<String>().as_bytes());
            assert!(wire.hear(1000).split(';').all(|reply| reply == "OK" || reply == "1-0"));
        }
    }
}

fn assert_has_much(addr: SocketAddr) {
    let facts = Wire::connect(addr)
        .say("dbsize;strlen sess:0;xlen s0;set lock second nx;config get maxmemory-policy");
    assert_eq!(facts, "190001;1024;1;null;maxmemory-policy noeviction");
}

#[test]
fn sessions_locks_and_streams_stay_as_at_a_redis() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    // A new cluster must not wait for an absent member before it stops evicting.
    assert_eq!(cluster.nodes[2].terminate(), Some(0));
    for server in [Server::redis(), Server::sidecar(&cluster.client_addrs(), &[])] {
        store_much(server.addr);
        assert_has_much(server.addr);
    }
    (0..2).for_each(|node| cluster.nodes[node].kill());
    cluster.start();
    cluster.client_addrs().into_iter().for_each(assert_has_much);
}

#[test]
fn a_full_store_refuses_and_a_lower_limit_removes_nothing() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut wire = Wire::connect(cluster.nodes[0].client);
    write(&mut wire, "set s#", 0..20);
    write(&mut wire, "xadd events * f", 0..20);
    cluster.nodes[1].kill();
    cluster.nodes[1].add_flag("--strings-bytes-max", "1MiB");
    cluster.nodes[1].add_flag("--streams-bytes-max", "1MiB");
    cluster.nodes[1].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    let mut own = Wire::connect(cluster.nodes[1].client);
    assert!(own.say("config set maxmemory 2mb").ends_with("change --strings-bytes-max instead"));
    assert!(own.say("set a b").starts_with("OOM"));
    wait_for_trouble(&cluster, 2, "% of their limit of 1 MiB");

    let mut subscriber = Wire::connect(cluster.nodes[2].client);
    subscriber.say("subscribe news");
    assert!(wire.say("xadd events * f v").starts_with("OOM"));
    assert!(
        wire.say("eval return{redis.call('del','s0'),redis.call('setrange','a',9000,'b')} 0")
            .starts_with("OOM")
    );
    let refused = wire.say("multi;publish news never;del s0;setrange a 9000 b;exec");
    assert!(refused.contains("EXECABORT Transaction discarded because of: OOM"), "{refused}");
    assert_eq!(wire.say("dbsize;xlen events;publish news always;set s0 shorter;del s1"), "2001;2000;1;OK;1");
    assert_eq!(subscriber.hear(1), "message news always");
    wait_for_trouble(&cluster, 2, "were refused");
    let metric = |name: &str| cluster.nodes[2].metric(name);
    cluster.wait("each refusal is counted", || {
        (metric("carillon_key_changes_refused_total") == Some(4.0)).then_some(())
    });
    assert_eq!(metric("carillon_key_limit_bytes{what=\"strings\"}"), Some(1_048_576.0));
}

#[test]
fn a_policy_holds_on_all_nodes_and_evictions_are_a_trouble() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut wire = Wire::connect(cluster.nodes[0].client);
    for unsupported in ["maxmemory 1kb", "maxmemory 2gb", "maxmemory-policy volatile-ttl"] {
        assert!(wire.say(&format!("config set {unsupported}")).starts_with("ERR CONFIG SET failed"));
    }
    write(&mut wire, "set s#", 0..20);
    assert_eq!(
        wire.say("exists s0;config set maxmemory 1mb maxmemory-policy allkeys-lrm;exists s0 s1999"),
        "1;OK;1"
    );
    let left = wire.say("dbsize");
    wait_for_trouble(&cluster, 1, "limit for strings has removed data");
    cluster.nodes[2].kill();
    cluster.nodes[2].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    for mut wire in cluster.client_addrs().into_iter().map(Wire::connect) {
        assert_eq!(wire.say("dbsize"), left);
        assert!(wire.say("info memory").contains("maxmemory:1048576"));
    }
    let again = cluster.nodes[2].metric("carillon_keys_evicted_total{what=\"strings\"}");
    assert_eq!(again, Some(0.0), "the replay of its log raises no alert");
    assert_eq!(wire.say("config set maxmemory 0"), "OK");
    write(&mut wire, "set more#", 0..20);
    assert_eq!(wire.say("exists more0 s1999"), "2", "the default limit holds again");
}

#[test]
fn a_reader_that_loses_entries_is_closed_once() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (sidecar, mut writer) =
        (Server::sidecar(&cluster.client_addrs(), &[]), Wire::connect(cluster.nodes[0].client));
    assert_eq!(writer.say("config set maxmemory-streams 1mb;xadd s maxlen ~ 10000 1 f v"), "OK;1-0");
    let reads = [(sidecar.addr, "xread block 9000 count 1"), (cluster.nodes[1].client, "xread count 1")];
    let mut readers = reads.map(|(addr, _)| Wire::connect(addr));
    for (reader, (_, read)) in readers.iter_mut().zip(reads) {
        assert_eq!(reader.say(&format!("{read} streams s 0")), "s 1-0 f v");
    }
    assert!(!write(&mut writer, "xadd s maxlen ~ 10000 * f", 0..20).contains("OOM"));
    for (mut reader, (addr, read)) in readers.into_iter().zip(reads) {
        reader.tell(&format!("{read} streams s 1-0"));
        assert_eq!(reader.bytes_until_end(), b"");
        // ioredis repeats the request on its next connection.
        assert!(Wire::connect(addr).say(&format!("{read} streams s 1-0")).ends_with("xxx"));
    }
    wait_for_trouble(&cluster, 2, "reader was closed");
    let closed = || {
        cluster
            .nodes
            .iter()
            .filter_map(|node| node.metric("carillon_connections_closed_total{reason=\"entries_evicted\"}"))
    };
    cluster.wait("both are counted", || (closed().sum::<f64>() as u64 == 2).then_some(()));
}

#[test]
fn full_keys_of_640_mib_stall_nothing() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (away, node) = ((leader + 1) % 3, &cluster.nodes[leader]);
    let (mut wire, (addr, pid)) = (Wire::connect(node.client), (node.client, node.pid().expect("it runs")));
    assert_eq!(
        wire.say("config set maxmemory 320mb maxmemory-streams 320mb maxmemory-policy allkeys-lrm"),
        "OK"
    );
    cluster.nodes[away].terminate();
    let (canary, is_over) = (Canary::at(addr, pid, "canary"), &AtomicBool::new(false));
    write(&mut wire, "xadd events maxlen 999999 * f", 0..3400);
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
