//! Keeps the order of a sidecar's messages when it moves, also if its clients have several connections.
//!
//! A PUBLISH gets its reply without a silent peer. The next one, through another node, could reach that peer first.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    pin::Pin,
    task::Context,
};

use carillon_proto::{
    link::{self, Kind, LinkError},
    position::{Origin, Stamp},
};
use tokio::sync::oneshot;

use crate::{Shard, resume::relay::until_everywhere};

/// Limit for the nodes that a sidecar has just left. A link needs no login.
const ORIGINS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Order {
    /// A peer may lack the messages of the lanes up to this one, although they have their replies.
    lacked: Cell<Option<Stamp>>,
    /// What the sidecar has last heard about that.
    told: Cell<Option<Stamp>>,
    /// The last message of each origin for which the lanes wait, apart from that of `asking`.
    awaited: RefCell<BTreeMap<Origin, u64>>,
    /// The questions about one message. They end with the link.
    asking: RefCell<Option<oneshot::Receiver<()>>>,
}

impl Order {
    /// A publish of a lane gets its reply. Those of other clients must not count: they would delay a sidecar that has long left this node.
    pub(super) fn note_published(&self, lacked: Option<Stamp>) {
        self.lacked.set(lacked);
    }

    /// Call it before each round, which may have such a reply.
    pub(super) fn tell_lacked(&self, shard: &Shard, frames: &mut Vec<u8>) {
        self.lacked.set(shard.node.lacked.get().and(self.lacked.get()));
        if self.told.replace(self.lacked.get()) != self.lacked.get() {
            link::write_stamp(frames, Kind::Lacked, self.lacked.get());
        }
    }

    /// Lets the lanes publish only when all nodes have this message. [`poll`](Self::poll) must follow.
    pub(super) fn publish_after(&self, stamp: Option<Stamp>) -> Result<(), LinkError> {
        let mut awaited = self.awaited.borrow_mut();
        let stamp =
            stamp.filter(|_| awaited.len() < ORIGINS_MAX).ok_or(LinkError::Unexpected(Kind::After))?;
        awaited.insert(stamp.origin, stamp.number);
        Ok(())
    }

    pub(super) fn holds_publishers(&self) -> bool {
        self.asking.borrow().is_some() || !self.awaited.borrow().is_empty()
    }

    /// Continues the wait. Returns whether it has just ended.
    pub(super) fn poll(&self, shard: &Shard, context: &mut Context<'_>) -> bool {
        let (was_held, asking) = (self.holds_publishers(), &mut *self.asking.borrow_mut());
        while asking.as_mut().is_none_or(|answer| Pin::new(answer).poll(context).is_ready()) {
            let next = self.awaited.borrow_mut().pop_first();
            *asking = next.map(|(origin, number)| until_everywhere(shard, Stamp { origin, number }, None));
            if asking.is_none() {
                return was_held;
            }
        }
        false
    }
}
