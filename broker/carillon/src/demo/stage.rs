//! The demo's cluster: causes one fault at a time, repairs it, and records what the nodes do.

use std::{
    cmp::Reverse,
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinSet,
};

use super::{
    DemoError, DemoTasks, NODES,
    links::Links,
    mistake,
    node::{NodeProcess, NodeState, NodeStatus, free_addrs},
};

/// Longer than the eviction time, so that the visitor sees the cluster continue without a node.
const FAULT_TIME: Duration = Duration::from_secs(6);

/// A cluster usually forms within a second.
const START_TIME_MAX: Duration = Duration::from_secs(60);

/// Between two questions to the nodes.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// As many as fit beside the picture.
const STORY_LINES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Fault {
    Kill,
    Cut,
    Mistake,
}

/// A fault, and the answer whether it was caused.
pub(super) type FaultRequest = (Fault, oneshot::Sender<bool>);

/// What the page shows of the cluster.
#[derive(Debug, Serialize)]
pub(super) struct Scene {
    nodes: Vec<NodeStatus>,
    cut: Option<[usize; 2]>,
    is_whole: bool,
    diagnosis: Option<String>,
    story: VecDeque<(f64, String)>,
}

pub(super) struct Stage {
    nodes: Vec<NodeProcess>,
    links: Arc<Links>,
    started: Instant,
    repair_at: Option<Instant>,
    /// The doctor while it runs, and what the page shows of it.
    doctor: JoinSet<String>,
    diagnosis: Option<String>,
    /// Seconds since the start, and what happened. The latest line is the first.
    story: VecDeque<(f64, String)>,
    /// Declared after the nodes, so that it is removed when they have ended.
    _folder: TempDir,
}

impl Stage {
    /// Returns when all nodes serve.
    pub(super) async fn start(tasks: &mut DemoTasks) -> Result<Self, DemoError> {
        let folder = TempDir::with_prefix("carillon-demo-")?;
        let addrs = free_addrs(2 * NODES)?;
        let links = Links::start(addrs[..NODES].to_vec(), tasks).await?;
        let gates = links.gates()?;
        let node = |index| NodeProcess::new(index, addrs[index], addrs[NODES + index], &gates, folder.path());
        let nodes = (0..NODES).map(node).collect::<Result<_, _>>()?;
        let started = Instant::now();
        let mut stage = Self {
            nodes,
            links,
            started,
            repair_at: None,
            doctor: JoinSet::new(),
            diagnosis: None,
            story: VecDeque::new(),
            _folder: folder,
        };
        stage.nodes.iter_mut().try_for_each(NodeProcess::start)?;
        while !stage.is_whole() {
            if started.elapsed() > START_TIME_MAX {
                return Err(DemoError::NoCluster(START_TIME_MAX));
            }
            tokio::time::sleep(REFRESH_INTERVAL).await;
            stage.refresh().await?;
        }
        Ok(stage)
    }

    pub(super) fn client_addrs(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.addr.to_string()).collect()
    }

    pub(super) fn scene(&self) -> Scene {
        let nodes = self.nodes.iter().map(|node| node.status).collect();
        Scene {
            nodes,
            cut: self.links.cut(),
            is_whole: self.is_whole(),
            diagnosis: self.diagnosis.clone(),
            story: self.story.clone(),
        }
    }

    pub(super) async fn run(
        &mut self,
        mut faults: mpsc::Receiver<FaultRequest>,
        scenes: watch::Sender<Scene>,
    ) -> Result<!, DemoError> {
        let mut ticks = tokio::time::interval(REFRESH_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some((fault, answer)) = faults.recv() => {
                    let _ = answer.send(self.cause(fault));
                }
                Some(report) = self.doctor.join_next() => self.diagnosis = Some(report?),
                _ = ticks.tick() => self.refresh().await?,
            }
            if self.repair_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.repair()?;
            }
            scenes.send_replace(self.scene());
        }
    }

    fn is_whole(&self) -> bool {
        self.repair_at.is_none()
            && self.doctor.is_empty()
            && self.nodes.iter().all(|node| node.status.state == NodeState::Serving)
    }

    /// Hits the node of the visitor's application, or else that with the most clients. Rejects a second fault, which could cost the majority.
    fn cause(&mut self, fault: Fault) -> bool {
        if !self.is_whole() {
            return false;
        }
        let mut busiest: [usize; NODES] = std::array::from_fn(|index| index);
        busiest.sort_by_key(|index| {
            let NodeStatus { guests, connections, .. } = self.nodes[*index].status;
            Reverse((guests, connections))
        });
        let [one, other, _] = busiest.map(|index| self.nodes[index].status.name);
        self.diagnosis = None;
        match fault {
            Fault::Mistake => {
                let report = mistake::make(self.nodes[0].addr, self.nodes[0].admin());
                self.doctor
                    .spawn(async { report.await.unwrap_or_else(|error| format!("It has failed: {error}")) });
                self.diagnosis = Some("The worker got no error. The doctor looks for the cause …".to_owned());
                self.tell("A worker emits an event with a wrong key".to_owned());
                return true;
            }
            Fault::Kill => {
                self.nodes[busiest[0]].kill();
                self.tell(format!("You killed node {one} with SIGKILL"));
            }
            Fault::Cut => {
                self.links.set_cut(Some([busiest[0], busiest[1]]));
                self.tell(format!("You cut the link between {one} and {other}"));
            }
        }
        self.repair_at = Some(Instant::now() + FAULT_TIME);
        true
    }

    fn repair(&mut self) -> Result<(), DemoError> {
        let text =
            if self.links.cut().is_some() { "The link is repaired" } else { "The killed node starts again" };
        self.tell(text.to_owned());
        self.links.set_cut(None);
        Ok(self.nodes.iter_mut().try_for_each(NodeProcess::start)?)
    }

    async fn refresh(&mut self) -> Result<(), DemoError> {
        let mut news = Vec::new();
        for node in &mut self.nodes {
            let before = node.status;
            node.refresh().await?;
            let NodeStatus { name, state, connections, .. } = node.status;
            match (before.state, state) {
                (NodeState::Joining, NodeState::Serving) => news.push(format!("Node {name} accepts clients")),
                (NodeState::Serving, NodeState::Joining) => news.push(format!("Node {name} stops serving")),
                _ if self.repair_at.is_some() && connections > before.connections => {
                    news.push(format!("Clients move to node {name}"));
                }
                _ => {}
            }
        }
        news.into_iter().for_each(|text| self.tell(text));
        Ok(())
    }

    fn tell(&mut self, text: String) {
        self.story.push_front((self.started.elapsed().as_secs_f64(), text));
        self.story.truncate(STORY_LINES_MAX);
    }
}
