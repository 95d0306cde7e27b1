//! Connects a process with the simulated Raft: writes, applied entries, and its role.

use carillon_cluster::{Input, LogChange, PendingWrite};
use carillon_mesh::{View, Voters};
use carillon_raft::{Command, Member, Outcome, WriteError};

use super::{Moment, World, calls::Asker, host::CLUSTER_ID, keys};
use crate::{
    raft::{Payload, Refused},
    trace_line,
};

impl World {
    pub(super) fn write(&mut self, host: usize, change: LogChange, pending: PendingWrite<Asker>) {
        let (id, now) = (self.hosts[host].id, self.now);
        trace_line!(self.trace, now, id, "writes {change:?}");
        if !self.has_timely_heartbeats(host) {
            return self.input(host, Input::Written(pending, Err(WriteError::NotLeader(None))));
        }
        let proposed = match change {
            LogChange::State(command) => self.raft.propose(now, id, command),
            LogChange::ReadIndex => {
                let result = self.confirm_leader(host);
                return self.input(host, Input::Written(pending, result));
            }
            LogChange::AddLearner(node) => {
                let name = self.hosts[host].running().state.name_of(node);
                if let (Ok(of), false) = (name.parse(), self.host_of.contains_key(&node)) {
                    // The admitted node does not know it yet, and may never learn it.
                    self.host_of.insert(node, of);
                    self.raft.add(now, node, of);
                    self.raft.crash(now, node);
                }
                self.raft.add_learner(now, id, node)
            }
            LogChange::Voters(voters) => {
                let (process, voters) = (self.hosts[host].running(), Vec::from_iter(voters));
                let is_there = |node: u64| {
                    node == id || process.links.contains_key(&node) || process.role.voters.contains(node)
                };
                if let Some(node) = voters.iter().find(|node| !is_there(**node)) {
                    self.judge.let_unreachable_vote(now, id, *node);
                }
                self.moment(Moment::VotersChange);
                self.raft.change_voters(now, id, &voters, true)
            }
            LogChange::RemoveLearner(node) => self.raft.remove_learner(now, id, node),
        };
        let error = match proposed {
            Ok(index) => {
                return drop(self.hosts[host].running().writes.insert(index, (pending, Outcome::Done)));
            }
            Err(Refused::NotLeader(leader)) => WriteError::NotLeader(leader),
            Err(Refused::ChangeInProgress) => WriteError::InProgress,
        };
        self.input(host, Input::Written(pending, Err(error)));
    }

    /// openraft accepts no write while the answers to its heartbeats come too late.
    pub(super) fn has_timely_heartbeats(&self, host: usize) -> bool {
        let is_near =
            |of: &usize| *of == host || self.network.round_trip(host, *of) < self.settings.raft.heartbeat;
        let voters = self.hosts[host].process.as_ref().map(|process| &process.role.voters);
        voters
            .is_some_and(|voters| voters.have_majority(|voter| self.host_of.get(&voter).is_some_and(is_near)))
    }

    /// A node has applied an entry that it had proposed, or another leader has replaced it.
    pub(super) fn decided(&mut self, node: u64, index: u64, is_committed: bool) {
        let Some(host) = self.host_with(node) else { return };
        let Some((pending, outcome)) = self.hosts[host].running().writes.remove(&index) else { return };
        if !is_committed {
            return self.input(host, Input::Written(pending, Err(WriteError::NotLeader(None))));
        }
        self.input(host, Input::Written(pending, outcome.into_result()));
        match self.raft.entries(index, index + 1).first().map(|entry| &entry.payload) {
            Some(&Payload::Command(Command::Leave { node, incarnation, .. })) => {
                self.moment(Moment::Leaves);
                self.check_eviction(node, incarnation);
            }
            Some(Payload::Command(Command::Enter { node, .. })) => {
                self.moment(Moment::Enters(self.host_of[node]));
            }
            _ => {}
        }
    }

    /// An evicted node must have fenced itself before.
    fn check_eviction(&mut self, node: u64, incarnation: u64) {
        let Some(host) = self.host_with(node) else { return };
        let (local, process) = (self.local(host), self.hosts[host].running());
        if process.core.incarnation() == incarnation && process.is_open && local < process.lease_until {
            self.judge.evicted_with_a_lease(self.now, node, process.lease_until - local);
        }
    }

    /// A node has applied log entries.
    pub(super) fn applied(&mut self, node: u64, from: u64, to: u64, is_snapshot: bool) {
        let Some(host) = self.host_with(node) else { return };
        let (process, mut views) = (self.hosts[host].running(), Vec::<View>::new());
        // A snapshot contains the keys, but no replies.
        let changed = if is_snapshot { keys::copy(&process.keys) } else { process.keys.clone() };
        for entry in self.raft.entries(from, to) {
            let before = process.state.view.epoch;
            if let Payload::Command(command) = &entry.payload {
                let outcome = process.state.apply(entry.index, command);
                process.writes.entry(entry.index).and_modify(|write| write.1 = outcome);
                keys::apply(&changed, command, &process.state.view);
            }
            if process.state.view.epoch != before {
                if is_snapshot {
                    views.clear();
                }
                views.push(process.state.view.clone());
            }
        }
        if is_snapshot {
            keys::restore(&process.keys, &changed);
        }
        process.applied = to;
        for (node, durable) in &process.state.durable {
            process.logs.note(*node, *durable);
        }
        process.inbox.extend(views.into_iter().map(Input::View));
        self.tell_applied(host);
        self.follow_log(host);
        let change = self
            .raft
            .entries(from, to)
            .iter()
            .rfind(|entry| matches!(entry.payload, Payload::Command(Command::Keys(_))));
        if let Some(index) = change.map(|entry| entry.index) {
            self.check_reads(index);
        }
    }

    pub(super) fn role_changed(&mut self, node: u64) {
        let Some(host) = self.host_with(node) else { return };
        let process = self.hosts[host].running();
        let role = &mut process.role;
        let newest = self.raft.log(node).iter().rev().find_map(|entry| match &entry.payload {
            Payload::Config(config) => Some((config, entry)),
            _ => None,
        });
        if let Some((config, entry)) = newest {
            role.voters = Voters::new(config.voters.iter().map(|voters| voters.iter().copied().collect()))
                .at(entry.index);
            (role.voters_index, role.voters_term) = (entry.index, entry.leader.term);
            role.replicated_to = config.nodes().collect();
        }
        (role.term, role.leader, role.is_leader) =
            (self.raft.term(node), self.raft.leader(node), self.raft.is_leader(node));
        role.matched.clear();
        process.inbox.push_back(Input::Role);
        if role.is_leader && self.host_of.len() == 1 && process.state.cluster_id.is_empty() {
            let member = Member { name: host.to_string(), addr: String::new() };
            let _ = self.raft.propose(
                self.now,
                node,
                Command::Found { cluster_id: CLUSTER_ID.to_owned(), member },
            );
        }
    }

    /// Updates the parts of the role that change without an event.
    pub(super) fn update_positions(&mut self, host: usize) {
        let (id, process) = (self.hosts[host].id, self.hosts[host].running());
        let role = &mut process.role;
        role.last_applied = process.applied.saturating_sub(1);
        role.committed = self.raft.known_committed(id).saturating_sub(1);
        role.last_log_index = self.raft.log_len(id).saturating_sub(1);
        for node in role.replicated_to.iter().filter(|_| role.is_leader) {
            if let Some(matched) = self.raft.matched(id, *node) {
                role.matched.insert(*node, matched.saturating_sub(1));
            }
        }
    }
}
