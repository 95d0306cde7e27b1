//! `carillon bridge` between a redis-server and Carillon, with clients at both that count.

use std::{collections::HashMap, net::SocketAddr, time::Duration};

use carillon_client::{Client, Event};
use carillon_cluster_tests::{Cable, Ports, Running, Server, Signal, Wire, eventually, http};
use carillon_proto::resp::Value;
use tokio::time::timeout;

const PATIENCE: Duration = Duration::from_secs(20);

/// A running bridge, and the address of its metrics.
pub(crate) struct Bridge {
    pub(crate) process: Running,
    metrics: SocketAddr,
    _ports: Ports,
}

impl Bridge {
    pub(crate) fn start(from: &Server, to: &Server) -> Self {
        Self::between(&from.addr.to_string(), &to.addr.to_string())
    }

    pub(crate) fn between(from: &str, to: &str) -> Self {
        Self::with(from, to, &[])
    }

    pub(crate) fn with(from: &str, to: &str, flags: &[&str]) -> Self {
        let mut ports = Ports::take();
        let metrics = ports.next_addr();
        let process = Running::start(
            &[&["bridge", "--from", from, "--to", to, "--metrics-addr", &metrics.to_string()], flags]
                .concat(),
        );
        Self { process, metrics, _ports: ports }
    }

    fn is_active(&self) -> Option<()> {
        (http::metric(self.metrics, "carillon_bridge_active")? > 0.0).then_some(())
    }

    pub(crate) fn active(from: &Server, to: &Server) -> Self {
        Self::start(from, to).at_work()
    }

    pub(crate) fn at_work(self) -> Self {
        eventually(PATIENCE, || self.is_active()).expect("it publishes when it has seen no other bridge");
        self
    }

    /// The bridge's lost messages, for all reasons.
    fn lost(&self) -> String {
        let (_, text) = http::get(self.metrics, "/metrics").expect("it runs");
        text.lines()
            .filter(|line| line.starts_with("carillon_bridge_lost_total") && !line.ends_with(" 0"))
            .collect()
    }
}

fn client(server: &Server) -> Client {
    Client::new(&server.addr.to_string()).expect("an address")
}

/// Publishes numbered messages at a broker. Each publisher has its own channel.
async fn publish(server: &Server, publisher: &str, numbers: std::ops::Range<u32>, pause: Duration) {
    let client = client(server);
    for number in numbers {
        let payload = [b"\0\xff\r\n", &number.to_be_bytes()[..]].concat();
        client.publish(format!("news.{publisher}"), payload).await.expect("is published");
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Listens until it has the last message of every publisher, then a little longer. Checks that each message arrived
/// once and in order.
async fn hear_all(mut subscription: carillon_client::Subscription, publishers: usize, count: u32) {
    let mut heard: HashMap<String, Vec<u32>> = HashMap::new();
    let is_complete = |heard: &HashMap<String, Vec<u32>>| {
        heard.len() == publishers && heard.values().all(|numbers| numbers.last() == Some(&(count - 1)))
    };
    loop {
        let patience = if is_complete(&heard) { Duration::from_millis(500) } else { PATIENCE };
        match timeout(patience, subscription.next()).await {
            Ok(Some(Ok(Event::Message(message)))) => {
                let number = message.payload[4..].try_into().map(u32::from_be_bytes).expect("a number");
                let channel = String::from_utf8_lossy(&message.channel).into_owned();
                heard.entry(channel).or_default().push(number);
            }
            Ok(other) => panic!("{other:?}"),
            Err(_) => break,
        }
    }
    for (channel, numbers) in &heard {
        let gap = numbers.iter().zip(0..).find(|(number, expected)| *number != expected);
        assert_eq!((gap, numbers.len()), (None, count as usize), "{channel}");
    }
    assert_eq!(heard.len(), publishers);
}

#[tokio::test]
async fn messages_cross_once_and_in_order() {
    const COUNT: u32 = 3_000;
    let (redis, carillon) = (Server::redis(), Server::carillon(&["--shards", "2"]));
    let bridge = Bridge::active(&redis, &carillon);
    let at_redis = client(&redis).psubscribe(["news.*"]).await.expect("may");
    let at_carillon = client(&carillon).psubscribe(["news.*"]).await.expect("may");
    let none = Duration::ZERO;
    tokio::join!(
        publish(&redis, "a", 0..COUNT, none),
        publish(&redis, "b", 0..COUNT, none),
        publish(&carillon, "c", 0..COUNT, none),
        publish(&carillon, "d", 0..COUNT, none),
        hear_all(at_redis, 4, COUNT),
        hear_all(at_carillon, 4, COUNT),
    );
    assert_eq!(bridge.lost(), "");
}

#[tokio::test]
async fn a_second_bridge_takes_over_without_a_lost_or_doubled_message() {
    const COUNT: u32 = 1_500;
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let mut first = Bridge::active(&redis, &carillon);
    let mut second = Bridge::start(&redis, &carillon);
    let sees_both = || (subscribers(&redis, "numsub", "carillon:bridge") == 2).then_some(());
    eventually(PATIENCE, sees_both).expect("the second one listens");
    // It must listen at both brokers, or it would repeat a message that it has heard at just one.
    (0..2).for_each(|_| drop(second.process.errors_until(&["connected", "pattern"])));
    let at_redis = client(&redis).psubscribe(["news.*"]).await.expect("may");
    let at_carillon = client(&carillon).psubscribe(["news.*"]).await.expect("may");
    let pause = Duration::from_millis(3);
    let kill = async {
        tokio::time::sleep(pause * COUNT / 3).await;
        assert!(second.is_active().is_none(), "one is enough");
        first.process.signal(Signal::KILL);
        first.process.code();
    };
    tokio::join!(
        publish(&redis, "a", 0..COUNT, pause),
        publish(&carillon, "b", 0..COUNT, pause),
        hear_all(at_redis, 2, COUNT),
        hear_all(at_carillon, 2, COUNT),
        kill,
    );
    assert!(second.is_active().is_some());
    assert_eq!(second.lost(), "");
}

#[tokio::test]
async fn a_new_bridge_does_not_repeat_what_it_has_heard_at_one_broker() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let mut first = Bridge::active(&redis, &carillon);
    let at_redis = client(&redis).psubscribe(["news.*"]).await.expect("may");
    let at_carillon = client(&carillon).psubscribe(["news.*"]).await.expect("may");
    let cable = Cable::to(carillon.addr);
    cable.refuse(Some(cable.addr.ip()));
    let mut second = Bridge::between(&redis.addr.to_string(), &cable.addr.to_string());
    second.process.errors_until(&["connected", "pattern"]);
    tokio::join!(publish(&redis, "a", 0..10, Duration::ZERO), publish(&carillon, "b", 0..10, Duration::ZERO));
    let waiting = || http::metric(second.metrics, "carillon_bridge_waiting_bytes{broker=\"to\"}");
    eventually(PATIENCE, || waiting().filter(|bytes| *bytes > 0.0)).expect("it has heard them");

    cable.refuse(None);
    let before_expiry = Duration::from_secs(7);
    eventually(before_expiry, || waiting().filter(|bytes| *bytes == 0.0))
        .expect("the first one confirms them");
    first.process.signal(Signal::KILL);
    first.process.code();
    tokio::join!(
        publish(&redis, "a", 10..20, Duration::ZERO),
        publish(&carillon, "b", 10..20, Duration::ZERO),
        hear_all(at_redis, 2, 20),
        hear_all(at_carillon, 2, 20),
    );
}

#[tokio::test]
async fn messages_wait_for_a_broker_that_restarts() {
    let (mut redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let mut bridge = Bridge::active(&redis, &carillon);
    redis.kill();
    bridge.process.errors_until(&["reconnecting", "from"]);
    publish(&carillon, "a", 0..20, Duration::ZERO).await;
    redis.start_again();
    let at_redis = client(&redis).psubscribe(["news.*"]).await.expect("may");
    hear_all(at_redis, 1, 20).await;
    bridge.process.errors_until(&["may not have crossed", "from"]);
}

#[tokio::test]
async fn a_redis_that_stalls_for_four_seconds_keeps_the_subscription() {
    let (redis, carillon) = (Server::redis_with(&["--enable-debug-command", "yes"]), Server::carillon(&[]));
    let bridge = Bridge::active(&redis, &carillon);
    let at_carillon = client(&carillon).psubscribe(["news.*"]).await.expect("may");
    assert_eq!(Wire::connect(redis.addr).ask(&["DEBUG", "SLEEP", "4"]), Value::Simple("OK".into()));
    tokio::join!(publish(&redis, "a", 0..20, Duration::ZERO), hear_all(at_carillon, 1, 20));
    assert_eq!(bridge.lost(), "");
}

/// The value of PUBSUB NUMSUB or SHARDNUMSUB.
pub(crate) fn subscribers(server: &Server, what: &str, channel: &str) -> i64 {
    match Wire::connect(server.addr).ask(&["pubsub", what, channel]) {
        Value::Array(reply) => match reply[..] {
            [_, Value::Integer(count)] => count,
            _ => panic!("{reply:?}"),
        },
        other => panic!("{other:?}"),
    }
}

#[test]
fn servers_at_both_brokers_count_each_other() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let _bridge = Bridge::active(&redis, &carillon);
    let channel = "socket.io-request#/#";
    let subscribe = |server: &Server| {
        let mut wire = Wire::connect(server.addr);
        wire.ask(&["subscribe", channel]);
        wire.ask(&["ssubscribe", "socket.io#/#"]);
        wire
    };
    let old: Vec<Wire> = (0..3).map(|_| subscribe(&redis)).collect();
    let mut new = vec![subscribe(&carillon)];
    let both_count = |expected: i64| {
        let counts = || {
            [&redis, &carillon].map(|server| {
                (subscribers(server, "numsub", channel), subscribers(server, "shardnumsub", "socket.io#/#"))
            })
        };
        let is_right = || (counts() == [(expected, expected); 2]).then_some(());
        eventually(PATIENCE, is_right).unwrap_or_else(|| panic!("{:?} instead of {expected}", counts()));
    };
    both_count(4);
    new.push(subscribe(&carillon));
    both_count(5);
    drop(old);
    both_count(2);
}

#[test]
fn messages_of_shard_channels_cross() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let bridge = Bridge::active(&redis, &carillon);
    let [mut at_redis, mut at_carillon] = [&redis, &carillon].map(|server| {
        let mut wire = Wire::connect(server.addr);
        wire.ask(&["ssubscribe", "socket.io#/#"]);
        wire
    });
    let crosses = || (subscribers(&redis, "shardnumsub", "socket.io#/#") == 2).then_some(());
    eventually(PATIENCE, crosses).expect("the bridge subscribes");
    let crosses = || (subscribers(&carillon, "shardnumsub", "socket.io#/#") == 2).then_some(());
    eventually(PATIENCE, crosses).expect("the bridge subscribes");
    let mut publishers = [&redis, &carillon].map(|server| Wire::connect(server.addr));
    for number in 0..100 {
        let [from, to] = &mut publishers;
        from.ask(&["spublish", "socket.io#/#", &format!("from {number}")]);
        to.ask(&["spublish", "socket.io#/#", &format!("to {number}")]);
    }
    for wire in [&mut at_redis, &mut at_carillon] {
        let mut heard = HashMap::from([("from", 0), ("to", 0)]);
        for _ in 0..200 {
            let Value::Array(message) = wire.receive() else { panic!("a message") };
            let Value::Bulk(payload) = &message[2] else { panic!("{message:?}") };
            let text = String::from_utf8_lossy(payload).into_owned();
            let (publisher, number) = text.split_once(' ').expect("two words");
            let next = heard.get_mut(publisher).expect("one of them");
            assert_eq!(number, next.to_string(), "{publisher}");
            *next += 1;
        }
    }
    assert_eq!(bridge.lost(), "");
}

/// A new server of the sharded adapter counts the servers behind the bridge at once, and asks them.
#[test]
fn answers_reach_a_server_that_has_just_started() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let _bridge = Bridge::active(&redis, &carillon);
    let mut old = Wire::connect(redis.addr);
    old.ask(&["ssubscribe", "socket.io#/#"]);
    let is_counted = || (subscribers(&carillon, "shardnumsub", "socket.io#/#") == 1).then_some(());
    eventually(PATIENCE, is_counted).expect("the bridge subscribes");
    let [mut answering, mut asking] = [&redis, &carillon].map(|server| Wire::connect(server.addr));
    for uid in 0..10 {
        let own = format!("socket.io#/#{uid:016x}#");
        let mut new = Wire::connect(carillon.addr);
        new.ask(&["ssubscribe", &own]);
        let request = format!(r#"{{"type":7,"data":{{"requestId":"1"}},"uid":"{uid:016x}","nsp":"/"}}"#);
        asking.ask(&["spublish", "socket.io#/#", &request]);
        old.receive();
        assert_eq!(answering.ask(&["spublish", &own, "answer"]), Value::Integer(1), "the bridge listens");
        let Value::Array(message) = new.receive() else { panic!("a message") };
        assert_eq!(message[2], Value::Bulk(b"answer".to_vec()));
    }
}

#[test]
fn a_bridge_without_access_says_so_and_ends() {
    let (redis, carillon) = (Server::redis_with(&["--requirepass", "secret"]), Server::carillon(&[]));
    let mut bridge = Bridge::start(&redis, &carillon);
    let log = bridge.process.errors_until(&["--from", "requires a password"]);
    assert!(!log.contains("secret"));
    assert_eq!(bridge.process.code(), Some(1));
}

/// A Redis with a user that has only the documented rights, and the URL of that user.
fn redis_for_bridge(more: &[&str]) -> (Server, String) {
    let user = ["--user", "bridge", "on", ">secret", "+@pubsub", "&*"];
    let in_memory = ["--repl-diskless-sync-delay", "0", "--repl-diskless-load", "swapdb"];
    let redis = Server::redis_with(&[&user[..], &in_memory, more].concat());
    let url = format!("redis://bridge:secret@{}", redis.addr);
    (redis, url)
}

fn replicate(primary: &Server, replica: &Server) {
    let mut wire = Wire::connect(primary.addr);
    wire.say("replicaof no one");
    Wire::connect(replica.addr).say(&format!("replicaof 127.0.0.1 {}", primary.addr.port()));
    wire.say("incr writes");
    assert_eq!(wire.ask(&["wait", "1", "0"]), Value::Integer(1));
}

#[tokio::test]
async fn the_bridge_follows_the_primary_with_only_its_rights() {
    let [(first, first_url), (second, second_url)] = [(); 2].map(|()| redis_for_bridge(&[]));
    let (carillon, channel) = (Server::carillon(&[]), "socket.io-request#/#");
    replicate(&second, &first);
    let mut bridge = Bridge::between(&format!("{first_url},{second_url}"), &carillon.addr.to_string());
    let crosses_at = async |primary: &Server, name: &str| {
        let channel = format!("{name}.{channel}");
        let mut server = Wire::connect(primary.addr);
        server.ask(&["subscribe", &channel]);
        let is_counted = || (subscribers(&carillon, "numsub", &channel) == 1).then_some(());
        eventually(PATIENCE, is_counted).expect("the bridge counts at the primary");
        let at_primary = client(primary).psubscribe(["news.*"]).await.expect("may");
        tokio::join!(publish(&carillon, name, 0..100, Duration::ZERO), hear_all(at_primary, 1, 100));
    };
    crosses_at(&second, "before").await;

    // The former primary keeps its connections.
    replicate(&first, &second);
    bridge.process.errors_until(&["has become a replica"]);
    crosses_at(&first, "after").await;
}

#[test]
fn a_bridge_reports_a_replica_and_an_unknown_role() {
    let (carillon, mut ports) = (Server::carillon(&[]), Ports::take());
    let nobody = ports.next_addr().port().to_string();
    for (flags, words) in [
        (["--replicaof", "127.0.0.1", &nobody], "is a replica; list a reachable primary in --from"),
        (["--rename-command", "hello", ""], "cannot know whether the server is a replica"),
    ] {
        let (_redis, url) = redis_for_bridge(&flags);
        let log = Bridge::between(&url, &carillon.addr.to_string()).process.errors_until(&[words]);
        assert!(!log.contains("secret"), "{log}");
    }
}
