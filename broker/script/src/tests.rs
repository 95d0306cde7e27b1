//! Tests with scripts of real applications, and with unsupported ones.

use bytes::Bytes;
use carillon_proto::resp::Value;

use super::*;

fn compile(source: &str) -> Result<std::sync::Arc<Script>, String> {
    let source = Bytes::copy_from_slice(source.as_bytes());
    let digest = digest(&source);
    Script::compile(source, digest).map(Into::into).map_err(|error| error.to_string())
}

/// Returns what a script publishes, as `channel=payload`, and its result. Each message has as many receivers
/// as there were messages before it.
fn run(source: &str, keys: &[&'static str], args: &[&'static str]) -> (Vec<String>, String) {
    let script = compile(source).unwrap_or_else(|error| panic!("{source}: {error}"));
    let list = |list: &[&'static str]| {
        list.iter().map(|text| Bytes::from_static(text.as_bytes())).collect::<Vec<_>>()
    };
    let mut run = Run::new(
        script,
        list(keys),
        list(args),
        RunOptions { is_read_only: false, steps_max: 2_000_000, seed: 0 },
    );
    let (mut published, text) = (Vec::new(), |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned());
    loop {
        match run.go_on() {
            RunState::Publish(publish) => {
                run.answer(Ok(Value::Integer(published.len() as i64)));
                published.push(format!("{}={}", text(&publish.channel), text(&publish.payload)));
            }
            RunState::Keys(_) | RunState::Select(_) | RunState::Time => unreachable!("these scripts publish"),
            RunState::Busy => {}
            RunState::Done(Reply::Text(value)) => return (published, text(&value)),
            RunState::Done(value) => return (published, format!("{value:?}")),
            RunState::Failed(failure) => {
                return (published, format!("line {}: {}", failure.line, failure.text));
            }
        }
    }
}

#[test]
fn scripts_of_known_libraries_publish_to_all_channels() {
    let laravel = "for i = 2, #ARGV do\n  redis.call('publish', ARGV[i], ARGV[1])\nend";
    let sharedb = r#"for i = 2, #ARGV do redis.call("publish", ARGV[i], ARGV[1]) end"#;
    for source in [laravel, sharedb] {
        let (published, result) = run(source, &[], &["hello", "a", "b", "c"]);
        assert_eq!(
            (published, result.as_str()),
            (vec!["a=hello".into(), "b=hello".into(), "c=hello".into()], "Null")
        );
    }
    let litestar = "local data = ARGV[1]\n\nfor _, channel in ipairs(KEYS) do\n    redis.call(\"PUBLISH\", channel, data)\nend\n";
    assert_eq!(run(litestar, &["x", "y"], &["hi"]).0, ["x=hi", "y=hi"]);
}

#[test]
fn counts_conditions_and_errors_can_be_used() {
    let source = "
        local total, prefix = 0, 'room:' -- a comment
        for i, room in pairs(ARGV) do
            if room == 'skip' then total = total + 100 elseif i > 2 and not (room < 'b') then
                total = total + redis.call('spublish', prefix .. room, i * 1.5)
            else
                redis.call('publish', prefix .. room, #room)
            end
        end
        return 'sum ' .. total";
    let (published, result) = run(source, &[], &["one", "skip", "two"]);
    assert_eq!((published, result.as_str()), (vec!["room:one=3".into(), "room:two=4.5".into()], "sum 101"));
    let (_, result) = run("local r = redis.pcall('publish', 'a') return r.err", &[], &[]);
    assert_eq!(result, "ERR Wrong number of args calling Redis command from script");
}

#[test]
fn unsupported_features_are_named_before_execution() {
    for (source, expected) in [
        (
            "redis.call('publish', 'a', 'b')\nredis.call('HGET', 'a')",
            "user_script:2: redis.call('HGET') is not supported",
        ),
        ("local call = redis.call\ncall('hget', 'a')", "user_script:2: redis.call('hget') is not supported"),
        ("return cjson.encode(ARGV)", "user_script:1: 'cjson.encode' is not supported"),
        ("redis.setresp(3)", "user_script:1: 'redis.setresp' is not supported"),
        ("return ('a'):match('.')", "user_script:1: 'string.match' is not supported"),
        ("return math['floor']", "user_script:1: 'math' is not supported"),
        ("return {big_number = '1'}", "user_script:1: 'big_number' is not supported"),
        ("function f() end", "user_script:1: 'f' is not supported"),
        ("math.pi = 3", "user_script:1: only local variables and elements of tables can change"),
        ("x = 1", "user_script:1: 'x' is not supported"),
        ("return 1 1", "user_script:1: '<eof>' expected near '1'"),
        ("if 1 then", "user_script:1: 'end' expected near '<eof>'"),
        ("#!js\nreturn 1", "Unexpected engine in script shebang: #!js"),
    ] {
        let error = compile(source).expect_err(source);
        let error = error.strip_prefix("Error compiling script (new function): ").unwrap_or(&error);
        assert!(error.starts_with(expected), "{source}: {error}");
    }
}

#[test]
fn scripts_are_limited_in_steps_and_bytes() {
    let (steps, bytes) = (
        "the script takes more than 2000000 steps",
        "the script creates more than 67108864 bytes of strings and tables",
    );
    for (source, line, expected) in [
        ("for i = 1, 1e300 do end", 1, steps),
        ("pcall(function() while true do end end)", 1, steps),
        ("local s = '0123456789'\nfor i = 1, 100 do\ns = s .. s end", 3, bytes),
        ("pcall(string.rep, 'x', 2e9)", 1, bytes),
        ("ARGV[1]:rep(3300) while true do local t = {} end", 1, bytes),
        ("ARGV[1]:rep(3300) for i = 1, 1e9 do KEYS[-i] = i end", 1, bytes),
        ("ARGV[1]:rep(3300) while true do local f = function() end end", 1, bytes),
        ("for i = 1, 5000 do KEYS[i] = '' end table.concat(KEYS, ARGV[1])", 1, bytes),
        ("tonumber(ARGV[1]:rep(2000))", 1, steps),
        ("tonumber(ARGV[1]:rep(1000))", 1, "one operation takes more than 1200000 steps"),
        (
            &format!("return {{{}}}", "ARGV[1],".repeat(5_000)),
            1,
            "the script returns more than 67108864 bytes",
        ),
        ("KEYS[1] = KEYS return KEYS", 1, "the script returns more than 30 levels of tables"),
        ("local function f() f() end f()", 1, "stack overflow: unfinished calls hold more than 20000 values"),
    ] {
        let (_, result) = run(source, &[], &["0123456789".repeat(2_000).leak()]);
        assert_eq!(result, format!("line {line}: ERR {expected}; do less at once"), "{source}");
    }
    for source in [
        format!("return {}1", "(".repeat(100_000)),
        format!("return {}1", "- ".repeat(30_000)),
        "if 1 then ".repeat(6_000),
        format!("return {}", "type{(".repeat(6_000)),
        "local function f() ".repeat(11) + &"end ".repeat(11),
    ] {
        assert!(compile(&source).is_err());
    }
}
