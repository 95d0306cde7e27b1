//! What the exchange reports to the membership.

use super::{Exchange, LossReason};
use crate::Nanos;

/// An event of the data plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlaneEvent {
    /// A peer of the view has lacked messages for the eviction time, or is given up.
    Lags {
        /// The reporting incarnation of this node. Reports of earlier ones are outdated.
        by: u64,
        /// The peer.
        node: u64,
        /// Its incarnation.
        incarnation: u64,
    },
    /// Messages of a departed node are, or may be, lost to this node, which must be fenced.
    Hole {
        /// The incarnation of this node that lacks them.
        by: u64,
        /// The departed node.
        node: u64,
        /// The reason.
        reason: LossReason,
    },
    /// A peer lacks messages and stays in the view: this node must leave, so that others complete its
    /// messages.
    Stuck {
        /// The reporting incarnation of this node.
        by: u64,
        /// The peer.
        node: u64,
    },
}

/// The progress of the data plane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlaneProgress {
    /// The current incarnation.
    pub incarnation: u64,
    /// The epoch of the installed view.
    pub epoch: u64,
    /// Whether the first message number of every other member is known.
    pub is_complete: bool,
}

impl<T> Exchange<T> {
    /// How far this node is ready to deliver.
    pub fn progress(&self) -> PlaneProgress {
        PlaneProgress {
            incarnation: self.incarnation,
            epoch: self.view.epoch,
            is_complete: self.is_complete(),
        }
    }

    /// The events about peers that lack messages. They repeat as long as that lasts.
    pub fn events(&self, now: Nanos) -> impl Iterator<Item = PlaneEvent> {
        let by = self.incarnation;
        let lagging =
            self.laggards(now).map(move |(node, incarnation)| PlaneEvent::Lags { by, node, incarnation });
        lagging.chain(self.stuck(now).map(|(node, _)| PlaneEvent::Stuck { by, node }))
    }
}
