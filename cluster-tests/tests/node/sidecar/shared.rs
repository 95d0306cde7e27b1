//! One sidecar for all pods of a host. A pod is an address on loopback.

use std::{
    io::{ErrorKind, Write as _},
    net::{Ipv4Addr, SocketAddr},
};

use carillon_cluster_tests::{
    PATIENCE, Running, Server, Signal, Wire, command, eventually, free_addr, raise_open_files_limit, run,
};
use socket2::{Domain, Socket, Type};

use super::{beside, logging, wait_for, wait_for_close};

const FOR_HOST: [&str; 2] = ["--for-host", "host1"];

fn start(flags: &[&str]) -> (Server, Server) {
    let node = Server::carillon(&[]);
    let sidecar = Server::sidecar(&[node.addr], &[&FOR_HOST, flags].concat());
    (node, sidecar)
}

/// Connects from `127.0.0.POD`.
fn from_pod(pod: u8, addr: SocketAddr) -> Wire {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.bind(&SocketAddr::from((Ipv4Addr::new(127, 0, 0, pod), 0)).into()).expect("it is on loopback");
    socket.connect(&addr.into()).expect("the sidecar accepts");
    Wire::on(socket.into()).expect("a socket")
}

/// Waits until the output of an operator's command has all of these words.
#[track_caller]
fn wait_for_output(node: &Server, args: &[&str], words: &[&str]) -> Option<i32> {
    let ask = || run(&[args, &["--admin-addr", &node.admin.to_string()]].concat(), &[], b"");
    let found =
        eventually(PATIENCE, || Some(ask()).filter(|ran| words.iter().all(|word| ran.output.contains(word))));
    found.unwrap_or_else(|| panic!("no {words:?} in {:?}", ask())).code
}

/// Each subscriber had its own record of all publishers, and hundreds were closed for that memory.
#[test]
fn many_publishers_push_out_no_subscriber() {
    raise_open_files_limit();
    let (_node, sidecar) = start(&["--clients-bytes-max", "8MiB"]);
    let mut subscribers: Vec<_> = (0..300).map(|_| from_pod(2, sidecar.addr)).collect();
    subscribers.iter_mut().for_each(|subscriber| assert_eq!(subscriber.say("subscribe a"), "subscribe a 1"));
    let mut publishers: Vec<_> = (0..300).map(|_| from_pod(3, sidecar.addr)).collect();
    publishers.iter_mut().for_each(|publisher| assert_eq!(publisher.say("publish a hello"), "300"));
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.hear(300), ["message a hello"; 300].join(";"));
    }
    let bytes = sidecar.metric("carillon_sidecar_clients_bytes");
    assert!(bytes < 500_000.0, "{bytes}");
}

#[test]
fn the_connections_of_one_pod_lock_out_no_neighbour() {
    let (node, sidecar) = start(&["--clients-max", "20"]);
    let mut flood: Vec<_> = (0..10).map(|_| from_pod(2, sidecar.addr)).collect();
    flood.iter_mut().for_each(|client| assert_eq!(client.say("ping"), "PONG"));
    assert_eq!(from_pod(2, sidecar.addr).hear(1), "ERR max number of clients reached");
    assert_eq!(from_pod(3, sidecar.addr).say("ping"), "PONG");
    wait_for_output(&node, &["doctor"], &["sidecars refuse connections", "at  127.0.0.2\n"]);
}

#[test]
fn the_slow_readers_of_one_pod_push_out_no_larger_neighbour() {
    let (node, sidecar) = start(&["--clients-bytes-max", "16MiB"]);
    let (mut neighbour, value) = (from_pod(3, sidecar.addr), "x".repeat(3_000_000));
    let request = command(&["publish", "own", &value]);
    let (start, end) = request.split_at(2_500_000);
    neighbour.send(start);

    let mut slow: Vec<_> = (0..30).map(|_| from_pod(2, sidecar.addr)).collect();
    let mut publisher = Wire::connect(node.addr);
    for (channel, client) in slow.iter_mut().enumerate() {
        client.say(&format!("client setname slow;subscribe {channel}"));
        (0..4).for_each(|_| drop(publisher.ask(&["publish", &channel.to_string(), &value[..1_000_000]])));
    }
    wait_for_close(&sidecar, "memory_budget");
    neighbour.socket.write_all(end).expect("it is still connected");
    assert_eq!(neighbour.hear(1), "0");
    wait_for_output(&node, &["doctor"], &["disconnected for their unread data", "slow@127.0.0.2"]);
}

#[test]
fn a_login_of_one_client_opens_nothing_for_another() {
    let (node, redis) = (Server::carillon(&[]), Server::redis());
    Wire::connect(node.addr).say("config set requirepass secret");
    let sidecar = beside(&node, &redis.addr, &FOR_HOST);
    let mut member = from_pod(2, sidecar.addr);
    assert_eq!(member.say("auth secret;client setname member;set k private"), "OK;OK;OK");
    drop(member);
    wait_for_close(&sidecar, "client_closed");
    for pod in [2, 3] {
        let mut stranger = from_pod(pod, sidecar.addr);
        assert!(stranger.say("auth wrong").starts_with("WRONGPASS"));
        for request in
            ["get k", "info", "select 1", "multi", "eval 1 0", "subscribe a", "monitor", "lpush l x"]
        {
            let reply = stranger.say(request);
            assert!(reply.starts_with("NOAUTH"), "{request}: {reply}");
        }
        assert_eq!(stranger.say("auth secret;client getname;get k"), "OK;null;private");
    }
}

#[test]
fn a_trace_names_the_application() {
    let (node, sidecar) = start(&[]);
    let mut subscriber = from_pod(2, sidecar.addr);
    subscriber.say("client setname shop;subscribe news");
    from_pod(3, sidecar.addr).say("publish news x");
    let mut trace = Running::start(&["trace", "--admin-addr", &node.admin.to_string(), "news"]);
    let line = std::iter::repeat_with(|| trace.line()).find(|line| line.contains("shop@127.0.0.2"));
    assert!(line.as_ref().is_some_and(|line| line.contains("127.0.0.3 via 127.0.0.1:")), "{line:?}");
}

/// It named the host, where a corrected sidecar already ran beside the faulty one.
#[test]
fn the_doctor_names_a_faulty_sidecar_by_its_pod() {
    let (node, _sidecar) = start(&["--keys-at", &free_addr().to_string()]);
    let pod = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("a line");
    wait_for_output(&node, &["doctor"], &["cannot use the Redis", &format!("at  {pod}")]);
}

#[test]
fn a_replaced_sidecar_keeps_its_clients_and_the_doctor_shows_it() {
    let node = Server::carillon(&[]);
    let flags = ["--to", &node.addr.to_string(), "--patience-s", "1"];
    let (mut sidecar, addr, _) = logging(&[&flags[..], &FOR_HOST].concat(), &[]);
    let mut client = from_pod(2, addr);
    client.say("ping");
    sidecar.signal(Signal::TERM);
    sidecar.errors_until(&["stop requested"]);
    sidecar.signal(Signal::TERM);
    // The first report comes after its patience has ended.
    let words = ["note   These hosts still run an old sidecar", "at  host1\n", "sidecars on 1 host: host1"];
    assert_eq!(wait_for_output(&node, &["doctor", "--hosts", "node/host1\n"], &words), Some(0));
    wait_for(&mut client, "ping", "PONG");
    drop(client);
    assert_eq!(sidecar.code(), Some(0));
}

#[test]
fn a_drain_lasts_until_the_last_client_has_left() {
    let (node, old) = start(&["--patience-s", "1"]);
    let mut client = from_pod(2, old.addr);
    client.say("ping");
    let mut drain = Running::start(&["drain", "--admin-addr", &old.admin.to_string()]);
    wait_for_output(&node, &["doctor"], &["still run an old sidecar"]);
    assert_eq!(client.say("ping"), "PONG");
    drop(client);
    assert_eq!((drain.line().contains("has no client"), drain.code()), (true, Some(0)));
}

/// As at the end of a grace period in Kubernetes.
#[test]
fn sigterm_ends_a_drain_and_only_the_same_pod_continues() {
    let (node, new) = start(&[]);
    let (mut old, addr, admin) = logging(&[&["--to", &node.addr.to_string()], &FOR_HOST[..]].concat(), &[]);
    let mut subscriber = from_pod(2, addr);
    subscriber.say("subscribe a");
    let _drain = Running::start(&["drain", "--admin-addr", &admin.to_string()]);
    old.errors_until(&["drain requested"]);
    old.signal(Signal::TERM);
    assert_eq!(subscriber.try_receive().map_err(|error| error.kind()), Err(ErrorKind::UnexpectedEof));
    drop(subscriber);
    assert_eq!(old.code(), Some(0));

    let mut publisher = Wire::connect(node.addr);
    publisher.say("publish a meanwhile");
    let [mut neighbour, mut moved] = [3, 2].map(|pod| from_pod(pod, new.addr));
    assert_eq!([&mut neighbour, &mut moved].map(|wire| wire.say("subscribe a")), ["subscribe a 1"; 2]);
    publisher.say("publish a later");
    assert_eq!(moved.hear(2), "message a meanwhile;message a later");
    assert_eq!(neighbour.hear(1), "message a later");
}
