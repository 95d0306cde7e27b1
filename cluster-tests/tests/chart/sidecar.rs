//! The sidecar in an application's pods, from the kustomize component and from the library chart.

use carillon_cluster_tests::render::{Kustomize, helm_application, parse};
use serde_json::{Value, json};

use crate::{has_tools, yaml_in_the_readme};

const SIDECAR: &str = "../carillon/deploy/kustomize/components/sidecar";

const TEMPLATE: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  template:
    spec:
      containers: [{name: shop, image: shop}]
      initContainers:
        {{- include "carillon-sidecar.container" . | nindent 8 }}
        - {name: migrate, image: shop}
      volumes:
        {{- include "carillon-sidecar.volumes" . | nindent 8 }}
        - {name: cache, emptyDir: {}}
"#;

/// The Deployment of the template, with the label instead of the includes.
fn application() -> Value {
    let lines: Vec<&str> = TEMPLATE.lines().filter(|line| !line.contains("include")).collect();
    let mut deployment = parse(&lines.join("\n")).remove(0);
    deployment["metadata"]["labels"] = json!({"carillon-sidecar": "enabled"});
    deployment
}

/// The pod of the only object, after Kubernetes has put the sidecar's variable `BROKERS` into the later ones.
fn pod(objects: &[Value]) -> Value {
    let [workload] = objects else { panic!("the sidecar adds no object: {objects:?}") };
    let mut pod = workload["spec"]["template"]["spec"].clone();
    let variables = pod["initContainers"][0]["env"].as_array_mut().expect("a list");
    if let Some(at) = variables.iter().position(|variable| variable["name"] == "BROKERS") {
        let brokers = variables.remove(at);
        for value in variables[at..].iter_mut().filter_map(|variable| variable.get_mut("value")) {
            *value = value
                .as_str()
                .expect("a text")
                .replace("$(BROKERS)", brokers["value"].as_str().expect("a text"))
                .into();
        }
    }
    pod
}

fn example(start: &str) -> Value {
    parse(yaml_in_the_readme(start).first().expect("the page has this example")).remove(0)
}

#[test]
fn the_sidecar_starts_first_and_has_no_readiness_probe() {
    if !has_tools() {
        return;
    }
    let kustomize = Kustomize::default();
    for (version, kind) in [
        ("apps/v1", "Deployment"),
        ("apps/v1", "StatefulSet"),
        ("apps/v1", "DaemonSet"),
        ("batch/v1", "Job"),
        ("batch/v1", "CronJob"),
        ("argoproj.io/v1alpha1", "Rollout"),
    ] {
        let (mut workload, mut path) = (application(), "/spec/template/spec");
        (workload["apiVersion"], workload["kind"]) = (version.into(), kind.into());
        if kind == "CronJob" {
            workload["spec"] = json!({"jobTemplate": {"spec": workload["spec"]}});
            path = "/spec/jobTemplate/spec/template/spec";
        }
        let mut objects =
            kustomize.application(&workload, json!({"components": [SIDECAR, format!("{SIDECAR}-tls")]}));
        let pod = objects[0].pointer_mut(path).expect("a pod");
        let [sidecar, volume] =
            ["initContainers", "volumes"].map(|list| pod[list].as_array_mut().expect("a list").remove(0));
        assert_eq!(objects, [workload], "all else is unchanged");
        assert_eq!(volume["name"], sidecar["volumeMounts"][0]["name"]);
        assert_eq!(sidecar["restartPolicy"], "Always");
        assert_eq!(sidecar["readinessProbe"], Value::Null);
        for probe in ["startupProbe", "livenessProbe"] {
            assert!(sidecar[probe]["exec"].is_object(), "Istio's proxy may start later");
        }
        assert_eq!(sidecar["securityContext"]["runAsUser"], Value::Null, "OpenShift rejects it");
    }
}

#[test]
fn the_container_to_paste_is_that_of_the_library_chart() {
    if !has_tools() {
        return;
    }
    let mut pasted = example("extraInitContainers:")["extraInitContainers"][0].take();
    pasted["imagePullPolicy"] = "IfNotPresent".into();
    pasted["env"]
        .as_array_mut()
        .expect("a list")
        .push(json!({"name": "CARILLON_LOG_FORMAT", "value": "json"}));
    let charts = helm_application(TEMPLATE, &example("# values.yaml")).expect("valid values");
    assert_eq!(pasted, pod(&charts)["initContainers"][0]);
}

#[test]
fn the_patch_for_another_namespace_keeps_tls() {
    if !has_tools() {
        return;
    }
    let mut overlay = example("patches:");
    overlay["components"] = json!([SIDECAR, format!("{SIDECAR}-tls")]);
    let pod = pod(&Kustomize::default().application(&application(), overlay));
    let to = json!({"name": "CARILLON_TO", "value": "rediss://carillon.app.svc:6379"});
    assert!(pod["initContainers"][0]["env"].as_array().expect("a list").contains(&to), "{pod}");
}

/// In the pod of a Redis, it would take that server's port.
#[test]
fn a_workload_without_the_label_gets_no_sidecar() {
    if !has_tools() {
        return;
    }
    let mut redis = application();
    redis["metadata"] = json!({"name": "redis"});
    let overlay = json!({"components": [SIDECAR, format!("{SIDECAR}-tls")]});
    assert_eq!(Kustomize::default().application(&redis, overlay), [redis]);
}

#[test]
fn the_library_chart_renders_what_the_components_render() {
    if !has_tools() {
        return;
    }
    let tls =
        json!({"carillon-sidecar": {"to": "rediss://carillon:6379", "tls": {"secret": "carillon-tls"}}});
    for (overlay, values) in [
        (json!({"components": [SIDECAR]}), json!({})),
        (json!({"components": [SIDECAR, format!("{SIDECAR}-tls")]}), tls),
        (example("# kustomization.yaml"), example("# values.yaml")),
    ] {
        let ours = Kustomize::default().application(&application(), overlay);
        assert_eq!(pod(&ours), pod(&helm_application(TEMPLATE, &values).expect("valid values")));
    }
}

#[test]
fn a_patch_and_values_give_the_sidecar_the_same_settings() {
    if !has_tools() {
        return;
    }
    let mut overlay = example("patches:");
    overlay["components"] = json!([SIDECAR]);
    let keys =
        json!({"name": "CARILLON_KEYS_AT", "valueFrom": {"secretKeyRef": {"name": "redis", "key": "url"}}});
    let values = json!({"carillon-sidecar": {"to": "carillon.app.svc:6379", "extraEnv": [keys]}});
    let charts = helm_application(TEMPLATE, &values).expect("valid values");
    let [ours, charts] = [Kustomize::default().application(&application(), overlay), charts].map(|objects| {
        let mut variables = pod(&objects)["initContainers"][0]["env"].as_array().expect("a list").clone();
        variables.sort_by_key(|variable| variable["name"].to_string());
        variables
    });
    assert!(ours.contains(&keys), "{ours:?}");
    assert_eq!(ours, charts);
}

#[test]
fn the_library_chart_rejects_invalid_values() {
    if !has_tools() {
        return;
    }
    for (values, says) in [
        (json!({"too": "carillon:6379"}), "additional properties 'too' not allowed"),
        (json!({"to": "redis://:secret@carillon"}), "has credentials"),
        (json!({"image": {"repository": "carillon:1"}}), "has a tag"),
        (json!({"admin": {"port": 80}}), "minimum"),
    ] {
        let refused = helm_application(TEMPLATE, &json!({"carillon-sidecar": values})).expect_err(says);
        assert!(refused.contains(says), "{refused}");
    }
}
