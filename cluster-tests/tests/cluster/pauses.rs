//! Processes that are paused and resumed: the machine was suspended, or the host was overloaded.

use std::{
    thread,
    time::{Duration, Instant},
};

use carillon_cluster_tests::{
    Cluster, ClusterSettings, EntryLoad, NodeChoice, PublisherPlan, SlowDisk,
    scenario::{Scenario, assert_all_answered, assert_closed, clients_of},
};

use crate::ms;

/// Three times the eviction time: the others have continued without the node, and it does not know that.
fn pause_long(pick: impl Fn(&Scenario, usize) -> usize) {
    let mut scenario = Scenario::start(ClusterSettings::of(3));
    let leader = scenario.cluster.wait_for_leader(&scenario.all());
    let sleeper = pick(&scenario, leader);
    scenario.wait_for_answers(300);
    scenario.cluster.stop(sleeper);
    let start = Instant::now();
    scenario.cluster.wait_until_serving(&scenario.others(&[sleeper]));
    let three_times = 3 * scenario.cluster.settings.eviction;
    scenario.work_for(three_times.saturating_sub(start.elapsed()));
    scenario.cluster.go_on(sleeper);
    scenario.recover();
    let start = scenario.start;
    let (cluster, history) = scenario.finish();
    let woke = cluster.stopped[0].to;
    assert_eq!(
        history.received_before_close(sleeper, woke),
        0,
        "the first thing that its subscribers see is a close"
    );
    assert_eq!(
        history.answered_after(sleeper, woke),
        0,
        "the first thing that its publishers see is a close"
    );
    assert_closed(&history, 2, start, "only its own clients were disconnected");
}

#[test]
fn a_follower_paused_too_long_closes_its_clients_first() {
    pause_long(|scenario, leader| scenario.others(&[leader])[0]);
}

#[test]
fn a_leader_paused_too_long_closes_its_clients_first() {
    pause_long(|_, leader| leader);
}

/// Shorter than the lease: all nodes wait for it, and no client is disconnected.
#[test]
fn a_short_pause_under_load_disconnects_no_client() {
    let cluster = Cluster::form(ClusterSettings::of(3));
    let (mut publishers, subscribers) = clients_of(&[0, 1, 2]);
    publishers.push(PublisherPlan { payload_bytes: 4096, ..PublisherPlan::steady(NodeChoice::Only(0)) });
    let mut scenario = Scenario::with(cluster, publishers, subscribers);
    for sleeper in scenario.all() {
        scenario.wait_for_answers(100);
        scenario.cluster.stop(sleeper);
        scenario.work_for(ms(500));
        scenario.cluster.go_on(sleeper);
        scenario.work_for(ms(300));
    }
    scenario.recover();
    let start = scenario.start;
    let (_cluster, history) = scenario.finish();
    assert_closed(&history, 0, start, "nobody has to notice");
    assert_all_answered(&history, start, "nothing is lost on its way");
}

/// Pauses each leader for about an election, while the disk of another node hangs. Leaders then lose their role at any step of the
/// replication.
fn replace_leaders_for(time: Duration) {
    let mut cluster = Cluster::prepare(ClusterSettings::of(3));
    cluster.nodes.iter_mut().for_each(|node| node.set_slow_disk(SlowDisk::fast()));
    cluster.start();
    let (all, start) = ([0, 1, 2], Instant::now());
    let load = EntryLoad::start(&cluster.client_addrs(), 1_000_000);
    while start.elapsed() < time {
        let leader = cluster.wait_for_leader(&all);
        let other = (leader + cluster.random.usize(1..3)) % 3;
        cluster.stop(leader);
        thread::sleep(ms(cluster.random.u64(0..600)));
        cluster.nodes[other].set_sync_delay(SlowDisk::HUNG);
        thread::sleep(ms(cluster.random.u64(0..400)));
        cluster.go_on(leader);
        thread::sleep(ms(cluster.random.u64(0..200)));
        cluster.nodes[other].set_sync_delay(Duration::ZERO);
        thread::sleep(ms(cluster.random.u64(0..200)));
        cluster.nodes.iter_mut().for_each(|node| assert!(node.is_running(), "{} has stopped", node.name));
    }
    cluster.wait_until_serving(&all);
    load.take();
    cluster.wait("entries are added again", || (load.take().count > 0).then_some(()));
}

#[test]
fn no_node_stops_when_leaders_change_again_and_again() {
    replace_leaders_for(Duration::from_secs(15));
}

#[test]
#[ignore = "takes four minutes: ./test.sh release runs this"]
fn no_node_stops_when_leaders_change_for_minutes() {
    replace_leaders_for(Duration::from_secs(240));
}
