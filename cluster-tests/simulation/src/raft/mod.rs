//! An abstract Raft with the rules of openraft, which the real node uses, but without events in an idle
//! cluster.
//!
//! Heartbeats are not simulated. The world reports which hosts can reach each other ([`Raft::set_reach`],
//! from the network's [`Effect::Reach`](crate::network::Effect)). From that, each follower knows when it
//! loses its leader, and a leader when it reaches a follower again. The rest is realistic: votes and entries
//! are durable after a write to the node's disk, requests have timeouts, uncommitted entries can survive or
//! not, an isolated leader still considers itself the leader, configurations apply as soon as they are in a
//! log, and joint ones need both majorities.
//!
//! [`Raft::violations`] contains violations of Raft's own guarantees. It is empty unless a disk has lost
//! data.

mod apply;
mod compaction;
mod disk;
mod election;
mod event;
mod node;
mod oracle;
mod replication;
mod types;
mod vote;

use std::time::Duration;

use fastrand::Rng;

pub use self::{
    disk::DiskTimes,
    event::{Effect, Event, Message, Refused},
    oracle::Violation,
    types::{Config, Entry, LeaderId, Payload, RaftSettings, SharedEntry, TermRule, Vote},
};
use self::{
    event::{Kind, Then, Write},
    node::Node,
    oracle::Oracle,
};
use crate::Nanos;

/// The content of a disk at one time, to restore it later.
#[derive(Clone, Debug)]
pub struct DiskCopy<C> {
    vote: Vote,
    log: Vec<SharedEntry<C>>,
    saved: u64,
}

/// Raft on all nodes. A node is identified by its cluster id, and stays on one host. A node with an erased
/// disk returns as a new one.
#[derive(Debug)]
pub struct Raft<C> {
    settings: RaftSettings,
    rng: Rng,
    hosts: usize,
    nodes: Vec<Node<C>>,
    /// By sending, then receiving host.
    reach: Vec<bool>,
    effects: Vec<Effect<C>>,
    oracle: Oracle<C>,
    requests: u32,
}

impl<C> Raft<C> {
    /// Without nodes, for this many hosts.
    pub fn new(hosts: usize, settings: RaftSettings, rng: Rng) -> Self {
        Self {
            settings,
            rng,
            hosts,
            nodes: Vec::new(),
            reach: vec![false; hosts * hosts],
            effects: Vec::new(),
            oracle: Oracle::default(),
            requests: 0,
        }
    }

    /// Appends the effects to `into`. Required after every call.
    pub fn take_effects(&mut self, into: &mut Vec<Effect<C>>) {
        into.append(&mut self.effects);
    }

    /// Violations of Raft's guarantees.
    pub fn violations(&self) -> &[Violation] {
        &self.oracle.violations
    }

    /// The committed entries from index `from` up to `to`, for [`Effect::Applied`].
    pub fn entries(&self, from: u64, to: u64) -> &[SharedEntry<C>] {
        let end = (to as usize).min(self.oracle.committed.len());
        &self.oracle.committed[(from as usize).min(end)..end]
    }

    /// The number of committed entries.
    pub fn committed(&self) -> u64 {
        self.oracle.committed.len() as u64
    }

    /// Adds a new node with an empty disk, and starts its process on this host. It does nothing until a
    /// leader adds it to the configuration.
    ///
    /// # Panics
    ///
    /// If this id was ever used.
    pub fn add(&mut self, now: Nanos, id: u64, host: usize) {
        assert!(self.find(id).is_none(), "node {id} exists: ids are never used again");
        let tick_phase = crate::below(&mut self.rng, self.settings.tick);
        self.nodes.push(Node::new(id, host, tick_phase, self.settings.apply_lag));
        let node = self.nodes.len() - 1;
        self.draw_timeout(node);
        for leader in 0..node {
            self.follow_config(now, leader);
        }
    }

    /// Forms a cluster with only this node, whose disk is empty.
    ///
    /// # Panics
    ///
    /// If the node has a log.
    pub fn initialize(&mut self, now: Nanos, id: u64) {
        let node = self.index(id);
        assert!(self.nodes[node].log.is_empty(), "node {id} has a log already");
        let leader = LeaderId { term: 0, node: id };
        self.nodes[node].vote = Vote { leader, is_committed: true };
        let payload = Payload::Config(Config::uniform(&[id], &[]));
        self.nodes[node].push(SharedEntry::new(Entry { leader, index: 0, payload }));
        self.write(now, node, Then::Nothing);
        self.plan_election(now, node);
    }

    /// Kills the process of a node.
    pub fn crash(&mut self, now: Nanos, id: u64) {
        let node = self.index(id);
        let (was_leader, leader) = (self.nodes[node].leader.is_some(), self.nodes[node].vote);
        self.nodes[node].crash();
        if was_leader {
            self.leave_followers(now, node);
            if self.settings.succession {
                self.plan_succession(now, leader);
            }
        }
    }

    /// Restarts the process of a node with the content of its disk.
    ///
    /// # Panics
    ///
    /// If the process is running.
    pub fn restart(&mut self, now: Nanos, id: u64) {
        let node = self.index(id);
        assert!(!self.nodes[node].is_alive, "node {id} runs already");
        self.nodes[node].is_alive = true;
        self.draw_timeout(node);
        let known = self.nodes[node].saved.min(self.nodes[node].synced);
        self.learn_committed(now, node, known);
        let vote = self.nodes[node].vote;
        if self.settings.leader_restore && vote.is_committed && vote.leader.node == id && vote.leader.term > 0
        {
            self.lead(now, node);
        } else {
            self.plan_election(now, node);
        }
        for other in 0..self.nodes.len() {
            self.plan_beat(now, other, node);
        }
    }

    /// Copies the content of a node's disk.
    pub fn copy_disk(&self, id: u64) -> DiskCopy<C> {
        let node = self.node(id);
        DiskCopy {
            vote: node.synced_vote,
            log: node.log[..node.synced as usize].to_vec(),
            saved: node.saved.min(node.synced),
        }
    }

    /// Restores an older copy of a dead node's disk, which must never happen to a real one.
    ///
    /// # Panics
    ///
    /// If the process is running, because it uses the disk.
    pub fn put_back(&mut self, id: u64, copy: DiskCopy<C>) {
        let node = self.index(id);
        let node = &mut self.nodes[node];
        assert!(!node.is_alive, "the disk of node {id} is in use");
        node.truncate(0);
        copy.log.into_iter().for_each(|entry| node.push(entry));
        node.synced = node.len();
        (node.vote, node.synced_vote, node.saved) = (copy.vote, copy.vote, copy.saved);
    }

    /// Sets the times of a node's disk.
    pub fn set_disk(&mut self, id: u64, times: DiskTimes) {
        let node = self.index(id);
        self.nodes[node].disk.times = times;
    }

    /// Sets the shortest and longest delay before a node applies committed entries.
    pub fn set_apply_lag(&mut self, id: u64, lag: (Nanos, Nanos)) {
        let node = self.index(id);
        self.nodes[node].apply_lag = lag;
    }

    /// Whether a node still waits because of an earlier, longer delay before it applies entries.
    pub(crate) fn still_applies_late(&self, now: Nanos, id: u64) -> bool {
        let node = &self.nodes[self.index(id)];
        node.applies_at.is_some_and(|at| at > now + node.apply_lag.1)
    }

    /// Processes a planned event. For a paused node, call it after the pause.
    pub fn handle(&mut self, now: Nanos, event: Event<C>) {
        let Event { node, boot, kind } = event;
        if self.nodes[node].boot != boot || !self.nodes[node].is_alive {
            return;
        }
        match kind {
            Kind::Election(check) => self.check_election(now, node, check),
            Kind::Succeed(leader) => self.succeed(now, node, leader),
            Kind::Beat(peer) => self.replicate(now, node, peer, true),
            Kind::Written(write) => self.written(now, node, &write),
            Kind::Timeout { peer, id } => self.append_failed(now, node, peer, id),
            Kind::Retry(peer) => self.retry(now, node, peer),
            Kind::Apply => self.apply(now, node),
            Kind::Message(message) => self.deliver(now, message),
        }
    }

    /// An event for an arriving message, for worlds that store all events of a paused node in one form.
    pub fn arrival(&self, message: Message<C>) -> Event<C> {
        let node = message.0.to;
        Event { node, boot: self.nodes[node].boot, kind: Kind::Message(message) }
    }

    /// The id of the event's node.
    pub fn node_of(&self, event: &Event<C>) -> u64 {
        self.nodes[event.node].id
    }

    /// The host of the event's node.
    pub fn host_of(&self, event: &Event<C>) -> usize {
        self.nodes[event.node].host
    }

    /// The term of a node.
    pub fn term(&self, id: u64) -> u64 {
        self.node(id).vote.leader.term
    }

    /// The vote of a node.
    pub fn vote(&self, id: u64) -> Vote {
        self.node(id).vote
    }

    /// The leader, as far as a node knows.
    pub fn leader(&self, id: u64) -> Option<u64> {
        Some(self.node(id).vote).filter(|vote| vote.is_committed).map(|vote| vote.leader.node)
    }

    /// Whether a node considers itself the leader.
    pub fn is_leader(&self, id: u64) -> bool {
        self.node(id).leader.is_some()
    }

    /// The current configuration of a node, if it has one.
    pub fn config(&self, id: u64) -> Option<&Config> {
        self.node(id).config()
    }

    /// The number of entries that a node has applied.
    pub fn applied(&self, id: u64) -> u64 {
        self.node(id).applied
    }

    /// The number of entries that a node knows as committed.
    pub fn known_committed(&self, id: u64) -> u64 {
        self.node(id).committed
    }

    /// The number of entries in a node's log.
    pub fn log_len(&self, id: u64) -> u64 {
        self.node(id).len()
    }

    /// The number of entries in a node's log that are on its disk.
    pub fn synced(&self, id: u64) -> u64 {
        self.node(id).synced
    }

    /// The log of a node.
    pub fn log(&self, id: u64) -> &[SharedEntry<C>] {
        &self.node(id).log
    }

    /// Only on the leader: how many entries on another node's disk match its own. `None` if that node has
    /// never answered it.
    pub fn matched(&self, leader: u64, id: u64) -> Option<u64> {
        let peer = self.find(id)?;
        let of_leader = self.node(leader);
        if leader == id {
            return Some(of_leader.synced);
        }
        of_leader.leader.as_ref()?.peers.iter().find(|progress| progress.peer == peer)?.matched
    }

    pub(super) fn id(&self, node: usize) -> u64 {
        self.nodes[node].id
    }

    fn find(&self, id: u64) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id)
    }

    fn index(&self, id: u64) -> usize {
        self.find(id).unwrap_or_else(|| panic!("there is no node {id}"))
    }

    fn node(&self, id: u64) -> &Node<C> {
        &self.nodes[self.index(id)]
    }

    fn at(&mut self, at: Nanos, node: usize, kind: Kind<C>) {
        let boot = self.nodes[node].boot;
        self.effects.push(Effect::At(at, Event { node, boot, kind }));
    }

    /// Writes vote and log to the disk.
    fn write(&mut self, now: Nanos, node: usize, then: Then) {
        self.write_all(now, node, false, then);
    }

    /// The same for a changed vote.
    fn write_vote(&mut self, now: Nanos, node: usize, then: Then) {
        let of = &mut self.nodes[node];
        of.pre_votes.begin_vote();
        if of.vote.is_committed {
            of.pre_votes.know_leader();
        }
        self.write_all(now, node, true, then);
    }

    fn write_all(&mut self, now: Nanos, node: usize, has_new_vote: bool, then: Then) {
        let of = &mut self.nodes[node];
        let at = of.disk.write(now, &mut self.rng);
        let (vote, truncations, applied) = (of.vote, of.truncations, of.applied);
        let write = Write { vote, len: of.len(), truncations, applied, has_new_vote, then };
        self.at(at, node, Kind::Written(Box::new(write)));
    }

    fn written(&mut self, now: Nanos, node: usize, write: &Write) {
        let of = &mut self.nodes[node];
        if write.has_new_vote {
            of.pre_votes.end_vote(Duration::from_nanos(now));
        }
        of.synced_vote = write.vote;
        of.saved = of.saved.max(write.applied);
        let is_same_log = of.truncations == write.truncations;
        if is_same_log {
            of.synced = of.synced.max(write.len);
        }
        let synced = of.synced;
        match write.then {
            Then::Nothing => {}
            Then::Campaign => self.count_own_vote(now, node, write.vote),
            Then::Grant { to, vote, sent } => self.answer_vote(node, to, (vote, sent), false, true),
            Then::Answer { to, vote, id, sent, result } => {
                let is_kept = match result {
                    event::Appended::Matched(len) => synced >= len,
                    _ => true,
                };
                if is_kept {
                    self.answer_append(node, to, vote, (id, sent), result);
                }
            }
        }
        self.advance(now, node);
    }
}
