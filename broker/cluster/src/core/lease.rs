//! Leases: the time until which a node may deliver, acknowledge and answer. Pure: the caller provides the
//! time.
//!
//! A member asks the leader to extend its lease, and records when it asked. The leader grants no more time
//! than its own authority lasts. Each request repeats the time stamp of the leader's last answer, so the
//! leader knows a time until which a majority of the voters followed it. No other leader was elected before
//! that time. A new leader evicts nobody before the eviction time has passed since its election, and that is
//! longer than any lease.
//!
//! A majority of the voters can also [extend](super::vouching) a lease. Before an eviction, the leader therefore asks them for a moment
//! at which no majority had done so for the eviction time. The lease had expired at that moment, and an expired lease is never extended.
//! An evicted node has therefore always fenced itself before, whichever messages were lost.

use std::{collections::BTreeMap, ops::Range};

use carillon_mesh::{Nanos, NodeIncarnation, View, Voters};

/// The two times of the protocol.
#[derive(Clone, Copy, Debug)]
pub struct LeaseTimes {
    /// Length of a lease.
    pub lease: Nanos,
    /// Silence after which a member is evicted. It exceeds the lease by more than the possible drift of the
    /// clocks.
    pub eviction: Nanos,
}

impl LeaseTimes {
    /// Whether a request or a grant at `then` is fresh: a healthy member has several in each lease.
    pub(super) fn is_fresh(self, then: Nanos, now: Nanos) -> bool {
        now.saturating_sub(then) < self.lease / 2
    }
}

/// The leader's state of a member.
#[derive(Clone, Debug, Default)]
struct Member {
    /// The last request.
    heard: Nanos,
    /// The newest of the leader's time stamps that the member has repeated.
    echo: Nanos,
    /// The last granted lease.
    granted: Nanos,
    /// Since when it may have lacked messages.
    doubted: Option<Nanos>,
    /// Why it must leave: it gets no more leases.
    condemned: Option<String>,
    /// For each voter, a time in which that has not vouched for the member.
    quiet: BTreeMap<u64, Range<Nanos>>,
}

/// The leader's side, for one term.
#[derive(Debug)]
pub(super) struct LeaderLeases {
    node: u64,
    term: u64,
    started: Nanos,
    times: LeaseTimes,
    members: BTreeMap<NodeIncarnation, Member>,
    /// Log index of the newest voters that are certainly committed.
    voters_index: u64,
    /// Log index of the voters in the leader's log, and since when they are there.
    voters_since: (u64, Nanos),
}

/// A member's request for a lease.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Asking {
    /// The member.
    pub(super) by: NodeIncarnation,
    /// The repeated time stamp of the leader.
    pub(super) echo: Nanos,
    /// Log index of the voters that the member knows.
    pub(super) voters_index: u64,
    /// A member has complained about it, or it lacks a link or the last messages of a departed node.
    pub(super) may_lack_messages: bool,
    /// The voters can extend its lease.
    pub(super) can_ask_voters: bool,
    /// The leader has not applied the log of earlier leaders, which may have the member's eviction.
    pub(super) may_be_evicted: bool,
}

/// Why a member gets no lease.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial {
    /// The node must leave the view.
    #[error("{0}")]
    Condemned(String),
    /// The node is not in the view.
    #[error("the node is not in the view")]
    NotInView,
    /// The leader may have been deposed.
    #[error("the leader has not heard from a majority of the voters")]
    NoMajority,
    /// The member would count majorities among earlier voters.
    #[error("the node does not know the current voters: its log is behind entry {0}")]
    VotersUnknown(u64),
    /// An earlier leader may have found that the node has no lease, and written its eviction.
    #[error("the new leader has not applied the log yet")]
    ViewUnknown,
    /// Only the voters can tell whether it has all messages.
    #[error("the node may lack messages of another member")]
    Doubt,
}

impl LeaderLeases {
    /// The state of a leader that was elected at `now`. Every member's eviction time starts again.
    pub(super) fn new(node: u64, term: u64, times: LeaseTimes, now: Nanos) -> Self {
        Self {
            node,
            term,
            started: now,
            times,
            members: BTreeMap::new(),
            voters_index: 0,
            voters_since: (0, now),
        }
    }

    /// When this node learned of its election.
    pub(super) fn started(&self) -> Nanos {
        self.started
    }

    /// The leader's term.
    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// Records the voters in the leader's log, with index and term, and how far the leader has applied the
    /// log. A member that does not know the committed voters gets no lease. All active members therefore
    /// count majorities among the current voters, or among those of less than a lease ago.
    pub(super) fn note_voters(&mut self, index: u64, term: u64, last_applied: u64, now: Nanos) {
        if index != self.voters_since.0 {
            self.voters_since = (index, now);
        }
        // Voters from an earlier term may have been committed by the earlier leader.
        if term < self.term || index <= last_applied {
            self.voters_index = self.voters_index.max(index);
        }
    }

    /// Processes a request. Returns how long the lease lasts after it.
    pub(super) fn request(
        &mut self,
        asking: Asking,
        view: &View,
        voters: &Voters,
        now: Nanos,
    ) -> Result<Nanos, Denial> {
        let Asking { by, echo, voters_index, may_lack_messages, can_ask_voters, may_be_evicted } = asking;
        let member = self.members.entry(by).or_default();
        member.echo = member.echo.max(echo.min(now));
        let (until, is_doubted) =
            (self.own_until(voters, now), may_lack_messages || !self.has_heard_all(view, now));
        let member = self.members.entry(by).or_default();
        if let Some(reason) = &member.condemned {
            return Err(Denial::Condemned(reason.clone()));
        }
        member.heard = now;
        member.doubted = is_doubted.then(|| member.doubted.unwrap_or(now));
        // A member that cannot ask the voters has the time for an eviction.
        let patience = if can_ask_voters { 0 } else { self.times.eviction * 3 / 2 };
        if !view.has(by.0, by.1) {
            Err(Denial::NotInView)
        } else if voters_index < self.voters_index {
            Err(Denial::VotersUnknown(self.voters_index))
        } else if until <= now {
            Err(Denial::NoMajority)
        } else if may_be_evicted && !can_ask_voters {
            Err(Denial::ViewUnknown)
        } else if member.doubted.is_some_and(|since| now >= since + patience) {
            Err(Denial::Doubt)
        } else {
            member.granted = now;
            Ok(until - now)
        }
    }

    /// Whether every member of the view follows this leader, and has had the time to complain. The last messages of a silent one may have
    /// reached only some.
    fn has_heard_all(&self, view: &View, now: Nanos) -> bool {
        let follows = |member: &Member| member.echo > 0 && now < member.echo + self.times.eviction;
        now >= self.started + self.times.eviction / 4
            && view
                .members
                .iter()
                .all(|(node, incarnation)| self.members.get(&(*node, *incarnation)).is_some_and(follows))
    }

    /// The end of the leader's own lease.
    pub(super) fn own_until(&self, voters: &Voters, now: Nanos) -> Nanos {
        self.authority(voters, now).map_or(0, |authority| authority + self.times.lease)
    }

    /// A time at which a majority of the voters certainly followed this leader. It must be a majority of each
    /// configuration, because each may have been able to elect another leader.
    fn authority(&self, voters: &Voters, now: Nanos) -> Option<Nanos> {
        Some(self.of_majority(voters, now, |member| member.echo)).filter(|echo| *echo >= self.started)
    }

    /// The time since which a majority of the voters has asked for a lease, or the start of the term.
    pub(super) fn heard_by_majority(&self, voters: &Voters, now: Nanos) -> Nanos {
        self.of_majority(voters, now, |member| member.heard).max(self.started)
    }

    fn of_majority(&self, voters: &Voters, now: Nanos, time: impl Fn(&Member) -> Nanos) -> Nanos {
        voters.reached(|voter| {
            if voter == self.node {
                return now;
            }
            // The vote is the same for every incarnation.
            let of_voter = self.members.range((voter, 0)..=(voter, u64::MAX));
            of_voter.map(|(_, member)| time(member)).max().unwrap_or_default()
        })
    }

    /// Grants the member no more leases.
    pub(super) fn condemn(&mut self, key: NodeIncarnation, reason: &str) {
        self.members.entry(key).or_default().condemned.get_or_insert_with(|| reason.to_owned());
    }

    /// The members of the view that get no more leases.
    pub(super) fn condemned<'a>(&'a self, view: &'a View) -> impl Iterator<Item = NodeIncarnation> + 'a {
        let condemned = self.members.iter().filter(|(_, member)| member.condemned.is_some());
        condemned.map(|(key, _)| *key).filter(|(node, incarnation)| view.has(*node, *incarnation))
    }

    /// From when on a member is silent or condemned for long enough: no lease of any leader, or of earlier voters, is left.
    fn due(&self, member: &Member) -> Nanos {
        let last = if member.condemned.is_some() { member.granted } else { member.heard };
        last.max(self.voters_since.1) + self.times.eviction
    }

    /// The members of the view whose lease only the voters can have extended. The eviction time of a new member starts when it is first
    /// seen in the view.
    pub(super) fn overdue(&mut self, view: &View, now: Nanos) -> Vec<NodeIncarnation> {
        let others = view.members.iter().filter(|(node, _)| **node != self.node);
        let mut overdue: Vec<NodeIncarnation> =
            others.map(|(node, incarnation)| (*node, *incarnation)).collect();
        for key in &overdue {
            self.members.entry(*key).or_insert_with(|| Member { heard: now, ..Member::default() });
        }
        overdue.retain(|key| now >= self.due(&self.members[key]));
        overdue
    }

    /// Records a time in which a voter has certainly not vouched for a member.
    pub(super) fn note_quiet(&mut self, key: NodeIncarnation, voter: u64, time: Range<Nanos>) {
        self.members.entry(key).and_modify(|member| _ = member.quiet.insert(voter, time));
    }

    /// Whether the lease of a member has certainly expired. It must get no further one, because the eviction may take time.
    pub(super) fn has_expired(&self, key: NodeIncarnation, voters: &Voters) -> bool {
        let Some(member) = self.members.get(&key) else { return false };
        let moments = member.quiet.values().map(|time| time.end);
        moments.filter(|moment| *moment >= self.due(member)).any(|moment| {
            let covers =
                |time: &Range<Nanos>| time.start + self.times.eviction <= moment && moment <= time.end;
            !voters.have_majority_of_any(|voter| !member.quiet.get(&voter).is_some_and(covers))
        })
    }

    /// Whether every member of the view has got a lease within half of its length.
    pub(super) fn are_fresh(&self, view: &View, now: Nanos) -> bool {
        view.members.iter().all(|(node, incarnation)| {
            let member = self.members.get(&(*node, *incarnation));
            member.is_some_and(|member| self.times.is_fresh(member.granted, now))
        })
    }

    /// The time of a member's last request, for status output.
    pub(super) fn heard(&self, node: u64, incarnation: u64) -> Option<Nanos> {
        self.members.get(&(node, incarnation)).map(|member| member.heard)
    }

    /// Drops incarnations outside of the view, except for the votes of `voters`.
    pub(super) fn forget(&mut self, view: &View, voters: &Voters, now: Nanos) {
        let eviction = self.times.eviction;
        self.members.retain(|(node, incarnation), member| {
            view.has(*node, *incarnation)
                || voters.contains(*node) && now.saturating_sub(member.heard) < eviction
        });
    }
}

/// A leadership. A term can have several leaders one after the other, each with a higher id than the previous
/// one. openraft's elections allow that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaderTerm {
    /// The term.
    pub(super) term: u64,
    /// The leader.
    pub(super) leader: u64,
}

/// The member's side.
#[derive(Debug, Default)]
pub(super) struct MemberLease {
    leader_term: LeaderTerm,
    echo: Nanos,
}

impl MemberLease {
    /// The time stamp to repeat to this leader. Time stamps of another leader come from another clock.
    pub(super) fn echo(&self, leader_term: LeaderTerm) -> Nanos {
        if self.leader_term == leader_term { self.echo } else { 0 }
    }

    /// Processes the answer to a request that was sent at `asked`. Returns the end of the lease, if it was
    /// granted.
    pub(super) fn granted(
        &mut self,
        leader_term: LeaderTerm,
        stamp: Nanos,
        lease: Nanos,
        asked: Nanos,
    ) -> Option<Nanos> {
        if leader_term < self.leader_term {
            return None;
        }
        self.echo = if leader_term == self.leader_term { self.echo.max(stamp) } else { stamp };
        self.leader_term = leader_term;
        (lease > 0).then_some(asked + lease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMES: LeaseTimes = LeaseTimes { lease: 2500, eviction: 3500 };

    fn view(nodes: &[u64]) -> View {
        View { epoch: 1, members: nodes.iter().map(|node| (*node, 1)).collect() }
    }

    fn asking(node: u64, echo: Nanos) -> Asking {
        Asking { by: (node, 1), echo, ..Asking::default() }
    }

    fn ask(
        leader: &mut LeaderLeases,
        node: u64,
        echo: Nanos,
        view: &View,
        voters: &Voters,
        now: Nanos,
    ) -> Nanos {
        leader.request(asking(node, echo), view, voters, now).unwrap_or_default()
    }

    #[test]
    fn a_leader_without_a_majority_grants_no_lease_beyond_its_own() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 100);
        assert_eq!(ask(&mut leader, 2, 0, &view, &voters, 100), 0, "nobody has repeated a stamp yet");
        assert_eq!(ask(&mut leader, 2, 100, &view, &voters, 200), 2400);
        // Node 3 repeats requests without a new time stamp: the leader's authority does not grow.
        assert_eq!(ask(&mut leader, 3, 0, &view, &voters, 2000), 600);
        assert_eq!(ask(&mut leader, 3, 0, &view, &voters, 2600), 0);
        assert_eq!(leader.own_until(&voters, 2600), 2600);
    }

    /// While three voters became five, the leaders of two terms both had a majority of the union, and both
    /// granted leases for 24 seconds. Two nodes were leaders of the same term, one after the other. The
    /// second received a time stamp of the first, whose clock was ahead, and treated it as its own and
    /// current.
    #[test]
    fn a_time_stamp_is_returned_only_to_its_leader() {
        let (first, second) = (LeaderTerm { term: 5, leader: 1 }, LeaderTerm { term: 5, leader: 2 });
        let mut member = MemberLease::default();
        assert_eq!(member.granted(first, 9_000_000, 2500, 10), Some(2510));
        assert_eq!((member.echo(first), member.echo(second)), (9_000_000, 0));
        assert_eq!(member.granted(second, 700, 0, 20), None);
        assert_eq!((member.echo(first), member.echo(second)), (0, 700));
        assert_eq!(member.granted(first, 9_000_001, 2500, 30), None, "it does not lead any longer");
    }

    #[test]
    fn authority_needs_a_majority_of_each_configuration() {
        let view = view(&[1, 2, 3, 4, 5]);
        let joint = Voters::new([[1, 2, 3].into(), [1, 2, 3, 4, 5].into()]);
        let mut leader = LeaderLeases::new(1, 7, TIMES, 100);
        for node in [4, 5] {
            assert_eq!(ask(&mut leader, node, 200, &view, &joint, 300), 0);
        }
        assert_eq!(
            ask(&mut leader, 2, 250, &view, &joint, 300),
            2400,
            "from the stamp that three of five repeat"
        );
    }

    #[test]
    fn a_member_that_does_not_know_the_voters_gets_no_lease() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        let ask = |leader: &mut LeaderLeases, index| {
            leader.request(Asking { voters_index: index, ..asking(2, 1) }, &view, &voters, 10)
        };
        leader.note_voters(20, 7, 19, 0);
        assert!(ask(&mut leader, 5).is_ok(), "the change may come to nothing");
        leader.note_voters(20, 7, 20, 0);
        assert_eq!(ask(&mut leader, 5), Err(Denial::VotersUnknown(20)));
        assert!(ask(&mut leader, 20).is_ok());
        let mut next = LeaderLeases::new(1, 8, TIMES, 0);
        next.note_voters(20, 7, 3, 0);
        assert_eq!(
            ask(&mut next, 5),
            Err(Denial::VotersUnknown(20)),
            "an earlier leader may have committed it"
        );
    }

    #[test]
    fn silent_and_condemned_members_are_overdue_after_their_leases() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        ask(&mut leader, 2, 0, &view, &voters, 1000);
        ask(&mut leader, 2, 1000, &view, &voters, 1001);
        assert_eq!(leader.overdue(&view, 0), [], "the first look");
        assert_eq!(leader.overdue(&view, 3499), []);
        leader.condemn((2, 1), "slow");
        assert_eq!(ask(&mut leader, 2, 3000, &view, &voters, 3100), 0);
        assert_eq!(leader.overdue(&view, 3500), [(3, 1)]);
        assert_eq!(leader.overdue(&view, 4500), [(3, 1)]);
        assert_eq!(leader.overdue(&view, 4501), [(2, 1), (3, 1)]);
    }

    #[test]
    fn a_lease_has_expired_when_a_majority_was_quiet_at_the_same_moment() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        leader.overdue(&view, 0);
        leader.note_quiet((3, 1), 1, 0..4000);
        leader.note_quiet((3, 1), 2, 1000..5000);
        assert!(!leader.has_expired((3, 1), &voters), "node 1 may have vouched before node 2 was quiet");
        leader.note_quiet((3, 1), 1, 0..4500);
        assert!(leader.has_expired((3, 1), &voters));
        leader.note_voters(9, 7, 9, 2000);
        assert!(!leader.has_expired((3, 1), &voters), "earlier voters may have vouched");
    }

    #[test]
    fn while_a_member_is_silent_the_voters_decide_about_the_others() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        let mut ask = |can_ask_voters, now| {
            leader.request(Asking { can_ask_voters, ..asking(2, now) }, &view, &voters, now)
        };
        assert_eq!(ask(true, 10), Err(Denial::Doubt));
        assert_eq!([5000, 5300].map(|now| ask(false, now)), [Ok(2500), Err(Denial::Doubt)]);
    }

    #[test]
    fn a_first_lease_waits_for_the_evictions_of_earlier_leaders() {
        let (view, voters) = (view(&[2]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        let ask = |can_ask_voters| {
            let asking = Asking { can_ask_voters, may_be_evicted: true, ..asking(2, 2000) };
            leader.request(asking, &view, &voters, 2000)
        };
        assert_eq!([false, true].map(ask), [Err(Denial::ViewUnknown), Ok(2500)]);
    }

    /// A new incarnation was once evicted at once, because it had not sent a request yet, and entered again
    /// and again.
    #[test]
    fn a_new_incarnation_has_time_to_request_its_first_lease() {
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        assert_eq!(leader.overdue(&view(&[1]), 10_000), []);
        assert_eq!(leader.overdue(&view(&[1, 2]), 10_100), []);
        assert_eq!(leader.overdue(&view(&[1, 2]), 13_599), []);
        assert_eq!(leader.overdue(&view(&[1, 2]), 13_600), [(2, 1)]);
    }

    #[test]
    fn an_incarnation_outside_the_view_gets_no_lease_but_its_vote_counts() {
        let (view, voters) = (view(&[1]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        assert_eq!(leader.request(asking(2, 10), &view, &voters, 20), Err(Denial::NotInView));
        assert_eq!(leader.own_until(&voters, 20), 10 + TIMES.lease);
    }
}
