//! A subscriber misses no message of the Redis of `--keys-at` while it stays connected.

use carillon_cluster_tests::{Cable, Running, Server, Signal, Wire};

use super::{ROOM, beside, expect_close, keys_at::start, wait_for, wait_for_page, wait_for_redis};

/// A connection with these subscriptions.
fn subscriber(sidecar: &Server, requests: &str) -> Wire {
    let mut wire = Wire::connect(sidecar.addr);
    wire.say(requests);
    wire
}

/// The request for a script that publishes this.
fn script(channel: &str, payload: &str) -> String {
    format!("eval return(redis.call('publish',ARGV[1],ARGV[2])) 0 {channel} {payload}")
}

/// The library reconnects, and gets what a script publishes directly after the confirmation.
#[track_caller]
fn expect_recovery(sidecar: &Server, channel: &str) {
    let mut again = subscriber(sidecar, &format!("subscribe {channel}"));
    Wire::connect(sidecar.addr).say(&script(channel, "next"));
    assert_eq!(again.hear(1), format!("message {channel} next"));
}

/// The worker's sidecar sent its script before the subscriber's had subscribed again.
#[test]
fn a_subscriber_is_closed_when_the_redis_returns() {
    let [node, mut redis, sidecar] = start();
    let of_worker = beside(&node, &redis.addr, &[]);
    let before = subscriber(&sidecar, "subscribe task");
    redis.kill();
    wait_for_redis(&sidecar, false);
    let during = subscriber(&sidecar, "psubscribe *");
    let mut worker = Wire::connect(of_worker.addr);
    worker.tell(&script("task", "done"));

    sidecar.signal(Signal::STOP);
    redis.start_again();
    assert_eq!(worker.hear(1), "0");
    sidecar.signal(Signal::CONT);
    for mut wire in [before, during] {
        expect_close(&sidecar, &mut wire, "redis_lost");
    }
    expect_recovery(&sidecar, "task");
}

/// Celery reads its results, and then subscribes. The end of the outage releases its read together with the worker's transaction.
#[test]
fn a_subscriber_that_catches_up_too_early_is_closed_again() {
    let [_node, mut redis, sidecar] = start();
    redis.kill();
    wait_for_redis(&sidecar, false);
    let mut client = Wire::connect(sidecar.addr);
    client.tell("get task;subscribe task");
    redis.start_again();
    assert_eq!(client.hear(2), "null;subscribe task 1");
    expect_close(&sidecar, &mut client, "redis_lost");
}

#[test]
fn a_closed_subscriber_misses_no_message_of_the_nodes() {
    expect_no_loss_after_a_close("subscribe a");
}

/// The sidecar's own SELECT once came between the bookmark and the SUBSCRIBE.
#[test]
fn a_closed_subscriber_with_a_database_misses_no_message() {
    expect_no_loss_after_a_close("select 1;subscribe a");
}

#[test]
fn a_subscriber_may_have_a_database_that_the_nodes_lack() {
    let (node, redis) = (Server::carillon(&[]), Server::redis_with(&["--databases", "32"]));
    let sidecar = beside(&node, &redis.addr, &["--node-streams", "own"]);
    let mut client = Wire::connect(sidecar.addr);
    assert_eq!(client.say("select 20;subscribe a"), "OK;subscribe a 1");
    assert_eq!(client.say("unsubscribe a;select 1;incr own"), "unsubscribe a 0;OK;1");
}

fn expect_no_loss_after_a_close(requests: &str) {
    let [node, mut redis, sidecar] = start();
    let (mut first, mut publisher) = (subscriber(&sidecar, requests), Wire::connect(node.addr));
    redis.kill();
    wait_for_redis(&sidecar, false);
    publisher.say("publish a during");
    assert_eq!(first.hear(1), "message a during");
    redis.start_again();
    expect_close(&sidecar, &mut first, "redis_lost");
    publisher.say("publish a between");
    assert_eq!(subscriber(&sidecar, requests).hear(1), "message a between");
}

#[test]
fn adapters_stay_unless_they_have_other_names_or_messages() {
    let [node, mut redis, sidecar] = start();
    let adapters = [
        "psubscribe socket.io#/#*;subscribe socket.io-request#/chat#;ssubscribe shop#/#room#",
        "ssubscribe socket.io#/#;ssubscribe socket.io#/#0123456789abcdef#",
        "subscribe carillon#/#0123456789abcdef",
        "subscribe socketio",
        "subscribe flask-socketio",
        "subscribe _action_cable_internal;subscribe chat_1",
    ];
    let mut adapters = adapters.map(|requests| subscriber(&sidecar, &format!("{requests};subscribe io#/#")));
    let mut shared = subscriber(&sidecar, &format!("subscribe {ROOM};subscribe jobs"));
    let mut of_emitter = subscriber(&sidecar, "subscribe emitter#/#;subscribe emitter-request#/#");
    wait_for(&mut Wire::connect(redis.addr), "publish emitter#/# x", "1");
    assert_eq!(of_emitter.hear(1), "message emitter#/# x");

    redis.kill();
    redis.start_again();
    expect_close(&sidecar, &mut shared, "redis_lost");
    expect_close(&sidecar, &mut of_emitter, "redis_lost");
    wait_for(&mut Wire::connect(redis.addr), "pubsub numsub io#/#", "io#/# 6");
    for (server, text) in [(&redis, "first"), (&node, "second")] {
        Wire::connect(server.addr).say(&format!("publish io#/# {text}"));
        for adapter in &mut adapters {
            assert_eq!(adapter.hear(1), format!("message io#/# {text}"));
        }
    }
}

#[test]
fn a_subscriber_is_closed_when_only_its_link_to_the_redis_ends() {
    let [_node, redis, sidecar] = start();
    let mut client = subscriber(&sidecar, "psubscribe __key*");
    let mut direct = Wire::connect(redis.addr);
    assert_eq!(direct.say("multi;client kill type pubsub;hset missed f v;exec"), "OK;QUEUED;QUEUED;1 1");
    // A close just now would cost it the messages of the commands that sidecars have held.
    wait_for(&mut direct, "publish __key held", "1");
    assert_eq!(client.hear(1), "pmessage __key* __key held");
    expect_close(&sidecar, &mut client, "redis_lost");
}

/// A reply behind the confirmation released it after 20 ms.
#[test]
fn a_confirmation_waits_for_a_slow_redis() {
    let [node, redis, _] = start();
    let cable = Cable::to(redis.addr);
    let sidecar = beside(&node, &cable.addr, &[]);
    let mut client = subscriber(&sidecar, "subscribe a");
    cable.hold_requests();
    client.tell("subscribe task;ping");
    client.socket.set_read_timeout(Some(std::time::Duration::from_millis(300))).expect("a timeout");
    assert!(client.try_receive().is_err(), "the Redis lacks the subscription");
    client.socket.set_read_timeout(Some(carillon_cluster_tests::PATIENCE)).expect("a timeout");
    cable.release_requests();
    assert_eq!(client.hear(2), "subscribe task 2;pong ");
    Wire::connect(redis.addr).say("publish task done");
    assert_eq!(client.hear(1), "message task done");
}

#[test]
fn a_subscription_during_a_hang_is_closed_after_it() {
    let [node, redis, sidecar] = start();
    let mut earlier = subscriber(&sidecar, "subscribe a;subscribe b");
    redis.signal(Signal::STOP);
    earlier.say("unsubscribe b");
    let mut client = subscriber(&sidecar, "subscribe task");
    Wire::connect(node.addr).say("publish task plain");
    assert_eq!(client.hear(1), "message task plain");
    redis.signal(Signal::CONT);
    expect_close(&sidecar, &mut client, "redis_lost");
    Wire::connect(redis.addr).say("publish a x");
    assert_eq!(earlier.hear(1), "message a x", "a hang alone loses nothing");
}

#[test]
fn a_subscriber_is_closed_when_a_bridge_starts_or_dies() {
    let [node, redis, sidecar] = start();
    let mut client = subscriber(&sidecar, "subscribe task");
    let bridge =
        Running::start(&["bridge", "--from", &redis.addr.to_string(), "--to", &node.addr.to_string()]);
    expect_close(&sidecar, &mut client, "redis_lost");
    let mut client = subscriber(&sidecar, "subscribe task");
    drop(bridge);
    expect_close(&sidecar, &mut client, "redis_lost");
    expect_recovery(&sidecar, "task");
}

/// The subscription was confirmed, and the messages of scripts never came.
#[test]
fn a_channel_that_the_redis_denies_gets_its_error() {
    let [node, redis, sidecar] = start();
    let mut operator = Wire::connect(redis.addr);
    operator.say("acl setuser default resetchannels &open &carillon:*");
    let requests =
        "subscribe open;subscribe job;psubscribe o*;ssubscribe job;unsubscribe open;subscribe open";
    let mut clients = [&redis, &sidecar].map(|server| Wire::connect(server.addr));
    let [theirs, ours] = clients.each_mut().map(|client| client.say(requests));
    let advice = " (at the Redis of --keys-at, where scripts publish; allow it there, with +@pubsub &*)";
    assert_eq!((ours.replace(advice, ""), ours.matches(advice).count()), (theirs, 3));
    assert_eq!(Wire::connect(node.addr).say("pubsub numsub job"), "job 0");
    wait_for_page(sidecar.admin, "/status", 200, r#""kind":"redis_denied""#);

    // The connection stays, and asks again.
    let [_, mut client] = clients;
    operator.say("acl setuser default allchannels");
    assert_eq!(client.say("subscribe job"), "subscribe job 2");
    operator.say(&script("job", "granted"));
    assert_eq!(client.hear(1), "message job granted");

    // As at the Redis, the loss of the right ends the connection.
    operator.say("acl setuser default resetchannels");
    expect_close(&sidecar, &mut client, "redis_lost");
}

/// An error would end the process of an adapter, whose messages are all at the nodes.
#[test]
fn an_adapter_needs_no_right_at_the_redis() {
    let [node, redis, sidecar] = start();
    Wire::connect(redis.addr).say("acl setuser default resetchannels");
    let mut adapter = Wire::connect(sidecar.addr);
    assert_eq!(adapter.say("psubscribe io#/#*"), "psubscribe io#/#* 1");
    adapter.say(&format!("subscribe {ROOM}"));
    assert!(adapter.say("subscribe job").starts_with("NOPERM"));
    expect_close(&sidecar, &mut subscriber(&sidecar, "subscribe orders#/eu#"), "redis_lost");
    Wire::connect(node.addr).say("publish io#/# x");
    assert_eq!(adapter.hear(1), "pmessage io#/#* io#/# x");
}

/// Such subscribers were taken for adapters, and stayed connected.
#[test]
fn a_name_that_only_looks_like_an_adapters_hides_no_loss() {
    let [_node, redis, sidecar] = start();
    let names = ["orders#/eu#", "socket.io#/#", "jobs-socketio"];
    let subscribe = |server| names.map(|name| subscriber(server, &format!("subscribe {name}")));
    let (plain, ours) = (subscribe(&redis), subscribe(&sidecar));
    let scripts = names.map(|name| script(name, "missed")).join(";");
    let replies = Wire::connect(redis.addr).say(&format!("multi;client kill type pubsub;{scripts};exec"));
    assert!(replies.ends_with(" 0 0 0"), "{replies}");
    plain.into_iter().for_each(|mut wire| assert_eq!(wire.bytes_until_end(), b""));
    ours.into_iter().for_each(|mut wire| expect_close(&sidecar, &mut wire, "redis_lost"));
    names.into_iter().for_each(|name| expect_recovery(&sidecar, name));
}

#[test]
fn a_client_without_a_login_subscribes_to_nothing_at_the_redis() {
    let [node, redis, sidecar] = start();
    let mut monitor = Wire::connect(redis.addr);
    monitor.say("monitor");
    Wire::connect(node.addr).say("config set requirepass nodes");
    assert!(Wire::connect(sidecar.addr).say("subscribe first").starts_with("NOAUTH"));
    subscriber(&sidecar, "auth nodes;subscribe second");
    let mut lines = std::iter::repeat_with(|| monitor.hear(1)).take_while(|line| !line.contains("second"));
    assert_eq!(lines.find(|line| line.contains("first")), None);
}
