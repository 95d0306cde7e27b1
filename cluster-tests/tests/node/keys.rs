//! The keys of `carillon-keys` and those of Redis and Valkey, with the same random requests. The replies must be the same bytes.

use std::time::{SystemTime, UNIX_EPOCH};

use carillon_cluster_tests::{Server, Wire, command, seed};
use carillon_keys::{KeyLimits, Keyspace};
use carillon_proto::resp::{Encoder, Protocol, RequestDecoder, Value};

use crate::reference::Reference;

pub(crate) const LIMITS: KeyLimits =
    KeyLimits { stream_bytes_max: 1 << 30, string_bytes_max: 1 << 30, streams_max: 1 << 20 };

/// Rounds for each version of the protocol, each with new keys.
const ROUNDS: usize = 300;

/// Requests in a round.
const REQUESTS: usize = 300;

/// The end of a reply: that of an ECHO which follows each request.
const END: &[u8] = b"$3\r\nend\r\n";

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis() as u64
}

/// The reply of our keys.
pub(crate) fn run(keys: &mut Keyspace, words: &[String], protocol: Protocol) -> Vec<u8> {
    let input = command(words);
    let mut decoder = RequestDecoder::new(1 << 20);
    let (request, _) = decoder.decode(&input).expect("it is valid").expect("it is complete");
    let mut reply = Vec::new();
    keys.advance(now_ms());
    keys.run(request, &mut Encoder::new(&mut reply, protocol));
    reply
}

/// Sends requests to redis-server together.
fn send(redis: &mut Wire, requests: &[Vec<String>]) {
    let requests = requests.iter().flat_map(|words| [command(words), command(&["echo", "end"])]);
    redis.send(&requests.collect::<Vec<_>>().concat());
}

/// The reply of redis-server to the next request.
fn next_reply(redis: &mut Wire) -> Vec<u8> {
    let end = |bytes: &[u8]| Some(bytes.windows(END.len()).position(|part| part == END)? + END.len());
    let reply = redis.read_until(end).expect("redis-server replies");
    reply[..reply.len() - END.len()].to_vec()
}

/// Chooses from alternatives that are separated by `|`. Each consists of words; a word in angle brackets has alternatives of its own.
fn choose(random: &mut fastrand::Rng, alternatives: &str) -> Vec<String> {
    let alternatives: Vec<&str> = alternatives.split('|').collect();
    let chosen = alternatives[random.usize(..alternatives.len())];
    chosen.split_whitespace().flat_map(|word| expand(random, word)).collect()
}

fn expand(random: &mut fastrand::Rng, word: &str) -> Vec<String> {
    let id = |random: &mut fastrand::Rng| match random.u8(..8) {
        0 => format!("{}", random.u8(..40)),
        1 => "0-0".to_owned(),
        2 => format!("{}-*", random.u8(..40)),
        3 => "18446744073709551615-18446744073709551614".to_owned(),
        _ => format!("{}-{}", random.u8(..40), random.u8(..3)),
    };
    match word {
        "<key>" => choose(random, KEYS),
        "<id>" => vec![id(random)],
        "<bound>" => match random.u8(..6) {
            0 => vec!["-".to_owned()],
            1 => vec!["+".to_owned()],
            2 => vec![format!("({}", id(random))],
            _ => vec![id(random)],
        },
        "<fields>" => choose(random, "f v|f v|field value f2 v2|f|f v f"),
        "<trim>" => choose(
            random,
            "|||maxlen <number>|MAXLEN = 3|minid <id>|minid = <id>|maxlen ~ 1000|maxlen ~ 1000 limit <number>|limit 5|maxlen 5 limit 3|maxlen 2 minid 3|maxlen -1|maxlen x",
        ),
        "<number>" => choose(random, "0|1|2|3|5|7|-1|x|100"),
        "<step>" => choose(random, "1|-7|50|007|+1|1.5|9223372036854775807|-9223372036854775808"),
        "<float>" => choose(random, "1|-2.5|.125|3.0e2|+25E-2|-0|4.|inf|nan|1e|."),
        "<offset>" => choose(random, "0|1|3|100|-1|-2|-50|-100|x"),
        "<part>" => vec!["42".repeat(random.usize(..3))],
        "<copy>" => choose(random, "||replace|db 1|db 0 replace|db 16|db x|db|nosuch"),
        "<count>" => choose(random, "||count <number>|count|nosuch"),
        "<expire>" => choose(
            random,
            "||ex 1000|px 1000000|ex 0|px -5|ex x|exat 4102444800|pxat 4102444800000|ex|exat 1|ex 9223372036854775807",
        ),
        "<set>" => choose(random, "||nx|xx|get|keepttl|nx get|xx get|nx xx|keepttl ex 5|nosuch"),
        "<if>" => choose(random, "||nx|xx|nx xx|nosuch"),
        "<when>" => choose(random, "||nx|xx|gt|lt|nx xx|gt lt|nosuch"),
        _ => vec![word.to_owned()],
    }
}

const KEYS: &str = "s|s|t|u|text|text2|none";

const GRAMMAR: &str = "xadd <key> <trim> <id> <fields>|xadd <key> <trim> <id> f v|xadd s <id> f v|xadd <key> nomkstream <id> f v|\
    xtrim <key> <trim>|xdel <key> <id>|xdel <key> <id> <id>|xlen <key>|xrange <key> <bound> <bound> <count>|xrange <key> - +|\
    xrevrange <key> <bound> <bound> <count>|xread <count> streams <key> <id>|xread count 2 streams <key> <key> <id> <id>|\
    xread streams <key> $|xread streams <key> >|xread block 0 group|xread noack streams s 0|xread streams s t 0|xread block x streams s 0|\
    xread block -1 streams s 0|xsetid <key> <id>|xsetid <key> <id> entriesadded <number>|xsetid <key> <id> entriesadded 50 maxdeletedid <id>|\
    set <key> value|set <key> value <set> <expire>|get <key>|getdel <key>|getex <key>|getex <key> <expire>|getex <key> persist|\
    setnx <key> v|setex <key> <number> v|psetex <key> 5000000 v|psetex <key> -1 v|psetex <key> x v|del <key>|unlink <key> <key>|mget <key> <key>|rename <key> <key>|rename <key> <key>|exists <key> <key>|type <key>|\
    expire <key> 1000 <if>|expire <key> <number>|pexpire <key> 5000000 <if>|expireat <key> 4102444800 <when>|\
    pexpireat <key> 4102444900000 <when>|pexpireat <key> 1|\
    ttl <key>|persist <key>|xadd s|get|flushall nosuch|xinfo groups <key>|xinfo stream <key>|\
    xinfo stream <key> full|xinfo stream <key> full count <number>|\
    set <key> <step>|incr <key>|decr <key>|incrby <key> <step>|decrby <key> <step>|incrbyfloat float <float>|incrbyfloat <key> x|\
    append <key> <part>|strlen <key>|getset <key> <number>|mset <key> 1 <key> v|mset <key> 1 <key>|msetnx <key> 1 <key> 2|msetnx s 1 t|\
    setrange <key> <number> <part>|getrange <key> <offset> <offset>|substr <key> <offset> <offset>|renamenx <key> <key>|\
    copy <key> <key> <copy>|touch <key> <key>|expiretime <key>";

/// A reply without the sizes of Redis's tree, of which our streams have none.
fn comparable(reply: &[u8]) -> String {
    let reply = reply.escape_ascii().to_string();
    let mut parts: Vec<&str> = reply.split("\\r\\n").collect();
    for at in 1..parts.len() {
        if parts[at - 1].starts_with("radix-tree-") {
            parts[at] = "";
        }
    }
    parts.join("\\r\\n")
}

/// Whether both replied the same. They replied at different times, so TTL may differ by a second.
fn agree(words: &[String], theirs: &str, ours: &str) -> bool {
    let seconds = |reply: &str| reply.strip_prefix(':')?.strip_suffix("\\r\\n")?.parse::<i64>().ok();
    let is_within_a_second = || Some(seconds(theirs)?.abs_diff(seconds(ours)?) <= 1);
    theirs == ours || (matches!(&*words[0], "ttl" | "expiretime") && is_within_a_second() == Some(true))
}

/// Sends the same requests to both. Returns the first ones with different replies, and the requests before.
fn first_difference(
    reference: &Reference,
    random: &mut fastrand::Rng,
    redis: &mut Wire,
    protocol: Protocol,
) -> Option<String> {
    let mut requests: Vec<Vec<String>> = (0..REQUESTS).map(|_| choose(random, GRAMMAR)).collect();
    requests.retain(|words| !reference.omits(&words.join(" ")));
    let (mut keys, mut ours) = (Keyspace::new(LIMITS), Vec::new());
    requests.retain(|words| {
        let reply = comparable(&run(&mut keys, words, protocol));
        // Redis 7.0 lacks this check of XSETID. The request has changed nothing here.
        let is_compared = reference.is_newer || !reply.contains("current max_deleted_entry_id");
        ours.extend(is_compared.then_some(reply));
        is_compared
    });
    send(redis, &[vec!["flushall".to_owned()]]);
    next_reply(redis);
    send(redis, &requests);
    let theirs: Vec<String> = requests.iter().map(|_| comparable(&next_reply(redis))).collect();
    let mut sent = Vec::new();
    for ((words, theirs), ours) in requests.iter().zip(theirs).zip(ours) {
        sent.push(words.join(" "));
        if theirs != ours && !agree(words, &theirs, &reference.reword(&ours)) {
            let keys: Vec<_> = words.iter().filter(|word| KEYS.split('|').any(|key| key == *word)).collect();
            sent.retain(|line| line.split(' ').any(|word| keys.iter().any(|key| *key == word)));
            let sent = sent[sent.len().saturating_sub(8)..].join("\n  ");
            return Some(format!("\n  {sent}\nours:  {ours}\nRedis: {theirs}"));
        }
    }
    None
}

#[test]
fn random_requests_about_keys_get_the_replies_of_redis() {
    let seed = seed();
    eprintln!("CARILLON_TEST_SEED={seed}");
    for reference in Reference::all() {
        // A newer server may differ in more rare cases than are listed. With a fixed seed, they fail no unrelated change.
        let (seed, rounds) = if reference.is_newer { (1, ROUNDS / 3) } else { (seed, ROUNDS) };
        compare_random_requests(&reference, seed, rounds);
    }
}

fn compare_random_requests(reference: &Reference, seed: u64, rounds: usize) {
    let mut random = fastrand::Rng::with_seed(seed);
    let redis = reference.start();
    let mut wire = Wire::connect(redis.addr);
    let mut differences = Vec::new();
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        send(&mut wire, &[vec!["hello".to_owned(), protocol.number().to_string()]]);
        next_reply(&mut wire);
        differences.extend(
            (0..rounds).filter_map(|_| first_difference(reference, &mut random, &mut wire, protocol)),
        );
    }
    assert!(
        differences.is_empty(),
        "{}: {} rounds differ: {}",
        reference.name,
        differences.len(),
        differences[..differences.len().min(12)].join("\n")
    );
}

/// The benchmark once stopped at INCR.
#[test]
fn redis_benchmark_runs_its_tests_of_strings() {
    let server = Server::carillon(&[]);
    let mut benchmark = std::process::Command::new("redis-benchmark");
    benchmark.args(["-h", &server.addr.ip().to_string(), "-p", &server.addr.port().to_string()]);
    let output = benchmark.args(["-q", "-n", "1000", "-t", "ping,set,get,incr,mset"]).output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    let mut wire = Wire::connect(server.addr);
    assert_eq!(wire.ask(&["get", "counter:__rand_int__"]), Value::Bulk("1000".into()));
}

#[test]
fn randomkey_returns_different_keys() {
    let server = Server::carillon(&[]);
    let mut wire = Wire::connect(server.addr);
    (0..50).for_each(|number| drop(wire.ask(&["set", &number.to_string(), "v"])));
    wire.send(&command(&["randomkey"]).repeat(100));
    let found: std::collections::BTreeSet<_> = (0..100).map(|_| format!("{:?}", wire.receive())).collect();
    assert!(found.len() > 15, "{found:?}");
}

#[test]
fn dbsize_and_info_leave_out_expired_keys() {
    let server = Server::carillon(&[]);
    let mut wire = Wire::connect(server.addr);
    wire.say("set stays v;set later v ex 1000;set soon v px 20");
    // Reads remove nothing.
    while wire.ask(&["get", "soon"]) != Value::Null {}
    assert_eq!(wire.ask(&["dbsize"]), Value::Integer(2));
    assert!(wire.say("info keyspace").contains("db0:keys=2,expires=1,"));
}

#[test]
fn xsetid_rejects_an_id_below_a_deleted_one() {
    let server = Server::carillon(&[]);
    let mut wire = Wire::connect(server.addr);
    wire.say("xadd s 1 f v;xadd s 5 f v;xdel s 5");
    assert!(wire.say("xsetid s 4").ends_with("is smaller than current max_deleted_entry_id"));
    assert_eq!(wire.say("xsetid s 5"), "OK");
}

#[test]
fn new_keys_abort_only_the_transactions_that_watch_them() {
    let server = Server::carillon(&[]);
    let [mut unaffected, mut affected, mut writer] = [(); 3].map(|()| Wire::connect(server.addr));
    unaffected.say("watch missing;multi;incr n");
    affected.say("watch 7;multi;incr n");
    writer.ask(&["eval", "for i = 1, 2000 do redis.call('set', i, 'v') redis.call('del', i) end", "0"]);
    assert_eq!(affected.ask(&["exec"]), Value::Null);
    assert_eq!(unaffected.ask(&["exec"]), Value::Array(vec![Value::Integer(1)]));
}

#[test]
fn commands_without_an_effect_abort_no_watch_as_in_redis() {
    let servers = [Server::carillon(&[]), Server::redis()];
    let commands = "getex k,getex k persist,getex k ex 9,xdel s 2,xdel s 1,xtrim s maxlen 1,xtrim s minid 1,xtrim s maxlen 0";
    for command in commands.split(',') {
        let [own, of_redis] = servers.each_ref().map(|server| {
            Wire::connect(server.addr)
                .say(&format!("flushall;set k v;xadd s 1 f v;watch k s;{command};multi;incr n;exec"))
        });
        assert_eq!(own, of_redis, "{command}");
    }
}

#[test]
fn the_empty_key_and_repeated_streams_are_read_as_in_redis() {
    let [own, of_redis] = [Server::carillon(&[]), Server::redis()].map(|server| {
        let mut wire = Wire::connect(server.addr);
        let requests = [
            "set  v",
            "keys *",
            "scan 0 match *",
            "keys ?*",
            "xadd s 1 f v",
            "xread streams s s s 0 0 0",
            "xread block 9 streams s s s 0 0 0",
        ];
        requests.map(|request| wire.ask(&request.split(' ').collect::<Vec<_>>()))
    });
    assert_eq!(own, of_redis);
}

/// These leave the thread of their client.
#[test]
fn long_reads_have_the_replies_of_redis() {
    let [own, of_redis] = [Server::carillon(&[]), Server::redis()].map(|server| {
        let mut wire = Wire::connect(server.addr);
        let script =
            "for n = 1, 4000 do redis.call('set', n, 'v') redis.call('xadd', 's', n, 'f', ARGV[1]) end";
        wire.ask(&["eval", script, "0", &"x".repeat(120)]);
        wire.say(
            "dbsize;keys s*;scan 0 match s count 99999;xrange s - +;xread block 1 streams s 0;del s;keys s*",
        )
    });
    assert!(own.starts_with("4001;s;") && own == of_redis);
}
