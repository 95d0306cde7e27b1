//! At the Redis of `--keys-at`, a client can do no more than its user may at the nodes.

use carillon_cluster_tests::{PATIENCE, Server, Wire, conda_forge, eventually, free_addr, run};

use super::{beside, expect_close, guarded_node, logged_in, wait_for_page};

const APP: &str = "acl setuser carillon-app on >app ~* &* +@all -@dangerous +info +role +keys";
const SHOP: &str = "acl setuser shop on >shop ~shop:* &shop:* +@all -@dangerous (%R~prices +get)";

/// A node with both users.
fn node() -> Server {
    let node = guarded_node();
    assert_eq!(logged_in(node.addr).say(&format!("{APP};{SHOP}")), "OK;OK");
    node
}

/// Debian's Redis, the newest one, and Valkey. They differ in their replies to ACL GETUSER and to a failed login.
fn on_each_server(test: impl Fn(&dyn Fn(&str) -> Server)) {
    let newer = ["redis", "valkey"].map(|name| Some(conda_forge(name)?.join(format!("{name}-server"))));
    for binary in newer.into_iter().flatten().chain(["redis-server".into()]) {
        eprintln!("with {}", binary.display());
        test(&|password| Server::like_redis(&binary, &["--requirepass", password]));
    }
}

fn client(sidecar: &Server, login: &str) -> Wire {
    let mut wire = Wire::connect(sidecar.addr);
    assert_eq!(wire.say(&format!("auth {login}")), "OK");
    wire
}

#[track_caller]
fn expect_denials(client: &mut Wire, requests: &[&str]) {
    for request in requests {
        let reply = client.say(request);
        // The words for a command of a script differ between versions of Redis.
        assert!(
            ["NOPERM", "ACL failure", "script can't"].iter().any(|words| reply.contains(words)),
            "{request}: {reply}"
        );
    }
}

/// Both users read foreign sessions, published anywhere, read the password with CONFIG GET, and ran FLUSHALL.
#[test]
fn a_user_has_its_own_rights_and_no_more() {
    on_each_server(check_rights);
}

fn check_rights(start_redis: &dyn Fn(&str) -> Server) {
    let node = node();
    // The sidecar has the password, the Redis has none, or it has that of the application.
    for (password, in_url) in [("keys", ":keys@"), ("", ""), ("app", "")] {
        let redis = start_redis(password);
        let sidecar = beside(&node, &format!("redis://{in_url}{}/2", redis.addr), &[]);
        let mut direct = Wire::connect(redis.addr);
        direct.ask(&["auth", "default", password]);
        assert_eq!(direct.say("select 2;mset session:1 ann prices 7"), "OK;OK");

        for login in ["app", "carillon-app app"].into_iter().take(if password == "app" { 1 } else { 2 }) {
            let mut app = client(&sidecar, login);
            let dangerous = [
                "config get requirepass",
                "config get databases requirepass",
                "flushall",
                "multi;flushall;exec",
                "eval return(redis.call('flushall')) 0",
                "acl list",
                "monitor",
            ];
            expect_denials(&mut app, &dangerous);
            assert_eq!(app.say("get session:1;eval return(redis.call('hset','h','a',1)) 0;del h"), "ann;1;1");
        }
        if password == "keys" {
            let mut shop = client(&sidecar, "shop shop");
            let foreign = [
                "get session:1",
                "eval return(redis.call('get','session:1')) 0",
                "eval return(redis.call('publish','other','x')) 0",
                "set prices 0",
            ];
            expect_denials(&mut shop, &foreign);
            assert_eq!(
                shop.say("get prices;lpush shop:a 1;eval return(redis.call('publish','shop:a','x')) 0"),
                "7;1;0"
            );
            assert_eq!(logged_in(sidecar.addr).say("config get requirepass"), "requirepass keys");
        }
        assert_eq!(direct.say("get session:1"), "ann");
    }
}

#[test]
fn an_open_connection_follows_its_user() {
    on_each_server(change_the_user);
}

fn change_the_user(start_redis: &dyn Fn(&str) -> Server) {
    let node = node();
    for (password, in_url) in [("keys", ":keys@"), ("", "")] {
        let mut redis = start_redis(password);
        let sidecar = beside(&node, &format!("redis://{in_url}{}", redis.addr), &[]);
        let mut wire = logged_in(sidecar.addr);
        assert_eq!(wire.say("flushall;auth app;incr n;client setname a;incr n"), "OK;OK;1;OK;2");
        expect_denials(&mut wire, &["flushall"]);
        // Redis could take this for RESET, after which it would serve the link as its default user.
        assert!(wire.say("reset\0").contains("zero byte"));
        assert_eq!(wire.say("auth nodes;flushall"), "OK;OK");

        let (mut operator, mut queuing) = (logged_in(node.addr), client(&sidecar, "app"));
        assert_eq!([wire.say("auth app;incr n"), queuing.say("multi;incr n")], ["OK;1", "OK;QUEUED"]);
        let (mut blocked, mut direct) = (client(&sidecar, "app"), Wire::connect(redis.addr));
        blocked.tell("blpop jobs 0");
        direct.ask(&["auth", "default", password]);
        eventually(PATIENCE, || direct.say("info clients").find("blocked_clients:1")).expect("it waits");
        operator.say("acl setuser carillon-app resetkeys ~m");
        assert_eq!(blocked.bytes_until_end(), b"");
        // Its reply follows the news of the change.
        assert_eq!(wire.say("publish a x"), "0");
        expect_denials(&mut wire, &["incr n"]);
        assert_eq!(wire.say("incr m"), "1");
        queuing.tell("exec");
        expect_close(&sidecar, &mut queuing, "not_restored");

        // A Redis forgets its accounts.
        operator.say("acl setuser carillon-app ~*");
        redis.kill();
        redis.start_again();
        let mut wire = client(&sidecar, "app");
        assert_eq!(wire.say("incr n"), "1");
        expect_denials(&mut wire, &["flushall"]);
    }
}

#[test]
fn a_user_needs_its_own_account_if_the_sidecar_can_create_none() {
    on_each_server(|start_redis| {
        // A provider forbids ACL, the operator has limited the sidecar, the Redis lacks a module, or the sidecar lacks the password.
        for (of_sidecar, of_app, in_url, why) in [
            ("~* -acl", "+ping", "sidecar:own@", "ACL GETUSER: -NOPERM"),
            ("~team:*", "+ping", "sidecar:own@", "login has limits"),
            ("~*", "+no.such", "sidecar:own@", "+no.such"),
            ("~*", "+ping", "", "NOAUTH"),
        ] {
            let (node, redis) = (node(), start_redis("keys"));
            let mut direct = Wire::connect(redis.addr);
            direct.say(&format!("auth keys;acl setuser sidecar on >own &* +@all {of_sidecar}"));
            logged_in(node.addr).say(&format!("acl setuser carillon-app {of_app}"));
            let sidecar = beside(&node, &format!("redis://{in_url}{}", redis.addr), &[]);
            let mut app = client(&sidecar, "app");
            let error = app.say("set k v");
            let parts = ["NOPERM for the user 'carillon-app'", why, "an account of its own"];
            assert!(parts.iter().all(|part| error.contains(part)), "{error}");
            wait_for_page(sidecar.admin, "/status", 200, r#""healthy":false"#);
            assert_eq!([app.say("publish a x"), direct.say("dbsize")], ["0", "0"]);

            direct.say(APP);
            assert_eq!(app.say("set k v;acl whoami"), "OK;carillon-app");
        }
    });
}

/// The commands ran at the Redis and replied OK, while the user stayed at the nodes.
#[test]
fn a_change_of_users_must_name_its_server() {
    let (node, redis) = (node(), Server::redis());
    let sidecar = beside(&node, &redis.addr, &[]);
    for request in ["acl setuser shop off", "acl deluser shop", "client kill type normal user shop"] {
        let error = logged_in(sidecar.addr).say(request);
        assert!(error.contains("send this command directly to a node"), "{request}: {error}");
    }
}

#[test]
fn a_server_without_acl_serves_only_users_with_all_rights() {
    let (node, redis) =
        (node(), Server::redis_with(&["--requirepass", "keys", "--rename-command", "ACL", ""]));
    let sidecar = beside(&node, &format!("redis://:keys@{}", redis.addr), &[]);
    let error = client(&sidecar, "app").say("incr n");
    assert!(error.starts_with("NOPERM") && error.contains("only a user with all rights"), "{error}");
    assert_eq!(logged_in(sidecar.addr).say("incr n"), "1");
}

/// Everybody who reached the sidecar got the login of the Redis.
#[test]
fn the_login_of_the_redis_needs_nodes_with_a_password() {
    let (open, redis) = (Server::carillon(&[]), Server::redis_with(&["--requirepass", "keys"]));
    let [to, keys_at, own] = [open.addr, redis.addr, free_addr()].map(|addr| addr.to_string());
    let ended = run(
        &["sidecar", "--to", &to, "--keys-at", &keys_at, "--client-addr", &own],
        &[("CARILLON_KEYS_PASSWORD", "keys")],
        b"",
    );
    assert!(
        ended.code == Some(64) && ended.errors.contains("start the nodes with --password-file"),
        "{ended:?}"
    );

    // A sidecar that runs already keeps its clients, and lends its login to no new one.
    let node = guarded_node();
    let sidecar = beside(&node, &format!("redis://:keys@{}", redis.addr), &[]);
    let mut checked = logged_in(sidecar.addr);
    logged_in(node.addr).say("acl setuser default nopass");
    for requests in ["get k", "auth default guess;get k", "subscribe a"] {
        let replies = Wire::connect(sidecar.addr).say(requests);
        assert!(replies.contains("NOAUTH"), "{requests}: {replies}");
    }
    assert_eq!(checked.say("get k"), "null");
}
