//! The same bytes sent to Redis, to Valkey and to Carillon must result in the same bytes.
//!
//! Each sequence runs on its own connection and ends by closing the sending side, so that the complete reply
//! is compared, whether the server or the client closes the connection. Intended differences are not tested
//! here; they are listed in `docs/REDIS.md`, and those of newer servers in `newer-servers.txt`.

use std::net::Shutdown;

use carillon_cluster_tests::{PATIENCE, Server, Wire, command, eventually};
use carillon_proto::resp::Value;

use crate::reference::{Comparison, Reference};

/// Sends encoded requests, and returns all replies until the connection ends.
fn conversation(server: &Server, requests: &[Vec<u8>]) -> String {
    let mut wire = Wire::connect(server.addr);
    for request in requests {
        wire.send(request);
    }
    if requests.last() != Some(&command(&["quit"])) {
        let _ = wire.socket.shutdown(Shutdown::Write);
    }
    wire.bytes_until_end().escape_ascii().to_string()
}

fn words(text: &str) -> Vec<Vec<u8>> {
    text.split(';').map(|line| command(&line.split_whitespace().collect::<Vec<_>>())).collect()
}

/// The requests of `text` that are no known differences.
fn requests_for(reference: &Reference, text: &str) -> Vec<Vec<u8>> {
    let mut requests: Vec<&str> = text.split(';').filter(|request| !reference.omits(request)).collect();
    // Redis 8 flushes in the background, and meanwhile drops a client that has closed its sending side.
    if reference.is_newer && text.contains("flush") {
        requests.push("quit");
    }
    requests.into_iter().flat_map(words).collect()
}

#[test]
fn commands_get_the_replies_of_redis() {
    Comparison::with_each(compare_commands);
}

fn compare_commands(both: &mut Comparison) {
    for text in [
        "ping;PING hello;ping a b;echo;echo x;nosuch a b;nosuch",
        "publish a;subscribe;pubsub;pubsub nosuch;pubsub numpat x;client;client nosuch;client id x",
        "subscribe a b a;psubscribe p*;ssubscribe s;publish a 1;ping;ping x;nosuch;pubsub channels;client id",
        "subscribe a;unsubscribe;unsubscribe;punsubscribe;sunsubscribe;unsubscribe zz;ping",
        "subscribe a b;unsubscribe a;psubscribe x;punsubscribe;ssubscribe q;sunsubscribe q;quit",
        "subscribe a;publish a;multi;exec;hello 3;reset;ping;quit",
        "hello 4;hello abc;hello 1;hello 3 foo;hello 3 auth x;hello 3 auth u pw;hello 2 setname",
        "auth;auth x;auth u p;auth default x;auth a b c",
        "select 0;select 5;select 16;select -1;select abc;select",
        "reset;reset x;quit now",
        "multi;publish a b;ping;exec;exec;discard;multi;multi;nosuch;exec",
        "multi;publish a;publish a b;exec;multi;discard;multi;exec;multi x;unwatch;watch a",
        "multi;subscribe a b;ping;publish c x;exec;ping",
        "multi;watch a;exec;multi;shutdown;exec;multi;quit",
        "multi;client reply off;ping;exec;ping;client reply on;ping",
        "multi;client setname a\u{7f};select 99;exec;multi;monitor;exec",
        "client reply off;ping;client reply on;client reply skip;ping;ping;client reply nosuch;client reply",
        "client reply skip;subscribe a b;ping;ping",
        "client getname;client setname abc;client getname;client setname \u{7f};client getname",
        "client kill;client kill 1.2.3.4:5;client kill id 999;client kill id abc;client kill id 0;client kill type x",
        "client kill type normal skipme x;client kill foo bar;client kill user nobody;client kill addr 1:1",
        "client list type foo;client list id a;client list id;client list foo;client list id 99999",
        "client pause abc;client pause -1;client pause 1 foo;client unpause;client no-evict on;client no-evict x",
        "client maint_notifications on;config;config get;config get nosuch;config set;config set nosuch x",
        "config get save;config set timeout;config resetstat",
        "time x;role;flushall;flushall async;flushall foo;flushdb sync;script flush;script flush foo",
        "function flush;function flush x;script nosuch;script;function;flushall async x;script flush async x",
        "dbsize;dbsize x;keys *;keys;scan 0;scan 5;scan abc;scan -1;scan 0 match * count 10;scan 0 count 0;scan 0 count x",
        "scan 0 type string;scan 0 foo bar;scan 0 match;scan 18446744073709551616;scan;module list;module nosuch;module",
        "slowlog get;slowlog get 5;slowlog get -2;slowlog get x;slowlog get 1 2;slowlog len;slowlog reset;slowlog;slowlog x",
        "latency latest;latency history command;latency history;latency reset;latency reset command;latency doctor",
        "latency graph command;latency histogram nosuch;latency nosuch;memory usage k;memory usage k samples 5;memory doctor",
        "memory usage k samples x;memory usage k nosuch;memory purge;memory nosuch;memory usage",
        "wait 0 0;wait x 0;ping",
        "wait 0 x;wait 0 -1;wait 0;client tracking off;client tracking nosuch;client tracking",
        "command info dbsize keys client|tracking script|load script|exists",
        "command info slowlog|get slowlog|len latency|latest memory|usage memory|purge module|list script|kill",
        "config set maxmemory 100mb;config get maxmemory;config set maxmemory abc",
        "config set maxmemory-policy noeviction maxmemory 200mb;config get maxmemory-policy;config set appendonly maybe",
        "config set save abc;config set appendfsync nosuch;config set stop-writes-on-bgsave-error no",
        "config set slowlog-log-slower-than -5;config set slowlog-log-slower-than x;config set slowlog-max-len -1",
        "config set latency-monitor-threshold 100;config get latency-monitor-threshold;latency doctor",
        "config get slowlog-max-len;config get lazyfree-lazy-expire;config get stop*",
        "command getkeys publish a b;command getkeys nosuch x;command getkeys watch a b;command list foo",
        "command info publish nosuch client|id subscribe watch;command docs nosuch;command list filterby module x",
        "cluster slots;cluster nosuch;cluster;cluster keyslot;readonly;readwrite;asking;readonly x",
        "command info readonly readwrite asking cluster|replicas cluster|help cluster|keyslot",
        "command getkeys eval x 2 a b c;command getkeys evalsha_ro x 0;command getkeys eval x 3 a;command getkeys eval x y",
        "command getkeys eval x;command getkeys xread a b c;command getkeys xinfo stream s;command getkeys xinfo x y",
        "command getkeys rename a b;command getkeys spublish a b;command getkeys client id",
        "client trackinginfo;client getredir;client unblock 99999;client unblock x;client unblock 1 x;client unblock 1 error x",
        "shutdown foo;shutdown abort;shutdown nosave save",
        "pubsub numsub;pubsub numsub a b;pubsub channels a b;pubsub shardnumsub;pubsub shardnumsub z;pubsub numpat",
        "info nosuch",
    ] {
        let requests = requests_for(&both.reference, text);
        both.ask(text, |server| {
            let replies = conversation(server, &requests);
            assert!(replies.contains("\\r\\n"), "no reply to {text}");
            replies
        });
    }
}

/// The fields of COMMAND INFO that Redis 7.2 has changed: the commands, the position of the field, and its words.
const CHANGED_IN_7_2: &[(&str, usize, &str)] = &[
    (
        "acl|deluser acl|save acl|setuser client|setname config|resetstat",
        7,
        "request_policy:all_nodes response_policy:all_succeeded",
    ),
    ("cluster|shards cluster|slots", 2, "loading stale"),
    ("command|getkeys", 1, "-3"),
    ("latency|reset", 7, "request_policy:all_nodes response_policy:agg_sum"),
    ("msetnx", 7, ""),
    ("randomkey", 7, "request_policy:all_shards response_policy:special nondeterministic_output"),
    ("scan", 7, "nondeterministic_output request_policy:special response_policy:special"),
    ("wait", 2, ""),
];

/// The words of a field, without Redis's notes for people.
fn words_of(field: &Value) -> String {
    match field {
        Value::Array(parts) => {
            let skipped = if parts.first() == Some(&Value::Bulk("notes".into())) { 2 } else { 0 };
            parts[skipped..].iter().map(words_of).collect::<Vec<_>>().join(" ")
        }
        Value::Bulk(text) => text.escape_ascii().to_string(),
        Value::Simple(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        other => panic!("{other:?} in COMMAND INFO"),
    }
}

#[test]
fn every_row_of_command_info_is_that_of_redis() {
    Comparison::with_each(compare_command_info);
}

fn compare_command_info(both: &mut Comparison) {
    let mut wires = [&both.theirs, &both.ours].map(|server| Wire::connect(server.addr));
    for spec in carillon_proto::command::all() {
        let [mut expected, found] = wires.each_mut().map(|wire| {
            let Value::Array(rows) = wire.ask(&["command", "info", spec.name]) else { panic!("rows") };
            let Value::Array(fields) = &rows[0] else { return Vec::new() };
            // The last field has the subcommands, which have rows of their own.
            fields[..9].iter().map(words_of).collect()
        });
        if expected.is_empty() && spec.since == "7.2.0" {
            continue;
        }
        if both.reference.is_newer {
            // Flags, categories and tips change with each version. Clients route by the name, the arity and the positions of keys.
            let routing = |row: &[String]| format!("{:?}", [0, 1, 3, 4, 5].map(|at| row.get(at)));
            let request = format!("row of {}", spec.name);
            if !both.reference.omits(&request) {
                both.expect_same(&request, &routing(&expected), &routing(&found));
            }
            continue;
        }
        for (names, at, words) in CHANGED_IN_7_2 {
            if names.split(' ').any(|name| name == spec.name) {
                expected[*at] = (*words).into();
            }
        }
        assert_eq!(found, expected);
    }
}

/// The commands themselves are compared in `keys.rs`; here they pass through connections, transactions and WATCH.
const ABOUT_KEYS: [&str; 20] = [
    "set a b;get a;set a c nx;set a c get;type a;del a nosuch;get a;exists a a;get;set a;dbsize",
    "set a b ex 100;expire a 200;persist a;ttl a;getdel a;getdel a;setnx a 1;setnx a 2;getex a persist;unlink a;set a 1 ex 100;rename a b;ttl b;mget a b;rename a b;rename b",
    "multi;set a b;get a;del a;exec;multi;get a;xadd a 5-1 f v;nosuch;exec;multi;get a;exec",
    "multi;get a;set a b;publish c x;get a;del a;exec;multi;publish c x;subscribe c;exec;get a",
    "watch a;multi;set a 1;exec;watch a;set a 2;multi;get a;exec;get a;watch a a b;set a 3;unwatch;multi;get a;exec",
    "watch a;set a 4;multi;discard;multi;get a;exec;watch nosuch;multi;ping;exec;watch nosuch;set nosuch 1;multi;ping;exec",
    "watch a;set b 1;multi;get a;exec;watch a;del a;multi;get a;exec;watch a;expire b 100;multi;get b;exec;flushall;dbsize",
    "del s;xadd s 1 f v;xadd s 1 f v;xadd s 2-0 f w g x;xread streams s 0;xread count 1 streams s t 0 0;xread streams s 2;ping",
    "xrange s - +;xrevrange s + - count 1;xlen s;xinfo groups s;xinfo help x;xinfo nosuch s;xinfo;xdel s 1-0;xtrim s maxlen 0;exists s",
    "xread streams s $;xread streams a $;xread block x streams s 0;xread streams s",
    "subscribe c;get a;xadd s 9 f v;xread streams s 0;unsubscribe;get a",
    "client reply off;set a 9;xadd s 9 f v;client reply on;get a;client reply skip;set a 8;get a;scan 0 match a*;keys a*",
    "select 1;set a one;dbsize;select 0;get a;set a zero;xadd s 1 f v;select 1;get a;xlen s;keys *;scan 0;type s;flushdb;get a;select 0;get a",
    "watch a;select 2;set a 1;multi;get a;select 0;get a;exec;select 2;watch a;select 0;set a 1;multi;get a;exec;flushall;select 2;dbsize",
    "command info get exists xrange xread xlen keys dbsize flushall expire ttl type xinfo|groups",
    "command getkeys get a;command getkeys del a b;command getkeys xread count 1 streams a b 0 0;command getkeys set a b;memory usage nosuch",
    "flushall;randomkey;incr n;randomkey;pexpiretime n;pexpireat n 4102444800600;incr n;append n 0;pexpiretime n;expiretime n;pexpiretime x",
    "copy n m db 3;select 3;randomkey;get m;pexpiretime m;getset m 0.1;ttl m;incrbyfloat m 0.2;watch m;append m 1;multi;incr n;exec",
    "mset a 1 b text;setrange c 50 x;xadd s 1 f v;object encoding a;object encoding b;object encoding c;object encoding s;object encoding x",
    "object;object nosuch a;object encoding;multi;incr a;object encoding a;incr b;strlen c;exec;command getkeys mset a 1 b 2;flushall",
];

#[test]
fn requests_about_keys_get_the_replies_of_redis_on_a_connection() {
    Comparison::with_each(compare_keys);
}

fn compare_keys(both: &mut Comparison) {
    for protocol in ["hello 2 setname a;client reply skip;ping;", "hello 3;"] {
        for text in ABOUT_KEYS {
            let requests = requests_for(&both.reference, &format!("{protocol}{text}"));
            both.ask(&format!("{protocol}{text}"), |server| {
                let replies = conversation(server, &requests);
                // The greeting has a version, an id and modules. It ends with the first empty array.
                replies.split_once("*0\\r\\n").expect("it greets").1.to_owned()
            });
        }
    }
}

#[test]
fn client_unblock_ends_a_waiting_xread() {
    let error = Value::Error("UNBLOCKED client unblocked via CLIENT UNBLOCK".into());
    for server in
        Reference::all().map(|reference| reference.start()).chain([Server::carillon(&["--shards", "2"])])
    {
        let (mut reader, mut operator) = (Wire::connect(server.addr), Wire::connect(server.addr));
        let id = words_of(&reader.ask(&["client", "id"]));
        for (how, expected) in [("timeout", &Value::Null), ("error", &error)] {
            let mut unblock =
                || (operator.ask(&["client", "unblock", &id, how]) == Value::Integer(1)).then_some(());
            assert_eq!(reader.ask(&["xread", "block", "1", "streams", "s", "$"]), Value::Null);
            assert_eq!(unblock(), None, "it waits no more");
            reader.send(&command(&["xread", "block", "0", "streams", "s", "$"]));
            eventually(PATIENCE, unblock).expect("it waits");
            assert_eq!(reader.receive(), *expected);
        }
    }
}

/// The rights of users with key patterns.
#[test]
fn key_patterns_allow_the_same_as_in_redis() {
    Comparison::with_each(compare_key_patterns);
}

fn compare_key_patterns(both: &mut Comparison) {
    let users = "set a1 v;set b1 v;set c1 v;xadd sa 1 f v;xadd sb 1 f v;\
        acl setuser both on nopass ~a* %R~b* %W~c* ~sa* +@all;acl setuser none on nopass +@all;\
        acl setuser some on nopass ~* -@all +@read +@stream +auth;acl setuser two on nopass +@all %R~a* %W~a*;auth";
    for name in ["both", "none", "some", "two"] {
        let text = format!(
            "{users} {name} x;get a1;get b1;get c1;get d1;set a1 x;set b1 x;set c1 x;set c1 x get;set a1 x get;del a1 b1;exists b1 c1;\
            getdel c1;getex b1;ttl c1;type d1;xread streams sa 0;xread streams sa sb 0 0;xadd sa * f;xadd sb 9 f v;keys nosuch;\
            multi;get a1;get d1;exec;watch d1;expire b1 5;\
            mset a1 x c1 x;mset a1 x b1 x;incr c1;append c1 x;strlen c1;copy b1 c1;copy c1 a1;rename a1 b1;rename c1 a1;rename a1 c1;acl whoami"
        );
        let requests = requests_for(&both.reference, &text);
        // Redis 7.2 has another text.
        let expected = conversation(&both.theirs, &requests)
            .replace(
                "this user has no permissions to access one of the keys used as arguments",
                "No permissions to access a key",
            )
            .replace("this user", &format!("User {name}"));
        both.expect_same(name, &expected, &conversation(&both.ours, &requests));
    }
}

#[test]
fn resp3_replies_are_those_of_redis() {
    Comparison::with_each(compare_resp3);
}

fn compare_resp3(both: &mut Comparison) {
    for text in [
        "subscribe a;publish b hi;ping;ping x;psubscribe a*;publish b hi;unsubscribe;unsubscribe;punsubscribe",
        "ssubscribe s1;spublish s2 m;sunsubscribe;sunsubscribe;pubsub numsub a b;pubsub channels;client getname",
        "client reply off;subscribe a;publish a x;client reply on;publish b x",
        "multi;subscribe a;publish b x;exec;config get databases;role;command info publish client|id ssubscribe",
        "keys *;scan 0;slowlog get;latency latest;latency histogram nosuch;latency doctor;memory usage k;memory doctor",
        "info nosuch;client list id 9999;command docs nosuch;client trackinginfo;client getredir",
    ] {
        let requests = requests_for(&both.reference, text);
        // The greeting contains version and id, which differ: it is read beforehand.
        let answer = |server: &Server| {
            let mut wire = Wire::connect(server.addr);
            wire.ask(&["hello", "3"]);
            requests.iter().for_each(|request| wire.send(request));
            let _ = wire.socket.shutdown(Shutdown::Write);
            wire.bytes_until_end().escape_ascii().to_string()
        };
        both.ask(text, answer);
    }
}

/// Each script is sent as a single argument, followed by its arguments. `lua/` compares the language itself.
#[test]
fn scripts_get_the_replies_of_redis() {
    Comparison::with_each(compare_scripts);
}

fn compare_scripts(both: &mut Comparison) {
    let omits_digest = both.reference.omits("the digest in the error of a script");
    for (script, args) in [
        ("for i = 2, #ARGV do redis.call('publish', ARGV[i], ARGV[1]) end", &["0", "m", "a", "b"][..]),
        ("return redis.call('publish', KEYS[1], ARGV[1]) + 2.9", &["1", "a", "b"]),
        ("return redis.call('publish', 'a')", &["0"]),
        ("return redis.pcall('publish', 'a').err", &["0"]),
        ("return redis.pcall('publish', 'a')", &["0"]),
        ("return redis.call('publish', 'a', nil)", &["0"]),
        ("return redis.call()", &["0"]),
        ("return redis.error_reply('My Err')", &["0"]),
        ("return redis.error_reply('-MYERR x')", &["0"]),
        ("return redis.error_reply('MYERR')", &["0"]),
        ("return redis.error_reply(1)", &["0"]),
        ("return redis.status_reply('FINE')", &["0"]),
        ("return -3.99", &["0"]),
        (
            "return 10 / 3 .. ' ' .. 1e15 .. ' ' .. 2 ^ 53 .. ' ' .. 1e100 .. ' ' .. 0.1 .. ' ' .. 1e-5 .. ' ' .. 123456789012345",
            &["0"],
        ),
        ("return 5 % 3 .. -5 % 3 .. 2 ^ 3 ^ 2 .. -2 ^ 2", &["0"]),
        ("return not nil == true", &["0"]),
        ("return 1 == 1.0 and 'a' < 'b' or 5", &["0"]),
        ("return false or nil", &["0"]),
        ("return tostring(5) .. tostring(nil) .. tostring(true)", &["0"]),
        ("return tonumber('0x10') + tonumber(' 1e1 ')", &["0"]),
        ("return tonumber('abc')", &["0"]),
        ("return ARGV", &["1", "a", "b", "c"]),
        ("return ARGV[3]", &["0", "a"]),
        ("return ARGV.x", &["0", "a"]),
        ("return 1 < '2'", &["0"]),
        ("return KEYS < ARGV", &["0"]),
        ("return nil .. 'x'", &["0"]),
        ("return 1 + 'a'", &["0"]),
        ("return 1 + '2'", &["0"]),
        ("return #5", &["0"]),
        ("for i = 1, 'a' do end", &["0"]),
        ("for i = 1, 3, 0 do end return 5", &["0"]),
        ("local n = 0 for i = 3, 1, -1 do n = n * 10 + i end return n", &["0"]),
        ("local n = '' for i, v in ipairs(ARGV) do n = n .. i .. v end return n", &["0", "x", "y"]),
        ("for i, v in ipairs(nil) do end", &["0"]),
        ("\n\nreturn redis.call('publish', 'a')", &["0"]),
        ("local a, b = 1 return b", &["0"]),
        (
            "if ARGV[1] == 'x' then return 'one' elseif ARGV[1] then return 'two' else return 'three' end",
            &["0", "y"],
        ),
        ("return 1 1", &["0"]),
        ("#!foo\nreturn 1", &["0"]),
        ("#!lua flags=no-writes\nreturn redis.call('publish', 'a', 'b')", &["0"]),
        ("return 'it\\'s \\65\\n' -- the end", &["0"]),
        ("", &["0"]),
        (
            "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end",
            &["1", "lock", "x"],
        ),
        ("return redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', 50000)", &["1", "lock", "x"]),
        ("return redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', 50000)", &["1", "lock", "y"]),
        (
            "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) else return 0 end",
            &["1", "lock", "x", "90000"],
        ),
        (
            "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end",
            &["1", "lock", "x"],
        ),
        (
            "for i, key in ipairs(KEYS) do if redis.call('exists', key) == 1 then return 0 end end \
             for i, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'PX', ARGV[2]) end return #KEYS",
            &["2", "a", "b", "x", "50000"],
        ),
        (
            "redis.pcall('SELECT', tonumber(ARGV[1])) local count = 0 for i, key in ipairs(KEYS) do if redis.call('get', key) == ARGV[2] then \
             redis.pcall('del', key) count = count + 1 end end return count",
            &["2", "a", "b", "0", "x"],
        ),
        (
            "redis.call('set', 'a', 'x', 'ex', 50) return {redis.call('get', 'a'), redis.call('ttl', 'a'), 2.5}",
            &["0"],
        ),
        ("return {1, false, true, 'a' .. 1, nil, 2}", &["0"]),
        ("local t = {7, 8} return t[2] + #t", &["0"]),
        ("redis.call('select', 3) redis.call('set', 'only3', 'x') return redis.call('dbsize')", &["0"]),
        ("return redis.call('exists', 'only3')", &["0"]),
        ("redis.call('get', 'a') return redis.pcall('select', 16).err", &["0"]),
        ("return redis.call('get', 'nosuch') == false", &["0"]),
        ("return redis.call('set', KEYS[1], 'text')", &["1", "a"]),
        ("return redis.call('xlen', KEYS[1])", &["1", "a"]),
        ("return redis.pcall('xlen', KEYS[1]).err", &["1", "a"]),
        ("return redis.call('set', 'a')", &["0"]),
        ("return redis.call('keys', 'nosuch*')", &["0"]),
        ("return redis.call('del', 'a', 'b')", &["0"]),
        (
            "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 60) end return {n, redis.call('ttl', KEYS[1])}",
            &["1", "hits"],
        ),
        ("redis.call('set', 'last', ARGV[1]) return redis.call('publish', 'news', ARGV[1])", &["0", "x"]),
        ("return redis.call('spublish', 'news', redis.call('get', 'last'))", &["0"]),
        ("return 1", &["x"]),
        ("return 1", &["-1"]),
        ("return 1", &["2", "a"]),
    ] {
        let ask = |server: &Server, name: &str| {
            let request = command(&[&[name, script], args].concat());
            let reply = conversation(server, &[request]);
            match (reply.rsplit_once(" script: "), reply.rsplit_once("on @user_script")) {
                (Some((error, _)), Some((_, line))) if omits_digest => format!("{error}{line}"),
                _ => reply,
            }
        };
        for name in ["eval", "eval_ro"] {
            both.ask(&format!("{name} {script:?} {args:?}"), |server| ask(server, name));
        }
    }
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let text = format!(
        "evalsha {digest} 0;evalsha abc 0;evalsha abc x;evalsha abc;script exists {digest} x;script exists;script load;script kill"
    );
    let load = command(&["script", "load", "return 1"]);
    let known = format!(
        "evalsha {digest} 0;evalsha {} 0;evalsha_ro {digest} 1 a;script exists {digest} x;script flush;script exists {digest}",
        digest.to_uppercase()
    );
    let requests = [words(&text), vec![load], words(&known)].concat();
    both.ask(&text, |server| conversation(server, &requests));
}

#[test]
fn invalid_input_gets_the_errors_of_redis() {
    Comparison::with_each(compare_invalid_input);
}

fn compare_invalid_input(both: &mut Comparison) {
    let long = vec![b'1'; 70_000];
    for input in [
        &b"*-1\r\n*0\r\n*1\r\n$4\r\nping\r\n"[..],
        b"PING\r\nPING hello\r\n\r\n   \r\nPING\nPING \"a b\\x41\"\r\nPING 'a'\r\nPING \"a\r\n",
        b"PING \"a\"b\r\n",
        b"*abc\r\n",
        b"*2147483648\r\n",
        b"*1\r\nPING\r\n",
        b"*1\r\n$abc\r\n",
        b"*1\r\n$-1\r\n",
        b"*1\r\n$536870913\r\n",
        b"*1\r\n$4\r\nPINGxx*1\r\n$4\r\nPING\r\n",
        b"*+1\r\n$4\r\nPING\r\n",
        b"* 1\r\n$4\r\nPING\r\n",
        b"*01\r\n$4\r\nPING\r\n",
        b"*1\r\n$04\r\nPING\r\n",
        b"*1\n$4\nPING\n",
        b"POST / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"Host: x\r\n",
        b"*2\r\n$7\r\nno\r\nsuc\r\n$3\r\na\nb\r\n",
        &long,
        &[&b"*"[..], &long].concat(),
        &[&b"*1\r\n$"[..], &long].concat(),
    ] {
        let input = [input.to_vec()];
        let shown = input[0][..input[0].len().min(60)].escape_ascii().to_string();
        both.ask(&shown, |server| conversation(server, &input));
    }
}

const SEED: u64 = 0x2545_f491_4f6c_dd17;

/// Random patterns from a small alphabet with all special characters, matched against names from the same
/// alphabet.
#[test]
fn patterns_match_like_in_redis() {
    Comparison::with_each(compare_patterns);
}

fn compare_patterns(both: &mut Comparison) {
    let names = ["a", "ab", "b", "a*", "[", "]", "a]", "-", "^", "\\", "ba", "aab", "abab"];
    let mut seed = SEED;
    let mut random = move |bound: usize| {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        (seed % bound as u64) as usize
    };
    let mut wires = [Wire::connect(both.theirs.addr), Wire::connect(both.ours.addr)];
    let mut subscribers = [Wire::connect(both.theirs.addr), Wire::connect(both.ours.addr)];
    for subscriber in &mut subscribers {
        for name in names {
            subscriber.ask(&["subscribe", name]);
        }
    }
    for _ in 0..3000 {
        let len = 1 + random(6);
        let pattern: String = (0..len).map(|_| char::from(b"ab*?[]^-\\"[random(9)])).collect();
        let [expected, actual] = wires.each_mut().map(|wire| {
            let Value::Array(found) = wire.ask(&["pubsub", "channels", &pattern]) else {
                panic!("PUBSUB CHANNELS answers with an array");
            };
            let mut found: Vec<String> = found.iter().map(|name| format!("{name:?}")).collect();
            found.sort();
            found
        });
        assert_eq!(actual, expected, "{}: pattern {pattern}, of seed {SEED:#x}", both.reference.name);
    }
}
