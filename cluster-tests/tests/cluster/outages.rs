//! While the majority is away, clients behind sidecars only wait. They get a gap only if messages can really be gone.
//! `compat/outages.test.mjs` has the same with real libraries, beside a Redis.

use std::{
    fs,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use carillon_client::{Client, Event};
use carillon_cluster_tests::{
    Cable, Cluster, ClusterSettings, Node, PATIENCE, Path, Server, Signal, SmallDisk, Wire, eventually,
};

use crate::ms;

const ALL: [usize; 3] = [0, 1, 2];

/// Longer than a lease and than the eviction time.
const OUTAGE: Duration = Duration::from_secs(4);

/// A publisher and a subscriber behind each sidecar. Publishers do not wait for replies, like an adapter. Each fifth message is that of a script.
pub(crate) struct Events {
    is_over: Arc<AtomicBool>,
    /// The last number of each publisher, and the last one of it that each subscriber has got.
    sent: Vec<Arc<AtomicU64>>,
    heard: Vec<Arc<[AtomicU64]>>,
    threads: Vec<JoinHandle<()>>,
}

impl Events {
    pub(crate) fn start(sidecars: &[Server]) -> Self {
        let (is_over, mut threads) = (Arc::<AtomicBool>::default(), Vec::new());
        let mut subscribe = |sidecar: &Server| {
            let heard: Arc<[AtomicU64]> = sidecars.iter().map(|_| AtomicU64::new(0)).collect();
            let (mut wire, last) = (Wire::connect(sidecar.addr), Arc::clone(&heard));
            assert_eq!(wire.say("subscribe events"), "subscribe events 1");
            threads.push(thread::spawn(move || listen(wire, &last)));
            heard
        };
        let heard = sidecars.iter().map(&mut subscribe).collect();
        let publish = |(index, sidecar): (usize, &Server)| {
            let (sent, addr, is_over) = (Arc::<AtomicU64>::default(), sidecar.addr, Arc::clone(&is_over));
            let last = Arc::clone(&sent);
            threads.push(thread::spawn(move || publish(addr, index, &last, &is_over)));
            sent
        };
        let sent = sidecars.iter().enumerate().map(publish).collect();
        let events = Self { is_over, sent, heard, threads };
        events.wait_until_they_flow();
        events
    }

    /// Waits until every subscriber has got a message that each publisher sends from now on.
    pub(crate) fn wait_until_they_flow(&self) {
        let sent: Vec<u64> = self.sent.iter().map(|sent| sent.load(Relaxed)).collect();
        let has_later =
            |heard: &Arc<[AtomicU64]>| heard.iter().zip(&sent).all(|(last, sent)| last.load(Relaxed) > *sent);
        let flow = || {
            assert!(
                !self.threads.iter().any(JoinHandle::is_finished),
                "a client has failed; see its panic above"
            );
            self.heard.iter().all(has_later).then_some(())
        };
        assert!(
            eventually(PATIENCE, flow).is_some(),
            "after {sent:?}, subscribers have only {:?}",
            self.heard
        );
    }

    /// Fails unless every subscriber has got every message once and in order, on its first connection.
    pub(crate) fn finish(self) {
        self.wait_until_they_flow();
        self.is_over.store(true, Relaxed);
        self.threads.into_iter().for_each(|thread| thread.join().expect("no client has failed"));
    }
}

fn publish(addr: SocketAddr, index: usize, sent: &AtomicU64, is_over: &AtomicBool) {
    let mut wire = Wire::connect(addr);
    while !is_over.load(Relaxed) {
        let number = sent.fetch_add(1, Relaxed) + 1;
        wire.tell(&if number.is_multiple_of(5) {
            format!("eval redis.call('incr','n')redis.call('publish','events',ARGV[1]) 0 {index}:{number}")
        } else {
            format!("publish events {index}:{number}")
        });
        thread::sleep(ms(20));
    }
    let replies = wire.hear(sent.load(Relaxed) as usize);
    assert!(replies.split(';').all(|reply| reply == "null" || reply.parse::<u64>().is_ok()), "{replies}");
    wire.say(&format!("publish events {index}:end"));
}

fn listen(mut wire: Wire, heard: &[AtomicU64]) {
    wire.socket.set_read_timeout(None).expect("a socket");
    let mut ended = 0;
    while ended < heard.len() {
        let message = wire.hear(1);
        let (index, number) =
            message.strip_prefix("message events ").and_then(|text| text.split_once(':')).expect(&message);
        if number == "end" {
            ended += 1;
        } else {
            let expected = heard[index.parse::<usize>().expect("a publisher")].fetch_add(1, Relaxed) + 1;
            assert_eq!(number, expected.to_string(), "the next message of publisher {index}");
        }
    }
}

/// Three nodes, and a sidecar for each of them at first.
fn busy_cluster(settings: ClusterSettings) -> (Cluster, [Server; 3], Events) {
    let cluster = Cluster::form(settings);
    let sidecars = ALL.map(|_| Server::sidecar(&cluster.client_addrs(), &[]));
    let events = Events::start(&sidecars);
    (cluster, sidecars, events)
}

fn default_times() -> ClusterSettings {
    ClusterSettings::with_default_times(3)
}

pub(crate) fn pause(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|node| cluster.stop(*node));
    thread::sleep(OUTAGE);
    nodes.iter().for_each(|node| cluster.go_on(*node));
}

#[test]
fn an_outage_of_the_network_is_only_a_pause() {
    let (cluster, _sidecars, events) = busy_cluster(default_times());
    cluster.network.set_all(Path::CUT);
    thread::sleep(OUTAGE);
    cluster.network.heal();
    events.finish();
    assert!(cluster.nodes.iter().all(|node| node.metric("carillon_fences_total") >= Some(1.0)));
}

#[test]
fn a_stall_of_the_majority_is_only_a_pause() {
    let (mut cluster, _sidecars, events) = busy_cluster(ClusterSettings { shards: 2, ..default_times() });
    pause(&mut cluster, &ALL);
    events.wait_until_they_flow();
    pause(&mut cluster, &[0, 1]);
    events.finish();
}

/// In service, a node forgets a departed one after six eviction times.
#[test]
fn time_without_service_does_not_use_up_the_history() {
    let settings = ClusterSettings { recent: ms(1000), ..ClusterSettings::of(3) };
    let (outage, (cluster, _sidecars, events)) = (7 * settings.eviction, busy_cluster(settings));
    cluster.network.set_all(Path::CUT);
    thread::sleep(outage);
    cluster.network.heal();
    events.finish();
}

/// The node that remains has every message, and knows that the first one has acknowledged nothing since its death.
#[test]
fn a_second_node_restarts_while_one_is_dead() {
    let (mut cluster, _sidecars, events) = busy_cluster(default_times());
    cluster.nodes[0].kill();
    cluster.wait_until_serving(&[1, 2]);
    assert_eq!(cluster.nodes[1].terminate(), Some(0));
    cluster.nodes[1].start();
    events.wait_until_they_flow();
    cluster.nodes[2].kill();
    cluster.nodes[2].start();
    events.finish();
}

#[test]
fn all_nodes_stop_at_once_and_lose_nothing() {
    let (mut cluster, _sidecars, events) = busy_cluster(default_times());
    cluster.terminate_at_once(&ALL);
    cluster.nodes.iter_mut().for_each(Node::start);
    events.finish();
    assert!(cluster.nodes.iter().all(|node| !node.data.join("history").exists()), "payloads stay on no disk");
}

/// The subscriber is away while its messages are published. It then reaches only a node that has never had them.
#[test]
fn a_restarted_node_fetches_what_a_subscriber_has_missed() {
    let mut cluster = Cluster::form(default_times());
    let cable = Cable::to(cluster.nodes[0].client);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let (mut subscriber, mut publisher) =
        (Wire::connect(sidecar.addr), Wire::connect(cluster.nodes[1].client));
    subscriber.say("subscribe a");
    cluster.nodes[0].kill();
    // More than one answer of another node.
    let payloads: Vec<String> = (0..20).map(|number| format!("{number}{}", "x".repeat(50_000))).collect();
    payloads.iter().for_each(|payload| drop(publisher.say(&format!("publish a {payload}"))));
    cluster.nodes[0].start();
    payloads.iter().for_each(|payload| assert_eq!(subscriber.hear(1), format!("message a {payload}")));
    assert!(sidecar.metric("carillon_sidecar_moves_total{cause=\"gap\"}") < 1.0, "no node has refused");
}

/// A node without a cluster, with a subscriber behind a sidecar.
struct Single {
    node: Server,
    folder: tempfile::TempDir,
    subscriber: Wire,
    sidecar: Server,
}

impl Single {
    fn start() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let node = Server::carillon(&["--data-dir", folder.path().to_str().expect("text")]);
        let sidecar = Server::sidecar(&[node.addr], &[]);
        let mut subscriber = Wire::connect(sidecar.addr);
        subscriber.say("subscribe a");
        Self { node, folder, subscriber, sidecar }
    }

    /// Restarts the node in order, and passes it the path of its history meanwhile.
    fn restart(&mut self, meanwhile: impl FnOnce(&std::path::Path)) {
        assert!(self.node.stop());
        meanwhile(&self.folder.path().join("history"));
        self.node.start_again();
        assert_eq!(Wire::connect(self.node.addr).say("ping"), "PONG");
    }

    fn assert_gap(mut self) {
        assert_eq!(self.subscriber.bytes_until_end(), b"");
    }
}

#[test]
fn the_only_node_restarts_and_loses_nothing() {
    let mut node = Server::carillon(&[]);
    let sidecars = [(); 2].map(|()| Server::sidecar(&[node.addr], &[]));
    let events = Events::start(&sidecars);
    for _ in 0..3 {
        assert!(node.stop());
        node.start_again();
        events.wait_until_they_flow();
    }
    events.finish();
}

/// The node answered without the subscribers that it had just closed, and without those that were not back yet.
#[test]
fn counts_stay_right_while_the_only_node_restarts() {
    let mut single = Single::start();
    let other = Server::sidecar(&[single.node.addr], &[]);
    let mut asker = Wire::connect(other.addr);
    let mut count = move || assert_eq!(asker.say("pubsub numsub a;pubsub numsub b"), "a 1;b 0");
    for _ in 0..3 {
        count();
        thread::scope(|scope| {
            let restart = scope.spawn(|| {
                single.sidecar.signal(Signal::STOP);
                single.restart(|_| {});
                thread::sleep(ms(300));
                single.sidecar.signal(Signal::CONT);
            });
            while !restart.is_finished() {
                count();
            }
        });
    }
}

/// The subscriber also lost what was published while its library reconnected.
#[test]
fn after_a_gap_a_subscriber_continues_where_it_was_closed() {
    let mut single = Single::start();
    single.subscriber.say("psubscribe b*");
    single.restart(|file| fs::remove_file(file).expect("the node has left its history"));
    let mut publisher = Wire::connect(single.node.addr);
    assert_eq!(single.subscriber.bytes_until_end(), b"");
    publisher.say("publish a 2;publish b 3;publish a 4;publish c 5");

    let [mut stranger, mut other_user, mut again, mut later] =
        [(); 4].map(|()| Wire::connect(single.sidecar.addr));
    publisher.say("acl setuser new on >pw &* +@all");
    assert_eq!(
        other_user.say("auth new pw;subscribe a;psubscribe b*;ping"),
        "OK;subscribe a 1;psubscribe b* 2;pong "
    );
    assert_eq!(stranger.say("subscribe a;subscribe c;ping"), "subscribe a 1;subscribe c 2;pong ");
    again.tell("client setname again;subscribe a;psubscribe b*");
    assert_eq!(again.hear(6), "OK;subscribe a 1;psubscribe b* 2;message a 2;pmessage b* b 3;message a 4");
    later.say("subscribe a;psubscribe b*");
    publisher.say("publish a 6");
    assert_eq!([again.hear(1), later.hear(1), other_user.hear(1)], ["message a 6"; 3]);
}

/// It has been told of a loss already. Another close would be followed by yet another.
#[test]
fn a_subscriber_that_returns_too_late_after_a_gap_stays() {
    let mut node = Server::carillon(&["--recent-bytes-max", "0"]);
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.say("subscribe a");
    node.kill();
    node.start_again();
    assert_eq!(subscriber.bytes_until_end(), b"");
    let mut publisher = Wire::connect(node.addr);
    (0..4).for_each(|_| drop(publisher.say(&format!("publish a {}", "x".repeat(1 << 20)))));

    let mut again = Wire::connect(sidecar.addr);
    assert_eq!(again.say("subscribe a;ping"), "subscribe a 1;pong ");
    publisher.say("publish a 1");
    assert_eq!(again.hear(1), "message a 1");
    thread::sleep(ms(2500));
    assert_eq!(again.say("ping"), "pong ");
}

/// The positions were ahead of the restored log, so the messages of scripts looked like copies.
#[tokio::test(flavor = "multi_thread")]
async fn after_the_volumes_go_back_messages_of_scripts_arrive() {
    let script = |text: &str| format!("eval redis.call('incr','n')redis.call('publish','a','{text}') 0");
    let mut cluster = Cluster::form(default_times());
    let (nodes, sidecar) = (cluster.client_addrs(), Server::sidecar(&cluster.client_addrs(), &[]));
    Wire::connect(nodes[0]).say(&script("first"));
    let copy = |from: &std::path::Path, to: &std::path::Path| {
        let _ = fs::remove_dir_all(to);
        assert!(
            std::process::Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success()
        );
    };
    cluster.nodes.iter_mut().for_each(Node::stop);
    cluster.nodes.iter().for_each(|node| copy(&node.data, &node.data.with_extension("snapshot")));
    ALL.into_iter().for_each(|node| cluster.go_on(node));
    cluster.wait_until_serving(&ALL);

    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.say("subscribe a");
    let client = Client::new(&nodes[0].to_string()).expect("an address");
    let mut events = client.subscribe(["a"]).await.expect("a node answers");
    let mut wait_for = async |text: &str| loop {
        match tokio::time::timeout(PATIENCE, events.next()).await.expect(text).expect("it goes on") {
            Ok(Event::Message(message)) if message.payload == text => break,
            Ok(Event::Gap(_)) if text == "a gap" => break,
            _ => {}
        }
    };
    Wire::connect(nodes[0]).say(&[&*script("undone"); 100].join(";"));
    Wire::connect(nodes[0]).say(&script("last"));
    subscriber.hear(101);
    wait_for("last").await;

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter().for_each(|node| copy(&node.data.with_extension("snapshot"), &node.data));
    cluster.start();
    subscriber.socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
    assert_eq!(subscriber.bytes_until_end(), b"");
    let (mut again, mut publisher) = (Wire::connect(sidecar.addr), Wire::connect(nodes[0]));
    again.say("subscribe a");
    // NUMSUB already counts the client while it asks the nodes for what it has missed, and its gap includes that time.
    wait_for("a gap").await;
    cluster.wait("both are back", || (publisher.say("pubsub numsub a") == "a 2").then_some(()));
    publisher.say(&script("new"));
    assert_eq!(again.hear(1), "message a new");
    wait_for("new").await;
}

#[test]
fn a_damaged_history_gives_a_gap() {
    let mut single = Single::start();
    single.restart(|file| {
        let mut bytes = fs::read(file).expect("the node has left its history");
        bytes[50] ^= 1;
        fs::write(file, bytes).expect("it is writable");
    });
    single.assert_gap();
}

#[test]
fn the_history_of_an_earlier_run_gives_a_gap() {
    let (mut single, mut earlier) = (Single::start(), Vec::new());
    single.restart(|file| earlier = fs::read(file).expect("the node has left its history"));
    single.restart(|file| fs::write(file, earlier).expect("it is writable"));
    single.assert_gap();
}

#[test]
fn without_resuming_clients_no_payload_reaches_the_disk() {
    let mut cluster = Cluster::form(default_times());
    Wire::connect(cluster.nodes[0].client).say("publish a secret");
    for node in &mut cluster.nodes {
        assert_eq!(node.terminate(), Some(0));
        assert!(!node.data.join("history").exists(), "{}", node.name);
    }
}

/// Whether the history that a stopped node has left shows this payload, and whether it is long enough to contain it.
fn shown_and_contained(node: &Node, payload: &str) -> (bool, bool) {
    let file = fs::read(node.data.join("history")).expect("the node has left its records");
    (String::from_utf8_lossy(&file).contains(&payload[..32]), file.len() > payload.len())
}

/// The payloads lay in `history` in clear text, for ever if the node was removed.
#[test]
fn payloads_reach_a_disk_only_without_a_majority_and_encrypted() {
    let mut cluster = Cluster::form(ClusterSettings { has_secret: true, ..default_times() });
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.say("subscribe a");
    sidecar.signal(Signal::STOP);
    let payload = "private".repeat(2000);
    Wire::connect(cluster.nodes[0].client).say(&format!("publish a {payload}"));
    // The first node returns without the message, so the others are no longer a majority for it.
    for (index, is_saved) in [(0, false), (1, true), (2, true)] {
        assert_eq!(cluster.nodes[index].terminate(), Some(0));
        assert_eq!(shown_and_contained(&cluster.nodes[index], &payload), (false, is_saved), "node {index}");
        cluster.nodes[index].start();
        cluster.wait_until_serving(&ALL);
    }
    sidecar.signal(Signal::CONT);
    assert_eq!(subscriber.hear(1), format!("message a {payload}"));
}

#[test]
fn a_hung_write_of_the_history_does_not_block_the_stop() {
    let mut single = Single::start();
    let file = single.folder.path().join("history");
    // Nobody reads this pipe, so a write of more than its buffer never ends.
    assert!(std::process::Command::new("mkfifo").arg(&file).status().expect("mkfifo can be run").success());
    Wire::connect(single.node.addr).say(&format!("publish other {}", "x".repeat(1 << 20)));
    single.restart(|file| fs::remove_file(file).expect("it is still there"));
    single.assert_gap();
}

#[test]
fn a_full_disk_does_not_block_the_stop() {
    let Some(disk) = SmallDisk::mount(64) else { return };
    let mut node = Server::carillon(&["--data-dir", disk.data().to_str().expect("text")]);
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.say("subscribe a");
    Wire::connect(node.addr).say(&format!("publish other {}", "x".repeat(20 << 20)));
    disk.fill();
    assert!(node.stop());
    assert!(!disk.data().join("history").exists());
    node.start_again();
    assert_eq!(subscriber.bytes_until_end(), b"");
}
