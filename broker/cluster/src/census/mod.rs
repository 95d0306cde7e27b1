//! Decides when the answers of the nodes add up to the subscribers of the cluster. Pure: no sockets, no clock.
//!
//! Socket.IO waits for as many servers as a count names, so a short count gives a short answer without an error. A count therefore waits
//! for subscribers that are between two nodes, and counts once those that are at two. After that wait it still includes those that are [`stranded`].

mod stranded;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carillon_hub::SubscriptionKind;
use carillon_mesh::{Nanos, NodeIncarnation, View};
use carillon_proto::{
    peer::{Counts, SubscribedSessions, SubscriberRecord},
    session::MOVE_TIME_MAX,
};

use self::stranded::Stranded;

/// How long counts wait after a node is gone, for subscribers that its last roster lacks. A sidecar needs a few milliseconds.
const MOVE_TIME: Nanos = 120_000_000;

/// The same for those in the roster.
const ROSTER_TIME: Nanos = MOVE_TIME_MAX.as_nanos() as Nanos;

/// The answers to one question, from the members that are not gone.
pub type Answers = [(NodeIncarnation, Counts)];

/// What a node has last heard of a member.
#[derive(Debug, Default)]
struct Known {
    /// The node's subscribers with a session.
    roster: Vec<u64>,
    clients: u64,
    is_in_view: bool,
    /// Since when it has had no clients, and they have been looking for another node.
    gone_since: Option<Nanos>,
}

/// What a node knows between two counts.
#[derive(Debug, Default)]
pub struct Census {
    members: BTreeMap<NodeIncarnation, Known>,
    stranded: Stranded,
    /// Until then questions ask for rosters, because an answer has named a stranded subscriber.
    doubts_until: Nanos,
}

impl Census {
    /// The view has changed.
    pub fn follow_view(&mut self, view: &View, now: Nanos) {
        view.members.clone().into_iter().for_each(|member| _ = self.members.entry(member).or_default());
        self.members.retain(|(node, incarnation), known| {
            known.is_in_view = view.has(*node, *incarnation);
            if !known.is_in_view {
                self.stranded.note_gone((*node, *incarnation), now);
            }
            known.is_in_view || now < *known.gone_since.get_or_insert(now) + ROSTER_TIME
        });
    }

    /// A member's process or its lease has ended, although the view may still contain it.
    pub fn note_gone(&mut self, member: NodeIncarnation, since: Nanos) {
        if let Some(known) = self.members.get_mut(&member) {
            known.gone_since.get_or_insert(since);
            self.stranded.note_gone(member, since);
        }
    }

    /// A member has answered. If the view has lost it meanwhile, it stays gone.
    pub fn note_answer(&mut self, member: NodeIncarnation, answer: &Counts) {
        let Some(known) = self.members.get_mut(&member).filter(|known| known.is_in_view) else { return };
        (known.clients, known.gone_since) = (answer.clients, None);
        if let Some(SubscribedSessions { present, moving }) = &answer.roster {
            known.roster = [&present[..], moving].concat();
        }
    }

    /// A member has answered a question without names.
    pub fn note_records(&mut self, member: NodeIncarnation, answer: &Counts, now: Nanos) {
        self.note_answer(member, answer);
        if self.members.get(&member).is_some_and(|known| known.is_in_view) {
            self.stranded.note_records(member, records_of(answer), now);
        }
    }

    /// Adds the stranded subscribers to this node's answer: those with any of the names, or all to a question without names.
    pub fn add_stranded(&mut self, answer: &mut Counts, kind: SubscriptionKind, names: &[Bytes], now: Nanos) {
        answer.stranded = self.stranded.with_any(kind, names, now);
        if let Some(records) = answer.records.as_mut().filter(|_| names.is_empty()) {
            records.all.extend(self.stranded.all(now));
        }
    }

    /// How many stranded subscribers have not returned in time.
    pub fn given_up(&mut self, now: Nanos) -> u64 {
        self.stranded.give_up(now)
    }

    /// Whether a member is known to be gone.
    pub fn is_gone(&self, member: NodeIncarnation) -> bool {
        self.members.get(&member).is_some_and(|known| known.gone_since.is_some())
    }

    /// Whether answers need their rosters, to show that the sessions of another node have arrived.
    pub fn needs_rosters(&self, now: Nanos) -> bool {
        now < self.doubts_until || self.homeless(now).next().is_some()
    }

    fn homeless(&self, now: Nanos) -> impl Iterator<Item = &u64> {
        self.gone_within(ROSTER_TIME, now).flat_map(|known| &known.roster)
    }

    fn gone_within(&self, time: Nanos, now: Nanos) -> impl Iterator<Item = &Known> {
        self.members.values().filter(move |known| known.gone_since.is_some_and(|since| now < since + time))
    }

    /// The number of subscribers of each name, for a question of this time. `None` if some may be moving, and the nodes must be asked
    /// again.
    pub fn sum(&mut self, names: usize, began: Nanos, answers: &Answers) -> Option<Vec<u64>> {
        answers.iter().for_each(|(member, answer)| self.note_answer(*member, answer));
        let all = Sessions::of(answers.iter().filter_map(|(_, answer)| answer.roster.as_ref()));
        if self.gone_within(MOVE_TIME, began).next().is_some()
            || self.homeless(began).any(|session| !all.present.contains(session))
        {
            return None;
        }
        let stranded = still_stranded(answers);
        if !stranded.is_empty() {
            // What a node knows of them can be a second old.
            self.doubts_until = began + ROSTER_TIME;
            if answers.iter().any(|(_, answer)| answer.roster.is_none()) {
                return None;
            }
        }
        (0..names)
            .map(|index| of_name(index, answers, &stranded))
            .map(|(count, moving)| (moving == 0).then_some(count))
            .collect()
    }

    /// The result when the time is over: all clients of a silent member count. Too high is the safe side, because the application's request
    /// then times out, which it can see.
    pub fn at_most(&self, names: usize, now: Nanos, answers: &Answers) -> Vec<u64> {
        let silent = self.members.iter().filter(|(member, known)| {
            known.gone_since.is_none_or(|since| now < since + ROSTER_TIME)
                && !answers.iter().any(|(other, _)| other == *member)
        });
        let unknown: u64 = silent.map(|(_, known)| known.clients.max(1)).sum();
        let stranded = still_stranded(answers);
        (0..names)
            .map(|index| of_name(index, answers, &stranded))
            .map(|(count, moving)| count + moving + unknown)
            .collect()
    }
}

/// The sessions in the answers of all nodes.
struct Sessions {
    present: BTreeSet<u64>,
    /// How many connections are second ones of a session.
    doubles: u64,
    /// How many sessions have lost a connection, and have no other.
    moving: u64,
}

impl Sessions {
    fn of<'a>(lists: impl Iterator<Item = &'a SubscribedSessions> + Clone) -> Self {
        let connections = lists.clone().flat_map(|list| &list.present);
        let present: BTreeSet<u64> = connections.clone().copied().collect();
        let moving =
            lists.flat_map(|list| &list.moving).filter(|session| !present.contains(session)).count() as u64;
        Self { doubles: (connections.count() - present.len()) as u64, present, moving }
    }
}

/// A node of version 11 has only its roster, which stands for the newest connections.
fn records_of(answer: &Counts) -> Vec<SubscriberRecord> {
    let newest = |session: &u64| SubscriberRecord {
        session: *session,
        generation: u64::MAX,
        ..SubscriberRecord::default()
    };
    match &answer.records {
        Some(records) => records.all.clone(),
        None => answer.roster.iter().flat_map(|roster| &roster.present).map(newest).collect(),
    }
}

/// The stranded subscribers of the answers, except those of which the answers know better.
fn still_stranded(answers: &Answers) -> Vec<&SubscriberRecord> {
    let mut named: Vec<_> = answers.iter().flat_map(|(_, answer)| &answer.stranded).collect();
    if !named.is_empty() {
        let mut records: Vec<_> = answers.iter().flat_map(|(_, answer)| records_of(answer)).collect();
        records.sort_unstable_by_key(|record| record.session);
        named.retain(|named| {
            let from_it = &records[records.partition_point(|record| record.session < named.session)..];
            let mut own = from_it.iter().take_while(|record| record.session == named.session);
            !own.any(|record| stranded::settles(record, named))
        });
    }
    named
}

/// The subscribers of a name that are at a node or stranded, and those that a count waits for.
fn of_name(index: usize, answers: &Answers, stranded: &[&SubscriberRecord]) -> (u64, u64) {
    let connections: u64 = answers.iter().filter_map(|(_, answer)| answer.counts.get(index)).sum();
    let sessions = Sessions::of(answers.iter().filter_map(|(_, answer)| answer.sessions.get(index)));
    let stranded = stranded::with_name(stranded, index).difference(&sessions.present).count() as u64;
    (connections.saturating_sub(sessions.doubles) + stranded, sessions.moving)
}

#[cfg(test)]
mod tests {
    use carillon_hub::subscription_digest;
    use carillon_proto::{peer::SubscriberRecords, session::ABSENCE_MAX};

    use super::*;

    const A: NodeIncarnation = (1, 10);
    const B: NodeIncarnation = (2, 20);

    fn answer(plain: u64, present: &[u64], moving: &[u64]) -> Counts {
        let sessions = SubscribedSessions { present: present.to_vec(), moving: moving.to_vec() };
        let clients = plain + present.len() as u64;
        Counts {
            counts: vec![clients],
            roster: Some(sessions.clone()),
            sessions: vec![sessions],
            clients,
            ..Counts::default()
        }
    }

    fn view(members: &[NodeIncarnation]) -> View {
        View { epoch: 1, members: members.iter().copied().collect() }
    }

    fn of_two() -> Census {
        let mut census = Census::default();
        census.follow_view(&view(&[A, B]), 0);
        census
    }

    #[test]
    fn a_session_at_two_nodes_counts_once() {
        assert_eq!(
            of_two().sum(1, 0, &[(A, answer(1, &[7], &[])), (B, answer(1, &[7, 8], &[]))]),
            Some(vec![4])
        );
    }

    #[test]
    fn a_session_between_two_nodes_is_awaited() {
        let sum = |at_b| of_two().sum(1, 0, &[(A, answer(0, &[], &[7])), (B, answer(0, at_b, &[]))]);
        assert_eq!([sum(&[8]), sum(&[7, 8])], [None, Some(vec![2])]);
    }

    /// The asking client may have just moved to this node, which then has no earlier count of the channel.
    #[test]
    fn the_roster_of_a_departed_node_is_awaited() {
        let sum = |at_b, began, at_a| {
            let mut census = of_two();
            census.sum(0, 0, &[(B, answer(0, at_b, &[]))]);
            census.follow_view(&view(&[A]), 0);
            census.sum(1, began, &[(A, answer(0, at_a, &[]))])
        };
        assert_eq!([sum(&[], MOVE_TIME - 1, &[]), sum(&[], MOVE_TIME, &[])], [None, Some(vec![0])]);
        assert_eq!([sum(&[7], MOVE_TIME, &[]), sum(&[7], MOVE_TIME, &[7])], [None, Some(vec![1])]);
        assert_eq!(sum(&[7], ROSTER_TIME, &[]), Some(vec![0]), "no record has its names");
    }

    const LATE: Nanos = 2 * ROSTER_TIME;
    const ABSENCE: Nanos = ABSENCE_MAX.as_nanos() as Nanos;

    /// An answer whose only record is of session 7.
    fn with_record(generation: u64, names: &[Option<&str>]) -> Counts {
        let digest =
            |name: Option<&str>| subscription_digest(SubscriptionKind::Channel, name.map(str::as_bytes));
        let names = names.iter().copied().map(digest).collect();
        let all = vec![SubscriberRecord { session: 7, generation, names, ..SubscriberRecord::default() }];
        Counts { records: Some(SubscriberRecords { all }), ..answer(0, &[], &[]) }
    }

    /// The counts of two names at this time, after the node of a subscriber with `names` has left.
    fn sum_without_its_node(names: &[Option<&str>], now: Nanos, mut at_a: Counts) -> (Option<Vec<u64>>, u64) {
        let mut census = of_two();
        census.note_records(B, &with_record(2, names), 0);
        census.follow_view(&view(&[A]), 0);
        census.add_stranded(&mut at_a, SubscriptionKind::Channel, &["a".into(), "b".into()], now);
        (census.sum(2, now, &[(A, at_a)]), census.given_up(now))
    }

    fn counts_it(census: &mut Census, now: Nanos) -> bool {
        let mut answer = Counts::default();
        census.add_stranded(&mut answer, SubscriptionKind::Channel, &["a".into()], now);
        !answer.stranded.is_empty()
    }

    /// The roster of a node that has known the stranded session 7 since the time 0.
    fn roster_at(now: Nanos) -> Counts {
        let (mut census, mut roster) =
            (of_two(), Counts { records: Some(SubscriberRecords::default()), ..Counts::default() });
        census.note_records(B, &with_record(2, &[Some("a")]), 0);
        census.note_gone(B, 0);
        census.add_stranded(&mut roster, SubscriptionKind::Channel, &[], now);
        roster
    }

    #[test]
    fn a_restarted_node_counts_a_stranded_subscriber_for_the_time_left() {
        let mut census = of_two();
        census.note_records(A, &roster_at(ABSENCE / 5), 0);
        assert_eq!([1, 0].map(|early| counts_it(&mut census, ABSENCE / 5 * 4 - early)), [true, false]);
        census.note_records(A, &roster_at(ABSENCE - 1), ABSENCE);
        assert_eq!((counts_it(&mut census, ABSENCE), census.given_up(ABSENCE)), (false, 1));
    }

    /// The node at which it has arrived and left has restarted since.
    #[test]
    fn an_old_record_does_not_bring_back_a_subscriber_that_has_left() {
        let mut census = of_two();
        census.note_records(A, &roster_at(0), 0);
        census.note_records(B, &with_record(3, &[]), 0);
        census.note_records(B, &answer(0, &[], &[]), LATE);
        census.note_records(A, &roster_at(LATE), LATE);
        assert_eq!((counts_it(&mut census, LATE), census.given_up(ABSENCE)), (false, 0));
    }

    #[test]
    fn a_stranded_subscriber_counts_for_its_names_until_it_is_given_up() {
        let sum = |names, now| sum_without_its_node(names, now, answer(0, &[], &[]));
        assert_eq!(sum(&[Some("b")], LATE), (Some(vec![0, 1]), 0));
        assert_eq!(sum(&[None], LATE), (Some(vec![1, 1]), 0), "it has too many names for a record");
        assert_eq!(sum(&[Some("b")], ABSENCE), (Some(vec![0, 0]), 1));
    }

    #[test]
    fn only_a_later_connection_of_a_stranded_subscriber_replaces_it() {
        let sum = |at_a| sum_without_its_node(&[Some("a")], LATE, at_a).0;
        assert_eq!(sum(with_record(3, &[])), Some(vec![0, 0]), "it has arrived and left");
        assert_eq!(sum(with_record(1, &[])), Some(vec![1, 0]), "it has been there before");
        let resuming = Counts { records: Some(SubscriberRecords::default()), ..answer(0, &[7], &[]) };
        assert_eq!(sum(resuming), Some(vec![1, 0]));
        assert_eq!(sum(Counts::default()), None, "only a roster can tell");
    }

    #[test]
    fn without_an_answer_all_clients_of_a_node_count() {
        let (mut census, answers) = (of_two(), [(A, answer(2, &[], &[])), (B, answer(5, &[], &[]))]);
        assert_eq!(census.at_most(1, 0, &answers[..1]), [3]);
        census.sum(1, 0, &answers);
        assert_eq!(census.at_most(1, 0, &answers[..1]), [7]);
    }
}
