//! Notices a sidecar that was killed. It cannot report that, and its successor does not know.

use std::{rc::Rc, time::Duration};

use carillon_status::Trouble;
use carillon_system::lock::lock;

use super::Link;
use crate::{CloseReason, Loss, Shard};

/// A sidecar that has only given up its link has restored its subscribers by then.
const RETURN_TIME: Duration = Duration::from_secs(5);

/// A link has ended. If the sidecar has closed it, and none of its subscribers returns, they have missed messages.
pub(super) fn watch(shard: &Rc<Shard>, link: &Link, reason: CloseReason) {
    // Only a member has rosters.
    if !shard.node.is_member || !matches!(reason, CloseReason::ClientClosed | CloseReason::ClientReset) {
        return;
    }
    let subscribers = link.connections().into_iter().filter(|one| shard.hub.borrow().counts(one.seat).any());
    let sessions: Vec<_> = subscribers.filter_map(|one| one.publisher.get()).collect();
    if sessions.is_empty() {
        return;
    }
    let (node, addr, fences) = (shard.node.clone(), link.ends.peer.clone(), shard.node.gate.fences());
    shard.node.tasks.spawn_local("lost sidecar", async move {
        tokio::time::sleep(RETURN_TIME).await;
        let is_current = node.gate.is_open() && node.gate.fences() == fences && !node.is_stopping();
        let has_returned =
            |(session, generation): &(u64, u64)| lock(&node.rosters).has_returned(*session, *generation);
        if is_current && !sessions.iter().any(has_returned) {
            node.losses.note(Loss::Sidecar, 1, Trouble::SidecarLost { addr, subscribers: sessions.len() });
        }
    });
}
