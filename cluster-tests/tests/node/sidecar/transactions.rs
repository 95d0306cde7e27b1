//! A transaction runs at the Redis of `--keys-at`, and its messages go through the nodes.

use std::net::Shutdown;

use carillon_cluster_tests::{Cable, Server, Signal, Wire};

use super::{beside, expect_close, keys_at::start};

fn subscriber(server: &Server) -> Wire {
    let mut wire = Wire::connect(server.addr);
    wire.say("subscribe a");
    wire
}

/// The messages of the transactions came through the Redis, and overtook the others.
#[test]
fn messages_keep_their_order_in_and_beside_transactions() {
    let ([node, redis, sidecar], alone) = (start(), Server::redis());
    let busy = beside(&node, &redis.addr, &[]);
    for (of_subscriber, of_publisher) in [(&alone, &alone), (&busy, &sidecar)] {
        let (mut subscriber, mut publisher) = (subscriber(of_subscriber), Wire::connect(of_publisher.addr));
        let pair = |number| format!("publish a {number};multi;incr n;publish a {};exec", number + 1);
        (0..900).step_by(2).for_each(|number| drop(publisher.say(&pair(number))));
        // With two ways, a sidecar that has to wait for the processor finds messages on both.
        busy.signal(Signal::STOP);
        publisher.say(&(900..1000).step_by(2).map(pair).collect::<Vec<_>>().join(";"));
        busy.signal(Signal::CONT);
        let swapped = (0..1000).filter(|number| subscriber.hear(1) != format!("message a {number}"));
        assert_eq!(swapped.count(), 0);
    }
}

#[test]
fn a_transaction_reaches_subscribers_that_do_not_use_its_redis() {
    let ([node, _redis, sidecar], other_redis) = (start(), Server::redis());
    let others = [Server::sidecar(&[node.addr], &[]), beside(&node, &other_redis.addr, &[])];
    let mut subscribers = [&node, &sidecar, &others[0], &others[1]].map(subscriber);
    let replies = Wire::connect(sidecar.addr).say("multi;incr n;publish a x;exec");
    assert_eq!(replies, "OK;QUEUED;QUEUED;1 4");
    subscribers.iter_mut().for_each(|one| assert_eq!(one.hear(1), "message a x"));
}

#[test]
fn replies_and_messages_of_transactions_are_those_of_one_redis() {
    let ([_node, _redis, sidecar], alone) = (start(), Server::redis());
    for requests in [
        "multi;publish a 1;exec;multi;exec;multi;publish a 2;publish b 3;rpush l x y;lrange l 0 -1;spublish a 4;exec",
        "multi;incr l;get none;publish a 1;exec;multi;incr n;exec;multi;incr n;publish a 2;exec",
        "multi;publish a 1;discard;multi;incr n;exec;multi;publish a 2;reset;multi;incr n;exec",
        "multi;publish a 1;nosuch;exec;multi;publish a 2;publish a;exec;multi;publish a 3;exec",
        "watch n;incr n;multi;publish a 1;exec;multi;publish a 2;exec",
        "multi;multi;watch n;incr n;publish a 1;incr n;exec",
        "multi;publish a 1;select 3;publish a 2;incr n;exec;get n;select 0;get n",
        "client reply off;multi;publish a 1;exec;client reply on;client reply skip;publish a 2;multi;publish a 3;exec",
    ] {
        let [ours, theirs] = [&sidecar, &alone].map(|server| {
            let (mut subscriber, mut client) = (subscriber(server), Wire::connect(server.addr));
            client.tell(&format!("{requests};publish a end;quit"));
            let replies = client.bytes_until_end();
            let messages = subscriber.read_until(|bytes| bytes.ends_with(b"end\r\n").then_some(bytes.len()));
            subscriber.say("unsubscribe");
            [replies, messages.expect(requests)].map(|bytes| bytes.escape_ascii().to_string())
        });
        assert_eq!(ours, theirs, "{requests}");
    }
}

#[test]
fn an_own_message_does_not_split_the_reply_to_exec() {
    let [_node, _redis, sidecar] = start();
    let mut client = Wire::connect(sidecar.addr);
    client.say("hello 3;subscribe a");
    client.tell("multi;incr n;publish a x;incr n;exec");
    assert_eq!(client.hear(6), "OK;QUEUED;QUEUED;QUEUED;message a x;1 1 2");
}

#[test]
fn committed_messages_outlast_the_redis_the_node_and_the_client() {
    let [node, mut redis, _] = start();
    let cable = Cable::decrypting(node.addr);
    let sidecar = Server::sidecar(&[cable.addr], &["--keys-at", &redis.addr.to_string()]);
    let mut subscriber = subscriber(&node);

    let mut leaving = Wire::connect(sidecar.addr);
    leaving.tell("multi;incr n;publish a left;exec");
    leaving.socket.shutdown(Shutdown::Write).expect("is connected");
    assert_eq!(subscriber.hear(1), "message a left");

    let mut client = Wire::connect(sidecar.addr);
    client.say("multi;incr n;publish a moved");
    cable.hold_requests();
    client.tell("exec");
    cable.wait_for_requests(&["moved"]);
    redis.kill();
    cable.cut();
    assert_eq!([subscriber.hear(1), client.hear(1)], ["message a moved", "2 1"]);
    expect_close(&sidecar, &mut client, "redis_lost");
}
