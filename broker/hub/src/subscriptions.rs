//! The subscriptions of connections, and their memory.

use super::{Hub, Numbered, Seat, SubscriptionKind, id_set::IdSet};

/// Memory of a subscription without its name, in bytes: entries in the tables of the connection, the channel
/// and the node's directory. About what `compare --single --only idle` measures.
const SUBSCRIPTION_BYTES: usize = 160;

/// Number of copies of a name for all its subscribers together: in the hub and in the node's directory.
const NAME_COPIES: usize = 2;

/// A list passes this many unused ids in the time in which it shows one subscription.
const IDS_FOR_A_SUBSCRIPTION: usize = 16;

/// The subscriptions of one connection.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    channels: IdSet,
    patterns: IdSet,
    shard_channels: IdSet,
    /// Their approximate memory.
    pub(super) bytes: usize,
    /// The subscriptions are being removed, and no longer count.
    is_given_up: bool,
}

impl Subscriptions {
    fn of(&mut self, kind: SubscriptionKind) -> &mut IdSet {
        match kind {
            SubscriptionKind::Channel => &mut self.channels,
            SubscriptionKind::Pattern => &mut self.patterns,
            SubscriptionKind::ShardChannel => &mut self.shard_channels,
        }
    }
}

/// The numbers of subscriptions of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionCounts {
    /// Channels.
    pub channels: usize,
    /// Patterns.
    pub patterns: usize,
    /// Shard channels.
    pub shard_channels: usize,
}

impl SubscriptionCounts {
    /// The number in confirmations for `kind`: channels and patterns count together.
    pub fn confirmed(self, kind: SubscriptionKind) -> usize {
        match kind {
            SubscriptionKind::Channel | SubscriptionKind::Pattern => self.channels + self.patterns,
            SubscriptionKind::ShardChannel => self.shard_channels,
        }
    }

    /// Their sum.
    pub fn all(self) -> usize {
        self.channels + self.patterns + self.shard_channels
    }

    /// Whether the connection has subscriptions.
    pub fn any(self) -> bool {
        self.all() > 0
    }
}

impl Hub {
    /// The numbers of subscriptions of `seat`.
    pub fn counts(&self, seat: Seat) -> SubscriptionCounts {
        self.clients[seat].subscriptions.as_ref().map_or_else(SubscriptionCounts::default, |subscriptions| {
            SubscriptionCounts {
                channels: subscriptions.channels.len(),
                patterns: subscriptions.patterns.len(),
                shard_channels: subscriptions.shard_channels.len(),
            }
        })
    }

    /// Subscribes `seat` to `name`. Returns false if the subscription exists.
    pub fn subscribe(&mut self, seat: Seat, kind: SubscriptionKind, name: &[u8]) -> bool {
        let is_numbered = self.clients[seat].numbered != Numbered::No;
        let tables = if is_numbered { &mut self.numbered } else { &mut self.tables };
        let id = tables.intern(kind, name);
        let subscriptions = self.clients[seat].subscriptions.get_or_insert_default();
        if !subscriptions.of(kind).insert(id, &self.hasher) {
            return false;
        }
        let name_bytes = NAME_COPIES * name.len();
        subscriptions.bytes += SUBSCRIPTION_BYTES + name_bytes;
        if subscriptions.is_given_up {
            self.given_up_bytes += SUBSCRIPTION_BYTES + name_bytes;
        }
        let is_first = tables.names(kind).subscribers(id).is_empty();
        self.subscription_bytes += SUBSCRIPTION_BYTES + if is_first { name_bytes } else { 0 };
        self.numbered_subscriptions += usize::from(is_numbered);
        tables.add(kind, id, seat);
        true
    }

    /// Removes the subscription of `seat` to `name`. Returns false if there is none.
    pub fn unsubscribe(&mut self, seat: Seat, kind: SubscriptionKind, name: &[u8]) -> bool {
        let is_numbered = self.clients[seat].numbered != Numbered::No;
        let tables = if is_numbered { &mut self.numbered } else { &mut self.tables };
        let Some(id) = tables.find(kind, name) else { return false };
        let Some(subscriptions) = &mut self.clients[seat].subscriptions else { return false };
        if !subscriptions.of(kind).remove(id) {
            return false;
        }
        let name_bytes = NAME_COPIES * name.len();
        subscriptions.bytes -= SUBSCRIPTION_BYTES + name_bytes;
        if subscriptions.is_given_up {
            self.given_up_bytes -= SUBSCRIPTION_BYTES + name_bytes;
        }
        let is_last = tables.names(kind).subscribers(id).len() == 1;
        self.subscription_bytes -= SUBSCRIPTION_BYTES + if is_last { name_bytes } else { 0 };
        self.numbered_subscriptions -= usize::from(is_numbered);
        tables.remove(kind, id, seat);
        true
    }

    /// The name of any subscription of `seat`, to remove all one by one.
    pub fn any_subscription(&self, seat: Seat, kind: SubscriptionKind) -> Option<&[u8]> {
        self.subscriptions(seat, kind).next_back()
    }

    /// The names to which `seat` has subscribed, in any order.
    pub fn subscriptions(
        &self,
        seat: Seat,
        kind: SubscriptionKind,
    ) -> impl DoubleEndedIterator<Item = &[u8]> {
        let client = &self.clients[seat];
        let tables = if client.numbered == Numbered::No { &self.tables } else { &self.numbered };
        client.subscriptions.as_deref().into_iter().flat_map(move |own| {
            let ids = match kind {
                SubscriptionKind::Channel => &own.channels,
                SubscriptionKind::Pattern => &own.patterns,
                SubscriptionKind::ShardChannel => &own.shard_channels,
            };
            ids.iter().map(move |id| tables.name(kind, id))
        })
    }

    /// Shows about `count` subscriptions, and returns where to continue. A list that begins at 0 has each subscription that lasts until its end.
    pub fn list(
        &self,
        from: usize,
        count: usize,
        mut show: impl FnMut(SubscriptionKind, &[u8], Seat),
    ) -> Option<usize> {
        let all = [&self.tables, &self.numbered]
            .map(|tables| SubscriptionKind::ALL.map(|kind| (kind, tables.names(kind))));
        let (all, mut work) = (all.as_flattened(), 0);
        for id in from..all.iter().map(|(_, names)| names.ids_end()).max()? {
            if work >= count * IDS_FOR_A_SUBSCRIPTION {
                return Some(id);
            }
            work += 1;
            for (kind, (name, seats)) in all.iter().filter_map(|(kind, names)| Some((*kind, names.get(id)?)))
            {
                seats.iter().for_each(|seat| show(kind, name, seat));
                work += seats.len() * IDS_FOR_A_SUBSCRIPTION;
            }
        }
        None
    }

    /// Stops counting the memory of the subscriptions of `seat`, which will be removed one by one.
    pub fn give_up(&mut self, seat: Seat) {
        if let Some(own) = &mut self.clients[seat].subscriptions
            && !std::mem::replace(&mut own.is_given_up, true)
        {
            self.given_up_bytes += own.bytes;
        }
    }
}
