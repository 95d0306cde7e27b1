//! The subscribers of the whole cluster. Each node changes its own *roster*, and has a copy of every other one.
//!
//! A copy outlives its node, so a count needs neither a silent node nor a subscriber that is between two. See
//! `broker/cluster/DESIGN.md`.

mod copies;
mod counts;
mod subscriber;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ahash::{HashMap, RandomState};
use slab::Slab;

use self::subscriber::{ABSENCE, RosterEntry};
pub use self::{
    counts::{Acknowledgements, Tally},
    subscriber::{Presence, Subscriber},
};
use crate::{SubscriptionKind, tables::Tables, topics::TopicId};

/// The owner of a roster: a node and its incarnation.
pub type Owner = (u64, u64);

/// Nanoseconds on a monotonic clock of the caller.
type Nanos = u64;

/// The index of an [`RosterEntry`].
type Slot = usize;

/// A roster keeps this many removals. A copy that is further behind begins anew.
const REMOVALS_MAX: usize = 16 * 1024;

/// The names that one call of [`Rosters::free_some`] frees.
const FREED_AT_ONCE: usize = 256;

/// What a change has left.
#[derive(Clone, Copy, Debug)]
enum Fact {
    State(Slot),
    Subscribed(Slot, SubscriptionKind, TopicId),
    /// Undoes the change with this number.
    Unsubscribed(u64),
    /// Removes this client.
    Removed(u64),
}

/// The subscribers of one incarnation of a node.
#[derive(Debug, Default)]
struct Roster {
    /// The number of the last change; 0 until the first part of a copy has arrived.
    version: u64,
    /// See [`RosterVersion::floor`](carillon_proto::peer::RosterVersion::floor).
    floor: u64,
    /// The changes that no later one has undone.
    facts: BTreeMap<u64, Fact>,
    /// The numbers of the removals among them.
    removals: VecDeque<u64>,
    clients: HashMap<u64, Slot>,
    /// Since when its node has had no clients.
    ended: Option<Nanos>,
    is_in_view: bool,
    /// Its node has 0.4.0, and sends no roster.
    is_older: bool,
}

impl Roster {
    fn is_whole(&self) -> bool {
        self.version > 0 && self.version >= self.floor
    }

    fn add_removal(&mut self, version: u64, fact: Fact) {
        self.facts.insert(version, fact);
        self.removals.push_back(version);
        if self.removals.len() > REMOVALS_MAX
            && let Some(oldest) = self.removals.pop_front()
        {
            self.facts.remove(&oldest);
            self.floor = self.floor.max(oldest);
        }
    }
}

/// All rosters that a node knows.
#[derive(Debug)]
pub struct Rosters {
    own: Owner,
    /// The end of this node's last lease.
    lease_until: Option<Nanos>,
    all: BTreeMap<Owner, Roster>,
    entries: Slab<RosterEntry>,
    tables: Tables,
    /// The connections of each session.
    sessions: BTreeSet<(u64, Slot)>,
    /// The sessions that the nodes' own counts of receivers may omit or count twice.
    unsettled: BTreeSet<Slot>,
    /// Removed entries that still have names. There can be millions.
    removed: Vec<Slot>,
    given_up: u64,
}

impl Rosters {
    /// Those of a node that is in no view. `hasher` is the key of the tables.
    pub fn new(hasher: &RandomState) -> Self {
        Self {
            own: (0, 0),
            lease_until: None,
            all: BTreeMap::new(),
            entries: Slab::new(),
            tables: Tables::new(hasher),
            sessions: BTreeSet::new(),
            unsettled: BTreeSet::new(),
            removed: Vec::new(),
            given_up: 0,
        }
    }

    /// Drops all rosters: the node begins in another cluster.
    pub fn clear(&mut self) {
        (self.own, self.lease_until) = ((0, 0), None);
        self.all.keys().copied().collect::<Vec<_>>().into_iter().for_each(|owner| self.drop_roster(owner));
    }

    /// This node begins an incarnation, or none with 0. Its last roster becomes a copy like any other.
    pub fn begin(&mut self, own: Owner, now: Nanos) {
        let before = std::mem::replace(&mut self.own, own);
        self.note_ended(before, self.last_served(now));
        // A node can make hundreds of attempts to enter the view.
        if self.all.get(&before).is_some_and(|roster| !roster.is_in_view && roster.version <= 1) {
            self.drop_roster(before);
        }
        if own.1 != 0 {
            // A node can return to an incarnation whose entry into the view it had taken for failed.
            let roster = self.all.entry(own).or_default();
            (roster.version, roster.ended) = (roster.version.max(1), None);
        }
    }

    /// This node has a lease until then.
    pub fn note_lease(&mut self, until: Nanos) {
        self.lease_until = Some(until);
    }

    /// The view has these members now.
    pub fn follow_view(&mut self, members: impl IntoIterator<Item = Owner>, now: Nanos) {
        let members: BTreeSet<Owner> = members.into_iter().collect();
        for member in &members {
            let roster = self.all.entry(*member).or_default();
            // A copy can arrive before the view of its owner.
            if !std::mem::replace(&mut roster.is_in_view, true) && member.0 != self.own.0 {
                roster.ended = None;
            }
        }
        let left =
            self.all.iter_mut().filter(|(owner, roster)| roster.is_in_view && !members.contains(owner));
        let left = left.map(|(owner, roster)| {
            roster.is_in_view = false;
            *owner
        });
        let left: Vec<Owner> = left.collect();
        // After a long absence, only the other nodes know whether that was recent.
        let was_away = now >= self.last_served(now) + ABSENCE;
        for owner in left {
            if was_away && owner != self.own {
                self.drop_roster(owner);
            } else {
                self.note_ended(owner, now);
            }
        }
    }

    /// A member has 0.4.0.
    pub fn note_older(&mut self, owner: Owner) {
        self.all.get_mut(&owner).into_iter().for_each(|roster| roster.is_older = true);
    }

    /// The process or the lease of a member has ended, although the view may still have it.
    pub fn note_ended(&mut self, owner: Owner, since: Nanos) {
        // Nobody else may have the version that a partial copy needs.
        if self.all.get(&owner).is_some_and(|one| one.ended.is_none() && one.version > 0 && !one.is_whole()) {
            self.begin_anew(owner, 0);
        }
        let Some(roster) = self.all.get_mut(&owner) else { return };
        if roster.ended.is_none() {
            self.unsettled
                .extend(roster.clients.values().filter(|slot| self.entries[**slot].who.outlives_node));
        }
        roster.ended = Some(roster.ended.map_or(since, |ended| ended.min(since)));
    }

    /// A member has answered, so it has not ended after all.
    pub fn note_alive(&mut self, owner: Owner) {
        if let Some(roster) = self.all.get_mut(&owner).filter(|roster| roster.is_in_view) {
            roster.ended = None;
        }
    }

    /// Whether a node is known to have no clients any longer.
    pub fn has_ended(&self, owner: Owner) -> bool {
        self.all.get(&owner).is_some_and(|roster| roster.ended.is_some())
    }

    /// Where a client of this node is, if the roster has it.
    pub fn presence(&self, client: u64) -> Option<Presence> {
        Some(self.entries[self.own_slot(client)?].who.presence)
    }

    /// Whether a session has had a later connection, at any node.
    pub fn has_returned(&self, session: u64, generation: u64) -> bool {
        self.of_session(session).any(|slot| self.entries[slot].who.generation > generation)
    }

    /// Adds a client of this node, or changes its state. One that returns from an absence has no names.
    pub fn set(&mut self, client: u64, who: Subscriber, now: Nanos) {
        match self.own_slot(client).map(|slot| self.entries[slot].who) {
            Some(known) if known.presence.is_absent() && !who.presence.is_absent() => {
                self.remove_entry(client);
            }
            Some(known) if (known.presence, known.generation) == (who.presence, who.generation) => return,
            Some(_) if who.presence == Presence::Restoring => return,
            _ => {}
        }
        if let Some(version) = self.next_version() {
            self.apply_state(self.own, version, client, who, now);
        }
    }

    /// A client of this node has a further name.
    pub fn subscribe(&mut self, client: u64, kind: SubscriptionKind, name: &[u8], now: Nanos) {
        if let Some(version) = self.next_version() {
            self.apply_subscribed(self.own, version, client, kind, name);
            let slot = self.slot_of(self.own, client);
            self.entries[slot].subscribed = now;
        }
    }

    /// It has left a name. Returns false if that changes nothing: an absent subscriber keeps its names.
    pub fn unsubscribe(&mut self, client: u64, kind: SubscriptionKind, name: &[u8]) -> bool {
        if let Some(slot) = self.own_slot(client).filter(|slot| !self.entries[*slot].who.presence.is_absent())
            && let Some(topic) = self.tables.find(kind, name)
            && let Some(&undone) = self.entries[slot].names.get(&(kind, topic))
            && let Some(version) = self.next_version()
        {
            self.apply_unsubscribed(self.own, version, undone);
            return true;
        }
        false
    }

    /// Removes a client of this node. Earlier connections of its session go on counting.
    pub fn remove_entry(&mut self, client: u64) {
        if self.own_slot(client).is_some()
            && let Some(version) = self.next_version()
        {
            self.apply_removed(self.own, version, client);
        }
    }

    /// A client of this node has ended for good. If its session has had other connections, an entry without names keeps them from counting.
    pub fn quit(&mut self, client: u64, who: Subscriber, now: Nanos) {
        self.remove_entry(client);
        let is_earlier = |slot: Slot| self.entries[slot].who.generation < who.generation;
        if who.generation > 1 && self.of_session(who.session).any(is_earlier) {
            self.set(client, Subscriber { presence: Presence::Quit, since: now, ..who }, now);
        }
    }

    /// Forgets what is over. Call it once a second. Returns how many subscribers have lost their node, and have not returned in time.
    pub fn expire(&mut self, now: Nanos) -> u64 {
        let (mut given_up, mut over) = (0, Vec::new());
        self.unsettled.retain(|slot| {
            let entry = &self.entries[*slot];
            let ended = self.all[&entry.owner].ended;
            let is_over = entry.is_over(ended, now);
            given_up += u64::from(is_over && entry.is_missed());
            if is_over && entry.owner == self.own && entry.who.presence.is_absent() {
                over.push((entry.client, entry.who));
            }
            !is_over && !entry.is_settled(ended, now, entry.owner == self.own)
        });
        for (client, who) in over {
            if who.presence == Presence::Quit {
                self.remove_entry(client);
            } else {
                self.quit(client, who, now);
            }
        }
        let is_over =
            |roster: &Roster| !roster.is_in_view && roster.ended.is_some_and(|at| now >= at + ABSENCE);
        let over: Vec<Owner> =
            self.all.iter().filter(|(_, one)| is_over(one)).map(|(owner, _)| *owner).collect();
        over.into_iter().for_each(|owner| self.drop_roster(owner));
        self.given_up += given_up;
        given_up
    }

    /// How many have not, since the start.
    pub fn given_up(&self, now: Nanos) -> u64 {
        let entries = self.unsettled.iter().map(|slot| &self.entries[*slot]);
        let overdue =
            entries.filter(|entry| entry.is_missed() && entry.is_over(self.all[&entry.owner].ended, now));
        self.given_up + overdue.count() as u64
    }

    /// Frees some names of removed subscribers. Returns whether more are left.
    pub fn free_some(&mut self) -> bool {
        let mut left = FREED_AT_ONCE;
        while left > 0
            && let Some(&slot) = self.removed.last()
        {
            let entry = &mut self.entries[slot];
            let mut roster = self.all.get_mut(&entry.owner);
            left -= 1;
            let Some(((kind, topic), version)) = entry.names.pop_first() else {
                self.entries.remove(slot);
                self.removed.pop();
                continue;
            };
            self.tables.remove(kind, topic, slot);
            // A copy that has begun anew can have the same change for another entry.
            if let Some(roster) = &mut roster
                && matches!(roster.facts.get(&version), Some(Fact::Subscribed(of, ..)) if *of == slot)
            {
                roster.facts.remove(&version);
            }
        }
        !self.removed.is_empty()
    }

    fn last_served(&self, now: Nanos) -> Nanos {
        self.lease_until.map_or(now, |until| until.min(now))
    }

    fn own_slot(&self, client: u64) -> Option<Slot> {
        self.all.get(&self.own)?.clients.get(&client).copied()
    }

    /// `None` outside of a view.
    fn next_version(&mut self) -> Option<u64> {
        let roster = self.all.get_mut(&self.own)?;
        roster.version += 1;
        Some(roster.version)
    }

    fn of_session(&self, session: u64) -> impl Iterator<Item = Slot> {
        self.sessions.range((session, 0)..=(session, Slot::MAX)).map(|(_, slot)| *slot)
    }

    /// The entry of a client. Its state can follow its names.
    fn slot_of(&mut self, owner: Owner, client: u64) -> Slot {
        let clients = &mut self.all.entry(owner).or_default().clients;
        *clients.entry(client).or_insert_with(|| self.entries.insert(RosterEntry::new(owner, client)))
    }

    fn apply_state(&mut self, owner: Owner, version: u64, client: u64, who: Subscriber, now: Nanos) {
        let slot = self.slot_of(owner, client);
        let (entry, roster) = (&mut self.entries[slot], self.all.entry(owner).or_default());
        roster.facts.remove(&std::mem::replace(&mut entry.version, version));
        roster.facts.insert(version, Fact::State(slot));
        self.sessions.remove(&(entry.who.session, slot));
        if entry.who.presence == Presence::Restoring {
            entry.arrived = now;
        }
        entry.who = who;
        if who.generation == 0 {
            return;
        }
        if who.presence.is_absent() || who.presence == Presence::Restoring || roster.ended.is_some() {
            self.unsettled.insert(slot);
        }
        for other in self.of_session(who.session).collect::<Vec<_>>() {
            let is_later = self.entries[other].who.generation > who.generation;
            let (earlier, later) = if is_later { (slot, other) } else { (other, slot) };
            let (first, next) = self.entries.get2_mut(earlier, later).expect("both are entries");
            if first.replace_by(next) {
                self.unsettled.insert(earlier);
            }
        }
        self.sessions.insert((who.session, slot));
    }

    fn apply_subscribed(
        &mut self,
        owner: Owner,
        version: u64,
        client: u64,
        kind: SubscriptionKind,
        name: &[u8],
    ) {
        let topic = self.tables.intern(kind, name);
        let slot = self.slot_of(owner, client);
        self.all.entry(owner).or_default().facts.insert(version, Fact::Subscribed(slot, kind, topic));
        self.tables.add(kind, topic, slot);
        self.entries[slot].names.insert((kind, topic), version);
    }

    fn apply_unsubscribed(&mut self, owner: Owner, version: u64, undone: u64) {
        let roster = self.all.entry(owner).or_default();
        if let Some(Fact::Subscribed(slot, kind, topic)) = roster.facts.remove(&undone) {
            self.entries[slot].names.remove(&(kind, topic));
            self.tables.remove(kind, topic, slot);
        }
        roster.add_removal(version, Fact::Unsubscribed(undone));
    }

    fn apply_removed(&mut self, owner: Owner, version: u64, client: u64) {
        let roster = self.all.entry(owner).or_default();
        roster.add_removal(version, Fact::Removed(client));
        if let Some(slot) = roster.clients.remove(&client) {
            roster.facts.remove(&self.entries[slot].version);
            self.detach(slot);
        }
    }

    /// Empties a copy, for one that will be whole at this version.
    fn begin_anew(&mut self, owner: Owner, floor: u64) {
        let (ended, is_in_view) = self.all.get(&owner).map_or_default(|one| (one.ended, one.is_in_view));
        self.drop_roster(owner);
        self.all.insert(owner, Roster { floor, ended, is_in_view, ..Roster::default() });
    }

    fn drop_roster(&mut self, owner: Owner) {
        let slots = self.all.remove(&owner).into_iter().flat_map(|roster| roster.clients.into_values());
        slots.for_each(|slot| self.detach(slot));
    }

    fn detach(&mut self, slot: Slot) {
        let entry = &mut self.entries[slot];
        entry.is_removed = true;
        self.sessions.remove(&(entry.who.session, slot));
        self.unsettled.remove(&slot);
        self.removed.push(slot);
    }
}
