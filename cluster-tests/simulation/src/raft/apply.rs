//! Proposals, commits and their consequences.

use std::rc::Rc;

use super::{
    Effect, Raft, Refused,
    event::{Kind, Then},
    types::{Config, Entry, Payload, SharedEntry},
};
use crate::{Nanos, below};

impl<C> Raft<C> {
    /// Proposes a command at the leader. Returns its index. [`Effect::Committed`] reports the commit.
    pub fn propose(&mut self, now: Nanos, id: u64, command: C) -> Result<u64, Refused> {
        let node = self.index(id);
        self.may_propose(node)?;
        Ok(self.propose_payload(now, node, Payload::Command(command)))
    }

    /// Changes the voters in two steps: a joint configuration, whose index is returned, and the final one,
    /// which this leader proposes when the first is applied. If it is no longer the leader, the configuration
    /// stays joint until the next change. Nodes that lose their vote stay learners if `keep` is set.
    pub fn change_voters(&mut self, now: Nanos, id: u64, voters: &[u64], keep: bool) -> Result<u64, Refused> {
        let node = self.index(id);
        let next = self.may_change(node)?.towards(voters, keep);
        let is_joint = next.is_joint();
        let index = self.propose_payload(now, node, Payload::Config(next));
        if is_joint && let Some(leader) = self.nodes[node].leader.as_mut() {
            leader.change = Some((index, keep));
        }
        Ok(index)
    }

    /// Replicates the log to another node, which must exist.
    pub fn add_learner(&mut self, now: Nanos, id: u64, learner: u64) -> Result<u64, Refused> {
        let node = self.index(id);
        let next = self.may_change(node)?.with_learner(learner);
        Ok(self.propose_payload(now, node, Payload::Config(next)))
    }

    /// Stops replication to a node without a vote.
    pub fn remove_learner(&mut self, now: Nanos, id: u64, learner: u64) -> Result<u64, Refused> {
        let node = self.index(id);
        let next = self.may_change(node)?.without_learner(learner);
        Ok(self.propose_payload(now, node, Payload::Config(next)))
    }

    fn may_propose(&self, node: usize) -> Result<(), Refused> {
        let of = &self.nodes[node];
        match &of.leader {
            Some(leader) if leader.transfer_to.is_none() => Ok(()),
            Some(leader) => Err(Refused::NotLeader(leader.transfer_to)),
            None => Err(Refused::NotLeader(self.leader(of.id).filter(|leader| *leader != of.id))),
        }
    }

    fn may_change(&self, node: usize) -> Result<Config, Refused> {
        self.may_propose(node)?;
        let of = &self.nodes[node];
        match of.config() {
            Some(config) if of.is_config_committed() => Ok(config.clone()),
            _ => Err(Refused::ChangeInProgress),
        }
    }

    fn propose_payload(&mut self, now: Nanos, node: usize, payload: Payload<C>) -> u64 {
        let is_config = matches!(payload, Payload::Config(_));
        let index = self.append(node, payload);
        self.nodes[node].waiting.push(index);
        if is_config {
            self.follow_config(now, node);
            self.role_changed(node);
        }
        // The leader's disk and the other nodes work in parallel.
        self.write(now, node, Then::Nothing);
        self.replicate_all(now, node, false);
        index
    }

    /// Appends an entry to the leader's log.
    pub(super) fn append(&mut self, node: usize, payload: Payload<C>) -> u64 {
        let of = &mut self.nodes[node];
        let index = of.len();
        of.push(SharedEntry::new(Entry { leader: of.vote.leader, index, payload }));
        index
    }

    /// Commits what a majority of each set of voters has on disk, if the last entry is from the leader's own
    /// term.
    pub(super) fn advance(&mut self, now: Nanos, node: usize) {
        let of = &self.nodes[node];
        let Some((leader, config)) = of.leader.as_ref().zip(of.config()) else { return };
        let matched = |voter: u64| {
            if voter == of.id {
                return of.synced;
            }
            let is_it = |peer: usize| self.nodes[peer].id == voter;
            let progress = leader.peers.iter().find(|progress| is_it(progress.peer));
            progress.and_then(|progress| progress.matched).unwrap_or_default()
        };
        let reached = config.reached(matched);
        if reached <= of.committed || of.end_at(reached).0 != of.vote.leader {
            return;
        }
        self.oracle.commit(of.id, &of.log, reached);
        self.learn_committed(now, node, reached);
        self.replicate_all(now, node, false);
    }

    /// Records the commit index of a node. It applies the entries after a delay, together with later ones.
    pub(super) fn learn_committed(&mut self, now: Nanos, node: usize, len: u64) {
        let of = &mut self.nodes[node];
        of.committed = of.committed.max(len);
        if of.committed > of.applied && of.applies_at.is_none() {
            let (min, max) = of.apply_lag;
            let at = now + min + below(&mut self.rng, max.saturating_sub(min));
            of.applies_at = Some(at);
            self.at(at, node, Kind::Apply);
        }
    }

    pub(super) fn apply(&mut self, now: Nanos, node: usize) {
        let of = &mut self.nodes[node];
        of.applies_at = None;
        let (id, from, to) = (of.id, of.applied, of.committed);
        if from >= to {
            return;
        }
        of.applied = to;
        let is_snapshot = std::mem::take(&mut of.has_snapshot);
        self.oracle.apply(id, &of.log, from, to);
        self.effects.push(Effect::Applied { node: id, from, to, is_snapshot });
        let done: Vec<u64> = of.waiting.extract_if(.., |index| *index < to).collect();
        for index in done {
            self.effects.push(Effect::Committed { node: id, index });
        }
        self.compact(node);
        self.finish_change(now, node);
    }

    /// The second step of a change of voters, and the end of a leader that was removed.
    fn finish_change(&mut self, now: Nanos, node: usize) {
        let of = &mut self.nodes[node];
        let applied = of.applied;
        let Some(leader) = of.leader.as_mut() else { return };
        if let Some((_, keep)) = leader.change.take_if(|(index, _)| *index < applied) {
            let last = of.config().and_then(|config| Some((config, config.voters.last()?)));
            let next = last.map(|(config, voters)| config.towards(voters, keep));
            if let Some(next) = next
                && self.may_propose(node).is_ok()
            {
                self.propose_payload(now, node, Payload::Config(next));
            }
            return;
        }
        let is_out = of.config().is_some_and(|config| !config.contains(of.id)) && of.is_config_committed();
        if is_out {
            of.leader = None;
            self.leave_followers(now, node);
            self.role_changed(node);
        }
    }

    /// Whether two nodes have the same entry at an index.
    pub fn is_same_entry(&self, a: u64, b: u64, index: u64) -> bool {
        let at = |id| self.log(id).get(index as usize);
        at(a).zip(at(b)).is_some_and(|(a, b)| Rc::ptr_eq(a, b))
    }
}
