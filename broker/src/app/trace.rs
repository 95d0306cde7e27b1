//! Runs a trace: carries its questions to the shards of all nodes, and its lines to the operator.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_system::clock::unix_time;
use carillon_trace::{Answer, Question, Trace, Wanted};
use tokio::{sync::mpsc, task::spawn_blocking};

use super::admin_api::AdminApi;

/// Each trace has a copy of all subscriptions, and can take a core.
pub(super) const TRACES_MAX: usize = 4;

/// How often a trace looks for due questions while no answer arrives.
const TICK: Duration = Duration::from_millis(50);

/// After this time without a message, an empty line shows both ends that the other one is alive.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Starts a trace, which ends with the receiver of its lines.
pub(super) fn start(api: Arc<AdminApi>, wanted: Wanted) -> Result<mpsc::Receiver<Vec<u8>>, String> {
    let turn = Arc::clone(&api.traces).try_acquire_owned();
    let turn = turn
        .map_err(|_| format!("this node runs {TRACES_MAX} traces already; end one, or use another node"))?;
    if api.member.is_some() && api.cluster().is_none_or(|cluster| cluster.identity().is_none()) {
        return Err("this node is not in a cluster yet; use another one".to_owned());
    }
    tracing::info!(payloads = wanted.payloads, "a trace begins");
    let (output, lines) = mpsc::channel(1);
    api.node.tasks.clone().spawn("trace", async move {
        let _turn = turn;
        tokio::select! {
            _ = run(&api, wanted, &output) => {}
            () = output.closed() => {}
            () = api.node.stopped() => {}
        }
    });
    Ok(lines)
}

async fn run(api: &Arc<AdminApi>, wanted: Wanted, output: &mpsc::Sender<Vec<u8>>) -> Option<()> {
    let (mut trace, start) = (Trace::new(wanted, unix_time()), Instant::now());
    // Each shard has at most one open question.
    let ((answered, mut answers), mut written) = (mpsc::unbounded_channel(), start);
    loop {
        let mut nodes = api.cluster().map(|cluster| cluster.other_members()).unwrap_or_default();
        nodes.push((api.name.clone(), true));
        let mut arrived = Vec::new();
        let wait = if trace.has_lines() { Duration::ZERO } else { TICK };
        let _ = tokio::time::timeout(wait, answers.recv_many(&mut arrived, usize::MAX)).await;
        // The runtime may be that of an embedding program. A panic ends only this trace.
        let step = spawn_blocking(move || {
            trace.set_nodes(&nodes, start.elapsed());
            arrived.into_iter().for_each(|answer| trace.take(answer));
            (trace.lines(), trace.questions(start.elapsed()), trace)
        });
        let (mut lines, questions);
        (lines, questions, trace) = step.await.ok()?;
        for question in questions {
            let (own, answered) = (Arc::clone(api), answered.clone());
            api.node.tasks.spawn("question of a trace", async move {
                let _ = answered.send(ask(&own, question, start).await);
            });
        }
        if lines.is_empty() && written.elapsed() >= SILENCE_MAX {
            lines.push('\n');
        }
        if !lines.is_empty() {
            output.send(lines.into()).await.ok()?;
            written = Instant::now();
        }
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
