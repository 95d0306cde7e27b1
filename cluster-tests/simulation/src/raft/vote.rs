//! Votes.

use std::time::Duration;

use carillon_raft::{Candidate, VOTE_TIME_MAX};

use super::{
    Message, Raft,
    event::{Body, Envelope, Then},
    types::{LeaderId, Vote},
};
use crate::Nanos;

impl<C> Raft<C> {
    /// Processes a message at the receiver's running host.
    pub fn deliver(&mut self, now: Nanos, message: Message<C>) {
        let Envelope { from, to, body } = *message.0;
        if !self.nodes[to].is_alive {
            return;
        }
        match body {
            Body::AskVote { vote, last, is_pre: true, sent, .. } => {
                let candidate = |vote: Vote| Candidate { term: vote.leader.term, node: vote.leader.node };
                let own = candidate(self.nodes[to].vote);
                let [time, election_min] = [now, self.settings.election_min].map(Duration::from_nanos);
                let is_granted = self.would_grant(now, to, vote, last, false)
                    && self.nodes[to].pre_votes.support(time, candidate(vote), own, election_min);
                self.answer_vote(to, from, (vote, sent), true, is_granted);
            }
            Body::AskVote { vote, last, is_transfer, sent, .. } => {
                let is_granted = self.would_grant(now, to, vote, last, is_transfer);
                if is_granted && vote != self.nodes[to].vote {
                    self.set_vote(now, to, vote);
                    self.write_vote(now, to, Then::Grant { to: from, vote, sent });
                } else if is_granted && !self.nodes[to].pre_votes.is_stored() {
                    self.write(now, to, Then::Grant { to: from, vote, sent });
                } else {
                    self.answer_vote(to, from, (vote, sent), false, is_granted);
                }
                if is_granted {
                    self.nodes[to].touched = Some(now);
                    self.plan_election(now, to);
                }
            }
            Body::AnswerVote { asked, is_pre, is_granted, vote, last, sent } => {
                let time_max =
                    if is_pre { self.settings.election_min } else { VOTE_TIME_MAX.as_nanos() as Nanos };
                if now - sent <= time_max {
                    self.hear_vote(now, (to, from), (asked, is_pre, is_granted), vote, last);
                }
            }
            Body::Append(append) => self.take_append(now, to, from, append),
            Body::AnswerAppend { vote, id, sent, result } => {
                self.append_answered(now, to, from, vote, (id, sent), result);
            }
            Body::Transfer { vote, to: successor, last } => self.take_over(now, to, vote, successor, last),
        }
    }

    /// Whether a node would vote for a candidate: not while its leader, or its own leadership, is alive; not
    /// for a shorter log; and not against its own vote.
    fn would_grant(
        &self,
        now: Nanos,
        node: usize,
        vote: Vote,
        last: (LeaderId, u64),
        is_transfer: bool,
    ) -> bool {
        let of = &self.nodes[node];
        let lease = self.settings.election_max;
        let is_led = of.vote.is_committed
            && of.has_lease
            && of.leader.is_none()
            && (of.contact.is_some() || of.touched.is_some_and(|touched| now <= touched + lease));
        let leads = of
            .leader
            .as_ref()
            .is_some_and(|leader| leader.alone_since.is_none_or(|since| now <= since + lease));
        if !is_transfer && (is_led || leads) {
            return false;
        }
        self.settings.term_rule.compare(last, of.last()).is_ge()
            && self.settings.term_rule.accepts(of.vote, vote)
    }

    /// Answers a candidate's request for this vote, sent at this time.
    pub(super) fn answer_vote(
        &mut self,
        node: usize,
        to: usize,
        (asked, sent): (Vote, Nanos),
        is_pre: bool,
        is_granted: bool,
    ) {
        let (vote, last) = (self.nodes[node].vote, self.nodes[node].last());
        self.send(node, to, 100, Body::AnswerVote { asked, is_pre, is_granted, vote, last, sent });
    }

    fn hear_vote(
        &mut self,
        now: Nanos,
        (node, from): (usize, usize),
        (asked, is_pre, is_granted): (Vote, bool, bool),
        vote: Vote,
        last: (LeaderId, u64),
    ) {
        let from = self.id(from);
        let of = &mut self.nodes[node];
        let candidate = if is_pre { &mut of.pre_candidate } else { &mut of.candidate };
        let Some(candidate) = candidate.as_mut().filter(|candidate| candidate.vote == asked) else { return };
        if is_granted {
            if !candidate.granted.contains(&from) {
                candidate.granted.push(from);
            }
            let granted = candidate.granted.clone();
            if !granted.contains(&self.id(node)) || !self.has_majority(node, &granted) {
                return;
            }
            if is_pre {
                self.elect(now, node, false);
            } else {
                self.win(now, node);
            }
            return;
        }
        let own = &self.nodes[node];
        if self.settings.term_rule.compare(last, own.last()).is_gt() {
            self.nodes[node].is_behind = true;
        }
        // Adopts the term, but never a leadership: a node with an older disk could meet its own.
        let vote = Vote { is_committed: false, ..vote };
        let own = self.nodes[node].vote;
        if vote.leader != own.leader && self.settings.term_rule.accepts(own, vote) {
            self.set_vote(now, node, vote);
            self.write_vote(now, node, Then::Nothing);
            self.plan_election(now, node);
        }
    }

    /// Changes the vote, which ends the node's own leadership or candidacy.
    pub(super) fn set_vote(&mut self, now: Nanos, node: usize, vote: Vote) {
        let of = &mut self.nodes[node];
        if of.vote == vote {
            return;
        }
        of.vote = vote;
        (of.touched, of.has_lease) = (Some(now), vote.is_committed);
        (of.contact, of.candidate, of.pre_candidate) = (None, None, None);
        if of.leader.take().is_some() {
            self.leave_followers(now, node);
            self.plan_election(now, node);
        }
        self.role_changed(node);
        // Other leaders learn of it with their next heartbeat.
        for leader in 0..self.nodes.len() {
            if self.nodes[leader].vote != vote {
                self.plan_beat(now, leader, node);
            }
        }
    }

    /// Records a message of the leader with this vote.
    pub(super) fn hear_leader(&mut self, now: Nanos, node: usize, leader: usize) {
        let sends_heartbeats =
            self.nodes[leader].leader.as_ref().is_some_and(|leader| leader.transfer_to.is_none())
                && self.nodes[leader].vote == self.nodes[node].vote
                && self.reaches(leader, node);
        let of = &mut self.nodes[node];
        (of.touched, of.has_lease) = (Some(now), true);
        of.pre_votes.know_leader();
        (of.candidate, of.pre_candidate, of.is_behind) = (None, None, false);
        if sends_heartbeats {
            of.contact = Some(leader);
            of.check += 1;
        } else {
            of.contact = None;
            self.plan_election(now, node);
        }
    }

    fn take_over(&mut self, now: Nanos, node: usize, vote: Vote, successor: usize, last: (LeaderId, u64)) {
        let of = &mut self.nodes[node];
        if of.vote != vote {
            return;
        }
        of.has_lease = false;
        if node == successor && self.settings.term_rule.compare(of.last(), last).is_ge() {
            self.elect(now, node, true);
        } else {
            self.plan_election(now, node);
        }
    }
}
