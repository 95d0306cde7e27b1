//! A sidecar that ends in order, and the next one at its address.

use std::{thread, time::Duration};

use carillon_cluster_tests::{Server, Signal, Wire};

use super::{guarded_node, logged_in};

/// Ends the sidecar at once, and returns what each of these clients has got until its close.
fn interrupt<const N: usize>(sidecar: &mut Server, clients: [Wire; N]) -> [String; N] {
    sidecar.signal(Signal::INT);
    let rests = clients.map(|mut wire| String::from_utf8(wire.bytes_until_end()).expect("text"));
    assert!(sidecar.stop());
    rests
}

#[test]
fn a_subscriber_continues_at_the_next_sidecar_once() {
    let node = guarded_node();
    let (mut sidecar, mut publisher) = (Server::sidecar(&[node.addr], &[]), logged_in(node.addr));
    let mut subscriber = logged_in(sidecar.addr);
    subscriber.say("subscribe a;psubscribe b*");
    publisher.say("publish a before");
    assert_eq!(subscriber.hear(1), "message a before");
    assert_eq!(interrupt(&mut sidecar, [subscriber]), [""]);
    publisher.say("publish a 1;publish b 2;acl setuser ann on >secret allchannels +@all");
    sidecar.start_again();

    // Another user may not have had the right to these messages.
    let mut stranger = Wire::connect(sidecar.addr);
    stranger.say("auth ann secret;subscribe a;psubscribe b*");

    // A library may send its login and its first names together, and the others later.
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.tell("auth default nodes;subscribe a");
    assert_eq!(subscriber.hear(1), "OK");
    thread::sleep(Duration::from_millis(100));
    subscriber.tell("psubscribe b*");
    assert_eq!(subscriber.hear(4), "subscribe a 1;psubscribe b* 2;message a 1;pmessage b* b 2");

    let mut newcomer = logged_in(sidecar.addr);
    newcomer.say("subscribe a;psubscribe b*");
    publisher.say("publish a after");
    for wire in [&mut stranger, &mut subscriber, &mut newcomer] {
        assert_eq!(wire.hear(1), "message a after");
    }
}

#[test]
fn exactly_the_commands_with_a_reply_have_run() {
    let node = Server::carillon(&[]);
    let mut sidecar = Server::sidecar(&[node.addr], &[]);
    let mut busy = Wire::connect(sidecar.addr);
    // The pipeline never runs empty.
    busy.tell(&["incr n"; 200].join(";"));
    let mut last = busy.receive();
    sidecar.signal(Signal::INT);
    while let Ok(reply) = busy.try_ask(&["incr", "n"]) {
        last = reply;
    }
    drop(busy);
    assert!(sidecar.stop());
    assert_eq!(Wire::connect(node.addr).ask(&["incrby", "n", "0"]), last);
}

#[test]
fn a_blocked_client_or_a_dead_node_does_not_keep_it_running() {
    let mut node = Server::carillon(&[]);
    let mut sidecar = Server::sidecar(&[node.addr], &[]);
    let [mut blocked, mut subscriber] = [(); 2].map(|()| Wire::connect(sidecar.addr));
    blocked.tell("ping;xread block 0 streams stream 0");
    assert_eq!(blocked.hear(1), "PONG");
    subscriber.say("subscribe a");
    node.kill();
    assert_eq!(interrupt(&mut sidecar, [blocked, subscriber]), ["", ""]);
}
