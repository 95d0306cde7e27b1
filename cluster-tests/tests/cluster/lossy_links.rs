//! Links with distance and loss.

use std::{
    net::UdpSocket,
    os::fd::OwnedFd,
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{Cluster, ClusterSettings, Path, Process, Wire, command};

use crate::ms;

fn link(round_trip_ms: u64, loss: f64, mbit: u64) -> Path {
    Path { delay: ms(round_trip_ms) / 2, loss, bits_per_s: mbit * 1_000_000, ..Path::default() }
}

fn form(link: Path) -> Cluster {
    let mut cluster = Cluster::prepare(ClusterSettings::with_default_times(3));
    cluster.network.set_all(link);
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
    let cluster = form(link(55, 0.01, 6));
    let (_, waits) = flood(&cluster, ms(10_000));
    assert!(waits[waits.len() / 2] < 10 * ms(55), "{waits:?}");
    for node in &cluster.nodes {
        assert_eq!(node.metric("carillon_fences_total"), Some(0.0));
        assert!(!node.log().contains("the lease supports"));
    }
}

/// The interrupted link stayed slow for seconds, so its node fell behind the other one.
#[test]
fn a_burst_after_a_short_interruption_removes_no_node() {
    burst_after(&[ms(400)], 1);
}

/// These cuts are so short that QUIC sees only some lost packets.
#[test]
fn a_burst_after_losses_at_moderate_traffic_removes_no_node() {
    burst_after(&[ms(40)], 6);
    burst_after(&[ms(40); 3], 6);
}

/// Cuts one link for these times while a client publishes `in_flight` messages at a time, and then sends a burst.
fn burst_after(cuts: &[Duration], in_flight: usize) {
    const BURST: usize = 48;
    let path = link(40, 0.0, 0);
    // The link must outlast the interruption, also on a busy machine.
    let mut cluster =
        Cluster::prepare(ClusterSettings { link_idle: ms(2000), ..ClusterSettings::with_default_times(3) });
    cluster.network.set_all(path);
    cluster.start();
    let sender = cluster.wait_for_leader(&[0, 1, 2]);
    let receiver = (sender + 1) % 3;
    let [mut publisher, mut subscriber] =
        [sender, receiver].map(|node| Wire::connect(cluster.nodes[node].client));
    subscriber.say("subscribe last");

    let mut publish_for = |time| {
        let end = Instant::now() + time;
        while Instant::now() < end {
            publisher.send(&command(&["publish", "small", &"x".repeat(4096)]).repeat(in_flight));
            publisher.hear(in_flight);
        }
    };
    publish_for(ms(200));
    for &cut in cuts {
        publish_for(ms(80));
        cluster.network.set_both(sender, receiver, Path::CUT);
        publish_for(cut);
        cluster.network.set_all(path);
    }
    publisher.say("publish last before");
    assert_eq!(subscriber.hear(1), "message last before");

    publisher.send(&command(&["publish", "large", &"x".repeat(256 * 1024)]).repeat(BURST));
    publisher.hear(BURST);
    publisher.say("publish last after");
    assert_eq!(subscriber.hear(1), "message last after");
    assert_eq!(cluster.nodes[receiver].metric("carillon_fences_total"), Some(0.0));
}

/// A link that forgot its capacity in each pause would lose a third of its datagrams here.
#[test]
fn repeated_bursts_do_not_keep_overflowing_a_thin_link() {
    const BURST: usize = 8;
    let cluster = form(link(30, 0.0, 20));
    let mut publisher = Wire::connect(cluster.nodes[0].client);
    for _ in 0..30 {
        publisher.send(&command(&["publish", "large", &"x".repeat(64 * 1024)]).repeat(BURST));
        publisher.hear(BURST);
    }
    let counts = cluster.network.totals();
    assert!(counts.lost < counts.passed / 6, "{counts:?}");
}

#[test]
fn too_much_distance_and_loss_are_reported() {
    let cluster = form(link(70, 0.05, 0));
    let (node, request) = (&cluster.nodes[0], format!("publish a {}", "x".repeat(50_000)));
    let mut wire = Wire::connect(node.client);
    cluster.wait("two warnings", || {
        wire.say(&request);
        let (_, status) = node.get("/status")?;
        (status.contains("the lease supports 62 ms") && status.contains("% of its packets")).then_some(())
    });
    assert_eq!(node.metric("carillon_links_unsupported"), Some(2.0));
}

/// The KiB a second of the kernel's TCP with CUBIC. Its two ends have their own network namespaces, and a tunnel through the link.
fn tcp_rate(link: Path, time: Duration) -> u64 {
    let cluster = Cluster::prepare(ClusterSettings::of(2));
    cluster.network.set_all(link);
    let end = |node: usize, program: &str| {
        cluster.network.switch(node).set_open(true);
        let socket = UdpSocket::bind(cluster.nodes[node].peer).expect("the node does not run");
        socket.connect(cluster.network.gate(1 - node)).expect("a gate");
        let script = format!(
            "exec 3<&0; socat FD:3 TUN:10.0.0.1{node}/24,up,iff-no-pi & sleep {}; {program}",
            node + 1
        );
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--kill-child", "sh", "-c", &script]).stdin(OwnedFd::from(socket));
        command
    };
    let _server = Process::spawn(&mut end(0, "iperf3 --server > /dev/null"));
    let client =
        end(1, &format!("iperf3 --client 10.0.0.10 --congestion cubic --json --time {}", time.as_secs()))
            .output()
            .expect("unshare runs");
    let report: serde_json::Value = serde_json::from_slice(&client.stdout).unwrap_or_default();
    let bits = report["end"]["sum_received"]["bits_per_second"].as_f64();
    bits.unwrap_or_else(|| panic!("this needs root, socat and iperf3: {client:?}")) as u64 / 8 / 1024
}

/// Prints the rate of a flood beside that of TCP, and the waits of another publisher.
#[test]
#[ignore = "a benchmark"]
fn rates_of_lossy_links() {
    for (round_trip_ms, loss, mbit) in
        [(2, 0.0, 100), (2, 0.01, 100), (30, 0.0, 100), (30, 0.01, 100), (30, 0.01, 10), (60, 0.01, 100)]
    {
        let link = link(round_trip_ms, loss, mbit);
        let (tcp, cluster) = (tcp_rate(link, ms(12_000)), form(link));
        let (rate, waits) = flood(&cluster, ms(12_000));
        let (median, longest) = (waits[waits.len() / 2], waits[waits.len() - 1]);
        eprintln!(
            "{round_trip_ms} ms, loss {loss}, {mbit} Mbit/s: {rate} messages a second, TCP {tcp} KiB; others wait {median:.0?}, at most {longest:.0?}"
        );
        assert!(cluster.nodes.iter().all(|node| node.metric("carillon_fences_total") == Some(0.0)));
    }
}

/// Prints the rate of a flood while each node may run for only a part of the time, as under a container's limit.
#[test]
#[ignore = "a benchmark"]
fn rates_of_lossy_links_between_throttled_nodes() {
    for percent in [50, 30] {
        let mut cluster = form(link(30, 0.01, 100));
        cluster.nodes.iter_mut().for_each(|node| node.set_throttle(Some(percent)));
        eprintln!("{percent} % of the time: {} messages a second", flood(&cluster, ms(12_000)).0);
        assert!(cluster.nodes.iter().all(|node| node.metric("carillon_fences_total") == Some(0.0)));
    }
}
