//! Sends Raft's RPCs over the links between nodes.

use std::{
    collections::BTreeMap,
    future::Future,
    io,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_proto::peer::{RaftRequest, VERSION};
use carillon_system::lock::lock;
use futures_util::{FutureExt as _, Stream, stream};
use openraft::{
    OptionalSend, RaftNetworkFactory,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkV2, stream_append_sequential},
    raft::{
        AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
        VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use prost::Message as _;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use super::{
    NodeId, RaftMember, TypeConfig,
    append::{Append, Encoding},
    durable_logs::DurableLogs,
    elections::{Ballot, VOTE_TIME_MAX},
    snapshot_transfer::{SnapshotTransfer, send_keys},
    store::StateCopy,
    types::{LogId, Vote},
    urgency::{HeldRequests, Urgency},
    wire::SentVoteRequest,
};

/// Timeout for appending entries. openraft would use one heartbeat interval, which is too short for a distant
/// node or a slow disk: nothing would ever be committed. The link detects a dead node much earlier.
pub const APPEND_TIME_MAX: Duration = Duration::from_secs(2);

/// Timeout for installing a snapshot. A slow disk needs a minute for the keys, and would begin again with each repetition.
const INSTALL_TIME_MAX: Duration = Duration::from_secs(600);

/// How much longer a request with this many bytes may take: 2 Mbit/s are enough. A repetition would wait behind the first attempt in the same
/// link.
pub fn transfer_time_max(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 / 256)
}

/// A request without an answer.
#[derive(Clone, Debug, thiserror::Error)]
#[error("node {node} cannot be reached: {reason}")]
pub struct Unanswered {
    /// The asked node.
    pub node: NodeId,
    /// The problem.
    pub reason: String,
}

/// Sends requests to other nodes.
pub trait Peers: Send + Sync + 'static {
    /// Sends a Raft RPC and waits for its answer, for `timeout` at most.
    fn call(
        &self,
        node: NodeId,
        request: RaftRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, Unanswered>>;

    /// Sends a Raft RPC that gets no answer. Returns false if that is not possible.
    fn notify(&self, _node: NodeId, _request: RaftRequest) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }

    /// The version of the peer protocol with this node.
    fn version(&self, _node: NodeId) -> u32 {
        VERSION
    }

    /// Whether there is a link to this node.
    fn is_reachable(&self, node: NodeId) -> bool;

    /// Whether the process of this node has certainly ended, or is being restarted.
    fn has_ended(&self, node: NodeId) -> BoxFuture<'_, bool>;
}

/// Creates openraft's clients for other nodes.
#[derive(Clone)]
pub struct Network {
    peers: Arc<dyn Peers>,
    logs: Arc<DurableLogs>,
    pub(super) ballot: Ballot,
    pub(super) urgency: Arc<Urgency>,
    /// The first entry that is still sent.
    first_kept: watch::Sender<u64>,
    /// The last entry in the snapshot that a node got or is getting.
    in_snapshots: Arc<Mutex<BTreeMap<NodeId, u64>>>,
    pub(super) is_stopping: watch::Sender<bool>,
}

impl Network {
    /// A network with these peers.
    pub fn new(peers: Arc<dyn Peers>) -> Self {
        Self {
            peers,
            logs: Arc::default(),
            ballot: Ballot::default(),
            urgency: Arc::default(),
            first_kept: watch::Sender::new(0),
            in_snapshots: Arc::default(),
            is_stopping: watch::Sender::new(false),
        }
    }

    /// Stops sending the entries before this one. Members that lack them get a snapshot.
    pub(super) fn keep_from(&self, first: u64) {
        self.first_kept.send_if_modified(|kept| {
            let is_later = first > *kept;
            *kept = first.max(*kept);
            is_later
        });
    }

    /// The last entry that a node has, or will have when the snapshot has arrived that is being sent; `None` without a link to it.
    pub(super) fn reached(&self, node: NodeId, matched: u64) -> Option<u64> {
        let in_snapshot = lock(&self.in_snapshots).get(&node).copied().unwrap_or_default();
        self.peers.is_reachable(node).then(|| matched.max(in_snapshot))
    }

    pub(super) fn peers(&self) -> &dyn Peers {
        &*self.peers
    }

    pub(super) fn client(&self, target: NodeId) -> Client {
        Client { network: self.clone(), target, append_time_min: APPEND_TIME_MAX }
    }

    pub(super) fn logs(&self) -> Arc<DurableLogs> {
        Arc::clone(&self.logs)
    }
}

impl std::fmt::Debug for Network {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Network").finish_non_exhaustive()
    }
}

/// openraft's client for one peer.
pub struct Client {
    network: Network,
    pub(super) target: NodeId,
    /// Extends openraft's timeout for append requests.
    append_time_min: Duration,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, _: &RaftMember) -> Client {
        self.client(target)
    }

    /// openraft sends the next heartbeat only when the previous one has ended. A late answer must not make the leader seem silent.
    async fn new_heartbeat_client(&mut self, target: NodeId, _: &RaftMember) -> Client {
        Client { append_time_min: Duration::ZERO, ..self.client(target) }
    }
}

pub(super) fn network_error(error: impl std::error::Error + 'static) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(&error))
}

impl Client {
    pub(super) async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &str,
        argument: &Q,
        timeout: Duration,
    ) -> Result<A, RPCError<TypeConfig>> {
        let body = serde_json::to_vec(argument).map_err(network_error)?;
        self.call_encoded(method, body, timeout).await
    }

    pub(super) async fn call_encoded<A: DeserializeOwned>(
        &self,
        method: &str,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<A, RPCError<TypeConfig>> {
        let request = RaftRequest { method: method.to_owned(), body: body.into(), ..RaftRequest::default() };
        serde_json::from_slice(&self.send(request, timeout).await?).map_err(network_error)
    }

    async fn send(&self, request: RaftRequest, timeout: Duration) -> Result<Bytes, RPCError<TypeConfig>> {
        let timeout = timeout + transfer_time_max(request.encoded_len());
        let answer = self.network.peers.call(self.target, request, timeout).await;
        if *self.network.is_stopping.borrow() {
            // openraft logs an error for an answer that arrives after its end.
            return Err(network_error(io::Error::other("this node is stopping")));
        }
        // After this error, openraft waits a little before it retries.
        answer.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    fn encoding(&self) -> Encoding {
        Encoding::of_version(self.network.peers.version(self.target))
    }

    async fn append(
        &self,
        rpc: &Append,
        timeout: Duration,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let encoding = self.encoding();
        let answer = self.send(encoding.write_request(rpc).map_err(network_error)?, timeout).await?;
        let answer = encoding.read_answer(&answer).map_err(network_error)?;
        answer.into_result(rpc).map_err(network_error)
    }

    /// Sends a request without entries as a notice, and returns whether it did. After the first request of a stream, it only says what
    /// is committed. The answer would contain nothing new, and the next heartbeat repeats a lost notice.
    async fn notify(&self, rpc: &Append) -> bool {
        rpc.entries.is_empty()
            && match self.encoding().write_request(rpc) {
                Ok(notice) => self.network.peers.notify(self.target, notice).await,
                Err(_) => false,
            }
    }

    /// Asks for a vote. The vote of a node with an older disk does not count: entries that it has lost may
    /// have been committed because it had them.
    async fn ask_for_vote(
        &self,
        method: &str,
        request: VoteRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer: VoteResponse<TypeConfig> =
            self.call(method, &SentVoteRequest::from(request), timeout).await?;
        let log_end = answer.last_log_id.as_ref().map_or(0, LogId::index);
        match self.network.logs.lost(self.target, log_end).filter(|_| answer.vote_granted) {
            None => Ok(answer),
            Some(reason) => {
                tracing::warn!(reason, "ignored a vote");
                let refused = Unanswered { node: self.target, reason };
                Err(RPCError::Unreachable(Unreachable::new(&refused)))
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = StateCopy;

    async fn append_entries(
        &mut self,
        rpc: Append,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        // An only voter leads before its vote is on disk. After a crash it could write other entries in the same term.
        self.network.ballot.stored().await;
        let append = self.append(&rpc, option.hard_ttl().max(self.append_time_min));
        let Some(first) = rpc.entries.first().map(|entry| entry.log_id.index()) else {
            return append.await;
        };
        let mut kept = self.network.first_kept.subscribe();
        self.network.urgency.needs().ask(self.target, Instant::now());
        let answer = tokio::select! {
            biased;
            Ok(_) = kept.wait_for(|kept| first < *kept) => {
                let reason = format!("it lacks entry {first}, which the log has no more: it gets a snapshot");
                let lags = Unanswered { node: self.target, reason };
                Err(RPCError::Unreachable(Unreachable::new(&lags)))
            }
            answer = append => answer,
        };
        self.network.urgency.needs().end(self.target, matches!(answer, Ok(Ok(_))), Instant::now());
        answer
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        '_,
        Result<BoxStream<'_, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = Append> + OptionalSend + Unpin + 'static,
    {
        async move {
            let requests = HeldRequests::new(Arc::clone(&self.network.urgency), self.target, input);
            let state = Box::new((requests, self.network.client(self.target), true));
            let answered = stream::unfold(state, |mut state| async move {
                let (requests, client, is_first) = &mut *state;
                loop {
                    let request = requests.next().await?;
                    if std::mem::take(is_first) || !client.notify(&request).await {
                        return Some((request, state));
                    }
                }
            });
            stream_append_sequential(self, Box::pin(answered), option).await
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // Both disks work at the same time. openraft has already counted this node's own vote.
        let answer = self.ask_for_vote("vote", rpc, VOTE_TIME_MAX).await;
        self.network.ballot.stored().await;
        answer
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // openraft passes the shortest election time.
        let election_min = option.hard_ttl();
        if self.network.ballot.update(|pre_votes, now| pre_votes.is_open(now, election_min)) {
            let early = Unanswered { node: self.target, reason: "the last election is not over".to_owned() };
            return Err(RPCError::Unreachable(Unreachable::new(&early)));
        }
        self.ask_for_vote("pre_vote", rpc, election_min).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, StateCopy>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let openraft::Snapshot { meta, mut snapshot } = snapshot;
        lock(&self.network.in_snapshots)
            .insert(self.target, meta.last_log_id.as_ref().map_or(0, LogId::index));
        let transfer = async {
            self.network.ballot.stored().await;
            let keys = match snapshot.keys.take() {
                Some(keys) => Some(send_keys(self, keys).await?),
                None => None,
            };
            let data = serde_json::to_vec(&snapshot.state).map_err(network_error)?;
            self.call("snapshot", &SnapshotTransfer { vote, meta, data, keys }, INSTALL_TIME_MAX).await
        };
        let answer = tokio::select! {
            answer = transfer => answer.map_err(|error| match error {
                RPCError::Unreachable(error) => StreamingError::Unreachable(error),
                RPCError::Timeout(error) => StreamingError::Timeout(error),
                other => StreamingError::Network(NetworkError::new(&other)),
            }),
            closed = cancel => Err(StreamingError::Closed(closed)),
        };
        // The log keeps no entries for a node that cannot take the snapshot.
        answer.inspect_err(|_| _ = lock(&self.network.in_snapshots).remove(&self.target))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call("transfer_leader", &request, option.hard_ttl()).await
    }
}
