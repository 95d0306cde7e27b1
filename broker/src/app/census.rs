//! Asks the other nodes about their clients, for PUBSUB, EVALSHA and CLIENT KILL.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_cluster::{ClusterNode, Counted};
use carillon_hub::SubscriptionKind;
use carillon_keys::StreamId;
use carillon_mesh::quic::{Link, PeerError, Violation};
use carillon_proto::{
    link::Standing,
    peer::{Names, NamesPart, QueryRequest, StreamNames, query_request, reply, request},
};
use carillon_server::{Census, FutureAnswer, too_long};
use carillon_system::lock::lock;
use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};

/// Timeout for the next part of a list. The link detects a dead node earlier.
const PART_TIME_MAX: Duration = Duration::from_secs(2);

/// The pause before a list is requested again.
const LIST_PAUSE: Duration = Duration::from_millis(100);

/// A script is awaited for at least this long, whatever the grace period. Even a healthy node needs some time.
const SCRIPT_TIME_MIN: Duration = Duration::from_millis(10);

/// Asks the nodes of the present membership.
#[derive(Debug)]
pub(super) struct ClusterCensus {
    cluster: Mutex<Option<Arc<ClusterNode>>>,
    grace: Duration,
    incomplete: Arc<AtomicU64>,
}

impl ClusterCensus {
    /// Without a cluster. `grace` is the grace period.
    pub(super) fn new(grace: Duration) -> Self {
        Self { cluster: Mutex::default(), grace, incomplete: Arc::default() }
    }

    /// Sets the membership whose nodes are asked.
    pub(super) fn set(&self, cluster: Arc<ClusterNode>) {
        *lock(&self.cluster) = Some(cluster);
    }

    /// Drops the membership, which would keep its socket open.
    pub(super) fn forget(&self) {
        *lock(&self.cluster) = None;
    }

    /// The number of counts whose time has ended.
    pub(super) fn incomplete(&self) -> u64 {
        self.incomplete.load(Relaxed)
    }

    fn count(&self, kind: SubscriptionKind, names: Vec<Bytes>) -> FutureAnswer<Counted> {
        let cluster = lock(&self.cluster).clone();
        Box::pin(async move {
            match cluster {
                Some(cluster) => cluster.count_everywhere(kind, names).await,
                // The node is fenced, and no client gets this.
                None => Counted { counts: vec![0; names.len()], gone: None, is_settled: false },
            }
        })
    }

    /// The list of every member without a roster. A list has no safe side, so it becomes an error if one stays out of reach.
    fn list(&self, query: QueryRequest, bytes_max: usize) -> FutureAnswer<Result<Vec<NamesPart>, String>> {
        let (cluster, began) = (lock(&self.cluster).clone(), Instant::now());
        Box::pin(async move {
            let cluster = cluster.ok_or("this node is in no cluster")?;
            loop {
                let ask = async |node| {
                    let link =
                        cluster.links.get(node).ok_or_else(|| format!("there is no link to node {node}"))?;
                    let list = read_list(&link, query.clone(), bytes_max).await;
                    list.map_err(|error| {
                        format!("node '{}' did not send its subscriptions: {error}", link.peer.name)
                    })
                };
                let lists = join_all(cluster.prepare_list().await.into_iter().map(ask)).await;
                match lists.into_iter().collect::<Result<Option<Vec<_>>, String>>() {
                    Ok(lists) => return lists.ok_or_else(|| too_long(bytes_max)),
                    Err(why) if began.elapsed() >= cluster.count_time_max() => return Err(why),
                    Err(_) => tokio::time::sleep(LIST_PAUSE).await,
                }
            }
        })
    }
}

fn list_query(kind: SubscriptionKind, pattern: Bytes, as_digests: bool) -> QueryRequest {
    let what = Some(query_request::What::Matching(pattern));
    QueryRequest { kind: kind.number(), what, as_digests, ..QueryRequest::default() }
}

/// All parts of a node's list; `None` if it is too long.
async fn read_list(
    link: &Link,
    query: QueryRequest,
    bytes_max: usize,
) -> Result<Option<NamesPart>, PeerError> {
    let mut channel = in_time(link.ask(request::Kind::Query(query))).await?;
    let (mut all, mut bytes) = (NamesPart::default(), 0);
    while !all.is_last {
        let reply::Kind::Part(part) = in_time(channel.next_reply()).await? else {
            return Err(Violation::Answer("a query for subscriptions").into());
        };
        bytes += part.names.iter().map(|name| name.len() + size_of::<Bytes>()).sum::<usize>();
        if bytes > bytes_max {
            return Ok(None);
        }
        all.names.extend(part.names);
        all.digests.extend(part.digests);
        all.is_last = part.is_last;
    }
    Ok(Some(all))
}

async fn in_time<T>(step: impl Future<Output = Result<T, PeerError>>) -> Result<T, PeerError> {
    tokio::time::timeout(PART_TIME_MAX, step).await.map_err(|_| PeerError::Timeout(PART_TIME_MAX))?
}

/// A silent node is awaited only for the grace period: the client can send the script itself.
async fn ask_for_script(link: Link, digest: String, grace: Duration) -> Option<Bytes> {
    let what = Some(query_request::What::Script(digest));
    let query = QueryRequest { what, ..QueryRequest::default() };
    match link.call(request::Kind::Query(query), link.round_trip() + grace.max(SCRIPT_TIME_MIN)).await {
        Ok(reply::Kind::Names(Names { names })) => names.into_iter().next(),
        _ => None,
    }
}

impl Census for ClusterCensus {
    fn counts(&self, kind: SubscriptionKind, names: Vec<Bytes>) -> FutureAnswer<Vec<u64>> {
        let (counted, incomplete) = (self.count(kind, names), Arc::clone(&self.incomplete));
        Box::pin(async move {
            let Counted { counts, gone, .. } = counted.await;
            if gone.is_none() {
                incomplete.fetch_add(1, Relaxed);
                tracing::warn!(
                    "a count of subscribers is an estimate: a node does not answer, or subscribers keep moving"
                );
            }
            counts
        })
    }

    fn exchange_rosters(&self, all_but: Option<Vec<u64>>) -> FutureAnswer<()> {
        let cluster = lock(&self.cluster).clone();
        Box::pin(async move {
            if let Some(cluster) = cluster {
                cluster.exchange_rosters(all_but.as_deref()).await;
            }
        })
    }

    fn standing(&self) -> Standing {
        lock(&self.cluster).as_deref().map_or_default(ClusterNode::standing)
    }

    fn gone(&self) -> FutureAnswer<Vec<u64>> {
        let counted = self.count(SubscriptionKind::Channel, Vec::new());
        Box::pin(async move { counted.await.gone.unwrap_or_default() })
    }

    fn stream_ends(&self, streams: StreamNames) -> FutureAnswer<Vec<StreamId>> {
        let cluster = lock(&self.cluster).clone();
        Box::pin(async move { async { cluster?.stream_ends(streams).await }.await.unwrap_or_default() })
    }

    fn script(&self, digest: String) -> FutureAnswer<Option<Bytes>> {
        let links = lock(&self.cluster).as_deref().map_or_default(ClusterNode::peers_in_view);
        let asked: FuturesUnordered<_> =
            links.into_iter().map(|link| ask_for_script(link, digest.clone(), self.grace)).collect();
        Box::pin(async move { asked.filter_map(std::future::ready).next().await })
    }

    fn kill(&self, filters: Vec<Bytes>) -> FutureAnswer<Result<u64, String>> {
        let cluster = lock(&self.cluster).clone();
        Box::pin(async move {
            let cluster = cluster.ok_or("this node is in no cluster")?;
            cluster.kill_elsewhere(filters).await.map_err(|error| error.to_string())
        })
    }

    fn is_settled(&self) -> FutureAnswer<bool> {
        let counted = self.count(SubscriptionKind::Channel, Vec::new());
        Box::pin(async move {
            let Counted { gone, is_settled, .. } = counted.await;
            // The settled node may not have noticed a death yet, and this one has no roster of the dead.
            is_settled && gone.is_some_and(|gone| gone.is_empty())
        })
    }

    fn names(
        &self,
        kind: SubscriptionKind,
        pattern: Option<Bytes>,
        bytes_max: usize,
    ) -> FutureAnswer<Result<Vec<Bytes>, String>> {
        let lists = self.list(list_query(kind, pattern.unwrap_or_default(), false), bytes_max);
        Box::pin(async move { Ok(lists.await?.into_iter().flat_map(|list| list.names).collect()) })
    }

    fn patterns(&self) -> FutureAnswer<Result<Vec<u64>, String>> {
        let lists = self.list(list_query(SubscriptionKind::Pattern, Bytes::new(), true), usize::MAX);
        Box::pin(async move { Ok(lists.await?.into_iter().flat_map(|list| list.digests).collect()) })
    }
}
