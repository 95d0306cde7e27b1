//! Bad input from either side, slow clients, and many clients.

use std::{
    io::Write as _,
    net::TcpListener,
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{PATIENCE, Server, Signal, Wire, command, eventually, raise_open_files_limit};

use super::{expect_close, wait_for, wait_for_close};

const MIB: u64 = 1024 * 1024;

fn start(flags: &[&str]) -> (Server, Server) {
    let node = Server::carillon(&["--clients-max", "11000"]);
    let sidecar = Server::sidecar(&[node.addr], flags);
    (node, sidecar)
}

#[test]
fn a_subscriber_that_never_reads_is_closed_in_bounded_memory() {
    let (node, sidecar) = start(&[]);
    let (mut subscriber, mut publisher) = (Wire::connect(sidecar.addr), Wire::connect(sidecar.addr));
    subscriber.say("subscribe a");
    let payload = "x".repeat(100_000);
    (0..1000).for_each(|_| drop(publisher.ask(&["publish", "a", &payload])));
    assert!(node.closed("outbox_hard_limit") > 0.0);
    wait_for(&mut publisher, "pubsub numsub a", "a 0");
    assert!(subscriber.bytes_until_end().len() < 32 * MIB as usize);
    wait_for_close(&sidecar, "slow_client");
    assert!(sidecar.resident_bytes_peak() < 32 * MIB, "{}", sidecar.resident_bytes_peak());
}

/// It counted for as long as TCP repeated the events.
#[test]
fn a_pod_that_loses_its_network_ends_within_seconds() {
    let (_node, sidecar) = start(&[]);
    let [mut vanished, mut paused, mut publisher] = [(); 3].map(|()| Wire::connect(sidecar.addr));
    vanished.say("subscribe a");
    paused.say("subscribe b");
    let payload = "x".repeat(100_000);
    (0..100).for_each(|_| drop(publisher.ask(&["publish", "b", &payload])));
    if !vanished.die() {
        return;
    }
    let began = Instant::now();
    publisher.say("publish a 1");
    wait_for(&mut publisher, "pubsub numsub a b", "a 0 b 1");
    assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
    wait_for_close(&sidecar, "client_silent");
    (0..100).for_each(|_| assert!(paused.hear(1).starts_with("message b x"), "its kernel has answered"));
}

/// The network was back, but TCP had not tried again yet.
#[test]
fn a_pod_outlasts_four_seconds_without_its_network() {
    let (_node, sidecar) = start(&[]);
    let [mut subscriber, mut publisher] = [(); 2].map(|()| Wire::connect(sidecar.addr));
    subscriber.say("subscribe a");
    if !subscriber.die() {
        return;
    }
    publisher.say("publish a 1");
    std::thread::sleep(Duration::from_secs(4));
    subscriber.revive();
    assert_eq!(subscriber.hear(1), "message a 1");
    assert_eq!(subscriber.say("unsubscribe a"), "unsubscribe a 0");
}

/// The client waited for the sidecar's whole patience.
#[test]
fn a_client_gets_the_error_of_full_nodes_at_once() {
    let (node, redis) =
        (Server::carillon(&["--clients-max", "4"]), Server::redis_with(&["--maxclients", "4"]));
    let sidecar = Server::sidecar(&[node.addr], &[]);
    for server in [&redis, &sidecar] {
        let mut clients = Vec::new();
        let refusal = (0..10).find_map(|_| {
            clients.push(Wire::connect(server.addr));
            Some(clients.last_mut()?.say("ping")).filter(|reply| reply != "PONG")
        });
        assert_eq!(refusal.as_deref(), Some("ERR max number of clients reached"));
        assert_eq!(clients.pop().expect("the refused one").bytes_until_end(), b"");
    }
    wait_for_close(&sidecar, "too_many_clients");
}

#[test]
fn a_publisher_waits_while_there_is_no_node() {
    let (node, sidecar) = start(&[]);
    let mut publisher = Wire::connect(sidecar.addr);
    node.signal(Signal::STOP);
    let mut socket = publisher.socket.try_clone().expect("a socket");
    let request = command(&["publish", "a", &"x".repeat(10_000)]);
    let writer = thread::spawn(move || (0..10_000).try_for_each(|_| socket.write_all(&request)));
    let is_full = || (sidecar.metric("carillon_sidecar_clients_bytes") >= MIB as f64).then_some(());
    eventually(PATIENCE, is_full).expect("the queue fills");
    node.signal(Signal::CONT);
    assert_eq!(publisher.hear(10_000), ["0"].repeat(10_000).join(";"));
    writer.join().expect("ends").expect("writes all");
    assert!(sidecar.resident_bytes_peak() < 32 * MIB, "{}", sidecar.resident_bytes_peak());
}

#[test]
fn a_client_may_write_a_whole_pipeline_before_it_reads() {
    let (node, sidecar) = start(&[]);
    let (key, value) = ("k".repeat(100), "v".repeat(200));
    for server in [&node, &sidecar] {
        let mut client = Wire::connect(server.addr);
        client.ask(&["set", &key, &value]);
        client.socket.set_write_timeout(Some(PATIENCE)).expect("a socket");
        client.send(&[command(&["get", &key]).repeat(150_000), command(&["quit"])].concat());
        let expected = format!("$200\r\n{value}\r\n").repeat(150_000) + "+OK\r\n";
        assert!(client.bytes_until_end() == expected.as_bytes());
    }
}

#[test]
fn the_record_of_many_publishers_stays_within_the_budget() {
    let (node, sidecar) = start(&["--clients-bytes-max", "8MiB"]);
    let (mut subscriber, mut direct) = (Wire::connect(sidecar.addr), Wire::connect(node.addr));
    subscriber.say("subscribe a");
    for round in 1..=50 {
        let requests: Vec<_> =
            (0..1000).map(|at| format!("carillon publisher {} 1;publish a x", round * 1000 + at)).collect();
        direct.say(&requests.join(";"));
        subscriber.hear(1000);
    }
    let bytes = sidecar.metric("carillon_sidecar_clients_bytes") as u64;
    assert!((MIB / 2..2 * MIB).contains(&bytes), "{bytes}");
}

#[test]
fn an_endless_request_costs_only_its_own_connection() {
    let (_node, sidecar) = start(&["--clients-bytes-max", "8MiB"]);
    let (mut endless, mut other) = (Wire::connect(sidecar.addr), Wire::connect(sidecar.addr));
    endless.send(b"*1000000\r\n");
    let argument = format!("$10000\r\n{}\r\n", "x".repeat(10_000));
    assert!((0..100_000).try_for_each(|_| endless.socket.write_all(argument.as_bytes())).is_err());
    wait_for_close(&sidecar, "memory_budget");
    assert_eq!(other.say("ping"), "PONG");
}

#[test]
fn an_argument_above_the_limit_is_answered_as_at_a_node() {
    let node = Server::carillon(&["--payload-bytes-max", "1024"]);
    let (_behind, sidecar) = start(&["--payload-bytes-max", "1024"]);
    let long = "x".repeat(100_000);
    let requests = format!("ping;publish a {long};echo {long};multi;publish a {long};exec;ping");
    assert_eq!(Wire::connect(sidecar.addr).say(&requests), Wire::connect(node.addr).say(&requests));
}

#[test]
fn a_value_above_the_limit_is_refused_and_reported() {
    let (node, sidecar) = start(&["--payload-bytes-max", "1024"]);
    let long = "x".repeat(100_000);
    let requests = format!("set k old;set k {long} px 1000000;get k;xadd s 1-1 data {long};xlen s");
    let refused = "ERR argument of 100000 bytes, above the limit of 1024 (payload-bytes-max)";
    assert_eq!(Wire::connect(sidecar.addr).say(&requests), format!("OK;{refused};old;{refused};0"));
    let is_counted = || (node.metric("carillon_key_changes_refused_total") > 0.0).then_some(());
    eventually(PATIENCE, is_counted).expect("the node raises the alert");
}

#[test]
fn a_server_that_sends_nonsense_reaches_no_client() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let sidecar = Server::sidecar(&[listener.local_addr().expect("an address")], &["--patience-s", "2"]);
    thread::spawn(move || {
        let nonsense = [
            "HTTP/1.1 400",
            "$99999999999\r\n",
            ">2\r\n$16\r\ncarillon-message\r\n:1\r\n",
            ">0\r\n",
            "*9\r\n*9\r\n",
        ];
        for (socket, nonsense) in listener.incoming().flatten().zip(nonsense.into_iter().cycle()) {
            let mut wire = Wire::on(socket).expect("a socket");
            for reply in [":0\r\n", ":1\r\n", "+OK\r\n", ":1\r\n", nonsense] {
                let _ = wire.try_receive().and_then(|_| wire.socket.write_all(reply.as_bytes()));
            }
        }
    });
    let mut client = Wire::connect(sidecar.addr);
    client.tell("subscribe a");
    expect_close(&sidecar, &mut client, "no_node");
}

#[test]
fn ten_thousand_clients_are_served_and_the_next_one_is_refused() {
    raise_open_files_limit();
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    let count = (files - 256).min(10_000);
    eprintln!("{count} clients");
    let (node, sidecar) = start(&[]);
    eventually(PATIENCE, || (sidecar.metric("carillon_sidecar_clients") < 1.0).then_some(()))
        .expect("no client");
    let mut clients: Vec<_> = (0..count).map(|_| Wire::connect(sidecar.addr)).collect();
    clients.iter_mut().for_each(|client| client.tell("subscribe a"));
    assert_eq!(Wire::connect(sidecar.addr).hear(1), "ERR max number of clients reached");
    let mut direct = Wire::connect(node.addr);
    wait_for(&mut direct, "pubsub numsub a", &format!("a {count}"));
    direct.say("publish a 1");
    clients.iter_mut().for_each(|client| assert_eq!(client.hear(2), "subscribe a 1;message a 1"));
    eprintln!("{} MiB", sidecar.resident_bytes_peak() / MIB);
    assert!(sidecar.resident_bytes_peak() < 128 * MIB);
    drop(clients);
    wait_for(&mut direct, "pubsub numsub a", "a 0");
}
