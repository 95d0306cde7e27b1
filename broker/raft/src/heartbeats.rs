//! Sends the leader's heartbeats, and stops openraft's timer while a node has a leader.
//!
//! openraft would wake every node five times for each heartbeat, only to check whether an election or a heartbeat is due.

use std::time::Duration;

use openraft::{ServerState, async_runtime::watch::WatchReceiver as _};
use tokio::sync::watch;

use super::{RaftTimes, node::Raft};

/// Runs until Raft stops. `heard` signals each request of a leader that this node has accepted.
///
/// After such a request openraft starts no election for more than twice the shortest election time. The timer runs again before that.
pub(super) async fn run(raft: Raft, times: RaftTimes, mut heard: watch::Receiver<()>) {
    let mut server = raft.server_metrics();
    let (mut has_leader, mut is_ticking) = (false, true);
    loop {
        let is_leader = server.borrow_watched().state == ServerState::Leader;
        let needs_ticks = !is_leader && !has_leader;
        if std::mem::replace(&mut is_ticking, needs_ticks) != needs_ticks {
            raft.runtime_config().tick(needs_ticks);
        }
        let next_ms = if is_leader { times.heartbeat_ms } else { times.election_min_ms };
        let next = tokio::time::sleep(Duration::from_millis(next_ms));
        if is_leader && raft.trigger().heartbeat().await.is_err() {
            return;
        }
        has_leader = tokio::select! {
            changed = server.changed() => match changed {
                Ok(()) => false,
                Err(_) => return,
            },
            Ok(()) = heard.changed() => true,
            () = next => false,
        };
    }
}
