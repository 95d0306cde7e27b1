//! What applications behind sidecars notice of each fault, with default settings. Needs an idle machine, and prints tables in Markdown.

#![allow(clippy::print_stdout, reason = "the tables are its output")]

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Cable, Cluster, ClusterSettings, Path, Server, Wire, raise_open_files_limit};
use clap::Parser;

const EVENT_INTERVAL: Duration = Duration::from_micros(1_000_000 / 300);
const COUNT_INTERVAL: Duration = Duration::from_millis(20);

/// The load before a fault, and after its start. The second includes the eviction, and the move to the next leader.
const TIMES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(8));

/// Measures the pauses behind sidecars
#[derive(Parser)]
struct Cli {
    /// Runs of each fault; the table has the worst
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Only the rows whose titles contain this text
    #[arg(long, default_value = "")]
    only: String,
}

/// A title, and what happens to the cluster with this home.
type Fault = (&'static str, fn(&mut Cluster, usize));

const FAULTS: [Fault; 9] = [
    ("none", |_, _| {}),
    ("the home is killed", |cluster, home| cluster.nodes[home].kill()),
    ("another node is killed", |cluster, home| cluster.nodes[(home + 1) % 3].kill()),
    ("the home hangs", Cluster::stop),
    ("another node hangs", |cluster, home| cluster.stop((home + 1) % 3)),
    ("a link of the home is cut", |cluster, home| cluster.network.set_both(home, (home + 1) % 3, Path::CUT)),
    ("the other link is cut", |cluster, home| {
        cluster.network.set_both((home + 1) % 3, (home + 2) % 3, Path::CUT);
    }),
    ("the home is cut off from both others", |cluster, home| {
        (1..3).for_each(|other| cluster.network.set_both(home, (home + other) % 3, Path::CUT));
    }),
    ("the home gets a tenth of a core", |cluster, home| cluster.nodes[home].set_throttle(Some(10))),
];

/// The worst that the applications have seen. A lost, doubled or reordered event, or a closed connection, ends the program.
#[derive(Default)]
struct Seen {
    event: Duration,
    reply: Duration,
    count: Duration,
    wrong_counts: usize,
    wrong_replies: usize,
    moves: f64,
}

fn main() {
    let cli = Cli::parse();
    println!(
        "| fault | latest event | latest reply to PUBLISH | latest NUMSUB | wrong replies | wrong NUMSUB | moves of a client |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (title, fault) in FAULTS.into_iter().filter(|(title, _)| title.contains(&cli.only)) {
        let mut seen = Seen::default();
        (0..cli.rounds).for_each(|_| measure(fault, &mut seen));
        let Seen { event, reply, count, wrong_counts, wrong_replies, moves } = seen;
        let [event, reply, count] = [event, reply, count].map(|time| time.as_secs_f64());
        println!(
            "| {title} | {event:.2} s | {reply:.2} s | {count:.2} s | {wrong_replies} | {wrong_counts} | {moves} |"
        );
    }
    if "crowd".contains(&cli.only) {
        println!(
            "\n| a crowd of 100 sidecars with 5,000 subscribers | cores of the idle home | all get an event after its kill | memory of a node |"
        );
        println!("|---|---|---|---|");
        (0..cli.rounds).for_each(|_| measure_crowd());
    }
}

/// The first sidecar reaches the nodes through a load balancer.
fn start(sidecars: usize) -> (Cluster, Cable, Vec<Server>) {
    let cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let (nodes, balancer) = (cluster.client_addrs(), Cable::to(cluster.nodes[0].client));
    balancer.balance(&nodes);
    let mut all = vec![Server::sidecar(&[balancer.addr], &[])];
    all.extend((1..sidecars).map(|_| Server::sidecar(&nodes, &[])));
    thread::sleep(Duration::from_secs(1));
    (cluster, balancer, all)
}

fn subscriber(addr: SocketAddr) -> Wire {
    let mut wire = Wire::connect(addr);
    wire.say("subscribe a");
    wire
}

fn measure(fault: fn(&mut Cluster, usize), seen: &mut Seen) {
    let (mut cluster, _balancer, sidecars) = start(3);
    let (home, subscribers) =
        (cluster.wait_for_leader(&[0, 1, 2]), [0, 1, 2].map(|at| subscriber(sidecars[at].addr)));
    let events = ((TIMES.0 + TIMES.1).as_micros() / EVENT_INTERVAL.as_micros()) as u32;
    let (start, is_over) = (Instant::now(), AtomicBool::new(false));
    let due = move |event: u32| start + event * EVENT_INTERVAL;
    thread::scope(|scope| {
        // As Socket.IO's adapters, the publisher does not wait for replies.
        let publisher = scope.spawn(|| {
            let socket = TcpStream::connect(sidecars[0].addr).expect("the sidecar listens");
            let [mut wire, mut replies] =
                [(); 2].map(|()| socket.try_clone().and_then(Wire::on).expect("a socket"));
            scope.spawn(move || {
                for event in 0..events {
                    thread::sleep(due(event).saturating_duration_since(Instant::now()));
                    wire.tell(&format!("publish a {event}"));
                }
            });
            let all = (0..events).map(|event| (usize::from(replies.hear(1) != "3"), due(event).elapsed()));
            all.fold((Duration::ZERO, 0), |(latest, wrong), (is_wrong, delay)| {
                (latest.max(delay), wrong + is_wrong)
            })
        });
        let counter = scope.spawn(|| {
            let (mut wire, mut latest, mut wrong) = (Wire::connect(sidecars[1].addr), Duration::ZERO, 0);
            while !is_over.load(Relaxed) {
                let asked = Instant::now();
                wrong += usize::from(wire.say("pubsub numsub a") != "a 3");
                latest = latest.max(asked.elapsed());
                thread::sleep(COUNT_INTERVAL);
            }
            (latest, wrong)
        });
        let listeners = subscribers.map(|mut wire| {
            scope.spawn(move || {
                let delays = (0..events).map(|event| {
                    assert_eq!(wire.hear(1), format!("message a {event}"));
                    due(event).elapsed()
                });
                (delays.max().unwrap_or_default(), wire)
            })
        });
        thread::sleep(TIMES.0);
        fault(&mut cluster, home);
        thread::sleep(TIMES.1);
        is_over.store(true, Relaxed);
        let heard = listeners.map(|listener| listener.join().expect("each event arrives once"));
        seen.event = heard.iter().map(|(delay, _)| *delay).fold(seen.event, Duration::max);
        let (latest, wrong) = counter.join().expect("each count has a reply");
        (seen.count, seen.wrong_counts) = (seen.count.max(latest), seen.wrong_counts + wrong);
        let (latest, wrong) = publisher.join().expect("each event has a reply");
        (seen.reply, seen.wrong_replies) = (seen.reply.max(latest), seen.wrong_replies + wrong);
    });
    let moves = |cause| sidecars[2].metric(&format!("carillon_sidecar_moves_total{{cause=\"{cause}\"}}"));
    seen.moves = seen.moves.max(["drained", "lost", "silent", "home", "gap"].into_iter().map(moves).sum());
}

fn measure_crowd() {
    raise_open_files_limit();
    let (mut cluster, _balancer, sidecars) = start(100);
    let mut subscribers: Vec<Wire> =
        sidecars.iter().cycle().take(5000).map(|sidecar| subscriber(sidecar.addr)).collect();
    let (home, mut publisher) = (cluster.wait_for_leader(&[0, 1, 2]), Wire::connect(sidecars[1].addr));
    publisher.say("ping");
    let (pid, idle) = (cluster.nodes[home].pid().expect("it runs"), Duration::from_secs(10));
    let before = processor_time(pid);
    thread::sleep(idle);
    let cores = processor_time(pid).saturating_sub(before).div_duration_f64(idle);

    let killed = Instant::now();
    cluster.nodes[home].kill();
    publisher.tell("publish a x");
    subscribers.iter_mut().for_each(|wire| assert_eq!(wire.hear(1), "message a x"));
    let time = killed.elapsed().as_secs_f64();
    let memory = cluster
        .nodes
        .iter()
        .filter_map(|node| node.metric("carillon_resident_memory_bytes"))
        .fold(0.0, f64::max);
    println!("| | {cores:.3} | {time:.2} s | {:.0} MiB |", memory / f64::from(1 << 20));
}

/// Of all threads. The ticks of `/proc/PID/stat` are too coarse for an idle process.
fn processor_time(pid: u32) -> Duration {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let counts = threads.filter_map(|thread| fs::read_to_string(thread.path().join("schedstat")).ok());
    counts.filter_map(|counts| counts.split(' ').next()?.parse().ok()).map(Duration::from_nanos).sum()
}
