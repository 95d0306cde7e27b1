//! `carillon trace` at one node. `compat/trace.test.mjs` has real adapters and clusters.

use carillon_cluster_tests::{Running, Server, Wire, eventually, run};

fn start(server: &Server, flags: &[&str]) -> Running {
    Running::start(&[&["trace", "--admin-addr", &server.admin.to_string()], flags].concat())
}

/// The lines about the past, without their times.
fn past(trace: &mut Running) -> Vec<String> {
    let lines = std::iter::repeat_with(|| trace.line()).take_while(|line| !line.starts_with("# end of"));
    let lines = lines.filter(|line| !line.contains(" has started "));
    lines.map(|line| line.split_once("  ").expect("a line about a message").1.trim_end().to_owned()).collect()
}

#[test]
fn a_trace_shows_each_way_to_send_also_of_clients_that_left() {
    let server = Server::carillon(&["--payload-bytes-max", "1024"]);
    let [mut subscriber, mut sender] = [(); 2].map(|()| Wire::connect(server.addr));
    subscriber.say("carillon host web-1;client setname sub;subscribe news");
    sender.say("client setname job;publish news 1;set key v;publish news 22;multi;spublish news 333;exec");
    sender.ask(&["eval", "redis.call('publish', 'news', 4444)", "0"]);
    sender.ask(&["eval", "redis.call('del', 'other') redis.call('publish', 'news', 55555)", "0"]);
    sender.ask(&["publish", "news", &"x".repeat(2000)]);
    sender.say("xadd key * f v;client setname renamed;publish news 1");
    drop(sender);
    assert_eq!(
        past(&mut start(&server, &["--sender", "job"])),
        [
            r#"job@127.0.0.1  channel "news"  1 B  -> sub@web-1"#,
            r#"job@127.0.0.1  channel "news"  2 B  -> sub@web-1"#,
            r#"job@127.0.0.1  shard channel "news"  3 B  -> NOBODY; nearest: channel "news""#,
            r#"job@127.0.0.1  channel "news"  4 B  -> sub@web-1"#,
            r#"job@127.0.0.1  channel "news"  5 B  -> unconfirmed: sub@web-1"#,
            r#"job@127.0.0.1  channel "news"  2000 B  -> NOBODY; it is too long; see the node's log"#,
            r#"job@127.0.0.1  stream "key" in database 0  15 B  -> NOBODY; XADD has failed"#,
        ]
    );
}

#[test]
fn a_slow_trace_is_told_how_many_messages_it_skips() {
    const MESSAGES: usize = 60_000;
    let server = Server::carillon(&["--recent-bytes-max", "0"]);
    let (mut trace, mut sender) = (start(&server, &["--payloads"]), Wire::connect(server.addr));
    past(&mut trace);
    trace.signal(rustix::process::Signal::STOP);
    let hundred = vec![format!("publish flood {}", "x".repeat(500)); 100].join(";");
    (0..MESSAGES / 100).for_each(|_| drop(sender.say(&hundred)));
    sender.say("publish last x");
    trace.signal(rustix::process::Signal::CONT);
    let (mut shown, mut skipped) = (0, 0);
    for line in std::iter::repeat_with(|| trace.line()).take_while(|line| !line.contains("\"last\"")) {
        match line.strip_prefix("# skipped ").and_then(|rest| rest.split_once(' ')) {
            Some((count, _)) => skipped += count.parse::<usize>().expect("a number"),
            None => shown += 1,
        }
    }
    assert!(skipped > 0 && shown + skipped == MESSAGES, "{shown} shown, {skipped} skipped");
}

#[test]
fn a_trace_needs_the_token_and_frees_its_place() {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, "a token for this test").expect("it is written");
    let token = ["--admin-token-file", &file.path().display().to_string()];
    let server = Server::carillon(&token);
    let refused = run(&["trace", "--admin-addr", &server.admin.to_string()], &[], b"");
    assert!(refused.code == Some(1) && refused.errors.contains("send the token"), "{}", refused.errors);

    let mut traces: Vec<_> = (0..4).map(|_| start(&server, &token)).collect();
    traces.iter_mut().for_each(|trace| drop(past(trace)));
    assert!(start(&server, &token).error_line().contains("runs 4 traces already"));
    traces.pop();
    let starts = || {
        let mut trace = start(&server, &token);
        trace.close_output();
        (trace.code() == Some(0)).then_some(())
    };
    eventually(std::time::Duration::from_secs(30), starts).expect("a place is free");

    assert!(server.terminate());
    assert!(traces[0].error_line().contains("has ended the trace"));
}
