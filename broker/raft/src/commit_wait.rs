//! Measures how long a leader has not been able to commit. Pure.

use std::time::{Duration, Instant};

use super::Role;

/// A node repeats a request for a change within this time. After it, nobody waits for a rejected change.
const ASKS_AGAIN: Duration = Duration::from_secs(3);

/// Since when nothing has been committed although a change waits: an entry of the log, or one that openraft
/// has rejected because no majority answers the leader.
#[derive(Debug, Default)]
pub(super) struct CommitWait {
    applied: u64,
    log_waits: bool,
    refused: Option<Instant>,
    since: Option<Instant>,
}

impl CommitWait {
    /// Updates the state from the node's role.
    pub(super) fn note(&mut self, role: &Role, at: Instant) {
        let is_progress = self.applied != role.last_applied;
        self.applied = role.last_applied;
        if !role.is_leader || is_progress {
            (self.since, self.refused) = (None, None);
        }
        self.log_waits = role.is_leader && role.last_applied < role.last_log_index;
        self.update(self.log_waits, at);
    }

    /// Records a change that the leader could not make.
    pub(super) fn refused(&mut self, at: Instant) {
        self.update(true, at);
        self.refused = Some(at);
    }

    fn update(&mut self, waits: bool, at: Instant) {
        if self.is_over(at) {
            self.since = None;
        }
        if waits {
            self.since.get_or_insert(at);
        }
    }

    fn is_over(&self, at: Instant) -> bool {
        let was_lately = |refused: Instant| at.saturating_duration_since(refused) <= ASKS_AGAIN;
        !self.log_waits && !self.refused.is_some_and(was_lately)
    }

    pub(super) fn get(&self, at: Instant) -> Duration {
        let since = self.since.filter(|_| !self.is_over(at));
        since.map_or(Duration::ZERO, |since| at.saturating_duration_since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn role(last_applied: u64, last_log_index: u64) -> Role {
        Role { is_leader: true, last_applied, last_log_index, ..Role::default() }
    }

    #[test]
    fn only_a_leader_that_cannot_commit_reports_a_wait() {
        let (start, mut wait) = (Instant::now(), CommitWait::default());
        wait.note(&role(5, 5), start);
        assert_eq!(wait.get(start + SECOND), Duration::ZERO);
        wait.note(&role(5, 7), start);
        wait.note(&role(5, 8), start + SECOND);
        assert_eq!(wait.get(start + 2 * SECOND), 2 * SECOND, "more that waits is no progress");
        wait.note(&role(6, 8), start + 2 * SECOND);
        assert_eq!(wait.get(start + 3 * SECOND), SECOND);
        wait.note(&Role { is_leader: false, ..role(6, 8) }, start + 3 * SECOND);
        assert_eq!(wait.get(start + 9 * SECOND), Duration::ZERO, "followers wait for nothing of their own");
    }

    #[test]
    fn a_rejected_change_counts_as_waiting_while_it_is_retried() {
        let (start, mut wait) = (Instant::now(), CommitWait::default());
        wait.note(&role(8, 8), start);
        for second in 0..5 {
            wait.refused(start + second * SECOND);
            wait.note(&role(8, 8), start + second * SECOND);
        }
        assert_eq!(wait.get(start + 5 * SECOND), 5 * SECOND);
        assert_eq!(wait.get(start + 9 * SECOND), Duration::ZERO, "nobody asks any more");
        wait.refused(start + 9 * SECOND);
        assert_eq!(wait.get(start + 10 * SECOND), SECOND, "it counts anew");
        wait.note(&role(9, 9), start + 10 * SECOND);
        assert_eq!(wait.get(start + 11 * SECOND), Duration::ZERO, "something was committed");
    }
}
