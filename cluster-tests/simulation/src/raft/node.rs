//! The state of a node, in memory and on disk.

use carillon_raft::PreVotes;

use super::{
    disk::Disk,
    types::{Config, LeaderId, Payload, SharedEntry, Vote},
};
use crate::Nanos;

/// A node. Lengths count entries from the start of the log.
#[derive(Debug)]
pub(super) struct Node<C> {
    pub(super) id: u64,
    pub(super) host: usize,
    pub(super) is_alive: bool,
    pub(super) boot: u32,
    pub(super) disk: Disk,
    /// When it checks for elections: at this time, and every tick later.
    pub(super) tick_phase: Nanos,
    pub(super) vote: Vote,
    pub(super) synced_vote: Vote,
    pub(super) log: Vec<SharedEntry<C>>,
    /// Entries on disk.
    pub(super) synced: u64,
    pub(super) truncations: u32,
    /// The indices of configurations in the log. The last one applies.
    pub(super) configs: Vec<u64>,
    /// The numbers of committed and applied entries.
    pub(super) committed: u64,
    pub(super) applied: u64,
    /// The numbers of entries in its last snapshot, and of those that it has removed.
    pub(super) in_snapshot: u64,
    pub(super) removed: u64,
    /// The commit index after a restart.
    pub(super) saved: u64,
    /// The next application comes from a snapshot.
    pub(super) has_snapshot: bool,
    /// When it will apply the committed entries.
    pub(super) applies_at: Option<Nanos>,
    pub(super) apply_lag: (Nanos, Nanos),
    /// The leader whose heartbeats arrive.
    pub(super) contact: Option<usize>,
    /// When the node last heard from the leader, or took part in an election.
    pub(super) touched: Option<Nanos>,
    /// Whether the leader's lease prevents votes: not during a transfer of leadership.
    pub(super) has_lease: bool,
    /// The silence after which it becomes a candidate, random for each election.
    pub(super) election_timeout: Nanos,
    /// It knows of a longer log: others should be elected.
    pub(super) is_behind: bool,
    /// Earlier planned checks for an election are void.
    pub(super) check: u32,
    pub(super) candidate: Option<Candidate>,
    /// A pre-vote does not end an election that is under way.
    pub(super) pre_candidate: Option<Candidate>,
    pub(super) pre_votes: PreVotes,
    pub(super) leader: Option<Leader>,
    /// Indices of this node's undecided proposals.
    pub(super) waiting: Vec<u64>,
}

/// The state of a candidate.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) vote: Vote,
    pub(super) started: Nanos,
    /// The ids of its voters.
    pub(super) granted: Vec<u64>,
}

/// The state of a leader.
#[derive(Debug)]
pub(super) struct Leader {
    pub(super) peers: Vec<Progress>,
    pub(super) transfer_to: Option<u64>,
    /// Since when no majority has answered its heartbeats.
    pub(super) alone_since: Option<Nanos>,
    /// The joint configuration whose second step is missing, and whether old voters stay learners.
    pub(super) change: Option<(u64, bool)>,
}

/// The state of a peer.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    pub(super) peer: usize,
    /// Entries on its disk that match the leader's; unknown at first.
    pub(super) matched: Option<u64>,
    /// Where the next request starts.
    pub(super) next: u64,
    /// The current request; 0 for none.
    pub(super) inflight: u32,
    /// A failed request will be repeated.
    pub(super) is_paused: bool,
    /// The last commit index that was sent to it.
    pub(super) told: u64,
    /// Its log is shorter than its acknowledgements. openraft does not continue with it.
    pub(super) is_reverted: bool,
}

impl<C> Node<C> {
    pub(super) fn new(id: u64, host: usize, tick_phase: Nanos, apply_lag: (Nanos, Nanos)) -> Self {
        Self {
            id,
            host,
            is_alive: true,
            boot: 0,
            disk: Disk::default(),
            tick_phase,
            vote: Vote::default(),
            synced_vote: Vote::default(),
            log: Vec::new(),
            synced: 0,
            truncations: 0,
            configs: Vec::new(),
            committed: 0,
            applied: 0,
            in_snapshot: 0,
            removed: 0,
            saved: 0,
            has_snapshot: false,
            applies_at: None,
            apply_lag,
            contact: None,
            touched: None,
            has_lease: false,
            election_timeout: 0,
            is_behind: false,
            check: 0,
            candidate: None,
            pre_candidate: None,
            pre_votes: PreVotes::default(),
            leader: None,
            waiting: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.log.len() as u64
    }

    /// The leadership of the last entry before this length, and the length.
    pub(super) fn end_at(&self, len: u64) -> (LeaderId, u64) {
        let leader = len.checked_sub(1).and_then(|last| self.log.get(last as usize));
        (leader.map_or_else(LeaderId::default, |entry| entry.leader), len)
    }

    pub(super) fn last(&self) -> (LeaderId, u64) {
        self.end_at(self.len())
    }

    fn config_at(&self, index: u64) -> Option<&Config> {
        match &self.log.get(index as usize)?.payload {
            Payload::Config(config) => Some(config),
            _ => None,
        }
    }

    /// The current configuration: the last one in the log, committed or not.
    pub(super) fn config(&self) -> Option<&Config> {
        self.config_at(*self.configs.last()?)
    }

    /// Whether the current configuration is certainly committed.
    pub(super) fn is_config_committed(&self) -> bool {
        self.configs.last().is_none_or(|index| *index < self.committed)
    }

    /// Whether it may become a candidate: as a voter in the current or in the committed configuration.
    pub(super) fn is_voter(&self) -> bool {
        let is_in = |index: u64| self.config_at(index).is_some_and(|config| config.is_voter(self.id));
        let committed = self.configs.iter().rev().find(|index| **index < self.committed);
        self.configs.last().is_some_and(|index| is_in(*index)) || committed.is_some_and(|index| is_in(*index))
    }

    pub(super) fn push(&mut self, entry: SharedEntry<C>) {
        if matches!(entry.payload, Payload::Config(_)) {
            self.configs.push(self.len());
        }
        self.log.push(entry);
    }

    /// Truncates the log. The removed part also counts as removed from disk.
    pub(super) fn truncate(&mut self, len: u64) {
        self.log.truncate(len as usize);
        self.truncations += 1;
        self.synced = self.synced.min(len);
        while self.configs.last().is_some_and(|index| *index >= len) {
            self.configs.pop();
        }
    }

    /// Kills the process. Only the disk remains.
    pub(super) fn crash(&mut self) {
        self.is_alive = false;
        self.boot += 1;
        self.disk.reset();
        self.pre_votes = PreVotes::default();
        self.vote = self.synced_vote;
        self.truncate(self.synced);
        (self.committed, self.applied, self.in_snapshot, self.removed) = (0, 0, 0, 0);
        (self.has_snapshot, self.applies_at) = (false, None);
        (self.contact, self.touched, self.has_lease) = (None, None, false);
        (self.is_behind, self.leader) = (false, None);
        (self.candidate, self.pre_candidate) = (None, None);
        self.waiting.clear();
    }

    /// The number of common entries of two logs.
    pub(super) fn common(&self, other: &Self) -> u64 {
        let (mut low, mut high) = (0, self.log.len().min(other.log.len()));
        while low < high {
            let middle = (low + high).div_ceil(2);
            if self.log[middle - 1].leader == other.log[middle - 1].leader {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        low as u64
    }
}

impl Leader {
    pub(super) fn progress(&mut self, peer: usize) -> Option<&mut Progress> {
        self.peers.iter_mut().find(|progress| progress.peer == peer)
    }
}
