//! Links with distance and loss.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Cluster, ClusterSettings, Path, Wire};

use crate::ms;

fn form(round_trip_ms: u64, loss: f64, mbit: u64) -> Cluster {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    cluster.network.set_all(Path {
        delay: ms(round_trip_ms) / 2,
        loss,
        bits_per_s: mbit * 1_000_000,
        ..Path::default()
    });
    cluster.start();
    cluster
}

/// Floods a node with messages of 1 KiB, beside a publisher of 20 small ones a second. Returns the rate of the flood, and the sorted waits of the
/// other publisher in the second half of the time.
fn flood(cluster: &Cluster, time: Duration) -> (u64, Vec<Duration>) {
    let [mut large, mut small] = [(); 2].map(|()| Wire::connect(cluster.nodes[0].client));
    let (start, is_over) = (Instant::now(), AtomicBool::new(false));
    thread::scope(|scope| {
        let flooding = scope.spawn(|| {
            let (requests, mut count) = (format!("publish flood {}\r\n", "x".repeat(1024)).repeat(32), 0);
            large.send(requests.repeat(32).as_bytes());
            while !is_over.load(Relaxed) {
                large.send(requests.as_bytes());
                large.hear(32);
                count += 32;
            }
            count * 1000 / start.elapsed().as_millis() as u64
        });
        let mut waits = Vec::new();
        while start.elapsed() < time {
            thread::sleep(ms(50));
            let asked = Instant::now();
            small.say("publish small x");
            waits.extend((start.elapsed() > time / 2).then(|| asked.elapsed()));
        }
        is_over.store(true, Relaxed);
        waits.sort_unstable();
        (flooding.join().expect("the flood ends"), waits)
    })
}

/// The small publisher waited for seconds, behind a megabyte of the other one.
#[test]
fn a_flood_on_a_lossy_link_waits_at_its_own_connection() {
    let cluster = form(55, 0.01, 6);
    let (_, waits) = flood(&cluster, ms(10_000));
    assert!(waits[waits.len() / 2] < 10 * ms(55), "{waits:?}");
    for node in &cluster.nodes {
        assert_eq!(node.metric("carillon_fences_total"), Some(0.0));
        assert!(!node.log().contains("the lease supports"));
    }
}

#[test]
fn too_much_distance_and_loss_are_reported() {
    let cluster = form(70, 0.05, 0);
    let (node, request) = (&cluster.nodes[0], format!("publish a {}", "x".repeat(50_000)));
    let mut wire = Wire::connect(node.client);
    cluster.wait("two warnings", || {
        wire.say(&request);
        let (_, status) = node.get("/status")?;
        (status.contains("the lease supports 62 ms") && status.contains("% of its packets")).then_some(())
    });
    assert_eq!(node.metric("carillon_links_unsupported"), Some(2.0));
}

/// Prints the rate of a flood, and the waits of another publisher.
#[test]
#[ignore = "a benchmark"]
fn rates_of_lossy_links() {
    for (round_trip_ms, loss, mbit) in
        [(2, 0.0, 100), (2, 0.01, 100), (30, 0.0, 100), (30, 0.01, 100), (30, 0.01, 10), (60, 0.01, 100)]
    {
        let cluster = form(round_trip_ms, loss, mbit);
        let (rate, waits) = flood(&cluster, ms(12_000));
        let (median, longest) = (waits[waits.len() / 2], waits[waits.len() - 1]);
        eprintln!(
            "{round_trip_ms} ms, loss {loss}, {mbit} Mbit/s: {rate} messages a second; others wait {median:.0?}, at most {longest:.0?}"
        );
        assert!(cluster.nodes.iter().all(|node| node.metric("carillon_fences_total") == Some(0.0)));
    }
}
