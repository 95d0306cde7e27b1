//! What an application's end users can cause through an unmodified adapter: any names and numbers of rooms
//! and namespaces, large messages, a busy event loop. None of this may close a connection of the
//! application's servers, which would repeat it after reconnecting. redis-server is the reference where it
//! behaves the same.

use std::{
    io::Read as _,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Server, Wire, command, numsub, run};
use carillon_proto::resp::Value;

/// Messages that are published while a subscriber does not read, and bytes of each.
const MESSAGES: usize = 3000;
const MESSAGE_BYTES: usize = 1000;

fn bulk(text: &str) -> Value {
    Value::Bulk(text.as_bytes().to_vec())
}

#[test]
fn names_of_a_megabyte_work() {
    for server in [Server::redis(), Server::carillon(&[])] {
        let (mut subscriber, mut publisher) = (Wire::connect(server.addr), Wire::connect(server.addr));
        for len in [20_000, 1024 * 1024 + 7] {
            let name = format!("socket.io#/#{}#", "x".repeat(len));
            let pattern = format!("{name}*");
            for (verb, name) in [("subscribe", &name), ("psubscribe", &pattern), ("ssubscribe", &name)] {
                let Value::Array(confirmed) = subscriber.ask(&[verb, name]) else {
                    panic!("{verb} is confirmed")
                };
                assert_eq!(confirmed[..2], [bulk(verb), bulk(name)]);
            }
            assert_eq!(publisher.ask(&["publish", &name, "to all"]), Value::Integer(2));
            assert_eq!(publisher.ask(&["spublish", &name, "to one"]), Value::Integer(1));
            assert_eq!(publisher.ask(&["publish", &format!("{name}more"), "by pattern"]), Value::Integer(1));
            assert_eq!(
                publisher.ask(&["pubsub", "numsub", &name]),
                Value::Array(vec![bulk(&name), Value::Integer(1)])
            );
            for payload in ["to all", "to all", "to one", "by pattern"] {
                let Value::Array(message) = subscriber.receive() else { panic!("a message is an array") };
                assert_eq!(message.last(), Some(&bulk(payload)));
            }
        }
    }
}

/// An error would crash a Socket.IO server, and after a close ioredis would send the same message again.
#[test]
fn a_message_above_the_limit_closes_only_its_subscribers() {
    let server = Server::carillon(&["--payload-bytes-max", "1MiB"]);
    let (mut subscriber, mut publisher) = (Wire::connect(server.addr), Wire::connect(server.addr));
    subscriber.ask(&["subscribe", "a"]);
    let long = "x".repeat(3 * 1024 * 1024);
    publisher.send(&command(&["publish", "a", "before"]));
    publisher.send(&command(&["publish", "a", &long]));
    publisher.send(&command(&["publish", "a", "behind"]));
    for receivers in [1, 1] {
        assert_eq!(publisher.receive(), Value::Integer(receivers));
    }
    assert!(matches!(publisher.receive(), Value::Integer(_)));
    assert_eq!(subscriber.hear(1), "message a before");
    assert_eq!(subscriber.bytes_until_end(), b"");
    drop(subscriber);
    server.wait_for_closed("message_too_long", 1.0);
    let Value::Error(text) = publisher.ask(&["echo", &long]) else { panic!("it is no message") };
    assert_eq!(text, "ERR argument of 3145728 bytes, above the limit of 1048576 (payload-bytes-max)");
    publisher.ask(&["multi"]);
    assert!(matches!(publisher.ask(&["publish", "a", &long]), Value::Error(_)));
    assert!(matches!(publisher.ask(&["exec"]), Value::Error(text) if text.starts_with("EXECABORT")));
}

#[test]
fn only_a_user_with_the_channel_can_close_its_subscribers() {
    let server = Server::carillon(&["--payload-bytes-max", "1MiB"]);
    let sidecar = Server::sidecar(&[server.addr], &["--payload-bytes-max", "1MiB"]);
    let long = "x".repeat(2 << 20);
    Wire::connect(server.addr).say("acl setuser app on >secret &own +publish");
    for addr in [server.addr, sidecar.addr] {
        let [mut own, mut foreign, mut publisher] = [addr; 3].map(Wire::connect);
        assert_eq!(
            [own.say("subscribe own"), foreign.say("subscribe foreign")],
            ["subscribe own 1", "subscribe foreign 1"]
        );
        publisher.say("auth app secret");
        assert!(
            matches!(publisher.ask(&["publish", "foreign", &long]), Value::Error(text) if text.starts_with("NOPERM"))
        );
        assert_eq!(publisher.ask(&["publish", "own", &long]), Value::Integer(1));
        assert_eq!((own.bytes_until_end(), foreign.say("ping")), (Vec::new(), "pong ".to_owned()));
    }
}

/// Closing the connection would affect every subscriber at the same time.
#[test]
fn a_message_above_the_outbox_limit_is_delivered() {
    let server = Server::carillon(&["--outbox-bytes-max", "1MiB"]);
    let (mut subscriber, mut publisher) = (Wire::connect(server.addr), Wire::connect(server.addr));
    subscriber.ask(&["subscribe", "a"]);
    let payload = "x".repeat(15 * 1024 * 1024);
    assert_eq!(publisher.ask(&["publish", "a", &payload]), Value::Integer(1));
    assert_eq!(publisher.ask(&["publish", "a", "behind"]), Value::Integer(1));
    for payload in [&payload[..], "behind"] {
        let Value::Array(message) = subscriber.receive() else { panic!("a message is an array") };
        assert!(message[2] == bulk(payload), "{} bytes were sent", payload.len());
    }
}

/// Bytes that a subscriber receives after it has not read for `time`.
fn received_after_standing_still(server: &Server, time: Duration) -> usize {
    let mut subscriber = Wire::connect(server.addr);
    subscriber.ask(&["subscribe", "a"]);
    let mut publisher = Wire::connect(server.addr);
    let (start, payload) = (Instant::now(), "x".repeat(MESSAGE_BYTES));
    for number in 1..=MESSAGES {
        publisher.ask(&["publish", "a", &payload]);
        let due = start + time.mul_f64(number as f64 / MESSAGES as f64);
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    publisher.ask(&["publish", "a", "last"]);
    let (mut received, mut chunk) = (Vec::new(), vec![0; 65536]);
    while !received.ends_with(b"$4\r\nlast\r\n") {
        match subscriber.socket.read(&mut chunk) {
            Ok(count @ 1..) => received.extend_from_slice(&chunk[..count]),
            Ok(0) | Err(_) => break,
        }
    }
    received.len()
}

/// A Socket.IO server whose event loop is busy: its host still acknowledges, and answers each probe of the
/// closed window.
#[test]
fn a_subscriber_that_stops_reading_for_a_while_loses_nothing() {
    let time = Duration::from_secs(15);
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let received = std::thread::scope(|scope| {
        let both = [&redis, &carillon]
            .map(|server| scope.spawn(move || received_after_standing_still(server, time)));
        both.map(|one| one.join().expect("publishes and reads"))
    });
    assert!(received[0] > MESSAGES * MESSAGE_BYTES, "Redis delivers everything: {received:?}");
    assert_eq!(received[1], received[0]);
}

/// A node with several threads once forwarded messages to another thread faster than that one wrote them, and disconnected every subscriber
/// there.
#[test]
fn busy_publishers_do_not_disconnect_subscribers_on_other_threads() {
    let server = Server::carillon(&["--shards", "2"]);
    let addr = server.addr.to_string();
    let load = "--publishers 25 --subscribers 25 --pipeline 500 --size 8KiB --seconds 3 --warmup 0";
    let ended =
        run(&[&["bench", "--server", &addr], &load.split(' ').collect::<Vec<_>>()[..]].concat(), &[], b"");
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

/// The kernel probes a closed window at growing intervals, so a dead host may be noticed after twice the
/// time.
#[test]
fn a_dead_host_with_a_closed_tcp_window_is_noticed() {
    let server = Server::carillon(&["--tcp-user-timeout-ms", "2000"]);
    let mut subscriber = Wire::connect(server.addr);
    subscriber.ask(&["subscribe", "a"]);
    let mut publisher = Wire::connect(server.addr);
    let payload = "x".repeat(MESSAGE_BYTES);
    (0..MESSAGES).for_each(|_| drop(publisher.ask(&["publish", "a", &payload])));
    // Longer than the setting.
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(numsub(server.addr, "a"), Some(1));
    if !subscriber.die() {
        return;
    }
    let start = Instant::now();
    while numsub(server.addr, "a") == Some(1) {
        assert!(start.elapsed() < Duration::from_secs(15), "still counted after {:?}", start.elapsed());
        std::thread::sleep(Duration::from_millis(50));
    }
}
