//! Scaling up and down.

use crate::{load::Load, stage::Stage};

/// Scales, and returns the members afterwards.
fn scale(stage: &Stage, replicas: usize) -> Vec<(u64, String)> {
    stage.scale(replicas);
    stage.wait_for_rollout();
    stage.status(0).members.into_iter().map(|member| (member.id, member.name)).collect()
}

#[test]
#[ignore = "./test.sh release runs it"]
fn a_cluster_scales_from_three_to_five_and_back() {
    let stage = Stage::install("three");
    stage.provide(3..5);
    let load = Load::start(&stage);
    let grown = scale(&stage, 5);
    load.settle();
    assert_eq!(scale(&stage, 3), grown, "a removed pod is no longer a voter, but still a member");
    load.settle();
    load.judge_graceful("a removed node drains first");

    // One of the three may fail now: with five voters the other two would not be a majority.
    let load = Load::start(&stage);
    stage.kube.without_new_pods(|| {
        stage.kube.kill(&[stage.pod(stage.leader())]);
        load.settle();
        assert_eq!(stage.pods().len(), 2);
    });
    stage.wait_for_rollout();
    load.settle();
    load.judge();

    assert_eq!(scale(&stage, 5), grown, "their volumes were kept, so they return with their ids");
    stage.finish(1);
}
