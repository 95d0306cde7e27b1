//! The sidecars of the hosts.

use carillon_cluster_tests::render::{has_tools, helm};
use serde_json::{Value, json};

use crate::{by_name, compare};

fn with_local(values: &str) -> Vec<Value> {
    helm("carillon", &["--namespace", "app", "--set", values])
}

#[test]
fn the_chart_renders_what_the_component_renders() {
    let own = json!({
        "resources": ["../carillon/deploy/kustomize/overlays/three"],
        "components": ["../carillon/deploy/kustomize/components/local"],
    });
    compare(|kustomize| kustomize.own(&own.to_string()), &["--set", "local.createPriorityClass=true"]);
}

#[test]
fn they_change_no_other_object() {
    if !has_tools() {
        return;
    }
    let secret = "secret.existing=ours";
    let mut with = by_name(with_local(secret));
    with.retain(|(_, name), _| !name.starts_with("carillon-local") && !name.starts_with("carillon-retire"));
    // The second is as with --reuse-values after an older chart.
    for without in ["local.enabled=false", "local=null"] {
        assert_eq!(with, by_name(with_local(&format!("{secret},{without}"))));
    }
}

#[test]
fn tls_changes_them_only_if_they_need_it() {
    if !has_tools() {
        return;
    }
    let set =
        |values| by_name(with_local(values))[&("DaemonSet".into(), "carillon-local".into())].to_string();
    assert_eq!(set("tls.secret=tls"), set("replicas=3"));
    for values in ["tls.secret=tls,secret.existing=ours", "tls.secret=tls,settings.tls-client-auth=required"]
    {
        assert!(set(values).contains("rediss://"), "{values}");
    }
}

#[test]
fn by_default_they_know_the_nodes_and_get_no_secret() {
    if !has_tools() {
        return;
    }
    let find = |values: &str, kind: &str, name: &str| {
        by_name(with_local(values)).remove(&(kind.to_owned(), name.to_owned()))
    };
    let secret = find("replicas=3", "Secret", "carillon-link").expect("the chart creates it");
    assert!(secret["data"]["tls.crt"].as_str().is_some_and(|pem| pem.contains("BEGIN CERTIFICATE")));
    let pod = find("replicas=3", "DaemonSet", "carillon-local").expect("exists").to_string();
    assert!(pod.contains(r#""secretKeyRef":{"key":"tls.crt","name":"carillon-link"}"#), "{pod}");
    assert_eq!(pod.to_lowercase().matches("secret").count(), 1, "{pod}");
    // Each rendering would have another certificate.
    for values in ["secret.existing=ours", "secret.clusterSecret=a-secret-of-many-letters"] {
        assert!(find(values, "Secret", "carillon-link").is_none());
        assert!(!find(values, "DaemonSet", "carillon-local").expect("exists").to_string().contains("LINK"));
    }
}

#[test]
fn a_failed_probe_does_not_wait_for_the_clients() {
    if !has_tools() {
        return;
    }
    let objects = by_name(with_local("replicas=3"));
    let pod = &objects[&("DaemonSet".to_owned(), "carillon-local".to_owned())]["spec"]["template"]["spec"];
    for probe in ["startupProbe", "livenessProbe"] {
        assert_eq!(pod["containers"][0][probe]["terminationGracePeriodSeconds"], 1);
    }
}

#[test]
fn they_accept_the_payloads_that_the_nodes_accept() {
    if !has_tools() {
        return;
    }
    let objects = by_name(with_local("settings.payload-bytes-max=60000000"));
    let set = &objects[&("DaemonSet".to_owned(), "carillon-local".to_owned())];
    let variables = set["spec"]["template"]["spec"]["containers"][0]["env"].as_array().expect("variables");
    assert!(variables.contains(&json!({"name": "CARILLON_PAYLOAD_BYTES_MAX", "value": "60000000"})));
}

#[test]
fn other_namespaces_are_admitted_and_watched() {
    if !has_tools() {
        return;
    }
    let objects = by_name(with_local(
        "networkPolicy.clients[0].namespaceSelector.matchLabels.team=web,monitoring.enabled=true,monitoring.sidecarNamespaces={web}",
    ));
    let spec = |kind: &str, name: &str| &objects[&(kind.to_owned(), name.to_owned())]["spec"];
    let clients = |name| spec("NetworkPolicy", name)["ingress"][0]["from"].as_array().expect("peers");
    assert_eq!(*clients("carillon-local"), [json!({"namespaceSelector": {"matchLabels": {"team": "web"}}})]);
    let sidecars = json!({"podSelector": spec("NetworkPolicy", "carillon-local")["podSelector"]});
    assert!(clients("carillon").contains(&sidecars));
    assert_eq!(
        spec("PodMonitor", "carillon-sidecars")["namespaceSelector"]["matchNames"],
        json!(["web", "app"])
    );
    let rules = spec("PrometheusRule", "carillon").to_string();
    assert!(
        rules.contains(r#"kube_pod_info{namespace=~\"web|app\", "#) && rules.contains("on () max_over_time")
    );
}
