//! The JSON of a request for a vote, where it differs from openraft's types. Nodes of all versions read and write it.

use openraft::raft::VoteRequest;
use serde::{Deserialize, Serialize};

use crate::types::{LogId, TypeConfig, Vote};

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
}
