//! The first host counts the subscribers of the lobby again and again, with the real [`Census`]. There is one, wherever it is.

use carillon_cluster::census::Census;
use carillon_hub::{SubscriptionKind::Channel, subscription_digest};
use carillon_mesh::{NodeIncarnation, View};
use carillon_proto::{
    peer::{Counts, SubscribedSessions, SubscriberRecord, SubscriberRecords},
    session::{ABSENCE_MAX, MOVE_TIME_MAX},
};
use fastrand::Rng;

use super::{Connection, STEP, World, applications::room_of};
use crate::{MILLISECOND, Nanos, SECOND};

const ASKER: usize = 0;
const SESSION: u64 = 1;

/// How long a count must wait for a subscriber without a node: if the asker has seen it in that node's roster, and otherwise.
const KNOWN_TIME: Nanos = MOVE_TIME_MAX.as_nanos() as Nanos;
const UNKNOWN_TIME: Nanos = 120 * MILLISECOND;

/// One question to all members, which answer at different times.
#[derive(Debug)]
struct Round {
    began: Nanos,
    epoch: u64,
    wants_roster: bool,
    unanswered: Vec<NodeIncarnation>,
    answers: Vec<(NodeIncarnation, Counts)>,
}

#[derive(Debug, Default)]
pub(super) struct Counter {
    census: Census,
    round: Option<Round>,
    /// The members at which the subscriber has been, each with the last time, and whether a roster has shown it.
    stays: Vec<(NodeIncarnation, Nanos, bool)>,
    /// The last time at which a count could be 0.
    excused: Nanos,
    /// The member whose last roster has the subscriber's newest connection, with its generation and the time.
    recorded: Option<(NodeIncarnation, u64, Nanos)>,
}

impl Counter {
    /// Fails if a count ends with a wrong result.
    pub(super) fn step(&mut self, world: &mut World) -> Result<(), String> {
        let now = world.now;
        if world.serves(ASKER).is_none() || world.hosts[ASKER].pause.since().is_some() {
            *self = Self::default();
            return Ok(());
        }
        let view = world.hosts[ASKER].running().exchange.view().clone();
        self.census.follow_view(&view, now);
        self.follow_subscriber(&view, world);
        let mut round =
            self.round.take().filter(|round| round.epoch == view.epoch).unwrap_or_else(|| Round {
                began: now,
                epoch: view.epoch,
                wants_roster: self.census.needs_rosters(now),
                unanswered: view.members.clone().into_iter().collect(),
                answers: Vec::new(),
            });
        let mut rng = Rng::with_seed(world.trace.hash());
        for member in std::mem::take(&mut round.unanswered) {
            match self.answer(member, round.wants_roster, world).filter(|_| rng.u32(..4) == 0) {
                None => round.unanswered.push(member),
                Some(answer) if answer.is_gone => self.census.note_gone(member, now),
                Some(mut answer) => {
                    self.census.add_stranded(&mut answer, Channel, &[room_of(0).into()], now);
                    round.answers.push((member, answer));
                }
            }
        }
        if !round.unanswered.is_empty() {
            self.round = Some(round);
            return Ok(());
        }
        let is_stranded = self.recorded.is_some_and(|(member, _, at)| {
            world.serving_host(member).is_none() && now < at + ABSENCE_MAX.as_nanos() as Nanos
        });
        match self.census.sum(1, round.began, &round.answers).as_deref() {
            Some([1]) => world.judge.tally.counts += 1,
            Some([0]) if self.excused >= round.began && !is_stranded => {}
            Some(count) => return Err(format!("the count of one subscriber is {count:?}: {round:?}")),
            None => {}
        }
        Ok(())
    }

    fn follow_subscriber(&mut self, view: &View, world: &World) {
        let now = world.now;
        for member in view.members.clone() {
            let roster =
                self.answer(member, true, world).filter(|answer| !answer.is_gone && now % SECOND < STEP);
            if let Some(answer) = &roster {
                self.census.note_records(member, answer, now);
                self.recorded.take_if(|(at, ..)| *at == member);
                for record in answer.records.iter().flat_map(|records| &records.all) {
                    if self.recorded.is_none_or(|(_, newest, _)| newest <= record.generation) {
                        self.recorded = Some((member, record.generation, now));
                    }
                }
            }
            if world.serving_host(member).is_some_and(|host| world.in_lobby(host) > 0) {
                let earlier = self.stays.extract_if(.., |(at, ..)| *at == member).next();
                self.stays.push((
                    member,
                    now,
                    roster.is_some() || earlier.is_some_and(|(.., is_known)| is_known),
                ));
            }
        }
        // The next node may have answered before the subscriber arrived, so the time of a round counts as absence.
        let has_expired = self.stays.extract_if(.., |(_, last, _)| now >= *last + KNOWN_TIME).count() > 0;
        let is_awaited = |(member, last, is_known): &(NodeIncarnation, Nanos, bool)| {
            *is_known || world.serving_host(*member).is_some() || now < last + UNKNOWN_TIME
        };
        if has_expired || !self.stays.iter().any(is_awaited) {
            self.excused = now;
        }
    }

    /// `None` while the member is paused, and has a lease.
    fn answer(&self, member: NodeIncarnation, wants_roster: bool, world: &World) -> Option<Counts> {
        let Some(host) = world.serving_host(member) else {
            return Some(Counts { is_gone: true, ..Counts::default() });
        };
        let present = vec![SESSION; world.in_lobby(host)];
        let has_left = present.is_empty() && self.stays.iter().any(|(at, ..)| *at == member);
        let sessions = SubscribedSessions { present, moving: Vec::from_iter(has_left.then_some(SESSION)) };
        let record = |generation| SubscriberRecord {
            session: SESSION,
            generation,
            names: vec![subscription_digest(Channel, Some(room_of(0).as_bytes()))],
            ..SubscriberRecord::default()
        };
        let all = world.connections_at(host).filter_map(Connection::generation_of_subscriber).map(record);
        world.hosts[host].pause.since().is_none().then(|| Counts {
            records: wants_roster.then(|| SubscriberRecords { all: all.collect() }),
            counts: vec![sessions.present.len() as u64],
            roster: wants_roster.then(|| sessions.clone()),
            sessions: vec![sessions],
            ..Counts::default()
        })
    }
}

impl World {
    fn serving_host(&self, (node, incarnation): NodeIncarnation) -> Option<usize> {
        let host = self.host_with(node)?;
        (self.serves(host).is_some() && self.hosts[host].process.as_ref()?.core.incarnation() == incarnation)
            .then_some(host)
    }

    /// The number of the subscriber's connections to a host.
    fn in_lobby(&self, host: usize) -> usize {
        self.connections_at(host).filter(|one| one.is_in_lobby()).count()
    }

    fn connections_at(&self, host: usize) -> impl Iterator<Item = &Connection> {
        self.sessions.connections.iter().filter(move |one| one.host == host && one.is_served(self))
    }
}
