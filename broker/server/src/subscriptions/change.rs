//! Adds and removes the subscriptions of a connection, in its hub, and in the node's directory and roster.

use std::time::{Duration, Instant};

use carillon_hub::{Seat, SubscriptionKind};
use carillon_proto::trail::Space;

use crate::{Shard, connection::Connection, observe::trail::Fact};

/// Subscribes a connection and updates the node's directory. It never fails, whatever the length or number of
/// the names: an error would end Socket.IO's adapters, and after a disconnect they would subscribe again.
pub(crate) fn subscribe(shard: &Shard, seat: Seat, kind: SubscriptionKind, name: &[u8]) {
    if shard.hub.borrow_mut().subscribe(seat, kind, name) {
        shard.node.directory.add(kind, name, shard.index);
        let Some(connection) = shard.connections.get(seat) else { return };
        shard.enter_name(&connection, kind, name);
        record(shard, &connection, (kind.into(), name), Fact::Subscribed);
    }
}

/// Removes a subscription.
pub(crate) fn unsubscribe(shard: &Shard, seat: Seat, kind: SubscriptionKind, name: &[u8]) {
    if shard.hub.borrow_mut().unsubscribe(seat, kind, name) {
        shard.node.directory.remove(kind, name, shard.index);
        let Some(connection) = shard.connections.get(seat) else { return };
        shard.strike_name(&connection, kind, name);
        record(shard, &connection, (kind.into(), name), Fact::Unsubscribed);
    }
}

/// Tells traces of a change. A session that has lost its connection gets the missed messages at its next node.
fn record(shard: &Shard, connection: &Connection, name: (Space, &[u8]), fact: Fact) {
    let (hub, seat) = (shard.hub.borrow(), connection.seat);
    let is_move = hub.is_replaying(seat) || hub.is_silenced(seat) && connection.publisher.get().is_some();
    shard.trails.borrow_mut().changed(connection, name, fact, is_move);
}

/// Removes any subscription of a kind and returns its name.
fn unsubscribe_any(shard: &Shard, seat: Seat, kind: SubscriptionKind) -> Option<Vec<u8>> {
    let name = shard.hub.borrow().any_subscription(seat, kind)?.to_vec();
    unsubscribe(shard, seat, kind, &name);
    Some(name)
}

/// How long a connection removes subscriptions before others get their turn. It is short, because hundreds of connections can do so
/// together: with a millisecond for each, 100 of them delayed all others by 189 ms.
const REMOVAL_TIME_IN_A_TURN: Duration = Duration::from_micros(50);

/// Removes all subscriptions of these kinds, and reports the name of each. Other connections run meanwhile.
pub(crate) async fn unsubscribe_in_turns(
    shard: &Shard,
    seat: Seat,
    kinds: &[SubscriptionKind],
    mut ended: impl FnMut(&[u8]),
) {
    let mut start = Instant::now();
    for &kind in kinds {
        while let Some(name) = unsubscribe_any(shard, seat, kind) {
            ended(&name);
            if start.elapsed() >= REMOVAL_TIME_IN_A_TURN {
                tokio::task::yield_now().await;
                start = Instant::now();
            }
        }
    }
}

/// Like [`unsubscribe_from_everything`], and lets other connections run meanwhile.
pub(crate) async fn unsubscribe_from_everything_in_turns(shard: &Shard, connection: &Connection) {
    unsubscribe_in_turns(shard, connection.seat, &SubscriptionKind::ALL, |_| {}).await;
    shard.set_numbered(connection, false);
}

/// Removes all subscriptions of a connection, with and without message numbers.
pub(crate) fn unsubscribe_from_everything(shard: &Shard, connection: &Connection) {
    for kind in SubscriptionKind::ALL {
        while unsubscribe_any(shard, connection.seat, kind).is_some() {}
    }
    shard.set_numbered(connection, false);
}
