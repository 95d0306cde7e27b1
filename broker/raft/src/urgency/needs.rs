//! Decides which follower needs an entry or its commit at once. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use carillon_mesh::Voters;

use crate::NodeId;

/// A commit that takes longer shows a disk, link or node that stalls.
const STALL: Duration = Duration::from_millis(10);

/// For this long after a stall, all followers get each entry at once, and the fastest ones commit it.
const AFTER_STALL: Duration = Duration::from_secs(5);

/// For this long after a read, a follower gets each entry and commit at once.
const AFTER_READ: Duration = Duration::from_secs(1);

/// What the leader knows of a follower.
#[derive(Debug, Default)]
struct Follower {
    /// It needs the entries up to this index, and must learn of the commits up to that one.
    entries: u64,
    commits: u64,
    reads_until: Option<Instant>,
    /// How long it took to store the last entries; `None` if it failed.
    took: Option<Duration>,
    /// The start of a request with entries that has no answer yet.
    asked: Option<Instant>,
}

/// What the followers need. An old index is harmless after a change of the leader: it only makes more entries urgent.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    followers: BTreeMap<NodeId, Follower>,
    /// The leader and the voters, once they are known.
    voters: Option<(NodeId, Voters)>,
    /// All followers need the entries and commits up to this index.
    common: u64,
    /// An entry whose commit is being timed.
    timed: Option<(u64, Instant)>,
    hurries_until: Option<Instant>,
}

impl Needs {
    /// This node has a new role.
    pub(crate) fn set_voters(&mut self, me: NodeId, voters: Voters, members: &BTreeSet<NodeId>) {
        self.followers.retain(|node, _| members.contains(node));
        (self.voters, self.timed) = (Some((me, voters)), None);
    }

    /// An entry concerns all nodes, such as a view.
    pub(crate) fn add_common(&mut self, index: u64) {
        self.common = self.common.max(index);
    }

    /// A new entry with requests of the clients of `origin`. That node needs it for their replies, and the fastest others complete the
    /// majority. `own_write` is how long the leader's disk takes.
    pub(crate) fn add_requests(&mut self, index: u64, origin: NodeId, own_write: Duration, now: Instant) {
        self.check_for_stall(now);
        self.timed.get_or_insert((index, now));
        let Some((me, voters)) = &self.voters else { return self.add_common(index) };
        // The leader writes in any case, so it counts unless it is much slower.
        let time_of = |node: &NodeId| match self.followers.get(node) {
            _ if *node == origin && node != me => Duration::ZERO,
            _ if node == me => own_write / 2,
            Some(Follower { took: Some(took), asked, .. }) => asked.map_or(*took, |at| (now - at).max(*took)),
            _ => Duration::MAX,
        };
        let mut fastest: Vec<NodeId> = voters.all().iter().copied().collect();
        fastest.sort_by_key(time_of);
        let is_enough = |count: &usize| voters.have_majority(|node| fastest[..*count].contains(&node));
        let count = (0..fastest.len()).find(is_enough).unwrap_or(fastest.len());
        for node in fastest[..count].iter().chain([&origin]) {
            self.followers.entry(*node).or_default().entries = index;
        }
        self.followers.entry(origin).or_default().commits = index;
    }

    /// The log is committed up to this index.
    pub(crate) fn commit(&mut self, index: u64, now: Instant) {
        self.check_for_stall(now);
        self.timed.take_if(|(timed, _)| *timed <= index);
    }

    fn check_for_stall(&mut self, now: Instant) {
        if self.timed.is_some_and(|(_, since)| now - since > STALL) {
            self.hurry(now);
        }
    }

    /// All followers need each entry for a while.
    pub(crate) fn hurry(&mut self, now: Instant) {
        self.hurries_until = Some(now + AFTER_STALL);
    }

    /// Clients read at this node. Returns whether that is new.
    pub(crate) fn note_reader(&mut self, node: NodeId, now: Instant) -> bool {
        self.followers.entry(node).or_default().reads_until.replace(now + AFTER_READ) <= Some(now)
    }

    /// A request with entries begins.
    pub(crate) fn ask(&mut self, node: NodeId, now: Instant) {
        self.followers.entry(node).or_default().asked = Some(now);
    }

    /// The request has ended.
    pub(crate) fn end(&mut self, node: NodeId, is_stored: bool, now: Instant) {
        let follower = self.followers.entry(node).or_default();
        follower.took = follower.asked.take().filter(|_| is_stored).map(|at| now - at);
    }

    /// Whether a node needs the entries from this one on.
    pub(crate) fn needs_entry(&self, node: NodeId, first: u64, now: Instant) -> bool {
        let needs = |follower: &Follower| first <= follower.entries || follower.reads_until > Some(now);
        first <= self.common || self.hurries_until > Some(now) || self.followers.get(&node).is_some_and(needs)
    }

    /// Whether a node must learn of the commits from this one on.
    pub(crate) fn needs_commit(&self, node: NodeId, first: u64, now: Instant) -> bool {
        let needs = |follower: &Follower| first <= follower.commits || follower.reads_until > Some(now);
        first <= self.common || self.followers.get(&node).is_some_and(needs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Node 1 leads, node 6 has no vote, and node N stores entries in N ms.
    fn needs(voters: impl Into<Voters>, now: Instant) -> Needs {
        let mut needs = Needs::default();
        needs.set_voters(1, voters.into(), &(1..=6).collect());
        for node in 2..=6 {
            needs.ask(node, now);
            needs.end(node, true, now + MS * node as u32);
        }
        needs
    }

    /// The followers that need this entry, and those that need its commit.
    fn urgent(needs: &Needs, index: u64, now: Instant) -> [Vec<NodeId>; 2] {
        [Needs::needs_entry, Needs::needs_commit]
            .map(|ask| (2..=6).filter(|node| ask(needs, *node, index, now)).collect())
    }

    #[test]
    fn a_change_goes_to_its_origin_and_the_fastest_majority() {
        let now = Instant::now();
        let of = |voters: Voters, origin, own_write| {
            let mut needs = needs(voters, now);
            needs.add_requests(7, origin, own_write, now);
            urgent(&needs, 7, now)
        };
        let three = || Voters::from([1, 2, 3]);
        assert_eq!(of(three(), 1, MS), [vec![2], vec![]]);
        assert_eq!(of(three(), 3, MS), [vec![3], vec![3]]);
        assert_eq!(of(three(), 6, MS), [vec![2, 6], vec![6]]);
        assert_eq!(of(three(), 1, 9 * MS), [vec![2, 3], vec![]], "the leader's disk is slow");
        assert_eq!(of(Voters::from([1, 2, 3, 4, 5]), 5, MS), [vec![2, 5], vec![5]]);
        assert_eq!(of(Voters::new([[1, 2, 3].into(), [1, 3, 4].into()]), 1, MS), [vec![2, 3], vec![]]);
    }

    #[test]
    fn a_follower_that_fails_or_is_silent_is_passed_over() {
        let now = Instant::now();
        for has_failed in [false, true] {
            let mut needs = needs([1, 2, 3], now);
            needs.ask(2, now);
            if has_failed {
                needs.end(2, false, now);
            }
            needs.add_requests(7, 1, MS, now + 4 * MS);
            assert_eq!(urgent(&needs, 7, now)[0], [3]);
        }
    }

    #[test]
    fn all_get_the_entries_after_a_stall() {
        let now = Instant::now();
        let mut needs = needs([1, 2, 3], now);
        needs.add_requests(7, 1, MS, now);
        needs.commit(7, now + STALL);
        assert_eq!(urgent(&needs, 8, now + STALL), [[0; 0]; 2]);
        needs.add_requests(8, 1, MS, now + STALL);
        needs.commit(8, now + 3 * STALL);
        assert_eq!(urgent(&needs, 9, now + AFTER_STALL), [vec![2, 3, 4, 5, 6], vec![]]);
        assert_eq!(urgent(&needs, 9, now + 2 * AFTER_STALL), [[0; 0]; 2]);
    }

    #[test]
    fn readers_and_views_wait_for_nothing() {
        let now = Instant::now();
        let mut needs = needs([1, 2, 3], now);
        assert!(needs.note_reader(3, now) && !needs.note_reader(3, now));
        assert_eq!(urgent(&needs, 7, now), [[3]; 2]);
        assert_eq!(urgent(&needs, 7, now + AFTER_READ), [[0; 0]; 2]);
        needs.add_common(7);
        assert_eq!(urgent(&needs, 7, now), [[2, 3, 4, 5, 6]; 2]);
    }
}
