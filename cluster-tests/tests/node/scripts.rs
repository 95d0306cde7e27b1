//! Scripts that publish, and clients that send commands that a broker does not have.

use std::{
    io::{ErrorKind, Read as _},
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Ports, Running, Server, Wire, command, http};
use carillon_proto::resp::Value;

/// The script of Laravel, Litestar and `ShareDB`, changed to return the number of receivers.
const SCRIPT: &str =
    "local sum = 0 for i = 2, #ARGV do sum = sum + redis.call('publish', ARGV[i], ARGV[1]) end return sum";

/// The same requests to redis-server, and to Carillon with connections on several shards.
#[test]
fn scripts_publish_as_their_client_does() {
    for server in [Server::redis(), Server::carillon(&["--shards", "3"])] {
        let mut subscribers: Vec<Wire> = (0..6).map(|_| Wire::connect(server.addr)).collect();
        for subscriber in &mut subscribers {
            subscriber.ask(&["subscribe", "a", "b"]);
            subscriber.receive();
        }
        let mut monitor = Wire::connect(server.addr);
        monitor.ask(&["monitor"]);
        let mut publisher = Wire::connect(server.addr);
        // In order with the client's other commands, in a transaction and during a pause.
        for request in [
            &["publish", "a", "0"][..],
            &["eval", SCRIPT, "0", "1", "a", "b", "nobody"],
            &["publish", "a", "2"],
            &["multi"],
            &["eval", SCRIPT, "0", "3", "a"],
            &["publish", "b", "4"],
            &["exec"],
        ] {
            publisher.send(&command(request));
        }
        let numbers = |numbers: &[i64]| Value::Array(numbers.iter().copied().map(Value::Integer).collect());
        let answers: Vec<Value> = (0..7).map(|_| publisher.receive()).collect();
        assert_eq!(answers[..3], [Value::Integer(6), Value::Integer(12), Value::Integer(6)]);
        assert_eq!(answers[6], numbers(&[6, 6]));
        for subscriber in &mut subscribers {
            for (channel, payload) in [("a", "0"), ("a", "1"), ("b", "1"), ("a", "2"), ("a", "3"), ("b", "4")]
            {
                let message = ["message", channel, payload].map(|text| Value::Bulk(text.into()));
                assert_eq!(subscriber.receive(), Value::Array(message.into()));
            }
        }
        let shown = |monitor: &mut Wire| match monitor.receive() {
            Value::Simple(line) => line,
            other => panic!("a line for MONITOR: {other:?}"),
        };
        assert!(shown(&mut monitor).ends_with(r#""publish" "a" "0""#));
        assert!(shown(&mut monitor).ends_with(r#""0" "1" "a" "b" "nobody""#));
        assert!(shown(&mut monitor).ends_with(r#"[0 lua] "publish" "a" "1""#));

        let mut operator = Wire::connect(server.addr);
        operator.ask(&["client", "pause", "60000", "write"]);
        publisher.send(&command(&["eval", SCRIPT, "0", "5", "a"]));
        // Errors are returned during any pause, and the other reply would have arrived before this one.
        operator.ask(&["nosuch"]);
        publisher.socket.set_nonblocking(true).expect("a socket can be non-blocking");
        let read = publisher.socket.read(&mut [0; 64]);
        assert!(read.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "{read:?}");
        publisher.socket.set_nonblocking(false).expect("a socket can be blocking");
        operator.ask(&["client", "unpause"]);
        assert_eq!(publisher.receive(), Value::Integer(6));

        operator.ask(&["acl", "setuser", "eve", "on", "nopass", "resetchannels", "&a", "+@all"]);
        publisher.ask(&["auth", "eve", "x"]);
        let Value::Error(refused) = publisher.ask(&["eval", SCRIPT, "0", "6", "b"]) else {
            panic!("eve may not publish to b");
        };
        assert!(refused.ends_with("on @user_script:1."), "{refused}");
        assert_eq!(publisher.ask(&["eval", SCRIPT, "0", "7", "a"]), Value::Integer(6));
        let log = format!("{:?}", operator.ask(&["acl", "log", "1"]));
        for word in ["lua", "eve"] {
            assert!(log.contains(&format!("{:?}", Value::Bulk(word.into()))), "{word}: {log}");
        }
    }
}

#[test]
fn a_script_with_keys_publishes_within_rights_and_limits() {
    let script = "redis.call('incr', 'runs') for i = 1, ARGV[2] do redis.call(ARGV[1], 'a', i) end redis.call('publish', 'a', 'end')";
    let server = Server::carillon(&["--shards", "2"]);
    let (mut client, mut subscriber) = (Wire::connect(server.addr), Wire::connect(server.addr));
    subscriber.ask(&["subscribe", "a"]);
    for (rule, name, expected) in [
        ("-publish", "publish", "NOPERM"),
        ("resetchannels", "publish", "NOPERM"),
        ("-spublish", "spublish", "ERR 'spublish' is not supported in this script"),
        ("on", "publish", "ERR the script takes more than 500000 steps"),
    ] {
        client.ask(&["acl", "setuser", "eve", "on", "nopass", "~*", "&*", "+@all", rule]);
        client.ask(&["auth", "eve", "x"]);
        let reply = client.ask(&["eval", script, "0", name, "20000"]);
        assert!(matches!(&reply, Value::Error(text) if text.starts_with(expected)), "{rule}: {reply:?}");
    }
    assert_eq!(
        client.ask(&["get", "runs"]),
        Value::Bulk("1".into()),
        "a limit undoes the script, and its own error does not"
    );
    // A client that leaves does not stop its messages.
    client.send(&command(&["eval", script, "0", "publish", "2000"]));
    drop(client);
    for payload in (1..=2000).map(|number| number.to_string()).chain(["end".to_owned()]) {
        let message = ["message", "a", &payload].map(|text| Value::Bulk(text.into()));
        assert_eq!(subscriber.receive(), Value::Array(message.into()));
    }
}

#[test]
fn a_script_cannot_exceed_the_limit_for_payloads() {
    let server = Server::carillon(&["--payload-bytes-max", "1024"]);
    for start in ["", "redis.call('incr', 'runs')"] {
        let (mut client, mut subscriber) = (Wire::connect(server.addr), Wire::connect(server.addr));
        subscriber.ask(&["subscribe", "a"]);
        let script = format!(
            "{start} redis.call('publish', 'a', ARGV[1] .. ARGV[1]) redis.call('publish', 'a', 'end')"
        );
        assert_eq!(client.ask(&["eval", &script, "0", &"x".repeat(600)]), Value::Null);
        assert_eq!(subscriber.bytes_until_end(), b"", "{script}");
    }
}

/// PUBLISH commands that are still on their way to other shards while EXEC is answered, and messages that
/// arrive meanwhile.
#[test]
fn no_message_interrupts_the_reply_of_exec() {
    let server = Server::carillon(&["--shards", "4"]);
    let mut others: Vec<Wire> = (0..8).map(|_| Wire::connect(server.addr)).collect();
    others.iter_mut().for_each(|other| drop(other.ask(&["subscribe", "a"])));
    let mut wire = Wire::connect(server.addr);
    wire.ask(&["hello", "3"]);
    wire.ask(&["subscribe", "a"]);
    let addr = server.addr;
    let noise = std::thread::spawn(move || {
        let mut publisher = Wire::connect(addr);
        (0..3000).for_each(|_| drop(publisher.ask(&["publish", "a", "noise"])));
    });
    let mut own = 0;
    for _ in 0..300 {
        for request in
            [&["multi"][..], &["publish", "a", "own"], &["ping"], &["publish", "a", "own"], &["exec"]]
        {
            wire.send(&command(request));
        }
        // Push messages may arrive before and after.
        loop {
            match wire.receive() {
                Value::Push(push) => own += usize::from(push.last() == Some(&Value::Bulk("own".into()))),
                Value::Array(elements) => {
                    assert_eq!(
                        elements,
                        [Value::Integer(9), Value::Simple("PONG".into()), Value::Integer(9)]
                    );
                    break;
                }
                Value::Simple(_) => {}
                other => panic!("{other:?}"),
            }
        }
    }
    noise.join().expect("the other publisher is answered");
    while own < 600 {
        let Value::Push(push) = wire.receive() else { panic!("messages, and nothing else") };
        own += usize::from(push.last() == Some(&Value::Bulk("own".into())));
    }
}

#[test]
fn a_client_that_repeats_errors_is_slowed_down() {
    let (data, mut ports) = (tempfile::tempdir().expect("a temporary folder"), Ports::take());
    let (addr, admin) = (ports.next_addr(), ports.next_addr());
    let folder = data.path().join("data").display().to_string();
    let (client, operators) = (addr.to_string(), admin.to_string());
    let mut running = Running::start(&[
        "serve",
        "--data-dir",
        &folder,
        "--client-addr",
        &client,
        "--admin-addr",
        &operators,
        "--shards",
        "1",
    ]);
    running.errors_until(&["ready for clients"]);
    let (mut looping, mut other) = (Wire::connect(addr), Wire::connect(addr));
    looping.ask(&["client", "setname", "poller"]);
    let start = Instant::now();
    let mut errors = 0;
    while start.elapsed() < Duration::from_secs(2) {
        let Value::Error(_) = looping.ask(&["XREADGROUP", "GROUP", "g", "c"]) else {
            panic!("there are no groups")
        };
        errors += 1;
        other.ask(&["ping"]);
        other.ask(&["nosuch"]);
        other.ask(&["publish", "a", "b"]);
    }
    assert!((50..100).contains(&errors), "{errors} errors in two seconds");
    // The client's next command is answered, as quickly as ever.
    looping.ask(&["ping"]);
    let start = Instant::now();
    (0..100).for_each(|_| drop(looping.ask(&["ping"])));
    assert!(start.elapsed() < Duration::from_secs(5), "it is slowed no more");
    running.errors_until(&["a pub/sub broker does not support", "poller", "xreadgroup", "docs/REDIS.md"]);
    let metrics = http::get(admin, "/metrics").expect("the admin port answers").1;
    assert!(
        metrics.contains(&format!("carillon_unknown_commands_total{{command=\"xreadgroup\"}} {errors}")),
        "{metrics}"
    );
}

#[test]
fn a_subscription_to_keyspace_events_is_logged_once() {
    let (data, mut ports) = (tempfile::tempdir().expect("a temporary folder"), Ports::take());
    let (addr, admin) = (ports.next_addr(), ports.next_addr().to_string());
    let (folder, client) = (data.path().join("data").display().to_string(), addr.to_string());
    let mut running =
        Running::start(&["serve", "--data-dir", &folder, "--client-addr", &client, "--admin-addr", &admin]);
    running.errors_until(&["ready for clients"]);
    for _ in 0..3 {
        Wire::connect(addr).say("client setname first;subscribe __keyboard;subscribe __keyevent@0__:expired");
    }
    Wire::connect(addr).say("client setname second;psubscribe __key*__:*");
    let log = format!("{:?}", running.errors_until(&["keyspace events", "second", "docs/REDIS.md"]));
    assert_eq!(log.matches("subscribed to keyspace events").count(), 2, "{log}");
    assert!(log.contains("__keyevent@0__:expired"), "{log}");
}

#[test]
fn scripts_get_the_time_and_new_random_numbers() {
    let server = Server::carillon(&[]);
    let mut wire = Wire::connect(server.addr);
    let now_ms = || std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as i64;
    for start in ["", "redis.call('get', 'k')"] {
        let time =
            format!("{start} local t = redis.call('time') return t[1] * 1000 + math.floor(t[2] / 1000)");
        let (before, reply) = (now_ms(), wire.ask(&["eval", &time, "0"]));
        assert!(matches!(reply, Value::Integer(ms) if (before..=now_ms()).contains(&ms)), "{reply:?}");
        wire.send(&command(&["eval", &format!("{start} return math.random(1000)"), "0"]).repeat(20));
        let numbers: std::collections::BTreeSet<_> = (0..20).map(|_| wire.hear(1)).collect();
        assert!(numbers.len() > 10, "{numbers:?}");

        let mut eve = Wire::connect(server.addr);
        eve.say("acl setuser eve on nopass ~* +@all -time;auth eve x");
        assert!(matches!(eve.ask(&["eval", &time, "0"]), Value::Error(_)));
    }
}

/// Before its first change, a node has the first rules, whose interpreter takes this comment for a command.
#[test]
fn a_comment_in_the_first_script_of_a_node_does_not_run() {
    let server = Server::carillon(&[]);
    let mut wire = Wire::connect(server.addr);
    wire.say("acl setuser eve on nopass ~* +@all -incr;auth eve x");
    let request = ["eval", "--[=[\nredis.call('incr', 'k')\n--]=]\nreturn redis.call('exists', 'k')", "0"];
    assert_eq!(wire.ask(&request), Value::Integer(0));
}
