//! Closes the subscribers who may have missed messages of a bridge: when it says so, and when it is gone without a word.

mod carriers;

use std::{
    rc::Rc,
    sync::{Arc, Mutex},
    time::Instant,
};

use bytes::Bytes;
use carillon_hub::{Glob, Message, SubscriptionKind};
use carillon_proto::{bridge::BridgeNews, message::BRIDGE_CHANNEL, session::ABSENCE_MAX};
use carillon_system::{chores, lock::lock};

use self::carriers::{Carriers, kept};
use crate::{CloseReason, Node, Shard, connection::Connection};

/// What a node knows of bridges.
#[derive(Debug, Default)]
pub(crate) struct Bridges {
    carriers: Mutex<Carriers>,
    /// The time and the pattern of the last loss.
    lost: Mutex<Option<(Instant, Bytes)>>,
}

impl Bridges {
    /// The ids of the bridges with this pattern that have fallen silent, and for which no other one has answered.
    pub(crate) fn silent(&self, pattern: &[u8]) -> Vec<u64> {
        lock(&self.carriers).silent(pattern)
    }

    /// The pattern of a loss that a subscriber without a node may have slept through.
    fn recently_lost(&self) -> Option<Bytes> {
        lock(&self.lost).clone().filter(|(at, _)| at.elapsed() < ABSENCE_MAX).map(|(_, pattern)| pattern)
    }
}

impl Node {
    /// Must see each message of the cluster once.
    #[inline]
    pub(crate) fn hear_bridges(&self, message: Message<'_>) {
        if message.channel == BRIDGE_CHANNEL {
            self.follow_bridge(message.payload);
        }
    }

    #[cold]
    fn follow_bridge(&self, payload: &[u8]) {
        match BridgeNews::parse(payload) {
            Some(BridgeNews::Carries { bridge, pattern }) => {
                lock(&self.bridges.carriers).hear(bridge, pattern);
            }
            Some(BridgeNews::Ended { bridge }) => lock(&self.bridges.carriers).end(bridge),
            Some(BridgeNews::Lost { pattern }) => self.lose_bridged(kept(pattern)),
            None => {}
        }
    }

    fn lose_bridged(&self, pattern: Bytes) {
        let has_other = self.bridges.recently_lost().is_some_and(|other| other != pattern);
        *lock(&self.bridges.lost) =
            Some((Instant::now(), if has_other { "*".into() } else { pattern.clone() }));
        self.on_each_shard(move |shard| {
            let glob = Glob::new(&pattern);
            for connection in shard.connections.all() {
                if shard.hears_bridge(&connection, &glob, &pattern) {
                    shard.revoke(&connection, CloseReason::BridgeLost);
                }
            }
        });
    }
}

impl Shard {
    /// Whether a resuming client has a gap because of a bridge. It was closed for that, or had no node at the time.
    ///
    /// A session that has not moved continues for a client that was closed already.
    pub(crate) fn has_missed_bridged(&self, connection: &Connection) -> bool {
        connection.state.borrow().movable.as_ref().is_none_or(|movable| movable.has_moved)
            && (self.node.bridges.recently_lost())
                .is_some_and(|pattern| self.hears_bridge(connection, &Glob::new(&pattern), &pattern))
    }

    /// Whether a bridge with this pattern can have a message for the connection, which is not that of a bridge itself.
    fn hears_bridge(&self, connection: &Connection, glob: &Glob, pattern: &[u8]) -> bool {
        let (hub, seat) = (self.hub.borrow(), connection.seat);
        let hears = |kind| {
            let is_pattern = kind == SubscriptionKind::Pattern;
            hub.subscriptions(seat, kind)
                .any(|name| if is_pattern { may_overlap(name, pattern) } else { glob.matches(name) })
        };
        !hub.has_name(seat, SubscriptionKind::Channel, BRIDGE_CHANNEL)
            && SubscriptionKind::ALL.into_iter().any(hears)
    }
}

/// Two patterns have no channel in common if their literal starts differ.
fn may_overlap(one: &[u8], other: &[u8]) -> bool {
    let is_literal = |byte: &u8| !b"*?[\\".contains(byte);
    one.iter()
        .zip(other)
        .take_while(|(one, other)| is_literal(one) && is_literal(other))
        .all(|(one, other)| one == other)
}

/// Gives up the bridges that are gone. The count of their subscriptions is right or late, so a bridge that only changes its node is spared.
pub(crate) async fn watch(shard: Rc<Shard>) {
    let (node, mut interval) = (Arc::clone(&shard.node), chores::every(chores::SECOND));
    loop {
        interval.tick().await;
        if !lock(&node.bridges.carriers).tick(node.gate.admits()) {
            continue;
        }
        let subscribers = match node.census.get() {
            Some(census) => {
                census.counts(SubscriptionKind::Channel, vec![BRIDGE_CHANNEL.into()]).await.iter().sum()
            }
            None => node.directory.subscribers(SubscriptionKind::Channel, BRIDGE_CHANNEL),
        };
        let gone = lock(&node.bridges.carriers).give_up(subscribers > 0);
        for pattern in gone {
            tracing::warn!(pattern = %pattern.escape_ascii(), "a bridge is gone; closing the subscribers of its channels");
            node.lose_bridged(pattern);
        }
    }
}
