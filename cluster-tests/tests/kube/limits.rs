//! Containers at their limits of memory and processor time.

use std::{fs, time::Duration};

use carillon_proto::resp::Value;

use crate::{
    load::Load,
    namespace::wait_until,
    pod::Pod,
    stage::{CPU_REQUEST, PORT, Stage, container},
};

fn limited(resource: &str, limit: &str) -> Stage {
    let stage = Stage::with_volumes(3);
    stage.apply("three", |objects| container(objects)["resources"]["limits"][resource] = limit.into());
    stage.wait_for_rollout();
    stage
}

/// Each subscriber stays below its own limit. Together they would need more than the container has.
#[test]
fn stuck_subscribers_are_closed_before_the_memory_limit() {
    let stage = limited("memory", "256Mi");
    let node = stage.pod(0).addr(PORT);
    let (mut publisher, payload) = (stage.connect(node), "x".repeat(1 << 20));
    let mut stuck = Vec::new();
    for channel in (0..14).map(|number| format!("room-{number}")) {
        let mut subscriber = stage.connect(node);
        subscriber.ask(&["subscribe", &channel]);
        stuck.push(subscriber);
        for _ in 0..24 {
            assert!(matches!(publisher.ask(&["publish", &channel, &payload]), Value::Integer(_)));
        }
    }
    stage.wait_for_log(0, &["memory_budget"]);
    stage.finish(0);
}

/// The periods of 100 ms in which a container has used up its processor time.
fn throttled_periods(pod: &Pod) -> u64 {
    let container = format!("/proc/{}/root", pod.pid());
    let read = |file| fs::read_to_string(format!("{container}/sys/fs/cgroup/{file}")).ok();
    let counts = ["cpu.stat", "cpu/cpu.stat"].into_iter().find_map(read).expect("cgroup v2 or v1");
    counts.lines().find_map(|line| line.strip_prefix("nr_throttled ")?.parse().ok()).expect("a number")
}

#[test]
#[ignore = "./test.sh release runs it"]
fn nodes_at_their_processor_limit_disconnect_nobody() {
    let stage = limited("cpu", CPU_REQUEST);
    let pods = stage.pods();
    let throttled = || pods.iter().map(throttled_periods).sum::<u64>();
    let (load, before) = (Load::with_pause(&stage, Duration::ZERO), throttled());
    wait_until("the limit slows the nodes down", || throttled() > before + 50);
    assert_eq!(load.judge_graceful("publishers wait").closed_by_nodes(), 0);
    stage.finish(0);
}
