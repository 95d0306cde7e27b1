//! The chat demo with the broker, as `deploy/examples/kubernetes-chat` deploys it.

use std::process::Command;

use serde_json::{Value, json};

use crate::{
    namespace::{text, wait_until},
    overlays::tls_stage,
    pod::Pod,
    program::{Program, ours},
    stage::{Stage, find},
};

/// The chat's Deployment and Service, and its port.
const CHAT: &str = "chat";
pub(crate) const CHAT_PORT: u16 = 3000;

/// The chat's manifests, from a user's overlay.
const MANIFESTS: &str = "../carillon/deploy/examples/kubernetes-chat";

/// The component, from a user's overlay.
pub(crate) const SIDECAR: &str = "../carillon/deploy/kustomize/components/sidecar";

/// Applies a Deployment and its other objects to the host for applications, and waits for its pods.
pub(crate) fn deploy_application(stage: &Stage, mut objects: Vec<Value>) -> Vec<Pod> {
    let deployment = find(&mut objects, "Deployment");
    let name = format!("deployments/{}", text(&deployment["metadata"]["name"]));
    let pod = &mut deployment["spec"]["template"]["spec"];
    pod["nodeSelector"] = json!({"kubernetes.io/hostname": "host4"});
    pod["tolerations"] = json!([{"key": "applications"}]);
    stage.kube.apply(&objects);
    stage.kube.wait_for_rollout(&name)
}

/// Deploys the chat, and waits until each instance has reached the broker.
pub(crate) fn deploy_chat(stage: &Stage, components: &[String]) -> Vec<Pod> {
    let overlay = json!({"resources": [MANIFESTS], "components": components});
    let pods = deploy_application(stage, stage.kustomize.own(&overlay.to_string()));
    for pod in &pods {
        let host = if pod.sidecar().is_null() { "carillon-ready" } else { "localhost" };
        wait_until("the chat connects", || pod.log().contains(&format!("broker {host}:6379 is connected")));
    }
    pods
}

/// People in the chat: `talk.mjs`.
struct People(Program);

impl People {
    /// One user connects to each pod, and one to the Service.
    fn enter(stage: &Stage, pods: &[Pod]) -> Self {
        assert_eq!(pods.len(), 3);
        let addrs = pods.iter().map(|pod| pod.addr(CHAT_PORT)).chain([stage.kube.service(CHAT, CHAT_PORT)]);
        let mut node = Command::new("node");
        node.args(["cluster-tests/tests/kube/talk.mjs", "cluster-tests/compat/node_modules"].map(ours));
        Self(Program::start(node.args(addrs.map(|addr| format!("http://{addr}")))))
    }

    /// Every user says something that every user receives exactly once; returns the number of attempts.
    fn talk(&mut self) -> u64 {
        let told = self.0.ask();
        assert_eq!(told["twice"], false, "a message was heard twice");
        assert_eq!(told["connects"], 1, "a page lost its instance of the chat");
        told["attempts"].as_u64().expect("a number")
    }
}

#[test]
fn the_chats_sidecars_use_tls_with_a_tls_only_broker() {
    talk_over_tls(&[format!("{MANIFESTS}/sidecar"), format!("{SIDECAR}-tls")]);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_chat_uses_tls_with_a_tls_only_broker() {
    talk_over_tls(&[format!("{MANIFESTS}/tls")]);
}

fn talk_over_tls(components: &[String]) {
    let (stage, _certifier, _first) = tls_stage();
    let mut people = People::enter(&stage, &deploy_chat(&stage, components));
    people.talk();
    assert_eq!(people.talk(), 4, "everybody is heard at once");
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_chat_continues_after_a_broker_crash_and_another_stop() {
    talk_during_a_crash_and_a_stop(&[]);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_chat_behind_sidecars_stays_connected() {
    for log in talk_during_a_crash_and_a_stop(&[format!("{MANIFESTS}/sidecar")]) {
        assert!(!log.contains("is away") && !log.contains("cannot"), "{log}");
    }
}

/// Returns the logs of the chat.
fn talk_during_a_crash_and_a_stop(components: &[String]) -> Vec<String> {
    let stage = Stage::install("three");
    let mut people = People::enter(&stage, &deploy_chat(&stage, components));
    assert_eq!(people.talk(), 4, "nothing is wrong: everybody is heard at once");

    stage.kube.kill(&[stage.pod(1)]);
    people.talk();
    stage.wait_for_rollout();
    people.talk();
    stage.kube.kubectl("delete pod carillon-2 --wait=false");
    people.talk();
    stage.wait_for_rollout();
    // Users who were on one of the two nodes have reconnected by now; otherwise more attempts would have been
    // needed.
    people.talk();
    assert_eq!(people.talk(), 4, "all is well again");

    let pods = stage.kube.pods(CHAT);
    for pod in &pods {
        assert!(pod.restarts() == 0 && !pod.is_terminating(), "{}", pod.log());
    }
    pods.iter().map(Pod::log).collect()
}
