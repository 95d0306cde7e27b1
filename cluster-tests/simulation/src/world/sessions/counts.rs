//! The hosts exchange their real [`Rosters`], and take turns at counting the subscribers of the lobby. There is one, wherever it is.

use std::collections::{BTreeMap, BTreeSet};

use ahash::RandomState;
use carillon_hub::{Owner, Presence, Rosters, Subscriber, SubscriptionKind::Channel};
use carillon_mesh::Voters;
use carillon_proto::{
    peer::RosterVersion,
    session::{ABSENCE_MAX, MOVE_TIME_MAX},
};
use fastrand::Rng;

use super::{Connection, STEP, World, applications::room_of};
use crate::{Nanos, SECOND, world::host::Process};

const SESSION: u64 = 1;

/// How long the subscriber must count after its node has ended, and how long counts must wait after it has left a working one.
const ABSENCE: Nanos = ABSENCE_MAX.as_nanos() as Nanos;
const MOVE_TIME: Nanos = MOVE_TIME_MAX.as_nanos() as Nanos;

/// What a process keeps for counts.
#[derive(Debug)]
struct Counting {
    rosters: Rosters,
    own: Owner,
    epoch: u64,
    /// The generations of the subscriber's connections.
    connections: BTreeSet<u64>,
    /// The copies that each host had at its last answer.
    held: BTreeMap<usize, Vec<RosterVersion>>,
    round: Option<Round>,
    needs_round: bool,
}

#[derive(Debug)]
struct Round {
    began: Nanos,
    /// The newest connection that it confirms.
    confirms: Option<u64>,
    answered: BTreeSet<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Counter {
    hosts: BTreeMap<usize, Counting>,
    /// The subscriber's newest connection, and until when it must count.
    newest: (u64, Nanos),
    /// Since when a majority has known of the subscriber without a break.
    confirmed: Option<Nanos>,
    /// A round from before this time may rely on a process that has ended since.
    last_crash: Nanos,
    /// The voters of the last confirmation. After an outage, nodes that have never heard of it can be a majority of later ones.
    voters: Voters,
}

impl Counter {
    /// Fails if a count ends with a wrong result.
    pub(super) fn step(&mut self, world: &mut World) -> Result<(), String> {
        let (now, mut rng) = (world.now, Rng::with_seed(world.trace.hash()));
        if self.hosts.extract_if(.., |host, _| world.hosts[*host].process.is_none()).count() > 0 {
            (self.confirmed, self.last_crash) = (None, now);
            self.hosts.values_mut().for_each(|counting| counting.needs_round = true);
        }
        let running: Vec<usize> = (0..world.hosts.len()).filter(|host| world.runs(*host)).collect();
        running.iter().for_each(|host| self.follow(*host, world));
        self.confirmed.take_if(|_| now + 2 * STEP >= self.newest.1);
        for &host in &running {
            for &peer in running.iter().filter(|_| rng.u32(..3) == 0) {
                self.exchange(host, peer, world);
            }
            let is_asker = (now / SECOND) as usize % world.hosts.len() == host;
            self.end_round(host, is_asker, world)?;
        }
        Ok(())
    }

    /// Does what a node does for its own roster.
    fn follow(&mut self, host: usize, world: &World) {
        let (now, process) = (world.now, world.process_of(host));
        let counting = self.hosts.entry(host).or_insert_with(Counting::new);
        let (own, view, serves) =
            (process.exchange.me(), process.exchange.view(), world.serves(host).is_some());
        if std::mem::replace(&mut counting.own, own) != own {
            counting.rosters.begin(own, now);
            counting.connections.clear();
        }
        if std::mem::replace(&mut counting.epoch, view.epoch) != view.epoch {
            counting.rosters.follow_view(view.members.clone(), now);
            counting.needs_round = true;
        }
        if serves {
            counting.rosters.note_lease(now + STEP);
        }
        let present: BTreeSet<u64> =
            world.connections_at(host).filter_map(Connection::generation_of_subscriber).collect();
        for &generation in present.symmetric_difference(&counting.connections) {
            let presence = match (present.contains(&generation), serves) {
                (true, _) => Presence::Present,
                (false, true) => Presence::Moving,
                (false, false) => Presence::Stranded,
            };
            let who = Subscriber { session: SESSION, generation, outlives_node: true, presence, since: now };
            counting.rosters.set(generation, who, now);
            if presence == Presence::Present {
                self.newest.0 = self.newest.0.max(generation);
                counting.rosters.subscribe(generation, Channel, room_of(0).as_bytes(), now);
            } else if presence == Presence::Moving {
                // The others may not learn of the next connection, if its node is cut off at once.
                self.newest.1 = self.newest.1.min(now + MOVE_TIME);
            }
            counting.needs_round = true;
        }
        counting.connections = present;
        if now % SECOND < STEP {
            counting.rosters.expire(now);
            counting.needs_round = true;
            while counting.rosters.free_some() {}
        }
    }

    fn exchange(&mut self, host: usize, peer: usize, world: &World) {
        let (own, (node, incarnation)) = (&self.hosts[&host], self.hosts[&peer].own);
        let is_wanted = own.round.as_ref().is_some_and(|round| !round.answered.contains(&node));
        let is_member = world.process_of(host).exchange.view().has(node, incarnation);
        if !(is_wanted && is_member && world.network.reaches(host, peer) && world.network.reaches(peer, host))
        {
            return;
        }
        let request = own.rosters.request(own.held.get(&peer).map_or(&[], Vec::as_slice), world.now);
        let answer = self.counting(peer).rosters.answer(&request, world.now);
        let own = self.counting(host);
        own.rosters.apply(&answer, world.now);
        let sent = own.rosters.own_version();
        if answer.held.iter().any(|one| {
            (one.node, one.incarnation, one.version) == (sent.node, sent.incarnation, sent.version)
        }) {
            own.round.iter_mut().for_each(|round| _ = round.answered.insert(node));
        }
        own.held.insert(peer, answer.held);
    }

    /// Ends the round of a host if a majority has answered, and begins the next one.
    fn end_round(&mut self, host: usize, is_asker: bool, world: &mut World) -> Result<(), String> {
        let (now, voters) = (world.now, world.process_of(host).exchange.voters().clone());
        let counting = self.hosts.get_mut(&host).expect("it runs");
        if world.serves(host).is_none() {
            counting.round = None;
            return Ok(());
        }
        let ended =
            counting.round.take_if(|round| voters.have_majority(|voter| round.answered.contains(&voter)));
        if counting.round.is_none() && (std::mem::take(&mut counting.needs_round) || is_asker) {
            let (confirms, answered) =
                (counting.connections.last().copied(), BTreeSet::from([counting.own.0]));
            counting.round = Some(Round { began: now, confirms, answered });
        }
        let Some(Round { began, confirms, .. }) = ended else { return Ok(()) };
        let is_foreign = voters != self.voters;
        let tally = counting.rosters.tally(Channel, room_of(0).as_bytes(), now);
        match tally.sum(std::iter::empty()) {
            (1, 0) => world.judge.tally.counts += 1,
            (0, 1) => {}
            (0, 0) if self.confirmed.is_none_or(|since| since >= began) || is_foreign => {}
            count => {
                return Err(format!("host {host} counts {count:?} for one subscriber: {:?}", self.newest));
            }
        }
        if let Some(generation) =
            confirms.filter(|one| *one >= self.newest.0 && counting.connections.contains(one))
            && began > self.last_crash
        {
            self.newest = (generation, began + ABSENCE);
            self.confirmed.get_or_insert(now);
            self.voters = voters;
        }
        Ok(())
    }

    fn counting(&mut self, host: usize) -> &mut Counting {
        self.hosts.get_mut(&host).expect("it runs")
    }
}

impl Counting {
    fn new() -> Self {
        let rosters = Rosters::new(&RandomState::with_seeds(1, 2, 3, 4));
        let (own, epoch, connections, held, round, needs_round) = Default::default();
        Self { rosters, own, epoch, connections, held, round, needs_round }
    }
}

impl World {
    fn runs(&self, host: usize) -> bool {
        self.hosts[host].process.is_some() && self.hosts[host].pause.since().is_none()
    }

    fn process_of(&self, host: usize) -> &Process {
        self.hosts[host].process.as_ref().expect("it runs")
    }

    fn connections_at(&self, host: usize) -> impl Iterator<Item = &Connection> {
        self.sessions.connections.iter().filter(move |one| one.host == host && one.is_served(self))
    }
}
