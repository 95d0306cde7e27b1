//! Unreasonable requests.

use std::{io::Write as _, net::TcpStream};

use carillon_cluster_tests::{Server, Wire, command};
use carillon_proto::resp::Value;

use crate::{Siege, last_words};

#[test]
fn millions_of_empty_and_negative_arrays_are_ignored() {
    let siege = Siege::begin(&[]);
    let mut wire = Wire::connect(siege.server.addr);
    for _ in 0..16 {
        wire.send(&b"*0\r\n*-1\r\n\r\n*-2147483648\r\n".repeat(50_000));
    }
    assert_eq!(wire.ask(&["ping"]), Value::Simple("PONG".into()));
    siege.end(100);
}

#[test]
fn an_endless_inline_command_is_rejected() {
    let siege = Siege::begin(&[]);
    let mut socket = TcpStream::connect(siege.server.addr).expect("the node accepts");
    let line = vec![b'a'; 64 * 1024];
    while socket.write_all(&line).is_ok() {}
    siege.server.wait_for_closed("protocol_error", 1.0);
    siege.end(100);
}

/// Sends a request `count` times, before and while the replies are read, and expects exactly that many.
fn assert_all_answered(count: usize, request: &[u8], reply: &[u8]) {
    let siege = Siege::begin(&[]);
    let mut wire = Wire::connect(siege.server.addr);
    let mut sender = wire.socket.try_clone().expect("a socket can be cloned");
    let (requests, all) = (request.repeat(count), count * reply.len());
    std::thread::scope(|scope| {
        scope.spawn(move || sender.write_all(&requests).expect("the node reads"));
        let replies = wire.read_until(|bytes| (bytes.len() >= all).then_some(all));
        let is_right = replies.is_ok_and(|replies| replies == reply.repeat(count));
        assert!(is_right, "{count} times {}", reply.escape_ascii());
    });
    siege.end(100);
}

/// Replies wait until the client has read others, and further requests wait until replies have been sent.
#[test]
fn every_command_of_a_deep_pipeline_is_answered() {
    assert_all_answered(1_000_000, &command(&["ping"]), b"+PONG\r\n");
}

/// One read of these requests causes more replies than may wait for a client, so the rest waits for space. If
/// space became available before it waited, it was once never notified, and the connection hung.
#[test]
fn all_short_requests_with_long_replies_are_answered() {
    let reply = b"-ERR unknown command 'x', with args beginning with: \r\n";
    assert_all_answered(300_000, b"x\r\n", reply);
}

#[test]
fn a_million_arguments_use_only_their_bytes() {
    let siege = Siege::begin(&[]);
    let mut wire = Wire::connect(siege.server.addr);
    wire.send(b"*1048576\r\n$4\r\nnone\r\n");
    wire.send(&b"$1\r\nx\r\n".repeat(1_048_575));
    let Value::Error(text) = wire.receive() else { panic!("an unknown command is an error") };
    assert!(text.starts_with("ERR unknown command 'none'"), "{text}");
    assert_eq!(wire.ask(&["ping"]), Value::Simple("PONG".into()));
    siege.end(160);
}

/// Each argument would cause a reply of kilobytes.
#[test]
fn a_million_names_in_command_docs_are_rejected() {
    let siege = Siege::begin(&[]);
    for subcommand in ["docs", "info"] {
        let mut wire = Wire::connect(siege.server.addr);
        wire.send(format!("*1048576\r\n$7\r\ncommand\r\n$4\r\n{subcommand}\r\n").as_bytes());
        wire.send(&b"$3\r\nacl\r\n".repeat(1_048_574));
        let Value::Error(text) = wire.receive() else { panic!("so many are refused") };
        let expected = format!("ERR 'command|{subcommand}' has 1048575 arguments, above the limit of 1024");
        assert!(text.starts_with(&expected), "{text}");
        assert_eq!(wire.ask(&["ping"]), Value::Simple("PONG".into()));
    }
    siege.end(160);
}

/// Other clients are served in between, and each name is confirmed as usual.
#[test]
fn a_million_channels_in_one_subscribe_are_confirmed() {
    const CHANNELS: usize = 1_000_000;
    let siege = Siege::begin(&[]);
    let mut wire = Wire::connect(siege.server.addr);
    let mut sender = wire.socket.try_clone().expect("a socket can be cloned");
    let mut request = format!("*{}\r\n$9\r\nsubscribe\r\n", CHANNELS + 1).into_bytes();
    (0..CHANNELS).for_each(|number| request.extend_from_slice(format!("$6\r\n{number:06}\r\n").as_bytes()));
    std::thread::scope(|scope| {
        scope.spawn(move || sender.write_all(&request).expect("the node reads"));
        for number in 0..CHANNELS {
            let expected = [
                Value::Bulk(b"subscribe".to_vec()),
                Value::Bulk(format!("{number:06}").into_bytes()),
                Value::Integer(number as i64 + 1),
            ];
            assert_eq!(wire.receive(), Value::Array(expected.to_vec()));
        }
    });
    assert_eq!(
        wire.ask(&["unsubscribe", "none"]),
        Value::Array(vec![
            Value::Bulk(b"unsubscribe".to_vec()),
            Value::Bulk(b"none".to_vec()),
            Value::Integer(CHANNELS as i64),
        ])
    );
    siege.end(500);
}

#[test]
fn oversized_requests_close_the_connection_with_an_error() {
    let siege = Siege::begin(&[]);
    for request in [
        &b"*3\r\n$7\r\nPUBLISH\r\n$1\r\nc\r\n$536870913\r\n"[..],
        b"*4194305\r\n",
        b"*3\r\n$-1\r\n",
        b"*3\r\n$99999999999999999999\r\n",
        b"*1\r\n!4\r\nPING\r\n",
    ] {
        let mut socket = TcpStream::connect(siege.server.addr).expect("the node accepts");
        socket.write_all(request).expect("the node reads");
        let words = last_words(&socket);
        assert!(words.starts_with("-ERR Protocol error: "), "{words:?}");
    }
    siege.server.wait_for_closed("protocol_error", 5.0);
    siege.end(100);
}

/// A web page that makes a browser send a POST to the port must not execute commands.
#[test]
fn a_browser_request_executes_nothing() {
    let siege = Siege::begin(&[]);
    for head in ["POST / HTTP/1.1\r\n", "Host: localhost\r\n", "host: x\r\n"] {
        let mut socket = TcpStream::connect(siege.server.addr).expect("the node accepts");
        let _ = write!(socket, "{head}\r\nPUBLISH canary forged\r\n");
        assert_eq!(last_words(&socket), "");
    }
    siege.server.wait_for_closed("http_request", 3.0);
    siege.end(100);
}

/// Patterns that are designed to be slow, with matching names.
#[test]
fn slow_patterns_do_not_delay_other_clients() {
    let siege = Siege::begin(&[]);
    let mut bomber = Wire::connect(siege.server.addr);
    let mut patterns = Vec::new();
    for number in 0..250 {
        patterns.push(format!("{}{number}", "*a".repeat(500)));
        patterns.push(format!("*{}b*{number}", "a".repeat(1_000)));
        patterns.push(format!("*{}b*{number}", "?".repeat(1_000)));
        patterns.push(format!("*{}b*{number}", "[a-c]".repeat(200)));
    }
    for pattern in &patterns {
        bomber.ask(&["psubscribe", pattern]);
    }
    let mut publisher = Wire::connect(siege.server.addr);
    let name = "a".repeat(16 * 1024);
    for _ in 0..10 {
        assert_eq!(publisher.ask(&["publish", &name, "x"]), Value::Integer(0));
    }
    publisher.ask(&["subscribe", &name]);
    let mut asker = Wire::connect(siege.server.addr);
    for pattern in patterns.iter().take(40) {
        assert_eq!(asker.ask(&["pubsub", "channels", pattern]), Value::Array(vec![]));
    }
    siege.end(160);
}

#[test]
fn the_size_of_a_transaction_is_limited() {
    let siege = Siege::begin(&["--transaction-bytes-max", "1048576"]);
    let mut wire = Wire::connect(siege.server.addr);
    wire.ask(&["multi"]);
    let payload = "x".repeat(300 * 1024);
    let answers: Vec<Value> = (0..5).map(|_| wire.ask(&["publish", "c", &payload])).collect();
    assert_eq!(answers[..3], [(); 3].map(|()| Value::Simple("QUEUED".into())));
    let Value::Error(text) = &answers[3] else { panic!("{answers:?}") };
    assert!(text.ends_with("(transaction-bytes-max); run EXEC more often"), "{text}");
    let Value::Error(text) = wire.ask(&["exec"]) else { panic!("EXEC of a failed transaction") };
    assert!(text.starts_with("EXECABORT"), "{text}");
    assert_eq!(wire.ask(&["publish", "c", &payload]), Value::Integer(0));
    siege.end(100);
}

#[test]
fn the_number_of_monitors_is_limited() {
    let siege = Siege::begin(&["--monitors-max", "2"]);
    let mut wires: Vec<Wire> = (0..3).map(|_| Wire::connect(siege.server.addr)).collect();
    let answers: Vec<Value> = wires
        .iter_mut()
        .map(|wire| {
            // A monitor may see a command of the canaries before its own answer is read, but not before it is sent.
            wire.ask(&["monitor"])
        })
        .collect();
    assert_eq!(answers[..2], [(); 2].map(|()| Value::Simple("OK".into())));
    assert!(matches!(&answers[2], Value::Error(text) if text.ends_with("(monitors-max)")), "{answers:?}");
    siege.end(100);
}

/// A node with a password gives unauthenticated clients little time and little memory; authenticated ones are
/// not affected.
#[test]
fn unauthenticated_clients_get_little_time_and_memory() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("password");
    std::fs::write(&file, "open sesame").expect("a file can be written");
    let file = file.display().to_string();
    let server =
        Server::carillon(&["--password-file", &file, "--auth-timeout-s", "2", "--clients-max", "2000"]);
    let mut friend = Wire::connect(server.addr);
    assert_eq!(friend.ask(&["auth", "open sesame"]), Value::Simple("OK".into()));
    friend.ask(&["subscribe", "news"]);
    // One client sends much data, in one request or in many; a thousand others send nothing.
    for request in [command(&["auth", &"x".repeat(100_000)]), command(&["ping"]).repeat(10_000)] {
        let mut socket = TcpStream::connect(server.addr).expect("the node accepts");
        let _ = socket.write_all(&request);
        last_words(&socket);
    }
    assert!(server.closed("unauthenticated_input") > 1.5);
    let silent: Vec<TcpStream> =
        (0..1_000).map(|_| TcpStream::connect(server.addr).expect("the node accepts")).collect();
    for socket in &silent {
        assert_eq!(last_words(socket), "");
    }
    assert!(server.closed("auth_timeout") > 999.5);
    let mut publisher = Wire::connect(server.addr);
    assert_eq!(
        publisher.ask(&["publish", "news", "x"]),
        Value::Error("NOAUTH Authentication required.".into())
    );
    publisher.ask(&["auth", "open sesame"]);
    assert_eq!(publisher.ask(&["publish", "news", "x"]), Value::Integer(1));
    assert!(server.resident_bytes_peak() < 100 * 1024 * 1024);
}
