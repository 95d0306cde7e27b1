//! Unplanned events.

use std::{fs, thread::sleep, time::Duration};

use serde_json::json;

use crate::{
    load::Load,
    namespace::{accepts, text, wait, wait_until},
    pod::Pod,
    stage::{PORT, Stage, container, find},
};

#[test]
#[ignore = "./test.sh release runs it"]
fn a_pod_killed_without_a_grace_period_returns_with_its_id() {
    let stage = Stage::install("three");
    let (before, load) = (stage.status(0), Load::start(&stage));
    stage.kube.kill(&[stage.pod(1)]);
    stage.wait_for_rollout();
    assert_eq!(before.voters, stage.status(0).voters, "its volume was kept");
    load.settle();
    load.judge();
    stage.finish(1);
}

#[test]
fn a_lost_volume_is_replaced_by_a_new_member_that_inherits_the_vote() {
    let stage = Stage::install("three");
    let (before, load) = (stage.status(0), Load::start(&stage));
    stage.replace_volume(2, None);
    stage.wait_for_rollout();
    let after = stage.status(0);
    assert_eq!(before.voters.iter().filter(|voter| after.voters.contains(voter)).count(), 2, "one is new");
    assert_eq!(after.members.len(), 3, "and its predecessor is forgotten");
    load.settle();
    load.judge_graceful("the others have lost nothing");
    stage.finish(0);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn a_pod_with_a_wrong_secret_reports_it_and_affects_no_other() {
    let stage = Stage::install("three");
    stage.provide(3..4);
    let load = Load::start(&stage);
    // Only the fourth pod takes the operators' token for the cluster's secret.
    stage.apply("three", |objects| {
        let wrong =
            json!({"name": "CARILLON_CLUSTER_SECRET_FILE", "value": "/etc/carillon/secrets/admin-token"});
        container(objects)["env"].as_array_mut().expect("variables").push(wrong);
        let set = &mut find(objects, "StatefulSet")["spec"];
        set["replicas"] = 4.into();
        set["updateStrategy"]["rollingUpdate"]["partition"] = 3.into();
    });
    stage.wait_for_log(3, &["check --cluster-secret-file"]);
    load.settle();
    assert!(!stage.pod(3).is_ready(), "it must not become ready");
    assert_eq!(stage.status(0).members.len(), 3);
    assert_eq!(load.judge_graceful("nobody has to notice").closed_by_nodes(), 0);
    stage.finish(0);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn a_node_without_a_majority_is_unready_but_not_killed_by_probes() {
    let stage = Stage::with_volumes(3);
    // Probes that would kill within seconds, so that the test does not have to wait for a minute to see that
    // they do not.
    stage.apply("three", |objects| {
        let container = container(objects);
        container["livenessProbe"]["periodSeconds"] = 1.into();
        container["livenessProbe"]["failureThreshold"] = 2.into();
        assert_eq!(container["startupProbe"]["httpGet"], container["livenessProbe"]["httpGet"]);
    });
    let (pods, service) = (stage.wait_for_rollout(), stage.service());
    stage.kube.without_new_pods(|| {
        stage.kube.kill(&pods[1..]);
        wait_until("the one that is left is not ready", || !stage.pod(0).is_ready());
        wait_until("the Service refuses", || !accepts(service));
        sleep(Duration::from_secs(8));
    });
    stage.wait_for_rollout();
    wait_until("all is well again", || accepts(service));
    stage.finish(2);
}

/// A pod once stopped only after its last DNS lookup, which takes ten seconds and more without an answer.
#[test]
#[ignore = "./test.sh release runs it"]
fn a_pod_stops_in_time_without_dns() {
    let stage = Stage::with_volumes(3);
    stage.apply("three", |objects| {
        let pod = &mut find(objects, "StatefulSet")["spec"]["template"]["spec"];
        pod["dnsConfig"] = json!({"options": [{"name": "timeout", "value": "30"}]});
    });
    let pods = stage.wait_for_rollout();
    stage.kube.without_new_pods(|| {
        // The younger nodes look up the missing one, because it is their task to connect to it.
        stage.kube.kubectl("delete pod carillon-0");
        pods[1].filter("udp sport 53 drop");
        // Three seconds of preStop and no clients to drain: shorter than a lookup that has just begun.
        stage.kube.kubectl("delete pod carillon-1 --grace-period 8");
        assert_eq!(stage.kube.end_of(&pods[1]).exit_code(), Some(0));
    });
    stage.wait_for_rollout();
    stage.finish(0);
}

/// Without `expect`, pods that saw incomplete DNS records once formed two clusters.
#[test]
#[ignore = "./test.sh release runs it"]
fn a_pod_without_expect_refuses_to_start() {
    let stage = Stage::with_volumes(3);
    stage.apply("three", |objects| {
        let settings = &mut find(objects, "ConfigMap")["data"]["carillon.toml"];
        *settings = text(settings).replace("expect = 3", "").into();
    });
    for ordinal in 0..3 {
        assert_eq!(wait("it ends", || stage.pod(ordinal).exit_code()), 64);
        stage.wait_for_log(ordinal, &["is a name and may stand for several nodes", "--expect 3"]);
    }
}

#[test]
#[ignore = "./test.sh release runs it"]
fn partial_dns_answers_form_no_second_cluster() {
    let stage = Stage::with_volumes(3);
    stage.apply("three", |objects| objects.retain(|object| object["metadata"]["name"] != "carillon-peers"));
    let pods = [0, 1, 2].map(|ordinal| wait("it runs", || Some(stage.pod(ordinal)).filter(Pod::is_running)));
    // Each pod finds only one other. Two find each other, and would be a majority.
    for (pod, next) in pods.iter().zip([&pods[1], &pods[2], &pods[1]]) {
        let names = format!("{} carillon-peers {}.carillon-peers\n", next.addr(PORT).ip(), next.name());
        fs::write(pod.hosts_file(), names).expect("writes");
    }
    for ordinal in 0..3 {
        stage.wait_for_log(ordinal, &["2 of 3 expected nodes are reachable"]);
    }
    stage.apply("three", |_| ());
    for pod in &pods {
        fs::write(pod.hosts_file(), "").expect("writes");
    }
    stage.wait_for_rollout();
    stage.finish(0);
}
