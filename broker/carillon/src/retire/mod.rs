//! `carillon retire-sidecars`: accompanies the rollouts of the hosts' sidecars. `client/sidecar/DESIGN.md` has the reasons.
//!
//! When a host's new sidecar is ready, it deletes the old one with a long grace period, and labels it as updated.

mod api;

use std::{collections::BTreeMap, process::ExitCode, thread, time::Duration};

use serde::Deserialize;
use serde_json::json;

use self::api::{Api, ApiError};

/// Far below `minReadySeconds`, after which Kubernetes deletes the old sidecar with its ordinary grace period.
const INTERVAL: Duration = Duration::from_secs(2);

/// An old sidecar ends with its last client, or after a year.
const GRACE_SECONDS: u64 = 365 * 24 * 3600;

/// The controller counts a host as updated if its oldest pod has the present value of this label.
const REVISION: &str = "controller-revision-hash";

/// The number of the template: an annotation of the `DaemonSet`, and a label of the pods that it has created since.
const TEMPLATE_OF_SET: &str = "deprecated.daemonset.template.generation";
const TEMPLATE_OF_POD: &str = "pod-template-generation";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    deletion_timestamp: Option<String>,
}

#[derive(Debug, Deserialize)]
struct DaemonSet {
    metadata: Metadata,
    spec: serde_json::Value,
    status: RolloutStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RolloutStatus {
    desired_number_scheduled: u64,
    updated_number_scheduled: u64,
}

#[derive(Debug, Deserialize)]
struct PodList {
    items: Vec<Pod>,
}

#[derive(Debug, Deserialize)]
struct Pod {
    metadata: Metadata,
    spec: PodSpec,
    status: PodStatus,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodSpec {
    node_name: Option<String>,
}

#[derive(Debug, Deserialize)]
struct PodStatus {
    #[serde(default)]
    conditions: Vec<PodCondition>,
}

#[derive(Debug, Deserialize)]
struct PodCondition {
    r#type: String,
    status: String,
}

impl Pod {
    fn label(&self, name: &str) -> Option<&String> {
        self.metadata.labels.get(name)
    }

    fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    fn is_ready(&self) -> bool {
        !self.is_terminating()
            && self.status.conditions.iter().any(|one| one.r#type == "Ready" && one.status == "True")
    }
}

/// Runs until it is killed. No error of the API server ends it.
pub fn run(name: &str) -> ExitCode {
    let api = match Api::of_this_pod() {
        Ok(api) => api,
        Err(error) => {
            eprintln!("carillon retire-sidecars: {error}");
            return ExitCode::FAILURE;
        }
    };
    loop {
        if let Err(error) = round(&api, name) {
            eprintln!("carillon retire-sidecars: {error}");
        }
        thread::sleep(INTERVAL);
    }
}

fn round(api: &Api, name: &str) -> Result<(), ApiError> {
    let DaemonSet { metadata, spec, status } = api.get("apis/apps", &format!("daemonsets/{name}"))?;
    if status.updated_number_scheduled >= status.desired_number_scheduled {
        return Ok(());
    }
    let labels = spec["selector"]["matchLabels"].as_object().into_iter().flatten();
    let selector: Vec<_> =
        labels.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    let PodList { items } = api.get("api", &format!("pods?labelSelector={}", selector.join(",")))?;
    let replaced = replaced(&items, metadata.annotations.get(TEMPLATE_OF_SET));
    // All of these come first, because only they have a deadline.
    for (old, _) in replaced.iter().filter(|(old, _)| !old.is_terminating()) {
        api.delete_pod(&old.metadata.name, GRACE_SECONDS)?;
    }
    for (old, new) in replaced {
        api.patch_pod(&old.metadata.name, &json!({"metadata": {"labels": {REVISION: new.label(REVISION)}}}))?;
        eprintln!("{} serves its last clients, and {} the new ones", old.metadata.name, new.metadata.name);
    }
    Ok(())
}

/// The pods of earlier revisions whose host has a ready one of this template, each with that successor.
fn replaced<'a>(pods: &'a [Pod], template: Option<&String>) -> Vec<(&'a Pod, &'a Pod)> {
    let current = pods.iter().filter(|pod| pod.is_ready() && pod.label(TEMPLATE_OF_POD) == template);
    let by_host: BTreeMap<_, _> = current.map(|pod| (&pod.spec.node_name, pod)).collect();
    let pairs = pods.iter().filter_map(|pod| Some((pod, *by_host.get(&pod.spec.node_name)?)));
    pairs.filter(|(old, new)| old.label(REVISION) != new.label(REVISION)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str, template: &str, ready: &str) -> Pod {
        let pod = json!({
            "metadata": {"name": name, "labels": {REVISION: format!("hash{template}"), TEMPLATE_OF_POD: template}},
            "spec": {"nodeName": &name[..1]},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        });
        serde_json::from_value(pod).unwrap()
    }

    #[test]
    fn a_sidecar_is_retired_only_beside_a_ready_successor() {
        let pods = [
            pod("a1", "1", "True"),
            pod("a2", "2", "True"),
            pod("a3", "3", "True"),
            pod("b2", "2", "True"),
            pod("b3", "3", "False"),
            pod("c1", "1", "True"),
            pod("c2", "2", "True"),
        ];
        let pairs = replaced(&pods, Some(&"3".to_owned()));
        let names: Vec<_> = pairs.iter().map(|(old, new)| [&old.metadata.name, &new.metadata.name]).collect();
        assert_eq!(names, [["a1", "a3"], ["a2", "a3"]]);
    }
}
