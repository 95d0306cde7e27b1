//! Decides when the answers of the nodes add up to the subscribers of the cluster. Pure: no sockets, no clock.
//!
//! Socket.IO waits for as many servers as a count names, so a short count gives a short answer without an error. A count therefore waits
//! for subscribers that are between two nodes, and counts once those that are at two.

use std::collections::{BTreeMap, BTreeSet};

use carillon_mesh::{Nanos, NodeIncarnation, View};
use carillon_proto::{
    peer::{Counts, SubscribedSessions},
    session::MOVE_TIME_MAX,
};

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
pub struct Census(BTreeMap<NodeIncarnation, Known>);

impl Census {
    /// The view has changed.
    pub fn follow_view(&mut self, view: &View, now: Nanos) {
        view.members.clone().into_iter().for_each(|member| _ = self.0.entry(member).or_default());
        self.0.retain(|(node, incarnation), known| {
            known.is_in_view = view.has(*node, *incarnation);
            known.is_in_view || now < *known.gone_since.get_or_insert(now) + ROSTER_TIME
        });
    }

    /// A member's process or its lease has ended, although the view may still contain it.
    pub fn note_gone(&mut self, member: NodeIncarnation, since: Nanos) {
        if let Some(known) = self.0.get_mut(&member) {
            known.gone_since.get_or_insert(since);
        }
    }

    /// A member has answered. If the view has lost it meanwhile, it stays gone.
    pub fn note_answer(&mut self, member: NodeIncarnation, answer: &Counts) {
        let Some(known) = self.0.get_mut(&member).filter(|known| known.is_in_view) else { return };
        (known.clients, known.gone_since) = (answer.clients, None);
        if let Some(SubscribedSessions { present, moving }) = &answer.roster {
            known.roster = [&present[..], moving].concat();
        }
    }

    /// Whether a member is known to be gone.
    pub fn is_gone(&self, member: NodeIncarnation) -> bool {
        self.0.get(&member).is_some_and(|known| known.gone_since.is_some())
    }

    /// Whether answers need their rosters, to show that the sessions of another node have arrived.
    pub fn needs_rosters(&self, now: Nanos) -> bool {
        self.homeless(now).next().is_some()
    }

    fn homeless(&self, now: Nanos) -> impl Iterator<Item = &u64> {
        self.gone_within(ROSTER_TIME, now).flat_map(|known| &known.roster)
    }

    fn gone_within(&self, time: Nanos, now: Nanos) -> impl Iterator<Item = &Known> {
        self.0.values().filter(move |known| known.gone_since.is_some_and(|since| now < since + time))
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
        (0..names)
            .map(|index| of_name(index, answers))
            .map(|(count, moving)| (moving == 0).then_some(count))
            .collect()
    }

    /// The result when the time is over: all clients of a silent member count. Too high is the safe side, because the application's request
    /// then times out, which it can see.
    pub fn at_most(&self, names: usize, now: Nanos, answers: &Answers) -> Vec<u64> {
        let silent = self.0.iter().filter(|(member, known)| {
            known.gone_since.is_none_or(|since| now < since + ROSTER_TIME)
                && !answers.iter().any(|(other, _)| other == *member)
        });
        let unknown: u64 = silent.map(|(_, known)| known.clients.max(1)).sum();
        (0..names)
            .map(|index| of_name(index, answers))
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

/// The subscribers of a name that are at a node, and those between two.
fn of_name(index: usize, answers: &Answers) -> (u64, u64) {
    let connections: u64 = answers.iter().filter_map(|(_, answer)| answer.counts.get(index)).sum();
    let sessions = Sessions::of(answers.iter().filter_map(|(_, answer)| answer.sessions.get(index)));
    (connections.saturating_sub(sessions.doubles), sessions.moving)
}

#[cfg(test)]
mod tests {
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
            is_gone: false,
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
        assert_eq!(sum(&[7], ROSTER_TIME, &[]), Some(vec![0]), "it has died with its host");
    }

    #[test]
    fn without_an_answer_all_clients_of_a_node_count() {
        let (mut census, answers) = (of_two(), [(A, answer(2, &[], &[])), (B, answer(5, &[], &[]))]);
        assert_eq!(census.at_most(1, 0, &answers[..1]), [3]);
        census.sum(1, 0, &answers);
        assert_eq!(census.at_most(1, 0, &answers[..1]), [7]);
    }
}
