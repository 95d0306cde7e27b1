//! PUBSUB reports the numbers of the whole cluster on every node.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Cluster, ClusterSettings, Node, Wire};
use carillon_proto::resp::Value;

use crate::ms;

/// How long the numbers may be wrong after a crash.
const RIGHT_AGAIN_MS: u64 = 1000;

/// Tolerance on the time for a reply after a crash, in addition to the grace and the longest time before the
/// crash.
const MARGIN_MS: u64 = 50;

/// Interval of the clients that ask continuously.
const EVERY_MS: u64 = 10;

/// A node's replies about all channels, two channels, and patterns.
#[derive(Debug, PartialEq)]
struct Counts {
    channels: Vec<String>,
    numsub: Vec<i64>,
    numpat: i64,
    shardnumsub: i64,
}

fn text(value: &Value) -> String {
    let Value::Bulk(text) = value else { panic!("{value:?} is not a string") };
    String::from_utf8_lossy(text).into_owned()
}

fn integer(value: &Value) -> i64 {
    let Value::Integer(integer) = value else { panic!("{value:?} is not an integer") };
    *integer
}

fn counts(wire: &mut Wire) -> Counts {
    let mut list = |args: &[&str]| {
        let Value::Array(values) = wire.ask(args) else { panic!("an array") };
        values
    };
    let mut channels: Vec<String> = list(&["pubsub", "channels"]).iter().map(text).collect();
    channels.sort();
    let numsub = list(&["pubsub", "numsub", "all", "one"]);
    let shardnumsub = integer(&list(&["pubsub", "shardnumsub", "s"])[1]);
    let numpat = integer(&wire.ask(&["pubsub", "numpat"]));
    Counts { channels, numsub: vec![integer(&numsub[1]), integer(&numsub[3])], numpat, shardnumsub }
}

#[test]
fn every_node_reports_correct_numbers_within_a_second_of_a_crash() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let mut subscribers = Vec::new();
    for (index, node) in cluster.nodes.iter().enumerate() {
        let own = format!("only on {index}");
        let subscriptions =
            [["subscribe", "all"], ["subscribe", own.as_str()], ["psubscribe", "a*"], ["ssubscribe", "s"]];
        for subscription in subscriptions {
            let mut wire = Wire::connect(node.client);
            wire.ask(&subscription);
            subscribers.push(wire);
        }
        if index == 1 {
            let mut wire = Wire::connect(node.client);
            wire.ask(&["subscribe", "one"]);
            wire.ask(&["psubscribe", "b*"]);
            subscribers.push(wire);
        }
    }
    let mut wires: Vec<Wire> = cluster.nodes.iter().map(|node| Wire::connect(node.client)).collect();
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let all = Counts {
        channels: names(&["all", "one", "only on 0", "only on 1", "only on 2"]),
        numsub: vec![3, 1],
        numpat: 2,
        shardnumsub: 3,
    };
    for wire in &mut wires {
        // On a busy machine a node may not run during the whole grace; then the reply is sent without it.
        let mut told = counts(wire);
        let began = Instant::now();
        while told != all && began.elapsed() < ms(RIGHT_AGAIN_MS) {
            told = counts(wire);
        }
        assert_eq!(told, all);
    }
    let killed = Instant::now();
    cluster.nodes[1].kill();
    let rest = Counts {
        channels: names(&["all", "only on 0", "only on 2"]),
        numsub: vec![2, 0],
        numpat: 1,
        shardnumsub: 2,
    };
    // Both at the same time.
    std::thread::scope(|scope| {
        for (index, wire) in wires.iter_mut().enumerate().filter(|(index, _)| *index != 1) {
            let rest = &rest;
            scope.spawn(move || {
                let mut told = counts(wire);
                while told != *rest && killed.elapsed() < ms(RIGHT_AGAIN_MS) {
                    told = counts(wire);
                }
                let after = killed.elapsed();
                eprintln!("node {index} is right {after:?} after the kill");
                assert_eq!(told, *rest, "node {index}, {after:?} after the kill");
                assert!(after <= ms(RIGHT_AGAIN_MS), "node {index} was right only {after:?} after the kill");
            });
        }
    });
}

/// The result of one client.
#[derive(Debug)]
struct Asked {
    /// The longest wait for a reply before the fault.
    longest_before: Duration,
    /// The longest wait since then.
    longest: Duration,
    /// When the number was last wrong.
    wrong_until: Instant,
    questions: u64,
}

/// Asks a node repeatedly, as Socket.IO's adapters do, with a PUBLISH after each question, as they do.
fn ask_until(
    [has_begun, end]: [&AtomicBool; 2],
    addr: std::net::SocketAddr,
    question: &[&str],
    right: i64,
) -> Asked {
    let mut wire = Wire::connect(addr);
    let mut asked = Asked {
        longest_before: Duration::ZERO,
        longest: Duration::ZERO,
        wrong_until: Instant::now(),
        questions: 0,
    };
    while !end.load(Relaxed) {
        let began = Instant::now();
        let told = wire.ask(question);
        let longest = if has_begun.load(Relaxed) { &mut asked.longest } else { &mut asked.longest_before };
        *longest = began.elapsed().max(*longest);
        asked.questions += 1;
        let number = match &told {
            Value::Array(values) if values.len() == 2 => integer(&values[1]),
            Value::Array(values) => values.len() as i64,
            number => integer(number),
        };
        if number != right {
            asked.wrong_until = Instant::now();
        }
        std::thread::sleep(ms(EVERY_MS).saturating_sub(began.elapsed()));
    }
    asked
}

/// One of three nodes stops responding while clients ask the others continuously.
fn falls_silent(silence: impl Fn(&mut Node)) {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let mut subscribers = Vec::new();
    for node in &cluster.nodes {
        for subscription in [["subscribe", "all"], ["ssubscribe", "s"], ["psubscribe", "p*"]] {
            let mut wire = Wire::connect(node.client);
            wire.ask(&subscription);
            subscribers.push(wire);
        }
    }
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let victim = (leader + 1) % 3;
    let (has_begun, end) = (AtomicBool::new(false), AtomicBool::new(false));
    let questions: [(&[&str], i64); 5] = [
        (&["pubsub", "numsub", "all"], 2),
        (&["pubsub", "shardnumsub", "s"], 2),
        (&["pubsub", "channels", "al*"], 1),
        (&["pubsub", "shardchannels"], 1),
        (&["pubsub", "numpat"], 1),
    ];
    let (silent, asked) = std::thread::scope(|scope| {
        let survivors = (0..3).filter(|index| *index != victim).map(|index| cluster.nodes[index].client);
        let askers: Vec<_> = survivors
            .flat_map(|addr| questions.map(|(question, right)| (addr, question, right)))
            .map(|(addr, question, right)| {
                let times = [&has_begun, &end];
                (addr, question, scope.spawn(move || ask_until(times, addr, question, right)))
            })
            .collect();
        // Long enough for every client to get its first replies.
        std::thread::sleep(ms(300));
        let silent = Instant::now();
        has_begun.store(true, Relaxed);
        silence(&mut cluster.nodes[victim]);
        // Over the end of the link, and of the view that it was in.
        std::thread::sleep(cluster.settings.eviction + ms(1000));
        end.store(true, Relaxed);
        let asked: Vec<_> = askers
            .into_iter()
            .map(|(addr, question, asker)| (addr, question, asker.join().expect("an asker ends")))
            .collect();
        (silent, asked)
    });
    for (addr, question, asked) in &asked {
        let right_after = asked.wrong_until.saturating_duration_since(silent);
        eprintln!(
            "{addr} {question:?}: {} questions, the longest {:?}, {:?} before, right after {right_after:?}",
            asked.questions, asked.longest, asked.longest_before
        );
    }
    for (addr, question, asked) in asked {
        let (longest, before) = (asked.longest, asked.longest_before);
        let bound = cluster.settings.grace + ms(MARGIN_MS) + before;
        assert!(longest <= bound, "{addr} took {longest:?} to answer {question:?}, {before:?} before");
        let right_after = asked.wrong_until.saturating_duration_since(silent);
        assert!(
            right_after <= ms(RIGHT_AGAIN_MS),
            "{addr} was right about {question:?} only after {right_after:?}"
        );
    }
}

#[test]
fn a_count_does_not_wait_for_a_killed_node() {
    falls_silent(Node::kill);
}

#[test]
fn a_count_does_not_wait_for_a_paused_node() {
    falls_silent(Node::stop);
}
