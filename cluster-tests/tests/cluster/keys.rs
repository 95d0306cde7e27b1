//! Streams on several nodes, while nodes are killed and paused.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Canary, Cluster, ClusterSettings, Wire, command, seed};
use carillon_proto::resp::Value;

/// An entry: its id, the name of its writer and its number there.
type Entry = ((u64, u64), String, u64);

fn bulk(value: &Value) -> &str {
    let Value::Bulk(text) = value else { panic!("{value:?} is not a string") };
    std::str::from_utf8(text).expect("the test sends text")
}

fn id(value: &Value) -> (u64, u64) {
    let (ms, seq) = bulk(value).split_once('-').expect("an id has two parts");
    (ms.parse().expect("a number"), seq.parse().expect("a number"))
}

fn entries(value: &Value) -> Vec<Entry> {
    let Value::Array(entries) = value else { panic!("{value:?} are not entries") };
    let read = |entry: &Value| {
        let Value::Array(parts) = entry else { panic!("{entry:?} is not an entry") };
        let Value::Array(fields) = &parts[1] else { panic!("{entry:?} has no fields") };
        (id(&parts[0]), bulk(&fields[0]).to_owned(), bulk(&fields[1]).parse().expect("a number"))
    };
    entries.iter().map(read).collect()
}

/// A connection that moves to the next node when its node is gone.
struct Client {
    addrs: Vec<SocketAddr>,
    at: usize,
    wire: Option<Wire>,
}

impl Client {
    fn new(addrs: &[SocketAddr], at: usize) -> Self {
        Self { addrs: addrs.to_vec(), at, wire: None }
    }

    /// The reply, or nothing if the connection broke before it.
    fn ask(&mut self, args: &[&str]) -> Option<Value> {
        if self.wire.is_none() {
            self.wire = Wire::try_connect(self.addrs[self.at % self.addrs.len()]).ok();
        }
        let reply = self.wire.as_mut().and_then(|wire| wire.try_ask(args).ok());
        if reply.is_none() {
            self.wire = None;
            self.at += 1;
            thread::sleep(Duration::from_millis(5));
        }
        reply
    }
}

/// The fewest entries of each writer that must get a reply.
const ANSWERED_MIN: usize = 50;

/// Adds numbered entries, and counts those with a reply. Returns their ids, and the longest time without one.
fn write(
    addrs: &[SocketAddr],
    at: usize,
    count: &AtomicUsize,
    is_over: &AtomicBool,
) -> (BTreeMap<u64, (u64, u64)>, Duration) {
    let (mut client, name) = (Client::new(addrs, at), format!("w{at}"));
    let (mut answered, mut last, mut longest) = (BTreeMap::new(), Instant::now(), Duration::ZERO);
    for number in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        if let Some(reply) = client.ask(&["xadd", "s", "*", &name, &number.to_string()]) {
            answered.insert(number, id(&reply));
            count.fetch_add(1, Ordering::Relaxed);
            longest = longest.max(last.elapsed());
            last = Instant::now();
        }
    }
    (answered, longest)
}

/// Reads the stream like Socket.IO's adapter, from the last id on, until it has the last entry.
fn read(addrs: &[SocketAddr], at: usize) -> Vec<Entry> {
    let (mut client, mut last, mut all) = (Client::new(addrs, at), "0-0".to_owned(), Vec::new());
    loop {
        match client.ask(&["xread", "block", "5000", "count", "100", "streams", "s", &last]) {
            None | Some(Value::Null) => {}
            Some(Value::Array(streams)) => {
                let Value::Array(stream) = &streams[0] else { panic!("{streams:?} is not a stream") };
                all.extend(entries(&stream[1]));
                let ((ms, seq), name, _) = all.last().expect("a reply has entries");
                if name == "end" {
                    return all;
                }
                last = format!("{ms}-{seq}");
            }
            Some(other) => panic!("a reader gets entries, null or the end of its connection, not {other:?}"),
        }
    }
}

/// Disturbs the cluster while clients write and read on all nodes.
fn survives(disturb: impl FnOnce(&mut Cluster)) {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    let (is_over, counts) = (AtomicBool::new(false), [const { AtomicUsize::new(0) }; 3]);
    let (written, read) = thread::scope(|scope| {
        let writers = [0, 1, 2].map(|at| {
            let (addrs, count, is_over) = (&addrs, &counts[at], &is_over);
            scope.spawn(move || write(addrs, at, count, is_over))
        });
        let readers = [0, 1, 2].map(|at| {
            let addrs = &addrs;
            scope.spawn(move || read(addrs, at))
        });
        disturb(&mut cluster);
        while counts.iter().any(|count| count.load(Ordering::Relaxed) < ANSWERED_MIN) {
            thread::sleep(Duration::from_millis(5));
        }
        is_over.store(true, Ordering::Relaxed);
        let written = writers.map(|writer| writer.join().expect("a writer ends"));
        let mut last = Client::new(&addrs, 0);
        while last.ask(&["xadd", "s", "*", "end", "0"]).is_none() {}
        (written, readers.map(|reader| reader.join().expect("a reader ends")))
    });
    let expected = &read[0];
    assert!(expected.is_sorted_by_key(|(id, ..)| id), "ids grow");
    assert_eq!(expected.iter().map(|(id, ..)| id).collect::<BTreeSet<_>>().len(), expected.len());
    assert!(read.iter().all(|read| read == expected), "all readers get the same entries");
    for addr in &addrs {
        let all = Wire::connect(*addr).ask(&["xrange", "s", "-", "+"]);
        assert!(entries(&all) == *expected, "all nodes have the same entries");
    }
    for (at, (answered, longest)) in written.iter().enumerate() {
        let name = format!("w{at}");
        let mut found = BTreeMap::<u64, Vec<_>>::new();
        for (id, _, number) in expected.iter().filter(|(_, writer, _)| *writer == name) {
            found.entry(*number).or_default().push(*id);
        }
        eprintln!("{name}: {} entries answered, the longest wait took {longest:?}", answered.len());
        for (number, id) in answered {
            assert_eq!(
                found.get(number),
                Some(&vec![*id]),
                "the answered entry {number} of {name} is there once"
            );
        }
        assert!(found.values().all(|ids| ids.len() == 1), "an entry without a reply is there once, or not");
    }
}

#[test]
fn answered_entries_survive_kills_and_reach_every_reader_once() {
    let mut random = fastrand::Rng::with_seed(seed());
    survives(|cluster| {
        for _ in 0..6 {
            // Often the leader.
            let leader = cluster.wait_for_leader(&[0, 1, 2]);
            let victim = if random.bool() { leader } else { random.usize(..3) };
            thread::sleep(Duration::from_millis(random.u64(..300)));
            cluster.nodes[victim].kill();
            let others: Vec<usize> = (0..3).filter(|index| *index != victim).collect();
            cluster.wait_until_serving(&others);
            cluster.nodes[victim].start();
            cluster.wait_until_serving(&[0, 1, 2]);
        }
    });
}

#[test]
fn answered_entries_survive_a_leader_that_stands_still() {
    survives(|cluster| {
        for _ in 0..2 {
            let leader = cluster.wait_for_leader(&[0, 1, 2]);
            cluster.stop(leader);
            let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
            cluster.wait_for_leader(&others);
            cluster.wait_until_serving(&others);
            cluster.go_on(leader);
            cluster.wait_until_serving(&[0, 1, 2]);
        }
    });
}

/// The paused leader's lease outlasts the election, so it still has its clients.
#[test]
fn a_paused_leader_answers_no_read_with_an_old_value() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let [mut reader, mut writer] =
        [leader, (leader + 1) % 3].map(|index| Wire::connect(cluster.nodes[index].client));
    assert_eq!([reader.say("set k old"), reader.say("get k")], ["OK", "old"]);
    cluster.stop(leader);
    assert_eq!(writer.say("set k new"), "OK");
    reader.tell("get k");
    cluster.go_on(leader);
    // After a slow election, the node is fenced instead.
    assert!(reader.try_receive().ok().is_none_or(|value| bulk(&value) == "new"));
}

#[test]
fn a_read_finds_the_change_that_another_node_has_answered() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut wires: Vec<Wire> = cluster.client_addrs().into_iter().map(Wire::connect).collect();
    for round in 0..270 {
        let number = wires[round % 3].say("incr n");
        assert_eq!(wires[round / 3 % 3].say("get n;get n"), format!("{number};{number}"));
    }
}

#[test]
fn a_new_reader_begins_behind_the_entry_that_another_node_has_answered() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let addrs = cluster.client_addrs();
    let mut writers: Vec<Wire> = addrs.iter().copied().map(Wire::connect).collect();
    for round in 0..180 {
        let mut reader = Wire::connect(addrs[round / 3 % 3]);
        reader.say("ping");
        writers[round % 3].say("xadd s * f earlier");
        assert_eq!(reader.say("xread block 5 streams s $"), "null");
        let later = writers[round % 3].say("xadd s * f later");
        assert_eq!(reader.say("xread block 0 streams s $"), format!("s {later} f later"));
    }
}

/// The stall has cost its node the link to the leader.
#[test]
fn a_new_reader_begins_behind_an_entry_that_its_stalled_node_has_missed() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let stalled = (leader + 1) % 3;
    let [mut writer, mut reader] = [leader, stalled].map(|node| Wire::connect(cluster.nodes[node].client));
    reader.say("ping");
    cluster.stop(stalled);
    writer.say("xadd s * f earlier");
    reader.tell("xread block 300 streams s $");
    thread::sleep(cluster.settings.link_idle + Duration::from_millis(100));
    cluster.go_on(stalled);
    assert_eq!(reader.hear(1), "null");
}

/// An election takes at least 0.8 s with these timeouts.
#[test]
fn changes_hardly_wait_when_the_leader_is_killed() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let mut waits: Vec<Duration> = (0..3)
        .map(|_| {
            let leader = cluster.wait_for_leader(&[0, 1, 2]);
            let mut wire = Wire::connect(cluster.nodes[(leader + 1) % 3].client);
            wire.ask(&["xadd", "s", "*", "f", "v"]);
            cluster.nodes[leader].kill();
            let killed = Instant::now();
            wire.ask(&["xadd", "s", "*", "f", "v"]);
            let wait = killed.elapsed();
            cluster.nodes[leader].start();
            cluster.wait_until_serving(&[0, 1, 2]);
            wait
        })
        .collect();
    waits.sort_unstable();
    eprintln!("XADD waited {waits:?}");
    assert!(waits[1] < Duration::from_millis(600), "{waits:?}");
}

#[test]
fn entries_survive_a_crash_of_all_nodes_and_are_there_when_a_node_serves() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    for round in 0..3 {
        let mut last = Value::Null;
        for addr in &addrs {
            let mut wire = Wire::connect(*addr);
            for _ in 0..20 {
                last = wire.ask(&["xadd", "s", "*", "f", "v"]);
            }
        }
        wire_is(&addrs, &["set", "last", bulk(&last)], &Value::Simple("OK".into()));
        (0..3).for_each(|index| cluster.nodes[index].kill());
        (0..3).for_each(|index| cluster.nodes[index].start());
        cluster.wait_until_serving(&[0, 1, 2]);
        wire_is(&addrs, &["xlen", "s"], &Value::Integer(60 * (round + 1)));
        wire_is(&addrs, &["get", "last"], &last);
    }
}

/// A chat can send files. Long entries once delayed heartbeats, and a node lost its lease.
#[test]
fn long_entries_reach_all_nodes_and_fence_none() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let addrs = cluster.client_addrs();
    let text = "x".repeat(15 << 20);
    for number in 0..6 {
        let start = Instant::now();
        let id = Wire::connect(addrs[number % 3]).ask(&["xadd", "s", "*", "f", &text]);
        eprintln!("15 MiB were written in {:?}", start.elapsed());
        let read = Wire::connect(addrs[(number + 1) % 3]).ask(&["xrange", "s", bulk(&id), "+"]);
        let Value::Array(entries) = read else { panic!("{read:?} are no entries") };
        assert_eq!(entries.len(), 1);
    }
    for node in &cluster.nodes {
        assert_eq!(node.metric("carillon_fences_total"), Some(0.0));
    }
}

/// The other nodes have replaced the log by a snapshot of tens of megabytes meanwhile.
#[test]
fn a_node_that_was_away_gets_long_streams() {
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let away = (leader + 1) % 3;
    cluster.nodes[away].kill();
    let payload = "x".repeat(1_000_000);
    let mut wire = Wire::connect(addrs[leader]);
    for _ in 0..60 {
        wire.ask(&["xadd", "s", "*", "f", &payload]);
    }
    let last = wire.ask(&["xadd", "s", "*", "f", "last"]);
    cluster.nodes[away].start();
    cluster.wait_until_serving(&[0, 1, 2]);
    let len = wire.ask(&["xlen", "s"]);
    wire_is(&addrs, &["xlen", "s"], &len);
    let entry = Wire::connect(addrs[away]).ask(&["xrevrange", "s", "+", "-", "count", "1"]);
    let Value::Array(entries) = entry else { panic!("{entry:?} are not entries") };
    let Value::Array(parts) = &entries[0] else { panic!("{entries:?} have no id") };
    assert_eq!(parts[0], last);
    for node in &cluster.nodes {
        assert_eq!(node.metric("carillon_fences_total"), Some(0.0), "no node was too busy");
    }
}

/// All nodes run transactions and scripts, and extend their leases only afterwards. A hundred XRANGE once took 9 s.
#[test]
fn greedy_readers_fence_no_node() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let addrs = cluster.client_addrs();
    wire_is(&addrs, &["config", "set", "maxmemory-clients", "268435456"], &Value::Simple("OK".into()));
    let mut wire = Wire::connect(addrs[0]);
    let long = "x".repeat(1_000_000);
    for _ in 0..20 {
        wire.ask(&["xadd", "s", "*", "f", &long]);
    }
    wire.ask(&["set", "k", &long]);
    let all = command(&["xrange", "s", "-", "+"]);
    let in_transaction = [command(&["multi"]), all.repeat(100), command(&["exec"])].concat();
    let script = "for i = 1, 100000 do redis.call('get', KEYS[1]) end";
    let greedy =
        [in_transaction, command(&["getex", "k"]).repeat(1000), command(&["eval", script, "1", "k"]), all];
    let mut readers: Vec<Wire> = Vec::new();
    for addr in &addrs {
        for requests in &greedy {
            readers.push(Wire::connect(*addr));
            readers.last_mut().expect("one was added").send(requests);
        }
    }
    for round in 0..100 {
        wire_is(&addrs, &["set", "other", &round.to_string()], &Value::Simple("OK".into()));
    }
    for node in &cluster.nodes {
        assert_eq!(node.metric("carillon_fences_total"), Some(0.0), "no node was too busy");
    }
}

/// Lifetime of a lock.
const LOCK_MS: u64 = 300;

/// Gets and releases a lock like Redlock until `is_over`. Returns from when until when it surely had the lock.
fn lock(addrs: &[SocketAddr], at: usize, is_over: &AtomicBool) -> Vec<(Instant, Instant)> {
    const RELEASE: &str =
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
    let (mut client, mut held) = (Client::new(addrs, at), Vec::new());
    for number in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let (asked, token) = (Instant::now(), format!("{at}-{number}"));
        let reply = client.ask(&["set", "lock", &token, "nx", "px", &LOCK_MS.to_string()]);
        if reply == Some(Value::Simple("OK".into())) {
            let begun = Instant::now();
            thread::sleep(Duration::from_millis(fastrand::u64(..LOCK_MS / 4)));
            // Clocks count whole milliseconds.
            let end = Instant::now().min(asked + Duration::from_millis(LOCK_MS - 1));
            client.ask(&["eval", RELEASE, "1", "lock", &token]);
            held.extend((begun < end).then_some((begun, end)));
        }
    }
    held
}

#[test]
fn a_lock_never_has_two_holders_while_nodes_are_killed() {
    let mut random = fastrand::Rng::with_seed(seed());
    let mut cluster = Cluster::form(ClusterSettings::of(3));
    let (addrs, is_over) = (cluster.client_addrs(), AtomicBool::new(false));
    let mut held = thread::scope(|scope| {
        let clients: Vec<_> = (0..6)
            .map(|at| {
                scope.spawn({
                    let (addrs, is_over) = (&addrs, &is_over);
                    move || lock(addrs, at, is_over)
                })
            })
            .collect();
        for _ in 0..6 {
            let leader = cluster.wait_for_leader(&[0, 1, 2]);
            let victim = if random.bool() { leader } else { random.usize(..3) };
            thread::sleep(Duration::from_millis(random.u64(..300)));
            cluster.nodes[victim].kill();
            cluster.wait_until_serving(&(0..3).filter(|index| *index != victim).collect::<Vec<_>>());
            cluster.nodes[victim].start();
            cluster.wait_until_serving(&[0, 1, 2]);
        }
        is_over.store(true, Ordering::Relaxed);
        clients.into_iter().flat_map(|client| client.join().expect("a client ends")).collect::<Vec<_>>()
    });
    held.sort_unstable();
    eprintln!("the lock was held {} times", held.len());
    assert!(held.len() > 20);
    assert!(held.windows(2).all(|pair| pair[0].1 <= pair[1].0), "two clients held the lock at the same time");
}

/// The clients once waited for their replies as long as the partition lasted.
#[test]
fn a_node_that_is_cut_off_closes_clients_that_wait_for_a_reply() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let lonely = (cluster.wait_for_leader(&[0, 1, 2]) + 1) % 3;
    let requests = [&["get", "a"][..], &["xrange", "s", "-", "+"], &["set", "a", "b"], &["watch", "a"]];
    let mut wires = requests.map(|_| Wire::connect(cluster.nodes[lonely].client));
    cluster.network.part(&[lonely]);
    wires.iter_mut().zip(requests).for_each(|(wire, request)| wire.send(&command(request)));
    for (mut wire, request) in wires.into_iter().zip(requests) {
        assert_eq!(wire.bytes_until_end(), b"", "{request:?}");
    }
}

/// Every 6,000 new sessions, all nodes sorted all others. Threads that read a key waited for that, with all their subscribers.
#[test]
fn sessions_that_fill_the_memory_delay_no_messages() {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (node, value) = (&cluster.nodes[0], "x".repeat(150));
    let mut writer = Wire::connect(node.client);
    assert_eq!(writer.say("config set maxmemory 32mb maxmemory-policy allkeys-lrm"), "OK");
    let mut write = |hundreds: std::ops::Range<u32>| {
        for hundred in hundreds {
            let set =
                |number| command(&["set", &format!("session:{hundred:04}{number:02}"), &value, "ex", "1000"]);
            writer.send(&(0..100).flat_map(set).collect::<Vec<_>>());
            (0..100).for_each(|_| assert_eq!(writer.receive(), Value::Simple("OK".into())));
        }
    };
    write(0..1000);
    let mut reader = Wire::connect(node.client);
    let full = reader.ask(&["dbsize"]);
    let canary = Canary::at(node.client, node.pid().expect("it runs"), "canary");
    thread::scope(|scope| {
        let writing = scope.spawn(|| write(1000..1300));
        while !writing.is_finished() {
            // Unlike GET, these do not wait for the log first.
            assert_eq!(reader.ask(&["xread", "block", "1", "streams", "none", "$"]), Value::Null);
            reader.ask(&["info", "keyspace"]);
        }
    });
    let seen = canary.end();
    eprintln!("{seen:?}");
    assert!(seen.longest < Duration::from_millis(50), "{seen:?}");
    wire_is(&cluster.client_addrs(), &["dbsize"], &full);
    assert!(cluster.nodes.iter().all(|node| node.metric("carillon_fences_total") == Some(0.0)));
}

/// Every node replies like this, without waiting.
fn wire_is(addrs: &[SocketAddr], request: &[&str], expected: &Value) {
    for addr in addrs {
        assert_eq!(Wire::connect(*addr).ask(request), *expected, "{request:?}");
    }
}
