//! Users, passwords and permissions, compared byte for byte with redis-server, and their effect on
//! connections.

use std::{fs, net::Shutdown, time::Duration};

use carillon_cluster_tests::{Ports, Running, Server, SmallDisk, Wire, command, eventually};
use carillon_proto::resp::Value;

/// The replies to requests (words separated by spaces, requests by `;`), without what differs between
/// servers.
fn conversation(server: &Server, text: &str) -> String {
    let mut wire = Wire::connect(server.addr);
    for request in text.split(';') {
        wire.send(&command(&request.split_whitespace().collect::<Vec<_>>()));
    }
    let _ = wire.socket.shutdown(Shutdown::Write);
    wire.bytes_until_end().escape_ascii().to_string()
}

fn ok() -> Value {
    Value::Simple("OK".into())
}

/// Sends a request that must be answered with OK.
fn expect_ok(wire: &mut Wire, request: &str) {
    let reply = wire.ask(&request.split_whitespace().collect::<Vec<_>>());
    assert_eq!(reply, ok(), "{request}");
}

fn ask(wire: &mut Wire, request: &str) -> Value {
    wire.ask(&request.split_whitespace().collect::<Vec<_>>())
}

fn bulk(text: &str) -> Value {
    Value::Bulk(text.into())
}

fn error(text: &str) -> Value {
    Value::Error(text.into())
}

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";

/// Converts redis-server 7.0's errors about missing permissions to the wording of 7.2:
/// <https://github.com/redis/redis/pull/11160>.
fn as_in_7_2(answer: &str, user: &str) -> String {
    const BULK: &str = "This user has no permissions";
    let bulk = |part: &str| {
        let (len, rest) = part.split_once("\\r\\n").filter(|(_, rest)| rest.starts_with(BULK))?;
        let new = format!("User {user} has no permissions");
        let len = len.parse::<usize>().ok()? - BULK.len() + new.len();
        Some(format!("{len}\\r\\n{new}{}", &rest[BULK.len()..]))
    };
    let parts: Vec<_> = answer.split('$').map(|part| bulk(part).unwrap_or_else(|| part.to_owned())).collect();
    parts
        .join("$")
        .replace("the HELLO AUTH <user>", "the HELLO <proto> AUTH <user>")
        .replace(
            "this user has no permissions to access one of the channels used as arguments",
            "No permissions to access a channel",
        )
        .replace("this user has no permissions", &format!("User {user} has no permissions"))
}

/// `-@search` ended the start of a node.
#[test]
fn users_of_redis_8_are_accepted_with_a_warning() {
    let (folder, mut ports) = (tempfile::tempdir().expect("a temporary folder"), Ports::take());
    let [file, data] = ["users.acl", "data"].map(|name| folder.path().join(name).display().to_string());
    let line = "user app on nopass ~* &* +@all -@search -ft.search +client|nosuch -hset -flushall";
    std::fs::write(&file, line).expect("a file");
    let (addr, admin) = (ports.next_addr(), ports.next_addr().to_string());
    let flags = ["--acl-file", &file, "--data-dir", &data, "--admin-addr", &admin];
    let mut running = Running::start(&[&["serve", "--client-addr", &addr.to_string()], &flags[..]].concat());
    running.errors_until(&["have no effect", "-@search", "-ft.search", "+client|nosuch", "count=3"]);
    running.errors_until(&["ready for clients"]);
    let mut wire = Wire::connect(addr);
    expect_ok(&mut wire, "acl setuser app +@json +vadd");
    running.errors_until(&["have no effect", "+@json", "+vadd", "count=2"]);
    let Value::Array(users) = ask(&mut wire, "acl list") else { panic!("a list") };
    assert_eq!(users[0], bulk(&format!("{line} +@json +vadd")));
    expect_ok(&mut wire, "auth app x");
    expect_ok(&mut wire, "set a b");
    assert_eq!(
        ask(&mut wire, "flushall"),
        error("NOPERM User app has no permissions to run the 'flushall' command")
    );
}

#[test]
fn users_are_created_and_listed_as_in_redis() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    for text in [
        "acl;acl nosuch;acl whoami;acl whoami x;acl users;acl list;acl getuser default;acl getuser nosuch",
        "acl setuser;acl setuser a;acl setuser a:b on;acl setuser z sanitize-payload;acl list;acl users",
        "acl setuser a on >one >two >one nopass >three;acl getuser a;acl setuser a <three <three",
        "acl setuser a #abc;acl setuser a !abc;acl setuser a <nope;acl setuser a zzz",
        "acl setuser a +client|",
        "acl setuser a +client|id|x;acl setuser a -select|0;acl setuser a -client|;acl setuser a +;acl setuser a -",
        "acl setuser a +|x;acl setuser a +@;acl setuser a %X~y;acl setuser a %~y;acl setuser a ~;acl setuser a &",
        "acl setuser a reset;acl getuser a;acl setuser a ~* ~x;acl setuser a &* &x;acl setuser a resetkeys ~x %R~x %W~y %rw~z",
        "acl getuser a;acl setuser a resetchannels &news.* &b;acl getuser a;acl setuser a allkeys allchannels allcommands;acl list",
        "acl setuser a (+ping &x) ( -@all +publish &y );acl getuser a;acl setuser a (zzz);acl setuser a (+ping",
        "acl setuser a clearselectors;acl list;acl setuser a nocommands +ping;acl list",
        "acl setuser a OFF RESETPASS NOCOMMANDS +PUBLISH;acl list;acl setuser a on;acl list",
        "acl setuser b +@all -publish;acl list;acl deluser default;acl deluser a b nobody;acl deluser b;acl users",
        "acl log abc;acl log reset x;acl log reset;acl log;acl log 3;acl cat nosuch;acl cat;acl cat a b",
        "acl genpass 0;acl genpass -1;acl genpass 4097;acl genpass abc;acl genpass 1 2;acl load;acl save",
        "acl setuser c +publish +client|id &a;acl dryrun c ping;acl dryrun c publish a x;acl dryrun c publish b x",
        "acl dryrun c client id;acl dryrun c client list;acl dryrun c client nosuch;acl dryrun c client;acl dryrun c nosuch",
        "acl dryrun nosuch ping;acl dryrun c echo;acl dryrun c subscribe a b;acl dryrun c psubscribe a b;acl dryrun c auth x",
        "client kill user nosuch;client kill user c;config get requirepass;config set requirepass",
        "acl setuser default off;acl setuser default on;acl setuser default resetpass;acl setuser default nopass",
    ] {
        let expected = as_in_7_2(&conversation(&redis, text), "c");
        assert!(expected.contains("\\r\\n"), "redis-server did not answer {text}");
        assert_eq!(conversation(&carillon, text), expected, "{text}");
    }
}

#[test]
fn restricted_users_get_the_replies_of_redis() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let rules = "acl setuser eve on >pw resetchannels &news* &p* +@all -echo -client|kill -time";
    for server in [&redis, &carillon] {
        expect_ok(&mut Wire::connect(server.addr), rules);
    }
    for text in [
        "acl whoami;echo x;echo;nosuch;client kill user x;client;client nosuch;client getname;time;ping",
        "publish news1 x;publish other x;spublish other x;publish newsx y;publish other",
        "subscribe news1 other;subscribe other;subscribe news1;unsubscribe other;unsubscribe",
        "psubscribe news*;psubscribe news1;psubscribe p* q*;punsubscribe;psubscribe p*",
        "ssubscribe other;ssubscribe newsx other;sunsubscribe other;ssubscribe newsx;echo x;publish other y",
        "multi;echo x;ping;exec;multi;publish other x;exec;multi;publish news1 x;ping;exec;multi;time;discard",
        "multi;shutdown;exec;hello 3 auth eve bad;hello 3 setname x;reset;acl whoami;echo x;auth eve pw;echo x",
        "auth eve;auth pw;auth eve bad;auth eve pw;auth nobody pw;acl whoami;quit;ping",
        "acl deluser eve nobody extra;ping",
    ] {
        let text = format!("auth eve pw;{text}");
        let without_greeting = |answer: String| match answer.split_once("%7") {
            Some((before, after)) => {
                before.to_owned() + after.split_once("*0\\r\\n").map_or("", |(_, rest)| rest)
            }
            None => answer,
        };
        let [expected, actual] =
            [&redis, &carillon].map(|server| without_greeting(conversation(server, &text)));
        assert_eq!(actual, as_in_7_2(&expected, "eve"), "{text}");
    }
}

#[test]
fn unauthenticated_clients_get_the_replies_of_redis() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    for server in [&redis, &carillon] {
        expect_ok(&mut Wire::connect(server.addr), "config set requirepass sesame");
    }
    for text in [
        "ping;nosuch a;echo;client nosuch;multi;exec;subscribe a;publish a b;info;acl whoami;command",
        "hello;hello 3;hello 2 setname x;hello 3 auth default bad;hello abc;hello 9;hello 3 foo",
        "auth bad;auth default bad;auth nobody sesame;auth a b c;auth;ping;auth sesame;ping;reset;ping",
        "auth default sesame;acl whoami;multi;ping;reset;ping;reset x;quit",
        "post / x",
    ] {
        assert_eq!(
            conversation(&carillon, text),
            as_in_7_2(&conversation(&redis, text), "default"),
            "{text}"
        );
    }
    let mut wires = [&redis, &carillon].map(|server| Wire::connect(server.addr));
    for wire in &mut wires {
        expect_ok(wire, "auth sesame");
        wire.send(&command(&["config", "set", "requirepass", ""]));
        assert_eq!(wire.receive(), ok());
    }
    let answers =
        [&redis, &carillon].map(|server| conversation(server, "ping;auth x;acl list;config get requirepass"));
    assert_eq!(answers[1], answers[0]);
}

/// Runs every command of the table as a user without permissions: only those that need no authentication are
/// allowed.
#[test]
fn a_user_without_permissions_is_refused_every_command() {
    let carillon = Server::carillon(&[]);
    expect_ok(&mut Wire::connect(carillon.addr), "acl setuser nobody on nopass &*");
    for spec in carillon_proto::command::all().filter(|spec| spec.subcommands.is_empty()) {
        if spec.flags.contains(carillon_proto::command::Flags::NO_AUTH) {
            continue;
        }
        let mut wire = Wire::connect(carillon.addr);
        expect_ok(&mut wire, "auth nobody x");
        let mut words: Vec<&str> = spec.name.split('|').collect();
        words.resize(usize::from(spec.arity.unsigned_abs()).max(words.len()), "x");
        let mut expected =
            format!("NOPERM User nobody has no permissions to run the '{}' command", spec.name);
        if spec.name == "exec" {
            expected.insert_str(0, "EXECABORT Transaction discarded because of: ");
        }
        assert_eq!(wire.ask(&words), error(&expected), "{words:?}");
    }
}

/// Its error once overtook the replies of publishes that waited for other shards.
#[test]
fn a_denied_publish_gets_its_error_after_the_replies_before_it() {
    let carillon = Server::carillon(&["--shards", "2"]);
    expect_ok(&mut Wire::connect(carillon.addr), "acl setuser bob on nopass &a +publish +subscribe");
    // On both shards.
    let mut subscribers = [(); 2].map(|()| Wire::connect(carillon.addr));
    for subscriber in &mut subscribers {
        subscriber.ask(&["subscribe", "a"]);
    }
    let mut wire = Wire::connect(carillon.addr);
    expect_ok(&mut wire, "auth bob x");
    wire.send(&[command(&["publish", "a", "x"]), command(&["publish", "b", "x"])].concat().repeat(100));
    for _ in 0..100 {
        assert_eq!(wire.receive(), Value::Integer(2));
        assert_eq!(wire.receive(), error("NOPERM No permissions to access a channel"));
    }
}

fn field<'a>(entry: &'a [Value], name: &str) -> &'a Value {
    let at = entry.iter().position(|value| *value == Value::Bulk(name.into()));
    &entry[at.unwrap_or_else(|| panic!("no {name} in {entry:?}")) + 1]
}

/// ACL LOG without the fields that depend on time and address.
fn log(wire: &mut Wire) -> Vec<String> {
    let Value::Array(entries) = ask(wire, "acl log 100") else { panic!("ACL LOG is an array") };
    let told = |entry: &Value| {
        let Value::Array(entry) = entry else { panic!("an entry is a map, which RESP2 flattens") };
        if entry.len() > 14 {
            // Redis 7.2 has these fields, redis-server 7.0 does not.
            let [id, created, updated] =
                ["entry-id", "timestamp-created", "timestamp-last-updated"].map(|name| {
                    if let Value::Integer(number) = field(entry, name) { *number } else { panic!("{name}") }
                });
            assert!(id >= 0 && created > 1_700_000_000_000 && updated >= created, "{entry:?}");
        }
        let fields =
            ["count", "reason", "context", "object", "username"].map(|name| match field(entry, name) {
                Value::Bulk(text) => String::from_utf8_lossy(text).into_owned(),
                other => format!("{other:?}"),
            });
        assert!(matches!(field(entry, "age-seconds"), Value::Bulk(_)));
        fields.join(" ")
    };
    entries.iter().map(told).collect()
}

#[test]
fn denied_commands_are_logged_as_in_redis() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&[]));
    let logs = [&redis, &carillon].map(|server| {
        let mut operator = Wire::connect(server.addr);
        expect_ok(&mut operator, "acl setuser eve on >pw resetchannels &news* +@all -echo -client|list");
        conversation(server, "auth eve bad;auth eve bad;auth nobody x;hello 2 auth eve bad");
        conversation(
            server,
            "auth eve pw;echo x;echo y;client list;publish other x;subscribe news a b;psubscribe n*",
        );
        conversation(server, "auth eve pw;multi;echo x;publish other x;exec;ssubscribe other");
        // Permitted when it is queued, but no longer when it is executed.
        let mut wire = Wire::connect(server.addr);
        expect_ok(&mut wire, "auth eve pw");
        for request in ["multi", "publish news1 x", "ping"] {
            ask(&mut wire, request);
        }
        expect_ok(&mut operator, "acl setuser eve resetchannels");
        let answer = ask(&mut wire, "exec");
        (log(&mut operator), answer)
    });
    let [(mut of_redis, answer), ours] = logs;
    // A name that no user has can be a password.
    of_redis.iter_mut().for_each(|entry| *entry = entry.replace("nobody", "(unknown)"));
    assert_eq!(ours, (of_redis, answer));
}

/// As in Redis: connections of removed users are closed, and those of subscribers that lost the permission
/// for a channel; others stay open.
#[test]
fn connections_of_users_who_lost_access_are_closed() {
    let (redis, carillon) = (Server::redis(), Server::carillon(&["--shards", "2"]));
    for server in [&redis, &carillon] {
        let mut operator = Wire::connect(server.addr);
        for user in ["removed", "moved", "muted", "stays"] {
            expect_ok(&mut operator, &format!("acl setuser {user} on >pw +@all &a &b &p*"));
        }
        let connect = |user: &str| {
            let mut wire = Wire::connect(server.addr);
            expect_ok(&mut wire, &format!("auth {user} pw"));
            wire
        };
        let subscribe = |user: &str, how: &str| {
            let mut wire = connect(user);
            ask(&mut wire, how);
            wire
        };
        let mut closed = vec![connect("removed"), subscribe("removed", "subscribe a")];
        assert_eq!(ask(&mut operator, "acl deluser removed"), Value::Integer(1));
        closed.extend([
            subscribe("moved", "subscribe a"),
            subscribe("moved", "ssubscribe a"),
            subscribe("muted", "psubscribe p*"),
        ]);
        let mut kept =
            [subscribe("moved", "subscribe b"), connect("moved"), subscribe("stays", "psubscribe p*")];
        expect_ok(&mut operator, "acl setuser moved resetchannels &b");
        expect_ok(&mut operator, "acl setuser muted resetchannels &pp*");
        expect_ok(&mut operator, "acl setuser stays off resetpass resetchannels &p* -@all");
        for wire in &mut closed {
            assert_eq!(wire.bytes_until_end(), b"", "it is closed without another word");
        }
        // Their subscriptions are gone as well.
        let left = ask(&mut operator, "pubsub numsub a b");
        assert_eq!(left, Value::Array(vec![bulk("a"), Value::Integer(0), bulk("b"), Value::Integer(1)]));
        assert_eq!(ask(&mut operator, "publish b x"), Value::Integer(1));
        assert_eq!(kept[0].receive(), Value::Array(vec![bulk("message"), bulk("b"), bulk("x")]));
        assert_eq!(ask(&mut kept[1], "ping"), Value::Simple("PONG".into()));
        // A user who removes itself is answered before its connection is closed.
        expect_ok(&mut operator, "acl setuser self on >pw +@all");
        let mut own = connect("self");
        assert_eq!(ask(&mut own, "acl deluser self"), Value::Integer(1));
        assert_eq!(own.bytes_until_end(), b"");
    }
}

/// Only the commands that are written in a script were checked, and its arguments could contain others.
#[test]
fn a_script_cannot_run_commands_that_its_user_may_not() {
    let server = Server::carillon(&[]);
    let mut wire = Wire::connect(server.addr);
    expect_ok(&mut wire, "set kept v");
    expect_ok(&mut wire, "acl setuser reader on nopass ~* +eval +get");
    expect_ok(&mut wire, "auth reader x");
    for script in [
        "redis.call('get','x') return redis.call(ARGV[1])",
        "redis.call('get','x') return redis.call('get' and ARGV[1])",
        "redis.call('get','x') return redis.pcall('flush'..'all')",
    ] {
        let answer = wire.ask(&["eval", script, "0", "flushall"]);
        assert!(
            matches!(&answer, Value::Error(text) if text.contains("not supported")),
            "{script}: {answer:?}"
        );
    }
    assert_eq!(ask(&mut wire, "get kept"), bulk("v"));
    assert_eq!(wire.ask(&["eval", "return redis.call('get', KEYS[1])", "1", "kept"]), bulk("v"));
}

#[test]
fn a_waiting_reader_needs_its_rights_when_an_entry_arrives() {
    let server = Server::carillon(&[]);
    let (mut operator, mut reader) = (Wire::connect(server.addr), Wire::connect(server.addr));
    expect_ok(&mut operator, "acl setuser reader on nopass ~s +xread");
    expect_ok(&mut reader, "auth reader x");
    reader.send(&command(&["xread", "block", "0", "streams", "s", "$"]));
    let waits = || match ask(&mut operator, "client list") {
        Value::Bulk(text) => String::from_utf8_lossy(&text).contains("cmd=xread").then_some(()),
        _ => None,
    };
    eventually(Duration::from_secs(10), waits).expect("it waits");
    expect_ok(&mut operator, "acl setuser reader resetkeys");
    ask(&mut operator, "xadd s * f v");
    assert_eq!(reader.receive(), error("NOPERM No permissions to access a key"));
}

#[test]
fn a_single_node_keeps_its_users_after_a_crash() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let data = folder.path().join("data").display().to_string();
    let mut server = Server::carillon(&["--data-dir", &data]);
    for number in 0..5 {
        expect_ok(&mut Wire::connect(server.addr), &format!("acl setuser user{number} on >pw{number} +ping"));
        server.kill();
        server.start_again();
        for number in 0..=number {
            expect_ok(&mut Wire::connect(server.addr), &format!("auth user{number} pw{number}"));
        }
    }
    expect_ok(&mut Wire::connect(server.addr), "config set requirepass sesame");
    server.kill();
    server.start_again();
    let mut wire = Wire::connect(server.addr);
    assert_eq!(ask(&mut wire, "ping"), error("NOAUTH Authentication required."));
    expect_ok(&mut wire, "auth sesame");
    let stored = fs::read(folder.path().join("data/store/db")).expect("the store");
    for secret in [&b"sesame"[..], b"pw0"] {
        assert!(!stored.windows(secret.len()).any(|part| part == secret), "only hashes are kept");
    }
}

#[test]
fn an_acl_file_is_loaded_and_saved_as_in_redis() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let files = ["redis.acl", "carillon.acl"].map(|name| folder.path().join(name));
    let start = "user default on nopass ~* &* +@all\nuser bob on >pw resetchannels &a -@all +publish\n";
    for file in &files {
        fs::write(file, start).expect("writes a file");
    }
    let paths = files.each_ref().map(|file| file.display().to_string());
    let redis = Server::redis_with(&["--aclfile", &paths[0]]);
    let carillon = Server::carillon(&["--acl-file", &paths[1]]);
    for text in [
        "acl list;auth bob pw;ping;publish b x;echo x",
        "acl setuser eve on nopass +ping;acl save;acl setuser tim on;acl load;acl users;acl list",
        "acl deluser bob;acl save;acl users",
    ] {
        assert_eq!(conversation(&carillon, text), as_in_7_2(&conversation(&redis, text), "bob"), "{text}");
    }
    let [expected, actual] = files.each_ref().map(|file| {
        let mut lines: Vec<String> =
            fs::read_to_string(file).expect("a file").lines().map(str::to_owned).collect();
        lines.sort();
        lines
    });
    assert_eq!(actual, expected);
    // Invalid files change nothing, and the error names the line.
    for wrong in ["user a on\nuser a off\n", "nonsense\n", "user a zzz\n"] {
        fs::write(&files[1], wrong).expect("writes a file");
        let mut wire = Wire::connect(carillon.addr);
        let Value::Error(text) = ask(&mut wire, "acl load") else { panic!("{wrong} cannot be loaded") };
        let text = format!("{text:?}");
        assert!(text.contains("carillon.acl") && text.contains("line "), "{text}");
        assert!(text.contains("no change to the previously active ACL rules was performed"), "{text}");
        assert_eq!(ask(&mut wire, "acl whoami"), bulk("default"));
    }
    // Users who still exist after ACL LOAD keep their connections.
    fs::write(&files[1], "user kept on nopass +@all\nuser gone on nopass +@all\n").expect("writes a file");
    expect_ok(&mut Wire::connect(carillon.addr), "acl load");
    let [mut kept, mut gone] = ["kept", "gone"].map(|user| {
        let mut wire = Wire::connect(carillon.addr);
        expect_ok(&mut wire, &format!("auth {user} x"));
        wire
    });
    fs::write(&files[1], "user kept on nopass +@all\n").expect("writes a file");
    expect_ok(&mut kept, "acl load");
    assert_eq!(ask(&mut kept, "acl whoami"), bulk("kept"));
    assert_eq!(gone.bytes_until_end(), b"");
}

#[test]
fn a_password_file_applies_until_users_are_stored() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (file, data) = (folder.path().join("password"), folder.path().join("data").display().to_string());
    fs::write(&file, "first\nnot this\n").expect("writes a file");
    let mut server = Server::carillon(&["--password-file", &file.display().to_string(), "--data-dir", &data]);
    assert_eq!(conversation(&server, "ping"), "-NOAUTH Authentication required.\\r\\n");
    let mut wire = Wire::connect(server.addr);
    assert_eq!(ask(&mut wire, "auth not"), error(WRONG));
    expect_ok(&mut wire, "auth first");
    // A rule without a password keeps the existing ones.
    expect_ok(&mut wire, "acl setuser default -time");
    server.kill();
    fs::write(&file, "second\n").expect("writes a file");
    server.start_again();
    assert_eq!(ask(&mut Wire::connect(server.addr), "auth second"), error(WRONG));
    expect_ok(&mut Wire::connect(server.addr), "auth first");
}

/// MONITOR shows everything except passwords.
#[test]
fn monitors_see_no_passwords() {
    let server = Server::carillon(&[]);
    let mut monitor = Wire::connect(server.addr);
    expect_ok(&mut monitor, "monitor");
    let mut wire = Wire::connect(server.addr);
    expect_ok(&mut wire, "acl setuser bob on >secret1 +@all");
    expect_ok(&mut wire, "auth bob secret1");
    ask(&mut wire, "hello 2 auth bob secret1 setname named");
    expect_ok(&mut wire, "config set requirepass secret1");
    ask(&mut wire, "ping last");
    let seen =
        monitor.read_until(|bytes| bytes.windows(4).position(|part| part == b"last")).expect("the last");
    let seen = String::from_utf8_lossy(&seen).into_owned();
    assert!(!seen.contains("secret1") && seen.contains("named"), "{seen}");
}

/// CARILLON SUBSCRIBE needs the permission for SUBSCRIBE, PSUBSCRIBE or SSUBSCRIBE, depending on the kind of
/// subscription.
#[test]
fn carillon_subscribe_needs_the_permission_for_each_kind() {
    let server = Server::carillon(&[]);
    let mut admin = Wire::connect(server.addr);
    expect_ok(&mut admin, "acl setuser ann on >long allchannels +@pubsub -subscribe +hello");
    expect_ok(
        &mut admin,
        "acl setuser bob on >long resetchannels &news +@pubsub -psubscribe -ssubscribe +hello",
    );
    let subscribe = |user: &str, request: &str| {
        let mut wire = Wire::connect(server.addr);
        ask(&mut wire, &format!("hello 3 auth {user} long"));
        ask(&mut wire, &format!("carillon subscribe {request}"))
    };
    let denied = |user: &str, command: &str| {
        error(&format!("NOPERM User {user} has no permissions to run the '{command}' command"))
    };
    assert_eq!(subscribe("ann", "channels 1 news"), denied("ann", "subscribe"));
    assert_eq!(subscribe("ann", "patterns 1 n* channels 1 news"), denied("ann", "subscribe"));
    assert_eq!(subscribe("bob", "patterns 1 news"), denied("bob", "psubscribe"));
    assert_eq!(subscribe("bob", "shardchannels 1 news"), denied("bob", "ssubscribe"));
    let other = error("NOPERM No permissions to access a channel");
    assert_eq!(subscribe("bob", "channels 2 news weather"), other);
    for (user, request) in [("ann", "patterns 1 n* shardchannels 1 news"), ("bob", "channels 1 news")] {
        let answer = subscribe(user, request);
        assert!(!matches!(answer, Value::Error(_)), "{user}: {answer:?}");
    }
    let seen = log(&mut admin);
    assert!(seen.iter().any(|entry| entry.contains("weather")), "{seen:?}");
}

#[test]
fn users_can_change_again_after_a_full_disk() {
    // Too small for a reserve, with which the change would succeed.
    let Some(disk) = SmallDisk::mount(8) else { return };
    let data = disk.data();
    let mut server = Server::carillon(&["--data-dir", data.to_str().expect("a path in UTF-8")]);
    let mut operator = Wire::connect(server.addr);
    expect_ok(&mut operator, "acl setuser before on");
    disk.fill();
    let refused = ask(&mut operator, "acl setuser during on");
    assert!(format!("{refused:?}").contains("No space left on device"), "{refused:?}");
    disk.free();
    expect_ok(&mut operator, "acl setuser after on");
    server.kill();
    server.start_again();
    let users = conversation(&server, "acl users");
    assert!(users.contains("before") && users.contains("after") && !users.contains("during"), "{users}");
}
