//! `--keys-at redis+sentinel://`, with real Sentinels.

use std::time::Duration;

use carillon_cluster_tests::{Cable, PATIENCE, Server, Signal, Wire, eventually};
use carillon_proto::resp::Value;

use super::{ROOM, beside, expect_close, guarded_node, logged_in, mistakes::expect_refusal, wait_for_page};

/// Sentinels repeat an election that has failed, and pause for 30 s when their machine stalls.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(90);

const SERVER: &str = "requirepass keys\nmasterauth keys\nsave ''\nrepl-diskless-sync-delay 0";

fn ask(server: &Server, password: &str, request: &str) -> String {
    let mut wire = Wire::connect(server.addr);
    wire.say(&format!("auth {password}"));
    wire.say(request)
}

fn sentinel_of(primary: &Server, password: &str) -> Server {
    let options = ["auth-pass shop keys", "down-after-milliseconds shop 1000", "failover-timeout shop 2000"]
        .join("\nsentinel ");
    let lines = format!(
        "requirepass {password}\nsentinel monitor shop 127.0.0.1 {} 2\nsentinel {options}",
        primary.addr.port()
    );
    let sentinel = Server::redis_of_file(&lines, false);
    // A Sentinel demotes an unknown primary after four publish periods. The leader of a failover needs over a second to announce its own.
    assert_eq!(
        ask(
            &sentinel,
            password,
            "sentinel debug info-period 200 publish-period 750 ping-period 200 ask-period 200"
        ),
        "OK"
    );
    sentinel
}

/// Runs a command as a plain client does: it connects again when its connection ends. Any error is a failure.
fn plainly(sidecar: &Server, request: &[&str]) -> Value {
    let reply =
        eventually(FAILOVER_TIME_MAX, || logged_in(sidecar.addr).try_ask(request).ok()).expect("a reply");
    assert!(!matches!(reply, Value::Error(_)), "{request:?}: {reply:?}");
    reply
}

/// The primary is killed, hangs, or is replaced while it works, in turn.
fn fail_over(count: i64) {
    let (node, first) = (guarded_node(), Server::redis_of_file(SERVER, false));
    let second =
        Server::redis_of_file(&format!("{SERVER}\nreplicaof 127.0.0.1 {}", first.addr.port()), false);
    let sentinels = [(); 3].map(|()| sentinel_of(&first, "watch"));
    let hosts = sentinels.each_ref().map(|sentinel| sentinel.addr.to_string()).join(",");
    let sidecar =
        beside(&node, &format!("redis+sentinel://:keys@{hosts}/shop/2?sentinel_password=watch"), &[]);
    let [mut subscriber, mut publisher] = [(); 2].map(|()| logged_in(sidecar.addr));
    subscriber.say(&format!("subscribe {ROOM}"));

    let (mut primary, mut replica) = (first, second);
    for round in 1..=count {
        let link = format!("master-link-status ok master-host 127.0.0.1 master-port {}", primary.addr.port());
        let is_settled = |sentinel| {
            let (own, replicas) = (
                ask(sentinel, "watch", "sentinel master shop"),
                ask(sentinel, "watch", "sentinel replicas shop"),
            );
            own.contains("flags master ")
                && own.contains("num-other-sentinels 2")
                && replicas.contains("flags slave ")
                && replicas.contains(&link)
        };
        eventually(FAILOVER_TIME_MAX, || sentinels.iter().all(is_settled).then_some(()))
            .expect("the Sentinels agree");
        let [mut user, mut waiting] = [(); 2].map(|()| logged_in(sidecar.addr));
        waiting.say("subscribe task");
        assert_eq!(user.say("incr n;wait 1 0"), format!("{};1", 2 * round - 1));

        match round % 3 {
            0 => primary.kill(),
            1 => primary.signal(Signal::STOP),
            _ => assert_eq!(ask(&sentinels[0], "watch", "sentinel failover shop"), "OK"),
        }
        assert_eq!(publisher.say(&format!("publish {ROOM} during")), "1");
        assert_eq!(subscriber.hear(1), format!("message {ROOM} during"));
        user.socket.set_read_timeout(Some(FAILOVER_TIME_MAX)).expect("a timeout");
        expect_close(&sidecar, &mut user, "redis_lost");
        assert_eq!(plainly(&sidecar, &["incr", "n"]), Value::Integer(2 * round));
        expect_close(&sidecar, &mut waiting, "redis_lost");
        assert_eq!(
            ask(&replica, "keys", "select 2;get n"),
            format!("OK;{}", 2 * round),
            "the new primary has it"
        );
        // After a message from the Redis, the next failover would close the subscriber.
        let has_tap = || ask(&replica, "keys", &format!("pubsub numsub {ROOM}")) == format!("{ROOM} 1");
        eventually(FAILOVER_TIME_MAX, || has_tap().then_some(())).expect("the tap follows");
        waiting = logged_in(sidecar.addr);
        waiting.say("subscribe task");
        assert_eq!(ask(&replica, "keys", "publish task after"), "1");
        assert_eq!(waiting.hear(1), "message task after");

        // For some time, it calls itself the primary.
        if round % 3 == 0 {
            primary.start_again();
        } else {
            primary.signal(Signal::CONT);
        }
        assert_eq!(plainly(&sidecar, &["incrby", "n", "0"]), Value::Integer(2 * round));
        (primary, replica) = (replica, primary);
    }
}

#[test]
fn plain_clients_follow_three_failovers() {
    fail_over(3);
}

#[test]
#[ignore = "takes two minutes"]
fn plain_clients_follow_twenty_failovers() {
    fail_over(20);
}

#[test]
fn the_primary_serves_while_sentinels_hang_or_are_gone() {
    let (node, primary) = (guarded_node(), Server::redis_of_file(SERVER, false));
    let sentinels = [(); 2].map(|()| sentinel_of(&primary, "keys"));
    sentinels[0].signal(Signal::STOP);
    // The Sentinels have the password of the Redis.
    let sidecar = beside(
        &node,
        &format!("redis+sentinel://:keys@{},{}/shop", sentinels[0].addr, sentinels[1].addr),
        &[],
    );
    expect_refusal(&node, &format!("redis+sentinel://{}/shop", sentinels[1].addr), &[], "sentinel_password");
    drop(sentinels);
    wait_for_page(sidecar.admin, "/status", 200, "answers, but no Sentinel names it");
    assert_eq!(logged_in(sidecar.addr).say("incr n"), "1");
}

/// A Sentinel that names this server, and hears of no other Sentinel.
fn naming(redis: &Server, epoch: u32) -> Server {
    let monitor = format!("sentinel monitor shop 127.0.0.1 {} 2", redis.addr.port());
    Server::redis_of_file(&format!("{monitor}\nsentinel config-epoch shop {epoch}"), false)
}

#[test]
fn an_older_epoch_counts_only_when_the_primary_has_failed() {
    let (node, [mut present, other]) = (Server::carillon(&[]), [(); 2].map(|()| Server::redis()));
    let sentinels = [naming(&present, 5), naming(&other, 0)];
    let service = Cable::to(sentinels[0].addr);
    let sidecar = beside(&node, &format!("redis+sentinel://{}/shop", service.addr), &[]);
    service.lead_to(sentinels[1].addr);
    service.cut();
    wait_for_page(sidecar.admin, "/status", 200, &format!("they name {} with epoch 0", other.addr));
    assert_eq!(Wire::connect(sidecar.addr).say("incr n"), "1");
    assert_eq!(Wire::connect(present.addr).say("get n"), "1");

    // The Sentinels may have been set up anew.
    present.kill();
    assert_eq!(Wire::connect(sidecar.addr).say("incr n"), "1");
    wait_for_page(sidecar.admin, "/status", 200, &format!("{} answers", other.addr));
}

#[test]
fn a_stale_sentinel_behind_a_service_gets_no_write() {
    let (node, [mut present, deposed]) = (Server::carillon(&[]), [(); 2].map(|()| Server::redis()));
    let [stale, informed] = [naming(&deposed, 4), naming(&present, 5)];
    let service = Cable::to(stale.addr);
    service.balance(&[stale.addr, informed.addr]);
    let sidecar = beside(&node, &format!("redis+sentinel://{}/shop", service.addr), &[]);
    assert_eq!(Wire::connect(sidecar.addr).say("incr n"), "1");

    // The sidecar reaches the stale Sentinel while the primary restarts.
    present.kill();
    let mut client = Wire::connect(sidecar.addr);
    client.tell("incr n");
    let before = service.accepted();
    service.lead_to(stale.addr);
    service.cut();
    eventually(PATIENCE, || (service.accepted() > before + 2).then_some(()))
        .expect("it looks for another one");
    service.lead_to(informed.addr);
    present.start_again();
    assert_eq!(client.hear(1), "1");
    assert_eq!(Wire::connect(deposed.addr).say("dbsize"), "0");
}

#[test]
fn a_replica_is_recognised_without_the_right_to_info() {
    let (node, primary) = (guarded_node(), Server::redis());
    let replica = Server::redis_with(&["--replicaof", "127.0.0.1", &primary.addr.port().to_string()]);
    let sentinel = naming(&replica, 1);
    for (user, rule) in [("role", "-info"), ("hello", "-@dangerous")] {
        Wire::connect(replica.addr).say(&format!("acl setuser {user} on >pw ~* &* +@all {rule}"));
        let keys_at = format!("redis+sentinel://{user}:pw@{}/shop", sentinel.addr);
        let sidecar = Server::sidecar(&[node.addr], &["--keys-at", &keys_at]);
        wait_for_page(sidecar.admin, "/status", 200, "which is a replica");
    }
}
