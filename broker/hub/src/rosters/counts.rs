//! Counts the subscribers of a name, and the receivers of a message.

use std::collections::BTreeSet;

use bytes::Bytes;
use carillon_proto::peer::{Counts, SubscribedSessions};

use super::{
    Nanos, Owner, Presence, Roster, Rosters, Slot, Subscriber,
    subscriber::{ABSENCE, MOVE_TIME, RosterEntry},
};
use crate::{ChannelKind, SubscriptionKind, id_set::IdSet};

/// How long a count waits for the subscribers without a session of a node that has ended. A library needs a few milliseconds to return.
const RECONNECT_TIME: Nanos = 120_000_000;

/// The size of a part of a list. Shards wait for the rosters meanwhile.
const LISTED_BYTES: usize = 32 * 1024;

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

/// What the other nodes have said about a message.
#[derive(Debug, Default)]
pub struct Acknowledgements {
    /// When it was published.
    pub published: Nanos,
    /// The sum of their receivers.
    pub receivers: u64,
    /// The nodes that have said nothing.
    pub silent: Vec<u64>,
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

    /// The same for a node with subscribers that end with it.
    pub fn awaits_reconnects(&self, now: Nanos) -> bool {
        let has_just_ended = |roster: &Roster| roster.ended.is_some_and(|at| now < at + RECONNECT_TIME);
        self.all.iter().any(|(owner, roster)| has_just_ended(roster) && self.has_bound(*owner))
    }

    /// Whether a node has a subscriber that ends with it.
    pub fn has_bound(&self, owner: Owner) -> bool {
        let slots = self.all.get(&owner).into_iter().flat_map(|roster| roster.clients.values());
        slots
            .map(|slot| &self.entries[*slot])
            .any(|entry| !entry.who.outlives_node && !entry.names.is_empty())
    }

    /// Some names with subscribers, and where to continue. A list that begins at 0 has each name that lasts until its end.
    pub fn names(&self, kind: SubscriptionKind, from: usize, now: Nanos) -> Option<(Vec<Box<[u8]>>, usize)> {
        let (topics, mut names, mut bytes) = (self.tables.names(kind), Vec::new(), 0);
        let counts = |slot: Slot| {
            let entry = &self.entries[slot];
            !entry.is_removed && self.receives(entry, now)
        };
        let mut next = from;
        while next < topics.ids_end() && bytes < LISTED_BYTES {
            if let Some((name, _)) = topics.get(next).filter(|(_, slots)| slots.iter().any(counts)) {
                bytes += name.len();
                names.push(name.into());
            }
            (next, bytes) = (next + 1, bytes + size_of::<Box<[u8]>>());
        }
        (next > from).then_some((names, next))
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

    /// The receivers of a message, except those that had a connection to this node at its time.
    pub fn receivers_elsewhere(&self, kind: ChannelKind, channel: &[u8], acks: &Acknowledgements) -> u64 {
        let entries = || self.hearing(kind, channel).map(|slot| &self.entries[slot]);
        let connection = |entry: &RosterEntry| (entry.who.session, entry.who.generation);
        let had_name = |entry: &&RosterEntry| entry.subscribed <= acks.published;
        // This node has learned of their next connections after the message.
        let has_moved =
            |entry: &&RosterEntry| entry.replaced.is_some() && self.receives(entry, acks.published);
        let moved: BTreeSet<_> = entries().filter(had_name).filter(has_moved).map(connection).collect();
        // The hub counts a name as soon as it has it, before the session has arrived with all.
        let was_arriving = |entry: &&RosterEntry| {
            entry.owner == self.own
                && (entry.who.presence == Presence::Restoring || entry.arrived > acks.published)
        };
        let arriving: BTreeSet<_> = entries().filter(had_name).filter(was_arriving).map(connection).collect();
        let (mut uncounted, mut counted, mut surplus) = (0, 0, 0);
        for entry in entries() {
            let Subscriber { session, generation, presence, since, .. } = entry.who;
            let is_away = if entry.owner == self.own {
                presence.is_absent() && since <= acks.published
            } else {
                moved.range((session, 0)..(session, generation)).next().is_none()
            };
            let mut later = arriving.range((session, generation.saturating_add(1))..=(session, u64::MAX));
            let is_elsewhere = is_away && later.next().is_none();
            let is_acknowledged = entry.owner != self.own
                && self.all[&entry.owner].is_in_view
                && !acks.silent.contains(&entry.owner.0);
            match (is_acknowledged, is_elsewhere && self.receives(entry, acks.published)) {
                (true, true) => counted += 1,
                (true, false) => surplus += 1,
                (false, receives) => uncounted += u64::from(receives),
            }
        }
        // The rosters lack a subscriber that has left since, and the acknowledgements one that was on its way between two nodes.
        uncounted + acks.receivers.saturating_sub(surplus).max(counted)
    }

    /// The receivers whose connection to this node has just ended. The node of the publisher may not know that yet.
    pub fn receivers_just_left(&self, kind: ChannelKind, channel: &[u8], now: Nanos) -> u64 {
        let entries = self.hearing(kind, channel).map(|slot| &self.entries[slot]);
        entries.filter(|entry| self.has_left(entry) && self.receives(entry, now)).count() as u64
    }

    /// Whether there can be any.
    pub fn has_just_left(&self) -> bool {
        self.unsettled.iter().any(|slot| self.has_left(&self.entries[*slot]))
    }

    fn has_left(&self, entry: &RosterEntry) -> bool {
        entry.owner == self.own && entry.who.presence.is_absent() && !entry.names.is_empty()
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
