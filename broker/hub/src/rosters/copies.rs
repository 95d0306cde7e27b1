//! Brings the copies of rosters up to date. Any node with a newer copy can do that, so it needs no link to the owner.

use bytes::Bytes;
use carillon_proto::peer::{
    RosterChange, RosterExchange, RosterPart, RosterVersion, SubscribedName, SubscriberState,
    roster_change::What,
};

use super::{
    Fact, Nanos, Owner, Presence, Roster, Rosters, Subscriber,
    subscriber::{ABSENCE, MOVE_TIME},
};
use crate::SubscriptionKind;

/// An exchange ends with the change that brings it to this size. It takes about a millisecond to create or to apply.
const EXCHANGE_BYTES: usize = 128 * 1024;

/// What a change counts for that, besides its name.
const CHANGE_BYTES: usize = 64;

const MILLISECOND: Nanos = 1_000_000;

impl Rosters {
    /// The request to a peer with these copies. It has the changes of this node that the peer lacks.
    pub fn request(&self, held: &[RosterVersion], now: Nanos) -> RosterExchange {
        self.exchange(held, |owner| owner == self.own, now)
    }

    /// Applies a request. Its answer has the changes of all nodes that the peer lacks.
    pub fn answer(&mut self, request: &RosterExchange, now: Nanos) -> RosterExchange {
        self.apply(request, now);
        self.exchange(&request.held, |_| true, now)
    }

    /// Applies the changes of a request or an answer.
    pub fn apply(&mut self, exchange: &RosterExchange, now: Nanos) {
        exchange.parts.iter().for_each(|part| self.apply_part(part, now));
    }

    /// The version of this node's roster.
    pub fn own_version(&self) -> RosterVersion {
        version_of(self.own, self.all.get(&self.own).unwrap_or(&Roster::default()))
    }

    fn exchange(
        &self,
        held: &[RosterVersion],
        is_sent: impl Fn(Owner) -> bool,
        now: Nanos,
    ) -> RosterExchange {
        let (mut exchange, mut room) = (RosterExchange::default(), EXCHANGE_BYTES);
        for (&owner, roster) in self.all.iter().filter(|(_, roster)| roster.version > 0) {
            exchange.held.push(version_of(owner, roster));
            let theirs =
                held.iter().find(|one| (one.node, one.incarnation) == owner).copied().unwrap_or_default();
            // Otherwise two nodes would hand an expired one back and forth.
            let is_expiring = roster.ended.is_some_and(|ended| now + MOVE_TIME >= ended + ABSENCE);
            let is_newer = roster.version > theirs.version && roster.version >= theirs.floor;
            if is_sent(owner) && roster.is_whole() && is_newer && !is_expiring {
                let after = if roster.floor > theirs.version.max(theirs.floor) { 0 } else { theirs.version };
                let part = (room > 0).then(|| self.part(owner, roster, after, &mut room, now));
                exchange.has_more |= part.as_ref().is_none_or(|part| part.through < roster.version);
                exchange.parts.extend(part);
            }
        }
        exchange
    }

    fn part(&self, owner: Owner, roster: &Roster, after: u64, room: &mut usize, now: Nanos) -> RosterPart {
        let age_ms = |time: Nanos| now.saturating_sub(time) / MILLISECOND;
        let mut part = RosterPart {
            of: Some(version_of(owner, roster)),
            after,
            through: roster.version,
            ended_ms: roster.ended.map_or(0, age_ms),
            changes: Vec::new(),
        };
        for (&version, fact) in roster.facts.range(after + 1..) {
            if *room == 0 {
                part.through = version - 1;
                break;
            }
            *room = room.saturating_sub(CHANGE_BYTES);
            let (client, what) = match *fact {
                Fact::Subscribed(slot, ..) if self.entries[slot].is_removed => continue,
                Fact::Subscribed(slot, kind, topic) => {
                    let name = Bytes::copy_from_slice(self.tables.name(kind, topic));
                    *room = room.saturating_sub(name.len());
                    (
                        self.entries[slot].client,
                        What::Subscribed(SubscribedName { kind: kind.number(), name }),
                    )
                }
                Fact::State(slot) => {
                    let Subscriber { session, generation, outlives_node, presence, since } =
                        self.entries[slot].who;
                    let (presence, since_ms) = (presence as u32, age_ms(since));
                    let state = SubscriberState { session, generation, outlives_node, presence, since_ms };
                    (self.entries[slot].client, What::State(state))
                }
                Fact::Unsubscribed(undone) => (0, What::Unsubscribed(undone)),
                Fact::Removed(client) => (client, What::Removed(())),
            };
            part.changes.push(RosterChange { version, client, what: Some(what) });
        }
        part
    }

    /// Answers of several peers can overlap, or come late.
    fn apply_part(&mut self, part: &RosterPart, now: Nanos) {
        let Some(theirs) = part.of else { return };
        let owner = (theirs.node, theirs.incarnation);
        let (version, floor, is_in_view) =
            self.all.get(&owner).map_or_default(|own| (own.version, own.floor, own.is_in_view));
        let begins_anew = version == 0 || theirs.floor > version.max(floor);
        let after = if begins_anew { 0 } else { version };
        if owner == self.own || theirs.version < floor || part.after > after {
            return;
        }
        let time_of = |age_ms: u64| now.saturating_sub(age_ms.saturating_mul(MILLISECOND));
        if begins_anew {
            self.begin_anew(owner, theirs.version);
        }
        if !is_in_view {
            self.note_ended(owner, time_of(part.ended_ms));
        }
        for &RosterChange { version, client, ref what } in
            part.changes.iter().filter(|one| one.version > after)
        {
            match what {
                Some(What::State(state)) => {
                    let SubscriberState { session, generation, outlives_node, presence, since_ms } = *state;
                    let presence = Presence::ALL.get(presence as usize).copied().unwrap_or(Presence::Present);
                    let who =
                        Subscriber { session, generation, outlives_node, presence, since: time_of(since_ms) };
                    self.apply_state(owner, version, client, who, now);
                }
                Some(What::Subscribed(SubscribedName { kind, name })) => {
                    self.apply_subscribed(owner, version, client, SubscriptionKind::of_number(*kind), name);
                }
                Some(What::Unsubscribed(undone)) => self.apply_unsubscribed(owner, version, *undone),
                Some(What::Removed(())) => self.apply_removed(owner, version, client),
                None => {}
            }
        }
        self.all.entry(owner).or_default().version = after.max(part.through);
    }
}

fn version_of((node, incarnation): Owner, roster: &Roster) -> RosterVersion {
    RosterVersion { node, incarnation, version: roster.version, floor: roster.floor }
}
