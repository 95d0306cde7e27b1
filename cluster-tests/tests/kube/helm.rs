//! The chart, through the real `helm`.

use carillon_cluster_tests::http;
use carillon_proto::resp::Value;
use serde_json::json;

use crate::{
    load::Load,
    namespace::wait_until,
    overlays::Certifier,
    pod::Pod,
    program::{ours, run},
    stage::{ADMIN_PORT, CPU_REQUEST, PORT, Stage, claim, find, ok},
    unchanged::{PAUSE_OF_AN_UPDATE, Unchanged},
};

fn helm(stage: &Stage, args: &str) {
    run(&mut stage.kube.command("helm", args), "").expect("helm succeeds");
}

/// `helm install` or `helm upgrade`, without the sidecars of the hosts unless the arguments enable them.
pub(crate) fn try_deploy(stage: &Stage, args: &str) -> Result<String, String> {
    let (command, args) = args.split_once(' ').unwrap_or((args, ""));
    let args =
        format!("{command} --set local.enabled=false,resources.requests.cpu={CPU_REQUEST} {args} carillon");
    run(stage.kube.command("helm", &args).arg(ours("deploy/helm/carillon")), "")
}

#[track_caller]
pub(crate) fn deploy(stage: &Stage, args: &str) -> Vec<Pod> {
    try_deploy(stage, args).expect("helm succeeds");
    stage.wait_for_rollout()
}

fn secrets(stage: &Stage) -> [String; 4] {
    ["password", "app-password", "cluster-secret", "admin-token"].map(|key| stage.secret(key))
}

#[test]
#[ignore = "./test.sh release runs it"]
fn an_upgrade_and_a_rollback_under_load_lose_nothing() {
    let stage = Stage::with_volumes(3);
    deploy(&stage, "install");
    let mut unchanged = Unchanged::start(&stage);
    let (before, load) = (secrets(&stage), Load::start(&stage));
    deploy(&stage, "upgrade --set podLabels.version=next");
    helm(&stage, "rollback carillon");
    stage.wait_for_rollout();
    assert_eq!(stage.kube.gone().len(), 6, "each pod was replaced twice");
    assert_eq!(secrets(&stage), before);
    unchanged.judge("two rolling updates", PAUSE_OF_AN_UPDATE);
    unchanged.stop();
    load.settle();
    load.judge_graceful("a stopping node answers all received commands");
    helm(&stage, "test carillon --logs");
    stage.finish(0);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn the_charts_test_uses_tls_and_fails_without_nodes() {
    let stage = Stage::with_volumes(1);
    let certifier = Certifier::new(find(&mut stage.kustomize.overlay("tls"), "Certificate").take());
    stage.kube.apply(&[certifier.issue().0]);
    deploy(&stage, "install --set replicas=1,expect=1,tls.secret=carillon-tls");
    stage.service();
    helm(&stage, "rollback carillon 1");
    helm(&stage, "test carillon --logs");
    stage.scale(0);
    wait_until("the node is gone", || stage.pods().is_empty());
    let failed = run(&mut stage.kube.command("helm", "test carillon"), "").expect_err("nothing answers");
    assert!(failed.contains("Failed"), "{failed}");
}

/// "Scale up and down", and the end of "Full disk".
#[test]
fn helm_scales_and_takes_over_after_kubectl() {
    let stage = Stage::with_volumes(5);
    let first = deploy(&stage, "install");
    assert_eq!(deploy(&stage, "upgrade --set replicas=5").len(), 5);
    helm(&stage, "rollback carillon");
    assert_eq!(stage.wait_for_rollout().len(), 3);

    stage.scale(5);
    stage.wait_for_rollout();
    let conflict = try_deploy(&stage, "upgrade --set replicas=3").expect_err("kubectl owns the field");
    assert!(conflict.contains(".spec.replicas"), "{conflict}");
    assert_eq!(deploy(&stage, "upgrade --set replicas=3 --force-conflicts").len(), 3);

    stage.kube.kubectl("delete statefulset carillon --cascade=orphan");
    let adopted = deploy(&stage, "upgrade --set storage.size=2Gi");
    assert!(adopted.iter().map(Pod::uid).eq(first.iter().map(Pod::uid)), "no pod was replaced");
    helm(&stage, "test carillon --logs");
    stage.finish(0);
}

#[test]
fn an_upgrade_does_not_take_the_majority_unasked() {
    let stage = Stage::with_volumes(3);
    let first = deploy(&stage, "install");
    let wait_for_two = || {
        wait_until("two are ready", || {
            stage.kube.get("statefulsets/carillon")["status"]["readyReplicas"] == 2
        });
    };
    first[0].filter("udp dport 7379 drop");
    wait_for_two();
    let refusal =
        try_deploy(&stage, "upgrade --set podLabels.version=next").expect_err("no node can be spared");
    assert!(refusal.contains("but not carillon-0") && refusal.contains("insistOnRevision=2"), "{refusal}");
    try_deploy(&stage, "upgrade --set networkPolicy.enabled=false").expect("it replaces no pod");
    try_deploy(&stage, "upgrade --set podLabels.version=next,insistOnRevision=2")
        .expect_err("that was for the previous one");
    assert!(stage.kube.gone().is_empty());
    deploy(&stage, "upgrade --set podLabels.version=next,insistOnRevision=3");

    stage.pod(2).filter("udp dport 7379 drop");
    wait_for_two();
    try_deploy(&stage, "upgrade --set podLabels.version=cure").expect("it begins with the sick pod");
}

#[test]
fn the_secret_outlasts_an_uninstall_and_secret_existing() {
    let stage = Stage::with_volumes(3);
    deploy(&stage, "install");
    let before = secrets(&stage);
    assert_eq!(stage.ask(&["set", "session", "x"]), ok());
    helm(&stage, "uninstall carillon");
    wait_until("all pods are gone", || stage.pods().is_empty());
    deploy(&stage, "install");
    assert_eq!(secrets(&stage), before);
    assert_eq!(stage.ask(&["get", "session"]), Value::Bulk(b"x".to_vec()));

    // As the chart 0.1.0 has created it.
    stage.kube.kubectl("annotate secret carillon helm.sh/resource-policy-");
    for _ in 0..2 {
        deploy(&stage, "upgrade --set secret.existing=carillon");
        assert_eq!(secrets(&stage), before);
    }
    stage.finish(0);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn prometheus_keeps_the_token_only_while_old_pods_need_it() {
    let stage = Stage::with_volumes(1);
    stage.kube.apply(&["ServiceMonitor", "PodMonitor", "PrometheusRule"].map(|kind| {
        let plural = format!("{}s", kind.to_lowercase());
        let schema =
            json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.monitoring.coreos.com")},
            "spec": {
                "group": "monitoring.coreos.com",
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        })
    }));
    stage.kube.kubectl("wait --for condition=established customresourcedefinitions --all");
    let sends_token = |command: &str| {
        deploy(&stage, &format!("{command} --set replicas=1,expect=1,monitoring.enabled=true"));
        stage.kube.kubectl("get servicemonitor carillon --output json").contains("admin-token")
    };
    let scraped = || http::get(stage.pod(0).addr(ADMIN_PORT), "/metrics").map(|answer| answer.0);
    assert!(!sends_token("install"));
    wait_until("metrics need no token", || scraped() == Some(200));

    // As the chart 0.3.0 has created the pods.
    stage.kube.kubectl("set env statefulset/carillon CARILLON_METRICS_ALLOW_ANONYMOUS-");
    stage.wait_for_rollout();
    wait_until("metrics need the token", || scraped() == Some(401));
    assert!(sends_token("upgrade"));
    assert!(!sends_token("upgrade"));
    wait_until("metrics need no token", || scraped() == Some(200));
}

/// "From one node to three", "Backups" and "Lost majority".
#[test]
fn data_survives_growth_a_restore_and_the_loss_of_two_volumes() {
    let stage = Stage::with_volumes(3);
    let say = |ordinal, requests| stage.connect(stage.pod(ordinal).addr(PORT)).say(requests);
    let all_have_it = || {
        (0..3).for_each(|ordinal| assert_eq!(say(ordinal, "get n;acl users"), "1;ann carillon-app default"));
    };
    let first = deploy(&stage, "install --set replicas=1,expect=1");
    say(0, "incr n;acl setuser ann");
    // The new pods must form no cluster of their own while the first one does not answer.
    first[0].filter("udp dport 7379 drop");
    try_deploy(&stage, "upgrade --reuse-values --set replicas=3").expect("helm succeeds");
    stage.wait_for_log(1, &["2 of 3 expected nodes are reachable"]);
    stage.kube.kubectl("delete pod carillon-0 --wait=false");
    stage.wait_for_rollout();
    let shrunk =
        try_deploy(&stage, "upgrade --reuse-values --set replicas=1").expect_err("one has no majority");
    assert!(shrunk.contains("3 nodes cannot shrink to 1"), "{shrunk}");
    let undone = run(&mut stage.kube.command("helm", "rollback carillon 1"), "").expect_err("nor that way");
    assert!(undone.contains("no-rollback-below-three-nodes"), "{undone}");
    all_have_it();

    let file = tempfile::NamedTempFile::new().expect("a file");
    let open = || file.reopen().expect("it exists");
    let saved = stage.kube.command("kubectl", "exec carillon-1 -- carillon backup -").stdout(open()).status();
    say(0, "incr n;acl deluser ann");
    let restored = stage
        .kube
        .command("kubectl", "exec -i carillon-0 -- carillon restore --force -")
        .stdin(open())
        .status();
    assert!([saved, restored].into_iter().all(|status| status.expect("kubectl runs").success()));
    all_have_it();

    stage.kube.without_new_pods(|| {
        stage.kube.kubectl("delete pvc data-carillon-0 data-carillon-1 --wait=false");
        stage.kube.kill(&stage.pods()[..2]);
        wait_until("the claims are gone", || (0..2).all(|ordinal| stage.kube.get(&format!("persistentvolumeclaims/{}", claim(ordinal)))["metadata"]["deletionTimestamp"].is_null()));
        stage.provide(0..2);
    });
    stage.wait_for_log(2, &["no majority of the voters is reachable"]);
    stage.kube.kubectl("exec carillon-2 -- carillon rescue --force");
    stage.wait_for_rollout();
    all_have_it();
    stage.assert_probes_killed_nothing();
}
