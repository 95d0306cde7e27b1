//! Brings requests about keys to the leader, which writes them to the log.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use carillon_keys::Batch;
use carillon_mesh::quic::PeerError;
use carillon_proto::peer::{KeysReply, KeysRequest, Refusal, reply, request};
use carillon_raft::transfer_time_max;
use carillon_system::clock::unix_ms;
use prost::Message as _;

use super::{ClusterNode, Membership};
use crate::core::keys_entry;

/// Limit for the requests of a node in one log entry, in bytes. A longer request has its own entry.
const BATCH_BYTES_MAX: usize = 256 * 1024;

/// Timeout for an answer of the same leader, and for applying what it has written. It is long, because a request that is repeated to a
/// slow disk makes it slower.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Pause before the next attempt to reach the leader.
const PAUSE: Duration = Duration::from_millis(20);

/// How long requests fail before the log says why, which is longer than an election. The report is repeated.
const PATIENCE: Duration = Duration::from_secs(3);
const REPEAT: Duration = Duration::from_secs(60);

impl ClusterNode {
    /// Brings the requests of this node's clients to the leader, as long as the node runs. One request between nodes at a time keeps
    /// them in order, and collects those that arrive meanwhile.
    pub(super) async fn forward_keys(self: Arc<Self>) {
        let Some(membership) = self.membership.get() else { return };
        let (keys, mut readers) = (self.clients.keys(), Vec::new());
        // When to report that requests fail.
        let mut report_at = None;
        loop {
            keys.asked().await;
            loop {
                readers.append(&mut keys.take_readers());
                let proposals = keys.unapplied(BATCH_BYTES_MAX);
                if proposals.is_empty() && readers.is_empty() {
                    break;
                }
                let (batch, start) = (Batch { proposals, ..Batch::default() }, Instant::now());
                match self.forward(membership, &batch).await {
                    Ok(now_ms) => {
                        report_at = None;
                        if !batch.proposals.is_empty() {
                            self.note_change(start.elapsed(), batch.encoded_len());
                        }
                        readers.drain(..).for_each(|reader| {
                            // The client may have left.
                            let _ = reader.send(now_ms);
                        });
                    }
                    Err(error) => {
                        let now = Instant::now();
                        if now >= *report_at.get_or_insert(now + PATIENCE) {
                            report_at = Some(now + REPEAT);
                            tracing::warn!(%error, "clients wait: changes of keys cannot be written yet");
                        }
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            }
        }
    }

    /// Returns the leader's time when this node has applied the batch, and everything that was acknowledged before.
    async fn forward(&self, membership: &Membership, batch: &Batch) -> Result<u64, PeerError> {
        let request = KeysRequest { batch: batch.encode_to_vec().into() };
        let time_max = ANSWER_TIME_MAX + transfer_time_max(request.batch.len());
        let mut role = membership.role.clone();
        let asked = role.borrow().leader;
        let reply = tokio::select! {
            reply = self.ask_leader(request::Kind::Keys(request), time_max) => reply?,
            // A dead or slow leader may never answer. The next one gets the requests again, and each runs once.
            Ok(_) = role.wait_for(|role| role.leader.is_some() && role.leader != asked) => {
                return Err(PeerError::Refused(Refusal::temporary("another node is the leader now")));
            }
        };
        match reply {
            reply::Kind::Keys(KeysReply { index, now_ms }) => {
                let is_applied = membership.raft.has_applied(index, time_max).await;
                if is_applied { Ok(now_ms) } else { Err(PeerError::Timeout(time_max)) }
            }
            _ => Err(PeerError::Refused(Refusal::temporary("the leader's version does not support keys"))),
        }
    }

    /// Answers a request as the leader.
    pub(super) async fn answer_keys(&self, request: KeysRequest) -> reply::Kind {
        self.write_keys(request)
            .await
            .map_or_else(|why| reply::Kind::Refusal(Refusal::temporary(why)), reply::Kind::Keys)
    }

    async fn write_keys(&self, request: KeysRequest) -> Result<KeysReply, String> {
        let (membership, state) =
            self.membership.get().zip(self.state()).ok_or("this node is not in a cluster yet")?;
        let (keys, now_ms) = (self.clients.keys(), unix_ms());
        let applied = (!keys.is_new()).then(|| keys.rules());
        let written =
            match keys_entry(&request, now_ms, &state, applied, |node| self.known_version(&state, node))? {
                Some(entry) => membership.raft.write_keys(entry).await,
                None => membership.raft.read_index().await,
            };
        written.map(|index| KeysReply { index, now_ms }).map_err(|error| error.to_string())
    }
}
