//! Answers the Raft RPCs of other nodes.

use bytes::Bytes;
use carillon_proto::peer::RaftRequest;
use futures_util::future::BoxFuture;
use openraft::{
    async_runtime::watch::WatchReceiver as _,
    raft::{AppendEntriesRequest, VoteRequest},
};
use prost::Message as _;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    RaftNode,
    elections::Candidate,
    keys,
    snapshot_transfer::{KeysPart, SnapshotTransfer},
    store::StateCopy,
    succession::CONFIRM_END,
    types::{Entry, LogId, TypeConfig, Vote},
    wire::{AppendAnswer, SentVoteRequest},
};

fn candidate_of(vote: &Vote) -> Candidate {
    Candidate { term: vote.leader_id.term, node: vote.leader_id.node_id }
}

fn undecodable(error: &dyn std::fmt::Display) -> String {
    format!("cannot decode a Raft request: {error}")
}

/// Adds the batches that JSON does not contain.
fn add_batches(entries: &mut [Entry], batches: Vec<Bytes>) -> Result<(), String> {
    let missing: Vec<_> = entries.iter_mut().filter_map(keys::batch_in).collect();
    if missing.len() != batches.len() {
        return Err(undecodable(&format!(
            "{} batches for {} entries about keys",
            batches.len(),
            missing.len()
        )));
    }
    missing.into_iter().zip(batches).for_each(|(missing, batch)| *missing = batch);
    Ok(())
}

/// Answers a Raft RPC of another node.
pub fn serve_rpc(node: &RaftNode, request: RaftRequest) -> BoxFuture<'_, Result<Bytes, String>> {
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
            "append" => {
                let mut append: AppendEntriesRequest<TypeConfig> = read(body)?;
                let bytes = request.batches.iter().map(Bytes::len).sum();
                let _claim = if bytes > 0 { Some(node.space.admit(bytes).await?) } else { None };
                add_batches(&mut append.entries, request.batches)?;
                let answer = raft.append_entries(append).await.map(AppendAnswer::from);
                node.network.ballot.stored().await;
                write(answer)
            }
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
