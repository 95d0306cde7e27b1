//! Counts the subscribers of a name, and the receivers of a message.

use std::collections::BTreeSet;

use bytes::Bytes;
use carillon_proto::peer::{Counts, SubscribedSessions};

use super::{
    Nanos, Owner, Presence, Roster, Rosters, Slot,
    subscriber::{ABSENCE, MOVE_TIME, RosterEntry},
};
use crate::{ChannelKind, SubscriptionKind, id_set::IdSet};

/// How long a count waits for the subscribers without a session of a node that has ended. A library needs a few milliseconds to return.
const RECONNECT_TIME: Nanos = 120_000_000;

/// What the rosters say about the subscribers of a name.
#[derive(Debug, Default, PartialEq)]
pub struct Tally {
    /// The sessions that count, whatever happens to their nodes, and those that may arrive somewhere soon.
    pub sessions: SubscribedSessions,
    /// The node of each subscriber that ends with it. Only an answer of that node shows that it counts.
    pub bound_to: Vec<Owner>,
    /// Such a subscriber has just lost its node, and may return as another.
    pub is_reconnecting: bool,
}

impl Rosters {
    /// Whether this node has all of a roster.
    pub fn knows(&self, owner: Owner) -> bool {
        self.all.get(&owner).is_some_and(Roster::is_whole)
    }

    /// Whether a node of 0.4.0 has just ended. Nobody knows its subscribers until they arrive elsewhere.
    pub fn awaits_strangers(&self, now: Nanos) -> bool {
        self.all.values().any(|roster| roster.is_older && roster.ended.is_some_and(|at| now < at + MOVE_TIME))
    }

    /// The same for any node whose subscribers have not all arrived.
    pub fn awaits_any(&self, now: Nanos) -> bool {
        let awaits = |roster: &Roster, ended: Nanos| {
            let time = |entry: &RosterEntry| if entry.who.outlives_node { MOVE_TIME } else { RECONNECT_TIME };
            now < ended + MOVE_TIME && self.remaining(roster).any(|entry| now < ended + time(entry))
        };
        self.awaits_strangers(now)
            || self.all.values().any(|one| one.ended.is_some_and(|ended| awaits(one, ended)))
    }

    /// Whether a node may have a subscriber that has not moved away.
    pub fn may_have_subscribers(&self, owner: Owner) -> bool {
        !self.knows(owner) || self.remaining(&self.all[&owner]).next().is_some()
    }

    fn remaining(&self, roster: &Roster) -> impl Iterator<Item = &RosterEntry> {
        let entries = roster.clients.values().map(|slot| &self.entries[*slot]);
        entries.filter(|entry| !entry.names.is_empty() && entry.replaced.is_none())
    }

    /// The subscribers of exactly this name.
    pub fn tally(&self, kind: SubscriptionKind, name: &[u8], now: Nanos) -> Tally {
        let mut tally = Tally::default();
        for entry in self.subscribers(kind, name).filter(|entry| entry.replaced.is_none()) {
            let (who, ended) = (entry.who, self.all[&entry.owner].ended);
            match who.presence {
                Presence::Restoring | Presence::Quit => {}
                Presence::Silent if now >= who.since + ABSENCE => {}
                Presence::Present | Presence::Silent if !who.outlives_node => match ended {
                    None => tally.bound_to.push(entry.owner),
                    Some(ended) => tally.is_reconnecting |= now < ended + RECONNECT_TIME,
                },
                _ if entry.is_over(ended, now) => {}
                Presence::Moving => tally.sessions.moving.push(who.session),
                Presence::Present | Presence::Silent | Presence::Stranded => {
                    tally.sessions.present.push(who.session);
                }
            }
        }
        tally
    }

    /// This node's answer to a count of these names. A node of 0.4.0 can also ask for all sessions.
    pub fn own_counts(
        &self,
        kind: SubscriptionKind,
        names: &[Bytes],
        wants_roster: bool,
        now: Nanos,
    ) -> Counts {
        let of = |entries: &mut dyn Iterator<Item = &RosterEntry>| {
            let (mut count, mut sessions) = (0, SubscribedSessions::default());
            for entry in entries.filter(|entry| entry.owner == self.own && entry.replaced.is_none()) {
                let session = (entry.who.generation > 0).then_some(entry.who.session);
                match entry.who.presence {
                    Presence::Silent if now >= entry.who.since + ABSENCE => {}
                    Presence::Moving if !entry.is_over(None, now) => sessions.moving.extend(session),
                    Presence::Restoring | Presence::Moving | Presence::Quit => {}
                    Presence::Present | Presence::Silent | Presence::Stranded => {
                        count += 1;
                        sessions.present.extend(session);
                    }
                }
            }
            (count, sessions)
        };
        let (counts, sessions) = names.iter().map(|name| of(&mut self.subscribers(kind, name))).unzip();
        let mut all = self.sessions.iter().map(|(_, slot)| &self.entries[*slot]);
        Counts { counts, sessions, roster: wants_roster.then(|| of(&mut all).1), ..Counts::default() }
    }

    /// Whether a session is between two nodes or at two, or has just been.
    #[inline]
    pub fn has_unsettled(&self) -> bool {
        !self.unsettled.is_empty()
    }

    /// Whether such a session gets the messages of a channel. The sum of the nodes' own counts may then be wrong.
    pub fn is_unsettled(&self, kind: ChannelKind, channel: &[u8]) -> bool {
        self.hearing(kind, channel).any(|slot| self.unsettled.contains(&slot))
    }

    /// The receivers of a message of this time, except those that had a connection to this node then. The other nodes have
    /// `acknowledged` this many, which matters only if a roster is missing.
    pub fn receivers_elsewhere(
        &self,
        kind: ChannelKind,
        channel: &[u8],
        published: Nanos,
        acknowledged: u64,
    ) -> u64 {
        let entries = self.hearing(kind, channel).map(|slot| &self.entries[slot]);
        let is_elsewhere = |entry: &&RosterEntry| {
            if entry.owner == self.own {
                entry.who.presence.is_absent() && entry.who.since <= published
            } else {
                entry.arrived <= published || !entry.has_predecessor
            }
        };
        let known =
            entries.filter(is_elsewhere).filter(|entry| self.receives(entry, published)).count() as u64;
        if self.all.values().any(|one| one.is_in_view && !one.is_whole()) {
            known.max(acknowledged)
        } else {
            known
        }
    }

    /// The receivers whose connection to this node has just ended. The node of the publisher may not know that yet.
    pub fn receivers_just_left(&self, kind: ChannelKind, channel: &[u8], now: Nanos) -> u64 {
        let entries = self.hearing(kind, channel).map(|slot| &self.entries[slot]);
        let has_left = |entry: &&RosterEntry| entry.owner == self.own && entry.who.presence.is_absent();
        entries.filter(has_left).filter(|entry| self.receives(entry, now)).count() as u64
    }

    /// Whether there can be any.
    pub fn has_just_left(&self) -> bool {
        let has_left = |entry: &RosterEntry| entry.owner == self.own && entry.who.presence.is_absent();
        self.unsettled
            .iter()
            .map(|slot| &self.entries[*slot])
            .any(|one| has_left(one) && !one.names.is_empty())
    }

    fn receives(&self, entry: &RosterEntry, time: Nanos) -> bool {
        entry.who.presence != Presence::Restoring
            && entry.replaced.is_none_or(|replaced| time < replaced)
            && !entry.is_over(self.all[&entry.owner].ended, time)
    }

    fn subscribers(&self, kind: SubscriptionKind, name: &[u8]) -> impl Iterator<Item = &RosterEntry> {
        let slots = self.tables.find(kind, name).map(|topic| self.tables.names(kind).subscribers(topic));
        let entries = slots.into_iter().flat_map(IdSet::iter).map(|slot| &self.entries[slot]);
        entries.filter(|entry| !entry.is_removed)
    }

    /// The entry of each subscription that a message reaches.
    fn hearing<'a>(&'a self, kind: ChannelKind, channel: &'a [u8]) -> impl Iterator<Item = Slot> + 'a {
        let slots = self.tables.hearing(kind, channel).flat_map(|(_, slots)| slots.iter());
        slots.filter(|slot| !self.entries[*slot].is_removed)
    }
}

impl Tally {
    /// The number of the subscribers, and of the sessions that may still arrive. `answers` are the count and the sessions of each node
    /// that was asked.
    pub fn sum<'a>(
        &self,
        answers: impl Iterator<Item = (u64, Option<&'a SubscribedSessions>)>,
    ) -> (u64, u64) {
        let (mut others, mut present) = (0, self.sessions.present.iter().copied().collect::<BTreeSet<u64>>());
        let mut moving: BTreeSet<u64> = self.sessions.moving.iter().copied().collect();
        for (count, sessions) in answers {
            others += count.saturating_sub(sessions.map_or(0, |sessions| sessions.present.len() as u64));
            present.extend(sessions.iter().flat_map(|sessions| &sessions.present));
            moving.extend(sessions.iter().flat_map(|sessions| &sessions.moving));
        }
        (others + present.len() as u64, moving.difference(&present).count() as u64)
    }
}
