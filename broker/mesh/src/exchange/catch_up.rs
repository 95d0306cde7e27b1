//! The catch-up: a node fetches the part of the history that it lacks, when a resuming client needs it.
//!
//! The node asks the other members what their history contains, and fetches from any of them. Of an origin that has left, it must also know the last
//! message with a reply. The origin's own node knows that, and so does a node that has completed it. Otherwise the node needs answers
//! that leave no majority of the voters which could have a later message.
//!
//! A client gets a gap only when every node has answered, or has been silent or absent for the eviction time.

use std::collections::BTreeMap;

use carillon_proto::{
    peer::{HistoryReply, MessageRange, OriginRecord, reply},
    position::{Cursor, Origin},
};

use super::{
    Ask, AskFor, Exchange,
    completion::{PAUSE, PAUSE_MAX},
    stored::{from_wire, to_wire, voters_from_wire},
};
use crate::{Nanos, Voters};

/// The answers of an idle catch-up are outdated after this many eviction times. A silent node then gets another chance.
const IDLE_MAX: u64 = 3;

/// A node that has been outside of the view for the eviction time must answer within this part of it.
const ABSENT_PART: u64 = 4;

/// A catch-up. It belongs to one view.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    peers: BTreeMap<u64, Holder>,
    /// The first message of each origin that a client needs.
    wanted: BTreeMap<Origin, u64>,
    /// A request for messages has no answer yet. There is one at a time, so that the streams keep their bandwidth.
    is_fetching: bool,
    /// The time of the last question.
    asked: Nanos,
}

/// Another node, which may have what this one lacks.
#[derive(Debug)]
struct Holder {
    history: Option<HistoryReply>,
    /// When it may get the next question; `None` while an answer is pending.
    due: Option<Nanos>,
    pause: Nanos,
    /// When nobody waits for it any longer, unless it answers before.
    deadline: Nanos,
}

impl Holder {
    fn record(&self, origin: Origin) -> Option<&OriginRecord> {
        record_of(self.history.as_ref()?, origin)
    }

    /// The first of these messages that it has.
    fn offer(&self, origin: Origin, holes: &[MessageRange]) -> Option<MessageRange> {
        let stored = &self.record(origin)?.stored;
        let common = holes.iter().flat_map(|hole| {
            stored.iter().map(|range| MessageRange {
                first: range.first.max(hole.first),
                last: range.last.min(hole.last),
            })
        });
        common.into_iter().find(|range| range.first <= range.last)
    }
}

impl CatchUp {
    fn awaited(&self, now: Nanos) -> impl Iterator<Item = (u64, &Holder)> {
        self.peers.iter().filter(move |(_, peer)| now < peer.deadline).map(|(node, peer)| (*node, peer))
    }
}

pub(super) fn record_of(history: &HistoryReply, origin: Origin) -> Option<&OriginRecord> {
    history.origins.iter().find(|record| record.origin == to_wire(origin))
}

/// The lowest number that no majority exceeds. A voter without a number may exceed any.
fn bound(voters: &Voters, number: impl Fn(u64) -> Option<u64>) -> Option<u64> {
    let is_bound =
        |bound: &u64| !voters.have_majority_of_any(|voter| number(voter).is_none_or(|own| own > *bound));
    voters.all().iter().filter_map(|voter| number(*voter)).filter(is_bound).min()
}

/// A number after which no message of a departed origin has got a reply, if these answers prove one.
fn end_of(origin: Origin, since: u64, histories: &BTreeMap<u64, &HistoryReply>) -> Option<u64> {
    let records: Vec<&OriginRecord> =
        histories.values().filter_map(|history| record_of(history, origin)).collect();
    let acked = |voter: u64| {
        let by_itself = histories.get(&voter).and_then(|history| match record_of(history, origin) {
            Some(record) => record.acked,
            None => history.remembers_after.filter(|epoch| *epoch < since).map(|_| 0),
        });
        let without_it = records.iter().filter(|record| !record.companions.contains(&voter));
        without_it.filter_map(|record| record.acked_by_others).chain(by_itself).min()
    };
    let voters = voters_from_wire(records.iter().flat_map(|record| &record.voters));
    // A node that has been in a view with the origin, and has skipped none, knows the voters of all messages after its own last one. The records of
    // others can have voters from long before.
    let witnesses: Vec<&OriginRecord> = histories
        .iter()
        .filter_map(|(node, history)| {
            record_of(history, origin).filter(|record| record.companions.contains(node))
        })
        .filter(|record| {
            record.acked.is_some() && record.acked_by_others.is_some() && !record.voters.is_empty()
        })
        .collect();
    let witnessed =
        bound(&voters_from_wire(witnesses.iter().flat_map(|record| &record.voters)), acked).map(|end| {
            witnesses.iter().filter_map(|record| record.acked).min().map_or(end, |least| end.max(least))
        });
    records.iter().filter_map(|record| record.end).chain(bound(&voters, acked)).chain(witnessed).min()
}

impl<T> Exchange<T> {
    /// Whether a replay from this cursor must wait for other nodes. If so, [`advance`](Self::advance) has the questions.
    pub(super) fn waits_for_catch_up(&mut self, cursor: &Cursor, now: Nanos) -> bool {
        let lacks_origins = cursor.epoch.max(self.history.forgotten) < self.history.complete_after();
        let is_unknown = |origin: &Origin| !origin.is_log() && !self.history.records.contains_key(origin);
        let holes: Vec<_> =
            cursor.next.iter().map(|(origin, next)| (*origin, self.holes(*origin, *next))).collect();
        if !lacks_origins && holes.iter().all(|(origin, holes)| holes.is_empty() && !is_unknown(origin)) {
            return false;
        }
        let Some(catch_up) = &mut self.catch_up else {
            self.catch_up = Some(CatchUp { asked: now, ..CatchUp::default() });
            // The node's own history can be enough, for example that of the only voter.
            self.combine_histories(now);
            return self.waits_for_catch_up(cursor, now);
        };
        for (origin, first) in
            holes.iter().filter_map(|(origin, holes)| Some((*origin, holes.first()?.first)))
        {
            catch_up.wanted.entry(origin).and_modify(|wanted| *wanted = first.min(*wanted)).or_insert(first);
        }
        let may_help = |peer: &Holder| {
            peer.history.is_none() || holes.iter().any(|(origin, holes)| peer.offer(*origin, holes).is_some())
        };
        catch_up.awaited(now).any(|(_, peer)| may_help(peer))
    }

    /// The missing messages of an origin from `next` on, except those beyond the limits. Without a known end, the last hole has none.
    fn holes(&self, origin: Origin, next: u64) -> Vec<MessageRange> {
        let Some(stored) = self.stored(origin) else { return Vec::new() };
        stored.holes(next.max(stored.dropped_before), stored.end.unwrap_or(u64::MAX))
    }

    /// The next questions, with their times.
    pub(super) fn catch_up_questions(&self, now: Nanos) -> Vec<(Ask, Nanos)> {
        let Some(catch_up) = &self.catch_up else { return Vec::new() };
        let ask = |to, about: Origin, what| Ask {
            by: self.incarnation,
            to,
            about: (about.node, about.incarnation),
            epoch: self.view.epoch,
            what,
        };
        let silent = catch_up.awaited(now).filter(|(_, peer)| peer.history.is_none());
        let histories =
            silent.filter_map(|(node, peer)| Some((ask(node, Origin::UNKNOWN, AskFor::History), peer.due?)));
        let fetch = catch_up.wanted.iter().filter(|_| !catch_up.is_fetching).find_map(|(origin, first)| {
            let holes = self.holes(*origin, *first);
            let offers = catch_up
                .awaited(now)
                .filter_map(|(node, peer)| Some((node, peer, peer.offer(*origin, &holes)?)));
            // After a failure, another node has its turn.
            let (node, peer, range) = offers.min_by_key(|(_, peer, range)| (peer.pause, range.first))?;
            Some((ask(node, *origin, AskFor::Stored(range)), peer.due?))
        });
        histories.chain(fetch).collect()
    }

    /// The questions that are due.
    pub(super) fn advance_catch_up(&mut self, now: Nanos) -> Vec<Ask> {
        let due = self.catch_up_questions(now).into_iter().filter(|(_, due)| *due <= now);
        let asks: Vec<Ask> = due.map(|(ask, _)| ask).collect();
        let Some(catch_up) = &mut self.catch_up else { return asks };
        for ask in &asks {
            catch_up.is_fetching |= ask.what != AskFor::History;
            catch_up.asked = now;
            catch_up.peers.entry(ask.to).and_modify(|peer| {
                (peer.due, peer.deadline) = (None, peer.deadline.min(now + self.settings.eviction));
            });
        }
        asks
    }

    /// Processes the reply to one of these questions, or its absence.
    pub(super) fn take_catch_up_reply(&mut self, ask: &Ask, reply: Option<reply::Kind>, now: Nanos) {
        let is_current = (ask.by, ask.epoch) == (self.incarnation, self.view.epoch);
        let Some(catch_up) = self.catch_up.as_mut().filter(|_| is_current) else { return };
        catch_up.is_fetching &= ask.what == AskFor::History;
        let Some(peer) = catch_up.peers.get_mut(&ask.to) else { return };
        let answered = (Some(now), PAUSE, Nanos::MAX);
        match (ask.what, reply) {
            (AskFor::History, Some(reply::Kind::History(history))) => {
                peer.history = Some(history);
                (peer.due, peer.pause, peer.deadline) = answered;
                self.combine_histories(now);
            }
            (AskFor::Stored(range), Some(reply::Kind::Stored(messages))) if messages.first == range.first => {
                (peer.due, peer.pause, peer.deadline) = answered;
                if messages.frames.is_empty() || messages.orders.len() != messages.frames.len() {
                    // The peer has dropped some since its first answer. Its next one says which are left.
                    peer.history = None;
                } else {
                    self.add_messages(messages);
                }
            }
            _ => (peer.due, peer.pause) = (Some(now + peer.pause), (2 * peer.pause).min(PAUSE_MAX)),
        }
    }

    /// Learns the origins of the other nodes, the ends that all answers together prove, and which nodes to ask.
    fn combine_histories(&mut self, now: Nanos) {
        let own = self.answer_history();
        let peers = self.catch_up.iter().flat_map(|catch_up| &catch_up.peers);
        let histories: BTreeMap<u64, &HistoryReply> = peers
            .filter_map(|(node, peer)| Some((*node, peer.history.as_ref()?)))
            .chain([(self.node, &own)])
            .collect();
        let past = histories
            .values()
            .flat_map(|history| &history.origins)
            .filter(|record| record.since <= self.view.epoch);
        for record in past {
            let until = record.until.unwrap_or(u64::MAX).min(self.view.epoch - 1);
            if until > self.history.forgotten {
                self.history.learn(from_wire(record.origin), record.since, Some(until));
            }
        }
        let voters = voters_from_wire(histories.values().flat_map(|history| &history.voters));
        let remembered = bound(&voters, |voter| histories.get(&voter)?.remembers_after);
        let complete_after =
            histories.values().filter_map(|history| history.complete_after).chain(remembered);
        complete_after.for_each(|epoch| self.history.note_complete_after(epoch));
        for (origin, record) in self.history.records.iter_mut().filter(|(_, record)| record.until.is_some()) {
            record.end = end_of(*origin, record.since, &histories);
        }
        // A voter can be outside of the view, and still have its memory.
        let records = histories.values().flat_map(|history| &history.origins);
        let voters = voters.with(&voters_from_wire(records.flat_map(|record| &record.voters)));
        let Some(catch_up) = &mut self.catch_up else { return };
        let eviction = self.settings.eviction;
        // A client tries one node after the other, and must not wait the whole time at each.
        let for_absent = (self.view_began + eviction).max(now + eviction / ABSENT_PART);
        for node in self.view.members.keys().chain(voters.all()).filter(|node| **node != self.node) {
            let deadline = if self.view.members.contains_key(node) { now + eviction } else { for_absent };
            catch_up.peers.entry(*node).or_insert(Holder {
                history: None,
                due: Some(now),
                pause: PAUSE,
                deadline,
            });
        }
    }

    pub(super) fn forget_idle_catch_up(&mut self, now: Nanos) {
        self.catch_up.take_if(|catch_up| now >= catch_up.asked + IDLE_MAX * self.settings.eviction);
    }
}

#[cfg(test)]
mod tests {
    use carillon_proto::{
        message::Message,
        peer::{Ack, PublishRef},
        position::Position,
    };

    use super::{
        super::tests::{EVICTION, SETTINGS, view},
        *,
    };
    use crate::{CompletionStep, NodeIncarnation, PublishOptions, SavedHistory};

    /// Nodes 1 to 3, which all vote. A dead one is missing.
    struct Cluster {
        nodes: BTreeMap<u64, Exchange<u32>>,
        epoch: u64,
    }

    impl Cluster {
        fn new() -> Self {
            let mut cluster =
                Self { nodes: (1..=3).map(|node| (node, Exchange::new(SETTINGS))).collect(), epoch: 0 };
            cluster.install(&[(1, 10), (2, 20), (3, 30)]);
            cluster
        }

        fn node(&mut self, node: u64) -> &mut Exchange<u32> {
            self.nodes.get_mut(&node).expect("it runs")
        }

        /// Installs the next view at its members, and starts their streams.
        fn install(&mut self, members: &[NodeIncarnation]) {
            self.epoch += 1;
            let view = view(self.epoch, members);
            for &(node, incarnation) in members {
                if self.node(node).me() != (node, incarnation) {
                    self.node(node).begin(node, incarnation, 0);
                }
                self.node(node).install(view.clone(), [1, 2, 3].into(), 0);
            }
            for (&from, &to) in members.iter().flat_map(|from| members.iter().map(move |to| (from, to))) {
                let open = self.node(from.0).open_stream(to);
                if let Some(Ok(position)) = self.node(to.0).accept_stream(&open) {
                    let start = self.node(from.0).resume_stream(to, &position).expect("it has the messages");
                    self.node(to.0).start_stream(from, &start).expect("there is no gap");
                }
            }
        }

        /// A message that gets its reply when one other node has it.
        fn publish(&mut self, at: u64, with: u64, payload: &str) {
            let (origin, peer) = (self.node(at).me(), self.node(with).me());
            let message = Message::new(b"c", payload.as_bytes());
            let number =
                self.node(at).send(message, PublishOptions::default(), 0, 0).expect("it is in the view");
            let (frame, mut ack) = (self.node(at).outbound().frame(number).cloned(), Ack::default());
            self.node(with)
                .receive(origin, number, frame.expect("it is stored"), true, |_, _| (0, 0))
                .expect("it is next");
            assert!(self.node(with).next_ack(origin, &mut ack));
            self.node(at).take_ack(peer, &ack).expect("it was sent");
            self.node(at).complete(SETTINGS.grace, &mut Vec::new());
        }

        /// What a client with this position gets at a node: the payloads, and the number of gaps.
        fn resume(&mut self, at: u64, position: &Position) -> (String, usize) {
            self.resume_from(0, at, position).1
        }

        /// The same from this time on, with the time that it takes.
        fn resume_from(&mut self, start: Nanos, at: u64, position: &Position) -> (Nanos, (String, usize)) {
            let mut cursor = Cursor::from(position.clone());
            for now in (0..=10).map(|step| start + step * EVICTION / 10) {
                let recent = self.node(at).recent(&mut cursor, now);
                if !recent.is_early {
                    let frames = recent
                        .frames
                        .iter()
                        .map(|recent| PublishRef::of_frame(&recent.frame).expect("it was sent"));
                    let payloads = frames.map(|publish| String::from_utf8_lossy(publish.message.payload));
                    return (now - start, (payloads.collect(), recent.gaps.len()));
                }
                for step in self.node(at).advance(now) {
                    let CompletionStep::Ask(ask) = step else { continue };
                    let reply = self.nodes.get(&ask.to).map(|peer| peer.answer(&ask.request()));
                    self.node(at).take_reply(&ask, reply, true, now, |_, _, _| {});
                }
            }
            panic!("the client waits for longer than the eviction time");
        }

        /// One publisher has moved from node to node, and no node has all its messages. Returns the position before them.
        fn with_scattered_messages() -> (Self, Position) {
            let mut cluster = Self::new();
            let position = cluster.node(1).position();
            cluster.publish(3, 2, "a");
            cluster.publish(2, 1, "b");
            cluster.publish(1, 3, "c");
            (cluster, position)
        }
    }

    #[test]
    fn after_a_fence_every_node_replays_all_messages_in_order() {
        let (mut cluster, position) = Cluster::with_scattered_messages();
        cluster.install(&[(1, 11), (2, 21), (3, 31)]);
        cluster.publish(2, 3, "d");
        assert_eq!(
            [2, 3].map(|node| cluster.resume(node, &position)),
            [("abcd".into(), 0), ("abcd".into(), 0)]
        );
    }

    #[test]
    fn two_nodes_with_their_memory_are_enough() {
        let (mut cluster, position) = Cluster::with_scattered_messages();
        cluster.nodes.remove(&3);
        cluster.install(&[(1, 11), (2, 21)]);
        assert_eq!(cluster.resume(1, &position), ("abc".into(), 0));
    }

    #[test]
    fn after_two_crashes_a_client_gets_a_gap_and_what_is_left() {
        let (mut cluster, position) = Cluster::with_scattered_messages();
        cluster.nodes.remove(&3);
        cluster.nodes.insert(2, Exchange::new(SETTINGS));
        cluster.install(&[(1, 11), (2, 21)]);
        assert_eq!([1, 2].map(|node| cluster.resume(node, &position)), [("bc".into(), 2), ("bc".into(), 2)]);
    }

    /// The waits at two nodes added up, and no event arrived for 8 s.
    #[test]
    fn a_second_node_does_not_wait_again_for_an_absent_one() {
        let (mut cluster, position) = Cluster::with_scattered_messages();
        cluster.nodes.remove(&3);
        cluster.nodes.insert(2, Exchange::new(SETTINGS));
        cluster.install(&[(1, 11), (2, 21)]);
        let (first, second) =
            (cluster.resume_from(0, 1, &position).0, cluster.resume_from(EVICTION, 2, &position).0);
        assert!(first >= EVICTION && second < EVICTION / 2, "{first}, {second}");
    }

    #[test]
    fn a_saved_history_counts_as_memory() {
        let (mut cluster, position) = Cluster::with_scattered_messages();
        cluster.nodes.remove(&3);
        for (node, exchange) in &mut cluster.nodes {
            exchange.keep_recent(0);
            let file: Vec<u8> = exchange
                .save(&BTreeMap::new(), 0)
                .expect("a client may resume")
                .into_parts()
                .flatten()
                .collect();
            *exchange = Exchange::new(SETTINGS);
            exchange.restore(*node, SavedHistory::from_bytes(file.into()).expect("it is whole"), 0);
        }
        cluster.install(&[(1, 11), (2, 21)]);
        assert_eq!(cluster.resume(2, &position), ("abc".into(), 0));
    }

    /// All origins of the client were quiet and stayed, so nothing showed that it had missed one.
    #[test]
    fn an_origin_that_came_and_went_is_replayed_or_reported() {
        let mut cluster = Cluster::new();
        cluster.install(&[(1, 10), (2, 20)]);
        let position = Position { epoch: 2, seen: cluster.node(1).position().seen[..2].to_vec() };
        cluster.install(&[(1, 10), (2, 20), (3, 31)]);
        cluster.publish(3, 1, "a");
        cluster.install(&[(1, 10), (2, 20)]);
        cluster.nodes.insert(3, Exchange::new(SETTINGS));
        cluster.install(&[(1, 10), (2, 20), (3, 32)]);
        assert_eq!(cluster.resume(3, &position), ("a".into(), 0));
        (0..100).for_each(|second| cluster.node(3).tick(second * 1_000_000_000));
        assert_eq!(cluster.resume(3, &position), (String::new(), 1), "its record has expired");
    }

    #[test]
    fn time_outside_of_a_view_does_not_age_the_history() {
        let (mut cluster, position) = Cluster::with_scattered_messages();
        for (node, exchange) in &mut cluster.nodes {
            exchange.begin(*node, 0, 0);
            (0..600).for_each(|second| exchange.tick(second * 1_000_000_000));
        }
        cluster.install(&[(1, 11), (2, 21), (3, 31)]);
        assert_eq!(cluster.resume(1, &position), ("abc".into(), 0));
    }
}
