//! An update while a host is dead, so that no node can be spared.

use std::time::Duration;

use super::{DeadHost, HOSTS};
use crate::{
    helm::{deploy, try_deploy},
    namespace::wait_until,
    stage::Stage,
    unchanged::Unchanged,
};

#[test]
#[ignore = "./test.sh release runs it"]
fn an_update_beside_a_dead_host_is_refused_or_only_a_pause() {
    let stage = Stage::with_volumes(3);
    let before = deploy(&stage, "install --set spread.hosts=DoNotSchedule,spread.hostsMin=3");
    let victim = HOSTS.into_iter().find(|host| *host == before[0].host()).expect("a host for nodes");
    // The application must outlive the host.
    stage.kube.kubectl(&format!("cordon {victim}"));
    let mut unchanged = Unchanged::start(&stage);
    stage.kube.kubectl(&format!("uncordon {victim}"));

    let _host = DeadHost::kill(&stage, victim);
    wait_until("Kubernetes has noticed", || {
        stage.kube.get("statefulsets/carillon")["status"]["readyReplicas"] == 2
    });
    let refusal =
        try_deploy(&stage, "upgrade --reuse-values --set podLabels.version=next").expect_err("a refusal");
    assert!(refusal.contains("2 of 3 are ready, but not carillon-0"), "{refusal}");
    assert!(stage.kube.gone().is_empty());

    // Nothing asks before this command.
    stage.kube.kubectl("rollout restart statefulset/carillon");
    for pod in before[1..].iter().rev() {
        assert_eq!(stage.kube.end_of(pod).exit_code(), Some(0), "{}", pod.name());
        wait_until("its successor is ready", || stage.kube.pod(pod.name()).is_some_and(|pod| pod.is_ready()));
    }
    unchanged
        .judge("a dead host, and a restart of both other nodes", Duration::ZERO..Duration::from_secs(60));
    unchanged.stop();
}
