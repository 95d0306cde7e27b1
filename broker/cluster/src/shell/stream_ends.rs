//! Finds out what `$` means for a blocking XREAD. A follower can lack an entry whose XADD has its reply.
//!
//! The leader answers without a round to the voters. During a round it would commit entries that came after the XREAD, and the reader would
//! miss them. A leader that has been replaced knows too few entries, so its answer skips none.

use std::time::Duration;

use carillon_keys::StreamId;
use carillon_mesh::quic::PeerError;
use carillon_proto::peer::{QueryRequest, StreamNames, query_request::What, reply, request};
use carillon_system::clock;
use tokio::time::{sleep, timeout};

use super::ClusterNode;

/// After this time the reader begins with what its node has.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(5);

impl ClusterNode {
    /// The last id of each stream at the leader; `None` if no leader answers.
    pub async fn stream_ends(&self, streams: StreamNames) -> Option<Vec<StreamId>> {
        let mut role = self.membership.get()?.role.clone();
        let leader = role.borrow().leader?;
        if leader == self.node() {
            return Some(self.own_stream_ends(&streams).await);
        }
        let query = QueryRequest { what: Some(What::StreamEnds(streams)), ..QueryRequest::default() };
        // After a stall, the link must first return.
        let asked = async {
            loop {
                match self.call(leader, request::Kind::Query(query.clone()), ANSWER_TIME_MAX).await {
                    Ok(reply::Kind::Counts(numbers)) => return Some(numbers.counts),
                    Ok(_) | Err(PeerError::Refused(_)) => return None,
                    Err(_) => sleep(PAUSE).await,
                }
            }
        };
        let numbers = tokio::select! {
            numbers = timeout(ANSWER_TIME_MAX, asked) => numbers.ok()??,
            _ = role.wait_for(|role| role.leader.is_some_and(|next| next != leader)) => return None,
        };
        Some(numbers.as_chunks().0.iter().map(|&[ms, seq]| StreamId { ms, seq }).collect())
    }

    /// A follower can apply a commit, and reply, before the leader does.
    pub(super) async fn own_stream_ends(&self, streams: &StreamNames) -> Vec<StreamId> {
        if let Some(raft) = self.raft.get() {
            raft.has_applied_commits(ANSWER_TIME_MAX).await;
        }
        self.clients.keys().read(|keys| {
            let view = keys.at(streams.database as u8, clock::unix_ms());
            streams.keys.iter().map(|key| view.end_of(key)).collect()
        })
    }
}
