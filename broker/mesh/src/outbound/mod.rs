//! The messages that this node publishes: it numbers them and stores them until every node of the view has
//! them.
//!
//! A publish is complete when a majority of the voters has it, *and* every peer of the view that keeps up has
//! acknowledged it. If a peer does not acknowledge within the grace period, publishers do not wait for it
//! until it has caught up: it has all messages, or acknowledges new ones within the grace period. It still gets
//! everything.
//!
//! A peer is measured against the majority. If that is slow, too, the cause is this node or the load: the node is *congested*, and its
//! publishers wait. A peer that is much slower than the majority is reported to the leader, which decides.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Age, ExchangeSettings, NodeIncarnation, Place, Ring, View, Voters};

/// Nanoseconds on a monotonic clock of the caller.
pub type Nanos = u64;

/// A complete publish.
#[derive(Debug)]
pub struct Answered<T> {
    /// Who waits for it.
    pub ticket: T,
    /// The receivers on the other nodes that have acknowledged it.
    pub receivers: u64,
    /// The nodes that have not.
    pub silent: Vec<u64>,
    /// When it was published.
    pub published: Nanos,
    /// The encoded message.
    pub frame: Bytes,
}

/// Publishers do not wait for the round trip to a peer that is farther away than this.
const ROUND_TRIP_MAX: Nanos = 200_000_000;

/// A peer in the view.
#[derive(Debug)]
struct Peer {
    node: u64,
    incarnation: u64,
    /// Everything up to this number is acknowledged.
    acked: u64,
    /// Whether publishers wait for it.
    keeps_up: bool,
    /// If not: it keeps up again if it reaches this within the grace period. Under constant load it never has all messages.
    goal: Option<Goal>,
    /// When it entered the view. It may have to fetch older messages.
    since: Nanos,
    /// The longest time that the majority has needed for a message, during the present lag of this peer.
    majority_time: Nanos,
    /// The peer gets nothing more. Messages that it lacks may be dropped.
    is_given_up: bool,
}

/// A time, and the number of the next message at that time.
#[derive(Clone, Copy, Debug)]
struct Mark {
    next: u64,
    at: Nanos,
}

/// The end of the messages at some time, and how far a peer and the majority were then.
#[derive(Clone, Copy, Debug)]
struct Goal {
    end: Mark,
    acked: u64,
    held: u64,
    /// The size of the backlog.
    bytes: usize,
}

/// The lag of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// Unacknowledged messages.
    pub messages: u64,
    /// Age of the oldest of them.
    pub time: Nanos,
}

#[derive(Debug)]
struct Pending<T> {
    ticket: T,
    receivers: u64,
    published: Nanos,
}

/// The sending side of the data plane. Pure.
#[derive(Debug)]
pub struct Outbound<T> {
    ring: Ring,
    /// Publishes without a reply. The last one is the newest of the ring.
    pending: VecDeque<Pending<T>>,
    peers: Vec<Peer>,
    /// This node. A majority of the voters must have a message.
    node: u64,
    voters: Voters,
    settings: ExchangeSettings,
    /// How long a message waits for a silent peer: the grace period, after the round trip.
    wait: Nanos,
    /// The times of earlier messages, to compute the age of those that a peer lacks. The oldest first.
    marks: VecDeque<Mark>,
    /// The majority was slow. Until every peer has caught up, the node accepts no message, and replies wait for all peers. Otherwise the
    /// slightly slower of two peers would fall behind without limit.
    is_congested: bool,
    age: Age,
}

impl<T> Outbound<T> {
    /// An empty one, in a view with only this node. The first message will have number 1.
    pub fn new(node: u64, settings: ExchangeSettings) -> Self {
        Self {
            ring: Ring::new(1),
            pending: VecDeque::new(),
            peers: Vec::new(),
            node,
            voters: Voters::from([node]),
            settings,
            wait: settings.grace,
            marks: VecDeque::new(),
            is_congested: false,
            age: Age::new(1, settings.recent.time),
        }
    }

    /// Installs a new view and its voters. Existing peers keep their state. New ones must get all messages
    /// without a reply.
    pub fn install(&mut self, view: &View, voters: Voters, now: Nanos) {
        self.voters = voters;
        let start = self.first_unanswered() - 1;
        let mut peers = std::mem::take(&mut self.peers);
        for (&node, &incarnation) in &view.members {
            if node == self.node {
                continue;
            }
            let is_same = |peer: &Peer| peer.node == node && peer.incarnation == incarnation;
            let peer = match peers.iter().position(is_same) {
                Some(index) => peers.swap_remove(index),
                None => Peer {
                    node,
                    incarnation,
                    acked: start,
                    keeps_up: true,
                    goal: None,
                    since: now,
                    majority_time: 0,
                    is_given_up: false,
                },
            };
            self.peers.push(peer);
        }
        self.forget_acked();
    }

    /// Takes the shortest and the present round trip of each link. The grace period begins after the distance to the farthest peer, or
    /// after a delay that all links share. The queue of a single slow peer makes nobody wait.
    pub fn set_round_trips(&mut self, links: &[(Nanos, Nanos)]) {
        let shared = links.iter().map(|(_, present)| *present).min();
        let times = links.iter().map(|(shortest, _)| *shortest).chain(shared);
        self.wait = self.settings.grace + times.filter(|time| *time <= ROUND_TRIP_MAX).max().unwrap_or(0);
    }

    /// Numbers and stores a message. Returns its number. `order` is its place among the messages of all
    /// origins.
    pub fn publish(&mut self, frame: Bytes, order: u64, ticket: T, now: Nanos) -> u64 {
        self.pending.push_back(Pending { ticket, receivers: 0, published: now });
        self.ring.push(frame, Place { order, arrived: now })
    }

    /// The stored messages. Those without a reply, and those that a peer lacks, are needed.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    pub(crate) fn ring_mut(&mut self) -> &mut Ring {
        &mut self.ring
    }

    /// The messages with a reply. Publishers with a session repeat the others at their next node.
    pub(crate) fn into_answered(mut self) -> Ring {
        self.ring.truncate(self.first_unanswered());
        self.ring
    }

    /// All peers have the messages up to this number. Unlike in the [`ring`](Self::ring), peers that are given
    /// up count: other nodes can still send them what they lack.
    pub fn stable(&self) -> u64 {
        let acked = self.peers.iter().map(|peer| peer.acked).min();
        acked.unwrap_or(u64::MAX).min(self.first_unanswered() - 1)
    }

    /// Measures the peers, and drops messages that are too old for resuming clients. Call it regularly.
    pub fn tick(&mut self, now: Nanos) {
        let next = self.ring.next();
        if self.marks.back().is_none_or(|mark| mark.next < next) {
            self.marks.push_back(Mark { next, at: now });
        }
        // A peer that lacks an earlier message is already given up.
        let done = self.marks.partition_point(|mark| mark.next <= self.ring.needed());
        self.marks.drain(..done.saturating_sub(1));
        if let Some(first) = self.age.tick(now, next) {
            self.ring.forget_before(first.min(self.ring.needed()));
        }
        self.measure_majority(now);
        let is_lost = |peer: &Peer| self.behind(peer, now) >= self.settings.behind_max();
        for key in self.keys(is_lost).collect::<Vec<_>>() {
            self.give_up(key);
        }
    }

    /// The age of the oldest message that the majority lacks.
    fn majority_lag(&self, now: Nanos) -> Nanos {
        let first_lacked = (self.held_by_majority() + 1).saturating_sub(self.first_unanswered());
        self.pending.get(first_lacked as usize).map_or(0, |pending| now.saturating_sub(pending.published))
    }

    fn measure_majority(&mut self, now: Nanos) {
        let time = self.majority_lag(now);
        self.is_congested |= time >= self.settings.slow();
        for index in 0..self.peers.len() {
            let lag = self.lag_of(&self.peers[index], now);
            let peer = &mut self.peers[index];
            peer.majority_time = peer.majority_time.min(lag).max(time);
        }
    }

    /// Sends nothing more to a peer, which must leave the view.
    pub fn give_up(&mut self, (node, incarnation): NodeIncarnation) {
        if let Some(peer) = self.peer(node, incarnation) {
            peer.is_given_up = true;
            self.forget_acked();
        }
    }

    /// The peers that get nothing more.
    pub fn given_up(&self) -> impl Iterator<Item = NodeIncarnation> {
        self.keys(|peer| peer.is_given_up)
    }

    /// The number of the oldest message without a reply; of the next message if all have one.
    pub fn first_unanswered(&self) -> u64 {
        self.ring.next() - self.pending.len() as u64
    }

    /// The number of the newest message.
    pub fn last(&self) -> u64 {
        self.ring.next() - 1
    }

    /// The number from which to continue for a peer, and the last one that it has acknowledged. A peer
    /// without a position starts with the oldest message without a reply. `None` if the peer is not in the
    /// view or is given up, or if the messages were dropped.
    pub fn resume(&mut self, node: u64, incarnation: u64, position: Option<u64>) -> Option<(u64, u64)> {
        let first = position.map_or_else(|| self.first_unanswered(), |last| last + 1);
        let (next, held) = (self.ring.next(), self.ring.first());
        let peer = self.peer(node, incarnation)?;
        if first > next || first < held || peer.is_given_up {
            return None;
        }
        // The peer's position can be ahead of its acknowledgements, but never behind them.
        if first <= peer.acked {
            return None;
        }
        Some((first, peer.acked))
    }

    /// The encoded message with this number.
    pub fn frame(&self, number: u64) -> Option<&Bytes> {
        self.ring.get(number)
    }

    /// Processes an acknowledgement of everything up to `through`, with the numbers of receivers of the last
    /// messages. Returns false if it covers messages that were never sent.
    #[must_use]
    pub fn ack(&mut self, node: u64, incarnation: u64, through: u64, receivers: &[u64]) -> bool {
        let (next, first_unanswered) = (self.ring.next(), self.first_unanswered());
        let Some(peer) = self.peer(node, incarnation) else { return true };
        if through >= next || (through as usize) < receivers.len() {
            return false;
        }
        let before = peer.acked;
        if through <= before {
            return true;
        }
        peer.acked = through;
        peer.keeps_up |= through + 1 == next;
        let counted_from = through + 1 - receivers.len() as u64;
        for (number, count) in (counted_from..).zip(receivers) {
            if number > before && number >= first_unanswered {
                self.pending[(number - first_unanswered) as usize].receivers += count;
            }
        }
        self.forget_acked();
        true
    }

    /// Appends complete publishes to `answered`, in order.
    pub fn complete(&mut self, now: Nanos, answered: &mut Vec<Answered<T>>) {
        let before = answered.len();
        self.find_caught_up(now);
        self.take_complete(now, answered);
        if answered.len() > before {
            self.forget_acked();
        }
        self.is_congested &= !self.pending.is_empty();
    }

    fn find_caught_up(&mut self, now: Nanos) {
        if self.peers.iter().all(|peer| peer.keeps_up) {
            return;
        }
        let (end, held) = (Mark { next: self.ring.next(), at: now }, self.held_by_majority());
        let bytes = self.ring.needed_bytes();
        for peer in self.peers.iter_mut().filter(|peer| !peer.keeps_up) {
            match peer.goal {
                Some(goal) if peer.acked + 1 < goal.end.next => {}
                Some(goal) if now <= goal.end.at + self.wait => peer.keeps_up = true,
                _ => peer.goal = Some(Goal { end, acked: peer.acked, held, bytes }),
            }
        }
    }

    fn take_complete(&mut self, now: Nanos, answered: &mut Vec<Answered<T>>) {
        if self.pending.is_empty() {
            return;
        }
        let held_by_majority = self.held_by_majority();
        loop {
            let kept_up = self.awaited().map(|peer| peer.acked).min();
            let through = kept_up.map_or(held_by_majority, |acked| acked.min(held_by_majority));
            let mut number = self.first_unanswered();
            while number <= through {
                let Some(Pending { ticket, receivers, published }) = self.pending.pop_front() else { return };
                let frame = self.ring.get(number).cloned().unwrap_or_default();
                let silent =
                    self.peers.iter().filter(|peer| peer.acked < number).map(|peer| peer.node).collect();
                answered.push(Answered { ticket, receivers, silent, published, frame });
                number += 1;
            }
            let Some(oldest) = self.pending.front() else { return };
            if number > held_by_majority || self.is_congested || now < oldest.published + self.wait {
                return;
            }
            // The grace period is over: publishers do not wait for peers that lack this message until these
            // have caught up.
            for peer in &mut self.peers {
                peer.keeps_up &= peer.acked >= number;
            }
        }
    }

    /// When to call [`complete`](Self::complete) again without an event.
    pub fn deadline(&self) -> Option<Nanos> {
        let oldest = self.pending.front().filter(|_| !self.is_congested)?;
        Some(oldest.published + self.wait)
    }

    /// Whether the majority was slow, and not all peers have caught up since.
    pub fn is_congested(&self) -> bool {
        self.is_congested
    }

    /// Whether publishers must wait, because a peer has too many unacknowledged bytes or the node is congested.
    pub fn is_full(&self) -> bool {
        self.ring.needed_bytes() > self.settings.unacked_bytes_max || self.is_congested
    }

    /// Whether waiting publishers may continue.
    pub fn has_room(&self) -> bool {
        self.ring.needed_bytes() <= self.settings.unacked_bytes_max - self.settings.step_bytes()
            && !self.is_congested
    }

    /// The peers that the leader must know: they are given up, have been behind the majority for the eviction time, or
    /// [fill the backlog](Self::is_filled_by_a_peer).
    pub fn laggards(&self, now: Nanos) -> impl Iterator<Item = NodeIncarnation> {
        self.keys(move |peer| {
            peer.is_given_up
                || self.behind(peer, now) >= self.settings.eviction
                || self.fills_backlog(peer, now)
        })
    }

    /// Whether a peer has every message with a reply, and still gets the others.
    pub fn has_all_answered(&self, key: NodeIncarnation) -> bool {
        self.keys(|peer| !peer.is_given_up && !self.lacks_answered(peer)).any(|peer| peer == key)
    }

    /// The number of the last message with a reply, if a peer lacks it.
    pub fn lacked(&self) -> Option<u64> {
        self.peers.iter().any(|peer| self.lacks_answered(peer)).then(|| self.first_unanswered() - 1)
    }

    fn lacks_answered(&self, peer: &Peer) -> bool {
        peer.acked + 1 < self.first_unanswered()
    }

    /// Whether a majority of the voters lacks a message with a reply, which is older than the eviction time or is no longer sent to them.
    /// That needs a change of the voters.
    pub fn is_stranded(&self, now: Nanos) -> bool {
        let has_lacked = |peer: &Peer| {
            self.lacks_answered(peer)
                && (peer.is_given_up || self.lag_of(peer, now) >= self.settings.eviction)
        };
        self.voters
            .have_majority(|voter| self.peers.iter().any(|peer| peer.node == voter && has_lacked(peer)))
    }

    /// Whether publishers will soon wait for a peer that is less than half as fast as the majority, and needs eight times as long.
    pub fn is_filled_by_a_peer(&self, now: Nanos) -> bool {
        self.peers.iter().any(|peer| !peer.is_given_up && self.fills_backlog(peer, now))
    }

    /// While a full backlog holds all peers to the same rate, this says nothing: it cannot blame the slowest of equal nodes.
    fn fills_backlog(&self, peer: &Peer, now: Nanos) -> bool {
        let is_slow = |goal: Goal| {
            // A peer that frees a step of the backlog in each grace period lets nobody wait longer. A burst must not remove it.
            let steps = (goal.bytes / self.settings.step_bytes()) as Nanos;
            // A flood can begin between two ticks.
            let majority_time = peer.majority_time.max(self.majority_lag(now));
            let allowed = self.settings.slow().max(8 * majority_time).max(steps * self.settings.grace);
            peer.acked + 1 < goal.end.next.min(self.first_unanswered())
                && now >= goal.end.at + allowed
                && 2 * (peer.acked - goal.acked) <= self.held_by_majority().saturating_sub(goal.held)
        };
        self.ring.needed_bytes() >= self.settings.unacked_bytes_max / 2
            && !self.is_congested
            && peer.goal.is_some_and(is_slow)
    }

    /// The lag of a peer beyond twice the time of the majority. For a message with a reply, that allowance has a limit: if this node is the
    /// cause, it must be reported, condemned and evicted before the voters stop vouching for the peer.
    fn behind(&self, peer: &Peer, now: Nanos) -> Nanos {
        let lag = self.lag_of(peer, now).min(now.saturating_sub(peer.since));
        let limit = if self.lacks_answered(peer) { self.settings.eviction / 2 } else { Nanos::MAX };
        lag.saturating_sub(limit.min(2 * peer.majority_time))
    }

    /// Minimum age of the oldest unacknowledged message of a peer, with the resolution of [`tick`](Self::tick). Single acknowledgements do
    /// not reset it.
    fn lag_of(&self, peer: &Peer, now: Nanos) -> Nanos {
        if peer.acked + 1 >= self.ring.next() {
            return 0;
        }
        // The message existed at the first mark after it.
        let behind = self.marks.partition_point(|mark| mark.next <= peer.acked + 1);
        self.marks.get(behind).map_or(0, |mark| now.saturating_sub(mark.at))
    }

    /// The lag of each peer.
    pub fn lags(&self, now: Nanos) -> impl Iterator<Item = (u64, Lag)> {
        let lag = move |peer: &Peer| Lag { messages: self.last() - peer.acked, time: self.lag_of(peer, now) };
        self.peers.iter().map(move |peer| (peer.node, lag(peer)))
    }

    fn peer(&mut self, node: u64, incarnation: u64) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.node == node && peer.incarnation == incarnation)
    }

    fn keys(&self, is_wanted: impl Fn(&Peer) -> bool) -> impl Iterator<Item = NodeIncarnation> {
        self.peers.iter().filter(move |peer| is_wanted(peer)).map(|peer| (peer.node, peer.incarnation))
    }

    /// The peers for which publishers wait.
    fn awaited(&self) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(|peer| (peer.keeps_up || self.is_congested) && !peer.is_given_up)
    }

    /// The number of the last message that a majority of the voters has, including this node.
    fn held_by_majority(&self) -> u64 {
        self.voters.reached(|voter| {
            if voter == self.node {
                return self.last();
            }
            self.peers.iter().find(|peer| peer.node == voter).map_or(0, |peer| peer.acked)
        })
    }

    fn forget_acked(&mut self) {
        let lacked = self.peers.iter().filter(|peer| !peer.is_given_up).map(|peer| peer.acked + 1).min();
        let needed = lacked.unwrap_or(u64::MAX).min(self.first_unanswered());
        self.ring.release_before(needed);
    }
}
