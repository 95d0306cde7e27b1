//! The quick replacement of a leader, between hosts. On loopback, Linux does not limit its ICMP answers.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use rustix::process::Signal;

use crate::{
    load::Load,
    namespace::wait_until,
    stage::{PORT, Stage, ok},
};

/// An election takes longer with the default times.
const REPLACED_WITHIN: Duration = Duration::from_millis(600);

/// Messages used up the ICMP answers of the leader's machine, so that a probe got none.
#[test]
#[ignore = "./test.sh release runs it"]
fn a_killed_leader_is_replaced_at_once_under_load() {
    let stage = Stage::install("three");
    let load = Load::with_pause(&stage, Duration::from_millis(2));
    let mut waits = [(); 3].map(|()| {
        let leader = stage.leader();
        let (pod, mut client) = (stage.pod(leader), stage.connect(stage.pod((leader + 1) % 3).addr(PORT)));
        load.settle();
        pod.signal(Signal::KILL);
        let killed = Instant::now();
        assert_eq!(client.ask(&["set", "key", "value"]), ok());
        let waited = killed.elapsed();
        wait_until("its container is restarted", || stage.pod(leader).restarts() > pod.restarts());
        stage.wait_for_rollout();
        waited
    });
    waits.sort_unstable();
    eprintln!("a change waited for {waits:?}");
    assert!(waits[1] < REPLACED_WITHIN);
    load.settle();
    load.judge();
}

/// The probe was a new flow. Its rejection deposed the leader at each short pause.
#[test]
#[ignore = "./test.sh release runs it"]
fn a_firewall_that_rejects_new_flows_deposes_no_leader() {
    let stage = Stage::install("three");
    let pod = stage.pod(stage.leader());
    // The flows of the links have the peer port at both ends.
    pod.filter("udp dport 7379 udp sport != 7379 reject");
    for _ in 0..8 {
        pod.signal(Signal::STOP);
        sleep(Duration::from_millis(200));
        pod.signal(Signal::CONT);
        sleep(Duration::from_millis(500));
    }
    for pod in stage.pods() {
        let log = pod.log();
        assert!(!log.is_empty() && !log.contains("the leader's process has ended"), "{log}");
    }
}
