//! Answers the Raft RPCs of other nodes.

use bytes::Bytes;
use carillon_proto::peer::RaftRequest;
use futures_util::future::BoxFuture;
use openraft::{async_runtime::watch::WatchReceiver as _, raft::VoteRequest};
use prost::Message as _;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    RaftNode,
    append::{self, Encoding},
    elections::Candidate,
    snapshot_transfer::{KeysPart, SnapshotTransfer},
    store::StateCopy,
    succession::CONFIRM_END,
    types::{LogId, TypeConfig, Vote},
    wire::SentVoteRequest,
};

fn candidate_of(vote: &Vote) -> Candidate {
    Candidate { term: vote.leader_id.term, node: vote.leader_id.node_id }
}

fn undecodable(error: &dyn std::fmt::Display) -> String {
    format!("cannot decode a Raft request: {error}")
}

async fn append(node: &RaftNode, request: RaftRequest) -> Result<Bytes, String> {
    let bytes = request.batches.iter().map(Bytes::len).sum();
    let (append, encoding) = Encoding::read_request(request).map_err(|error| undecodable(&error))?;
    let _claim = if bytes > 0 { Some(node.space.admit(bytes).await?) } else { None };
    let answer = node.raft().append_entries(append).await;
    node.network.ballot.stored().await;
    let answer = answer.map_err(|error| error.to_string())?.into();
    encoding.write_answer(&answer).map_err(|error| error.to_string())
}

/// Answers a Raft RPC of another node.
pub fn serve_rpc(node: &RaftNode, request: RaftRequest) -> BoxFuture<'_, Result<Bytes, String>> {
    if request.append.is_some() || request.method == append::METHOD {
        return Box::pin(append(node, request));
    }
    Box::pin(async move {
        fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
            serde_json::from_slice(body).map_err(|error| undecodable(&error))
        }
        fn write<T: Serialize, E: std::fmt::Display>(answer: Result<T, E>) -> Result<Bytes, String> {
            let answer = answer.map_err(|error| error.to_string())?;
            serde_json::to_vec(&answer).map(Bytes::from).map_err(|error| error.to_string())
        }
        let (raft, body) = (node.raft(), &request.body);
        let vote_request = || -> Result<VoteRequest<TypeConfig>, String> {
            let request = read::<SentVoteRequest>(body)?.into_request(raft.metrics().borrow_watched().vote);
            let log_end = request.last_log_id.as_ref().map_or(0, LogId::index);
            // A candidate with an older disk may lack committed entries, and still be ahead of a lagging node.
            node.logs.lost(request.vote.leader_id.node_id, log_end).map_or(Ok(request), Err)
        };
        match request.method.as_str() {
            "vote" => {
                let answer = raft.vote(vote_request()?).await;
                node.network.ballot.stored().await;
                write(answer)
            }
            "pre_vote" => {
                let request = vote_request()?;
                let candidate = candidate_of(&request.vote);
                write(raft.pre_vote(request).await.map(|mut answer| {
                    answer.vote_granted =
                        answer.vote_granted && node.supports(candidate, candidate_of(&answer.vote));
                    answer
                }))
            }
            CONFIRM_END => write(node.confirm_end(read(body)?).await),
            "snapshot_keys" => {
                let part = KeysPart::decode(request.body).map_err(|error| undecodable(&error))?;
                write(node.received_keys.add(part, &node.space).await)
            }
            "snapshot" => {
                let SnapshotTransfer { vote, meta, data, keys } = read(body)?;
                let keys = match keys {
                    Some(sent) => Some(node.received_keys.take(sent).await?),
                    None => None,
                };
                let snapshot = StateCopy { state: read(&data)?, keys };
                let _claim = node
                    .space
                    .claim_snapshot(snapshot.keys.as_ref().map_or(0, |keys| keys.keys().snapshot_bytes()))?;
                write(raft.install_full_snapshot(vote, openraft::Snapshot { meta, snapshot }).await)
            }
            "transfer_leader" => write(raft.handle_transfer_leader(read(body)?).await),
            other => Err(format!("unknown Raft request '{other}'")),
        }
    })
}
