//! `carillon doctor` about clients, sidecars and a Redis. `compat/doctor.test.mjs` has the mistakes of Socket.IO.

use std::time::Duration;

use carillon_cluster_tests::{Server, Wire, eventually, free_addr, run};
use serde_json::Value;

const PATIENCE: Duration = Duration::from_secs(60);

fn doctor(server: &Server) -> (Option<i32>, String) {
    let ran = run(&["doctor", "--admin-addr", &server.admin.to_string()], &[], b"");
    (ran.code, ran.output + &ran.errors)
}

/// Repeats `cause` until the doctor has findings that begin like these.
#[track_caller]
fn expect(node: &Server, findings: &[&str], mut cause: impl FnMut()) {
    let found = eventually(PATIENCE, || {
        cause();
        let (code, report) = doctor(node);
        findings.iter().all(|words| report.contains(&format!("FOUND  {words}"))).then_some(code)
    });
    assert_eq!(found, Some(Some(1)), "{}", doctor(node).1);
}

#[test]
fn the_doctor_tells_a_program_from_a_person_who_mistypes() {
    let node = Server::carillon(&["--payload-bytes-max", "1024"]);
    let (sidecar, mut person) = (Server::sidecar(&[node.addr], &[]), Wire::connect(node.addr));
    person.say("acl setuser app on >secret +@all &own;pnig;auth app secert;publish empty x");
    let (code, report) = doctor(&node);
    assert!(code == Some(0) && report.contains("\nNo findings, and 1 note."), "{report}");

    let findings = [
        "Clients cannot log in",
        "Clients lack the right",
        "Nodes have dropped",
        "Clients send commands that Carillon lacks: json.get.",
    ];
    expect(&node, &findings, || {
        Wire::connect(sidecar.addr).say(
            "auth app old;auth app old;auth app old;auth app secret;publish other x;json.get a;a.\u{1b}",
        );
        person.ask(&["publish", "news", &"x".repeat(2000)]);
    });
}

#[test]
fn a_node_knows_the_troubles_of_its_sidecars() {
    let (node, mut redis) = (Server::carillon(&[]), Server::redis());
    let sidecar = Server::sidecar(&[node.addr, free_addr()], &["--keys-at", &redis.addr.to_string()]);
    assert_eq!(Wire::connect(sidecar.addr).say("set k v"), "OK");
    redis.kill();
    expect(&node, &["Sidecars reach only one address", "Sidecars cannot use the Redis"], || ());
    assert!(sidecar.metric("carillon_sidecar_redis_up") < sidecar.metric("carillon_sidecar_keys_at"));
}

#[test]
fn a_refused_sidecar_reports_for_itself_and_silence_is_no_report() {
    let redis = Server::redis();
    let mut sidecar = Server::sidecar(&[redis.addr], &[]);
    expect(&sidecar, &["This sidecar is not ready: --to"], || ());
    sidecar.kill();
    assert_eq!(doctor(&sidecar).0, Some(2));
}

#[test]
fn the_doctor_knows_clients_that_have_lost_events() {
    let mut node = Server::carillon(&["--outbox-bytes-max", "1000000", "--outbox-soft-bytes", "1000000"]);
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let mut moved = Wire::connect(sidecar.addr);
    moved.say("subscribe news");
    node.kill();
    node.start_again();
    let [mut slow, mut sender] = [(); 2].map(|()| Wire::connect(node.addr));
    slow.say("subscribe flood");
    expect(&node, &["Clients have missed events", "Clients were disconnected for their unread data"], || {
        (0..100).for_each(|_| drop(sender.ask(&["publish", "flood", &"x".repeat(200_000)])));
    });
}

#[test]
fn much_traffic_shortens_the_time_that_can_be_resumed() {
    let node = Server::carillon(&["--recent-bytes-max", "100000", "--recent-ms", "60000"]);
    let sidecar = Server::sidecar(&[node.addr], &[]);
    let (mut subscriber, mut sender) = (Wire::connect(sidecar.addr), Wire::connect(node.addr));
    subscriber.say("subscribe news");
    assert!(node.metric("carillon_resumable_seconds") >= 60.0);
    expect(&node, &["At this traffic"], || drop(sender.ask(&["publish", "other", &"x".repeat(200_000)])));
    assert!(node.metric("carillon_resumable_seconds") < 30.0);
}

#[test]
fn the_doctor_says_which_way_fits_a_redis() {
    for (usage, way, words) in [
        ("set session x ex 600;xadd socket.io * f v;lastsave", "sidecar", "PUBLISH (1)"),
        ("lpush jobs a;lpush jobs b;lpop jobs 2", "keys_at", "lacks: LPUSH (2), LPOP (1)."),
        ("hset cache a b;config resetstat", "keys_at", "1 key without an expiry"),
        ("subscribe __keyevent@0__:expired", "keys_at", "keyspace events"),
        ("set a b ex 600;psubscribe __keyevent*", "keys_at", "can be for keyspace events"),
        ("eval return(cjson.encode(1)) 0", "keys_at", "It runs scripts"),
        ("xadd socket.io * f v;incr invoices", "keys_at", "2 keys without an expiry"),
        ("acl setuser reader -client -pubsub", "sidecar", "has refused CLIENT LIST"),
        ("config resetstat;set session x ex 600", "no_gain", "No client has published"),
        ("config resetstat;lpush jobs a;multi;publish a b;exec", "keys_at", "lacks: LPUSH (1)"),
        ("config resetstat;lpush jobs a;eval redis.call('publish','a','b') 0", "no_gain", "lacks: LPUSH (1)"),
        ("config resetstat;multi;publish a b;exec", "sidecar", "PUBLISH (1)"),
    ] {
        let redis = Server::redis();
        // A connection shows its last command, also after the statistics are reset.
        let mut publisher = Wire::connect(redis.addr);
        publisher.say(if usage.starts_with("config") { "ping" } else { "publish a b" });
        let mut application = Wire::connect(redis.addr);
        application.say(&format!("acl setuser reader on >hush +info +client|list +pubsub;{usage}"));
        let ran =
            run(&["doctor", "--json", "--redis", &format!("redis://reader:hush@{}", redis.addr)], &[], b"");
        let advice: Value = serde_json::from_str(&ran.output).unwrap_or_default();
        assert!(advice["way"] == way && ran.output.contains(words), "{usage}: {ran:?}");
        let denied = Wire::connect(redis.addr).say("acl log");
        assert_eq!(
            denied.contains("reader"),
            usage.starts_with("acl"),
            "it needs no other command: {denied}"
        );
    }
    let node = Server::carillon(&[]);
    assert!(run(&["doctor", "--redis", &node.addr.to_string()], &[], b"").errors.contains("is Carillon"));
}
