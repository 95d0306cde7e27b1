//! Measures the cost of the simulation's parts: `cargo run --release -p carillon-simulation --example speed`.

#![allow(clippy::print_stdout, reason = "its output is its purpose")]

#[path = "../tests/simulation/cluster.rs"]
#[allow(dead_code, reason = "shared with tests that use more of it")]
mod cluster;

use std::hint::black_box;

use carillon_simulation::{
    MILLISECOND, Queue, SECOND,
    network::{Effect, LinkSettings, Network, Stream},
    raft::RaftSettings,
    trace::Trace,
};
use fastrand::Rng;

const ROUNDS: u64 = 5_000_000;

/// CPU time of this process in nanoseconds. Other processes do not affect it.
fn cpu_ns() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/schedstat").expect("Linux tells");
    stat.split(' ').next().and_then(|field| field.parse().ok()).expect("its first field is a number")
}

fn per_round(name: &str, rounds: u64, work: impl FnOnce()) {
    let begin = cpu_ns();
    work();
    println!("{name}: {:.0} ns", (cpu_ns() - begin) as f64 / rounds as f64);
}

fn main() {
    let mut rng = Rng::with_seed(1);
    let mut queue: Queue<[u64; 6]> = Queue::new();
    (0..100).for_each(|number| queue.push(rng.u64(..SECOND), [number; 6]));
    per_round("push and pop at 100 events of 48 bytes", ROUNDS, || {
        for number in 0..ROUNDS {
            let (now, event) = queue.pop().expect("never empty");
            black_box(event);
            queue.push(now + rng.u64(..SECOND), [number; 6]);
        }
    });

    let mut network = Network::<u64>::new(5, LinkSettings::default(), rng.fork());
    let mut out = Vec::new();
    (0..5).for_each(|host| network.set_alive(0, host, true, &mut out));
    while let Some(position) = out.iter().position(|effect| matches!(effect, Effect::Wake(_))) {
        if let Effect::Wake(wake) = out.swap_remove(position) {
            network.wake(wake.at(), wake, &mut out);
        }
    }
    per_round("sending a message on a stream of a link", ROUNDS, || {
        for number in 0..ROUNDS {
            out.clear();
            let to = 1 + number as usize % 4;
            assert!(network.send(number * 1000, (0, to), Stream::Ordered(7), 100, number, &mut out));
            black_box(&out);
        }
    });

    let mut trace = Trace::default();
    per_round("a word into the hash of the trace", ROUNDS, || (0..ROUNDS).for_each(|word| trace.mix(word)));
    black_box(trace.hash());

    let mut cluster = cluster::Cluster::new(5, RaftSettings::default(), 1);
    cluster.grow(&[1, 2, 3, 4, 5]);
    let (events, begin) = (cluster.events, cpu_ns());
    for number in 0..100_000 {
        let leader = cluster.leader().expect("nothing fails");
        cluster.change(|raft, now| raft.propose(now, leader, number)).expect("it leads");
        cluster.run_until(cluster.now() + 10 * MILLISECOND);
    }
    let (events, took) = (cluster.events - events, (cpu_ns() - begin) as f64);
    assert!(cluster.committed.len() >= 99_999, "each was committed before the next");
    println!("an event of Raft: {:.0} ns; a commit: {:.0} events", took / events as f64, events as f64 / 1e5);
}
