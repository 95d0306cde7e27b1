//! `--keys-at`: pub/sub at a node, and everything else at a Redis.

use carillon_cluster_tests::{PATIENCE, Running, Server, Signal, Wire, eventually, free_addr, run};

use super::{ROOM, beside, expect_close, wait_for, wait_for_page};

/// A node, a Redis, and a sidecar for both.
pub(super) fn start() -> [Server; 3] {
    let node = Server::carillon(&[]);
    let redis = Server::redis_with(&["--notify-keyspace-events", "Kh", "--databases", "32"]);
    let sidecar = beside(&node, &redis.addr, &[]);
    [node, redis, sidecar]
}

fn connect(servers: &[Server; 3]) -> [Wire; 3] {
    servers.each_ref().map(|server| Wire::connect(server.addr))
}

#[test]
fn replies_are_those_of_one_redis() {
    let ([_node, _redis, sidecar], alone) = (start(), Server::redis_with(&["--databases", "32"]));
    for requests in [
        "hset h a 1;publish c x;hgetall h;ping;pubsub numsub c;blpop l 0.05;publish c y;rpush l a;echo e;nosuch",
        "select 20;sadd s a;publish c x;select 0;scard s;select 99;select 20;client setname n;scard s;reset;scard s",
        "watch k;multi;incr k;publish c x;ping;exec;multi;nosuch;exec;multi;select 20;exec;client setname n;scard s",
        "multi;incr k;reset;get k;exec;client reply off;incr k;publish c x;client reply on;get k",
        "select 3;reset;set r 1;select 0;get r",
        "subscribe a;get k;ping;multi;unsubscribe;get k",
        "client reply skip;hello 3;hgetall h;subscribe a;hgetall h;ping;client reply skip;hello 2;unsubscribe;hgetall h",
    ] {
        let [ours, theirs] = [&sidecar, &alone].map(|server| {
            let mut wire = Wire::connect(server.addr);
            wire.tell(&format!("{requests};quit"));
            wire.bytes_until_end().escape_ascii().to_string()
        });
        assert_eq!(ours, theirs, "{requests}");
    }
}

#[test]
fn subscribers_get_the_messages_of_both_servers() {
    let servers = start();
    let ([mut node, mut redis, mut client], [.., mut subscriber]) = (connect(&servers), connect(&servers));
    subscriber.say("subscribe a;psubscribe __key*;ssubscribe s");
    wait_for(&mut redis, "pubsub shardnumsub s", "s 1");
    client.say("eval redis.call('publish','a','script')redis.call('spublish','s','together') 0;hset h f v");
    assert_eq!(
        subscriber.hear(3),
        "message a script;smessage s together;pmessage __key* __keyspace@0__:h hset"
    );
    assert_eq!(client.say("publish a plain;pubsub numsub a"), "1;a 1");
    assert_eq!(subscriber.hear(1), "message a plain");
    assert_eq!(subscriber.say("unsubscribe a"), "unsubscribe a 1");
    wait_for(&mut redis, "pubsub numsub a", "a 0");
    assert_eq!([node.say("dbsize"), redis.say("dbsize")], ["0", "1"]);
}

#[test]
fn only_users_of_the_redis_see_it_fail() {
    let [_node, mut redis, sidecar] = start();
    let greeted = || {
        let mut wire = Wire::connect(sidecar.addr);
        assert_eq!(wire.say("client setinfo lib-name x;select 20;ping"), "OK;OK;PONG");
        assert!(wire.say("info").contains("loading:0"));
        wire
    };
    let (mut user, mut publisher, mut subscribers) = (greeted(), greeted(), Vec::new());
    assert_eq!(user.say("hset h f v"), "1");
    for signal in [Signal::CONT, Signal::STOP, Signal::KILL] {
        redis.signal(signal);
        let mut subscriber = greeted();
        subscriber.say(&format!("subscribe {ROOM}"));
        subscribers.push(subscriber);
        publisher.say(&format!("publish {ROOM} {}", signal.as_raw()));
        subscribers
            .iter_mut()
            .for_each(|one| assert_eq!(one.hear(1), format!("message {ROOM} {}", signal.as_raw())));
    }
    expect_close(&sidecar, &mut user, "redis_lost");

    redis.kill();
    redis.start_again();
    let mut direct = Wire::connect(redis.addr);
    wait_for(&mut direct, &format!("pubsub numsub {ROOM}"), &format!("{ROOM} 3"));
    assert_eq!(publisher.say("incr n"), "1");
    assert_eq!(direct.say("select 20;get n"), "OK;1");
}

#[test]
fn a_client_that_leaves_takes_no_element_of_a_list() {
    let servers = start();
    for requests in ["blpop jobs 0", "blpop jobs 0;publish a 1"] {
        let [_, mut redis, mut client] = connect(&servers);
        let mut wait_for_blocked = |count| {
            let line = format!("blocked_clients:{count}");
            // Less than the sidecar's patience, which would end the wait, too.
            let within = std::time::Duration::from_secs(10);
            eventually(within, || redis.say("info clients").find(&line)).expect(requests);
        };
        client.tell(requests);
        wait_for_blocked(1);
        drop(client);
        wait_for_blocked(0);
    }
}

#[test]
fn the_password_of_the_redis_serves_only_clients_that_have_logged_in() {
    let (node, redis) = (Server::carillon(&[]), Server::redis_with(&["--requirepass", "keys"]));
    let passing_on = Server::sidecar(&[node.addr], &["--keys-at", &redis.addr.to_string()]);
    let refused = "NOAUTH Authentication required.";
    assert_eq!(Wire::connect(passing_on.addr).say("incr n;auth keys;incr n"), format!("{refused};OK;1"));

    Wire::connect(node.addr).say("config set requirepass nodes");
    let sidecar = Server::sidecar(&[node.addr], &["--keys-at", &format!("redis://:keys@{}", redis.addr)]);
    let mut client = Wire::connect(sidecar.addr);
    assert_eq!(client.say("incr n;info;multi;incr n;exec"), [refused; 5].join(";"));
    assert!(client.say("auth keys;incr n").ends_with(refused));
    assert_eq!(client.say("auth nodes;incr n;reset;incr n"), format!("OK;2;RESET;{refused}"));
}

/// ioredis reconnected for ever, and its SET never returned.
#[test]
fn the_user_for_applications_works_at_a_redis_without_a_password() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "pw").expect("writes");
    let node = Server::carillon(&["--app-password-file", &file.path().display().to_string()]);
    let redis = Server::redis();
    let sidecar = beside(&node, &redis.addr, &[]);
    let [mut client, mut subscriber] = [(); 2].map(|()| Wire::connect(sidecar.addr));
    assert_eq!(subscriber.say("auth carillon-app pw;subscribe a"), "OK;subscribe a 1");
    assert!(client.say("hello 3 auth carillon-app pw;info").contains("redis_version"));
    assert_eq!(client.say("set k v;eval return(redis.call('publish','a','x')) 0"), "OK;1");
    assert_eq!([subscriber.hear(1), Wire::connect(redis.addr).say("get k")], ["message a x", "v"]);
    wait_for_page(sidecar.admin, "/status", 200, r#""healthy":true"#);
}

/// The connection was closed, so the library sent its commands again, and the sidecar was healthy.
#[test]
fn a_user_that_the_redis_rejects_is_not_its_default_user() {
    let servers = start();
    let [mut node, mut redis, mut client] = connect(&servers);
    node.say("acl setuser app on >hush &* +@pubsub");
    assert_eq!(client.say("auth app hush"), "OK");
    for request in ["set k v", "subscribe a", "multi;set k v;publish a x;exec"] {
        let replies = client.say(request);
        let error = replies.split_once("NOPERM for the user 'app'").expect(&replies).1;
        assert!(error.contains("WRONGPASS") && !error.contains("hush"), "{replies}");
    }
    assert_eq!(redis.say("dbsize"), "0");
    wait_for_page(servers[2].admin, "/status", 200, r#""healthy":false"#);
    let doctor = || run(&["doctor", "--json", "--admin-addr", &servers[0].admin.to_string()], &[], b"");
    eventually(PATIENCE, || doctor().output.find("redis_denied")).expect("the nodes know it, too");

    redis.say("acl setuser app on >hush ~* +set");
    assert_eq!(client.say("set k v"), "OK");
}

#[test]
fn a_transaction_publishes_only_where_its_user_may() {
    let servers = start();
    let [mut node, mut redis, _] = connect(&servers);
    let sidecar = &servers[2];
    redis.say("acl setuser app on nopass ~* &* +@all");
    node.say("acl setuser app on >pw ~* +@all -spublish &own:* (+publish &second) (+spublish|first &*)");
    let mut clients = [&servers[0], sidecar].map(|server| Wire::connect(server.addr));
    let mut expect = |requests: &str, end: &str| {
        let [theirs, ours] = clients.each_mut().map(|client| client.say(requests));
        assert_eq!(ours, theirs, "{requests}");
        assert!(ours.ends_with(end), "{requests}: {ours}");
    };
    let aborted = "EXECABORT Transaction discarded because of previous errors.";
    expect("auth app pw;multi;incr n;publish other x;exec", aborted);
    expect("multi;spublish own:1 x;exec", aborted);
    expect("multi;incr n;publish own:1 x;publish second x;spublish first x;exec", "1 0 0 0");
    // Open connections follow a change of the user, and RESET.
    node.say("acl setuser app resetchannels &other");
    expect("ping", "PONG");
    expect("multi;publish own:1 x;exec", aborted);
    expect("multi;publish other x;exec", "QUEUED;0");
    expect("reset;multi;publish own:1 x;exec", "QUEUED;0");

    let mut unlimited = Wire::connect(sidecar.addr);
    unlimited.send(b"multi\r\npublish '' x\r\nexec\r\n");
    assert_eq!(unlimited.hear(3), "OK;QUEUED;0", "the empty name");
    node.say("acl setuser default resetchannels");
    assert!(Wire::connect(sidecar.addr).say("multi;publish a x;exec").ends_with(aborted), "without a login");
}

#[test]
fn the_database_of_the_url_applies_until_a_client_selects_one() {
    let [node, redis, _] = start();
    let sidecar = Server::sidecar(&[node.addr], &["--keys-at", &format!("redis://{}/3", redis.addr)]);
    assert_eq!(Wire::connect(sidecar.addr).say("incr n;select 0;get n;select 3;get n"), "1;OK;null;OK;1");
}

#[test]
fn a_client_with_few_rights_locks_no_other_one_out() {
    let (node, redis) = (Server::carillon(&[]), Server::redis_with(&["--requirepass", "keys"]));
    let [mut at_node, mut at_redis] = [&node, &redis].map(|server| Wire::connect(server.addr));
    for wire in [&mut at_node, &mut at_redis] {
        wire.say("auth keys;acl setuser adapter on >pw &* +@pubsub");
    }
    let sidecar = beside(&node, &format!("redis://{}/2", redis.addr), &[]);
    let mut adapter = Wire::connect(sidecar.addr);
    adapter.say("auth adapter pw;subscribe a");
    eventually(PATIENCE, || at_redis.say("acl log").find("select")).expect("a check uses that login");
    assert_eq!(Wire::connect(sidecar.addr).say("auth keys;incr n"), "OK;1");
}

#[test]
fn the_last_free_connection_of_the_redis_serves_a_client() {
    let (node, redis) = (Server::carillon(&[]), Server::redis_with(&["--maxclients", "1"]));
    let sidecar = beside(&node, &redis.addr, &[]);
    assert_eq!(Wire::connect(sidecar.addr).say("incr n"), "1");
}

#[test]
fn the_redis_does_not_take_a_subscriber_for_idle() {
    let servers = start();
    let [_, mut idle, mut subscriber] = connect(&servers);
    subscriber.say("get k;subscribe a");
    idle.say("config set timeout 3");
    assert_eq!(idle.bytes_until_end(), b"");
    assert_eq!(subscriber.say("unsubscribe;get k"), "unsubscribe a 0;null");
}

#[test]
fn a_publish_does_not_block_a_pipeline_that_is_read_at_its_end() {
    let servers = start();
    let [.., mut client] = connect(&servers);
    client.socket.set_write_timeout(Some(carillon_cluster_tests::PATIENCE)).expect("a timeout");
    let set = format!("set k {};", "x".repeat(100_000));
    client.tell(&format!("{set}{}publish a 1;{}ping", "get k;".repeat(150), set.repeat(150)));
    (0..302).for_each(|_| drop(client.receive()));
    assert_eq!(client.hear(1), "PONG");
}

#[test]
fn beside_a_bridge_each_message_arrives_once() {
    let servers = start();
    let ([_, mut redis, mut publisher], [.., mut subscriber]) = (connect(&servers), connect(&servers));
    subscriber.say(&format!("subscribe {ROOM}"));
    wait_for(&mut redis, &format!("pubsub numsub {ROOM}"), &format!("{ROOM} 1"));
    let [to, from, _] = servers.each_ref().map(|server| server.addr.to_string());
    let bridge = Running::start(&["bridge", "--from", &from, "--to", &to]);
    wait_for(&mut redis, &format!("pubsub numsub {ROOM}"), &format!("{ROOM} 0"));
    for number in 0..3 {
        for wire in [&mut redis, &mut publisher] {
            wire.say(&format!("publish {ROOM} {number}"));
            assert_eq!(subscriber.hear(1), format!("message {ROOM} {number}"));
        }
    }
    drop(bridge);
    wait_for(&mut redis, &format!("pubsub numsub {ROOM}"), &format!("{ROOM} 1"));
    redis.say(&format!("publish {ROOM} alone"));
    assert_eq!(subscriber.hear(1), format!("message {ROOM} alone"));
}

#[test]
fn no_message_of_the_redis_is_lost_or_doubled_when_the_last_bridge_stops() {
    let servers = start();
    let ([mut node, mut redis, mut client], [.., mut subscriber]) = (connect(&servers), connect(&servers));
    let [to, from, _] = servers.each_ref().map(|server| server.addr.to_string());
    let mut bridges = [(); 2].map(|()| Running::start(&["bridge", "--from", &from, "--to", &to]));
    wait_for(&mut redis, "pubsub numsub carillon:bridge", "carillon:bridge 2");
    subscriber.say("subscribe a;ssubscribe s");
    wait_for(&mut redis, "pubsub shardnumsub s", "s 1");

    let mut expected = Vec::new();
    let script = "redis.call('publish','a',ARGV[1])redis.call('spublish','s',ARGV[1])";
    let mut publish = || {
        let number = expected.len();
        client.say(&format!("eval {script} 0 {number};publish a plain-{number}"));
        expected.extend([
            format!("message a {number}"),
            format!("smessage s {number}"),
            format!("message a plain-{number}"),
        ]);
        std::thread::sleep(std::time::Duration::from_millis(1));
    };
    bridges.iter().for_each(|bridge| bridge.signal(Signal::TERM));
    while node.say("pubsub numpat") != "0" {
        publish();
    }
    (0..200).for_each(|_| publish());
    assert_eq!(bridges.each_mut().map(Running::code), [Some(143); 2]);
    let mut heard: Vec<_> = expected.iter().map(|_| subscriber.hear(1)).collect();
    [&mut heard, &mut expected].into_iter().for_each(|messages| messages.sort());
    assert_eq!(heard, expected);
    assert_eq!(subscriber.say("ping"), "pong ");
}

#[test]
fn a_client_holds_no_idle_connection_at_the_redis() {
    let servers = start();
    let ([_, mut redis, mut publisher], [.., mut subscriber]) = (connect(&servers), connect(&servers));
    let mut wait_for_others = |count: usize| {
        let line = format!("connected_clients:{}\\r", count + 1);
        eventually(PATIENCE, || redis.say("info clients").find(&line)).expect(&line);
    };
    publisher.say("select 2;info;publish a x");
    subscriber.say("info;subscribe a");
    wait_for_others(1);
    subscriber.say("unsubscribe a");
    wait_for_others(0);
    assert!(publisher.say("client info").contains(" db=2 "));
}

/// Sidecars stop listening at that beat. The two commands use different connections, so one start proves little.
#[test]
fn a_bridge_listens_before_its_first_beat() {
    let node = Server::carillon(&[]);
    for _ in 0..20 {
        let redis = Server::redis();
        let mut monitor = Wire::connect(redis.addr);
        monitor.say("monitor");
        let _bridge =
            Running::start(&["bridge", "--from", &redis.addr.to_string(), "--to", &node.addr.to_string()]);
        let lines = std::iter::repeat_with(|| monitor.hear(1).to_lowercase());
        let before: Vec<_> = lines.take_while(|line| !line.contains("publish")).collect();
        assert!(before.iter().any(|line| line.contains("psubscribe")), "{before:?}");
    }
}

#[test]
fn what_would_double_or_loop_messages_is_refused() {
    let servers = start();
    let ([node, _, sidecar], own) =
        (servers.each_ref().map(|one| one.addr.to_string()), free_addr().to_string());
    for keys_at in [&node, &sidecar, &own] {
        let ended = run(&["sidecar", "--to", &node, "--keys-at", keys_at, "--client-addr", &own], &[], b"");
        assert!(ended.code == Some(64) && ended.errors.contains("is Carillon"), "{ended:?}");
    }
    let ended = run(&["bridge", "--from", &sidecar, "--to", &node], &[], b"");
    assert!(ended.code == Some(1) && ended.errors.contains("its own messages"), "{ended:?}");
}
