//! Tests with scripts of real applications, and with unsupported ones.

use bytes::Bytes;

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
    let list = |list: &[&'static str]| list.iter().map(|text| Bytes::from_static(text.as_bytes())).collect();
    let mut run = Run::new(script, list(keys), list(args), false);
    let (mut published, text) = (Vec::new(), |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned());
    loop {
        match run.go_on() {
            RunState::Publish(publish) => {
                run.answer(Ok(Value::Number(published.len() as f64)));
                published.push(format!("{}={}", text(&publish.channel), text(&publish.payload)));
            }
            RunState::Keys(_) => unreachable!("these scripts publish"),
            RunState::Busy => {}
            RunState::Done(Value::Text(value)) => return (published, text(&value)),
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
            (vec!["a=hello".into(), "b=hello".into(), "c=hello".into()], "Nil")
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
        ("while true do end", "user_script:1: 'while' is not supported"),
        ("local t = {}", "user_script:1: this table is not supported"),
        ("local t = {a = 1}", "user_script:1: 'a' is not supported"),
        ("return cjson.encode(ARGV)", "user_script:1: 'cjson' is not supported"),
        ("return redis.sha1hex('a')", "user_script:1: 'redis.sha1hex' is not supported"),
        ("return ('a'):upper()", "user_script:1: a call of anything but redis.call is not supported"),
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
    let (_, result) = run("for i = 1, 1e300 do end", &[], &[]);
    assert_eq!(result, "line 1: ERR the script takes more than 40000000 steps");
    let (_, result) = run("local s = '0123456789'\nfor i = 1, 100 do\ns = s .. s end", &[], &[]);
    assert_eq!(result, "line 3: ERR the script creates more than 67108864 bytes of strings");
    let (_, result) = run(
        &format!("return {{{}}}", "ARGV[1],".repeat(5_000) + "1"),
        &[],
        &["0123456789".repeat(2_000).leak()],
    );
    assert_eq!(result, "line 1: ERR the script creates more than 67108864 bytes of strings");
    for source in [
        format!("return {}1", "(".repeat(100_000)),
        format!("return {}1", "- ".repeat(30_000)),
        "if 1 then ".repeat(6_000),
    ] {
        assert!(compile(&source).is_err());
    }
}
