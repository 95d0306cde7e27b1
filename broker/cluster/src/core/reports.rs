//! What the members tell the leader about their links, disks and peers, and how far the log was committed at earlier times. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use carillon_keys::Keyspace;
use carillon_mesh::{Nanos, NodeIncarnation, View};
use carillon_proto::peer::{AccuseRequest, LeaseRequest};
use carillon_raft::Role;

use super::{
    Facts, LeaseTimes,
    judge::{Complaint, Evidence, Trouble},
    slow_leader::are_most_slow,
};

/// The longest rest of a writer, in percent of the time of its last changes. A member that needs more is sick, and falls behind until it must leave.
const REST_PERCENT_MAX: u64 = 500;

/// A member lags behind the messages of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Accusation {
    by: NodeIncarnation,
    about: NodeIncarnation,
    /// The lagging member has every message with a reply. The voters cannot see that, and would end its lease before the judge has found the cause.
    is_awaited: bool,
}

/// The reports to one leader.
#[derive(Debug)]
pub(super) struct Reports {
    leader: u64,
    times: LeaseTimes,
    /// The last request of each member of the view, with its time.
    requests: BTreeMap<NodeIncarnation, (Nanos, LeaseRequest)>,
    /// The incarnation of each member, and the epoch in which this leader has first seen it.
    entered: BTreeMap<u64, (u64, u64)>,
    /// Each with the time of its last repetition.
    accusations: BTreeMap<Accusation, Nanos>,
    /// How far the log was committed at earlier times.
    committed: VecDeque<(Nanos, u64)>,
    /// The last time at which an entry was committed, or none waited.
    flowed: Nanos,
    /// The last time at which the log stood still.
    stalled: Nanos,
    inherited: u64,
}

impl Reports {
    pub(super) fn new(leader: u64, times: LeaseTimes, inherited: u64) -> Self {
        Self {
            leader,
            times,
            requests: BTreeMap::new(),
            entered: BTreeMap::new(),
            accusations: BTreeMap::new(),
            committed: VecDeque::new(),
            flowed: 0,
            stalled: 0,
            inherited,
        }
    }

    /// The end of the log when this leader was elected.
    pub(super) fn inherited(&self) -> u64 {
        self.inherited
    }

    pub(super) fn note_request(&mut self, request: LeaseRequest, now: Nanos) {
        self.requests.insert((request.node, request.incarnation), (now, request));
    }

    /// Returns whether the accusation is new.
    pub(super) fn note_accusation(&mut self, report: &AccuseRequest, view: &View, now: Nanos) -> bool {
        let Some(&incarnation) = view.members.get(&report.by) else { return false };
        if report.by_incarnation != incarnation {
            return false;
        }
        let (by, about) = ((report.by, incarnation), (report.node, report.incarnation));
        self.accusations.insert(Accusation { by, about, is_awaited: report.is_awaited }, now).is_none()
    }

    /// Records how far the log is committed, and drops what is outdated. Called several times in each eviction time.
    pub(super) fn advance(&mut self, role: &Role, view: &View, now: Nanos) {
        let (eviction, committed) = (self.times.eviction, role.committed);
        if committed >= role.last_log_index
            || self.committed.back().is_none_or(|(_, before)| *before < committed)
        {
            self.flowed = now;
        } else if now >= self.flowed + eviction / 4 {
            self.stalled = now;
        }
        self.committed.push_back((now, committed));
        while self.committed.get(1).is_some_and(|(then, _)| now.saturating_sub(*then) >= eviction) {
            self.committed.pop_front();
        }
        self.requests.retain(|(node, incarnation), _| view.has(*node, *incarnation));
        self.entered.retain(|node, (incarnation, _)| view.has(*node, *incarnation));
        for (&node, &incarnation) in &view.members {
            self.entered.entry(node).or_insert((incarnation, view.epoch));
        }
        self.accusations.retain(|Accusation { by, about, .. }, said| {
            now.saturating_sub(*said) < eviction / 2 && view.has(by.0, by.1) && view.has(about.0, about.1)
        });
    }

    /// How far the log was committed this long ago; 0 if that is not known.
    fn committed_ago(&self, time: Nanos, now: Nanos) -> u64 {
        let earlier = self.committed.iter().rev().find(|(then, _)| now.saturating_sub(*then) >= time);
        earlier.map_or(0, |(_, index)| *index)
    }

    /// Whether a node that has applied the log up to this index lacks an entry that was committed an eviction time ago.
    /// Not if the log has stood still since then: most disks were slow, and a lag shows only which one stalled first.
    pub(super) fn lags(&self, applied: u64, now: Nanos) -> bool {
        let eviction = self.times.eviction;
        now >= self.stalled + eviction && applied < self.committed_ago(eviction, now)
    }

    /// How long writers rest after a change, so that the slowest member keeps up. It rises with that member's lag, from an eighth to half of the
    /// eviction time. Two writes of its disk do not count: no rest would shorten them.
    pub(super) fn rest_percent(&self, now: Nanos) -> u64 {
        let eviction = self.times.eviction;
        let lag_of = |(heard, request): &(Nanos, LeaseRequest)| {
            let (lacked_since, _) = self.committed.iter().find(|(_, index)| *index > request.applied)?;
            let lag = heard.saturating_sub(*lacked_since).saturating_sub(request.write_ns.saturating_mul(2));
            (self.times.is_fresh(*heard, now) && request.applied >= self.committed_ago(eviction, now))
                .then_some(lag)
        };
        let (lag, from, to) = (self.requests.values().filter_map(lag_of).max(), eviction / 8, eviction / 2);
        REST_PERCENT_MAX * (lag.unwrap_or(0).clamp(from, to) - from) / (to - from)
    }

    /// Why a node that has applied the log up to this index may not enter the view yet. It must be well within the lag that would remove it
    /// again, and needs all entries of earlier leaders, whose age this one does not know. It may need as long for a write as the leader does.
    pub(super) fn lag_at_entry(&self, applied: u64, write_time: Nanos, now: Nanos) -> Option<String> {
        let half = self.times.eviction / 2;
        let needed = self.committed_ago(half + write_time.min(half), now).max(self.inherited);
        (applied < needed)
            .then(|| format!("the node has the log up to entry {applied}, and needs entry {needed}"))
    }

    fn fresh(&self, now: Nanos) -> impl Iterator<Item = &LeaseRequest> {
        self.requests
            .values()
            .filter(move |(heard, _)| self.times.is_fresh(*heard, now))
            .map(|(_, request)| request)
    }

    /// Whether a request is from a view with the present incarnation of a member. Otherwise its links may be those of an earlier one.
    fn knows(&self, request: &LeaseRequest, node: u64) -> bool {
        self.entered.get(&node).is_some_and(|(_, since)| request.epoch >= *since)
    }

    /// Whether a member may lack messages with a reply: it is accused of that, or is one end of a missing link.
    pub(super) fn may_lack_messages(&self, member: NodeIncarnation, now: Nanos) -> bool {
        let is_end = |request: &LeaseRequest| {
            request.unlinked.iter().any(|other| request.node == member.0 || *other == member.0)
        };
        self.accusations.keys().any(|said| said.about == member && !said.is_awaited)
            || self.fresh(now).any(is_end)
    }

    /// What the judge needs.
    pub(super) fn evidence(&self, facts: &Facts<'_>) -> Evidence {
        let (Facts { role, state, keys, links, now, .. }, leader) = (*facts, self.leader);
        let is_in = |node: &&u64| state.view.members.contains_key(*node);
        let mut evidence = Evidence { stored: role.matched.clone(), ..Evidence::default() };
        evidence.stored.insert(leader, facts.log.applied);
        let mut applied = evidence.stored.clone();
        for request in self.fresh(now) {
            let by = request.node;
            evidence.witnesses.insert(by);
            applied.insert(by, request.applied);
            let is_meant = |other: &&u64| self.knows(request, by) && self.knows(request, **other);
            for &other in request.unlinked.iter().chain(&request.poor_links).filter(is_meant) {
                evidence.poor_links.entry(by).or_default().insert(other);
                evidence.poor_links.entry(other).or_default().insert(by);
            }
            let unlinked = request.unlinked.iter().filter(is_meant);
            evidence.complaints.extend(unlinked.map(|&about| Complaint {
                by,
                about,
                trouble: Trouble::Link,
            }));
        }
        let accusations = self.accusations.keys();
        evidence.complaints.extend(accusations.map(
            |&Accusation { by: (by, _), about: (about, _), .. }| Complaint {
                by,
                about,
                trouble: Trouble::Messages,
            },
        ));
        // Without keys and users, a member needs no log: it gets the views with its leases.
        if !keys.is_new() || state.users.is_some() {
            let lagging = links
                .keys()
                .filter(is_in)
                .filter(|node| self.lags(applied.get(node).copied().unwrap_or_default(), now));
            evidence.complaints.extend(lagging.map(|&about| Complaint {
                by: leader,
                about,
                trouble: Trouble::Log,
            }));
        }
        evidence
    }

    /// The members that have said that they serve.
    pub(super) fn serving(&self) -> BTreeSet<u64> {
        self.requests
            .values()
            .filter(|(_, request)| !request.is_closed)
            .map(|(_, request)| request.node)
            .collect()
    }

    /// Whether a member with a link may still count the holders of some messages among former voters.
    pub(super) fn need_former_voters(&self, Facts { role, state, links, .. }: &Facts<'_>) -> bool {
        let mut linked =
            state.view.members.iter().filter(|(node, _)| **node == self.leader || links.contains_key(node));
        linked.any(|(node, incarnation)| {
            self.requests.get(&(*node, *incarnation)).is_none_or(|(_, request)| {
                request.oldest_voters.is_some_and(|index| index < role.voters_index)
            })
        })
    }

    /// Whether most members with changes report them as slow.
    pub(super) fn are_changes_slow(&self, now: Nanos) -> bool {
        are_most_slow(self.fresh(now).filter_map(|request| request.are_changes_slow))
    }

    fn last_request_of(&self, node: u64) -> Option<&LeaseRequest> {
        self.requests.values().map(|(_, request)| request).find(|request| request.node == node)
    }

    /// The [lateness](Facts::lateness) in the last report of a member.
    pub(super) fn lateness_of(&self, node: u64) -> Nanos {
        self.last_request_of(node).map_or(0, |request| request.lateness_ns)
    }

    fn capacity_of(&self, node: u64, facts: &Facts<'_>) -> Option<u64> {
        if node == self.leader {
            return facts.keys.capacity();
        }
        self.last_request_of(node)?.capacity
    }

    /// The size of keys that the volumes of a majority can hold.
    pub(super) fn capacity(&self, facts: &Facts<'_>) -> Option<u64> {
        of_majority(facts, |voter| self.capacity_of(voter, facts))
    }

    /// The same for their memory.
    pub(super) fn room(&self, facts: &Facts<'_>) -> u64 {
        let own = facts.keys.room();
        let room_of =
            |voter| if voter == self.leader { Some(own) } else { self.last_request_of(voter)?.room };
        of_majority(facts, room_of).unwrap_or(own)
    }

    /// Whether the keys may outgrow the volume of this node, but not those of a majority.
    pub(super) fn has_small_volume(&self, node: u64, facts: &Facts<'_>) -> bool {
        let allowed =
            || self.capacity(facts).unwrap_or(u64::MAX).min(facts.keys.read(Keyspace::capacity_needed));
        self.capacity_of(node, facts).is_some_and(|own| own < allowed() / 8 * 7)
    }

    /// Whether the last report of a member says that its disk is too slow for a quick election.
    pub(super) fn has_slow_disk(&self, node: u64) -> bool {
        self.requests
            .values()
            .any(|(_, request)| request.node == node && request.write_ns >= self.times.eviction / 4)
    }
}

/// The size that a majority of the voters has. A single small node does not restrict the others, while they can do without it. A voter outside
/// of the view counts like the smallest one, and one that has not reported yet like the largest.
fn of_majority(facts: &Facts<'_>, size_of: impl Fn(u64) -> Option<u64>) -> Option<u64> {
    let voters = &facts.role.voters;
    let known = voters.all().iter().filter_map(|voter| size_of(*voter));
    let (least, most) = known.clone().min().zip(known.max())?;
    let assumed = |voter| if facts.state.view.members.contains_key(&voter) { most } else { least };
    Some(voters.reached(|voter| size_of(voter).unwrap_or_else(|| assumed(voter))))
}

/// The nodes that can become the next leader: the other voters in the view. None unless this node leads.
pub(crate) fn successors<'a>(role: &'a Role, view: &'a View) -> impl Iterator<Item = u64> + 'a {
    let is_successor =
        |voter: &u64| role.is_leader && role.leader != Some(*voter) && view.members.contains_key(voter);
    role.voters.all().iter().copied().filter(is_successor)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMES: LeaseTimes = LeaseTimes { lease: 2500, eviction: 3500 };

    fn log(committed: u64, last_log_index: u64) -> Role {
        Role { committed, last_log_index, ..Role::default() }
    }

    /// All disks stalled, one a moment earlier. That node was condemned.
    #[test]
    fn time_in_which_nothing_can_be_committed_is_no_lag() {
        let mut reports = Reports::new(1, TIMES, 0);
        (0..9000).step_by(100).for_each(|now| reports.advance(&log(5, 6), &View::default(), now));
        reports.advance(&log(6, 6), &View::default(), 9000);
        assert_eq!([9000, 12_399, 12_400].map(|now| reports.lags(0, now)), [false, false, true]);
        assert_eq!([5, 6].map(|applied| reports.lags(applied, 12_500)), [true, false]);
    }

    /// The node entered as soon as the log moved again, took clients, and had to leave once more.
    #[test]
    fn a_log_that_stands_still_lets_no_lagging_node_enter() {
        let mut reports = Reports::new(1, TIMES, 0);
        (0..9000).step_by(100).for_each(|now| reports.advance(&log(5, 6), &View::default(), now));
        assert_eq!([4, 5].map(|applied| reports.lag_at_entry(applied, 0, 9000).is_some()), [true, false]);
    }

    /// A sender that was the cause of its own complaint entered again at once, and was condemned for the same complaint.
    #[test]
    fn an_accusation_ends_with_the_incarnation_that_made_it() {
        let view = |sender: u64| View { members: [(2, sender), (3, 30)].into(), ..View::default() };
        let mut reports = Reports::new(1, TIMES, 0);
        let accusation =
            AccuseRequest { by: 2, by_incarnation: 20, node: 3, incarnation: 30, is_awaited: false };
        reports.note_accusation(&accusation, &view(20), 0);
        reports.advance(&log(5, 5), &view(20), 100);
        assert!(reports.may_lack_messages((3, 30), 100));
        reports.advance(&log(6, 6), &view(21), 200);
        assert!(!reports.may_lack_messages((3, 30), 200));
        reports.note_accusation(&accusation, &view(21), 300);
        assert!(!reports.may_lack_messages((3, 30), 300), "also if it arrives late");
    }

    #[test]
    fn a_member_for_which_publishers_wait_is_not_doubted() {
        let view = View { members: [(2, 20), (3, 30)].into(), ..View::default() };
        let mut reports = Reports::new(1, TIMES, 0);
        let doubts = [true, false, true].map(|is_awaited| {
            let accusation =
                AccuseRequest { by: 2, by_incarnation: 20, node: 3, incarnation: 30, is_awaited };
            reports.note_accusation(&accusation, &view, 0);
            reports.may_lack_messages((3, 30), 0)
        });
        assert_eq!(doubts, [false, true, true], "a report that was overtaken ends no doubt");
    }

    /// In its first eviction time, a leader let every node enter, however much of the log it lacked. Later it let a node enter that was just
    /// within the limit, and condemned it at once.
    #[test]
    fn no_lagging_node_enters() {
        let mut reports = Reports::new(1, TIMES, 80);
        reports.advance(&log(90, 90), &View::default(), 200);
        assert!(reports.lag_at_entry(79, 0, 300).is_some());
        assert_eq!(reports.lag_at_entry(80, 0, 300), None);
        assert!(reports.lag_at_entry(89, 0, 2000).is_some());
    }
}
