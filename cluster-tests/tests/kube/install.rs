//! The first installation.

use std::{collections::BTreeSet, fs};

use carillon_cluster_tests::Status;

use crate::{load::Load, pod::Pod, stage::Stage};

#[test]
fn a_first_installation_forms_one_cluster_in_all_zones() {
    let stage = Stage::install("three-zones");
    let pods = stage.pods();
    let cluster_id = |pod: &Pod| {
        let status = stage.kube.kubectl(&format!("exec {} -- carillon status --json", pod.name()));
        serde_json::from_str::<Status>(&status).expect("a status").cluster_id.expect("it has a cluster")
    };
    assert_eq!(pods.iter().map(cluster_id).collect::<BTreeSet<_>>().len(), 1);
    assert_eq!(pods.iter().map(Pod::host).collect::<BTreeSet<_>>().len(), 3);
    assert_eq!(Load::start(&stage).judge_graceful("nothing is wrong").closed_by_nodes(), 0);
    stage.finish(0);
}

#[test]
fn a_single_node_serves_under_seccomp_without_privileges() {
    let stage = Stage::install("single");
    assert_eq!(Load::start(&stage).judge_graceful("nothing is wrong").closed_by_nodes(), 0);
    let process = fs::read_to_string(format!("/proc/{}/status", stage.pod(0).pid())).expect("it runs");
    for line in ["Seccomp:\t2", "NoNewPrivs:\t1", "CapBnd:\t0000000000000000", "Uid:\t65532"] {
        assert!(process.contains(line), "no {line} in {process}");
    }
    let refused = stage.kube.try_kubectl("run careless --image carillon", "").expect_err("it could be root");
    assert!(refused.contains("violates PodSecurity \"restricted"), "{refused}");
    stage.finish(0);
}
