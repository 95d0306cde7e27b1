//! An application with stock clients, behind sidecars.

use std::{ops::Range, time::Duration};

use carillon_cluster_tests::render;
use serde_json::json;

use crate::{
    applications::{SIDECAR, deploy_application},
    pod::Pod,
    stage::Stage,
    users::Users,
};

/// Each measured pause includes this time between two events.
const INTERVAL: Duration = Duration::from_millis(25);

/// The pause while nodes stop gracefully. The bound allows for other scenarios on the same processors.
pub(crate) const PAUSE_OF_AN_UPDATE: Range<Duration> = Duration::ZERO..Duration::from_secs(5);

/// Two pods, and events in both directions for each client library.
pub(crate) struct Unchanged<'a> {
    stage: &'a Stage,
    pods: Vec<Pod>,
    /// What each pod had printed before the users came.
    logs: Vec<String>,
    users: Users,
}

impl<'a> Unchanged<'a> {
    pub(crate) fn start(stage: &'a Stage) -> Self {
        Self::start_in_turn(stage, || ())
    }

    /// Calls `between` when the first pod has connected, before the second one starts.
    pub(crate) fn start_in_turn(stage: &'a Stage, between: impl FnOnce()) -> Self {
        Self::behind(stage, SIDECAR, env!("CARGO_PKG_VERSION"), between)
    }

    /// The same behind the sidecars of this component, whose image has this tag.
    pub(crate) fn behind(stage: &'a Stage, component: &str, tag: &str, between: impl FnOnce()) -> Self {
        let deployment = render::parse(include_str!("unchanged.yaml")).remove(0);
        let image = json!({"name": "carillon-chat", "newTag": env!("CARGO_PKG_VERSION")});
        let overlay =
            json!({"components": [component], "images": [image, {"name": "carillon", "newTag": tag}]});
        deploy_application(stage, stage.kustomize.application(&deployment, overlay));
        between();
        stage.kube.kubectl("scale deployment/unchanged --replicas 2");
        let pods = stage.kube.wait_for_rollout("deployments/unchanged");
        Self { logs: vec![String::new(); 2], ..Self::in_pods(stage, pods, &[]) }
    }

    /// For two pods that run already, and can have further libraries at these ports.
    pub(crate) fn in_pods(stage: &'a Stage, pods: Vec<Pod>, further: &[(&str, u16)]) -> Self {
        let applications =
            [("ioredis", 3000), ("node-redis", 3001)].iter().chain(further).map(|&(name, port)| {
                let (one, other) = (pods[0].addr(port), pods[1].addr(port));
                json!({name: [one, other], format!("{name}, back"): [other, one]})
            });
        let mut users = Users::start(&applications.collect(), INTERVAL);
        users.count();
        Self { stage, logs: pods.iter().map(|pod| log_of(stage, pod)).collect(), pods, users }
    }

    /// Checks that the application has noticed nothing but a pause in this range since the last call.
    pub(crate) fn judge(&mut self, fault: &str, pause: Range<Duration>) {
        let counts = self.users.count();
        let pauses: Vec<_> = counts.iter().map(|(name, count)| (name, count.pause_ms)).collect();
        let sent: u64 = counts.values().map(|count| count.sent).sum();
        eprintln!("behind sidecars, {fault}: {sent} events so far, longest pauses in ms: {pauses:?}");
        for (name, count) in &counts {
            assert_eq!((count.lost, count.twice, count.reordered), (0, 0, 0), "{name}: {count:?}");
            assert!(pause.contains(&Duration::from_millis(count.pause_ms)), "{name}: not within {pause:?}");
        }
        for (pod, log) in self.pods.iter().zip(&self.logs) {
            let pod = self.stage.kube.pod(pod.name()).expect("the pod still exists");
            assert!(pod.is_ready() && pod.restarts() == 0, "a process has ended: {pod:?}");
            assert_eq!(log_of(self.stage, &pod), *log, "a client has reported an error or a reconnect");
        }
    }

    /// Stops the application, and checks that its sidecars end by themselves.
    pub(crate) fn stop(self) {
        drop(self.users);
        self.stage.kube.kubectl("delete deployment unchanged");
        for pod in &self.pods {
            let end = self.stage.kube.end_of(pod);
            assert_eq!(end.sidecar()["state"]["terminated"]["exitCode"], 0, "{}", end.sidecar());
        }
    }
}

fn log_of(stage: &Stage, pod: &Pod) -> String {
    stage.kube.kubectl(&format!("logs {} --container unchanged", pod.name()))
}
