//! All clients of a sidecar share one encrypted link, in which each message crosses once.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    sync::{Arc, Once},
    thread,
    time::Duration,
};

use carillon_cluster_tests::{
    Authority, Cable, Cluster, ClusterSettings, PATIENCE, Server, Wire, command, raise_open_files_limit,
};
use carillon_proto::link::{self, FIRST_WINDOW_BYTES, Frame, Kind, LaneId, NodeState};

use super::{logging, wait_for, wait_for_close, wait_for_page, wait_for_readiness};

const MIB: usize = 1024 * 1024;

/// The sidecar of a host, with the memory that it has in the chart.
fn start() -> (Server, Cable, Server) {
    raise_open_files_limit();
    let node = Server::carillon(&[]);
    let cable = Cable::to(node.addr);
    let sidecar = Server::sidecar(&[cable.addr], &["--for-host", "host1", "--clients-bytes-max", "128MiB"]);
    wait_for_readiness(&sidecar, 200, "ready");
    (node, cable, sidecar)
}

fn subscribers(server: &Server, count: usize) -> Vec<Wire> {
    let mut all: Vec<_> = (0..count).map(|_| Wire::connect(server.addr)).collect();
    all.iter_mut().for_each(|subscriber| subscriber.tell("subscribe a"));
    all.iter_mut().for_each(|subscriber| assert_eq!(subscriber.hear(1), "subscribe a 1"));
    all
}

/// Reads exactly these messages of the channel `a`.
#[track_caller]
fn expect_messages(subscriber: &mut Wire, payload: &str, count: usize) {
    let expected = command(&["message", "a", payload]);
    let mut received = vec![0; expected.len()];
    for _ in 0..count {
        subscriber.socket.read_exact(&mut received).expect("the subscriber stays connected");
        assert!(received == expected);
    }
}

/// The sidecar held a copy for each subscriber, and closed 78, 543 and 2 of them.
#[test]
fn busy_subscribers_share_one_copy_and_stay_as_at_a_redis() {
    for (count, events, len, busy_ms) in
        [(200, 100, 15_000, 1000), (1000, 1, 300_000, 0), (8, 1, 20_000_000, 0)]
    {
        let ((_node, cable, sidecar), payload) = (start(), "x".repeat(len));
        for server in [&Server::redis(), &sidecar] {
            let (mut subscribers, mut publisher) = (subscribers(server, count), Wire::connect(server.addr));
            (0..events)
                .for_each(|_| assert_eq!(publisher.say(&format!("publish a {payload}")), count.to_string()));
            thread::sleep(Duration::from_millis(busy_ms));
            subscribers.iter_mut().for_each(|subscriber| expect_messages(subscriber, &payload, events));
        }
        let (crossed, once) = (cable.bytes_from_servers(), events * len);
        assert!(crossed < once + once / 10 + count * 1000, "{crossed} bytes for {count} times {once}");
        // The publisher's request is there three times, on its way to the node.
        let peak = sidecar.resident_bytes_peak() as usize;
        assert!(peak < 48 * MIB + 4 * once, "{peak} bytes for {count} times {once}");
    }
}

#[test]
fn only_the_subscriber_that_stays_behind_is_closed() {
    let ((_node, _cable, sidecar), payload) = (start(), "x".repeat(MIB));
    let (mut readers, mut publisher) = (subscribers(&sidecar, 3), Wire::connect(sidecar.addr));
    let mut stalled = readers.pop().expect("three");
    for _ in 0..120 {
        publisher.ask(&["publish", "a", &payload]);
        readers.iter_mut().for_each(|reader| expect_messages(reader, &payload, 1));
    }
    wait_for(&mut publisher, "pubsub numsub a", "a 2");
    assert!(stalled.bytes_until_end().len() < 64 * MIB);
    wait_for_close(&sidecar, "slow_client");
}

/// Each connection left a port of the host in `TIME_WAIT`, until all pods hung.
#[test]
fn a_connection_for_each_event_needs_none_to_the_node() {
    let (node, cable, sidecar) = start();
    let before = cable.accepted();
    for server in [&Server::redis(), &sidecar] {
        let mut subscriber = subscribers(server, 1).remove(0);
        (0..1000).for_each(|_| assert_eq!(Wire::connect(server.addr).say("publish a x"), "1"));
        expect_messages(&mut subscriber, "x", 1000);
    }
    // The sidecar checks its addresses every 10 s.
    assert!(cable.accepted() - before < 10, "{} connections", cable.accepted() - before);
    node.wait_for_closed("client_closed", 1000.0);
}

#[test]
fn the_death_of_a_node_closes_no_client_and_that_of_a_redis_all() {
    raise_open_files_limit();
    let mut redis = Server::redis();
    let of_redis = subscribers(&redis, 300);
    redis.kill();
    of_redis.into_iter().for_each(|mut subscriber| assert_eq!(subscriber.bytes_until_end(), b""));

    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let (addrs, cable) = (cluster.client_addrs(), Cable::to(cluster.nodes[0].client));
    let sidecar = Server::sidecar(&[cable.addr], &["--for-host", "host1"]);
    let (mut subscribers, before) = (subscribers(&sidecar, 300), cable.accepted());
    cable.lead_to(addrs[1]);
    cluster.nodes[0].kill();
    Wire::connect(addrs[2]).say("publish a x");
    subscribers.iter_mut().for_each(|subscriber| expect_messages(subscriber, "x", 1));
    // One for all clients, and some rounds of the search for the home and its successor.
    assert!(cable.accepted() - before < 100, "{} connections", cable.accepted() - before);
}

#[test]
fn after_the_loss_of_a_link_it_connects_once_for_all_clients() {
    let (node, cable, sidecar) = start();
    let (mut subscribers, before) = (subscribers(&sidecar, 300), cable.accepted());
    cable.drop_replies();
    assert_eq!(Wire::connect(node.addr).say("publish a x"), "300");
    cable.cut();
    subscribers.iter_mut().for_each(|subscriber| expect_messages(subscriber, "x", 1));
    assert!(cable.accepted() - before < 4, "{} connections", cable.accepted() - before);
}

#[test]
fn subscribers_that_have_missed_a_long_message_share_it_after_a_move() {
    let (node, cable, sidecar) = start();
    let (mut subscribers, payload) = (subscribers(&sidecar, 16), "x".repeat(20_000_000));
    cable.drop_replies();
    assert_eq!(Wire::connect(node.addr).say(&format!("publish a {payload}")), "16");
    cable.cut();
    subscribers.iter_mut().for_each(|subscriber| expect_messages(subscriber, &payload, 1));
}

/// The signs of life of the idle client waited behind the message. Its move reset the link, and the message began again.
#[test]
fn a_long_message_on_a_thin_network_moves_no_client() {
    let (node, cable, sidecar) = start();
    let [mut idle, mut publisher, mut direct] = [sidecar.addr, sidecar.addr, node.addr].map(Wire::connect);
    let (mut subscriber, id, payload) =
        (subscribers(&sidecar, 1).remove(0), idle.say("client id"), "x".repeat(600_000));
    cable.limit_rate(128 * 1024);
    assert_eq!(direct.say(&format!("publish a {payload}")), "1");
    expect_messages(&mut subscriber, &payload, 1);
    assert_eq!(publisher.say(&format!("publish b {payload}")), "0");
    assert_eq!(idle.say("client id"), id);
}

#[test]
fn a_stalled_reader_and_a_blocked_one_delay_no_neighbour() {
    let (_node, _cable, sidecar) = start();
    let [mut stalled, mut blocked, mut neighbour] = [(); 3].map(|()| Wire::connect(sidecar.addr));
    stalled.say("subscribe a");
    blocked.tell(&format!("xread block 0 streams s $;echo {}", "x".repeat(MIB / 2)));
    let (payload, id) = ("x".repeat(12 * MIB), neighbour.say("client id"));
    (0..2).for_each(|_| assert_eq!(neighbour.say(&format!("publish a {payload}")), "1"));
    assert_eq!(neighbour.say("client id;xadd s 1 f v"), format!("{id};1-0"));
    assert_eq!(blocked.hear(1), "s 1-0 f v");
    expect_messages(&mut stalled, &payload, 2);
}

#[test]
fn a_long_message_comes_once_for_each_subscription_and_survives_a_move() {
    let (node, cable, sidecar) = start();
    let (mut client, mut direct, payload) =
        (Wire::connect(sidecar.addr), Wire::connect(node.addr), "x".repeat(200_000));
    client.say("hello 3;subscribe a;psubscribe a*");
    cable.cut_after(Some(100_000));
    assert_eq!(direct.say(&format!("publish a {payload};publish a end")), "2;2");
    assert_eq!(
        client.hear(4).replace(&payload, "long"),
        "message a long;pmessage a* a long;message a end;pmessage a* a end"
    );
    assert!(cable.cut_after(None), "the link was cut in the payload");
}

#[test]
fn the_node_knows_each_client_and_does_not_count_the_link() {
    let (node, _cable, _) = start();
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let [mut one, mut other, mut direct] = [sidecar.addr, sidecar.addr, node.addr].map(Wire::connect);
    assert_eq!([one.say("client setname one"), other.say("client setname other")], ["OK"; 2]);
    let info = one.say("client info");
    let addr = info.split(' ').find_map(|field| field.strip_prefix("addr=")).expect("an address");
    assert_eq!(direct.say(&format!("client kill addr {addr}")), "1");
    wait_for_close(&sidecar, "closed_by_node");
    assert_eq!(other.say("client getname"), "other");
    wait_for_page(node.admin, "/metrics", 200, "\ncarillon_clients 2");
}

#[test]
fn passwords_and_events_are_encrypted_by_default() {
    let ((_node, cable, sidecar), redis) = (start(), Server::redis());
    let tap = Cable::to(redis.addr);
    for (cable, addr, is_readable) in [(&tap, tap.addr, true), (&cable, sidecar.addr, false)] {
        cable.record();
        let mut client = Wire::connect(addr);
        client.say("hello 3;auth default marked-password;subscribe a");
        Wire::connect(addr).say("publish a marked-event");
        assert_eq!(client.hear(1), "message a marked-event");
        let seen = String::from_utf8_lossy(&cable.recorded()).into_owned();
        assert_eq!(["marked-password", "marked-event"].map(|text| seen.contains(text)), [is_readable; 2]);
    }
}

#[test]
fn with_the_certificate_of_its_nodes_it_talks_to_no_other_server() {
    let authority = Authority::new();
    let text = |path: &Path| path.display().to_string();
    let [(cert, key), (next_cert, next_key)] = ["link", "next"].map(|name| authority.sign(name, &[]));
    let node = Server::carillon(&["--link-cert-file", &text(&cert), "--link-key-file", &text(&key)]);
    let known = authority.path("known.pem");
    std::fs::copy(&cert, &known).expect("copies");
    let flags = ["--link-cert-file", &text(&known), "--patience-s", "1"];
    assert_eq!(Wire::connect(Server::sidecar(&[node.addr], &flags).addr).say("ping"), "PONG");

    let (impostor, eavesdropper) = (Server::carillon(&[]), Cable::decrypting(node.addr));
    eavesdropper.record();
    for addr in [impostor.addr, eavesdropper.addr] {
        let sidecar = Server::sidecar(&[addr], &flags);
        let mut client = Wire::connect(sidecar.addr);
        client.tell("auth marked-password");
        wait_for_readiness(&sidecar, 503, "its certificate is not in --link-cert-file");
        assert_eq!(client.bytes_until_end(), b"");
    }
    assert!(!String::from_utf8_lossy(&eavesdropper.recorded()).contains("marked-password"));

    // The sidecars get both certificates, and then the nodes the next one.
    let renewed =
        Server::carillon(&["--link-cert-file", &text(&next_cert), "--link-key-file", &text(&next_key)]);
    let sidecar = Server::sidecar(&[renewed.addr], &flags);
    wait_for_readiness(&sidecar, 503, "its certificate is not in --link-cert-file");
    let both = [&cert, &next_cert]
        .map(|file| std::fs::read(file).expect("reads").trim_ascii_end().to_vec())
        .concat();
    std::fs::write(&known, both).expect("writes");
    wait_for_readiness(&sidecar, 200, "ready");
}

#[test]
fn a_port_with_tls_takes_a_link_but_no_other_plain_command() {
    let authority = Authority::new();
    let files = ["link", "port"].map(|name| authority.sign(name, &[]));
    let [[link_cert, link_key], [cert, key]] =
        files.map(|(cert, key)| [cert, key].map(|path| path.display().to_string()));
    let ca = authority.path("ca.pem").display().to_string();
    let tls = [
        "--tls-cert-file",
        &cert,
        "--tls-key-file",
        &key,
        "--link-cert-file",
        &link_cert,
        "--link-key-file",
        &link_key,
    ];
    let node = Server::carillon_tls_only(&[&tls[..], &["--tls-only"]].concat());
    let sidecar = Server::sidecar(&[node.addr], &["--link-cert-file", &link_cert]);
    assert_eq!(Wire::connect(sidecar.addr).say("set key 1"), "OK");
    for requests in ["del key", "CARILLON LINK;del key"] {
        let mut plain = Wire::connect(node.addr);
        plain.tell(requests);
        assert!(!plain.bytes_until_end().starts_with(b"+"));
    }
    assert_eq!(Wire::connect(sidecar.addr).say("get key"), "1");

    let strict = Server::carillon_tls_only(
        &[&tls[..], &["--tls-only", "--tls-client-auth", "required", "--tls-ca-file", &ca]].concat(),
    );
    wait_for_readiness(&Server::sidecar(&[strict.addr], &[]), 503, "needs TLS");
}

/// The sidecar's end of a link on a Unix socket, which has no encryption.
struct RawLink(UnixStream, Vec<u8>);

impl RawLink {
    fn open(path: &Path) -> Self {
        let mut socket = UnixStream::connect(path).expect("the node accepts");
        socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
        socket.write_all(&command(&["carillon", "link"])).expect("the node reads");
        socket.read_exact(&mut [0; b"+OK\r\n".len()]).expect("the node answers");
        Self(socket, Vec::new())
    }

    fn send(&mut self, kind: Kind, lane: LaneId, content: &[u8]) {
        let mut frame = Vec::new();
        link::write(&mut frame, kind, &[lane], content);
        // The node may have closed the link.
        let _ = self.0.write_all(&frame);
    }

    fn open_lane(&mut self, lane: LaneId) {
        self.send(Kind::Open, lane, [1, u32::MAX].map(u32::to_le_bytes).as_flattened());
    }

    /// The next data for any lane; `None` at the end of the link.
    fn data(&mut self) -> Option<String> {
        loop {
            let mut rest = &self.1[..];
            if let Some(frame) = Frame::take(&mut rest).expect("the node keeps the protocol") {
                let data =
                    (frame.kind == Kind::Data).then(|| String::from_utf8_lossy(frame.content).into_owned());
                self.1 = rest.to_vec();
                if data.is_some() {
                    return data;
                }
                continue;
            }
            let mut bytes = [0; 4096];
            match self.0.read(&mut bytes) {
                Ok(len @ 1..) => self.1.extend(&bytes[..len]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("the node is silent"),
                _ => return None,
            }
        }
    }

    fn say(&mut self, lane: LaneId, request: &str) -> String {
        self.send(Kind::Data, lane, format!("{request}\r\n").as_bytes());
        self.data().expect("a reply")
    }
}

fn node_with_unix_socket() -> (Server, tempfile::TempDir) {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Server::carillon(&[
        "--shards",
        "1",
        "--client-unix",
        &folder.path().join("socket").display().to_string(),
    ]);
    Wire::connect(node.addr).say("config set requirepass secret");
    (node, folder)
}

#[test]
fn a_lane_reaches_no_session_of_another_one() {
    let (node, folder) = node_with_unix_socket();
    let [mut own, mut other] = [(); 2].map(|()| RawLink::open(&folder.path().join("socket")));
    own.open_lane(0);
    assert_eq!(own.say(0, "auth secret"), "+OK\r\n");

    // Neither another link with the same number, nor another lane of the same link.
    other.send(Kind::Data, 0, b"set k stranger\r\n");
    other.send(Kind::Close, 0, b"");
    for (link, lane) in [(&mut other, 0), (&mut own, 1)] {
        link.open_lane(lane);
        assert!(link.say(lane, "set k stranger").starts_with("-NOAUTH"));
        assert!(link.say(lane, "carillon link").starts_with("-ERR cannot begin a link"));
    }
    assert_eq!(own.say(0, "get k"), "$-1\r\n");

    // Nor a client whose bytes look like frames.
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let [mut member, mut stranger] = [sidecar.addr; 2].map(Wire::connect);
    member.say("auth secret");
    let mut frames = Vec::new();
    link::write(&mut frames, Kind::Data, &[0, 1, 2], b"\r\nset k stranger\r\n");
    stranger.send(&[command(&["carillon", "link"]), frames, command(&["quit"])].concat());
    assert!(stranger.bytes_until_end().starts_with(b"-"));
    assert_eq!(member.say("get k"), "null");
}

#[test]
fn a_link_that_breaks_the_protocol_harms_only_itself() {
    let (node, folder) = node_with_unix_socket();
    let mut bystander = Wire::connect(node.addr);
    bystander.say("auth secret");

    let mut greedy = RawLink::open(&folder.path().join("socket"));
    greedy.open_lane(0);
    greedy.say(0, "auth secret");
    greedy.send(Kind::Data, 0, b"client pause 100000 write\r\nset k v\r\n");
    assert_eq!(greedy.data().as_deref(), Some("+OK\r\n"));
    (0..3).for_each(|_| greedy.send(Kind::Data, 0, &vec![b' '; FIRST_WINDOW_BYTES as usize]));
    assert_eq!(greedy.data(), None, "it has sent more than its credit");
    bystander.say("client unpause");

    let mut random = fastrand::Rng::new();
    eprintln!("seed {}", random.get_seed());
    let contents: [&[u8]; 7] = [
        b"",
        b"auth secret\r\n",
        b"subscribe a\r\n",
        b"publish a x\r\n",
        b"quit\r\n",
        &[200, 0, 0, 0],
        &[9; 8],
    ];
    for _ in 0..200 {
        let mut link = RawLink::open(&folder.path().join("socket"));
        (0..4).for_each(|lane| link.open_lane(lane));
        for _ in 0..30 {
            let kind =
                if random.u8(..8) == 0 { Kind::ALL[random.usize(..Kind::ALL.len())] } else { Kind::Data };
            link.send(kind, random.u32(..5), contents[random.usize(..contents.len())]);
        }
    }
    wait_for(&mut bystander, "pubsub numsub a", "a 0");
    wait_for_page(node.admin, "/metrics", 200, "\ncarillon_clients 1");
    assert!(node.closed("panic") < 1.0);
}

#[test]
fn a_next_node_that_has_waited_too_long_for_the_login_closes_no_client() {
    let (_node, folder) = node_with_unix_socket();
    let [of_node, own] = ["socket", "impatient"].map(|name| folder.path().join(name));
    let listener = UnixListener::bind(&own).expect("a new path");
    let impatience = Arc::new(Once::new());
    let had_effect = Arc::clone(&impatience);
    thread::spawn(move || {
        for mut sidecar in listener.incoming().flatten() {
            let (mut node, impatience) =
                (UnixStream::connect(&of_node).expect("accepts"), Arc::clone(&impatience));
            let (mut from, mut to) =
                (node.try_clone().expect("a socket"), sidecar.try_clone().expect("a socket"));
            thread::spawn(move || std::io::copy(&mut from, &mut to));
            thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(len @ 1..) = sidecar.read(&mut bytes) {
                    if String::from_utf8_lossy(&bytes[..len]).contains("SESSION") {
                        impatience.call_once(|| {
                            let lane = Frame::take(&mut &bytes[..len])
                                .ok()
                                .flatten()
                                .expect("a frame")
                                .lanes()
                                .collect::<Vec<_>>();
                            let mut notice = Vec::new();
                            link::write(
                                &mut notice,
                                Kind::Data,
                                &lane,
                                b">2\r\n$15\r\ncarillon-closed\r\n$12\r\nauth_timeout\r\n",
                            );
                            sidecar.write_all(&notice).expect("the sidecar reads");
                        });
                    }
                    let _ = node.write_all(&bytes[..len]);
                }
            });
        }
    });
    let (_sidecar, addr, _) = logging(&["--to", &format!("unix://{}", own.display())], &[]);
    assert_eq!(Wire::connect(addr).say("auth secret;ping"), "OK;PONG");
    assert!(had_effect.is_completed());
}

/// The node then looked at the lane's seat, which was free, and ended with a panic.
#[test]
fn a_lane_may_end_while_its_link_is_blocked() {
    let (node, folder) = node_with_unix_socket();
    let (mut link, mut publisher) = (RawLink::open(&folder.path().join("socket")), Wire::connect(node.addr));
    (0..2).for_each(|lane| link.open_lane(lane));
    link.say(0, "auth secret");
    link.say(0, "subscribe a");
    publisher.say(&format!("auth secret;publish a {}", "x".repeat(4 * MIB)));
    link.send(Kind::Data, 1, b"quit\r\n");
    node.wait_for_closed("quit", 1.0);
    thread::sleep(Duration::from_millis(1500));
    assert_eq!(publisher.say("pubsub numsub a"), "a 1");
}

#[test]
fn a_client_that_leaves_at_once_is_served_beside_a_full_node() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    // From any other node, the first client would rightly move to the home.
    let (addrs, home) = (cluster.client_addrs(), cluster.wait_for_leader(&[0, 1, 2]));
    let cable = Cable::to(addrs[home]);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let mut first = Wire::connect(sidecar.addr);
    let id = first.say("client id");
    assert_eq!(Wire::connect(addrs[home]).say("config set maxclients 1"), "OK");
    cable.lead_to(addrs[(home + 1) % 3]);
    (0..20).for_each(|_| Wire::connect(sidecar.addr).tell("incr n"));
    wait_for(&mut first, "get n", "20");
    assert_eq!(first.say("client id"), id);
}

#[test]
fn stalled_subscribers_of_short_messages_stay_beside_a_reader() {
    let (node, _cable, sidecar) = start();
    let (mut stalled, mut publisher) = (subscribers(&sidecar, 101), Wire::connect(node.addr));
    let (mut reader, payload) = (stalled.pop().expect("one more"), "x".repeat(100));
    for _ in 0..40 {
        (0..1000).for_each(|_| publisher.tell(&format!("publish a {payload}")));
        publisher.hear(1000);
        expect_messages(&mut reader, &payload, 1000);
    }
    assert!(sidecar.resident_bytes_peak() < 128 * MIB as u64, "{}", sidecar.resident_bytes_peak());
    assert_eq!(publisher.say("pubsub numsub a"), "a 101");
    expect_messages(&mut stalled[0], &payload, 40_000);
}

#[test]
fn a_node_that_sends_nonsense_in_a_lane_reaches_no_client() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("socket");
    let listener = UnixListener::bind(&path).expect("a new path");
    let nonsense: [(Kind, &[u8]); 6] = [
        (Kind::Data, b"HTTP/1.1 400"),
        (Kind::Data, b"$99999999999\r\n"),
        (Kind::Data, b">2\r\n$16\r\ncarillon-message\r\n:1\r\n"),
        (Kind::PayloadEnd, b"without a head\r\n"),
        (Kind::Credit, b"?"),
        (Kind::Open, b""),
    ];
    thread::spawn(move || {
        for (mut socket, (kind, content)) in listener.incoming().flatten().zip(nonsense.into_iter().cycle()) {
            thread::spawn(move || {
                let mut frames = b"+OK\r\n".to_vec();
                NodeState::default().write(&mut frames);
                let _ = socket.write_all(&frames);
                let mut bytes = [0; 4096];
                while let Ok(len @ 1..) = socket.read(&mut bytes) {
                    if let Ok(Some(frame)) = Frame::take(&mut &bytes[..len]) {
                        frames.clear();
                        link::write(&mut frames, kind, &frame.lanes().collect::<Vec<_>>(), content);
                        return drop(socket.write_all(&frames));
                    }
                }
            });
        }
    });
    let (mut sidecar, addr, _) =
        logging(&["--to", &format!("unix://{}", path.display()), "--patience-s", "2"], &[]);
    let mut client = Wire::connect(addr);
    client.tell("subscribe a");
    assert!(!sidecar.errors_until(&["connection closed", "no_node"]).contains("panic"));
    assert_eq!(client.bytes_until_end(), b"");
}
