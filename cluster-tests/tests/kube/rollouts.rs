//! Updates.

use crate::{
    load::Load,
    pod::Pod,
    stage::Stage,
    unchanged::{PAUSE_OF_AN_UPDATE, Unchanged},
};

#[test]
fn a_rolling_update_under_load_loses_nothing() {
    let stage = Stage::install("three");
    let mut unchanged = Unchanged::start(&stage);
    let (load, before) = (Load::start(&stage), stage.pods());
    stage.kube.kubectl("rollout restart statefulset/carillon");
    stage.wait_for_rollout();
    for pod in &before {
        assert_eq!(stage.kube.end_of(pod).exit_code(), Some(0), "{}", pod.name());
    }
    let gone = stage.kube.gone();
    assert_eq!(gone.iter().map(Pod::name).collect::<Vec<_>>(), ["carillon-2", "carillon-1", "carillon-0"]);
    unchanged.judge("a rolling update", PAUSE_OF_AN_UPDATE);
    unchanged.stop();
    load.settle();
    load.judge_graceful("a stopping node answers all received commands");
    stage.finish(0);
}
