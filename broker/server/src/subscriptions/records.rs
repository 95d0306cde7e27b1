//! What the other nodes must know of this node's subscribers with a session, to count them if it fails.

use std::{collections::VecDeque, time::Instant};

use carillon_hub::{SubscriptionKind, subscription_digest};
use carillon_proto::{peer::SubscriberRecord, session::ABSENCE_MAX};

use crate::{CloseReason, Shard, access, connection::Connection, resume::relay};

/// Limits for the names of one kind in a record, and for those in all records of a shard. A subscriber beyond them counts for every name of the kind.
const NAMES_MAX: usize = 256;
const ALL_NAMES_MAX: usize = 16 * 1024;

/// Limit for the records of ended connections.
const ENDED_MAX: usize = 16 * 1024;

/// The records of a shard's connections that have recently ended, each with the time of its end.
#[derive(Debug, Default)]
pub(crate) struct EndedRecords {
    records: VecDeque<(SubscriberRecord, Instant)>,
    names: usize,
}

impl EndedRecords {
    pub(crate) fn expire(&mut self, now: Instant) {
        let expired = self.records.partition_point(|(_, ended)| now >= *ended + ABSENCE_MAX);
        self.names -= self.records.drain(..expired).map(|(record, _)| record.names.len()).sum::<usize>();
    }
}

impl Shard {
    /// The records of all connections, with or without their names.
    pub(super) fn subscriber_records(&self, wants_names: bool) -> Vec<SubscriberRecord> {
        let (ended, mut room) = (self.ended_records.borrow(), ALL_NAMES_MAX);
        let connections = self.connections.all();
        let present = connections.iter().filter_map(|one| {
            let record = self.record_of(one)?;
            let names = if wants_names { self.digests_of(one, room) } else { Vec::new() };
            room = room.saturating_sub(names.len());
            Some(SubscriberRecord { names, ..record })
        });
        let ended = ended.records.iter().filter(|(record, _)| wants_names || !record.is_stranded);
        let aged = |(record, ended): &(SubscriberRecord, Instant)| SubscriberRecord {
            absent_ms: record.absent_ms + ended.elapsed().as_millis() as u64,
            ..record.clone()
        };
        present.chain(ended.map(aged)).collect()
    }

    /// A connection ends, and still has its subscriptions. If this node is the cause, the subscriber must go on counting. Otherwise it must not,
    /// although it may be in the last records of its previous node.
    pub(crate) fn record_end(&self, connection: &Connection, reason: CloseReason) {
        // A sidecar that has had no node for its client's QUIT sends it on a connection without subscriptions.
        let is_farewell = reason == CloseReason::Quit && !access::needs_auth(self, connection);
        let record = if is_farewell { record_without_names(connection) } else { self.record_of(connection) };
        let Some(record) = record.filter(|_| self.node.is_member) else { return };
        // A relay leaves a draining node by closing its side.
        let is_stranded = matches!(reason, CloseReason::Shutdown | CloseReason::Fenced)
            || reason == CloseReason::ClientClosed && self.is_draining.get();
        let has_moved = connection.state.borrow().movable.as_ref().is_some_and(|movable| movable.has_moved);
        let ended = &mut *self.ended_records.borrow_mut();
        if (is_stranded || has_moved) && ended.records.len() < ENDED_MAX {
            let room = ALL_NAMES_MAX.saturating_sub(ended.names);
            let names = if is_stranded { self.digests_of(connection, room) } else { Vec::new() };
            ended.names += names.len();
            ended.records.push_back((SubscriberRecord { names, is_stranded, ..record }, Instant::now()));
        }
    }

    /// `None` until the connection gets the messages of its session, and for a client that ends with this process.
    fn record_of(&self, connection: &Connection) -> Option<SubscriberRecord> {
        let (hub, seat) = (self.hub.borrow(), connection.seat);
        // The replay of a slow reader can last for minutes.
        let is_catching_up =
            || connection.state.borrow().movable.as_ref().is_some_and(|movable| movable.is_catching_up);
        record_without_names(connection).filter(|_| {
            hub.is_numbered(seat)
                && (!hub.is_replaying(seat) || is_catching_up())
                && relay::is_on_socket(connection)
        })
    }

    fn digests_of(&self, connection: &Connection, room: usize) -> Vec<u64> {
        let (hub, mut digests) = (self.hub.borrow(), Vec::new());
        let counts = hub.counts(connection.seat);
        for (kind, count) in [
            (SubscriptionKind::Channel, counts.channels),
            (SubscriptionKind::ShardChannel, counts.shard_channels),
        ] {
            if count > NAMES_MAX.min(room) {
                digests.push(subscription_digest(kind, None));
            } else {
                digests.extend(
                    hub.subscriptions(connection.seat, kind)
                        .map(|name| subscription_digest(kind, Some(name))),
                );
            }
        }
        digests
    }
}

fn record_without_names(connection: &Connection) -> Option<SubscriberRecord> {
    let (session, generation) = connection.publisher.get()?;
    let absent_ms = connection.outflow.host_silence(Instant::now()).as_millis() as u64;
    Some(SubscriberRecord { session, generation, absent_ms, ..SubscriberRecord::default() })
}
