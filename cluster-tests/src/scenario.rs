//! A cluster with clients under load, and the check of what they saw: every scenario uses it.

use std::time::{Duration, Instant};

use crate::{
    Cluster, ClusterSettings, NodeChoice, PATIENCE, Progress, PublisherPlan, StallWatch, SubscriberPlan,
    Workload,
    history::{Answer, Closed, History, Pauses},
};

/// When nothing has arrived for this long, missing messages count as lost.
const QUIET: Duration = Duration::from_millis(500);

/// Longest interruption among surviving nodes, and longest wait for an answer.
pub const PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long after the end of its lease a node may take to close its clients on a busy machine.
pub const FENCE_MARGIN: Duration = Duration::from_millis(500);

/// Violations that are explained in detail.
const EXPLAINED_MAX: usize = 10;

/// A cluster and its clients.
#[derive(Debug)]
pub struct Scenario {
    /// The cluster.
    pub cluster: Cluster,
    /// When the clients started.
    pub start: Instant,
    workload: Option<(Workload, StallWatch)>,
    healthy: Vec<(Instant, Instant)>,
}

/// For each of `nodes` a publisher and two subscribers, one to a channel and one to a pattern, which
/// reconnect only to their own node.
pub fn clients_of(nodes: &[usize]) -> (Vec<PublisherPlan>, Vec<SubscriberPlan>) {
    let place = |node: &usize| NodeChoice::Only(*node);
    let publishers = nodes.iter().map(|node| PublisherPlan::steady(place(node))).collect();
    let subscribers = nodes
        .iter()
        .flat_map(|node| [SubscriberPlan::news(place(node)), SubscriberPlan::pattern(place(node))])
        .collect();
    (publishers, subscribers)
}

impl Scenario {
    /// Forms a cluster and starts the clients of every node.
    pub fn start(settings: ClusterSettings) -> Self {
        let nodes: Vec<usize> = (0..settings.size).collect();
        let (publishers, subscribers) = clients_of(&nodes);
        Self::with(Cluster::form(settings), publishers, subscribers)
    }

    /// Starts clients at a running cluster.
    pub fn with(cluster: Cluster, publishers: Vec<PublisherPlan>, subscribers: Vec<SubscriberPlan>) -> Self {
        let start = Instant::now();
        let workload = Workload::start(cluster.client_addrs(), publishers, subscribers);
        let workload = Some((workload, StallWatch::start()));
        let mut scenario = Self { cluster, start, workload, healthy: Vec::new() };
        scenario.healthy(100);
        scenario
    }

    /// The nodes that form the cluster.
    pub fn all(&self) -> Vec<usize> {
        (0..self.cluster.settings.size).collect()
    }

    /// All nodes except some.
    pub fn others(&self, but: &[usize]) -> Vec<usize> {
        self.all().into_iter().filter(|index| !but.contains(index)).collect()
    }

    fn workload(&self) -> &Workload {
        let (workload, _) = self.workload.as_ref().expect("runs until the scenario is finished");
        workload
    }

    /// The progress of the clients.
    pub fn progress(&self) -> Progress {
        self.workload().progress()
    }

    /// Waits for `more` answers, whatever state the cluster is in.
    pub fn wait_for_answers(&self, more: u64) {
        self.workload().wait_for_answers(more);
    }

    /// Waits for `answers` answers while there is no fault: their numbers must be exact.
    pub fn healthy(&mut self, answers: u64) {
        self.workload().wait_until_subscribed(PATIENCE);
        let start = Instant::now();
        self.workload().wait_for_answers(answers);
        self.healthy.push((start, Instant::now()));
    }

    /// Like [`healthy`](Self::healthy), without one node, whose clients cannot connect.
    pub fn healthy_but(&mut self, node: usize) {
        let here = self.progress().subscribed;
        let start = Instant::now();
        self.workload().wait_for_answers(100);
        assert_eq!(
            self.progress().subscribed,
            here,
            "somebody was disconnected though only node {node} is away"
        );
        self.healthy.push((start, Instant::now()));
    }

    /// Lets the clients run for a while.
    pub fn work_for(&self, time: Duration) {
        std::thread::sleep(time);
    }

    /// Heals the network, waits until every node of the cluster serves again, and checks a period without
    /// faults.
    pub fn recover(&mut self) {
        let all = self.all();
        self.recover_with(&all);
    }

    /// Like [`recover`](Self::recover), for a cluster of exactly these nodes.
    pub fn recover_with(&mut self, nodes: &[usize]) {
        self.cluster.network.heal();
        self.cluster.wait_until_serving(nodes);
        self.cluster.wait_until_caught_up(nodes);
        self.healthy(100);
    }

    /// Stops the clients and checks the history. Panics when a guarantee was violated.
    pub fn finish(mut self) -> (Cluster, History) {
        let history = self.rest();
        let problems = self.judge(&history);
        assert!(problems.is_none(), "{}", problems.unwrap_or_default());
        (self.cluster, history)
    }

    /// Stops the clients and returns the history.
    pub fn rest(&mut self) -> History {
        let (workload, stalls) = self.workload.take().expect("rests once");
        let mut history = workload.finish(QUIET);
        history.stalls = stalls.finish();
        history.healthy = std::mem::take(&mut self.healthy);
        history.stopped.clone_from(&self.cluster.stopped);
        history.overloaded.clone_from(&self.cluster.overloaded);
        history
    }

    /// Checks the history and prints the result. Returns the violations, explained.
    pub fn judge(&self, history: &History) -> Option<String> {
        let verdict = history.judge(&self.cluster.bounds());
        let closed = history.closed_by_nodes();
        eprintln!(
            "{} published, {} answered, {} numbers checked, {} received on {} connections, {closed} closed by nodes, \
             {} received again after reconnecting: {} violations",
            verdict.published,
            verdict.answered,
            verdict.counted,
            verdict.received,
            verdict.subscriptions,
            verdict.again,
            verdict.violations_count
        );
        let explained = verdict.violations.iter().take(EXPLAINED_MAX);
        let explained: Vec<String> =
            explained.map(|violation| history.explain(violation, self.start)).collect();
        (!verdict.is_clean()).then(|| format!("{verdict}\nof which\n{}", explained.join("\n")))
    }
}

/// Panics unless the nodes have closed exactly `expected` confirmed subscriptions.
pub fn assert_closed(history: &History, expected: usize, start: Instant, why: &str) {
    let ms = |at: Instant| at.saturating_duration_since(start).as_millis();
    let closed =
        history.subscriptions.iter().filter(|subscription| matches!(subscription.closed, Closed::ByNode(_)));
    let closed: Vec<String> = closed
        .filter_map(|subscription| {
            let (confirmed, closed) = (ms(subscription.confirmed?), ms(subscription.closed.at()));
            Some(format!("node {}, confirmed at {confirmed} ms, closed at {closed} ms", subscription.node))
        })
        .collect();
    assert_eq!(closed.len(), expected, "{why}; nodes closed these:\n{}", closed.join("\n"));
}

/// Data that arrives between a node's last read and its close of the connection has crossed the close as
/// well, and cannot be distinguished from data that the node ignored. This takes some microseconds, without
/// the time in which the node or the client waits for a processor.
const CROSSING: Duration = Duration::from_millis(5);

/// Panics when a PUBLISH was never answered, unless it has crossed the end of its connection.
pub fn assert_all_answered(history: &History, start: Instant, why: &str) {
    let ms = |at: Instant| at.saturating_duration_since(start).as_secs_f64() * 1000.0;
    let all = history.publications.iter().enumerate();
    let unanswered: Vec<String> = all
        .flat_map(|(publisher, publications)| {
            publications.iter().map(move |publication| (publisher, publication))
        })
        .filter(|(_, publication)| publication.answer == Answer::Never && !publication.has_crossed_end)
        .filter(|(publisher, publication)| {
            let ended = history.hangups.get(&(*publisher, publication.connection));
            let sent = publication.sent;
            ended.is_none_or(|ended| history.without_stalls(sent, *ended - sent) > CROSSING)
        })
        .map(|(publisher, publication)| {
            let (node, connection, sent) = (publication.node, publication.connection, ms(publication.sent));
            let ended = history.hangups.get(&(publisher, connection)).map(|ended| ms(*ended));
            format!(
                "publisher {publisher} on node {node}, connection {connection}, sent at {sent} ms, ended at {ended:?} ms"
            )
        })
        .collect();
    assert!(unanswered.is_empty(), "{why}; these were not answered:\n{}", unanswered.join("\n"));
}

/// Panics when clients of surviving nodes were interrupted.
pub fn assert_no_pause(history: &History, survivors: &[usize], from: Instant, to: Instant) {
    let Pauses { gap, wait } = history.pauses(survivors, from, to);
    eprintln!("among survivors: longest pause {gap:?}, longest wait {wait:?}");
    assert!(wait <= PAUSE_MAX, "a PUBLISH on a survivor waited {wait:?}");
    assert!(gap <= PAUSE_MAX, "a subscriber on a survivor heard nothing for {gap:?}");
}
