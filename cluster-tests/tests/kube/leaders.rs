//! The quick replacement of a leader, between network namespaces. On loopback, Linux does not limit its ICMP answers.

use std::{
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use carillon_kube_imitation::Pod;
use rustix::process::{Pid, Signal, kill_process};

use crate::stage::{NAME, PORT, Stage, ok};

/// An election takes longer with the default times.
const REPLACED_WITHIN: Duration = Duration::from_millis(600);

fn leader(stage: &Stage) -> usize {
    stage.wait_for_voters(3);
    let leads = |pod: &usize| stage.status(*pod).is_some_and(|status| status.role == "leader");
    stage.kube.wait("a pod leads", || (0..3).find(leads))
}

fn signal(pod: &Pod, signal: Signal) {
    let pid = pod.status().pid.and_then(|pid| Pid::from_raw(pid as i32)).expect("it runs");
    kill_process(pid, signal).expect("this test has started it");
}

/// Messages used up the ICMP answers of the leader's machine, so that a probe got none.
#[test]
fn a_killed_leader_is_replaced_at_once_under_load() {
    let Some(stage) = Stage::install("three") else { return };
    let load = stage.load();
    let mut waits = [(); 3].map(|()| {
        let leader = leader(&stage);
        let mut client = stage.connect((stage.pod((leader + 1) % 3).ip, PORT));
        assert_eq!(client.ask(&["auth", &stage.password()]), ok());
        load.settle();
        signal(&stage.pod(leader), Signal::KILL);
        let killed = Instant::now();
        assert_eq!(client.ask(&["set", "key", "value"]), ok());
        let waited = killed.elapsed();
        stage.kube.wait_for_rollout(NAME);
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
fn a_firewall_that_rejects_new_flows_deposes_no_leader() {
    let Some(stage) = Stage::install("three") else { return };
    let pod = stage.pod(leader(&stage));
    // The flows of the links have the peer port at both ends.
    let rules = "add table ip wall; add chain ip wall in { type filter hook input priority 0; }; \
                 add rule ip wall in udp dport 7379 udp sport != 7379 reject";
    let pid = pod.status().pid.expect("it runs").to_string();
    let added = Command::new("nsenter").args(["--target", &pid, "--net", "nft", rules]).status();
    assert!(added.expect("nsenter runs").success());
    for _ in 0..8 {
        signal(&pod, Signal::STOP);
        sleep(Duration::from_millis(200));
        signal(&pod, Signal::CONT);
        sleep(Duration::from_millis(500));
    }
    for pod in stage.kube.pods() {
        assert!(!pod.log().contains("the leader's process has ended"), "{}", pod.log());
    }
}
