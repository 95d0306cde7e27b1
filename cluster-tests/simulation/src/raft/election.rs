//! Elections.

use std::time::Duration;

use super::{
    Effect, Raft,
    event::{Body, Kind, Then},
    node::{Candidate, Leader},
    types::{Payload, Vote},
};
use crate::{MILLISECOND, Nanos, below};

/// The shortest time until a node notices that the leader's process has ended, and the range above it.
const SUCCESSION_AFTER: (Nanos, Nanos) = (70 * MILLISECOND, 150 * MILLISECOND);

impl<C> Raft<C> {
    /// Sets whether the regular messages of one host reach another.
    pub fn set_reach(&mut self, now: Nanos, from: usize, to: usize, is_reached: bool) {
        self.reach[from * self.hosts + to] = is_reached;
        for node in 0..self.nodes.len() {
            if self.nodes[node].host == to
                && let Some(leader) = self.nodes[node].contact
                && self.nodes[leader].host == from
                && !is_reached
            {
                self.lose_contact(now, node);
            }
            if [from, to].contains(&self.nodes[node].host) {
                self.count_followers(now, node);
            }
        }
        if !is_reached {
            return;
        }
        if let Some((node, other)) = self.pair_on(from, to) {
            self.plan_beat(now, node, other);
            self.plan_beat(now, other, node);
            // A candidate without a majority was waiting for this.
            for node in [node, other] {
                let of = &self.nodes[node];
                if of.contact.is_none() && of.leader.is_none() {
                    self.plan_election(now, node);
                }
            }
        }
    }

    /// The running nodes of two hosts.
    fn pair_on(&self, from: usize, to: usize) -> Option<(usize, usize)> {
        let on = |host| self.nodes.iter().position(|node| node.host == host && node.is_alive);
        on(from).zip(on(to))
    }

    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        self.nodes[from].is_alive
            && self.nodes[to].is_alive
            && self.reach[self.nodes[from].host * self.hosts + self.nodes[to].host]
    }

    pub(super) fn draw_timeout(&mut self, node: usize) {
        let (min, max) = (self.settings.election_min, self.settings.election_max);
        self.nodes[node].election_timeout = min + below(&mut self.rng, max.saturating_sub(min));
    }

    /// A follower no longer gets its leader's heartbeats. The last one arrived some time ago.
    pub(super) fn lose_contact(&mut self, now: Nanos, node: usize) {
        let last = now.saturating_sub(below(&mut self.rng, self.settings.heartbeat));
        let of = &mut self.nodes[node];
        of.contact = None;
        of.touched = of.touched.max(Some(last));
        if of.is_alive {
            self.plan_election(now, node);
        }
    }

    /// The followers lose a leader that is dead or no longer leads.
    pub(super) fn leave_followers(&mut self, now: Nanos, leader: usize) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].contact == Some(leader) {
                self.lose_contact(now, node);
            }
        }
    }

    /// Plans the next check for an election.
    pub(super) fn plan_election(&mut self, now: Nanos, node: usize) {
        let at = self.next_tick(node, self.election_due(node).max(now));
        let of = &mut self.nodes[node];
        of.check += 1;
        let check = of.check;
        self.at(at, node, Kind::Election(check));
    }

    /// The first check at `due` or later.
    fn next_tick(&self, node: usize, due: Nanos) -> Nanos {
        let (tick, phase) = (self.settings.tick, self.nodes[node].tick_phase);
        due + (phase + tick - due % tick) % tick
    }

    fn election_due(&self, node: usize) -> Nanos {
        let of = &self.nodes[node];
        let Some(touched) = of.touched else { return 0 };
        let lease = if of.vote.is_committed && of.has_lease { self.settings.election_max } else { 0 };
        let behind = if of.is_behind { 2 * self.settings.election_max } else { 0 };
        touched + lease + of.election_timeout + behind
    }

    pub(super) fn check_election(&mut self, now: Nanos, node: usize, check: u32) {
        let of = &self.nodes[node];
        if of.check != check || of.leader.is_some() || of.contact.is_some() || !of.is_voter() {
            return;
        }
        let Some(config) = of.config() else { return };
        let is_single = config.voters.iter().all(|voters| *voters == [of.id]);
        if is_single {
            if of.candidate.is_none() {
                self.elect(now, node, false);
            }
            return;
        }
        let round_until = of.pre_candidate.as_ref().map_or(0, |round| round.started + of.election_timeout);
        let due = self.election_due(node).max(round_until);
        if due > now {
            let at = self.next_tick(node, due);
            return self.at(at, node, Kind::Election(check));
        }
        let id = of.id;
        let can_reach = |voter: u64| {
            let peer = self.find(voter);
            voter == id || peer.is_some_and(|peer| self.reaches(node, peer) && self.reaches(peer, node))
        };
        if !config.is_majority(can_reach) {
            // It would fail until it reaches another node, which plans the next check.
            return;
        }
        self.nodes[node].is_behind = false;
        let [time, election_min] = [now, self.settings.election_min].map(Duration::from_nanos);
        if self.nodes[node].pre_votes.is_open(time, election_min) {
            self.plan_round(now, node);
        } else if self.settings.pre_vote {
            self.pre_elect(now, node);
        } else {
            self.elect(now, node, false);
        }
    }

    /// Pre-vote: asks whether it would be elected, without a new term.
    fn pre_elect(&mut self, now: Nanos, node: usize) {
        self.draw_timeout(node);
        let vote = self.next_vote(node);
        let id = self.id(node);
        self.nodes[node].pre_candidate = Some(Candidate { vote, started: now, granted: vec![id] });
        self.ask_votes(now, node, vote, true, false);
        self.plan_round(now, node);
    }

    fn next_vote(&self, node: usize) -> Vote {
        let of = &self.nodes[node];
        let leader = super::LeaderId { term: of.vote.leader.term + 1, node: of.id };
        Vote { leader, is_committed: false }
    }

    /// Checks again after the timeout of this round.
    fn plan_round(&mut self, now: Nanos, node: usize) {
        let of = &mut self.nodes[node];
        of.check += 1;
        let (check, timeout) = (of.check, of.election_timeout);
        let at = self.next_tick(node, now + timeout);
        self.at(at, node, Kind::Election(check));
    }

    /// Becomes a candidate in a new term. It asks the others while it writes its own vote.
    pub(super) fn elect(&mut self, now: Nanos, node: usize, is_transfer: bool) {
        if self.nodes[node].leader.is_some() {
            return;
        }
        self.draw_timeout(node);
        let vote = self.next_vote(node);
        self.set_vote(now, node, vote);
        self.nodes[node].candidate = Some(Candidate { vote, started: now, granted: Vec::new() });
        self.write_vote(now, node, Then::Campaign);
        self.ask_votes(now, node, vote, false, is_transfer);
        self.plan_round(now, node);
    }

    /// The candidate's own vote is on disk.
    pub(super) fn count_own_vote(&mut self, now: Nanos, node: usize, vote: Vote) {
        let id = self.id(node);
        let Some(candidate) = self.nodes[node].candidate.as_mut() else { return };
        if candidate.vote != vote {
            return;
        }
        candidate.granted.push(id);
        let granted = candidate.granted.clone();
        if self.has_majority(node, &granted) {
            self.win(now, node);
        }
    }

    fn ask_votes(&mut self, now: Nanos, node: usize, vote: Vote, is_pre: bool, is_transfer: bool) {
        let last = self.nodes[node].last();
        for peer in 0..self.nodes.len() {
            let id = self.id(peer);
            let is_voter = self.nodes[node].config().is_some_and(|config| config.is_voter(id));
            if peer != node && is_voter && self.reaches(node, peer) {
                self.send(node, peer, 100, Body::AskVote { vote, last, is_pre, is_transfer, sent: now });
            }
        }
    }

    pub(super) fn has_majority(&self, node: usize, granted: &[u64]) -> bool {
        let config = self.nodes[node].config();
        config.is_some_and(|config| config.is_majority(|voter| granted.contains(&voter)))
    }

    /// A majority has voted for the node. It starts with a blank entry, and its disk stores its victory together
    /// with that.
    pub(super) fn win(&mut self, now: Nanos, node: usize) {
        let Some(candidate) = self.nodes[node].candidate.take() else { return };
        let has_one_leader = self.settings.term_rule == super::TermRule::OneLeader;
        self.oracle.elect(candidate.vote.leader, &self.nodes[node].log, has_one_leader);
        let of = &mut self.nodes[node];
        of.pre_candidate = None;
        of.pre_votes.know_leader();
        of.vote = Vote { is_committed: true, ..candidate.vote };
        self.lead(now, node);
    }

    /// Becomes the leader with its current vote.
    pub(super) fn lead(&mut self, now: Nanos, node: usize) {
        let of = &mut self.nodes[node];
        let leader = Leader { peers: Vec::new(), transfer_to: None, alone_since: None, change: None };
        of.leader = Some(leader);
        (of.contact, of.touched, of.has_lease) = (None, Some(now), true);
        let has_begun = of.last().0 == of.vote.leader;
        self.role_changed(node);
        self.follow_config(now, node);
        if !has_begun {
            self.append(node, Payload::Blank);
            self.write(now, node, Then::Nothing);
        }
        self.replicate_all(now, node, true);
    }

    /// Transfers leadership to another voter: the leader stops proposals and heartbeats, and the other node
    /// becomes a candidate at once, if its log is as long. If this fails, the followers elect a leader after
    /// their usual timeouts.
    pub fn transfer(&mut self, now: Nanos, id: u64, to: u64) -> bool {
        let (node, successor) = (self.index(id), self.find(to));
        let (vote, last) = (self.nodes[node].vote, self.nodes[node].last());
        let Some((leader, successor)) = self.nodes[node].leader.as_mut().zip(successor) else { return false };
        leader.transfer_to = Some(to);
        leader.alone_since.get_or_insert(now);
        self.nodes[node].has_lease = false;
        for peer in 0..self.nodes.len() {
            let peer_id = self.id(peer);
            let is_voter = self.nodes[node].config().is_some_and(|config| config.is_voter(peer_id));
            if peer != node && is_voter && self.reaches(node, peer) {
                self.send(node, peer, 100, Body::Transfer { vote, to: successor, last });
            }
        }
        self.leave_followers(now, node);
        true
    }

    /// Each other node notices the end of a leader's process when its next request for a lease has no answer.
    pub(super) fn plan_succession(&mut self, now: Nanos, leader: Vote) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].is_alive {
                let at = now + SUCCESSION_AFTER.0 + below(&mut self.rng, SUCCESSION_AFTER.1);
                self.at(at, node, Kind::Succeed(leader));
            }
        }
    }

    /// If a majority of the voters has noticed it, too, the one with the longest log is elected.
    pub(super) fn succeed(&mut self, now: Nanos, node: usize, leader: Vote) {
        let follows = |of: usize| {
            self.nodes[of].vote == leader
                && (of == node || (self.reaches(node, of) && self.reaches(of, node)))
        };
        let followers: Vec<u64> =
            (0..self.nodes.len()).filter(|of| follows(*of)).map(|of| self.id(of)).collect();
        if !follows(node) || !self.has_majority(node, &followers) {
            return;
        }
        let voters =
            followers.iter().filter(|id| self.nodes[node].config().is_some_and(|all| all.is_voter(**id)));
        let Some((last, successor)) = voters.map(|id| (self.node(*id).last(), *id)).max() else { return };
        let successor = self.index(successor);
        if successor == node {
            self.elect(now, node, true);
        } else {
            self.send(node, successor, 100, Body::Transfer { vote: leader, to: successor, last });
        }
    }

    pub(super) fn send(&mut self, from: usize, to: usize, bytes: u64, body: Body<C>) {
        let message = super::Message(Box::new(super::event::Envelope { from, to, body }));
        let (from, to) = (self.nodes[from].host, self.nodes[to].host);
        self.effects.push(Effect::Send { from, to, bytes, message });
    }

    pub(super) fn role_changed(&mut self, node: usize) {
        let node = self.id(node);
        self.effects.push(Effect::Role { node });
    }
}
