//! Sends changes of the cluster's users to the leader, which writes them to the log.

use std::time::Duration;

use bytes::Bytes;
use carillon_acl::{Change, Changed, from_text};
use carillon_mesh::quic::PeerError;
use carillon_proto::peer::{Refusal, UsersRequest, VERSION, VERSION_WITH_USERS, reply, request};
use carillon_raft::{ClusterState, Command, Outcome, RaftNode, WriteError};
use tokio::time::Instant;

use super::ClusterNode;
use crate::core::all_support;

/// Timeout for a change, which may need an election and a commit. Clients give up after 5 seconds.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(4);

/// Pause before the next attempt to reach the leader.
const PAUSE: Duration = Duration::from_millis(50);

/// Why a change of users has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UsersError {
    /// The change is invalid. Encoded with [`to_text`](carillon_acl::to_text).
    #[error("{}", String::from_utf8_lossy(&from_text(.0)))]
    Refused(String),
    /// Nothing was changed.
    #[error("users cannot be changed now: {0}")]
    Unavailable(String),
    /// The change may or may not have been made.
    #[error("the change may or may not have been made: {0}; check with ACL LIST")]
    Unknown(String),
}

impl ClusterNode {
    /// Changes users in the whole cluster. Returns when a majority has the change on disk.
    pub async fn change_users(&self, change: &Change) -> Result<Changed, UsersError> {
        let body = serde_json::to_vec(change).map_err(|error| UsersError::Refused(error.to_string()))?;
        let (body, number, start) = (Bytes::from(body), rand::random(), Instant::now());
        let mut may_be_made = false;
        loop {
            let left = CHANGE_TIME_MAX.saturating_sub(start.elapsed());
            let request = request::Kind::Users(UsersRequest { change: body.clone(), number });
            let why = if self.leader_knows_users() {
                match self.ask_leader(request, left).await {
                    Ok(reply::Kind::Users(done)) => {
                        return Ok(Changed { revision: done.revision, removed: done.removed });
                    }
                    Ok(_) => {
                        return Err(UsersError::Unknown("the leader sent an unexpected answer".to_owned()));
                    }
                    Err(PeerError::Refused(refusal)) if refusal.is_temporary => refusal.text,
                    Err(PeerError::Refused(refusal)) => return Err(UsersError::Refused(refusal.text)),
                    // The change may have arrived. It has a number, so repeating it is safe.
                    Err(error) => {
                        may_be_made = true;
                        error.to_string()
                    }
                }
            } else {
                "the leader cannot be reached, or its version does not support users".to_owned()
            };
            if start.elapsed() + PAUSE > CHANGE_TIME_MAX {
                return Err(if may_be_made {
                    UsersError::Unknown(why)
                } else {
                    UsersError::Unavailable(why)
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn leader_knows_users(&self) -> bool {
        self.role().leader.is_some_and(|leader| self.supports(leader, VERSION_WITH_USERS))
    }

    /// The version of the peer protocol that this node and another one support; `None` without a link.
    pub(super) fn version_of(&self, node: u64) -> Option<u32> {
        if node == self.node() { Some(VERSION) } else { self.links.get(node).map(|link| link.peer.version) }
    }

    /// The same, or without a link the newest version that this node knows of the other one.
    pub(super) fn known_version(&self, state: &ClusterState, node: u64) -> Option<u32> {
        self.version_of(node).or(self.peers.last_version(node).max(state.versions.get(&node).copied()))
    }

    /// Whether a node can read what a version has added. Unknown nodes count as old.
    fn supports(&self, node: u64, version: u32) -> bool {
        self.version_of(node).is_some_and(|known| known >= version)
    }

    /// Answers a request as the leader.
    pub(super) async fn answer_users(&self, request: &UsersRequest) -> reply::Kind {
        let refuse = reply::Kind::Refusal;
        let Some((membership, state)) = self.membership.get().zip(self.state()) else {
            return refuse(Refusal::temporary("this node is not in a cluster yet"));
        };
        let change = match serde_json::from_slice(&request.change) {
            Ok(change) => change,
            Err(error) => return refuse(Refusal::lasting(format!("the change cannot be decoded: {error}"))),
        };
        if state.users.is_none()
            && let Err(why) =
                all_support(&state, |node| self.known_version(&state, node), VERSION_WITH_USERS, "users")
        {
            return refuse(Refusal::temporary(why));
        }
        match write(&membership.raft, request.number, change).await {
            Ok((revision, removed)) => {
                reply::Kind::Users(carillon_proto::peer::UsersReply { revision, removed })
            }
            Err(refusal) => refuse(refusal),
        }
    }
}

async fn write(raft: &RaftNode, number: u64, change: Change) -> Result<(u64, u64), Refusal> {
    match raft.write(Command::Users { number, change }).await {
        Ok(Outcome::UsersChanged { revision, removed }) => Ok((revision, removed)),
        Ok(outcome) => Err(Refusal::lasting(outcome.to_string())),
        Err(WriteError::Refused(text)) => Err(Refusal::lasting(text)),
        // The client repeats the request, and the next leader knows the result.
        Err(error) => Err(Refusal::temporary(error.to_string())),
    }
}
