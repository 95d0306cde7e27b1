//! The client with a position gets a gap only if messages can really be gone: a crash has left no majority with its memory, or they are beyond
//! the limits of the history.

use std::time::{Duration, SystemTime};

use super::Fault;
use crate::{ClusterSettings, failover::Heard};

/// The default of `--recent-bytes-max`, less what the other clients of a round and the nodes' own records need.
const HISTORY_BYTES: f64 = 24.0 * 1024.0 * 1024.0;

/// The faults of a round.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// What the publishers of the workload send at most.
    bytes_per_s: f64,
    /// When each set of faults began, and whether it can destroy messages.
    steps: Vec<(SystemTime, bool)>,
}

impl Gaps {
    pub(super) fn with_load(bytes_per_s: f64) -> Self {
        Self { bytes_per_s, steps: Vec::new() }
    }

    /// These faults have lasted for this time. `stopped` more nodes have left meanwhile.
    pub(super) fn note(&mut self, faults: &[&Fault], lasted: Duration, stopped: usize, nodes: usize) {
        let affected: usize =
            faults.iter().map(|fault| fault.culprits().map_or(nodes, |some| some.len())).sum();
        let may_lose = faults.iter().any(|fault| matches!(fault, Fault::Flood(_)))
            || faults.iter().any(|fault| fault.may_crash()) && (stopped > 0 || affected > nodes / 2);
        self.steps.push((SystemTime::now() - lasted, may_lose));
    }

    /// The gaps that nothing explains.
    pub(super) fn judge(&self, heard: &[Heard], settings: &ClusterSettings) -> Vec<String> {
        let is_needless = |since: SystemTime, until: SystemTime| {
            // The client's node may have lagged since the last fault before its interruption.
            let first = self.steps.iter().rposition(|(began, _)| *began <= since).unwrap_or_default();
            let mut steps = self.steps[first..].iter().take_while(|(began, _)| *began <= until).peekable();
            let missed =
                steps.peek().and_then(|(began, _)| until.duration_since(*began).ok()).unwrap_or_default();
            !steps.any(|(_, may_lose)| *may_lose)
                && missed < settings.recent
                && missed.as_secs_f64() * self.bytes_per_s < HISTORY_BYTES
        };
        let needless = heard
            .iter()
            .filter(|item| matches!(item, Heard::Gap { since, until, .. } if is_needless(*since, *until)));
        needless
            .map(|gap| format!("no message is gone, but the client with a position got {gap:?}"))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_crashes_of_a_majority_and_limits_explain_a_gap() {
        let is_needless = |faults: &[&Fault], seconds, bytes_per_s| {
            let mut gaps = Gaps::with_load(bytes_per_s);
            gaps.note(faults, Duration::from_secs(seconds), 0, 3);
            let now = SystemTime::now();
            !gaps
                .judge(&[Heard::Gap { since: now, until: now, is_forgotten: true }], &ClusterSettings::of(3))
                .is_empty()
        };
        let one = Fault::Kill(vec![0]);
        assert!(is_needless(&[&Fault::Apart], 4, 1e6) && is_needless(&[&one], 4, 1e6));
        assert!(
            !is_needless(&[&Fault::Kill(vec![0, 1])], 4, 1e6)
                && !is_needless(&[&one, &Fault::Stop(1)], 4, 1e6)
        );
        assert!(!is_needless(&[&one], 20, 1e6) && !is_needless(&[&one], 4, 1e7));
    }
}
