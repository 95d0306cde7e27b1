//! Every fault that the sidecar hides, for an application on two hosts that has changed only its address.

use std::{process::Command, thread, time::Duration};

use rustix::process::Signal;
use serde_json::Value;

use super::{DeadHost, HOSTS, on_host};
use crate::{
    helm::deploy,
    local::{add_python, apply_application, sidecars_on, status_of},
    namespace::wait_until,
    pod::Pod,
    program::{Program, run},
    stage::Stage,
    unchanged::Unchanged,
};

const VALUES: &str = "--set local.enabled=true,spread.hosts=DoNotSchedule,spread.hostsMin=3";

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
    sidecars: [(Pod, Value); 2],
}

impl<'a> Witnesses<'a> {
    fn start(stage: &'a Stage, pods: &[Pod], python_options: &str) -> Self {
        let python = pods.iter().map(|pod| add_python(stage, pod, python_options)).collect();
        let unchanged = Unchanged::in_pods(stage, pods.to_vec(), &[("redis-py", 3002)]);
        let sidecars = APPLICATION_HOSTS.map(|host| {
            let sidecar = sidecars_on(stage, host).remove(0);
            let closed = status_of(&sidecar)["closed"].take();
            (sidecar, closed)
        });
        Self { unchanged, _python: python, sidecars }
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
    let (new_host, image) =
        (APPLICATION_HOSTS[0], std::env::var("IMAGES").expect("run.sh sets it") + "/carillon-chat.tar");
    on_host(new_host, &["ctr", "--namespace", "k8s.io", "images", "import", &image]);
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

    let present = concat!("docker.io/library/carillon:", env!("CARGO_PKG_VERSION"));
    for host in HOSTS.iter().chain(&["host4"]) {
        on_host(
            host,
            &["ctr", "--namespace", "k8s.io", "images", "tag", present, "docker.io/library/carillon:next"],
        );
    }
    deploy(&stage, &format!("upgrade {VALUES},image.tag=next"));
    witnesses.judge("an upgrade of the whole chart", Duration::ZERO);
    for host in APPLICATION_HOSTS {
        let both = sidecars_on(&stage, host);
        assert!(both.iter().any(Pod::is_terminating) && both.iter().any(Pod::is_ready), "{both:?}");
    }
    stage.assert_probes_killed_nothing();
}
