//! A wrong setting of the sidecar stops a rollout, and an outage of the brokers does not.

use std::fs;

use carillon_cluster_tests::{http, render};
use serde_json::json;

use crate::{
    namespace::{Namespace, wait, wait_until},
    program::ours,
};

/// The pod uses the container that the manual offers for other people's charts.
#[test]
fn an_unknown_name_keeps_a_pod_back_and_silent_brokers_do_not() {
    let kube = Namespace::create();
    let page = fs::read_to_string(ours("deploy/README.md")).expect("reads");
    let values = page
        .split("```")
        .find_map(|block| block.strip_prefix("yaml\nextraInitContainers:"))
        .expect("the example");
    let sidecar =
        render::parse(&format!("list:{}", values.replace("registry.example/", ""))).remove(0)["list"][0]
            .take();
    let application = json!({
        "name": "shop", "image": sidecar["image"], "args": ["sub", "news"], "securityContext": sidecar["securityContext"],
    });
    let spec = json!({"initContainers": [sidecar], "containers": [application]});
    kube.apply(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shop"}, "spec": spec})]);

    let pod =
        wait("it has an address", || kube.pod("shop").filter(|pod| pod.0["status"]["podIP"].is_string()));
    let says = |code, words| {
        http::get(pod.addr(9379), "/startupz")
            .is_some_and(|answer| answer.0 == code && answer.1.contains(words))
    };
    wait_until("the probe names the mistake", || says(503, "the name does not exist"));
    let has_started = || kube.pod("shop").is_some_and(|pod| pod.sidecar()["started"] == true);
    assert!(!has_started());

    kube.kubectl("create service clusterip carillon --tcp 6379");
    wait_until("the application starts without a broker", has_started);
}
