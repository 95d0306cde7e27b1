//! Scenarios that need the hosts for themselves. They run one by one, in a cluster of their own.

mod audience;
mod chaos;
mod counter;
mod drains;
mod leaders;
mod local;
mod silence;
mod spare;
mod year;

use std::{net::ToSocketAddrs as _, path::PathBuf, process::Command};

use serde_json::json;

use crate::{
    namespace::{api, wait_until},
    pod::Pod,
    program::{ours, run},
    stage::{PORT, Stage},
};

/// The hosts for nodes. A DNS server runs on the last one.
const HOSTS: [&str; 3] = ["host1", "host2", "host3"];

/// Lets both Services for clients lead only to one pod, or to all three.
fn lead_to(stage: &Stage, pod: Option<&Pod>) {
    let patch = json!({"spec": {"selector": {"statefulset.kubernetes.io/pod-name": pod.map(Pod::name)}}});
    stage.kube.kubectl(&format!("patch service carillon carillon-ready --patch {patch}"));
    let name = format!("carillon-ready.{}.svc.cluster.local:{PORT}", stage.kube.name);
    let wanted = if pod.is_some() { 1 } else { 3 };
    // Often enough to ask both DNS servers.
    wait_until("DNS has the change", || {
        (0..20).all(|_| name.to_socket_addrs().is_ok_and(|all| all.len() == wanted))
    });
}

/// Runs a command on a host.
fn on_host(host: &str, command: &[&str]) {
    let script = ours("cluster-tests/kubernetes/host.sh");
    run(Command::new(script).args(["run", host]).args(command), "").expect("it succeeds");
}

/// Gives a host an image of `archives.sh`.
fn import(host: &str, archive: &str) {
    on_host(
        host,
        &[
            "ctr",
            "--namespace",
            "k8s.io",
            "images",
            "import",
            &images().join(format!("{archive}.tar")).to_string_lossy(),
        ],
    );
}

fn images() -> PathBuf {
    std::env::var_os("IMAGES").expect("run.sh sets it").into()
}

/// A host after a power failure; boots when dropped.
struct DeadHost<'a> {
    stage: &'a Stage,
    name: &'a str,
}

impl<'a> DeadHost<'a> {
    fn kill(stage: &'a Stage, name: &'a str) -> Self {
        let host = Self { stage, name };
        host.power("kill");
        host
    }

    fn power(&self, action: &str) {
        let script = ours("cluster-tests/kubernetes/host.sh");
        run(Command::new(script).args([action, self.name]), "").expect("host.sh succeeds");
    }
}

impl Drop for DeadHost<'_> {
    fn drop(&mut self) {
        self.power("boot");
        let answers = format!("/api/v1/nodes/{}/proxy/healthz", self.name);
        wait_until("its kubelet answers", || api(&answers).is_some());
        self.stage.kube.kubectl(&format!("wait node/{} --for condition=Ready --timeout 4m", self.name));
        // Also after a failed scenario: the next one needs the host.
        self.stage.kube.kubectl(&format!(r#"patch node {} --patch {{"spec":{{"taints":[]}}}}"#, self.name));
    }
}
