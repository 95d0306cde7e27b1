//! The same scripts in `carillon-keys` and in redis-server. Their replies and the keys afterwards must be the same.

mod grammar;

use carillon_cluster_tests::{Server, Wire, seed};
use carillon_keys::Keyspace;
use carillon_proto::resp::{Protocol, Value, ValueDecoder};

use self::grammar::Grammar;
use crate::{keys, reference::Reference};

/// Random scripts for each server and protocol, unless `CARILLON_TEST_SCRIPTS` has another number.
const SCRIPTS: usize = 300;

/// A redis-server beside our keys.
struct Pair {
    _server: Server,
    theirs: Wire,
    ours: Keyspace,
    protocol: Protocol,
}

impl Pair {
    fn new(server: Server, protocol: Protocol) -> Self {
        let mut theirs = Wire::connect(server.addr);
        theirs.ask(&["hello", &protocol.number().to_string()]);
        Self { _server: server, theirs, ours: Keyspace::new(keys::LIMITS), protocol }
    }

    /// Our reply and theirs.
    fn ask(&mut self, request: &[&str]) -> [String; 2] {
        let words: Vec<String> = request.iter().map(ToString::to_string).collect();
        let ours = ValueDecoder::new(usize::MAX).decode(&keys::run(&mut self.ours, &words, self.protocol));
        [ours.expect("it is valid").expect("it is complete").0, self.theirs.ask(request)].map(comparable)
    }

    /// Runs a script with new keys, and returns the reply of both.
    fn run(&mut self, script: &str) -> String {
        self.ours = Keyspace::new(keys::LIMITS);
        self.ask(&["flushall"]);
        self.ask(&["set", "k", "text"]);
        let requests = [
            &["eval", script, "2", "k", "n", "5", "word"][..],
            &["mget", "k", "n"],
            &["xrange", "stream", "-", "+"],
        ];
        let [reply, ..] = requests.map(|request| {
            let [ours, theirs] = self.ask(request);
            assert!(
                ours == theirs,
                "{} differs after {script:?}\nours:  {ours}\nRedis: {theirs}",
                request[0]
            );
            ours
        });
        reply
    }
}

/// A reply as text. Our errors do not name the variable: `index local 'x' (a nil value)` becomes `index a nil value`.
fn comparable(reply: Value) -> String {
    let text = match reply {
        Value::Array(items) => {
            return format!("[{}]", items.into_iter().map(comparable).collect::<Vec<_>>().join(", "));
        }
        Value::Bulk(text) => format!("\"{}\"", text.escape_ascii()),
        Value::Error(text) if text.starts_with("ERR Error compiling") => "rejected".to_owned(),
        other => format!("{other:?}"),
    };
    let without_name = ["local ", "upvalue ", "field ", "global "].into_iter().find_map(|kind| {
        let (start, rest) = text.split_once(kind)?;
        Some(start.to_owned() + &rest.split_once("' (")?.1.replacen(')', "", 1))
    });
    without_name.unwrap_or(text)
}

/// Redis 7.0 and 8.8. Valkey has other texts for errors.
fn references() -> impl Iterator<Item = Reference> {
    Reference::all().filter(|reference| reference.name != "valkey")
}

/// Compares with Redis 8.8, and expects each script to succeed.
fn compare(scripts: &[&str]) {
    for reference in references().filter(|reference| reference.is_newer) {
        let mut pair = Pair::new(reference.start(), Protocol::Resp2);
        for script in scripts {
            let reply = pair.run(script);
            assert!(reply != "rejected" && !reply.starts_with("Error"), "{script}: {reply}");
        }
    }
}

#[test]
fn random_scripts_get_the_results_of_redis() {
    let count = std::env::var("CARILLON_TEST_SCRIPTS")
        .map_or(SCRIPTS, |count| count.parse().expect("a number of scripts"));
    let seed = seed();
    eprintln!("CARILLON_TEST_SEED={seed}");
    let (grammar, mut random) = (Grammar::new(), fastrand::Rng::with_seed(seed));
    for reference in references() {
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            let mut pair = Pair::new(reference.start(), protocol);
            let replies = (0..count).map(|_| pair.run(&grammar.script(&mut random)));
            let failed = replies.filter(|reply| reply == "rejected" || reply.starts_with("Error")).count();
            eprintln!("{}, {protocol:?}: {failed} of {count} scripts fail in both", reference.name);
            assert!(failed <= count / 4, "too few scripts of grammar.txt run to their end");
        }
    }
}

#[test]
fn code_in_a_long_comment_does_not_run() {
    compare(&["--[=[\nredis.call('del', 'k')\n--]=]\nreturn redis.call('get', 'k')", "-- a\rreturn 1"]);
}

#[test]
fn tables_with_nil_have_the_length_and_pairs_of_lua() {
    compare(&[
        "return {#{1, nil}, #{1, nil, 3}, #{nil, 2, nil}, #{[1] = 1, [2] = 2, [4] = 4}}",
        "local n = 0 for _, v in pairs({1, nil, 3}) do n = n + v end return n",
        &format!("return {{[1] = 'a', {} [2] = 'b', [102] = 'c', unpack(ARGV)}}", "7, ".repeat(103)),
    ]);
}

#[test]
fn negative_zero_and_large_numbers_are_those_of_redis() {
    compare(&[
        "return {0 .. '', -0 .. '', 2 ^ 53 + 2, 2 ^ 63, 0 / 0, tonumber('-Infinity') .. ''}",
        "for _, n in ipairs({-0, 2 ^ 53 + 2, 2 ^ 62, 2 ^ 63, 1e17, 1e19, 1.2345678901234e20, 1.234567890123e20, 0.1, 1e-6, 1e-7, 1.5e-6, \
         -1234.12345678, 12345.12345678, 1767000000.123456, math.huge}) do redis.call('append', 'k', n) redis.call('append', 'k', ' ') end",
    ]);
}

#[test]
fn scripts_read_errors_nested_tables_and_all_replies() {
    compare(&[
        "redis.call('incr', 'n') return {redis.pcall('get', 'k').err or 'none', redis.pcall('incr', 'k').err}",
        "redis.call('incr', 'n') return {1, {2, {3}}, redis.call('scan', 0, 'match', 'k')}",
        "redis.call('xadd', 'stream', 1, 'f', 'v') return redis.call('xrange', 'stream', '-', '+')[1][2]",
        "local call, name = redis.call, 'incr' return call(name, 'n')",
    ]);
}

#[test]
fn invalid_syntax_is_rejected_before_any_change() {
    let mut pair = Pair::new(Server::redis(), Protocol::Resp2);
    for end in [
        "break",
        ";;",
        "return 1..2",
        "return 1[1]",
        "type\n(1)",
        "--[=[ ]]",
        "return 'a\rb'",
        "local a (a) = 1",
        "return {,}",
        "return function() return ... end",
        "return function(a,) end",
        "return '\\256'",
    ] {
        assert_eq!(pair.run(&format!("redis.call('del', 'k') {end}")), "rejected");
    }
}
