//! A pod, as the API server reported it at one moment.

use std::{fs, net::SocketAddr, path::PathBuf, process::Command};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::{
    namespace::{api, state, text},
    program::run,
};

#[derive(Clone, Debug)]
pub(crate) struct Pod(pub(crate) Value);

impl Pod {
    pub(crate) fn name(&self) -> &str {
        text(&self.0["metadata"]["name"])
    }

    /// Distinguishes it from earlier and later pods of the same name.
    pub(crate) fn uid(&self) -> &str {
        text(&self.0["metadata"]["uid"])
    }

    pub(crate) fn host(&self) -> &str {
        text(&self.0["spec"]["nodeName"])
    }

    pub(crate) fn addr(&self, port: u16) -> SocketAddr {
        SocketAddr::new(text(&self.0["status"]["podIP"]).parse().expect("the pod has an address"), port)
    }

    /// Whether one of its conditions has this value.
    pub(crate) fn has_condition(&self, name: &str, field: &str, value: &str) -> bool {
        let mut conditions = self.0["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|condition| condition["type"] == name && condition[field] == value)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.has_condition("Ready", "status", "True") && !self.is_terminating()
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.0["metadata"]["deletionTimestamp"].is_string()
    }

    fn container(&self) -> &Value {
        &self.0["status"]["containerStatuses"][0]
    }

    /// The status of its sidecar; `null` without one.
    pub(crate) fn sidecar(&self) -> &Value {
        &self.0["status"]["initContainerStatuses"][0]
    }

    pub(crate) fn is_running(&self) -> bool {
        self.container()["state"]["running"].is_object() && self.0["status"]["podIP"].is_string()
    }

    pub(crate) fn restarts(&self) -> u64 {
        [self.container(), self.sidecar()].iter().filter_map(|status| status["restartCount"].as_u64()).sum()
    }

    /// The code with which its container ended last.
    pub(crate) fn exit_code(&self) -> Option<u64> {
        ["state", "lastState"]
            .iter()
            .find_map(|state| self.container()[state]["terminated"]["exitCode"].as_u64())
    }

    /// The present log of its latest container; empty before the first one has started.
    pub(crate) fn log(&self) -> String {
        let namespace = text(&self.0["metadata"]["namespace"]);
        api(&format!("/api/v1/namespaces/{namespace}/pods/{}/log", self.name())).unwrap_or_default()
    }

    /// The same pod, as its kubelet knows it now.
    pub(crate) fn at_kubelet(&self) -> Option<Self> {
        let list = api(&format!("/api/v1/nodes/{}/proxy/pods", self.host()))?;
        let list: Value = serde_json::from_str(&list).expect("JSON");
        list["items"].as_array()?.iter().find(|pod| pod["metadata"]["uid"] == self.uid()).cloned().map(Self)
    }

    /// The file that it sees as `/etc/hosts`.
    pub(crate) fn hosts_file(&self) -> PathBuf {
        state().join(format!("{}/lib/kubelet/pods/{}/etc-hosts", self.host(), self.uid()))
    }

    /// The first process of its container. Only the cluster's processes are visible here.
    pub(crate) fn pid(&self) -> Pid {
        let (_, id) = text(&self.container()["containerID"]).split_once("://").expect("it has a container");
        let entries = fs::read_dir("/proc").expect("processes").flatten();
        let mut pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let is_inside = |pid: &i32| {
            fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|groups| groups.contains(id))
        };
        pids.find(is_inside)
            .and_then(Pid::from_raw)
            .unwrap_or_else(|| panic!("{} has no process", self.name()))
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("it runs");
    }

    /// Adds a rule of nftables for the packets that it receives.
    pub(crate) fn filter(&self, rule: &str) {
        let rules = format!("table ip wall {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}");
        let pid = self.pid().to_string();
        run(Command::new("nsenter").args(["--target", &pid, "--net", "nft", &rules]), "")
            .expect("a valid rule");
    }
}
