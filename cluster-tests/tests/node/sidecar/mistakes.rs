//! A wrong `--to` or `--keys-at` does not look healthy, and ends no pub/sub.

use carillon_cluster_tests::{
    Cable, Cluster, ClusterSettings, NameServer, Server, Signal, Wire, free_addr, run,
};

use super::{ROOM, beside, guarded_node, logged_in, logging, wait_for, wait_for_page, wait_for_readiness};

/// Readiness, status and the metric name the mistake.
#[track_caller]
fn expect_mistake(sidecar: &Server, setting: &str, words: &str) {
    wait_for_readiness(sidecar, 503, words);
    let status = run(&["status", "--admin-addr", &sidecar.admin.to_string()], &[], b"");
    assert!(
        status.code == Some(1) && status.output.contains(words) && !status.output.contains("hush"),
        "{status:?}"
    );
    assert!(sidecar.metric(&format!("carillon_sidecar_mistake{{setting=\"{setting}\"}}")) > 0.0);
}

/// A sidecar with this Redis keeps its application from starting, gives the reason for each key, and serves pub/sub.
#[track_caller]
pub(super) fn expect_refusal(node: &Server, keys_at: &str, flags: &[&str], words: &str) {
    let sidecar = Server::sidecar(&[node.addr], &[&["--keys-at", keys_at], flags].concat());
    expect_mistake(&sidecar, "keys-at", words);
    wait_for_page(sidecar.admin, "/startupz", 503, words);
    expect_only_pubsub(&sidecar, "a", words);
}

#[track_caller]
fn expect_only_pubsub(sidecar: &Server, channel: &str, words: &str) {
    let mut client = logged_in(sidecar.addr);
    assert!(client.say(&format!("hello 3;info;subscribe {channel}")).contains("loading:0"));
    let error = client.say("get k");
    assert!(error.contains(words) && !error.contains("hush"), "{error}");
    logged_in(sidecar.addr).say(&format!("publish {channel} x"));
    assert_eq!(client.hear(1), format!("message {channel} x"));
}

#[test]
fn a_refusal_of_the_redis_stops_a_start_and_no_pubsub() {
    let (node, redis) = (guarded_node(), Server::redis_with(&["--requirepass", "right"]));
    let without_auth = Server::redis_with(&["--rename-command", "AUTH", ""]);
    let sentinel =
        Server::redis_of_file(&format!("sentinel monitor shop 127.0.0.1 {} 1", redis.addr.port()), false);
    let cluster =
        Server::redis_with(&["--cluster-enabled", "yes", "--cluster-port", &free_addr().port().to_string()]);
    for (keys_at, words) in [
        (format!("redis://:hush@{}", redis.addr), "rejects the login (-WRONGPASS"),
        (format!("redis://:hush@{}", without_auth.addr), "rejects the login"),
        (format!("redis://:right@{}/16", redis.addr), "rejects the database 16"),
        (node.admin.to_string(), "does not speak Redis's protocol"),
        (sentinel.addr.to_string(), "use redis+sentinel://"),
        (cluster.addr.to_string(), "as a second address"),
        (format!("redis+sentinel://{}/other", sentinel.addr), "names no primary 'other'"),
        (format!("redis+sentinel://:right@{}/shop", redis.addr), "is another kind of server"),
        (format!("redis+sentinel://:hush@{}/shop", sentinel.addr), "rejects the login"),
    ] {
        expect_refusal(&node, &keys_at, &[], words);
    }
}

#[test]
fn a_redis_that_has_never_answered_is_reported_and_blocks_no_start() {
    let (node, mut redis) = (Server::carillon(&[]), Server::redis());
    redis.kill();
    let sidecar = Server::sidecar(&[node.addr], &["--keys-at", &redis.addr.to_string()]);
    expect_mistake(&sidecar, "keys-at", "has never answered");
    wait_for_page(sidecar.admin, "/startupz", 200, "");
    expect_only_pubsub(&sidecar, "a", "cannot connect to");
    let (mut worker, start) = (Wire::connect(sidecar.addr), std::time::Instant::now());
    (0..3).for_each(|_| drop(worker.say("evalsha next-job 0")));
    assert!(start.elapsed().as_millis() >= 300, "a worker that tries again at once would spin");
    let mut subscriber = Wire::connect(sidecar.addr);
    subscriber.say("subscribe last");
    worker.tell(&format!("{}publish last x", "get k;publish a x;".repeat(200)));
    assert_eq!(subscriber.hear(1), "message last x", "the pauses do not add up before a message");
    redis.start_again();
    wait_for_readiness(&sidecar, 200, "ready");
    assert_eq!(Wire::connect(sidecar.addr).say("incr n"), "1");
}

#[test]
fn a_password_that_no_client_has_is_reported() {
    let (node, redis) = (Server::carillon(&[]), Server::redis_with(&["--requirepass", "hush"]));
    let sidecar = beside(&node, &redis.addr, &[]);
    expect_only_pubsub(&sidecar, ROOM, "NOAUTH");
    let error = Wire::connect(sidecar.addr).say("subscribe a");
    assert!(error.starts_with("NOPERM") && error.contains("NOAUTH"), "{error}");
    expect_mistake(&sidecar, "keys-at", "asks for a password");
    assert_eq!(Wire::connect(sidecar.addr).say("auth hush;incr n"), "OK;1");
    wait_for_readiness(&sidecar, 200, "ready");
}

#[test]
fn a_changed_password_is_reported_until_its_file_follows() {
    let (node, redis) = (guarded_node(), Server::redis());
    let (mut admin, file) = (Wire::connect(redis.addr), tempfile::NamedTempFile::new().expect("a file"));
    admin.say("acl setuser app on >hush ~* &* +@all");
    std::fs::write(&file, "hush\r\n").expect("writes");
    let sidecar = beside(
        &node,
        &format!("redis://app:@{}", redis.addr),
        &["--keys-password-file", file.path().to_str().expect("UTF-8")],
    );
    let [mut old, mut new] = [(); 2].map(|()| logged_in(sidecar.addr));
    assert_eq!(old.say("acl whoami"), "app");
    admin.say("acl setuser app resetpass >next");
    assert!(new.say("incr n").contains("rejects the login"));
    expect_mistake(&sidecar, "keys-at", "rejects the login");
    assert_eq!(old.say("incr n"), "1");
    std::fs::write(&file, "next").expect("writes");
    wait_for(&mut new, "get n", "1");
    wait_for_readiness(&sidecar, 200, "ready");
}

#[test]
fn nodes_that_run_alone_are_a_mistake_also_behind_one_address() {
    let mut nodes = [(); 3].map(|()| Server::carillon(&[]));
    let addrs = nodes.each_ref().map(|node| node.addr);
    let balancer = Cable::to(addrs[0]);
    balancer.balance(&addrs);
    let sidecars = [Server::sidecar(&addrs, &[]), Server::sidecar(&[balancer.addr], &[])];
    for sidecar in &sidecars {
        expect_mistake(sidecar, "to", "separate clusters");
        wait_for_page(sidecar.admin, "/startupz", 503, "separate clusters");
    }
    nodes[1..].iter_mut().for_each(Server::kill);
    sidecars.iter().for_each(|sidecar| wait_for_readiness(sidecar, 200, "ready"));
}

#[test]
fn a_cluster_that_replaces_another_is_no_mistake() {
    let (mut single, cluster) = (Server::carillon(&[]), Cluster::form(ClusterSettings::of(3)));
    let balancer = Cable::to(single.addr);
    let (mut sidecar, _, admin) = logging(&["--to", &balancer.addr.to_string()], &[]);
    wait_for_page(admin, "/startupz", 200, "");
    single.kill();
    balancer.balance(&cluster.client_addrs());
    let log = sidecar.errors_until(&["a new cluster answers"]);
    assert!(!log.contains("ERROR"), "{log}");
    wait_for_page(admin, "/readyz", 200, "");
}

#[test]
fn a_name_that_does_not_exist_is_a_mistake_and_a_dead_dns_is_none() {
    let dns = NameServer::start();
    dns.set_up(false);
    let variables = dns.environment();
    let variables = variables.each_ref().map(|(name, value)| (*name, value.to_str().expect("UTF-8")));
    let (mut sidecar, _, admin) = logging(&["--to", "missing.test"], &variables);
    wait_for_page(admin, "/startupz", 503, "Temporary failure");
    wait_for_page(admin, "/status", 200, r#""mistake":null"#);
    dns.set_up(true);
    sidecar.errors_until(&["ERROR", "the name does not exist"]);
    wait_for_page(admin, "/status", 200, r#""mistake":"--to missing.test:6379: the name does not exist"#);
}

#[test]
fn commands_that_need_a_setting_are_logged_once() {
    let (node, redis) = (Server::carillon(&[]), Server::redis());
    let (to, keys_at) = (format!("--to={}", node.addr), format!("--keys-at={}", redis.addr));
    for (flags, requests, advice, count) in [
        (&[&*to][..], "hget h f;HGET h g;lpush l a;nonsense", "--keys-at", 2),
        (&[&to, &keys_at], "xadd events * uid u nsp / type 3", "--node-streams", 1),
        (&[&to, &keys_at], "xadd jobs * event added", "--node-streams", 0),
    ] {
        let (mut sidecar, addr, _) = logging(flags, &[]);
        (0..3).for_each(|_| drop(Wire::connect(addr).say(requests)));
        sidecar.signal(Signal::INT);
        let log = sidecar.errors_until(&["stopped"]);
        assert_eq!(log.matches(advice).count(), count, "{log}");
    }
}

#[test]
fn a_redis_among_the_nodes_is_reported_and_stops_nothing() {
    let (cluster, redis) = (Cluster::form(ClusterSettings::of(3)), Server::redis());
    let sidecar = Server::sidecar(&[cluster.nodes[0].client, cluster.nodes[1].client, redis.addr], &[]);
    wait_for_page(sidecar.admin, "/status", 200, r#""trouble":"wrong_addresses""#);
    wait_for_readiness(&sidecar, 200, "ready");
    let ask = |command| run(&[command, "--admin-addr", &sidecar.admin.to_string()], &[], b"");
    let (status, doctor) = (ask("status"), ask("doctor"));
    assert!(status.code == Some(0) && status.output.starts_with("Not healthy"), "{status:?}");
    assert!(doctor.code == Some(1) && doctor.output.contains(&redis.addr.to_string()), "{doctor:?}");
}

#[test]
fn a_rollout_without_a_bridge_is_logged() {
    let (node, redis) = (Server::carillon(&[]), Server::redis());
    let (mut sidecar, addr, _) =
        logging(&["--to", &node.addr.to_string(), "--keys-at", &redis.addr.to_string()], &[]);
    let mut new_pod = Wire::connect(addr);
    new_pod.say("psubscribe socket.io#/#*");
    wait_for(&mut Wire::connect(redis.addr), "publish socket.io#/# event", "1");
    sidecar.errors_until(&["start carillon bridge"]);
}
