//! The links of a shard.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use carillon_proto::link::{BEAT, NodeState};
use carillon_system::{chores, lock::lock};

use super::Link;
use crate::{CloseReason, Shard, resume::home};

#[derive(Debug, Default)]
pub(crate) struct Links {
    all: RefCell<Vec<Rc<Link>>>,
    /// Those with new output in this turn.
    pub(super) due: RefCell<Vec<Rc<Link>>>,
    /// The task for the signs of life runs.
    is_beating: Cell<bool>,
}

/// A link among those of its shard. Dropping it ends the lanes, however the link's task ends.
pub(super) struct Member {
    pub(super) shard: Rc<Shard>,
    pub(super) link: Rc<Link>,
}

impl Links {
    pub(super) fn add(shard: &Rc<Shard>, link: Rc<Link>) -> Member {
        shard.links.all.borrow_mut().push(Rc::clone(&link));
        shard.node.links.fetch_add(1, Relaxed);
        if !shard.links.is_beating.replace(true) {
            shard.node.tasks.spawn_local("signs of life", beat(Rc::clone(shard)));
        }
        Member { shard: Rc::clone(shard), link }
    }

    fn all(&self) -> Vec<Rc<Link>> {
        self.all.borrow().clone()
    }

    /// Writes what this turn has for each link.
    pub(crate) fn write_due(&self, shard: &Shard) {
        while let Some(link) = { self.due.borrow_mut().pop() } {
            link.write_due(shard);
        }
    }

    /// Called once a second, and when the node begins to drain.
    pub(crate) fn tick(&self, shard: &Shard, now: Instant) {
        let state = state_of(shard);
        self.all().iter().for_each(|link| link.tick(shard, &state, now));
    }

    pub(crate) fn close_all(&self, reason: CloseReason) {
        self.all().iter().for_each(|link| link.close(reason));
    }

    /// Frees the memory of a link in which nobody has logged in. Returns false if there is none.
    pub(crate) fn close_one_of_a_stranger(&self, shard: &Shard) -> bool {
        let has_passwords = !shard.users.borrow().default_user().is_open();
        let link = self
            .all()
            .into_iter()
            .find(|link| has_passwords && link.held.get() > 0 && !link.has_login(shard));
        link.inspect(|link| link.close(CloseReason::MemoryBudget)).is_some()
    }
}

/// Sends the signs of life, until the shard has no link.
async fn beat(shard: Rc<Shard>) {
    let mut beats = chores::every(BEAT);
    while !shard.links.all.borrow().is_empty() {
        beats.tick().await;
        let state = state_of(&shard);
        for link in shard.links.all() {
            // Behind blocked output, it would only be outdated.
            let is_blocked = link.output.borrow().is_blocked();
            link.tell_state(&state, !is_blocked);
        }
    }
    shard.links.is_beating.set(false);
}

/// What the node says about itself.
pub(super) fn state_of(shard: &Shard) -> NodeState {
    let node = &shard.node;
    NodeState {
        cluster: lock(&node.cluster_id).clone(),
        period: node.keys.period(),
        needs_login: !shard.users.borrow().default_user().is_open(),
        is_leaving: shard.is_draining.get(),
        received_bytes: None,
        standing: home::standing(node),
        has_bookmarks: node.bookmarks.has_any(Instant::now()),
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let Self { shard, link } = self;
        link.close(CloseReason::Panic);
        let reason = link.end.get().unwrap_or(CloseReason::Panic);
        tracing::debug!(addr = link.ends.peer, reason = reason.label(), "link closed");
        super::lost::watch(shard, link, reason);
        // The lanes are not the cause, so their clients must be able to move.
        let of_lanes = if reason.lets_relay_move() { reason } else { CloseReason::ClientReset };
        link.connections().iter().for_each(|connection| shard.cut_off(connection, of_lanes));
        link.stream.give_up_after(Duration::from_millis(shard.node.settings.user_timeout_ms));
        // The socket stays open until the last lane has ended.
        let _ = link.stream.cut();
        shard.links.all.borrow_mut().retain(|other| !Rc::ptr_eq(other, link));
        shard.node.release_link();
    }
}
