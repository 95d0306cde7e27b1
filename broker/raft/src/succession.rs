//! Replaces a leader whose process has ended, without waiting for the timeouts of an election.
//!
//! If only heartbeats are missing, a follower cannot know more, and waits. If the leader's process was killed, its
//! system rejects datagrams to its port, and the next leader can be elected at once.
//!
//! A majority must find the port closed. A single node can be wrong: a firewall between it and a good leader may
//! reject datagrams in the same way, and the node would take leadership away again and again.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};

use super::{
    RaftNode, TypeConfig,
    types::{LogId, Vote},
};

/// The request that asks another node whether it also finds that the leader has ended.
pub(super) const CONFIRM_END: &str = "confirm_end";

/// Timeout for the answers of other nodes. One of them can have ended, too.
const CONFIRMATION_TIME_MAX: Duration = Duration::from_millis(150);

impl RaftNode {
    /// Has a new leader elected at once if the process of the current one has ended. A majority must confirm that.
    pub fn replace_ended_leader(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(reason) = self.find_successor().await {
                tracing::debug!(reason, "the leader is not replaced yet");
            }
        })
    }

    async fn find_successor(&self) -> Result<(), String> {
        let voters = self.role().voters;
        if !voters.contains(self.id()) {
            return Err("this node has no vote".to_owned());
        }
        let (leader, own_log) = self.ended_leader().await?;
        let others =
            voters.all().iter().filter(|voter| ![self.id(), leader.leader_id.node_id].contains(voter));
        let confirmed = join_all(others.map(|voter| async move {
            let log = self.network.client(*voter).call(CONFIRM_END, &leader, CONFIRMATION_TIME_MAX).await;
            log.ok().map(|log: Option<LogId>| (log, *voter))
        }));
        let confirmed: Vec<_> = confirmed.await.into_iter().flatten().collect();
        let has_confirmed = |voter| voter == self.id() || confirmed.iter().any(|(_, node)| *node == voter);
        if !voters.have_majority(has_confirmed) {
            return Err("no majority confirms that its process has ended".to_owned());
        }
        // The others vote only for a log that is as long as their own. If several nodes do this at once, they choose the same one.
        let (log, successor) = confirmed.into_iter().fold((own_log, self.id()), Ord::max);
        tracing::info!(is_successor = successor == self.id(), "the leader's process has ended");
        let transfer = TransferLeaderRequest::new(leader, successor, log);
        if successor == self.id() {
            let elected = self.raft().handle_transfer_leader(transfer).await;
            return elected.map(drop).map_err(|error| error.to_string());
        }
        let client = self.network.client(successor);
        let answer = client.call("transfer_leader", &transfer, CONFIRMATION_TIME_MAX).await;
        answer.map(|_: TransferLeaderResponse<TypeConfig>| ()).map_err(|error| error.to_string())
    }

    /// The leader's vote and the end of this node's log, if the leader's process has ended.
    async fn ended_leader(&self) -> Result<(Vote, Option<LogId>), String> {
        let read = self.raft().with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()));
        let (vote, log) = read.await.map_err(|error| error.to_string())?;
        let leader = vote.leader_id.node_id;
        if !vote.committed || leader == self.id() {
            return Err("this node follows no leader".to_owned());
        }
        if !self.network.peers().has_ended(leader).await {
            return Err("its port is open, or cannot be reached".to_owned());
        }
        Ok((vote, log))
    }

    /// Answers [`CONFIRM_END`] with the end of this node's log.
    pub(super) async fn confirm_end(&self, leader: Vote) -> Result<Option<LogId>, String> {
        let (own_leader, log) = self.ended_leader().await?;
        if own_leader != leader {
            return Err("this node follows another leader".to_owned());
        }
        Ok(log)
    }
}
