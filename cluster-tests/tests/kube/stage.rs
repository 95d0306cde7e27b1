//! Shared by all scenarios: Carillon in a namespace, and the check at the end.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use carillon_cluster_tests::{Status, Wire, http, render::Kustomize};
use carillon_proto::resp;
use serde_json::Value;

use crate::{
    namespace::{Namespace, text, wait, wait_until},
    pod::Pod,
};

/// The name of the `StatefulSet`, and of the Service for applications.
pub(crate) const NAME: &str = "carillon";

/// Redis's port.
pub(crate) const PORT: u16 = 6379;
pub(crate) const ADMIN_PORT: u16 = 9379;

/// Less than in the manifests, so that the pods of all scenarios fit on hosts with two cores.
pub(crate) const CPU_REQUEST: &str = "100m";

pub(crate) fn ok() -> resp::Value {
    resp::Value::Simple("OK".to_owned())
}

/// The claim of the pod with this ordinal.
pub(crate) fn claim(ordinal: usize) -> String {
    format!("data-{NAME}-{ordinal}")
}

/// The first object of a kind.
pub(crate) fn find<'a>(objects: &'a mut [Value], kind: &str) -> &'a mut Value {
    objects.iter_mut().find(|object| object["kind"] == kind).unwrap_or_else(|| panic!("there is no {kind}"))
}

/// The container of the nodes.
pub(crate) fn container(objects: &mut [Value]) -> &mut Value {
    &mut find(objects, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]
}

pub(crate) struct Stage {
    pub(crate) kube: Namespace,
    pub(crate) kustomize: Kustomize,
}

impl Stage {
    /// A namespace with volumes for this many nodes.
    pub(crate) fn with_volumes(count: usize) -> Self {
        let stage = Self { kube: Namespace::create(), kustomize: Kustomize::default() };
        stage.provide(0..count);
        stage
    }

    /// Creates empty volumes for these nodes.
    pub(crate) fn provide(&self, ordinals: impl Iterator<Item = usize>) {
        self.kube.provide(ordinals.map(|ordinal| (claim(ordinal), None)));
    }

    /// Installs an overlay and waits until it is rolled out.
    pub(crate) fn install(overlay: &str) -> Self {
        let stage = Self::with_volumes(3);
        stage.apply(overlay, |_| ());
        stage.wait_for_rollout();
        stage
    }

    /// Applies the nodes of an overlay after changing some of its objects. Most scenarios need no sidecars on four hosts.
    pub(crate) fn apply<T>(&self, overlay: &str, change: impl FnOnce(&mut Vec<Value>) -> T) -> T {
        let mut objects = self.kustomize.overlay(overlay);
        objects.retain(|object| object["metadata"]["labels"]["app.kubernetes.io/name"] == NAME);
        container(&mut objects)["resources"]["requests"]["cpu"] = CPU_REQUEST.into();
        let changed = change(&mut objects);
        self.kube.apply(&objects);
        changed
    }

    /// Waits until all pods are current and ready, and their nodes vote.
    #[track_caller]
    pub(crate) fn wait_for_rollout(&self) -> Vec<Pod> {
        let pods = self.kube.wait_for_rollout("statefulsets/carillon");
        if pods.len() > 1 {
            self.wait_for_voters(pods.len());
        }
        pods
    }

    pub(crate) fn scale(&self, replicas: usize) {
        self.kube.kubectl(&format!("scale statefulset/carillon --replicas {replicas}"));
    }

    /// A value of the Secret.
    pub(crate) fn secret(&self, key: &str) -> String {
        let value = STANDARD.decode(text(&self.kube.get("secrets/carillon")["data"][key])).expect("base64");
        assert!(!value.is_empty(), "the Secret has no {key}");
        String::from_utf8(value).expect("text")
    }

    /// The commands of "Lost disk". The new volume has this folder, or is empty.
    pub(crate) fn replace_volume(&self, ordinal: usize, folder: Option<PathBuf>) {
        let pod = self.pod(ordinal);
        self.kube.provide([(claim(ordinal), folder)]);
        self.kube.kubectl(&format!("delete pvc {} --wait=false", claim(ordinal)));
        self.kube.kubectl(&format!("delete pod {} --wait=false", pod.name()));
        self.kube.end_of(&pod);
    }

    /// The address for applications.
    pub(crate) fn service(&self) -> SocketAddr {
        self.kube.service(NAME, PORT)
    }

    /// Connects with the password.
    pub(crate) fn connect(&self, addr: SocketAddr) -> Wire {
        let password = self.secret("password");
        let mut wire = Wire::connect(addr);
        assert_eq!(wire.ask(&["auth", &password]), ok());
        wire
    }

    /// Sends a request to the Service.
    pub(crate) fn ask(&self, request: &[&str]) -> resp::Value {
        self.connect(self.service()).ask(request)
    }

    pub(crate) fn pods(&self) -> Vec<Pod> {
        self.kube.pods(NAME)
    }

    /// The pod with this ordinal, as soon as it exists.
    #[track_caller]
    pub(crate) fn pod(&self, ordinal: usize) -> Pod {
        wait("the pod exists", || self.kube.pod(&format!("{NAME}-{ordinal}")))
    }

    /// Waits until one line of a pod's log has all of these words.
    #[track_caller]
    pub(crate) fn wait_for_log(&self, ordinal: usize, words: &[&str]) {
        let pod = self.pod(ordinal);
        wait_until(&format!("{} logs {words:?}", pod.name()), || {
            pod.log().lines().any(|line| words.iter().all(|word| line.contains(word)))
        });
    }

    /// A page of a node's admin port.
    pub(crate) fn admin(&self, ordinal: usize, path: &str) -> Option<String> {
        let pod = self.kube.pod(&format!("{NAME}-{ordinal}")).filter(Pod::is_running)?;
        let token = self.secret("admin-token");
        let (code, body) = http::get_with(pod.addr(ADMIN_PORT), path, Some(&token), Duration::from_secs(5))?;
        (code == 200).then_some(body)
    }

    #[track_caller]
    pub(crate) fn status(&self, ordinal: usize) -> Status {
        serde_json::from_str(&wait("the node answers", || self.admin(ordinal, "/status"))).expect("a status")
    }

    /// The ordinal of the leader of three nodes.
    pub(crate) fn leader(&self) -> usize {
        wait("a node leads", || (0..3).find(|ordinal| self.status(*ordinal).role == "leader"))
    }

    /// Waits until exactly the first `count` pods are in the view and are voters, and all of them report that.
    #[track_caller]
    fn wait_for_voters(&self, count: usize) {
        let names: Vec<String> = (0..count).map(|ordinal| format!("{NAME}-{ordinal}")).collect();
        wait_until(&format!("{names:?} are in the view and vote"), || {
            (0..count).map(|ordinal| self.status(ordinal)).all(|status| {
                let votes = status.members.iter().filter(|member| member.voter && member.in_view).count();
                status.view() == names && status.voters.len() == count && votes == count
            })
        });
    }

    #[track_caller]
    pub(crate) fn assert_probes_killed_nothing(&self) {
        let kills = self.kube.get("events?fieldSelector=reason=Killing")["items"].take();
        assert!(kills.is_array() && !kills.to_string().contains("probe"), "{kills}");
    }

    /// Checks at the end: no probe failed a pod, and no container was restarted. Pods stopped in an orderly way
    /// within their grace period, except as many as the scenario has killed.
    #[track_caller]
    pub(crate) fn finish(self, killed: usize) {
        self.assert_probes_killed_nothing();
        let pods = [self.kube.gone(), self.pods()].concat();
        for pod in &pods {
            assert_eq!(pod.restarts(), 0, "{} ended with {:?}", pod.name(), pod.exit_code());
        }
        let ends = pods.iter().filter_map(|pod| Some((pod.name(), pod.exit_code()?)));
        let failures: Vec<_> = ends.filter(|(_, code)| *code != 0).collect();
        assert_eq!(failures.len(), killed, "{failures:?}");
    }
}
