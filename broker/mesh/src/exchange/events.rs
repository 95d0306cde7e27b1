//! What the exchange reports to the membership.

use super::{Exchange, LossReason};
use crate::Nanos;

/// An event of the data plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlaneEvent {
    /// A peer of the view does not keep up with this node.
    Lags {
        /// The reporting incarnation of this node. Reports of earlier ones are outdated.
        by: u64,
        /// The peer.
        node: u64,
        /// Its incarnation.
        incarnation: u64,
        /// Publishers wait for the peer, which therefore has every message with a reply.
        is_awaited: bool,
    },
    /// The voters have changed. Most of them lack messages with a reply, and would vouch for each other. This node must leave, so that they
    /// complete its messages.
    Stranded {
        /// The incarnation of this node that has sent them.
        by: u64,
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

    /// The events about peers or a majority that lack messages, and peers that do not answer about a departed node. They repeat as long as
    /// that lasts.
    pub fn events(&self, now: Nanos) -> impl Iterator<Item = PlaneEvent> {
        let by = self.incarnation;
        let laggards = self.outbound.laggards(now).map(|peer| (peer, self.outbound.has_all_answered(peer)));
        let peers =
            laggards.chain(self.late_witnesses(now).map(|peer| (peer, false))).filter(|_| self.is_in());
        let stranded = self.outbound.is_stranded(now).then_some(PlaneEvent::Stranded { by });
        peers
            .map(move |((node, incarnation), is_awaited)| PlaneEvent::Lags {
                by,
                node,
                incarnation,
                is_awaited,
            })
            .chain(stranded)
    }

    /// Whether the [`events`](Self::events) cannot wait for the next tick: publishers would wait. True once for each tick.
    pub fn has_urgent_events(&mut self, now: Nanos) -> bool {
        self.outbound.is_filled_by_a_peer(now) && !std::mem::replace(&mut self.has_hurried, true)
    }
}
