//! Whether a client's bytes reach its node. A sign of life proves only the other direction: with a wrong MTU, large packets vanish.

use std::time::Duration;

use tokio::time::Instant;

/// Two reports that arrive within this time prove nothing: they were delayed, or the bytes are on their way.
const REPORTS_APART: Duration = Duration::from_millis(500);

/// What the reports of a node say about the bytes that were sent to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intake {
    /// The node has all bytes, or has its own reason to read no more.
    Fine,
    /// The node had only this many at that time, and waited for more.
    Behind(u64, Instant),
    /// The node has got nothing until its next report.
    Stuck(u64),
}

impl Intake {
    /// The state after a report. `received` is set if the node waits for input.
    #[must_use]
    pub fn after(self, received: Option<u64>, sent: u64, now: Instant) -> Self {
        match (self, received.filter(|received| *received < sent)) {
            (_, None) => Self::Fine,
            (Self::Behind(before, since), Some(bytes)) if bytes == before && now < since + REPORTS_APART => {
                self
            }
            (Self::Behind(before, _) | Self::Stuck(before), Some(bytes)) if bytes == before => {
                Self::Stuck(bytes)
            }
            (_, Some(bytes)) => Self::Behind(bytes, now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_waiting_node_without_progress_is_stuck() {
        let start = Instant::now();
        let is_stuck = |first, second, ms| {
            let intake = Intake::Fine.after(first, 100, start);
            matches!(intake.after(second, 100, start + Duration::from_millis(ms)), Intake::Stuck(_))
        };
        assert!(is_stuck(Some(40), Some(40), 1000));
        assert!(!is_stuck(Some(40), Some(41), 1000), "a thin link");
        assert!(!is_stuck(Some(40), None, 1000), "backpressure");
        assert!(!is_stuck(Some(40), Some(40), 1), "a pause of the client");
        assert!(!is_stuck(Some(100), Some(100), 1000), "an idle client");
    }
}
