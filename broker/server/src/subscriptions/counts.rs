//! This node's part of a count of subscribers. It names those with a session, because they can be at two nodes, or between two.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use ahash::RandomState;
use bytes::Bytes;
use carillon_hub::SubscriptionKind;
use carillon_proto::{
    peer::{Counts, SubscribedSessions},
    session::MOVE_TIME_MAX,
};

use crate::{Node, Shard, resume::relay};

/// Limit for the names that are counted on the asking thread, which may be the one that extends the lease.
const COUNTED_AT_ONCE: usize = 256;

/// Limit for the remembered subscriptions of a shard. Counts do not wait for further ones, unless the whole node is gone.
const MOVING_MAX: usize = 256 * 1024;

/// Stands for the hash of any name.
const ANY_NAME: u64 = 0;

/// The subscriptions of sessions that have just lost their connection to a shard.
#[derive(Debug, Default)]
pub(crate) struct Moving {
    /// Until when each is expected at another node, by the hash of its name and by its session.
    until: BTreeMap<(u64, u64), Instant>,
    hasher: RandomState,
}

impl Moving {
    pub(crate) fn add(&mut self, kind: SubscriptionKind, name: &[u8], session: u64) {
        if self.until.len() < MOVING_MAX {
            let until = Instant::now() + MOVE_TIME_MAX;
            self.until
                .extend([ANY_NAME, self.hasher.hash_one((kind, name))].map(|hash| ((hash, session), until)));
        }
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.until.retain(|_, until| now < *until);
    }

    fn sessions(&self, kind: SubscriptionKind, name: &[u8], now: Instant) -> Vec<u64> {
        self.under(self.hasher.hash_one((kind, name)), now)
    }

    fn under(&self, hash: u64, now: Instant) -> Vec<u64> {
        let all = self.until.range((hash, 0)..=(hash, u64::MAX));
        all.filter(|(_, until)| now < **until).map(|((_, session), _)| *session).collect()
    }
}

impl Node {
    /// Whether counts leave out a subscriber of the directory, because its host is silent.
    pub(crate) fn has_given_up(&self) -> bool {
        self.total(|shard| shard.given_up.load(Relaxed)) > 0
    }

    /// The subscribers of each name on this node; `None` if it stops.
    pub async fn count_subscribers(
        &self,
        kind: SubscriptionKind,
        names: Vec<Bytes>,
        wants_roster: bool,
    ) -> Option<Counts> {
        let mut all = Counts {
            clients: self.clients() as u64,
            roster: wants_roster.then(Default::default),
            records: wants_roster.then(Default::default),
            is_settled: self.gate.admits() && self.gate.admitting_time() >= MOVE_TIME_MAX,
            ..Counts::default()
        };
        if !wants_roster
            && !self.has_resuming_clients()
            && !self.has_given_up()
            && names.len() <= COUNTED_AT_ONCE
        {
            all.counts = names.iter().map(|name| self.directory.subscribers(kind, name)).collect();
            return Some(all);
        }
        (all.counts, all.sessions) = (vec![0; names.len()], vec![SubscribedSessions::default(); names.len()]);
        let names = Arc::new(names);
        for answer in self.ask_shards(None, move |shard| {
            let records = wants_roster.then(|| shard.subscriber_records(names.is_empty()));
            (of_shard(shard, kind, &names), wants_roster.then(|| roster(shard)), records)
        }) {
            let (of_names, roster, records) = answer.await.ok()?;
            all.records.iter_mut().zip(records).for_each(|(sum, records)| sum.all.extend(records));
            all.counts.iter_mut().zip(&of_names).for_each(|(sum, (count, _))| *sum += count);
            let lists = of_names.into_iter().map(|(_, sessions)| sessions).chain(roster);
            for (sum, list) in all.sessions.iter_mut().chain(&mut all.roster).zip(lists) {
                sum.present.extend(list.present);
                sum.moving.extend(list.moving);
            }
        }
        Some(all)
    }
}

/// A session that is being restored may still lack some of its names.
fn roster(shard: &Shard) -> SubscribedSessions {
    let hub = shard.hub.borrow();
    let outlives_node = |seat| shard.connections.get(seat).is_some_and(|one| relay::is_on_socket(&one));
    let present = shard
        .connections
        .publishers(|seat| hub.counts(seat).any() && !hub.is_replaying(seat) && outlives_node(seat));
    SubscribedSessions { present, moving: shard.moving.borrow().under(ANY_NAME, Instant::now()) }
}

fn of_shard(shard: &Shard, kind: SubscriptionKind, names: &[Bytes]) -> Vec<(u64, SubscribedSessions)> {
    let (hub, moving, now) = (shard.hub.borrow(), shard.moving.borrow(), Instant::now());
    let mut given_up = shard.given_up.borrow().clone();
    given_up.retain(|(seat, client)| shard.connections.of_client(*seat, *client).is_some());
    let of_name = |name: &Bytes| {
        let (count, numbered) = hub.subscribers_of_name(kind, name);
        let count =
            count - given_up.iter().filter(|(seat, _)| hub.has_name(*seat, kind, name)).count() as u64;
        let counted = numbered.filter(|seat| given_up.binary_search_by_key(seat, |(seat, _)| *seat).is_err());
        let present =
            counted.filter_map(|seat| Some(shard.connections.get(seat)?.publisher.get()?.0)).collect();
        (count, SubscribedSessions { present, moving: moving.sessions(kind, name, now) })
    };
    names.iter().map(of_name).collect()
}
