//! The Redis of `--keys-at` is down, loads its data, or is busy.

use carillon_cluster_tests::{Cable, PATIENCE, Server, Signal, Wire, eventually, http};

use super::{ROOM, beside, expect_close, keys_at::start, wait_for_close, wait_for_readiness, wait_for_redis};

/// A connection of this library, which has sent these requests.
fn client_of(library: &str, sidecar: &Server, requests: &str) -> Wire {
    let mut wire = Wire::connect(sidecar.addr);
    assert_eq!(wire.say(&format!("client setinfo lib-name {library}")), "OK");
    wire.tell(requests);
    wire
}

#[test]
fn commands_of_every_library_wait_for_the_redis() {
    let [node, mut redis, direct] = start();
    let proxy = Cable::to(redis.addr);
    for sidecar in [direct, beside(&node, &proxy.addr, &[])] {
        redis.kill();
        let mut first = client_of("node-redis", &sidecar, "multi;incr a;exec;publish c x");
        let mut second = client_of("redis-py", &sidecar, "select 3;incr a");
        wait_for_redis(&sidecar, false);

        redis.start_again();
        assert_eq!([first.hear(4), second.hear(2)], ["OK;QUEUED;1;0", "OK;1"]);
        assert_eq!(first.say("get a"), "1");
        redis.signal(Signal::KILL);
        expect_close(&sidecar, &mut first, "redis_lost");
    }
}

#[test]
fn a_long_pipeline_does_not_hide_that_its_client_has_left_during_an_outage() {
    let [_node, mut redis, sidecar] = start();
    redis.kill();
    let client = client_of("ioredis", &sidecar, &vec!["incr n"; 5000].join(";"));
    wait_for_redis(&sidecar, false);
    drop(client);
    wait_for_close(&sidecar, "abandoned");
    redis.start_again();
    assert_eq!(Wire::connect(sidecar.addr).say("get n"), "null");
}

/// ioredis waits while INFO reports `loading:1`. Behind a sidecar it gets `loading:0`, so the sidecar must hold its commands.
#[test]
fn commands_wait_while_the_redis_loads_its_data() {
    let (node, folder) = (Server::carillon(&[]), tempfile::tempdir().expect("a folder"));
    let flags = [
        ["--dir", folder.path().to_str().expect("UTF-8")],
        ["--enable-debug-command", "yes"],
        ["--key-load-delay", "10000"],
        ["--loading-process-events-interval-bytes", "1024"],
        ["--rdbcompression", "no"],
    ];
    let redis = Server::redis_with(flags.as_flattened());
    let sidecar = beside(&node, &redis.addr, &[]);
    let [mut loading, mut admin] = [(); 2].map(|()| Wire::connect(redis.addr));
    loading.tell("debug populate 10000 key 500;debug reload");
    eventually(PATIENCE, || admin.say("ping").find("LOADING")).expect("it loads");

    let mut client = client_of("ioredis", &sidecar, "select 0;dbsize");
    wait_for_redis(&sidecar, false);
    assert_eq!(admin.say("config set key-load-delay 0"), "OK");
    assert_eq!(client.hear(2), "OK;10000");
}

#[test]
fn an_outage_of_the_redis_outlasts_the_patience_for_nodes() {
    let [node, mut redis, _] = start();
    let sidecar = beside(&node, &redis.addr, &["--patience-s", "1"]);
    redis.kill();
    let mut client = client_of("node-redis", &sidecar, "incr n");
    let is_long = |(_, status): &(u16, String)| {
        (2..60).any(|seconds| status.contains(&format!("silent for {seconds} s")))
    };
    eventually(PATIENCE, || http::get(sidecar.admin, "/status").filter(is_long))
        .expect("the status has the outage");
    wait_for_readiness(&sidecar, 200, "ready");
    redis.start_again();
    assert_eq!(client.hear(1), "1");
}

#[test]
fn a_cache_gives_up_a_redis_that_hangs() {
    let [node, redis, _] = start();
    let sidecar = beside(&node, &redis.addr, &["--keys-wait-ms", "0"]);
    let mut client = Wire::connect(sidecar.addr);
    client.say("get k");
    redis.signal(Signal::STOP);
    client.tell("get k");
    expect_close(&sidecar, &mut client, "redis_lost");
    assert!(Wire::connect(sidecar.addr).say("get k").starts_with("LOADING"));
}

#[test]
fn a_cache_fails_at_once_and_no_part_of_a_transaction_runs() {
    let [node, mut redis, _] = start();
    let sidecar = beside(&node, &redis.addr, &["--keys-wait-ms", "0"]);
    redis.kill();
    let mut client = Wire::connect(sidecar.addr);
    let mut first_words = |requests: &str| {
        client.tell(requests);
        requests
            .split(';')
            .map(|_| client.hear(1).split(' ').take(1).collect())
            .collect::<Vec<String>>()
            .join(";")
    };
    assert_eq!(first_words("get k;select 3;publish a x;ping;multi;incr n"), "LOADING;OK;0;PONG;OK;LOADING");
    redis.start_again();
    wait_for_redis(&sidecar, true);
    assert_eq!(first_words("incr n;exec"), "LOADING;LOADING");
    assert_eq!(first_words("incr n;select 0;get n"), "1;OK;null");
}

#[test]
fn a_busy_redis_delays_no_adapter_and_no_message() {
    let [_node, redis, sidecar] = start();
    let [mut adapter, mut other, mut publisher] = [(); 3].map(|()| Wire::connect(sidecar.addr));
    other.say("subscribe a");
    redis.signal(Signal::STOP);
    other.tell("subscribe b");
    adapter.say(&format!("psubscribe io#/#*;subscribe {ROOM}"));
    adapter.say("ssubscribe io#/#room#");
    assert_eq!(publisher.say("spublish io#/#room# 1;publish a 2;publish b early"), "1;1;0");
    assert_eq!([adapter.hear(1), other.hear(1)], ["smessage io#/#room# 1", "message a 2"]);
    redis.signal(Signal::CONT);
    assert_eq!(other.hear(1), "subscribe b 2");
}

#[test]
fn info_has_the_version_and_the_policy_of_a_slow_or_dead_redis() {
    let (node, mut redis) =
        (Server::carillon(&[]), Server::redis_with(&["--maxmemory-policy", "volatile-ttl"]));
    let sidecar = beside(&node, &redis.addr, &[]);
    let fields = |server: &Server| -> Vec<String> {
        let info = Wire::connect(server.addr).say("info");
        let is_wanted =
            |line: &&str| ["redis_version:", "maxmemory_policy:"].iter().any(|name| line.starts_with(name));
        info.split("\\r\\n").filter(is_wanted).map(str::to_owned).collect()
    };
    let own = fields(&redis);
    assert_eq!(own.len(), 2);
    redis.signal(Signal::STOP);
    let mut patient = client_of("any", &sidecar, "config get maxmemory-policy");
    assert_eq!(fields(&sidecar), own);
    redis.signal(Signal::CONT);
    assert_eq!(patient.hear(1), "maxmemory-policy volatile-ttl");
    redis.kill();
    assert_eq!(fields(&sidecar), own);
}
