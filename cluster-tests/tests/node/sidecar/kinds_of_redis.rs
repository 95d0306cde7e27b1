//! Servers of `--keys-at` that lack commands, or name other servers.

use std::{thread::sleep, time::Duration};

use carillon_cluster_tests::{Cable, Server, Wire, free_addr};

use super::{ROOM, beside, wait_for_readiness};

#[test]
fn hello_gets_the_error_of_a_redis_that_lacks_it() {
    let (node, redis) = (Server::carillon(&[]), Server::redis_with(&["--rename-command", "HELLO", ""]));
    // The client does not wait for the first check.
    let sidecar = Server::sidecar(&[node.addr], &["--keys-at", &redis.addr.to_string()]);
    let [ours, theirs] = [&sidecar, &redis].map(|server| Wire::connect(server.addr).say("HELLO 3;hgetall h"));
    assert_eq!(ours, theirs);
    assert!(Wire::connect(sidecar.addr).say("client setname shop;client list").contains("name=shop"));
}

#[test]
fn a_permanent_refusal_of_subscriptions_is_not_retried() {
    let (node, redis) = (Server::carillon(&[]), Server::redis());
    let without = Server::redis_with(
        ["SUBSCRIBE", "PSUBSCRIBE", "PUBSUB"].map(|name| ["--rename-command", name, ""]).as_flattened(),
    );
    let locked = Server::redis_with(&["--requirepass", "unknown"]);
    for (server, reply, channel) in [
        (Server::twemproxy(redis.addr), "1", "a"),
        (without, "1", "a"),
        (locked, "NOAUTH Authentication required.", ROOM),
    ] {
        let counter = Cable::to(server.addr);
        let sidecar = beside(&node, &counter.addr, &[]);
        let [mut subscriber, mut client] = [(); 2].map(|()| Wire::connect(sidecar.addr));
        assert_eq!(client.say("incr n"), reply);
        let before = counter.accepted();
        subscriber.say(&format!("subscribe {channel}"));
        // Retries would make nine attempts in this time.
        sleep(Duration::from_secs(1));
        assert!(counter.accepted() - before <= 2, "{} attempts and checks", counter.accepted() - before);
        client.say(&format!("publish {channel} x"));
        assert_eq!(subscriber.hear(1), format!("message {channel} x"));
    }
}

/// Without a password of its own, the sidecar learns only from its first client that this is a Cluster.
#[test]
fn no_reply_sends_a_client_past_the_sidecar() {
    let node = Server::carillon(&["--cluster-facade"]);
    let buses = [free_addr(), free_addr()].map(|addr| addr.port().to_string());
    let [asked, owner] = buses.each_ref().map(|bus| {
        Server::redis_with(&["--cluster-enabled", "yes", "--cluster-port", bus, "--requirepass", "pw"])
    });
    Wire::connect(owner.addr).say(&format!(
        "auth pw;cluster addslotsrange 0 16383;cluster meet 127.0.0.1 {} {}",
        asked.addr.port(),
        buses[0]
    ));
    super::wait_for(
        &mut Wire::connect(asked.addr),
        "auth pw;get k",
        &format!("OK;MOVED 7629 {}", owner.addr),
    );

    let sidecar = beside(&node, &asked.addr, &[]);
    let mut client = Wire::connect(sidecar.addr);
    client.say("auth pw");
    for request in [
        "get k",
        "cluster slots",
        "cluster shards",
        "cluster nodes",
        "sentinel masters",
        "client capa redirect",
    ] {
        let reply = client.say(request);
        let is_error = reply.starts_with("ERR") || reply.starts_with("LOADING");
        assert!(is_error && !reply.contains(&owner.addr.to_string()), "{request}: {reply}");
    }
    wait_for_readiness(&sidecar, 503, "is a Redis Cluster");
}
