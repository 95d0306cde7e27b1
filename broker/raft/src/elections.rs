//! Lets an election end however slow the disks are.
//!
//! openraft waits for the disk with each vote, does nothing else meanwhile, and starts the next election after a fixed time. With slower
//! syncs nobody is ever elected, and a node with a hung disk never learns of another leader. Here the store writes a vote in the
//! background. Everything that relies on it waits for [`Ballot::stored`], and no other election begins meanwhile.

use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::NodeId;

/// Timeout for a vote, which waits for the disk of the other node. A lost link ends the request earlier.
pub const VOTE_TIME_MAX: Duration = Duration::from_secs(60);

/// How often the time for an election doubles.
const DOUBLINGS_MAX: u32 = 3;

/// A node that wants to lead in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The term.
    pub term: u64,
    /// The node.
    pub node: NodeId,
}

/// When a node takes part in pre-votes, with which every election begins. Pure: times are measured from any fixed one.
#[derive(Debug, Default)]
pub struct PreVotes {
    /// The last supported candidate, and how long it excludes others.
    last: Option<(Candidate, Duration)>,
    /// Votes on their way to the disk, and when the last one arrived there.
    unstored: u32,
    stored: Duration,
    /// Votes since the node last knew a leader.
    rounds: u32,
}

impl PreVotes {
    /// The node writes another vote to its disk.
    pub fn begin_vote(&mut self) {
        self.unstored += 1;
        self.rounds += 1;
    }

    /// A vote is on disk.
    pub fn end_vote(&mut self, now: Duration) {
        (self.unstored, self.stored) = (self.unstored - 1, now);
    }

    /// The election is over.
    pub fn know_leader(&mut self) {
        self.rounds = 0;
    }

    /// Whether the node's vote is on disk.
    pub fn is_stored(&self) -> bool {
        self.unstored == 0
    }

    /// Whether the election of the node's vote may still succeed. Its time begins when the vote is on disk, and doubles with each round.
    pub fn is_open(&self, now: Duration, election_min: Duration) -> bool {
        let time = |failed: u32| election_min * (1 << failed.min(DOUBLINGS_MAX));
        !self.is_stored() || self.rounds.checked_sub(1).is_some_and(|failed| now < self.stored + time(failed))
    }

    /// Whether the node supports a candidate, if openraft has no objection. It supports one at a time. `vote` is the node's own vote.
    pub fn support(
        &mut self,
        now: Duration,
        candidate: Candidate,
        vote: Candidate,
        election_min: Duration,
    ) -> bool {
        let is_other = |other: Candidate| other.node != candidate.node;
        if self.is_open(now, election_min) || vote.term == candidate.term && is_other(vote) {
            return false;
        }
        match self.last {
            Some((last, until)) if now < until && is_other(last) => return false,
            // It asks again, so its first attempt has failed. It must not exclude others for ever.
            Some((last, _)) if last == candidate => {}
            _ => self.last = Some((candidate, now + election_min)),
        }
        true
    }
}

/// The [`PreVotes`] of a running node, shared by its store and its network.
#[derive(Clone, Debug)]
pub(crate) struct Ballot {
    pre_votes: watch::Sender<PreVotes>,
    started: Instant,
}

impl Default for Ballot {
    fn default() -> Self {
        Self { pre_votes: watch::Sender::default(), started: Instant::now() }
    }
}

impl Ballot {
    /// Changes them. `change` also gets the time.
    pub(crate) fn update<T: Default>(&self, change: impl FnOnce(&mut PreVotes, Duration) -> T) -> T {
        let mut result = T::default();
        self.pre_votes.send_modify(|pre_votes| result = change(pre_votes, self.started.elapsed()));
        result
    }

    /// Waits until the node's vote is on disk. No other node may rely on it earlier.
    pub(crate) async fn stored(&self) {
        // The sender exists as long as `self`.
        let _ = self.pre_votes.subscribe().wait_for(PreVotes::is_stored).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(300);

    fn support(votes: &mut PreVotes, now_ms: u64, (term, node): (u64, NodeId)) -> bool {
        let vote = Candidate { term: 1, node: 1 };
        votes.support(Duration::from_millis(now_ms), Candidate { term, node }, vote, TIMEOUT)
    }

    #[test]
    fn one_candidate_is_supported_at_a_time() {
        let mut votes = PreVotes::default();
        assert!(support(&mut votes, 0, (2, 3)));
        assert!(!support(&mut votes, 299, (2, 4)));
        assert!(!support(&mut votes, 299, (3, 4)), "nor in a later term");
        assert!(support(&mut votes, 300, (2, 4)));
        assert!(!support(&mut votes, 400, (2, 3)));
    }

    /// For instance one that reaches only this node.
    #[test]
    fn a_candidate_without_success_does_not_exclude_others() {
        let mut votes = PreVotes::default();
        assert!(support(&mut votes, 0, (2, 3)));
        assert!(support(&mut votes, 310, (2, 3)));
        assert!(support(&mut votes, 320, (2, 4)));
    }

    #[test]
    fn a_vote_excludes_other_candidates_in_its_term() {
        let mut votes = PreVotes::default();
        assert!(!support(&mut votes, 0, (1, 2)));
        assert!(support(&mut votes, 0, (1, 1)));
    }

    #[test]
    fn an_election_has_its_time_after_the_disk_and_more_in_each_round() {
        let (mut votes, ms) = (PreVotes::default(), Duration::from_millis);
        let mut now = ms(0);
        for time in [300, 600, 1200, 2400, 2400].map(ms) {
            votes.begin_vote();
            now += ms(9000);
            assert!(!support(&mut votes, now.as_millis() as u64, (9, 3)), "the disk is slow");
            votes.end_vote(now);
            assert!(
                votes.is_open(now + time.saturating_sub(ms(1)), TIMEOUT)
                    && !votes.is_open(now + time, TIMEOUT)
            );
        }
        votes.know_leader();
        assert!(!votes.is_open(now, TIMEOUT));
    }
}
