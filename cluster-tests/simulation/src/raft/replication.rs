//! Replicates entries.

use super::{
    Raft,
    event::{Append, Appended, Body, Kind, Then},
    node::Progress,
    oracle::Violation,
    types::{LeaderId, Vote},
};
use crate::{Nanos, below};

impl<C> Raft<C> {
    /// Plans a heartbeat for a peer that is reachable again or has changed its vote.
    pub(super) fn plan_beat(&mut self, now: Nanos, leader: usize, peer: usize) {
        if leader != peer && self.nodes[leader].leader.is_some() && self.reaches(leader, peer) {
            let at = now + below(&mut self.rng, self.settings.heartbeat);
            self.at(at, leader, Kind::Beat(peer));
        }
    }

    /// Updates the peers after a configuration was added to the leader's log or removed from it.
    pub(super) fn follow_config(&mut self, now: Nanos, node: usize) {
        let Some(mut leader) = self.nodes[node].leader.take() else { return };
        let is_in = |raft: &Self, peer: usize| {
            raft.nodes[node].config().is_some_and(|config| config.contains(raft.id(peer)))
        };
        leader.peers.retain(|progress| is_in(self, progress.peer));
        let len = self.nodes[node].len();
        for peer in 0..self.nodes.len() {
            if peer != node && is_in(self, peer) && leader.progress(peer).is_none() {
                leader.peers.push(Progress {
                    peer,
                    matched: None,
                    next: len,
                    inflight: 0,
                    is_paused: false,
                    told: 0,
                    is_reverted: false,
                });
            }
        }
        self.nodes[node].leader = Some(leader);
        self.count_followers(now, node);
    }

    /// Updates since when no majority has answered the leader.
    pub(super) fn count_followers(&mut self, now: Nanos, node: usize) {
        let of = &self.nodes[node];
        let Some((leader, config)) = of.leader.as_ref().zip(of.config()) else { return };
        let id = of.id;
        let is_answered = leader.transfer_to.is_none()
            && config.is_majority(|voter| {
                let peer = self.find(voter);
                voter == id || peer.is_some_and(|peer| self.reaches(node, peer) && self.reaches(peer, node))
            });
        let since = leader.alone_since.unwrap_or(now);
        if let Some(leader) = self.nodes[node].leader.as_mut() {
            leader.alone_since = (!is_answered).then_some(since);
        }
    }

    pub(super) fn replicate_all(&mut self, now: Nanos, node: usize, is_beat: bool) {
        let peers = self.nodes[node].leader.as_ref().map_or(0, |leader| leader.peers.len());
        for at in 0..peers {
            let peer = self.nodes[node].leader.as_ref().and_then(|leader| leader.peers.get(at));
            if let Some(peer) = peer.map(|progress| progress.peer) {
                self.replicate(now, node, peer, is_beat);
            }
        }
    }

    /// Sends missing entries to a reachable peer without a pending request. A heartbeat is always sent.
    pub(super) fn replicate(&mut self, now: Nanos, node: usize, peer: usize, is_beat: bool) {
        if !self.reaches(node, peer) {
            return;
        }
        let id = self.requests.wrapping_add(1).max(1);
        let (batch, snapshot_lag) = (self.settings.batch, self.settings.snapshot_lag);
        let of = &mut self.nodes[node];
        let (len, committed, vote) = (of.len(), of.committed, of.vote);
        let Some(leader) = of.leader.as_mut() else { return };
        let is_handing_over = leader.transfer_to.is_some();
        let Some(progress) = leader.progress(peer) else { return };
        let is_free = progress.inflight == 0 && !progress.is_paused && !progress.is_reverted;
        let lacks = progress.matched != Some(len);
        let next = if is_free { progress.next } else { progress.matched.unwrap_or(0) };
        // If many committed entries are missing, they are sent as a snapshot.
        let is_snapshot = is_free && (committed > next + snapshot_lag || next < of.removed.min(committed));
        let end = match (is_free, is_snapshot) {
            (false, _) => next,
            (true, true) => committed,
            (true, false) => len.min(next + batch),
        };
        // A peer only accepts a commit index up to its own entries.
        let told = committed.min(end);
        let is_news = is_free && lacks || progress.told < told;
        if !is_news && (!is_beat || is_handing_over) {
            return;
        }
        let id = if is_free && lacks { id } else { 0 };
        progress.told = progress.told.max(told);
        if id != 0 {
            progress.inflight = id;
            self.requests = id;
        }
        let entries = of.log[next as usize..end as usize].to_vec();
        let previous = of.end_at(next);
        let bytes = 100 + self.settings.entry_bytes * entries.len() as u64;
        let append = Append { vote, previous, entries, committed, id, sent: now, is_snapshot };
        self.send(node, peer, bytes, Body::Append(append));
        if id != 0 {
            self.at(now + self.settings.append_timeout, node, Kind::Timeout { peer, id });
        }
    }

    pub(super) fn append_failed(&mut self, now: Nanos, node: usize, peer: usize, id: u32) {
        let Some(leader) = self.nodes[node].leader.as_mut() else { return };
        let Some(progress) = leader.progress(peer).filter(|progress| progress.inflight == id) else { return };
        progress.inflight = 0;
        // The last commit index may be lost, too.
        progress.told = 0;
        progress.is_paused = true;
        self.at(now + self.settings.backoff, node, Kind::Retry(peer));
    }

    pub(super) fn retry(&mut self, now: Nanos, node: usize, peer: usize) {
        let Some(leader) = self.nodes[node].leader.as_mut() else { return };
        if let Some(progress) = leader.progress(peer) {
            progress.is_paused = false;
            self.replicate(now, node, peer, false);
        }
    }

    /// Processes an append request.
    pub(super) fn take_append(&mut self, now: Nanos, node: usize, from: usize, append: Append<C>) {
        let Append { vote, previous, entries, committed, id, sent, is_snapshot } = append;
        let own = self.nodes[node].vote;
        if !self.settings.term_rule.accepts(own, vote) {
            return self.answer_append(node, from, vote, (id, sent), Appended::Higher(own));
        }
        if vote != own {
            self.set_vote(now, node, vote);
        }
        // That the node's own candidate won needs no write.
        let is_new_vote = vote.leader != own.leader;
        self.hear_leader(now, node, from);
        if !self.follows(node, previous) {
            let result = Appended::Conflict;
            if is_new_vote {
                self.write_vote(now, node, Then::Answer { to: from, vote, id, sent, result });
            } else {
                self.answer_append(node, from, vote, (id, sent), result);
            }
            return;
        }
        let upto = previous.1 + entries.len() as u64;
        let mut has_config = false;
        for (at, entry) in (previous.1..).zip(entries) {
            let of = &self.nodes[node];
            if of.log.get(at as usize).is_some_and(|own| own.leader == entry.leader) {
                continue;
            }
            if at < of.len() {
                self.cut(node, at);
                has_config = true;
            }
            has_config |= matches!(entry.payload, super::Payload::Config(_));
            self.nodes[node].push(entry);
        }
        if has_config {
            self.role_changed(node);
        }
        let of = &mut self.nodes[node];
        of.has_snapshot |= is_snapshot;
        let result = Appended::Matched(upto);
        let answer = Then::Answer { to: from, vote, id, sent, result };
        if is_new_vote {
            self.write_vote(now, node, answer);
        } else if of.synced < upto || !of.pre_votes.is_stored() {
            self.write(now, node, answer);
        } else {
            self.answer_append(node, from, vote, (id, sent), result);
        }
        self.learn_committed(now, node, committed.min(upto));
    }

    /// Whether the log has this entry at the end of this many.
    fn follows(&self, node: usize, (leader, len): (LeaderId, u64)) -> bool {
        let of = &self.nodes[node];
        len <= of.len() && of.end_at(len).0 == leader
    }

    /// Removes entries that another leader replaces.
    fn cut(&mut self, node: usize, len: u64) {
        let id = self.id(node);
        if len < self.nodes[node].committed {
            self.oracle.report(Violation::Truncated { node: id, index: len });
        }
        let of = &mut self.nodes[node];
        of.truncate(len);
        of.committed = of.committed.min(len);
        of.applied = of.applied.min(len);
        let lost: Vec<u64> = of.waiting.extract_if(.., |index| *index >= len).collect();
        for index in lost {
            self.effects.push(super::Effect::Lost { node: id, index });
        }
    }

    pub(super) fn answer_append(
        &mut self,
        node: usize,
        to: usize,
        vote: Vote,
        (id, sent): (u32, Nanos),
        result: Appended,
    ) {
        if id != 0 || matches!(result, Appended::Higher(_)) {
            self.send(node, to, 100, Body::AnswerAppend { vote, id, sent, result });
        }
    }

    pub(super) fn append_answered(
        &mut self,
        now: Nanos,
        node: usize,
        from: usize,
        vote: Vote,
        (id, sent): (u32, Nanos),
        result: Appended,
    ) {
        let is_late = now - sent > self.settings.append_timeout;
        let common = self.nodes[node].common(&self.nodes[from]);
        let of = &mut self.nodes[node];
        if of.vote != vote {
            return;
        }
        let Some(leader) = of.leader.as_mut() else { return };
        if let Appended::Higher(higher) = result {
            if self.settings.term_rule.accepts(vote, higher) {
                self.set_vote(now, node, higher);
                self.write_vote(now, node, Then::Nothing);
                self.plan_election(now, node);
            }
            return;
        }
        let Some(progress) = leader.progress(from).filter(|progress| progress.inflight == id && !is_late)
        else {
            return;
        };
        progress.inflight = 0;
        match result {
            Appended::Matched(len) => {
                progress.matched = progress.matched.max(Some(len));
                progress.next = progress.next.max(len);
            }
            Appended::Conflict if progress.matched.is_some_and(|matched| matched > common) => {
                progress.is_reverted = true;
            }
            Appended::Conflict => progress.next = common,
            Appended::Higher(_) => {}
        }
        self.advance(now, node);
        self.replicate(now, node, from, false);
    }
}
