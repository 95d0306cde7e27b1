//! Scenarios that need the hosts for themselves. They run one by one, in a cluster of their own.

mod audience;
mod chaos;
mod counter;
mod drains;
mod leaders;
mod silence;

use std::process::Command;

use crate::{
    namespace::{api, wait_until},
    program::{ours, run},
    stage::Stage,
};

/// The hosts for nodes. A DNS server runs on the last one.
const HOSTS: [&str; 3] = ["host1", "host2", "host3"];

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
