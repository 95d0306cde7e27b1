//! Sends changes of the cluster's users to the leader, which writes them to the log.

use std::time::Duration;

use bytes::Bytes;
use carillon_acl::{Change, Changed, from_text};
use carillon_mesh::quic::PeerError;
use carillon_proto::peer::{UsersRequest, reply, request};
use tokio::time::Instant;

use super::ClusterNode;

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
            let why = if self.reaches_leader() {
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
                "the leader cannot be reached".to_owned()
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

    fn reaches_leader(&self) -> bool {
        self.role().leader.is_some_and(|leader| leader == self.node() || self.links.get(leader).is_some())
    }
}
