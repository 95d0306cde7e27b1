//! A connection in a roster, and for how long it counts.

use std::collections::BTreeMap;

use carillon_proto::session::{ABSENCE_MAX, MOVE_TIME_MAX};

use super::{Nanos, Owner};
use crate::{SubscriptionKind, topics::TopicId};

pub(super) const ABSENCE: Nanos = ABSENCE_MAX.as_nanos() as Nanos;
pub(super) const MOVE_TIME: Nanos = MOVE_TIME_MAX.as_nanos() as Nanos;

/// Where a subscriber is. The order is that of [`SubscriberState::presence`](carillon_proto::peer::SubscriberState::presence).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// Its session has begun to move here, and may lack some of its names. Its earlier connection still counts.
    #[default]
    Restoring,
    /// It gets messages.
    Present,
    /// Its host does not answer. It keeps its connection and its messages.
    Silent,
    /// Its connection has ended without QUIT. Either it soon arrives at another node, or its process has ended.
    Moving,
    /// Its node has ended the connection. It gets its messages when it resumes.
    Stranded,
    /// Its session has ended.
    Quit,
}

impl Presence {
    pub(super) const ALL: [Self; 6] =
        [Self::Restoring, Self::Present, Self::Silent, Self::Moving, Self::Stranded, Self::Quit];

    /// Whether its connection has ended.
    pub(super) fn is_absent(self) -> bool {
        matches!(self, Self::Moving | Self::Stranded | Self::Quit)
    }
}

/// The state of a connection with subscriptions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Subscriber {
    /// Its number as a publisher, if it has a session.
    pub session: u64,
    /// The generation of the connection; 0 without a session.
    pub generation: u64,
    /// Whether it continues at another node if this one ends.
    pub outlives_node: bool,
    /// Where it is.
    pub presence: Presence,
    /// Since when. For one that is silent or stranded, that is its last sign of life.
    pub since: Nanos,
}

#[derive(Debug, Default)]
pub(super) struct RosterEntry {
    pub(super) owner: Owner,
    pub(super) client: u64,
    pub(super) who: Subscriber,
    /// The number of the change that has set `who`.
    pub(super) version: u64,
    /// Each with the number of its change.
    pub(super) names: BTreeMap<(SubscriptionKind, TopicId), u64>,
    /// When this node has learned that it has all its names.
    pub(super) arrived: Nanos,
    /// The same for the next connection of its session.
    pub(super) replaced: Option<Nanos>,
    /// On its own node: when it has last subscribed.
    pub(super) subscribed: Nanos,
    pub(super) is_removed: bool,
}

impl RosterEntry {
    pub(super) fn new(owner: Owner, client: u64) -> Self {
        Self { owner, client, ..Self::default() }
    }

    /// Lets another connection of its session count instead, if that is a later one with all its names. Returns whether that is new.
    ///
    /// Counts go on waiting for one that ends in a move: its sidecar may have closed it for a gap, and its library then subscribes again.
    pub(super) fn replace_by(&mut self, next: &Self) -> bool {
        let replaces = self.replaced.is_none()
            && next.who.generation > self.who.generation
            && next.who.presence != Presence::Restoring
            && (self.who.presence, next.who.presence) != (Presence::Moving, Presence::Quit);
        if replaces {
            self.replaced = Some(next.arrived);
        }
        replaces
    }

    /// Whether nobody expects it any longer. `ended` is the end of its node.
    pub(super) fn is_over(&self, ended: Option<Nanos>, now: Nanos) -> bool {
        let Subscriber { presence, since, outlives_node, .. } = self.who;
        let until = match (presence, ended) {
            (Presence::Moving, _) => since + MOVE_TIME,
            (Presence::Stranded | Presence::Quit, _) => since + ABSENCE,
            (_, None) => return false,
            (_, Some(_)) if !outlives_node => return true,
            (Presence::Silent, Some(_)) => since + ABSENCE,
            (Presence::Restoring | Presence::Present, Some(ended)) => ended + ABSENCE,
        };
        now >= until
    }

    /// Whether it would have got messages after its node has ended.
    pub(super) fn is_missed(&self) -> bool {
        self.who.outlives_node
            && self.replaced.is_none()
            && !self.names.is_empty()
            && matches!(self.who.presence, Presence::Present | Presence::Silent | Presence::Stranded)
    }

    /// Whether it needs no more attention. Only its own node removes an absent one.
    pub(super) fn is_settled(&self, ended: Option<Nanos>, now: Nanos, is_own: bool) -> bool {
        let is_connected = ended.is_none() && !self.who.presence.is_absent();
        match self.replaced {
            None => is_connected,
            // A node counts a connection for as long as it has it.
            Some(replaced) => !is_connected && !is_own && now >= replaced + MOVE_TIME,
        }
    }
}
