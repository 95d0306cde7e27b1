//! Everything that clients make a node allocate is counted, so that `--clients-bytes-max` limits the memory
//! of the process.

use std::{io::Write as _, net::TcpStream};

use carillon_cluster_tests::{Signal, Wire, command, eventually};
use carillon_proto::resp::Value;
use socket2::SockRef;

use crate::{MIB, PATIENCE, Siege};

/// The client memory that the node reports is approximately what its process uses.
fn assert_accounted(siege: &Siege, idle: u64) {
    let counted = siege.server.metric("carillon_clients_held_bytes");
    let taken = (siege.server.resident_bytes() - idle) as f64;
    let ratio = taken / counted;
    eprintln!("{counted} bytes counted, {taken} taken");
    assert!((1.0 / 1.5..1.5).contains(&ratio), "{counted} bytes are counted, the process has taken {taken}");
}

/// A PING has four bytes, but takes sixty in the queue.
#[test]
fn queued_commands_are_counted_with_their_overhead() {
    let siege = Siege::begin(&["--transaction-bytes-max", "67108864"]);
    let idle = siege.server.resident_bytes();
    let mut wires: Vec<Wire> = (0..4).map(|_| Wire::connect(siege.server.addr)).collect();
    for wire in &mut wires {
        wire.ask(&["multi"]);
        let mut sender = wire.socket.try_clone().expect("a socket can be cloned");
        std::thread::scope(|scope| {
            scope.spawn(move || {
                sender.write_all(&command(&["ping"]).repeat(300_000)).expect("the node reads");
            });
            let len = 300_000 * b"+QUEUED\r\n".len();
            wire.read_until(|bytes| (bytes.len() >= len).then_some(len)).expect("all are queued");
        });
    }
    assert_accounted(&siege, idle);
    siege.end(300);
}

/// An incomplete request counts together with the table of its arguments.
#[test]
fn incomplete_requests_are_counted_with_their_arguments() {
    let siege = Siege::begin(&[]);
    let idle = siege.server.resident_bytes();
    let sockets: Vec<TcpStream> = (0..10)
        .map(|_| {
            let mut socket = TcpStream::connect(siege.server.addr).expect("the node accepts");
            socket.write_all(b"*1048576\r\n$4\r\nPING\r\n").expect("the node reads");
            socket.write_all(&b"$1\r\nx\r\n".repeat(1_000_000)).expect("the node reads");
            socket
        })
        .collect();
    // Seven bytes of input and eight bytes in the table for each argument.
    let expected = 10.0 * 14.0 * MIB as f64;
    let counted = || siege.server.metric("carillon_clients_held_bytes") >= expected;
    assert!(carillon_cluster_tests::eventually(crate::PATIENCE, || counted().then_some(())).is_some());
    assert_accounted(&siege, idle);
    drop(sockets);
    siege.end(500);
}

/// A name is kept as long as its connection, and an entry in ACL LOG as long as the node runs.
#[test]
fn names_of_megabytes_are_not_stored() {
    let siege = Siege::begin(&[]);
    let name = "x".repeat(8 * MIB as usize);
    for _ in 0..40 {
        let mut wire = Wire::connect(siege.server.addr);
        for request in [&["client", "setname", &*name][..], &["client", "setinfo", "lib-name", &name]] {
            let Value::Error(text) = wire.ask(request) else { panic!("such a name is refused") };
            assert!(text.contains("cannot have more than 1024 bytes; this one has 8388608"), "{text}");
        }
        let Value::Error(_) = wire.ask(&["auth", &name, "x"]) else { panic!("there is no such user") };
    }
    siege.end(200);
}

/// Memory of clients is returned to the operating system when they have disconnected.
#[test]
fn memory_of_disconnected_clients_is_released() {
    let siege = Siege::begin(&[]);
    let mut publisher = Wire::connect(siege.server.addr);
    let deaf = siege.deaf_subscribers();
    let payload = "x".repeat(1000);
    while siege.server.resident_bytes() < 300 * MIB {
        publisher.ask(&["publish", "flood", &payload]);
    }
    drop(deaf);
    siege.wait_until_alone_but(1);
    // The allocator returns it in steps, within about ten seconds.
    let is_back = || (siege.server.resident_bytes() < 100 * MIB).then_some(());
    let found = carillon_cluster_tests::eventually(crate::PATIENCE, is_back);
    assert!(found.is_some(), "{} MiB are left", siege.server.resident_bytes() / MIB);
    siege.end(1000);
}

/// Publishers send two large messages each to subscribers that do not read. The node once enforced its budget after it had taken the
/// memory, and a pod was killed at its limit.
fn flood_deaf_subscribers(publishers: usize, payload_bytes: usize) {
    const BUDGET_MIB: u64 = 512;
    let siege = Siege::begin(&["--clients-bytes-max", &format!("{BUDGET_MIB}MiB")]);
    // All clients share one kernel, which drops packets when their buffers take gigabytes.
    let connect = || {
        let wire = Wire::connect(siege.server.addr);
        SockRef::from(&wire.socket).set_send_buffer_size(64 * 1024).expect("a socket has a buffer");
        wire
    };
    let subscribe = |number: usize| {
        let mut wire = connect();
        wire.ask(&["subscribe", &format!("flood{number}")]);
        wire
    };
    // Each stays below the limit of an outbox, so that only the budget protects the node.
    let deaf: Vec<Wire> = (0..publishers.min(300)).map(subscribe).collect();
    let payload = &vec![b'x'; payload_bytes];
    let wires: Vec<Wire> = (0..publishers).map(|_| connect()).collect();
    std::thread::scope(|scope| {
        for (number, mut wire) in wires.into_iter().enumerate() {
            let channel = format!("flood{}", number % deaf.len());
            let head =
                format!("*3\r\n$7\r\npublish\r\n${}\r\n{channel}\r\n${payload_bytes}\r\n", channel.len());
            scope.spawn(move || {
                wire.socket.set_read_timeout(Some(4 * PATIENCE)).expect("a socket takes a timeout");
                for part in [head.as_bytes(), payload, b"\r\n"].repeat(2) {
                    wire.socket.write_all(part).expect("a publisher waits, and is not disconnected");
                }
                (0..2).for_each(|_| assert!(matches!(wire.receive(), Value::Integer(0 | 1))));
            });
        }
    });
    assert!(siege.server.closed("memory_budget") > 0.0, "the budget was never reached");
    siege.end(BUDGET_MIB * 5 / 4);
}

#[test]
fn a_flood_of_large_messages_stays_within_the_budget() {
    flood_deaf_subscribers(300, 4_000_000);
}

#[test]
fn a_flood_of_the_largest_messages_stays_within_the_budget() {
    flood_deaf_subscribers(100, 30_000_000);
}

#[test]
fn ten_times_the_flood_stays_within_the_budget() {
    flood_deaf_subscribers(3000, 4_000_000);
}

/// The copy of a request and its freed buffer once took the process more than a quarter above the budget.
#[test]
fn the_budget_keeps_room_for_the_copy_of_a_request() {
    let siege = Siege::begin(&["--clients-bytes-max", "64MiB"]);
    let mut publisher = Wire::connect(siege.server.addr);
    let payload = "x".repeat(17 * MIB as usize);
    let deaf = ["a", "b", "c"].map(|channel| {
        let mut subscriber = Wire::connect(siege.server.addr);
        subscriber.ask(&["subscribe", channel]);
        assert_eq!(publisher.ask(&["publish", channel, &payload]), Value::Integer(1));
        subscriber
    });
    assert_eq!(publisher.ask(&["publish", "nobody", &payload[..4 * MIB as usize]]), Value::Integer(0));
    assert!(siege.server.closed("memory_budget") < 1.0, "51 MiB and twice 4 MiB are within the budget");
    let request = command(&["publish", "nobody", &payload[..8 * MIB as usize]]);
    let (most, end) = request.split_at(request.len() - 10);
    publisher.send(most);
    siege.server.wait_for_closed("memory_budget", 1.0);
    publisher.send(end);
    assert_eq!(publisher.receive(), Value::Integer(0), "a subscriber was disconnected, not the publisher");
    drop(deaf);
    siege.end(200);
}

/// A subscriber with many rooms is not an attacker: clients with unfinished requests are closed first.
#[test]
fn the_memory_limit_spares_a_quiet_subscriber_with_many_rooms() {
    const ROOMS: usize = 150_000;
    let siege = Siege::begin(&["--clients-bytes-max", "134217728"]);
    let mut subscriber = Wire::connect(siege.server.addr);
    for start in (0..ROOMS).step_by(1000) {
        let names: Vec<String> =
            (start..start + 1000).map(|number| format!("socket.io#/#a-room-{number:06}#")).collect();
        subscriber.send(&command(&[&["subscribe".to_owned()], &names[..]].concat()));
        (0..1000).for_each(|_| drop(subscriber.receive()));
    }
    let attackers: Vec<TcpStream> = (0..16)
        .map(|_| {
            let mut socket = TcpStream::connect(siege.server.addr).expect("the node accepts");
            // Connections that are closed meanwhile accept no more data.
            let _ = socket.write_all(b"*3\r\n$7\r\nPUBLISH\r\n$1\r\nc\r\n$16777216\r\n");
            let _ = socket.write_all(&vec![b'x'; 15 * MIB as usize]);
            socket
        })
        .collect();
    siege.server.wait_for_closed("memory_budget", 5.0);
    let answer = Wire::connect(siege.server.addr).ask(&["publish", "socket.io#/#a-room-000007#", "x"]);
    assert_eq!(answer, Value::Integer(1), "the subscriber is still there");
    drop(attackers);
    siege.end(128 + 160);
}

/// Replies are sent at the end of the event loop's turn, and hundreds of clients may send requests in the
/// same turn. A short request once waited until each of them had a megabyte of replies.
#[test]
fn long_replies_to_hundreds_of_clients_are_sent_in_turn() {
    const CLIENTS: usize = 300;
    // Their replies take about a megabyte, the limit above which a client's further commands wait.
    const REQUESTS: usize = 50;
    let requests = command(&["command", "docs"]).repeat(REQUESTS);
    let siege = Siege::begin(&["--clients-bytes-max", "67108864"]);
    let mut sockets: Vec<TcpStream> =
        (0..CLIENTS).map(|_| TcpStream::connect(siege.server.addr).expect("the node accepts")).collect();
    let mut last = Wire::connect(siege.server.addr);
    siege.wait_until_alone_but(CLIENTS as u32 + 1);
    siege.server.signal(Signal::STOP);
    sockets.iter_mut().for_each(|socket| socket.write_all(&requests).expect("the kernel takes it"));
    last.send(&command(&["info", "stats"]));
    siege.server.signal(Signal::CONT);
    let Value::Bulk(info) = last.receive() else { panic!("INFO is a text") };
    let stats = String::from_utf8_lossy(&info);
    let count = stats.lines().find_map(|line| line.strip_prefix("total_commands_processed:"));
    let before_it: usize = count.and_then(|count| count.parse().ok()).expect("INFO counts the commands");
    assert!(before_it < CLIENTS * REQUESTS / 4, "the last client has waited for {before_it} commands");
    siege.server.wait_for_closed("memory_budget", 100.0);
    drop(sockets);
    siege.end(180);
}

/// A node once disconnected only the client with a large message, and none of the thousands that had stopped in the middle of a short
/// request.
#[test]
fn clients_that_stop_in_a_request_do_not_push_out_those_with_large_messages() {
    let siege = Siege::begin(&["--clients-bytes-max", "64MiB"]);
    let request = format!("*3\r\n$7\r\npublish\r\n$1\r\nx\r\n$60000\r\n{}", "x".repeat(50_000));
    let stopped: Vec<TcpStream> = (0..1_500)
        .map(|_| {
            let mut socket = TcpStream::connect(siege.server.addr).expect("the node accepts");
            socket.write_all(request.as_bytes()).expect("the node reads");
            socket
        })
        .collect();
    siege.server.wait_for_closed("memory_budget", 1.0);
    let payload = "x".repeat(3_000_000);
    // The node notices within two or three seconds that they have stopped.
    let mut served = 0;
    let is_served = eventually(PATIENCE, || {
        let mut wire = Wire::connect(siege.server.addr);
        // The node may close the connection before it has read everything.
        let _ = wire.socket.write_all(&command(&["publish", "nobody", &payload]));
        let is_answered = wire.read_until(|bytes| bytes.ends_with(b":0\r\n").then_some(bytes.len())).is_ok();
        served = if is_answered { served + 1 } else { 0 };
        (served == 20).then_some(())
    });
    assert!(is_served.is_some(), "only {served} large messages in a row were accepted");
    drop(stopped);
    siege.end(200);
}
