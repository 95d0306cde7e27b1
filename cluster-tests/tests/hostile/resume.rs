//! Misuse of the resume protocol.

use std::io::Write as _;

use carillon_cluster_tests::{Wire, command};
use carillon_proto::resp::Value;

use crate::{MIB, Siege};

/// A connection that gets numbers, and the node's origin.
fn connect(siege: &Siege) -> (Wire, String) {
    let mut wire = Wire::connect(siege.server.addr);
    wire.ask(&["hello", "3"]);
    wire.send(&command(&["carillon", "subscribe", "channels", "1", "none"]));
    let Value::Push(position) = wire.receive() else { panic!("a position comes first") };
    let Value::Array(origins) = &position[2] else { panic!("{position:?} has no origins") };
    let Value::Bulk(origin) = &origins[0] else { panic!("{origins:?} has no origin") };
    let origin = String::from_utf8(origin.clone()).expect("an origin is text");
    while wire.receive() != Value::Simple("OK".into()) {}
    (wire, origin)
}

/// Publishes tiny messages.
fn publish(siege: &Siege, count: usize) {
    let mut wire = Wire::connect(siege.server.addr);
    let (requests, answers) = (command(&["publish", "a", ""]).repeat(count), count * b":0\r\n".len());
    let mut sender = wire.socket.try_clone().expect("a socket can be cloned");
    std::thread::scope(|scope| {
        scope.spawn(move || sender.write_all(&requests).expect("the node reads"));
        let answered = wire.read_until(|bytes| (bytes.len() >= answers).then_some(answers));
        assert!(answered.is_ok(), "every publish has a reply");
    });
}

/// Each message costs more than its bytes, and a history that grows must not copy itself. Records for traces need another 4 MiB.
#[test]
fn tiny_messages_for_resuming_clients_stay_within_their_limit() {
    let siege = Siege::begin(&["--recent-bytes-max", "16MiB", "--recent-ms", "600000"]);
    let _numbered = connect(&siege);
    let before = siege.server.resident_bytes_peak() / MIB;
    publish(&siege, 2_000_000);
    siege.end(before + 40);
}

/// Each step of a replay compared a thousand messages with all patterns of the client, and others waited for 13 seconds.
#[test]
fn a_replay_for_thousands_of_patterns_delays_nobody() {
    let siege = Siege::begin(&[]);
    let (_numbered, origin) = connect(&siege);
    publish(&siege, 5_000);
    let mut wire = Wire::connect(siege.server.addr);
    wire.ask(&["hello", "3"]);
    let patterns: Vec<String> = (0..4_000).map(|number| format!("*{number}")).collect();
    for _ in 0..5 {
        let mut request = vec!["carillon", "subscribe", "more", "patterns", "4000"];
        request.extend(patterns.iter().map(String::as_str));
        assert_eq!(wire.ask(&request), Value::Simple("OK".into()));
    }
    wire.send(&command(&["carillon", "subscribe", "position", "1", "1", &origin, "0", "channels", "1", "x"]));
    while wire.receive() != Value::Simple("OK".into()) {}
    siege.end(150);
}

/// The node looked at each position every 10 ms.
#[test]
fn hundreds_of_invented_views_delay_nobody() {
    let siege = Siege::begin(&[]);
    let (_numbered, origin) = connect(&siege);
    let mut request: Vec<String> =
        ["carillon", "subscribe", "position", "9000000000000000000", "1000", &origin, "0"]
            .map(str::to_owned)
            .into();
    for number in 1..1000 {
        request.extend([format!("{number}-00000000000000aa"), "5".to_owned()]);
    }
    request.extend(["channels", "1", "x"].map(str::to_owned));
    let mut wires: Vec<Wire> = (0..500).map(|_| Wire::connect(siege.server.addr)).collect();
    for wire in &mut wires {
        wire.ask(&["hello", "3"]);
        wire.send(&command(&request));
    }
    for wire in &mut wires {
        assert!(matches!(wire.receive(), Value::Error(text) if text.starts_with("GAP")));
    }
    siege.end(200);
}
