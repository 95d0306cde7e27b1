//! Every fault that the sidecar hides, for an application on two hosts that has changed only its address.

use std::{process::Command, thread, time::Duration};

use rustix::process::Signal;

use super::{DeadHost, HOSTS, on_host};
use crate::{
    helm::deploy,
    local::{add_python, apply_application, sidecars_on, status_of},
    namespace::wait_until,
    pod::Pod,
    program::run,
    stage::Stage,
    unchanged::Unchanged,
};

const VALUES: &str = "--wait --set local.enabled=true,spread.hosts=DoNotSchedule,spread.hostsMin=3";

const APPLICATION_HOSTS: [&str; 2] = ["host1", "host4"];

const OUTAGE: Duration = Duration::from_secs(4);

/// TCP repeats its packets later and later, and one lookup at a dead DNS server can take seconds.
const PAUSE_MAX: Duration = Duration::from_secs(12);

/// Lets the switch drop or carry all packets.
fn plug_hosts(how: &[&str]) {
    for host in HOSTS.iter().chain(&["host4"]) {
        run(Command::new("ip").args(["link", "set", host]).args(how), "").expect("the switch has this port");
    }
}

#[test]
#[ignore = "./test.sh release runs it"]
fn only_the_address_changes_and_nothing_is_lost() {
    let stage = Stage::with_volumes(3);
    let (new_host, image) =
        (APPLICATION_HOSTS[0], std::env::var("IMAGES").expect("run.sh sets it") + "/carillon-chat.tar");
    on_host(new_host, &["ctr", "--namespace", "k8s.io", "images", "import", &image]);
    deploy(&stage, &format!("install {VALUES}"));

    // One pod waits for a host that joins, and starts there together with the sidecar.
    let absent = DeadHost::kill(&stage, new_host);
    stage.kube.kubectl(&format!("delete node {new_host}"));
    wait_until("its pods are gone", || sidecars_on(&stage, new_host).is_empty());
    apply_application(&stage, &APPLICATION_HOSTS);
    drop(absent);
    let pods = stage.kube.wait_for_rollout("deployments/unchanged");
    stage.wait_for_rollout();

    let _python: Vec<_> = pods.iter().map(|pod| add_python(&stage, pod)).collect();
    let mut unchanged = Unchanged::in_pods(&stage, pods, &[("redis-py", 3002)]);
    let sidecars = APPLICATION_HOSTS.map(|host| sidecars_on(&stage, host).remove(0));
    let closed = || sidecars.each_ref().map(|sidecar| status_of(sidecar)["closed"].take());
    let at_first = closed();
    let mut judge = |fault, pause_min| {
        unchanged.judge(fault, pause_min..PAUSE_MAX);
        assert_eq!(closed(), at_first, "a client has reconnected at {fault}");
    };

    stage.kube.kubectl("rollout restart statefulset/carillon");
    stage.wait_for_rollout();
    judge("a rolling restart", Duration::ZERO);

    for pod in stage.pods() {
        pod.signal(Signal::KILL);
        wait_until("the node starts again", || {
            stage.kube.pod(pod.name()).is_some_and(|now| now.restarts() > 0)
        });
        stage.wait_for_rollout();
    }
    judge("a kill of each node", Duration::ZERO);

    plug_hosts(&["nomaster"]);
    thread::sleep(OUTAGE);
    plug_hosts(&["master", "switch"]);
    judge("an outage of the network", OUTAGE);
    stage.wait_for_rollout();

    for host in HOSTS.into_iter().filter(|host| *host != new_host) {
        let on_it = || stage.pods().into_iter().find(|pod| pod.host() == host);
        let before = on_it().expect("one node on each host");
        let dead = DeadHost::kill(&stage, host);
        judge("the death of a host", Duration::ZERO);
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
    judge("an upgrade of the whole chart", Duration::ZERO);
    for host in APPLICATION_HOSTS {
        let both = sidecars_on(&stage, host);
        assert!(both.iter().any(Pod::is_terminating) && both.iter().any(Pod::is_ready), "{both:?}");
    }
    stage.assert_probes_killed_nothing();
}
