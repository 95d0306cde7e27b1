//! Log entries, votes and configurations.

use std::{cmp::Ordering, fmt, rc::Rc};

use crate::{MILLISECOND, Nanos};

/// A leadership. As in openraft's default mode, which the real node uses, the order is by term, then by node.
/// A term can have several leaders, each with a higher id than the previous one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderId {
    /// The term.
    pub term: u64,
    /// The leader.
    pub node: u64,
}

impl fmt::Display for LeaderId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "T{}-N{}", self.term, self.node)
    }
}

/// The leadership that a node follows or has voted for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Vote {
    /// The leadership.
    pub leader: LeaderId,
    /// A majority has voted for it.
    pub is_committed: bool,
}

/// Whether a term can have several leaders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TermRule {
    /// openraft's `leader_id_adv`, its default: a voter can change to a candidate of the same term with a
    /// higher id.
    #[default]
    ManyLeaders,
    /// Raft's original rule, openraft's `leader_id_std`: one vote in each term.
    OneLeader,
}

impl TermRule {
    /// Whether a node can replace its vote `own` by `new`.
    pub(super) fn accepts(self, own: Vote, new: Vote) -> bool {
        match self {
            Self::ManyLeaders => new >= own,
            Self::OneLeader if new.leader.term != own.leader.term => new.leader.term > own.leader.term,
            // A majority has voted for it, which voids a vote for another node in that term.
            Self::OneLeader if new.leader.node != own.leader.node => new.is_committed && !own.is_committed,
            Self::OneLeader => new.is_committed >= own.is_committed,
        }
    }

    /// Compares the ends of two logs: leadership, then length.
    pub(super) fn compare(self, (a, a_len): (LeaderId, u64), (b, b_len): (LeaderId, u64)) -> Ordering {
        let key = |leader: LeaderId| match self {
            Self::ManyLeaders => leader,
            Self::OneLeader => LeaderId { node: 0, ..leader },
        };
        (key(a), a_len).cmp(&(key(b), b_len))
    }
}

/// A configuration: voters and learners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The voters: one set, or two during a joint change, each with its own majority. Sorted.
    pub voters: Vec<Vec<u64>>,
    /// Nodes with the log but without a vote. Sorted.
    pub learners: Vec<u64>,
}

impl Config {
    /// A configuration with one set of voters.
    pub fn uniform(voters: &[u64], learners: &[u64]) -> Self {
        let mut config = Self { voters: vec![voters.to_vec()], learners: learners.to_vec() };
        config.tidy();
        config
    }

    fn tidy(&mut self) {
        for voters in &mut self.voters {
            voters.sort_unstable();
            voters.dedup();
        }
        self.learners.retain(|learner| !self.voters.iter().flatten().any(|voter| voter == learner));
        self.learners.sort_unstable();
        self.learners.dedup();
    }

    /// Whether the voters are changing.
    pub fn is_joint(&self) -> bool {
        self.voters.len() > 1
    }

    /// Whether the node votes in any set.
    pub fn is_voter(&self, node: u64) -> bool {
        self.voters.iter().any(|voters| voters.contains(&node))
    }

    /// Whether the node gets the log.
    pub fn contains(&self, node: u64) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    /// All nodes with the log. Voters of both sets appear twice.
    pub fn nodes(&self) -> impl Iterator<Item = u64> + '_ {
        self.voters.iter().flatten().chain(&self.learners).copied()
    }

    /// Whether a majority of each set satisfies the predicate.
    pub fn is_majority(&self, has: impl Fn(u64) -> bool) -> bool {
        !self.voters.is_empty()
            && self
                .voters
                .iter()
                .all(|voters| 2 * voters.iter().filter(|voter| has(**voter)).count() > voters.len())
    }

    /// The highest value that a majority of each set has reached.
    pub(super) fn reached(&self, value: impl Fn(u64) -> u64) -> u64 {
        let of_set = |voters: &Vec<u64>| {
            let mut values: Vec<u64> = voters.iter().map(|voter| value(*voter)).collect();
            values.sort_unstable_by(|a, b| b.cmp(a));
            values.get(values.len() / 2).copied().unwrap_or_default()
        };
        self.voters.iter().map(of_set).min().unwrap_or_default()
    }

    /// The next configuration on the way to these voters, as in openraft's `change_membership`: first a joint
    /// one, then the final one. Nodes that lose their vote stay learners if `keep` is set.
    pub(super) fn towards(&self, goal: &[u64], keep: bool) -> Self {
        let mut goal = goal.to_vec();
        goal.sort_unstable();
        goal.dedup();
        let last = self.voters.last().cloned().unwrap_or_default();
        let voters = if self.voters.contains(&goal) { vec![goal] } else { vec![last, goal] };
        let mut next = Self { voters, learners: self.learners.clone() };
        if keep {
            let old = self.voters.iter().flatten();
            next.learners.extend(old.filter(|voter| !next.voters.iter().flatten().any(|new| new == *voter)));
        }
        next.tidy();
        next
    }

    /// The same with another learner.
    pub(super) fn with_learner(&self, node: u64) -> Self {
        let mut config = self.clone();
        config.learners.push(node);
        config.tidy();
        config
    }

    /// The same without a learner.
    pub(super) fn without_learner(&self, node: u64) -> Self {
        let mut config = self.clone();
        config.learners.retain(|learner| *learner != node);
        config
    }
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload<C> {
    /// A new leader's first entry.
    Blank,
    /// A configuration, which applies from here on.
    Config(Config),
    /// A command of the state machine.
    Command(C),
}

/// A log entry. Logs share entries: two nodes have the same entry if it is the same object.
#[derive(Debug, PartialEq, Eq)]
pub struct Entry<C> {
    /// The leadership that proposed it.
    pub leader: LeaderId,
    /// Its index, from 0.
    pub index: u64,
    /// Its content.
    pub payload: Payload<C>,
}

/// An entry that logs share.
pub type SharedEntry<C> = Rc<Entry<C>>;

/// Times and rules. The defaults are those of a real node.
#[derive(Clone, Copy, Debug)]
pub struct RaftSettings {
    /// Interval of heartbeats.
    pub heartbeat: Nanos,
    /// Shortest silence after the leader's lease before a follower becomes a candidate. Also the timeout for
    /// votes.
    pub election_min: Nanos,
    /// Longest such silence. Also the leader's lease: a follower votes for nobody for this time after it
    /// heard from the leader.
    pub election_max: Nanos,
    /// Interval of the checks for an election.
    pub tick: Nanos,
    /// Timeout for append requests.
    pub append_timeout: Nanos,
    /// Pause before a failed append request is repeated.
    pub backoff: Nanos,
    /// Whether candidates use pre-vote.
    pub pre_vote: bool,
    /// Whether followers notice that the process of their leader has ended, and replace it at once.
    pub succession: bool,
    /// Whether a term can have several leaders.
    pub term_rule: TermRule,
    /// A restarted leader continues without an election (openraft's `enable_leader_restore`, on by default).
    /// Unsafe if the process can lose unsynced data.
    pub leader_restore: bool,
    /// A node that lacks more entries gets a snapshot.
    pub snapshot_lag: u64,
    /// Limit for the entries in a request.
    pub batch: u64,
    /// Shortest and longest delay before a node applies committed entries.
    pub apply_lag: (Nanos, Nanos),
    /// Size of an entry on the network.
    pub entry_bytes: u64,
    /// Size of an entry on disk. With a large one, a few entries a second fill the log like a busy stream.
    pub stored_entry_bytes: u64,
}

impl Default for RaftSettings {
    fn default() -> Self {
        Self {
            heartbeat: 50 * MILLISECOND,
            election_min: 150 * MILLISECOND,
            election_max: 300 * MILLISECOND,
            tick: 50 * MILLISECOND * 13 / 64,
            append_timeout: 50 * MILLISECOND,
            backoff: 200 * MILLISECOND,
            pre_vote: true,
            succession: false,
            term_rule: TermRule::ManyLeaders,
            leader_restore: false,
            snapshot_lag: 500,
            batch: 1000,
            apply_lag: (0, 2 * MILLISECOND),
            entry_bytes: 300,
            stored_entry_bytes: 300,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joint_majorities_are_counted_separately() {
        let joint = Config::uniform(&[1, 2, 3], &[4, 5]).towards(&[1, 2, 3, 4, 5], true);
        assert_eq!(joint.voters, [vec![1, 2, 3], vec![1, 2, 3, 4, 5]]);
        assert!(joint.learners.is_empty() && joint.is_joint());
        assert!(!joint.is_majority(|node| [1, 4, 5].contains(&node)), "a majority of the union is none");
        assert!(!joint.is_majority(|node| [2, 3].contains(&node)));
        assert!(joint.is_majority(|node| [1, 2, 4].contains(&node)));
        assert_eq!(joint.reached(|node| [0, 9, 3, 3, 9, 9][node as usize]), 3);
        assert_eq!(joint.towards(&[1, 2, 3, 4, 5], true), Config::uniform(&[1, 2, 3, 4, 5], &[]));
        assert_eq!(joint.towards(&[1, 2, 3], true), Config::uniform(&[1, 2, 3], &[4, 5]), "the way back");
        assert!(!Config::default().is_majority(|_| true));
    }

    #[test]
    fn removed_voters_become_learners_or_leave() {
        let five = Config::uniform(&[5, 4, 3, 2, 1], &[6]);
        let joint = five.towards(&[1, 2, 3], true);
        assert_eq!(joint.towards(&[1, 2, 3], true), Config::uniform(&[1, 2, 3], &[4, 5, 6]));
        assert_eq!(joint.towards(&[1, 2, 3], false), Config::uniform(&[1, 2, 3], &[6]));
        assert_eq!(five.with_learner(7).learners, [6, 7]);
        assert_eq!(five.with_learner(3), five);
        assert!(five.without_learner(6).learners.is_empty());
        assert_eq!(five.without_learner(3), five);
    }

    #[test]
    fn a_vote_changes_as_the_rule_of_terms_allows() {
        let vote = |term, node, is_committed| Vote { leader: LeaderId { term, node }, is_committed };
        for rule in [TermRule::ManyLeaders, TermRule::OneLeader] {
            assert!(rule.accepts(vote(1, 2, true), vote(2, 1, false)));
            assert!(!rule.accepts(vote(2, 1, false), vote(1, 2, true)));
            assert!(rule.accepts(vote(2, 1, false), vote(2, 1, true)));
            assert!(!rule.accepts(vote(2, 1, true), vote(2, 1, false)));
        }
        let (many, one) = (TermRule::ManyLeaders, TermRule::OneLeader);
        assert!(many.accepts(vote(2, 1, true), vote(2, 3, false)));
        assert!(!one.accepts(vote(2, 1, true), vote(2, 3, false)));
        assert!(!one.accepts(vote(2, 1, false), vote(2, 3, false)));
        assert!(one.accepts(vote(2, 3, false), vote(2, 1, true)), "a majority has chosen another one");
    }
}
