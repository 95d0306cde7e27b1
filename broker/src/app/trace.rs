//! Runs a trace or the doctor: carries their questions to the shards of all nodes.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_system::clock::unix_time;
use carillon_trace::{
    Answer, Observer, Question, Trace, Wanted,
    doctor::{Absence, Doctor, Members, Report},
};
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    task::spawn_blocking,
};

use super::admin_api::AdminApi;

/// Each trace or doctor has a copy of all subscriptions, and can take a core.
pub(super) const TRACES_MAX: usize = 4;

/// How often a trace looks for due questions while no answer arrives.
const TICK: Duration = Duration::from_millis(50);

/// After this time without a message, an empty line shows both ends that the other one is alive.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Starts a trace, which ends with the receiver of its lines.
pub(super) fn start(api: &Arc<AdminApi>, wanted: Wanted) -> Result<mpsc::Receiver<Vec<u8>>, String> {
    if api.member.is_some() && api.cluster().is_none_or(|cluster| cluster.identity().is_none()) {
        return Err("this node is not in a cluster yet; use another one".to_owned());
    }
    let (courier, node) = (Courier::new(api)?, Arc::clone(&api.node));
    let (output, lines) = mpsc::channel(1);
    api.node.tasks.spawn("trace", async move {
        tokio::select! {
            _ = follow(courier, wanted, &output) => {}
            () = output.closed() => {}
            () = node.stopped() => {}
        }
    });
    Ok(lines)
}

async fn follow(mut courier: Courier, wanted: Wanted, output: &mpsc::Sender<Vec<u8>>) -> Option<()> {
    let (mut trace, mut written) = (Trace::new(wanted, unix_time()), courier.start);
    loop {
        let mut lines;
        (trace, lines) = courier.step(trace, |trace, _| trace.lines()).await?;
        if lines.is_empty() && written.elapsed() >= SILENCE_MAX {
            lines.push('\n');
        }
        if !lines.is_empty() {
            output.send(lines.into()).await.ok()?;
            written = Instant::now();
        }
    }
}

/// Runs the doctor.
pub(super) async fn examine(api: &Arc<AdminApi>) -> Result<Report, String> {
    const FAILED: &str = "the doctor has failed; see the node's log";
    let (mut doctor, mut is_done) = (Doctor::new(&members(api).await), false);
    let mut courier = Courier::new(api)?;
    while !is_done {
        (doctor, is_done) = courier.step(doctor, Doctor::step).await.ok_or(FAILED)?;
    }
    let members = members(api).await;
    Ok(spawn_blocking(move || doctor.report(&members, courier.start.elapsed())).await.map_err(|_| FAILED)?)
}

async fn members(api: &AdminApi) -> Members {
    let nodes = api.members().await;
    let state = api.cluster().and_then(|cluster| cluster.state()).unwrap_or_default();
    let absent = state.absent().map(|(node, member)| Absence {
        name: member.name.clone(),
        time: api.recorder.absence(*node),
        has_left: state.left.contains(node),
    });
    Members { nodes, absent: absent.collect() }
}

/// Carries the questions of one observer, and their answers.
struct Courier {
    api: Arc<AdminApi>,
    start: Instant,
    /// Each shard has at most one open question.
    answers: (mpsc::UnboundedSender<Answer>, mpsc::UnboundedReceiver<Answer>),
    _turn: OwnedSemaphorePermit,
}

impl Courier {
    fn new(api: &Arc<AdminApi>) -> Result<Self, String> {
        let turn = Arc::clone(&api.traces).try_acquire_owned();
        let turn = turn.map_err(|_| {
            format!("this node runs {TRACES_MAX} traces already; end one, or use another node")
        })?;
        Ok(Self {
            api: Arc::clone(api),
            start: Instant::now(),
            answers: mpsc::unbounded_channel(),
            _turn: turn,
        })
    }

    /// Gives the observer the new answers, lets it `work`, and sends its questions. `None` after a panic, which ends only this observer.
    async fn step<O: Observer, T: Send + 'static>(
        &mut self,
        mut observer: O,
        work: fn(&mut O, Duration) -> T,
    ) -> Option<(O, T)> {
        let (api, start, mut arrived) = (&self.api, self.start, Vec::new());
        let mut nodes = api.cluster().map_or_default(|cluster| cluster.other_members());
        nodes.push((api.name.clone(), true));
        let wait = if observer.has_work() { Duration::ZERO } else { TICK };
        let _ = tokio::time::timeout(wait, self.answers.1.recv_many(&mut arrived, usize::MAX)).await;
        // The runtime may be that of an embedding program.
        let step = spawn_blocking(move || {
            observer.set_nodes(&nodes, start.elapsed());
            arrived.into_iter().for_each(|answer| observer.take(answer));
            (work(&mut observer, start.elapsed()), observer.questions(start.elapsed()), observer)
        });
        let (result, questions, observer) = step.await.ok()?;
        for question in questions {
            let (own, answered) = (Arc::clone(api), self.answers.0.clone());
            api.node.tasks.spawn("question of a trace", async move {
                let _ = answered.send(ask(&own, question, start).await);
            });
        }
        Some((observer, result))
    }
}

async fn ask(api: &AdminApi, question: Question, start: Instant) -> Answer {
    let asked = start.elapsed();
    let page = if question.node == api.name {
        api.node.trace(question.request).await.ok_or("is stopping")
    } else if let Some(cluster) = api.cluster() {
        cluster.trace(&question.node, question.request).await
    } else {
        Err("has no link to this node")
    };
    Answer { question, page, asked, arrived: start.elapsed() }
}
