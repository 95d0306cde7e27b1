//! The JSON of Raft's RPCs, where it differs from openraft's types. Nodes of all versions read and write it.

use std::io;

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use crate::types::{LogId, TypeConfig, Vote};

/// The answer to an append request.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum AppendAnswer {
    /// The node has stored all entries.
    Success,
    /// Its log lacks the entry before them.
    Conflict,
    /// It knows a later leader or candidate.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendAnswer {
    /// What it means for this request.
    pub(super) fn into_result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<AppendResult<TypeConfig>> {
        Ok(match (self, request.prev_log_id) {
            (Self::Success, _) => Ok(request.last_log_id()),
            (Self::Conflict, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
            (Self::Conflict, None) => return Err(io::Error::other("a conflict before the first entry")),
            (Self::HigherVote(vote), _) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A request for a vote or a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SentVoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// A leader has handed over to the candidate, so that its followers need not wait for it.
    #[serde(default)]
    leadership_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for SentVoteRequest {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }
}

impl SentVoteRequest {
    /// The request at a node with this vote. The JSON does not say which leader has handed over, so it counts for the node's own.
    /// That can shorten openraft's lease, on which no read relies.
    pub(super) fn into_request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let Self { vote, last_log_id, leadership_transfer } = self;
        VoteRequest { vote, last_log_id, leadership_transfer_from: leadership_transfer.then_some(own) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    #[test]
    fn a_transfer_of_leadership_keeps_its_released_json() {
        let leader = Vote::new_committed(3, 1);
        for is_transfer in [false, true] {
            let released = json!({
                "vote": {"leader_id": {"term": 4, "node_id": 2}, "committed": false},
                "last_log_id": {"leader_id": {"term": 3, "node_id": 1}, "index": 9},
                "leadership_transfer": is_transfer,
            });
            let request = from_value::<SentVoteRequest>(released.clone()).unwrap().into_request(leader);
            assert_eq!(request.leadership_transfer_from, is_transfer.then_some(leader));
            assert_eq!(to_value(SentVoteRequest::from(request)).unwrap(), released);
        }
    }

    #[test]
    fn an_append_keeps_its_released_json() {
        let leader_id = json!({"term": 3, "node_id": 1});
        let vote = json!({"leader_id": leader_id, "committed": true});
        let members = json!({"configs": [[1]], "nodes": {"1": {"name": "a"}}});
        let released = json!({
            "vote": vote,
            "prev_log_id": {"leader_id": leader_id, "index": 8},
            "entries": [{"log_id": {"leader_id": leader_id, "index": 9}, "payload": {"Membership": members}}],
            "leader_commit": null,
        });
        let request: AppendEntriesRequest<TypeConfig> = from_value(released.clone()).unwrap();
        assert_eq!(to_value(&request).unwrap(), released);
        let conflict = AppendError::Conflict { log_id: request.prev_log_id.unwrap(), hint: None };
        for (released, result) in [
            (json!("Success"), Ok(Some(request.entries[0].log_id))),
            (json!("Conflict"), Err(conflict)),
            (json!({"HigherVote": vote}), Err(AppendError::HigherVote(request.vote))),
        ] {
            assert_eq!(to_value(AppendAnswer::from(result.clone())).unwrap(), released);
            assert_eq!(from_value::<AppendAnswer>(released).unwrap().into_result(&request).unwrap(), result);
        }
    }
}
