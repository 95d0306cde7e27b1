//! Leases: the time until which a node may deliver, acknowledge and answer. Pure: the caller provides the
//! time.
//!
//! A member asks the leader to extend its lease, and records when it asked. The leader grants no more time
//! than its own authority lasts. Each request repeats the time stamp of the leader's last answer, so the
//! leader knows a time until which a majority of the voters followed it. No other leader was elected before
//! that time. A new leader evicts nobody before the eviction time has passed since its election, and that is
//! longer than any lease. An evicted node has therefore always fenced itself before, whichever messages were
//! lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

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
    fn is_fresh(self, then: Nanos, now: Nanos) -> bool {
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
    /// Members of the view that have had no link to it for the eviction time.
    unlinked: Vec<u64>,
    /// Why it must leave: it gets no more leases.
    condemned: Option<String>,
    /// Whether the latest changes of its clients were slow.
    are_changes_slow: Option<bool>,
}

/// The leader's side, for one term.
#[derive(Debug)]
pub(super) struct LeaderLeases {
    node: u64,
    term: u64,
    started: Nanos,
    times: LeaseTimes,
    members: BTreeMap<NodeIncarnation, Member>,
    /// Reports about lagging members, by reporting node and lagging incarnation, each with its time.
    lagging: BTreeMap<(u64, NodeIncarnation), Nanos>,
    /// Log index of the newest voters that are certainly committed.
    voters_index: u64,
    /// When the leader last decided to transfer leadership.
    handed_over: Option<Nanos>,
    /// How far the log was committed at earlier times.
    committed: VecDeque<(Nanos, u64)>,
    /// The end of the log when this leader was elected.
    inherited: u64,
    /// Why the leader itself does not keep up with the log.
    own_lag: Option<String>,
}

/// A member's request for a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asking<'a> {
    /// The member.
    pub(super) by: NodeIncarnation,
    /// The repeated time stamp of the leader.
    pub(super) echo: Nanos,
    /// Log index of the voters that the member knows; `None` from older versions.
    pub(super) voters_index: Option<u64>,
    /// Members of the view that have had no link to it for the eviction time.
    pub(super) unlinked: &'a [u64],
    /// Index up to which the member has applied the log and has it on disk; `None` from older versions.
    pub(super) applied: Option<u64>,
    /// Whether the latest changes of the member's clients were slow, if there were some.
    pub(super) are_changes_slow: Option<bool>,
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Grant {
    /// The lease lasts for this time after the request.
    Lease(Nanos),
    /// No lease, with the reason.
    Refused(Denial),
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
    /// The member does not keep up, but it cannot be removed now.
    #[error("{0}")]
    Lags(String),
}

/// The decision about members that cannot reach each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    /// This member gets no more leases, and is evicted when its last one has expired.
    Condemned(NodeIncarnation, String),
    /// The leader itself is the cause: another leader must decide.
    HandOver(String),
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
            lagging: BTreeMap::new(),
            voters_index: 0,
            handed_over: None,
            committed: VecDeque::new(),
            inherited: 0,
            own_lag: None,
        }
    }

    /// Sets the end of the log at the election.
    #[must_use]
    pub(super) fn with_log_end(self, inherited: u64) -> Self {
        Self { inherited, ..self }
    }

    /// The leader's term.
    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// Records the voters in the leader's log, with index and term, and how far the leader has applied the
    /// log. A member that does not know the committed voters gets no lease. All active members therefore
    /// count majorities among the current voters, or among those of less than a lease ago.
    pub(super) fn note_voters(&mut self, index: u64, term: u64, last_applied: u64) {
        // Voters from an earlier term may have been committed by the earlier leader.
        if term < self.term || index <= last_applied {
            self.voters_index = self.voters_index.max(index);
        }
    }

    /// Records how far the log is committed. Called several times in each eviction time.
    pub(super) fn note_committed(&mut self, index: u64, now: Nanos) {
        self.committed.push_back((now, index));
        while self.committed.get(1).is_some_and(|(then, _)| now.saturating_sub(*then) >= self.times.eviction)
        {
            self.committed.pop_front();
        }
    }

    /// Why a node that has applied the log up to this index does not keep up: it lacks an entry that was committed an eviction time ago. A
    /// node can answer quickly although its disk hangs, its network is too slow for the log, or it has too little processor time.
    fn lag(&self, applied: u64, now: Nanos) -> Option<String> {
        let (_, expected) = self
            .committed
            .front()
            .filter(|(then, index)| now.saturating_sub(*then) >= self.times.eviction && applied < *index)?;
        Some(format!(
            "the node does not keep up: it has the log up to entry {applied}, and entry {expected} was committed {} ms ago",
            self.times.eviction / 1_000_000
        ))
    }

    /// Why a node that has applied the log up to this index may not enter the view yet. It needs all entries of earlier leaders, because
    /// this one does not know their age.
    pub(super) fn lag_at_entry(&self, applied: u64, now: Nanos) -> Option<String> {
        let lacks =
            || format!("the node has the log up to entry {applied}, and needs entry {}", self.inherited);
        self.lag(applied, now).or_else(|| (applied < self.inherited).then(lacks))
    }

    /// Processes a request for a lease.
    pub(super) fn request(&mut self, asking: Asking<'_>, view: &View, voters: &Voters, now: Nanos) -> Grant {
        let Asking { by, echo, voters_index, unlinked, applied, are_changes_slow } = asking;
        let member = self.members.entry(by).or_default();
        member.echo = member.echo.max(echo.min(now));
        member.unlinked.clear();
        member.unlinked.extend_from_slice(unlinked);
        member.are_changes_slow = are_changes_slow;
        if let Some(reason) = &member.condemned {
            return Grant::Refused(Denial::Condemned(reason.clone()));
        }
        member.heard = now;
        if !view.has(by.0, by.1) {
            return Grant::Refused(Denial::NotInView);
        }
        if voters_index.is_some_and(|index| index < self.voters_index) {
            return Grant::Refused(Denial::VotersUnknown(self.voters_index));
        }
        let lag = applied.and_then(|applied| self.lag(applied, now));
        if by.0 == self.node {
            self.own_lag.clone_from(&lag);
        }
        if let Some(lag) = lag {
            if !self.can_go(by.0, view, voters) || self.has_condemned(view) {
                return Grant::Refused(Denial::Lags(lag));
            }
            self.condemn(by, &lag);
            return Grant::Refused(Denial::Condemned(lag));
        }
        let until = self.own_until(voters, now);
        if until <= now {
            return Grant::Refused(Denial::NoMajority);
        }
        self.members.entry(by).and_modify(|member| member.granted = now);
        Grant::Lease(until - now)
    }

    /// The end of the leader's own lease.
    pub(super) fn own_until(&self, voters: &Voters, now: Nanos) -> Nanos {
        self.authority(voters, now).map_or(0, |authority| authority + self.times.lease)
    }

    /// A time at which a majority of the voters certainly followed this leader. It must be a majority of each
    /// configuration, because each may have been able to elect another leader.
    fn authority(&self, voters: &Voters, now: Nanos) -> Option<Nanos> {
        let echo = |voter: u64| {
            if voter == self.node {
                return now;
            }
            // The vote is the same for every incarnation.
            let of_voter = self.members.range((voter, 0)..=(voter, u64::MAX));
            of_voter.map(|(_, member)| member.echo).max().unwrap_or_default()
        };
        Some(voters.reached(echo)).filter(|echo| *echo >= self.started)
    }

    /// Records a report that a member lags or is given up.
    pub(super) fn note_lag(&mut self, by: u64, lagging: NodeIncarnation, now: Nanos) {
        self.lagging.insert((by, lagging), now);
    }

    /// Decides which member must leave if some cannot reach each other. Only one leaves at a time, and only
    /// if the others remain a majority of the voters.
    ///
    /// If two members have no link, the cause can be either of them. A member that lacks messages of another
    /// is itself the cause. The member that the most others cannot work with leaves. If two are equal, it is
    /// the one without a vote, otherwise the one with the higher number.
    pub(super) fn judge(&mut self, view: &View, voters: &Voters, now: Nanos) -> Option<Judgement> {
        if self.has_condemned(view) {
            return None;
        }
        if let Some(lag) = self.own_lag.take() {
            return self.hand_over(now).then_some(Judgement::HandOver(lag));
        }
        let against = self.complaints(view, now);
        let score = |node: u64| against.get(&node).map_or(0, BTreeSet::len);
        let worst = against.keys().copied().filter(|node| self.can_go(*node, view, voters));
        let worst = worst.max_by_key(|node| (score(*node), !voters.contains(*node), *node));
        let tell = |node: u64| {
            let by: Vec<String> = against[&node].iter().map(u64::to_string).collect();
            format!("messages between the node and node {} do not arrive", by.join(", "))
        };
        if score(self.node) > worst.map_or(0, score) {
            return self.hand_over(now).then(|| Judgement::HandOver(tell(self.node)));
        }
        let node = worst?;
        let (key, reason) = ((node, view.members[&node]), tell(node));
        self.condemn(key, &reason);
        Some(Judgement::Condemned(key, reason))
    }

    /// Whether another member can leave: the others must remain a majority of the voters.
    fn can_go(&self, node: u64, view: &View, voters: &Voters) -> bool {
        node != self.node && voters.have_majority(|voter| voter != node && view.members.contains_key(&voter))
    }

    /// Whether it is time to transfer leadership: not again within an eviction time.
    fn hand_over(&mut self, now: Nanos) -> bool {
        let is_again = self.handed_over.is_some_and(|at| now.saturating_sub(at) < self.times.eviction);
        if !is_again {
            self.handed_over = Some(now);
        }
        !is_again
    }

    /// For each member of the view, the members that cannot work with it.
    fn complaints(&self, view: &View, now: Nanos) -> BTreeMap<u64, BTreeSet<u64>> {
        let mut against: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
        for ((node, incarnation), member) in &self.members {
            let is_recent = now.saturating_sub(member.heard) < self.times.eviction;
            if !is_recent || !view.has(*node, *incarnation) {
                continue;
            }
            for other in member.unlinked.iter().filter(|other| view.members.contains_key(other)) {
                against.entry(*other).or_default().insert(*node);
                if self.is_asking((*other, view.members[other]), now) {
                    against.entry(*node).or_default().insert(*other);
                }
            }
        }
        for ((by, (node, incarnation)), said) in &self.lagging {
            let is_recent = now.saturating_sub(*said) < self.times.eviction / 2;
            if is_recent && by != node && view.members.contains_key(by) && view.has(*node, *incarnation) {
                against.entry(*node).or_default().insert(*by);
            }
        }
        against
    }

    /// Whether a member has lately asked this leader for a lease. Otherwise it is probably dead, and the only cause of its lost links.
    fn is_asking(&self, key: NodeIncarnation, now: Nanos) -> bool {
        let is_recent = |member: &Member| self.times.is_fresh(member.heard, now);
        key.0 == self.node
            || self.members.get(&key).is_some_and(|member| member.echo > 0 && is_recent(member))
    }

    /// Grants the member no more leases.
    fn condemn(&mut self, key: NodeIncarnation, reason: &str) {
        self.members.entry(key).or_default().condemned.get_or_insert_with(|| reason.to_owned());
    }

    /// Whether a member of the view gets no more leases.
    fn has_condemned(&self, view: &View) -> bool {
        self.members
            .iter()
            .any(|((node, incarnation), member)| member.condemned.is_some() && view.has(*node, *incarnation))
    }

    /// The members of the view that must be evicted, and whose leases have expired. They get no more leases,
    /// because the commit may take time. The eviction time of a new member starts when it is first seen in
    /// the view.
    pub(super) fn overdue(&mut self, view: &View, now: Nanos) -> Vec<NodeIncarnation> {
        let mut overdue = Vec::new();
        for (node, incarnation) in view.members.iter().filter(|(node, _)| **node != self.node) {
            let arrived = Member { heard: now, ..Member::default() };
            let member = self.members.entry((*node, *incarnation)).or_insert(arrived);
            let last = if member.condemned.is_some() { member.granted } else { member.heard };
            if now.saturating_sub(last.max(self.started)) >= self.times.eviction {
                let silent = || "the node did not ask for a lease within the eviction time".to_owned();
                member.condemned.get_or_insert_with(silent);
                overdue.push((*node, *incarnation));
            }
        }
        overdue
    }

    /// Whether every member of the view has got a lease within half of its length.
    pub(super) fn are_fresh(&self, view: &View, now: Nanos) -> bool {
        view.members.iter().all(|(node, incarnation)| {
            let member = self.members.get(&(*node, *incarnation));
            member.is_some_and(|member| self.times.is_fresh(member.granted, now))
        })
    }

    /// For each member of the view with changes, whether they are slow.
    pub(super) fn changes(&self, view: &View, now: Nanos) -> impl Iterator<Item = bool> {
        let is_recent = move |member: &Member| now.saturating_sub(member.heard) < self.times.eviction;
        let members =
            self.members.iter().filter(move |(key, member)| view.has(key.0, key.1) && is_recent(member));
        members.filter_map(|(_, member)| member.are_changes_slow)
    }

    /// The time of a member's last request, for status output.
    pub(super) fn heard(&self, node: u64, incarnation: u64) -> Option<Nanos> {
        self.members.get(&(node, incarnation)).map(|member| member.heard)
    }

    /// Drops incarnations outside of the view, except for the votes of `voters`, and old reports.
    pub(super) fn forget(&mut self, view: &View, voters: &Voters, now: Nanos) {
        let eviction = self.times.eviction;
        self.members.retain(|(node, incarnation), member| {
            view.has(*node, *incarnation)
                || voters.contains(*node) && now.saturating_sub(member.heard) < eviction
        });
        self.lagging.retain(|_, said| now.saturating_sub(*said) < eviction);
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

    fn ask(
        leader: &mut LeaderLeases,
        node: u64,
        echo: Nanos,
        view: &View,
        voters: &Voters,
        now: Nanos,
    ) -> Nanos {
        let asking = Asking {
            by: (node, 1),
            echo,
            voters_index: None,
            unlinked: &[],
            applied: None,
            are_changes_slow: None,
        };
        match leader.request(asking, view, voters, now) {
            Grant::Lease(lease) => lease,
            Grant::Refused(_) => 0,
        }
    }

    /// In its first eviction time, a leader let every node enter, however much of the log it lacked.
    #[test]
    fn a_new_leader_lets_no_lagging_node_enter() {
        let mut leader = LeaderLeases::new(1, 7, TIMES, 100).with_log_end(80);
        leader.note_committed(90, 200);
        assert!(leader.lag_at_entry(79, 300).is_some());
        assert_eq!(leader.lag_at_entry(80, 300), None);
        assert!(leader.lag_at_entry(89, 200 + TIMES.eviction).is_some());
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
            let asking = Asking {
                by: (2, 1),
                echo: 1,
                voters_index: Some(index),
                unlinked: &[],
                applied: None,
                are_changes_slow: None,
            };
            leader.request(asking, &view, &voters, 10)
        };
        leader.note_voters(20, 7, 19);
        assert!(matches!(ask(&mut leader, 5), Grant::Lease(_)), "the change may come to nothing");
        leader.note_voters(20, 7, 20);
        assert_eq!(ask(&mut leader, 5), Grant::Refused(Denial::VotersUnknown(20)));
        assert!(matches!(ask(&mut leader, 20), Grant::Lease(_)));
        let mut next = LeaderLeases::new(1, 8, TIMES, 0);
        next.note_voters(20, 7, 3);
        assert_eq!(
            ask(&mut next, 5),
            Grant::Refused(Denial::VotersUnknown(20)),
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

    /// A silent member asked again before its eviction was committed. It got a lease, and was evicted while
    /// it held it.
    #[test]
    fn an_overdue_member_gets_no_lease_during_its_eviction() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        ask(&mut leader, 2, 0, &view, &voters, 1000);
        leader.overdue(&view, 1000);
        assert_eq!(leader.overdue(&view, 4500), [(2, 1), (3, 1)]);
        let asking = Asking {
            by: (3, 1),
            echo: 4501,
            voters_index: None,
            unlinked: &[],
            applied: None,
            are_changes_slow: None,
        };
        let refused = leader.request(asking, &view, &voters, 4501);
        assert!(matches!(refused, Grant::Refused(Denial::Condemned(_))), "{refused:?}");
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
        let asking = Asking {
            by: (2, 9),
            echo: 10,
            voters_index: None,
            unlinked: &[],
            applied: None,
            are_changes_slow: None,
        };
        assert_eq!(leader.request(asking, &view, &voters, 20), Grant::Refused(Denial::NotInView));
        assert_eq!(leader.own_until(&voters, 20), 10 + TIMES.lease);
    }

    /// A leader with these members. Each reports the members without a link to it.
    fn judge(
        view: &View,
        voters: &Voters,
        unlinked: &[(u64, &[u64])],
        lagging: &[(u64, u64)],
    ) -> Option<Judgement> {
        let mut leader = LeaderLeases::new(1, 7, TIMES, 0);
        for (node, unlinked) in unlinked {
            leader.request(
                Asking {
                    by: (*node, 1),
                    echo: 1,
                    voters_index: None,
                    unlinked,
                    applied: None,
                    are_changes_slow: None,
                },
                view,
                voters,
                10,
            );
        }
        lagging.iter().for_each(|(by, node)| leader.note_lag(*by, (*node, 1), 10));
        let judgement = leader.judge(view, voters, 11);
        if let Some(Judgement::Condemned(..)) = judgement {
            assert_eq!(leader.judge(view, voters, 12), None, "one at a time");
        }
        judgement
    }

    fn condemned(judgement: Option<Judgement>) -> u64 {
        match judgement {
            Some(Judgement::Condemned((node, _), _)) => node,
            other => panic!("{other:?}"),
        }
    }

    /// Two followers without a link and without traffic both served for ever.
    #[test]
    fn one_of_two_members_without_a_link_is_evicted() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        assert_eq!(condemned(judge(&view, &voters, &[(2, &[3]), (3, &[2])], &[])), 3);
        assert_eq!(
            condemned(judge(&view, &voters, &[(2, &[3]), (3, &[])], &[])),
            3,
            "one is enough to say so"
        );
        assert_eq!(judge(&view, &voters, &[(2, &[]), (3, &[])], &[]), None);
        assert_eq!(judge(&view, &voters, &[(2, &[9])], &[]), None, "it is not in the view");
    }

    #[test]
    fn the_member_with_most_broken_links_is_evicted() {
        let (view, voters) = (view(&[1, 2, 3, 4, 5]), Voters::from([1, 2, 3, 4, 5]));
        let unlinked: &[(u64, &[u64])] = &[(2, &[4, 5]), (4, &[2]), (5, &[2])];
        assert_eq!(condemned(judge(&view, &voters, unlinked, &[])), 2);
        let three = Voters::from([1, 2, 4]);
        assert_eq!(condemned(judge(&view, &three, &[(2, &[3])], &[])), 3, "it has no vote");
    }

    /// The first survivor that reported its lost link to a dead leader once had to leave, if it had the higher number.
    #[test]
    fn a_lost_link_to_a_silent_member_is_not_the_fault_of_the_other_end() {
        let (view, voters) = (view(&[1, 2, 3, 4, 5]), Voters::from([1, 2, 3, 4, 5]));
        assert_eq!(condemned(judge(&view, &voters, &[(5, &[2])], &[])), 2);
        assert_eq!(condemned(judge(&view, &voters, &[(5, &[2, 3])], &[])), 3);
    }

    #[test]
    fn no_member_that_the_majority_needs_is_evicted() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3, 4, 5]));
        assert_eq!(judge(&view, &voters, &[(2, &[3]), (3, &[2])], &[(1, 2)]), None);
    }

    #[test]
    fn a_member_that_lacks_messages_is_evicted_itself() {
        let (view, voters) = (view(&[1, 2, 3]), Voters::from([1, 2, 3]));
        assert_eq!(condemned(judge(&view, &voters, &[], &[(3, 2)])), 2);
        let slow_leader = judge(&view, &voters, &[], &[(2, 1)]);
        assert!(matches!(slow_leader, Some(Judgement::HandOver(_))), "{slow_leader:?}");
        assert_eq!(condemned(judge(&view, &voters, &[], &[(3, 2), (1, 2), (2, 1)])), 2, "not the leader");
    }
}
