//! A sidecar moves its clients between real nodes. `compat/` has the same with real libraries and many faults.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use carillon_cluster_tests::{Cable, Cluster, ClusterSettings, Path, Server, Wire};

#[test]
fn a_rolling_restart_runs_each_change_exactly_once() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let sidecar = Server::sidecar(&cluster.client_addrs(), &[]);
    let (mut writer, mut subscriber) = (Wire::connect(sidecar.addr), Wire::connect(sidecar.addr));
    subscriber.say("subscribe a");
    let is_over = std::sync::Arc::new(AtomicBool::new(false));
    let must_stop = std::sync::Arc::clone(&is_over);
    let writing = thread::spawn(move || {
        for count in (1..u64::MAX).take_while(|_| !must_stop.load(Relaxed)) {
            let replies = writer.say(&format!("incr n;publish a {count}"));
            assert!(replies.starts_with(&format!("{count};")), "{count}: {replies}");
            assert_eq!(subscriber.hear(1), format!("message a {count}"));
        }
    });
    for index in 0..3 {
        assert_eq!(cluster.nodes[index].terminate(), Some(0));
        cluster.nodes[index].start();
        cluster.wait_until_serving(&[0, 1, 2]);
    }
    is_over.store(true, Relaxed);
    writing.join().expect("it sees no error");
    assert!(sidecar.metric("carillon_sidecar_moves_total{cause=\"drained\"}") >= 2.0);
}

#[test]
fn a_moved_publisher_does_not_overtake_what_a_cut_link_delays() {
    let mut cluster = Cluster::form(ClusterSettings::with_default_times(3));
    let leader = cluster.wait_for_leader(&[0, 1, 2]);
    let (first, behind, addrs) = ((leader + 1) % 3, (leader + 2) % 3, cluster.client_addrs());
    let cable = Cable::to(addrs[first]);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let (mut publisher, mut subscriber) = (Wire::connect(sidecar.addr), Wire::connect(addrs[behind]));
    subscriber.say("subscribe a");

    // The message has its reply, but the subscriber's node gets it only when the first one is evicted.
    cluster.network.set_both(first, behind, Path::CUT);
    assert_eq!(publisher.say("publish a 1"), "0");
    cable.lead_to(addrs[leader]);
    cluster.nodes[first].vanish();
    publisher.say("publish a 2");
    assert_eq!(subscriber.hear(2), "message a 1;message a 2");
}
