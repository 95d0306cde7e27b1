//! Asks the other nodes about their clients, for PUBSUB, and waits for the grace period at most.

mod answers;

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_cluster::{ClusterNode, number_of};
use carillon_hub::SubscriptionKind;
use carillon_mesh::{
    NodeIncarnation,
    quic::{Link, PeerError, Violation},
};
use carillon_proto::peer::{Counts, Names, QueryRequest, query_request, reply, request};
use carillon_server::{Census, FutureAnswer, too_long};
use carillon_system::{Tasks, lock::lock};
use futures_util::StreamExt as _;

use self::answers::{CensusAnswers, NodeAnswer, Question, Treatment};

/// Timeout for an answer for which no client waits. The link detects a dead node earlier.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Extra time for an answer that has already arrived: if this node was paused, its timers expire before it
/// reads the socket.
const LAST_LOOK: Duration = Duration::from_millis(5);

/// Asks other nodes and stores their last answers.
#[derive(Debug)]
pub(super) struct ClusterCensus {
    cluster: Mutex<Option<Arc<ClusterNode>>>,
    nodes_asked: Arc<Mutex<CensusAnswers>>,
    tasks: Tasks,
}

impl ClusterCensus {
    /// Without a cluster. `grace` is the grace period.
    pub(super) fn new(grace: Duration, tasks: Tasks) -> Self {
        let nodes_asked = Arc::new(Mutex::new(CensusAnswers::new(grace)));
        Self { cluster: Mutex::default(), nodes_asked, tasks }
    }

    /// Sets the membership whose nodes are asked.
    pub(super) fn set(&self, cluster: Arc<ClusterNode>) {
        *lock(&self.cluster) = Some(cluster);
    }

    /// Drops the membership, which would keep its socket open.
    pub(super) fn forget(&self) {
        *lock(&self.cluster) = None;
    }

    /// The number of answers that came too late.
    pub(super) fn overlooked(&self) -> u64 {
        lock(&self.nodes_asked).overlooked()
    }

    /// The answers of the other nodes of the view, or their last ones. An error if a node reports one.
    fn ask(&self, question: Question, bytes_max: usize) -> FutureAnswer<Result<Vec<NodeAnswer>, String>> {
        let nodes_asked = Arc::clone(&self.nodes_asked);
        let nodes = lock(&self.cluster).as_deref().map(linked).unwrap_or_default();
        let keys: Vec<NodeIncarnation> = nodes.iter().map(|(key, _)| *key).collect();
        let (number, turns) = lock(&nodes_asked).ask(&keys);
        let (asked, tasks) = (Instant::now(), self.tasks.clone());
        let asking = Arc::new(Asking { nodes_asked, number, question, bytes_max, asked, tasks });
        let asked: Vec<_> = nodes
            .into_iter()
            .zip(turns)
            .map(|((key, link), turn)| Arc::clone(&asking).ask(key, link, turn))
            .collect();
        Box::pin(async move {
            let answers = futures_util::future::join_all(asked).await.into_iter().flatten();
            answers
                .map(|answer| if let NodeAnswer::Failed(why) = answer { Err(why) } else { Ok(answer) })
                .collect()
        })
    }
}

/// The other nodes of the view that have a link. The others count as gone.
fn linked(cluster: &ClusterNode) -> Vec<(NodeIncarnation, Link)> {
    let members = cluster.view().members.into_iter();
    members.filter_map(|(node, incarnation)| Some(((node, incarnation), cluster.links.get(node)?))).collect()
}

/// A question in progress.
#[derive(Debug)]
struct Asking {
    nodes_asked: Arc<Mutex<CensusAnswers>>,
    number: u64,
    question: Question,
    /// Limit for the size of the names from one node.
    bytes_max: usize,
    asked: Instant,
    tasks: Tasks,
}

impl Asking {
    async fn ask(self: Arc<Self>, key: NodeIncarnation, link: Link, turn: Treatment) -> Option<NodeAnswer> {
        let patience = lock(&self.nodes_asked).patience();
        if turn == Treatment::Wait {
            let has_begun = Arc::new(AtomicBool::new(false));
            let mut call = Box::pin(Arc::clone(&self).call(link, Arc::clone(&has_begun)));
            let mut answer = tokio::time::timeout(patience, &mut call).await;
            if answer.is_err() {
                answer = tokio::time::timeout(LAST_LOOK, &mut call).await;
            }
            if answer.is_err() && has_begun.load(Ordering::Relaxed) {
                // The node has started to answer, and has a long answer.
                answer = Ok(call.as_mut().await);
            }
            if let Ok(answer) = answer {
                if let Some(answer) = &answer {
                    lock(&self.nodes_asked).answered(key, self.number, &self.question, answer);
                }
                return answer;
            }
            lock(&self.nodes_asked).missed(key, self.asked);
            self.tasks.spawn("late answer", Arc::clone(&self).listen(key, call));
        }
        lock(&self.nodes_asked).last(key, &self.question, Instant::now())
    }

    /// Receives an answer for which no client waits.
    async fn listen(
        self: Arc<Self>,
        key: NodeIncarnation,
        call: impl Future<Output = Option<NodeAnswer>> + Send,
    ) {
        let answer = call.await;
        lock(&self.nodes_asked).ended(key, self.number, &self.question, answer.as_ref());
    }

    /// Returns `None` if the node is gone or does not answer.
    async fn call(self: Arc<Self>, link: Link, has_begun: Arc<AtomicBool>) -> Option<NodeAnswer> {
        let error = match self.read(&link, &has_begun).await {
            Ok(answer) => return Some(answer),
            Err(error) => error,
        };
        tracing::debug!(peer = link.peer.node, %error, "cannot get the subscriptions of a node");
        let is_there = match &error {
            PeerError::Refused(refusal) => !refusal.is_temporary,
            PeerError::Protocol(_) => true,
            _ => has_begun.load(Ordering::Relaxed) && !link.is_closed(),
        };
        is_there.then(|| {
            NodeAnswer::Failed(format!("node '{}' did not send its subscriptions: {error}", link.peer.name))
        })
    }

    async fn read(&self, link: &Link, has_begun: &AtomicBool) -> Result<NodeAnswer, PeerError> {
        let (kind, what) = match &self.question {
            Question::Counts(kind, names) => {
                (*kind, query_request::What::Counts(Names { names: names.clone() }))
            }
            Question::Names(kind, pattern) => {
                (*kind, query_request::What::Matching(pattern.clone().unwrap_or_default()))
            }
            Question::Patterns => (SubscriptionKind::Pattern, query_request::What::Matching(Bytes::new())),
        };
        let as_digests = matches!(self.question, Question::Patterns);
        let query = QueryRequest { kind: number_of(kind), what: Some(what), in_parts: true, as_digests };
        let mut channel = in_time(link.ask(request::Kind::Query(query))).await?;
        let (mut names, mut digests, mut bytes) = (Vec::new(), Vec::new(), 0);
        loop {
            let reply = in_time(channel.next_reply()).await?;
            has_begun.store(true, Ordering::Relaxed);
            let (more, is_last) = match reply {
                reply::Kind::Counts(Counts { counts }) => return Ok(NodeAnswer::Counts(counts)),
                reply::Kind::Part(part) => {
                    digests.extend(part.digests);
                    (part.names, part.is_last)
                }
                _ => {
                    return Err(Violation::Answer("a query for subscriptions").into());
                }
            };
            bytes += more.iter().map(|name| name.len() + size_of::<Bytes>()).sum::<usize>();
            if bytes > self.bytes_max {
                return Ok(NodeAnswer::Failed(too_long(self.bytes_max)));
            }
            names.extend(more);
            if is_last {
                return Ok(if as_digests { NodeAnswer::Digests(digests) } else { NodeAnswer::Names(names) });
            }
        }
    }
}

async fn in_time<T>(step: impl Future<Output = Result<T, PeerError>>) -> Result<T, PeerError> {
    tokio::time::timeout(ANSWER_TIME_MAX, step).await.map_err(|_| PeerError::Timeout(ANSWER_TIME_MAX))?
}

async fn ask_for_script(link: Link, digest: String) -> Option<Bytes> {
    let what = Some(query_request::What::Script(digest));
    let query = QueryRequest { what, ..QueryRequest::default() };
    match link.call(request::Kind::Query(query), ANSWER_TIME_MAX).await {
        Ok(reply::Kind::Names(Names { names })) => names.into_iter().next(),
        _ => None,
    }
}

impl Census for ClusterCensus {
    fn counts(&self, kind: SubscriptionKind, names: Vec<Bytes>) -> FutureAnswer<Result<Vec<u64>, String>> {
        let mut sums = vec![0; names.len()];
        let answers = self.ask(Question::Counts(kind, names), 0);
        Box::pin(async move {
            for answer in answers.await? {
                if let NodeAnswer::Counts(counts) = answer {
                    sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
                }
            }
            Ok(sums)
        })
    }

    /// A client waits, so the timeout for a silent node is the same as for a count.
    fn script(&self, digest: String) -> FutureAnswer<Option<Bytes>> {
        let nodes = lock(&self.cluster).as_deref().map(linked).unwrap_or_default();
        let patience = lock(&self.nodes_asked).patience();
        let asked: Vec<_> = nodes.into_iter().map(|(_, link)| ask_for_script(link, digest.clone())).collect();
        Box::pin(async move {
            let mut answers: futures_util::stream::FuturesUnordered<_> = asked.into_iter().collect();
            let found = async {
                while let Some(answer) = answers.next().await {
                    if answer.is_some() {
                        return answer;
                    }
                }
                None
            };
            tokio::time::timeout(patience, found).await.unwrap_or_default()
        })
    }

    fn names(
        &self,
        kind: SubscriptionKind,
        pattern: Option<Bytes>,
        bytes_max: usize,
    ) -> FutureAnswer<Result<Vec<Bytes>, String>> {
        let answers = self.ask(Question::Names(kind, pattern), bytes_max);
        Box::pin(async move {
            let names = |answer| if let NodeAnswer::Names(names) = answer { names } else { Vec::new() };
            Ok(answers.await?.into_iter().flat_map(names).collect())
        })
    }

    fn patterns(&self) -> FutureAnswer<Result<Vec<u64>, String>> {
        let answers = self.ask(Question::Patterns, usize::MAX);
        Box::pin(async move {
            let digests =
                |answer| if let NodeAnswer::Digests(digests) = answer { digests } else { Vec::new() };
            Ok(answers.await?.into_iter().flat_map(digests).collect())
        })
    }
}
