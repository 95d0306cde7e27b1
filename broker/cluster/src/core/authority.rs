//! When the leader answers reads without a round to the voters. Pure.
//!
//! A round proves that no other leader was elected before it began, and a new leader changes no key at first. For a short time after the
//! start of a round, only this node can therefore add changes to the log. That does not depend on when voters grant their votes, so it also holds
//! across a transfer of leadership.

use carillon_keys::ReadAuthority;
use carillon_mesh::Nanos;

use super::Facts;

/// How long a round counts. Changes wait longer than this after each election.
const AUTHORITY: Nanos = 40_000_000;

/// How long a new leader changes no key. The excess is for the drift of the clocks.
pub(super) const FIRST_CHANGE_AFTER: Nanos = AUTHORITY * 5 / 4;

/// What this node knows from its rounds and changes as a leader.
#[derive(Debug, Default)]
pub(super) struct Authority {
    /// The start of the newest round, and the index that it has returned.
    round: Option<(Nanos, u64)>,
    /// Changes without a result. The next leader can commit them, and reply before this node knows that.
    open_changes: usize,
    /// Index of the last change with a result.
    last_change: u64,
    /// A failed change can still be committed. Only later rounds cover it.
    failed_at: Option<Nanos>,
}

impl Authority {
    /// A majority has confirmed the leadership in a round that began at this time.
    pub(super) fn confirm(&mut self, began: Nanos, index: u64) {
        self.round = self.round.max(Some((began, index)));
    }

    pub(super) fn begin_change(&mut self) {
        self.open_changes += 1;
    }

    /// This node has applied a change at an index, or the change has failed.
    pub(super) fn end_change(&mut self, index: Option<u64>, now: Nanos) {
        self.open_changes -= 1;
        match index {
            Some(index) => self.last_change = self.last_change.max(index),
            None => self.failed_at = Some(now),
        }
    }

    /// How long this node has the newest keys, unless it begins a change.
    pub(super) fn get(&self, facts: &Facts<'_>) -> Option<ReadAuthority> {
        let (began, index) = self.round.filter(|(began, _)| facts.now < began + AUTHORITY)?;
        let is_settled =
            self.open_changes == 0 && self.failed_at < Some(began) && index <= facts.role.last_applied;
        is_settled.then(|| ReadAuthority { until_ns: began + AUTHORITY, index: index.max(self.last_change) })
    }
}
