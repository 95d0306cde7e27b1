//! Which one of several bridges between the same brokers publishes. Pure: no sockets and no clock.
//!
//! Each bridge publishes a beat on both brokers. Bridges that receive each other's beats on both of them join the same
//! brokers, and only one of them may publish. It is the one that already does, or the one with the lowest id.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use crate::side::{Each, Side};

/// Time between two beats.
pub(crate) const BEAT: Duration = Duration::from_millis(250);

/// A bridge is gone when it was silent for this long. A new one waits as long before it publishes.
pub(crate) const SILENCE: Duration = Duration::from_millis(1500);

/// A broker counts as disconnected when the bridge's own beats have not come back for this long. It must be less than the time after which
/// another bridge publishes, which is twice the silence.
const OWN_SILENCE: Duration = Duration::from_millis(2500);

/// Limit for known bridges: any publisher can invent some.
const OTHERS_MAX: usize = 64;

/// What a bridge does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The bridge listens for other bridges.
    Candidate,
    /// The bridge publishes what each broker lacks.
    Active,
    /// Another bridge does.
    Standby,
}

/// A beat, as other bridges read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Beat {
    pub(crate) bridge: u64,
    pub(crate) role: Role,
    /// The bridge's connection, so that it recognises its own latest beats.
    pub(crate) connection: u64,
    /// What it has published before, as `Mirror::mark`.
    pub(crate) mark: u64,
    /// Counts its beats at this broker, from 1.
    pub(crate) number: u64,
    /// The number of a beat at the other broker, as `Mirror::carried`; 0 for none.
    pub(crate) carried: u64,
}

/// What a bridge knows of others.
#[derive(Debug)]
pub(crate) struct Presence {
    id: u64,
    role: Role,
    /// Since when it has this role.
    since: Instant,
    /// Since when each broker is connected, or is not.
    connected: Each<(bool, Instant)>,
    /// When the last own beat came back.
    heard_back: Each<Instant>,
    others: HashMap<u64, Each<Option<(Role, Instant)>>>,
}

impl Presence {
    pub(crate) fn new(id: u64, now: Instant) -> Self {
        let connected = Each::new(|_| (false, now));
        let heard_back = Each::new(|_| now);
        Self { id, role: Role::Candidate, since: now, connected, heard_back, others: HashMap::new() }
    }

    /// An own beat came back: the broker delivers what this bridge publishes.
    pub(crate) fn hear_back(&mut self, side: Side, now: Instant) {
        // Other bridges have not heard this one either, so it must wait for them like a new one.
        if now.saturating_duration_since(self.heard_back[side]) >= OWN_SILENCE {
            self.connected[side].1 = now;
        }
        self.heard_back[side] = now;
    }

    pub(crate) fn set_connected(&mut self, side: Side, is_connected: bool, now: Instant) {
        if self.connected[side].0 != is_connected {
            self.connected[side] = (is_connected, now);
        }
    }

    /// Records the beat of another bridge.
    pub(crate) fn receive(&mut self, at: Side, beat: Beat, now: Instant) {
        let is_recent = |heard: &Option<(Role, Instant)>| heard.is_some_and(|(_, at)| now - at < SILENCE);
        self.others.retain(|_, heard| Side::BOTH.into_iter().any(|side| is_recent(&heard[side])));
        if self.others.len() < OTHERS_MAX || self.others.contains_key(&beat.bridge) {
            self.others.entry(beat.bridge).or_default()[at] = Some((beat.role, now));
        }
    }

    /// The role now.
    pub(crate) fn role(&mut self, now: Instant) -> Role {
        let role = self.next_role(now);
        if role != self.role {
            (self.role, self.since) = (role, now);
        }
        role
    }

    fn next_role(&self, now: Instant) -> Role {
        let has_lasted = |since: Instant| now.saturating_duration_since(since) >= SILENCE;
        let is_heard = |side| now.saturating_duration_since(self.heard_back[side]) < OWN_SILENCE;
        let is_connected = Side::BOTH.into_iter().all(|side| self.connected[side].0 && is_heard(side));
        let is_settled =
            is_connected && Side::BOTH.into_iter().all(|side| has_lasted(self.connected[side].1));
        let is_cut_off = Side::BOTH.into_iter().any(|side| {
            let (is_connected, since) = self.connected[side];
            !is_heard(side) || !is_connected && has_lasted(since)
        });
        match self.role {
            Role::Active if is_cut_off => Role::Candidate,
            Role::Active if self.has_rival(now, |id, role| role == Role::Active && id < self.id) => {
                Role::Standby
            }
            Role::Active => Role::Active,
            Role::Candidate | Role::Standby => {
                let yields = |id, role| role == Role::Active || role == Role::Candidate && id < self.id;
                if self.has_rival(now, yields) {
                    Role::Standby
                } else if self.role == Role::Candidate && is_settled && has_lasted(self.since) {
                    Role::Active
                } else {
                    Role::Candidate
                }
            }
        }
    }

    pub(crate) fn has_rival(&self, now: Instant, is_rival: impl Fn(u64, Role) -> bool) -> bool {
        self.others.iter().any(|(id, heard)| {
            Side::BOTH.into_iter().all(|side| {
                heard[side].is_some_and(|(role, at)| {
                    now.saturating_duration_since(at) < SILENCE && is_rival(*id, role)
                })
            })
        })
    }
}

impl Role {
    const ALL: [(Self, &str); 3] =
        [(Self::Candidate, "candidate"), (Self::Active, "active"), (Self::Standby, "standby")];

    pub(crate) fn name(self) -> &'static str {
        Self::ALL.into_iter().find(|(role, _)| *role == self).map_or("", |(_, name)| name)
    }
}

impl Beat {
    pub(crate) fn to_text(self) -> String {
        let Self { bridge, role, connection, mark, number, carried } = self;
        format!("1 {bridge:016x} {} {connection} {mark} {number} {carried}", role.name())
    }

    /// `None` for anything else, also from later versions.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(text).ok()?.split(' ');
        (words.next()? == "1").then_some(())?;
        let bridge = u64::from_str_radix(words.next()?, 16).ok()?;
        let name = words.next()?;
        let role = Role::ALL.into_iter().find(|(_, known)| *known == name)?.0;
        let (connection, mark) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let [number, carried] =
            [(); 2].map(|()| words.next().and_then(|word| word.parse().ok()).unwrap_or(0));
        Some(Self { bridge, role, connection, mark, number, carried })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn beat_of(bridge: u64, role: Role) -> Beat {
        Beat { bridge, role, connection: 1, mark: 0, number: 1, carried: 0 }
    }

    /// Bridges that receive each other's beats at once, on the brokers that both reach.
    struct Bridges {
        all: Vec<(u64, Presence, Each<bool>)>,
        now: Instant,
    }

    impl Bridges {
        fn new(ids: &[u64]) -> Self {
            let now = Instant::now();
            let mut bridges = Self { all: Vec::new(), now };
            ids.iter().for_each(|id| bridges.add(*id));
            bridges
        }

        fn add(&mut self, id: u64) {
            let mut presence = Presence::new(id, self.now);
            Side::BOTH.into_iter().for_each(|side| presence.set_connected(side, true, self.now));
            self.all.push((id, presence, Each::new(|_| true)));
        }

        fn connect(&mut self, id: u64, side: Side, is_connected: bool) {
            let (_, presence, reaches) =
                self.all.iter_mut().find(|(known, ..)| *known == id).expect("is there");
            reaches[side] = is_connected;
            presence.set_connected(side, is_connected, self.now);
        }

        /// Lets some beats pass. Returns the ids of the bridges that publish.
        fn pass(&mut self, beats: u32) -> Vec<u64> {
            for _ in 0..beats {
                self.now += BEAT;
                let now = self.now;
                let beats: Vec<(u64, Role, Each<bool>)> = self
                    .all
                    .iter_mut()
                    .map(|(id, presence, reaches)| (*id, presence.role(now), *reaches))
                    .collect();
                let active = beats.iter().filter(|(_, role, _)| *role == Role::Active).count();
                assert!(active < 2, "{beats:?}");
                for (bridge, role, from) in beats {
                    for (id, presence, reaches) in &mut self.all {
                        for side in Side::BOTH.into_iter().filter(|side| from[*side] && reaches[*side]) {
                            if *id == bridge {
                                presence.hear_back(side, now);
                            } else {
                                presence.receive(side, beat_of(bridge, role), now);
                            }
                        }
                    }
                }
            }
            let now = self.now;
            let roles = self.all.iter_mut().map(|(id, presence, _)| (*id, presence.role(now)));
            roles.filter(|(_, role)| *role == Role::Active).map(|(id, _)| id).collect()
        }
    }

    #[test]
    fn one_of_several_bridges_publishes() {
        let mut bridges = Bridges::new(&[7, 3, 5]);
        assert!(bridges.pass(4).is_empty(), "each of them listens first");
        assert_eq!(bridges.pass(4), [3]);
        bridges.add(1);
        assert_eq!(bridges.pass(20), [3], "a new one does not interrupt it");
        bridges.all.retain(|(id, ..)| *id != 3);
        assert_eq!(bridges.pass(20), [1]);
    }

    #[test]
    fn a_bridge_that_lost_a_broker_leaves_the_work_to_another() {
        let mut bridges = Bridges::new(&[1, 2]);
        assert_eq!(bridges.pass(8), [1]);
        bridges.connect(1, Side::To, false);
        assert_eq!(bridges.pass(2), [1], "a short interruption changes nothing");
        bridges.connect(1, Side::To, true);
        assert_eq!(bridges.pass(8), [1]);
        bridges.connect(1, Side::To, false);
        assert_eq!(bridges.pass(20), [2]);
        bridges.connect(1, Side::To, true);
        assert_eq!(bridges.pass(20), [2]);
    }

    /// The host of a server that only receives has died, and the connection still seems to work. Both bridges published for seconds.
    #[test]
    fn a_bridge_whose_messages_do_not_arrive_leaves_the_work_to_another() {
        let mut bridges = Bridges::new(&[1, 2]);
        assert_eq!(bridges.pass(8), [1]);
        bridges.all[0].2[Side::To] = false;
        assert_eq!(bridges.pass(4), [1]);
        assert_eq!(bridges.pass(20), [2]);
    }

    #[test]
    fn bridges_of_other_brokers_are_no_rivals() {
        let mut bridges = Bridges::new(&[1]);
        for _ in 0..20 {
            bridges.pass(1);
            let now = bridges.now;
            let beat = beat_of(0, Role::Active);
            bridges.all[0].1.receive(Side::To, beat, now);
        }
        assert_eq!(bridges.pass(1), [1]);
    }

    #[test]
    fn beats_are_read_as_they_were_written() {
        let beat =
            Beat { bridge: 0xfe, role: Role::Standby, connection: 3, mark: u64::MAX, number: 5, carried: 4 };
        assert_eq!(Beat::parse(beat.to_text().as_bytes()), Some(beat));
        for wrong in ["", "2 0 active 1 1", "1 x active 1 1", "1 0 king 1 1", "1 0 active", "1 0 active 1 -1"]
        {
            assert_eq!(Beat::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }

    /// Two bridges had subscribed again while their beats still went to a dead host. Both published.
    #[test]
    fn a_new_subscription_does_not_prove_that_beats_arrive() {
        let start = Instant::now();
        let mut presence = Presence::new(1, start);
        let subscribed = start + OWN_SILENCE;
        Side::BOTH.into_iter().for_each(|side| presence.set_connected(side, true, subscribed));
        let heard = subscribed + SILENCE;
        assert_eq!(presence.role(heard), Role::Candidate);
        Side::BOTH.into_iter().for_each(|side| presence.hear_back(side, heard));
        assert_eq!(presence.role(heard), Role::Candidate);
        assert_eq!(presence.role(heard + SILENCE), Role::Active);
    }
}
