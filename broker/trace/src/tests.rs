//! Traces of scripted pages. `cluster-tests/compat/trace.test.mjs` has those of real adapters.

use std::time::Duration;

use carillon_proto::peer::{TraceClient, TracePage, TraceRecord, TrailPart};

use crate::{Answer, Observer as _, Space, Trace, Wanted};

/// The time of all messages, which is 5 s before the trace starts.
const SENT_MS: u64 = 95_000;

/// A shard. Its clients are `a` to `d`, and `a` sends.
#[derive(Default)]
struct Shard {
    messages: TrailPart,
    changes: TrailPart,
    listed: Vec<TraceRecord>,
    is_silent: bool,
}

fn record(client: char, name: &str, after_ms: i64) -> TraceRecord {
    let (at_us, client) = (SENT_MS.wrapping_add_signed(after_ms) * 1000, client as u32 - 'a' as u32);
    let space = if name.ends_with('*') { Space::Pattern } else { Space::Channel };
    TraceRecord { at_us, client, space: space.number(), name: name.into(), ..TraceRecord::default() }
}

fn message(channel: &str, payload: &[u8], receivers: u32) -> TraceRecord {
    TraceRecord {
        payload: payload.into(),
        size: payload.len() as u32,
        receivers: Some(receivers),
        ..record('a', channel, 0)
    }
}

fn part(records: impl Into<Vec<TraceRecord>>) -> TrailPart {
    TrailPart { records: records.into(), ..TrailPart::default() }
}

/// Runs one second of a trace, and returns its lines.
fn run(trace: &mut Trace, shards: &[Shard], second: u64) -> Vec<String> {
    let nodes: Vec<_> = (0..shards.len()).map(|index| (index.to_string(), true)).collect();
    let mut lines = String::new();
    for now in (0..10).map(|step| Duration::from_millis(second * 1000 + step * 100)) {
        trace.set_nodes(&nodes, now);
        for question in trace.questions(now) {
            let (shard, request) =
                (&shards[question.node.parse::<usize>().expect("an index")], question.request);
            let rest = |all: &TrailPart, from: u64| {
                let first = from.max(all.first);
                TrailPart { first, records: all.records[(first - all.first) as usize..].into(), ..*all }
            };
            let client = |addr: char| TraceClient {
                id: addr.into(),
                addr: addr.into(),
                session: Some(addr.into()),
                ..TraceClient::default()
            };
            let page = TracePage {
                now_us: (SENT_MS + 5000) * 1000 + now.as_micros() as u64,
                clients: ('a'..='d').map(client).collect(),
                messages: request.messages_from.map(|from| rest(&shard.messages, from)),
                changes: rest(&shard.changes, request.changes_from),
                listed: request.list_from.map_or_default(|_| shard.listed.clone()),
                ..TracePage::default()
            };
            let page = if shard.is_silent { Err("does not answer") } else { Ok(page) };
            trace.take(Answer { question, page, asked: now, arrived: now });
        }
        lines += &trace.lines();
    }
    lines.lines().map(str::to_owned).collect()
}

fn trace() -> Trace {
    Trace::new(Wanted { payloads: true, ..Wanted::default() }, Duration::from_secs(65))
}

fn outcome_in(lines: &[String]) -> String {
    lines.iter().find_map(|line| line.split_once("  -> ")).expect("a message").1.to_owned()
}

/// For a message to the channel `x` with this count, and subscribers at another node.
fn outcome(count: u32, listed: &str, changes: &[TraceRecord]) -> String {
    let listed = listed.chars().map(|client| record(client, "x", 0)).collect();
    let sending = Shard { messages: part([message("x", b"", count)]), ..Shard::default() };
    outcome_in(&run(
        &mut trace(),
        &[sending, Shard { listed, changes: part(changes), ..Shard::default() }],
        0,
    ))
}

fn end(client: char, after_ms: i64) -> TraceRecord {
    TraceRecord { is_end: true, ..record(client, "x", after_ms) }
}

#[test]
fn receivers_are_the_subscribers_of_that_time() {
    assert_eq!(outcome(2, "bd", &[end('c', 1000), record('d', "x", 2000)]), "b, c");
    assert_eq!(outcome(0, "b", &[record('b', "x", 30)]), "NOBODY; b subscribed 30 ms later");
    assert_eq!(outcome(0, "", &[end('b', -700)]), "NOBODY; b left 700 ms before");
}

#[test]
fn the_count_decides_about_changes_close_to_a_message() {
    let changes = [end('c', -1), record('d', "x", 1)];
    let outcomes = [0, 1, 2, 3, 4].map(|count| outcome(count, "bd", &changes));
    assert_eq!(
        outcomes,
        ["unconfirmed: b, c, d", "b", "b; 1 of c, d", "b, c, d", "b; unconfirmed: c, d; 1 unnamed"]
    );
}

#[test]
fn a_count_without_a_late_node_is_a_lower_bound() {
    let late = |count, listed: &str, changes: &[TraceRecord]| {
        let sent = TraceRecord { is_lower_bound: true, ..message("x", b"", count) };
        let listed = listed.chars().map(|client| record(client, "x", 0)).collect();
        let shard = Shard { messages: part([sent]), listed, changes: part(changes), is_silent: false };
        outcome_in(&run(&mut trace(), &[shard], 0))
    };
    assert_eq!([late(2, "bcd", &[]), outcome(2, "bcd", &[])], ["at least 2 of b, c, d"; 2]);
    assert_eq!([late(3, "bcd", &[]), late(0, "", &[])], ["b, c, d", "NOBODY"]);
    assert_eq!(late(0, "b", &[record('b', "x", 300)]), "unconfirmed: b");
    assert_eq!(late(1, "bc", &[record('c', "x", -10)]), "at least 1 of b, c");
}

#[test]
fn a_client_that_leaves_and_returns_is_named_once() {
    assert_eq!(outcome(1, "b", &[end('b', -20), record('b', "x", -10)]), "b");
    assert_eq!(outcome(1, "b", &[end('b', -20), record('b', "x", -10), end('c', 0)]), "1 of b, c");
}

#[test]
fn the_subscriber_of_an_evicted_node_has_not_come_too_late() {
    let mut shards = [Shard::default(), Shard { changes: part([record('b', "x", 0)]), ..Shard::default() }];
    let mut trace = trace();
    run(&mut trace, &shards, 0);
    shards[0].messages = part([TraceRecord { receivers: Some(0), ..record('a', "x", 6500) }]);
    assert_eq!(outcome_in(&run(&mut trace, &shards[..1], 1)), "NOBODY");
}

#[test]
fn a_client_between_two_nodes_is_not_nobody() {
    let moving = |record| TraceRecord { is_move: true, ..record };
    let (leaves, resumes) = (moving(end('b', -500)), moving(record('b', "x", 3000)));
    assert_eq!(outcome(0, "", &[leaves]), "may resume: b");
    assert_eq!(outcome(0, "b", std::slice::from_ref(&resumes)), "may resume: b");
    let later = [record('b', "x", 1000), moving(end('b', 2900)), resumes];
    assert_eq!(outcome(0, "b", &later), "NOBODY; b subscribed 1000 ms later");
}

#[test]
fn a_silent_node_is_reported_and_its_moved_client_counts_once() {
    let mut shards = [Shard::default(), Shard { listed: vec![record('b', "x", 0)], ..Shard::default() }];
    let mut trace = trace();
    assert_eq!(run(&mut trace, &shards, 0), ["# end of the last 15 s; new messages of 0, 1 follow"]);
    shards[1].is_silent = true;
    shards[0].changes = part([TraceRecord { is_move: true, ..record('b', "x", 6000) }]);
    shards[0].messages = part([TraceRecord { receivers: Some(1), ..record('a', "x", 6500) }]);
    let missing = "# 1 does not answer: the messages and the names of its clients are missing";
    assert_eq!(run(&mut trace, &shards, 2), [missing, r#"00:01:06.500Z  a  channel "x" ""  0 B  -> b"#]);
}

#[test]
fn lost_changes_make_receivers_unnamed_instead_of_wrong() {
    let (mut trace, mut shards) =
        (trace(), [Shard { listed: vec![record('b', "x", 0)], ..Shard::default() }]);
    run(&mut trace, &shards, 0);
    let dropped = |after_ms| TrailPart {
        first: 7,
        dropped_us: Some(record('a', "", after_ms).at_us),
        ..TrailPart::default()
    };
    let records =
        [7000, 9000].map(|after_ms| TraceRecord { receivers: Some(1), ..record('a', "x", after_ms) }).into();
    shards[0] = Shard {
        listed: vec![record('c', "x", 0)],
        changes: dropped(8000),
        messages: TrailPart { records, ..dropped(6500) },
        is_silent: false,
    };
    let lines = run(&mut trace, &shards, 5);
    assert!(lines[0].starts_with("# skipped 7 messages of 0"), "{lines:?}");
    assert_eq!([outcome_in(&lines[1..]), outcome_in(&lines[2..])], ["1 unnamed", "c"]);
}

#[test]
fn the_nearest_name_is_found_among_many() {
    let names =
        (0..1000).flat_map(|index| [format!("shop#/#order-{index}#"), format!("chat#/team-{index}#*")]);
    let mut shards =
        [Shard { listed: names.map(|name| record('b', &name, 0)).collect(), ..Shard::default() }];
    for (channel, nearest) in [
        ("socket.io#/#order-512#", r#"channel "shop#/#order-512#""#),
        ("shop#/#order:512#", r#"channel "shop#/#order-512#""#),
        ("shop#/#order-512 #", r#"channel "shop#/#order-512#""#),
        ("socket.io#/team-77#lobby#", r#"pattern "chat#/team-77#*""#),
    ] {
        shards[0].messages = part([message(channel, b"", 0)]);
        assert_eq!(outcome_in(&run(&mut trace(), &shards, 0)), format!("NOBODY; nearest: {nearest}"));
    }
}

fn what(message: TraceRecord) -> String {
    let lines = run(&mut trace(), &[Shard { messages: part([message]), ..Shard::default() }], 0);
    lines[0].split("  ").nth(2).expect("a message").to_owned()
}

#[test]
fn what_users_have_typed_cannot_control_the_terminal() {
    let event =
        r#"["u",{"type":2,"data":["a\n\u001b[2J\u009b","\u202e\"ü"]},{"rooms":["\u200b",7],"except":[]}]"#;
    let shown = r#"of("/").to(["\u200b",7]).emit("a\n\u001b[2J\u009b", "\u202e\"ü")"#;
    assert_eq!(what(message("k#/#", event.as_bytes(), 0)), shown);
}

#[test]
fn rooms_that_were_not_kept_are_unknown() {
    let start = r#"["u",{"type":2,"data":["e",{"rooms":["forged"]}]},{"rooms":["a","b"#;
    let kept = format!("{start}{:>1$}", r#"y","z"],"except":[]}]"#, start.len());
    let cut = TraceRecord { size: 5000, ..message("k#/#", kept.as_bytes(), 0) };
    assert_eq!(what(cut), r#"of("/").to(?).emit("e", <not kept>)"#);
}

#[test]
fn other_payloads_stay_bytes() {
    assert_eq!(what(message("socketio", b"\x80\x04cos\n", 0)), r#"channel "socketio" "\\x80\\x04cos\\n""#);
    assert_eq!(what(message("rpc", br#"{"method":"emit"}"#, 0)), r#"channel "rpc" "{\"method\":\"emit\"}""#);
}
