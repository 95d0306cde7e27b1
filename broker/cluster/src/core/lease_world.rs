//! Tests leases in a small random model: three nodes, messages that are delayed, reordered or lost, and
//! elections at any time. An evicted node must never hold a lease.

use std::collections::BTreeMap;

use carillon_mesh::{Nanos, View, Voters};
use proptest::prelude::*;

use super::{
    LeaderTerm, LeaseTimes, MemberLease,
    lease::{Asking, LeaderLeases},
};

const TIMES: LeaseTimes = LeaseTimes { lease: 2500, eviction: 3500 };
const NODES: [u64; 3] = [1, 2, 3];
const INCARNATION: u64 = 1;

#[derive(Clone, Debug)]
enum WorldStep {
    Wait(Nanos),
    /// A member asks the leader of its term.
    Ask(u64),
    /// A message arrives or is lost.
    Request(prop::sample::Index, bool),
    LeaseAnswer(prop::sample::Index, bool),
    /// A member asks and gets the answer at once.
    Renew(u64),
    /// A member gets the vouch of a voter, beside its own, for a request that it has sent this long ago.
    Vouch(u64, u64, Nanos),
    /// The leaders ask a voter when it has last vouched for each member.
    Poll(u64),
    /// A node votes in a new term, for a candidate that is not elected.
    Vote(u64),
    /// A node is elected with the vote of another one.
    Elect(u64, u64),
}

fn step() -> impl Strategy<Value = WorldStep> {
    let node = || prop::sample::select(&NODES[..]);
    let message = any::<prop::sample::Index>;
    prop_oneof![
        4 => (1_u64..1200).prop_map(WorldStep::Wait),
        3 => node().prop_map(WorldStep::Ask),
        3 => (message(), prop::bool::weighted(0.1)).prop_map(|(message, is_lost)| WorldStep::Request(message, is_lost)),
        3 => (message(), prop::bool::weighted(0.1)).prop_map(|(message, is_lost)| WorldStep::LeaseAnswer(message, is_lost)),
        4 => node().prop_map(WorldStep::Renew),
        3 => (node(), node(), 0_u64..900).prop_map(|(member, voter, ago)| WorldStep::Vouch(member, voter, ago)),
        4 => node().prop_map(WorldStep::Poll),
        1 => node().prop_map(WorldStep::Vote),
        1 => (node(), node()).prop_map(|(candidate, voter)| WorldStep::Elect(candidate, voter)),
    ]
}

#[derive(Clone, Copy)]
struct Request {
    member: u64,
    leader: u64,
    term: u64,
    echo: Nanos,
    asked: Nanos,
}

#[derive(Clone, Copy)]
struct LeaseAnswer {
    request: Request,
    stamp: Nanos,
    lease: Nanos,
}

struct World {
    now: Nanos,
    view: View,
    terms: BTreeMap<u64, u64>,
    leaders: BTreeMap<u64, LeaderLeases>,
    /// The highest term with a leader: only that leader can evict members.
    newest: u64,
    leases: BTreeMap<u64, MemberLease>,
    until: BTreeMap<u64, Nanos>,
    /// By member and voter.
    vouched: BTreeMap<(u64, u64), Nanos>,
    requests: Vec<Request>,
    answers: Vec<LeaseAnswer>,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            now: 1,
            view: View { epoch: 1, members: NODES.map(|node| (node, INCARNATION)).into() },
            terms: NODES.map(|node| (node, 0)).into(),
            leaders: BTreeMap::new(),
            newest: 0,
            leases: BTreeMap::new(),
            until: BTreeMap::new(),
            vouched: BTreeMap::new(),
            requests: Vec::new(),
            answers: Vec::new(),
        };
        world.elect(1, 2);
        world
    }

    fn take(&mut self, step: &WorldStep) {
        match *step {
            WorldStep::Wait(time) => self.now += time,
            WorldStep::Ask(member) => {
                if let Some(request) = self.ask(member) {
                    self.requests.push(request);
                }
            }
            WorldStep::Request(message, is_lost) => {
                if !self.requests.is_empty() {
                    let request = self.requests.swap_remove(message.index(self.requests.len()));
                    let answer = if is_lost { None } else { self.answer(request) };
                    self.answers.extend(answer);
                }
            }
            WorldStep::LeaseAnswer(message, is_lost) => {
                if !self.answers.is_empty() {
                    let answer = self.answers.swap_remove(message.index(self.answers.len()));
                    if !is_lost {
                        self.granted(answer);
                    }
                }
            }
            WorldStep::Renew(member) => {
                if let Some(answer) = self.ask(member).and_then(|request| self.answer(request)) {
                    self.granted(answer);
                }
            }
            WorldStep::Vouch(member, voter, ago) if member != voter => {
                self.vouched.extend([member, voter].map(|by| ((member, by), self.now)));
                if let Some(until) = self.until.get_mut(&member).filter(|until| self.now < **until) {
                    *until = (*until).max(self.now.saturating_sub(ago) + TIMES.lease);
                }
            }
            WorldStep::Poll(voter) => {
                for member in NODES {
                    let last = self.vouched.get(&(member, voter)).copied().unwrap_or_default();
                    for leases in self.leaders.values_mut() {
                        leases.note_quiet((member, INCARNATION), voter, last..self.now);
                    }
                }
            }
            WorldStep::Vote(voter) => {
                let term = self.terms.values().max().map_or(1, |term| term + 1);
                self.follow(voter, term);
            }
            WorldStep::Elect(candidate, voter) if candidate != voter => self.elect(candidate, voter),
            WorldStep::Elect(..) | WorldStep::Vouch(..) => {}
        }
    }

    fn ask(&mut self, member: u64) -> Option<Request> {
        let term = self.terms[&member];
        let leader = *self.leaders.iter().find(|(_, leases)| leases.term() == term)?.0;
        let echo = self.leases.entry(member).or_default().echo(LeaderTerm { term, leader });
        Some(Request { member, leader, term, echo, asked: self.now })
    }

    fn answer(&mut self, request: Request) -> Option<LeaseAnswer> {
        let leader = self.leaders.get_mut(&request.leader).filter(|leases| leases.term() == request.term)?;
        let by = (request.member, INCARNATION);
        let asking = Asking { by, echo: request.echo, ..Asking::default() };
        let lease = leader.request(asking, &self.view, &Voters::from(NODES), self.now).unwrap_or_default();
        Some(LeaseAnswer { request, stamp: self.now, lease })
    }

    fn granted(
        &mut self,
        LeaseAnswer { request: Request { member, leader, term, asked, .. }, stamp, lease }: LeaseAnswer,
    ) {
        let end =
            self.leases.entry(member).or_default().granted(LeaderTerm { term, leader }, stamp, lease, asked);
        if let Some(end) = end {
            let until = self.until.entry(member).or_default();
            *until = (*until).max(end);
        }
    }

    /// A node enters a later term, and is no longer the leader.
    fn follow(&mut self, node: u64, term: u64) {
        self.terms.insert(node, term);
        self.leaders.remove(&node);
    }

    fn elect(&mut self, candidate: u64, voter: u64) {
        let term = self.terms[&candidate].max(self.terms[&voter]).max(self.newest) + 1;
        self.follow(candidate, term);
        self.follow(voter, term);
        self.newest = term;
        self.leaders.insert(candidate, LeaderLeases::new(candidate, term, TIMES, self.now));
    }

    /// The members that the newest leader would evict now, with the end of their leases.
    fn voted_out(&mut self) -> Vec<(u64, Nanos)> {
        let Some(leases) = self.leaders.values_mut().find(|leases| leases.term() == self.newest) else {
            return Vec::new();
        };
        let overdue = leases
            .overdue(&self.view, self.now)
            .into_iter()
            .filter(|key| leases.has_expired(*key, &Voters::from(NODES)));
        overdue.map(|(node, _)| (node, self.until.get(&node).copied().unwrap_or_default())).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4096, ..ProptestConfig::default() })]
    #[test]
    fn no_member_is_evicted_during_its_lease(steps in prop::collection::vec(step(), 1..60)) {
        let mut world = World::new();
        for step in steps {
            world.take(&step);
            for (node, until) in world.voted_out() {
                prop_assert!(until < world.now, "node {node} holds a lease until {until}, it is {}", world.now);
            }
        }
    }
}
