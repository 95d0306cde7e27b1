//! What the rendered network policy admits. These tests read its rules: no network plugin enforces them here.
//! Other tests show that kustomize renders the same policy.

use carillon_cluster_tests::render::helm;
use serde_json::{Value, json};

use crate::{by_name, has_tools, yaml_in_the_readme};

fn policy(args: &[&str]) -> Value {
    by_name(helm("carillon", args))[&("NetworkPolicy".into(), "carillon".into())]["spec"].clone()
}

/// Without a `namespaceSelector`, these labels count only in the policy's own namespace.
fn nodes() -> Value {
    json!({"matchLabels": {"app.kubernetes.io/name": "carillon", "app.kubernetes.io/instance": "carillon"}})
}

/// The rules of one direction that these values add to the default ones.
fn added(direction: &str, args: &[&str]) -> Value {
    let [default, changed] = [policy(&[]), policy(args)].map(|mut policy| policy[direction].take());
    let [default, changed] = [&default, &changed].map(|rules| rules.as_array().expect("rules"));
    changed.strip_prefix(&default[..]).expect("the default rules stay").into()
}

#[test]
fn the_network_policy_admits_clients_only_to_the_client_port() {
    if !has_tools() {
        return;
    }
    let peer = json!([{"port": "peer", "protocol": "UDP"}]);
    let dns =
        [53, 5353].map(|port| ["UDP", "TCP"].map(|protocol| json!({"port": port, "protocol": protocol})));
    let expected = json!({
        "podSelector": nodes(),
        "policyTypes": ["Ingress", "Egress"],
        "ingress": [
            {"from": [{"podSelector": {}}], "ports": [{"port": "redis"}]},
            {"from": [{"podSelector": nodes()}], "ports": peer},
        ],
        "egress": [{"to": [{"podSelector": nodes()}], "ports": peer}, {"ports": dns.concat()}],
    });
    assert_eq!(policy(&[]), expected);

    let objects = by_name(helm("carillon", &[]));
    let pod = &objects[&("StatefulSet".into(), "carillon".into())]["spec"]["template"];
    assert_eq!(pod["metadata"]["labels"], nodes()["matchLabels"]);
    let ports = json!([
        {"name": "redis", "containerPort": 6379},
        {"name": "peer", "containerPort": 7379, "protocol": "UDP"},
        {"name": "admin", "containerPort": 9379},
    ]);
    assert_eq!(pod["spec"]["containers"][0]["ports"], ports);
}

#[test]
fn prometheus_is_admitted_only_to_the_admin_port() {
    if !has_tools() {
        return;
    }
    let monitoring =
        json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}});
    let args = ["--set", "monitoring.enabled=true"];
    assert_eq!(added("ingress", &args), json!([{"from": [monitoring], "ports": [{"port": "admin"}]}]));
    assert_eq!(added("egress", &args), json!([]));
}

#[test]
fn the_values_for_meshes_open_their_ports() {
    if !has_tools() {
        return;
    }
    let [values] = &yaml_in_the_readme("networkPolicy:")[..] else { panic!("the page has one example") };
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, values).expect("writes");
    let args = ["--values", file.path().to_str().expect("text")];
    assert_eq!(added("ingress", &args)[0]["ports"], json!([{"port": 15008}, {"port": 4143}]));
    assert_eq!(added("egress", &args)[0]["ports"], json!([{"port": 15012}]));
}
