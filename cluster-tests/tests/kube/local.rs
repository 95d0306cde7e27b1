//! An application that has changed only its address, to `carillon-local`.

use std::process::Command;

use carillon_cluster_tests::{http, render};
use serde_json::{Value, json};

use crate::{
    helm::{deploy, try_deploy},
    namespace::{wait, wait_until},
    pod::Pod,
    program::{Program, ours},
    stage::Stage,
    unchanged::{PAUSE_OF_AN_UPDATE, Unchanged},
};

/// Starts two pods without a sidecar, spread over these hosts.
pub(crate) fn apply_application(stage: &Stage, hosts: &[&str]) {
    let manifest = include_str!("unchanged.yaml")
        .replace("@localhost:", "@carillon-local:")
        .replace("image: carillon-chat", concat!("image: carillon-chat:", env!("CARGO_PKG_VERSION")));
    let mut deployment = render::parse(&manifest).remove(0);
    deployment["spec"]["replicas"] = 2.into();
    let (selector, key) = (deployment["spec"]["selector"].clone(), "kubernetes.io/hostname");
    let terms = json!([{"matchExpressions": [{"key": key, "operator": "In", "values": hosts}]}]);
    let pod = &mut deployment["spec"]["template"]["spec"];
    pod["tolerations"] = json!([{"key": "applications"}]);
    pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"] =
        terms;
    if hosts.len() > 1 {
        pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!([{"topologyKey": key, "labelSelector": selector}]);
    }
    stage.kube.apply(&[deployment]);
}

/// Adds a server with redis-py to the network of a pod. `options` is the end of its URL.
pub(crate) fn add_python(stage: &Stage, pod: &Pod, options: &str) -> Program {
    let mut command = Command::new("nsenter");
    command
        .args(["--net", "--target", &pod.pid().to_string()])
        .args(["cluster-tests/compat/.venv/bin/python", "cluster-tests/tests/kube/unchanged.py"].map(ours))
        .env("LOCALDOMAIN", format!("{}.svc.cluster.local", stage.kube.name))
        .env("REDIS_URL", format!("redis://:{}@carillon-local:6379{options}", stage.secret("app-password")));
    Program::start(&mut command)
}

/// The sidecars of a host, also the old ones.
pub(crate) fn sidecars_on(stage: &Stage, host: &str) -> Vec<Pod> {
    let Value::Array(pods) =
        stage.kube.get("pods?labelSelector=app.kubernetes.io/name=carillon-local")["items"].take()
    else {
        panic!("the API server has failed")
    };
    pods.into_iter().map(Pod).filter(|pod| pod.host() == host).collect()
}

pub(crate) fn status_of(sidecar: &Pod) -> Value {
    assert_eq!(
        http::get(sidecar.addr(9379), "/status").expect("it answers").0,
        403,
        "from outside of the pod"
    );
    let mut kubectl = std::process::Command::new("kubectl");
    kubectl.args([
        "exec",
        "--namespace",
        crate::namespace::text(&sidecar.0["metadata"]["namespace"]),
        sidecar.name(),
    ]);
    let status = crate::program::run(kubectl.args(["--", "sh", "-c", "carillon status --json; true"]), "");
    serde_json::from_str(&status.expect("it answers")).expect("JSON")
}

fn doctor(stage: &Stage, args: &str) -> String {
    stage
        .kube
        .try_kubectl(&format!("exec carillon-0 -- carillon doctor {args}"), "")
        .unwrap_or_else(|all| all)
}

#[test]
fn a_certificate_without_its_authority_is_refused() {
    let stage = Stage::with_volumes(1);
    stage.kube.kubectl("create secret generic own --from-literal tls.crt=x --from-literal tls.key=x");
    let refusal = try_deploy(
        &stage,
        "install --set local.enabled=true,tls.secret=own,settings.tls-client-auth=required",
    )
    .expect_err("no ca.crt");
    assert!(refusal.contains("has no key ca.crt"), "{refusal}");
}

#[test]
fn an_application_waits_for_its_sidecar_and_outlasts_an_upgrade() {
    let stage = Stage::with_volumes(1);
    // Marks the hosts and sidecars of this scenario: a drain sees the pods of all namespaces.
    let own = format!("{}=sidecar", stage.kube.name);
    let label = |host| stage.kube.kubectl(&format!("label node {host} {own}"));
    let values = format!(
        "--set replicas=1,expect=1,local.enabled=true,local.resources.requests.cpu=10m,\
         local.nodeSelector.{own},local.podLabels.{own}"
    );
    // With a sidecar elsewhere, packets are dropped. Without any, they would be rejected.
    label("host1");
    deploy(&stage, &format!("install {values}"));
    wait_until("that sidecar is ready", || sidecars_on(&stage, "host1").iter().any(Pod::is_ready));
    apply_application(&stage, &["host4"]);
    wait_until("the application runs", || {
        stage.kube.pods("unchanged").iter().filter(|pod| pod.is_running()).count() == 2
    });
    let report = doctor(&stage, "--hosts host1,host4");
    assert!(
        report.contains("cannot connect to carillon-local") && report.contains("at  host4\n"),
        "{report}"
    );
    wait_until("both libraries have timed out", || {
        stage
            .kube
            .pods("unchanged")
            .iter()
            .map(Pod::log)
            .all(|log| log.contains("unchanged-ioredis error") && log.contains("unchanged-node-redis error"))
    });
    label("host4");
    let mut unchanged = Unchanged::in_pods(&stage, stage.kube.wait_for_rollout("deployments/unchanged"), &[]);

    let old = sidecars_on(&stage, "host4").remove(0);
    let wrong = "local.extraEnv[0].name=CARILLON_PATIENCE_S,local.extraEnv[0].value=never";
    deploy(&stage, &format!("upgrade {values},{wrong}"));
    wait_until("the new sidecar fails", || sidecars_on(&stage, "host4").iter().any(|pod| pod.restarts() > 0));
    assert!(sidecars_on(&stage, "host1").iter().any(Pod::is_ready), "a mistake stops the rollout");
    deploy(&stage, &format!("upgrade --wait --rollback-on-failure {values},local.podLabels.version=next"));
    wait_until("the doctor shows the old sidecar", || {
        let report = doctor(&stage, "");
        report.contains("still run an old sidecar") && report.contains("at  host4\n")
    });
    unchanged.judge("an upgrade of the sidecars", PAUSE_OF_AN_UPDATE);
    let metadata = stage.kube.pod(old.name()).expect("it has clients").0["metadata"].take();
    assert!(metadata["deletionGracePeriodSeconds"].as_u64() > Some(86_400), "{metadata}");

    let drain = format!("drain host4 --pod-selector {own} --dry-run=client");
    let refusal = stage.kube.try_kubectl(&drain, "").expect_err("it needs --ignore-daemonsets");
    assert!(refusal.contains(old.name()), "{refusal}");
    stage.kube.kubectl(&format!("{drain} --ignore-daemonsets"));

    drop(unchanged);
    stage.kube.kubectl("rollout restart deployment/unchanged");
    let new = wait("there is a new sidecar", || sidecars_on(&stage, "host4").into_iter().find(Pod::is_ready));
    wait_until("all clients use it", || status_of(&new)["clients"] == 8);
    assert_eq!(stage.kube.end_of(&old).exit_code(), Some(0));
}
