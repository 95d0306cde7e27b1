//! Keeps the order of a sidecar's messages when it moves, also if its clients have several connections.
//!
//! A PUBLISH gets its reply without a silent peer. The next one, through another node, could reach that peer first.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use carillon_proto::{
    link::{self, Kind, LinkError},
    position::{Origin, Stamp},
};

use super::Link;
use crate::{Shard, resume::relay::until_everywhere};

/// Limit for the nodes that a sidecar has just left. A link needs no login.
const ORIGINS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Order {
    /// What the sidecar has last heard about the messages that a peer lacks.
    told: Cell<Option<Stamp>>,
    /// The last message of each origin for which the lanes wait. With any, a task asks the nodes.
    awaited: RefCell<BTreeMap<Origin, u64>>,
}

impl Order {
    /// Call it before each round, whose replies may be for these messages.
    pub(super) fn tell_lacked(&self, shard: &Shard, frames: &mut Vec<u8>) {
        let lacked = shard.node.lacked.get();
        if self.told.replace(lacked) != lacked {
            link::write_stamp(frames, Kind::Lacked, lacked);
        }
    }

    pub(super) fn holds_publishers(&self) -> bool {
        !self.awaited.borrow().is_empty()
    }

    fn first_awaited(&self) -> Option<Stamp> {
        self.awaited.borrow().first_key_value().map(|(&origin, &number)| Stamp { origin, number })
    }
}

impl Link {
    /// Lets the lanes publish only when all nodes have this message.
    pub(super) fn publish_after(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        stamp: Option<Stamp>,
    ) -> Result<(), LinkError> {
        let mut awaited = self.order.awaited.borrow_mut();
        let stamp =
            stamp.filter(|_| awaited.len() < ORIGINS_MAX).ok_or(LinkError::Unexpected(Kind::After))?;
        if awaited.is_empty() {
            shard.node.tasks.spawn_local("order of a link", Rc::clone(self).wait_for_peers(Rc::clone(shard)));
        }
        awaited.insert(stamp.origin, stamp.number);
        Ok(())
    }

    async fn wait_for_peers(self: Rc<Self>, shard: Rc<Shard>) {
        while let Some(stamp) = self.order.first_awaited().filter(|_| self.end.get().is_none()) {
            // The sender is dropped when the wait is over.
            let _ = until_everywhere(&shard, stamp, None).await;
            self.order.awaited.borrow_mut().retain(|&origin, &mut number| Stamp { origin, number } != stamp);
        }
        self.connections().iter().for_each(|connection| connection.wake());
    }
}
