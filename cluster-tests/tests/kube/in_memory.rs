//! Nodes without volumes: the overlay `in-memory`.

use carillon_proto::resp::Value;

use crate::{
    load::Load,
    stage::{Stage, ok},
};

/// Each new pod begins with an empty disk, and must get all data before the next one stops.
#[test]
#[ignore = "./test.sh release runs it"]
fn a_rolling_update_without_volumes_loses_nothing() {
    let stage = Stage::install("in-memory");
    assert_eq!(stage.ask(&["set", "session", "x"]), ok());
    let load = Load::start(&stage);
    stage.kube.kubectl("rollout restart statefulset/carillon");
    stage.wait_for_rollout();
    assert_eq!(stage.ask(&["get", "session"]), Value::Bulk(b"x".to_vec()));
    load.settle();
    load.judge_graceful("a stopping node answers all received commands");
    stage.finish(0);
}

#[test]
#[ignore = "./test.sh release runs it"]
fn nodes_without_volumes_form_a_new_cluster_after_the_loss_of_all() {
    let stage = Stage::install("in-memory");
    let before = stage.status(0).cluster_id;
    stage.kube.kill(&stage.pods());
    stage.wait_for_rollout();
    assert_ne!(stage.status(0).cluster_id, before);
    assert_eq!(stage.ask(&["set", "session", "x"]), ok());
    stage.finish(3);
}
