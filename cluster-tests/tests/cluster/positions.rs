//! Clients with positions that change nodes while the messages of a crashed node are being completed.

use std::collections::{BTreeMap, BTreeSet};

use carillon_cluster_tests::{Cluster, ClusterSettings, Path, Wire, command};
use carillon_proto::resp::Value;

/// Number of messages that one survivor lacks: with their size they take half a second at [`SLOW`].
const MESSAGES: usize = 16;
const PAYLOAD: usize = 16 * 1024;

/// Bandwidth from the survivor that has all messages to the one that lacks some, in bits per second.
const SLOW: u64 = 4_000_000;

/// The state that a client keeps (`docs/RESUME.md`).
#[derive(Debug, Default)]
struct Kept {
    epoch: u64,
    seen: BTreeMap<String, u64>,
    /// How often the application received each message.
    received: BTreeMap<String, usize>,
}

fn text(value: &Value) -> String {
    let Value::Bulk(text) = value else { panic!("{value:?} is not a string") };
    String::from_utf8_lossy(text).into_owned()
}

fn number(value: &Value) -> u64 {
    match value {
        Value::Integer(number) => u64::try_from(*number).expect("not negative"),
        Value::Bulk(_) => text(value).parse().expect("a number"),
        _ => panic!("{value:?} is not a number"),
    }
}

impl Kept {
    /// Processes a push message as `docs/RESUME.md` describes.
    fn take(&mut self, push: &Value) {
        let Value::Push(values) = push else { return };
        match text(&values[0]).as_str() {
            "carillon-message" => {
                let (origin, number) = (text(&values[1]), number(&values[2]));
                let last = self.seen.entry(origin).or_default();
                if number <= *last {
                    return;
                }
                *last = number;
                let payload = text(values.last().expect("a payload"));
                let name = payload.split(' ').next().unwrap_or_default().to_owned();
                *self.received.entry(name).or_default() += 1;
            }
            "carillon-position" => {
                self.epoch = number(&values[1]);
                let Value::Array(pairs) = &values[2] else { panic!("{push:?} has no list") };
                let told = pairs.chunks(2).map(|pair| (text(&pair[0]), number(&pair[1])));
                let before = std::mem::take(&mut self.seen);
                let newer = |(origin, told): (String, u64)| {
                    let seen = before.get(&origin).copied().unwrap_or_default();
                    (origin, told.max(seen))
                };
                self.seen = told.map(newer).collect();
            }
            "carillon-gap" => panic!("nothing is forgotten: {push:?}"),
            _ => {}
        }
    }

    /// The command that resumes from this state.
    fn resume(&self) -> Vec<String> {
        let mut args: Vec<String> =
            ["carillon", "subscribe", "complete", "position"].map(str::to_owned).to_vec();
        args.extend([self.epoch.to_string(), self.seen.len().to_string()]);
        args.extend(self.seen.iter().flat_map(|(origin, number)| [origin.clone(), number.to_string()]));
        args.extend(["channels", "1", "news"].map(str::to_owned));
        args
    }
}

fn connect(cluster: &Cluster, node: usize) -> Wire {
    let mut wire = Wire::connect(cluster.nodes[node].client);
    wire.ask(&["hello", "3"]);
    wire
}

/// X crashes. C has completed its messages and sends a position without X; the client reconnects with it to
/// B, which is still completing X and must not deliver again what the client received from C.
#[test]
fn a_client_that_changes_nodes_during_a_completion_gets_no_duplicates() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let c = cluster.wait_for_leader(&[0, 1, 2]);
    let (x, b) = ((c + 1) % 3, (c + 2) % 3);
    let mut kept = Kept::default();
    let mut subscriber = connect(&cluster, c);
    subscriber.send(&command(&["carillon", "subscribe", "channels", "1", "news"]));
    let mut publisher = Wire::connect(cluster.nodes[x].client);
    publisher.ask(&["publish", "news", "first"]);
    cluster.network.set_both(x, b, Path::CUT);
    cluster.network.set(c, b, Path { bits_per_s: SLOW, ..Path::default() });
    for message in 0..MESSAGES {
        let payload = format!("{message} {}", "x".repeat(PAYLOAD));
        publisher.ask(&["publish", "news", &payload]);
    }
    while kept.received.len() < MESSAGES + 1 {
        kept.take(&subscriber.receive());
    }
    let of_x: BTreeSet<String> =
        kept.seen.iter().filter(|(_, last)| **last > 0).map(|(origin, _)| origin.clone()).collect();
    assert_eq!(of_x.len(), 1, "only X's messages were published: {:?}", kept.seen);
    cluster.nodes[x].kill();
    // C sends a position without X when it has completed X.
    while kept.seen.keys().any(|origin| of_x.contains(origin)) {
        kept.take(&subscriber.receive());
    }
    drop(subscriber);
    let mut subscriber = connect(&cluster, b);
    subscriber.send(&command(&kept.resume()));
    let live = || cluster.nodes[b].log().contains("completed the messages of a departed node");
    cluster.wait("B has completed X", || live().then_some(()));
    // After everything that B delivers from X.
    let mut publisher = Wire::connect(cluster.nodes[c].client);
    publisher.ask(&["publish", "news", "last"]);
    while !kept.received.contains_key("last") {
        kept.take(&subscriber.receive());
    }
    let doubles: Vec<&String> =
        kept.received.iter().filter(|(_, count)| **count > 1).map(|(name, _)| name).collect();
    assert!(doubles.is_empty(), "{} of {} messages came twice: {doubles:?}", doubles.len(), MESSAGES + 1);
}

/// Nodes drop recent messages after some leases, unless they have heard of a client that may resume. This one is at a follower for a moment.
#[test]
fn a_client_resumes_at_a_node_that_has_never_had_such_a_client() {
    let settings = ClusterSettings::of(3);
    let (lease, cluster) = (settings.lease, Cluster::form(settings));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    let (mut kept, mut subscriber) = (Kept::default(), connect(&cluster, first));
    subscriber.send(&command(&["carillon", "subscribe", "channels", "1", "news"]));
    while kept.seen.is_empty() {
        kept.take(&subscriber.receive());
    }
    drop(subscriber);
    let mut publisher = Wire::connect(cluster.nodes[second].client);
    publisher.ask(&["publish", "news", "missed"]);
    std::thread::sleep(4 * lease);
    let mut subscriber = connect(&cluster, second);
    subscriber.send(&command(&kept.resume()));
    while !kept.received.contains_key("missed") {
        kept.take(&subscriber.receive());
    }
}

#[test]
fn without_resuming_clients_recent_messages_are_dropped_early() {
    let settings = ClusterSettings::with_default_times(3);
    let (lease, cluster) = (settings.lease, Cluster::form(settings));
    let follower = (cluster.wait_for_leader(&[0, 1, 2]) + 1) % 3;
    let mut client = connect(&cluster, follower);
    client.ask(&["publish", "news", "dropped"]);
    // Asking earlier would announce such a client.
    std::thread::sleep(5 * lease);
    client.send(&command(&Kept::default().resume()));
    let refusal = client.receive();
    assert!(matches!(&refusal, Value::Error(text) if text.starts_with("GAP")), "{refusal:?}");
}

/// Every node has stored a copy of each from every other node.
#[test]
fn a_client_that_changes_nodes_gets_messages_of_scripts_once() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut publisher = Wire::connect(cluster.nodes[0].client);
    let mut count = || publisher.say("eval redis.call('publish','news',redis.call('incr','n')) 0");
    let (mut kept, mut subscriber) = (Kept::default(), connect(&cluster, 0));
    subscriber.tell("carillon subscribe channels 1 news");
    kept.take(&subscriber.receive());
    for round in 1..=6 {
        count();
        subscriber = connect(&cluster, round % 3);
        subscriber.send(&command(&kept.resume()));
        count();
        while !kept.received.contains_key(&(2 * round).to_string()) {
            kept.take(&subscriber.receive());
        }
    }
    assert_eq!(kept.received, (1..=12).map(|number| (number.to_string(), 1)).collect());
}
