//! Hosts that are drained.

use std::collections::BTreeSet;

use serde_json::json;

use super::HOSTS;
use crate::{helm::deploy, load::Load, namespace::wait_until, pod::Pod, stage::Stage};

/// A drained host; takes pods again when dropped.
pub(super) struct Drained<'a>(&'a Stage, &'a str);

pub(super) fn drain<'a>(stage: &'a Stage, host: &'a str) -> Drained<'a> {
    let drained = Drained(stage, host);
    wait_until("earlier scenarios' pods have ended", || {
        let others = format!("get pods -A --field-selector metadata.namespace!={}", stage.kube.name);
        !stage.kube.kubectl(&others).contains("Terminating")
    });
    stage.kube.kubectl(&format!("drain {host} --ignore-daemonsets --timeout 4m"));
    drained
}

impl Drop for Drained<'_> {
    fn drop(&mut self) {
        self.0.kube.kubectl(&format!("uncordon {}", self.1));
    }
}

fn evict(stage: &Stage, pod: &Pod) -> Result<String, String> {
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name()}});
    let path = format!("/api/v1/namespaces/{}/pods/{}/eviction", stage.kube.name, pod.name());
    stage.kube.try_kubectl(&format!("create --raw {path} --filename -"), &eviction.to_string())
}

fn hosts_of(pods: &[Pod]) -> BTreeSet<&str> {
    pods.iter().map(Pod::host).collect()
}

fn wait_for_gauge(stage: &Stage, value: u8) {
    let line = format!("\ncarillon_critical_host {value}");
    wait_until(&line, || stage.admin(0, "/metrics").is_some_and(|metrics| metrics.contains(&line)));
}

/// "Drain a host", and "A majority depends on one host".
#[test]
fn a_drain_keeps_a_majority_and_a_shared_host_is_reported() {
    let stage = Stage::install("three");
    assert_eq!(hosts_of(&stage.pods()), HOSTS.into());
    let load = Load::start(&stage);
    let drained = drain(&stage, "host1");
    let mut pods = stage.wait_for_rollout();
    assert_eq!(hosts_of(&pods), ["host2", "host3"].into());
    drop(drained);

    // Of three pods on two hosts, the middle one shares its host.
    pods.sort_by(|one, other| one.host().cmp(other.host()));
    wait_for_gauge(&stage, 1);
    let status = stage.kube.kubectl("exec carillon-0 -- carillon status");
    let line = status.lines().find(|line| line.contains("a majority depends on the host"));
    assert!(line.is_some_and(|line| line.contains(pods[1].host())), "{status}");

    evict(&stage, &pods[1]).expect("one may go");
    let refused = evict(&stage, &pods[0]).expect_err("a second at the same time is not allowed");
    assert!(refused.contains("disruption budget"), "{refused}");
    assert_eq!(hosts_of(&stage.wait_for_rollout()), HOSTS.into());
    wait_for_gauge(&stage, 0);
    load.settle();
    load.judge_graceful("an evicted node drains first");
    stage.finish(0);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn draining_three_hosts_in_turn_leaves_one_node_on_each() {
    let stage = Stage::with_volumes(3);
    deploy(&stage, "install");
    let load = Load::start(&stage);
    for host in HOSTS {
        let drained = drain(&stage, host);
        wait_until("the new pod waits for its host", || {
            stage.pods().iter().any(|pod| pod.has_condition("PodScheduled", "reason", "Unschedulable"))
        });
        drop(drained);
        assert_eq!(hosts_of(&stage.wait_for_rollout()), HOSTS.into());
    }
    load.settle();
    load.judge_graceful("an evicted node drains first");
    stage.finish(0);
}
