//! Every fault that the sidecar hides, for an application on two hosts that has changed only its address.

use std::{process::Command, thread, time::Duration};

use rustix::process::Signal;
use serde_json::Value;

use super::{DeadHost, HOSTS, import};
use crate::{
    helm::deploy,
    local::{add_python, apply_application, sidecars_on, status_of},
    namespace::wait_until,
    pod::Pod,
    program::{Program, run},
    stage::Stage,
    unchanged::Unchanged,
};

const VALUES: &str = "--set local.enabled=true";

const APPLICATION_HOSTS: [&str; 2] = ["host1", "host4"];

const OUTAGE: Duration = Duration::from_secs(4);

/// TCP repeats its packets later and later, and one lookup at a dead DNS server can take seconds.
const PAUSE_MAX: Duration = Duration::from_secs(12);

/// Lets the switch drop the packets between hosts, or carry them again. Users still reach their servers, so events wait at the sidecars.
fn isolate_hosts(state: &str) {
    for host in HOSTS.iter().chain(&["host4"]) {
        let port = ["link", "set", "dev", host, "isolated", state];
        run(Command::new("bridge").args(port), "").expect("the switch has this port");
    }
}

/// Users of all three libraries, and the sidecars, which count reconnects that a library does not report.
struct Witnesses<'a> {
    unchanged: Unchanged<'a>,
    _python: Vec<Program>,
    /// Each with its closed connections at the start.
    sidecars: Vec<(Pod, Value)>,
}

impl<'a> Witnesses<'a> {
    fn start(stage: &'a Stage, pods: &[Pod], python_options: &str) -> Self {
        let python = pods.iter().map(|pod| add_python(stage, pod, python_options)).collect();
        let unchanged = Unchanged::in_pods(stage, pods.to_vec(), &[("redis-py", 3002)]);
        let sidecars = pods.iter().map(|pod| {
            let sidecar = sidecars_on(stage, pod.host()).remove(0);
            let closed = status_of(&sidecar)["closed"].take();
            (sidecar, closed)
        });
        Self { unchanged, _python: python, sidecars: sidecars.collect() }
    }

    fn judge(&mut self, fault: &str, pause_min: Duration) {
        self.unchanged.judge(fault, pause_min..PAUSE_MAX);
        for (sidecar, closed) in &self.sidecars {
            assert_eq!(status_of(sidecar)["closed"], *closed, "a client has reconnected at {fault}");
        }
    }
}

#[test]
#[ignore = "./test.sh release runs it"]
fn only_the_address_changes_and_nothing_is_lost() {
    let stage = Stage::with_volumes(3);
    let new_host = APPLICATION_HOSTS[0];
    import(new_host, "carillon-chat");
    deploy(&stage, &format!("install --wait {VALUES}"));

    // One pod waits for a host that joins, and starts there together with the sidecar.
    let absent = DeadHost::kill(&stage, new_host);
    stage.kube.kubectl(&format!("delete node {new_host}"));
    wait_until("its pods are gone", || sidecars_on(&stage, new_host).is_empty());
    apply_application(&stage, &APPLICATION_HOSTS);
    drop(absent);
    let pods = stage.kube.wait_for_rollout("deployments/unchanged");
    stage.wait_for_rollout();

    // With its default of 5 s, redis-py gives up a PUBLISH in this outage, as it does at a Redis.
    let mut patient = Witnesses::start(&stage, &pods, "?socket_timeout=30");
    isolate_hosts("on");
    thread::sleep(OUTAGE);
    isolate_hosts("off");
    patient.judge("an outage of the network", OUTAGE / 2);
    drop(patient);
    stage.wait_for_rollout();

    let mut witnesses = Witnesses::start(&stage, &pods, "");
    stage.kube.kubectl("rollout restart statefulset/carillon");
    stage.wait_for_rollout();
    witnesses.judge("a rolling restart", Duration::ZERO);

    for pod in stage.pods() {
        pod.signal(Signal::KILL);
        wait_until("the node starts again", || {
            stage.kube.pod(pod.name()).is_some_and(|now| now.restarts() > 0)
        });
        stage.wait_for_rollout();
    }
    witnesses.judge("a kill of each node", Duration::ZERO);

    for host in HOSTS.into_iter().filter(|host| *host != new_host) {
        let on_it = || stage.pods().into_iter().find(|pod| pod.host() == host);
        let before = on_it().expect("one node on each host");
        let dead = DeadHost::kill(&stage, host);
        witnesses.judge("the death of a host", Duration::ZERO);
        drop(dead);
        wait_until("the node starts again", || {
            on_it().is_some_and(|now| now.uid() != before.uid() || now.restarts() > before.restarts())
        });
        stage.wait_for_rollout();
    }
    stage.assert_probes_killed_nothing();
}

/// The sidecars know only the address of the Service. It prints the pauses.
#[test]
#[ignore = "./test.sh release runs it"]
fn sidecars_behind_a_service_leave_a_dead_or_hung_home() {
    let stage = Stage::with_volumes(3);
    deploy(&stage, &format!("install --wait {VALUES}"));
    let (home, other) = (stage.pod(stage.leader()), stage.pod((stage.leader() + 1) % 3));
    import(other.host(), "carillon-chat");
    apply_application(&stage, &[other.host(), "host4"]);
    let mut witnesses = Witnesses::start(&stage, &stage.kube.wait_for_rollout("deployments/unchanged"), "");
    witnesses.judge("no fault", Duration::ZERO);

    let dead = DeadHost::kill(&stage, home.host());
    witnesses.judge("the death of the home's host", Duration::ZERO);
    drop(dead);
    wait_until("the node starts again", || {
        stage
            .kube
            .pod(home.name())
            .is_some_and(|now| now.uid() != home.uid() || now.restarts() > home.restarts())
    });
    stage.wait_for_rollout();

    let home = stage.pod(stage.leader());
    home.signal(Signal::STOP);
    witnesses.judge("a hang of the home", Duration::ZERO);
    home.signal(Signal::CONT);
    stage.wait_for_rollout();
    witnesses.judge("its return", Duration::ZERO);
    for (sidecar, _) in &witnesses.sidecars {
        let moves = &status_of(sidecar)["moves"];
        assert!(moves["silent"].as_u64() > Some(0), "it was not at the home: {moves}");
    }
}
