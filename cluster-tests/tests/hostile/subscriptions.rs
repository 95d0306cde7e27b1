//! Subscribers with too many subscriptions, and subscribers that do not read.

use std::time::Instant;

use carillon_cluster_tests::{Wire, command, eventually};
use carillon_proto::resp::Value;

use crate::{PATIENCE, Siege};

/// Subscriptions of each of five clients.
const SUBSCRIPTIONS: usize = 200_000;

/// Subscribes and reads all confirmations.
pub(super) fn subscribe_many(wire: &mut Wire, client: usize, count: usize) {
    const BATCH: usize = 1_000;
    for start in (0..count).step_by(BATCH) {
        let names: Vec<String> =
            (start..start + BATCH).map(|number| format!("channel:{client}:{number}")).collect();
        let mut confirmations = Vec::new();
        for (number, name) in (start + 1..).zip(&names) {
            let len = name.len();
            let confirmation = format!("*3\r\n$9\r\nsubscribe\r\n${len}\r\n{name}\r\n:{number}\r\n");
            confirmations.extend_from_slice(confirmation.as_bytes());
        }
        wire.send(&command(&[&["subscribe".to_owned()], &names[..]].concat()));
        let len = confirmations.len();
        let received = wire.read_until(|bytes| (bytes.len() >= len).then_some(len));
        assert!(received.as_deref() == Ok(&confirmations), "confirmations of {start} and those after it");
    }
}

fn is_without_channels(wire: &mut Wire) -> bool {
    wire.ask(&["pubsub", "channels", "channel:*"]) == Value::Array(vec![])
}

#[test]
fn a_million_subscriptions_are_stored_and_released() {
    let siege = Siege::begin(&[]);
    let mut wires: Vec<Wire> = (0..5).map(|_| Wire::connect(siege.server.addr)).collect();
    std::thread::scope(|scope| {
        for (client, wire) in wires.iter_mut().enumerate() {
            scope.spawn(move || subscribe_many(wire, client, SUBSCRIPTIONS));
        }
    });
    let mut asker = Wire::connect(siege.server.addr);
    let answer = asker.ask(&["publish", "channel:4:199999", "x"]);
    assert_eq!(answer, Value::Integer(1));
    drop(wires);
    siege.wait_until_alone_but(1);
    assert!(is_without_channels(&mut asker), "some channels are left");
    siege.end(420);
}

/// The node removed all subscriptions in one go, and others waited for 2.8 seconds.
#[test]
fn unsubscribing_from_everything_delays_nobody() {
    let siege = Siege::begin(&[]);
    let mut wire = Wire::connect(siege.server.addr);
    for (command, end) in [("unsubscribe", ":0\r\n"), ("reset", "+RESET\r\n")] {
        subscribe_many(&mut wire, 0, 500_000);
        wire.send(format!("{command}\r\n").as_bytes());
        let ended = wire.read_until(|bytes| bytes.ends_with(end.as_bytes()).then_some(bytes.len()));
        assert!(ended.is_ok(), "{command} has no reply");
        assert_eq!(wire.ask(&["ping"]), Value::Simple("PONG".into()));
    }
    siege.end(420);
}

/// Subscribes to patterns and waits for all confirmations.
pub(super) fn psubscribe_many(wire: &mut Wire, patterns: impl Iterator<Item = String>) {
    let patterns: Vec<String> = patterns.collect();
    for (at, some) in (0..).step_by(1000).zip(patterns.chunks(1000)) {
        // One command per pattern, as adapters do.
        some.iter().for_each(|pattern| wire.send(&command(&["psubscribe", pattern])));
        let end = format!(":{}\r\n", at + some.len());
        let confirmed = wire.read_until(|bytes| bytes.ends_with(end.as_bytes()).then_some(bytes.len()));
        assert!(confirmed.is_ok(), "patterns up to {end:?} are confirmed");
    }
}

/// The classic adapter subscribes to a pattern for each namespace, all on one connection.
#[test]
fn any_number_of_namespaces_works() {
    const NAMESPACES: usize = 100_000;
    let siege = Siege::begin(&[]);
    let (mut adapter, mut publisher) = (Wire::connect(siege.server.addr), Wire::connect(siege.server.addr));
    let start = Instant::now();
    psubscribe_many(&mut adapter, (0..NAMESPACES).map(|number| format!("socket.io#/nsp{number}#*")));
    let subscribed = start.elapsed();
    let start = Instant::now();
    for number in 0..1000 {
        let channel = format!("socket.io#/nsp{}#room#", number * 97 % NAMESPACES);
        assert_eq!(publisher.ask(&["publish", &channel, "x"]), Value::Integer(1));
    }
    eprintln!("{subscribed:?} for {NAMESPACES} patterns, {:?} for 1000 publishes", start.elapsed());
    drop(adapter);
    let none = || (publisher.ask(&["pubsub", "numpat"]) == Value::Integer(0)).then_some(());
    assert!(eventually(PATIENCE, none).is_some(), "some patterns are left");
    siege.end(160);
}

/// Patterns with the same prefix are stored together. Adding and removing one must not take longer with more
/// of them, or all other clients wait.
#[test]
fn patterns_with_a_common_prefix_are_removed_quickly() {
    let siege = Siege::begin(&[]);
    let mut wires: Vec<Wire> = (0..100).map(|_| Wire::connect(siege.server.addr)).collect();
    for (client, wire) in wires.iter_mut().enumerate() {
        psubscribe_many(wire, (0..1000).map(|number| format!("*p{client}:{number}")));
    }
    drop(wires);
    siege.wait_until_alone();
    siege.end(160);
}

/// A pattern is stored as its text. Compiled, these took a gigabyte.
#[test]
fn patterns_use_only_the_memory_of_their_text() {
    let siege = Siege::begin(&[]);
    let mut wires: Vec<Wire> = (0..5).map(|_| Wire::connect(siege.server.addr)).collect();
    for (client, wire) in wires.iter_mut().enumerate() {
        psubscribe_many(wire, (0..1000).map(|number| format!("{client}:{number}:{}", "a*".repeat(508))));
    }
    let held = siege.server.metric("carillon_clients_held_bytes");
    assert!(held > 5.0 * 1000.0 * 1016.0, "{held} bytes are counted");
    siege.end(100);
}

/// Subscriptions of a client that disconnects during its SUBSCRIBE are removed from all counts, including
/// earlier ones.
#[test]
fn a_client_that_disconnects_during_subscribe_leaves_nothing_behind() {
    let siege = Siege::begin(&[]);
    let mut asker = Wire::connect(siege.server.addr);
    for (verb, name) in [("subscribe", "channel:a"), ("ssubscribe", "channel:a"), ("psubscribe", "channel:*")]
    {
        let mut wire = Wire::connect(siege.server.addr);
        wire.ask(&[verb, "channel:before"]);
        wire.send(&command(&[verb, name, "channel:b"]));
        drop(wire);
        let clear = || {
            let nothing = Value::Array(vec![]);
            let is_clear = is_without_channels(&mut asker)
                && asker.ask(&["pubsub", "shardchannels"]) == nothing
                && asker.ask(&["pubsub", "numpat"]) == Value::Integer(0);
            is_clear.then_some(())
        };
        assert!(eventually(PATIENCE, clear).is_some(), "{verb}");
    }
    siege.end(100);
}

/// They are closed at the hard limit; subscribers that read receive everything.
#[test]
fn subscribers_that_stop_reading_are_closed_at_the_hard_limit() {
    let siege = Siege::begin(&["--outbox-bytes-max", "4194304"]);
    let deaf = siege.deaf_subscribers();
    let mut publisher = Wire::connect(siege.server.addr);
    let payload = "x".repeat(8 * 1024);
    let receivers = eventually(PATIENCE, || match publisher.ask(&["publish", "flood", &payload]) {
        Value::Integer(0) => Some(()),
        _ => None,
    });
    assert!(receivers.is_some(), "some are still subscribed");
    siege.server.wait_for_closed("outbox_hard_limit", 20.0);
    drop(deaf);
    siege.end(20 * 5 + 120);
}
