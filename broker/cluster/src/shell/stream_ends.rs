//! Finds out what `$` means for a blocking XREAD. A follower can lack an entry whose XADD has its reply.
//!
//! The leader answers without a round to the voters. During a round it would commit entries that came after the XREAD, and the reader would
//! miss them. A leader that has been replaced knows too few entries, so its answer skips none.

use std::time::Duration;

use carillon_keys::StreamId;
use carillon_proto::peer::{QueryRequest, StreamNames, query_request::What, reply, request};
use carillon_system::clock;

use super::ClusterNode;

/// After this time the reader begins with what its node has.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

impl ClusterNode {
    /// The last id of each stream at the leader; `None` if no leader answers.
    pub async fn stream_ends(&self, streams: StreamNames) -> Option<Vec<StreamId>> {
        let mut role = self.membership.get()?.role.clone();
        let leader = role.borrow().leader?;
        if leader == self.node() {
            return Some(self.own_stream_ends(&streams).await);
        }
        let query = QueryRequest { what: Some(What::StreamEnds(streams)), ..QueryRequest::default() };
        tokio::select! {
            answer = self.call(leader, request::Kind::Query(query), ANSWER_TIME_MAX) => {
                let Ok(reply::Kind::Counts(numbers)) = answer else { return None };
                Some(numbers.counts.as_chunks().0.iter().map(|&[ms, seq]| StreamId { ms, seq }).collect())
            }
            _ = role.wait_for(|role| role.leader != Some(leader)) => None,
        }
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
