//! `--node-streams`: some keys stay at the nodes, although there is a Redis.

use carillon_cluster_tests::{Cable, Server, Wire};

use super::{beside, keys_at::start, wait_for};

#[test]
fn matching_streams_and_sessions_outlive_the_redis() {
    let [node, mut redis, _] = start();
    let sidecar = beside(&node, &redis.addr, &["--node-streams", "socket.io,events-*"]);
    assert_eq!(
        Wire::connect(sidecar.addr).say("xadd jobs 1-1 a b;xadd events-1 1-1 a b;multi;incr n;exec"),
        "1-1;1-1;OK;QUEUED;1"
    );
    assert_eq!(
        [&node, &redis].map(|server| Wire::connect(server.addr).say("exists events-1;exists jobs n")),
        ["1;0", "0;2"]
    );

    let [mut writer, mut reader] = [(); 2].map(|()| Wire::connect(sidecar.addr));
    writer.say("info;set sio:session:1 state px 60000");
    reader.tell("xread block 0 count 100 streams socket.io 0");
    redis.kill();
    assert_eq!(
        writer.say("multi;get sio:session:1;del sio:session:1;exec;xadd socket.io 1-1 a b"),
        "OK;QUEUED;QUEUED;state 1;1-1"
    );
    assert_eq!(reader.hear(1), "socket.io 1-1 a b");
    assert_eq!(
        writer.say(&format!("multi;xadd socket.io 2-1 a {};exec", "x".repeat(200_000))),
        "OK;QUEUED;2-1"
    );
}

#[test]
fn a_move_keeps_the_database_and_the_transaction_at_the_nodes() {
    let [node, redis, _] = start();
    let cable = Cable::to(node.addr);
    let sidecar = Server::sidecar(
        &[cable.addr],
        &["--keys-at", &format!("redis://{}/2", redis.addr), "--node-streams", "s"],
    );
    let (mut client, mut direct) = (Wire::connect(sidecar.addr), Wire::connect(node.addr));
    assert_eq!(
        client.say("xadd s 1-1 a b;reset;xlen s;select 3;xlen s;multi;xadd s 2-1 a b"),
        "1-1;RESET;1;OK;0;OK;QUEUED"
    );
    cable.cut();
    assert_eq!(client.say("xadd s 3-1 a b"), "QUEUED");
    cable.drop_replies();
    client.tell("exec");
    wait_for(&mut direct, "select 3;xlen s", "OK;2");
    cable.cut();
    assert_eq!(client.hear(1), "2-1 3-1");
    assert_eq!(client.say("select 20;xlen s;incr n"), "OK;ERR DB index is out of range;1");
}

#[test]
fn a_command_that_needs_both_servers_changes_nothing() {
    let [node, redis, _] = start();
    let sidecar = beside(&node, &redis.addr, &["--node-streams", "s"]);
    for requests in [
        "xread streams s other 0 0",
        "xgroup create s readers 0 mkstream",
        "hset s f v",
        "eval return(1) 1 s",
        "multi;xadd s * a b;incr n;exec",
        "multi;incr n;xadd s * a b;exec",
        "select 20;multi;xadd s * a b;select 0;incr n;exec",
        "watch n;multi;xadd s * a b;exec",
    ] {
        let replies = Wire::connect(sidecar.addr).say(requests);
        assert!(replies.contains("--node-streams"), "{requests}: {replies}");
    }
    assert_eq!([node, redis].map(|server| Wire::connect(server.addr).say("dbsize")), ["0", "0"]);
}
