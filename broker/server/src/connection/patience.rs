//! Finds out whether a publisher waits for its replies. Pure.
//!
//! A client that waits has a limit for its publishes without a reply, often one, and reaches it again and again. Any delay lowers its rate.
//! A client that does not wait, such as a Socket.IO server, sets its high-water mark in a burst and is usually below it. A *round*
//! ends when replies are written.
//!
//! A client that publishes steadily may get each reply before its next publish, whether it waits or not. A *probe* tells the two apart: the
//! node holds one reply back.

use std::time::{Duration, Instant};

/// How long a probe delays a reply: for a high-water mark that the client does not reach in each short stall.
pub(super) const PROBE_TIME: Duration = Duration::from_millis(12);

/// A client with longer gaps between its publishes gets no probe: acknowledgements would not wait for its next one.
const GAP_MAX: Duration = Duration::from_millis(4);

/// Probes begin this long after the first publish. A connection for one web request gets none.
const AGE_MIN: Duration = Duration::from_millis(250);

/// A probe follows this many single publishes, and the next one this many times more. A client that waits has four slow replies in its first
/// million.
const PROBE_AFTER: u64 = 16;

/// A client counts as waiting until it has stayed below its high-water mark for this many rounds.
const WAITING_ROUNDS: u16 = 64;

/// If its mark is above one, it can get a probe after this many of those rounds.
const DOUBTFUL_ROUNDS: u16 = 16;

/// A patient client counts as waiting when it has reached a new high-water mark in this many rounds in a row.
const MARK_REPEATS: u8 = 2;

/// A high-water mark is forgotten after this many rounds: a client may send a burst, and then one message at a time.
const MARK_ROUNDS: u16 = 1024;

/// Replaces [`MARK_REPEATS`] once a high-water mark was forgotten. The next one is then an ordinary round, which a steady client
/// often repeats.
const REPEATS_AFTER_FORGETTING: u8 = 12;

/// The recent publishes of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// Publishes whose replies have not been written.
    unanswered: u16,
    /// The highest number of them.
    high_water_mark: u16,
    /// Rounds since the high-water mark was last reached.
    rounds_below: u16,
    /// Rounds in a row in which it was reached.
    repeats: u8,
    has_forgotten: bool,
    waits: bool,
    /// Single publishes in quick succession that could have got a probe, since the high-water mark last changed.
    singles: u64,
    /// The arrivals of the first and of the last publish.
    span: Option<(Instant, Instant)>,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            unanswered: 0,
            high_water_mark: 1,
            rounds_below: 0,
            repeats: 0,
            has_forgotten: false,
            waits: true,
            singles: 0,
            span: None,
        }
    }
}

impl Patience {
    /// Counts a publish. Returns whether the client will continue without its reply.
    pub(super) fn publish(&mut self) -> bool {
        self.unanswered = self.unanswered.saturating_add(1);
        !self.waits
    }

    /// Whether to delay the reply to the publish that was just counted, which arrived at this time.
    pub(super) fn wants_probe(&mut self, came: Instant) -> bool {
        let (first, last) = self.span.unwrap_or((came, came));
        self.span = Some((first, came));
        let is_quick = came < last + GAP_MAX && came >= first + AGE_MIN;
        // Replies that the node has delayed can make a client reach its mark, too. It then falls below as soon as it counts as waiting.
        let is_doubtful = self.high_water_mark == 1 || self.waits && self.rounds_below >= DOUBTFUL_ROUNDS;
        if !is_doubtful || self.unanswered > 1 {
            return false;
        }
        self.singles += u64::from(is_quick);
        is_quick && self.singles > 1 && PROBE_AFTER.pow(self.singles.ilog(PROBE_AFTER)) == self.singles
    }

    /// All replies are written, except those of this many requests.
    pub(super) fn written(&mut self, in_flight: usize) {
        if usize::from(self.unanswered) <= in_flight {
            return;
        }
        let reached = std::mem::replace(&mut self.unanswered, in_flight as u16);
        if reached < self.high_water_mark && self.rounds_below < MARK_ROUNDS {
            (self.rounds_below, self.repeats) = (self.rounds_below + 1, 0);
            self.waits &= self.rounds_below < WAITING_ROUNDS;
        } else {
            let is_repeat = reached == self.high_water_mark;
            self.repeats = if is_repeat { self.repeats.saturating_add(1) } else { 1 };
            self.singles = if is_repeat { self.singles } else { 0 };
            self.has_forgotten |= reached < self.high_water_mark;
            let needed = if self.has_forgotten { REPEATS_AFTER_FORGETTING } else { MARK_REPEATS };
            self.waits = is_repeat && (self.waits || self.repeats >= needed);
            (self.high_water_mark, self.rounds_below) = (reached, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;

    /// The number of rounds of these sizes in which the client counts as patient.
    fn patient_rounds(sizes: impl IntoIterator<Item = usize>) -> usize {
        let mut patience = Patience::default();
        let is_patient = |size: &usize| {
            let patient = (0..*size).filter(|_| patience.publish()).count();
            // Messages for its subscriptions are no replies.
            patience.written(*size);
            patience.written(0);
            patient > 0
        };
        sizes.into_iter().filter(is_patient).count()
    }

    #[test]
    fn a_client_that_waits_for_each_reply_is_never_delayed() {
        assert_eq!(patient_rounds(repeat_n(1, 100_000)), 0);
    }

    #[test]
    fn a_client_with_a_window_is_recognised_in_its_second_round() {
        assert_eq!(patient_rounds([16, 16, 9, 7].repeat(1000)), 1);
        assert_eq!(patient_rounds(repeat_n(100_000, 5)), 1, "more than can be counted");
    }

    /// Such a client once counted as waiting whenever its high-water mark was forgotten, and the shards of all nodes stopped resting.
    #[test]
    fn a_steady_client_stays_patient_when_its_mark_is_forgotten() {
        let steady = [2, 2, 2, 1, 2, 2, 3, 2, 3, 3, 2].repeat(1000);
        assert_eq!(patient_rounds([9].into_iter().chain(steady)), 11_000);
    }

    #[test]
    fn a_client_with_occasional_bursts_is_patient() {
        assert_eq!(patient_rounds([3, 1, 1, 2, 1].repeat(1000)), 4999);
    }

    /// The node's own delay made it reach its mark, so it counted as waiting. The quick replies then kept it below, and without a probe.
    #[test]
    fn a_steady_client_that_is_two_ahead_of_late_replies_is_found_by_a_probe() {
        // It begins with a burst of two.
        let (mut patience, mut now, mut patient, mut lag) = (Patience::default(), Instant::now(), 0, 2);
        for _ in 0..10_000 {
            now += Duration::from_millis(3);
            let is_patient = patience.publish();
            patient += usize::from(is_patient);
            lag = match (patience.wants_probe(now), lag) {
                (true, _) => 4,
                (false, 0) => usize::from(is_patient),
                (false, _) => lag - 1,
            };
            if lag == 0 {
                patience.written(0);
            }
        }
        assert!(patient > 9500, "{patient} patient");
    }

    /// The probes and the patient publishes of a client with this gap between its publishes. Other replies come before the next one.
    fn steady(publishes: usize, gap: Duration, waits: bool) -> (usize, usize) {
        let (mut patience, mut now) = (Patience::default(), Instant::now());
        let (mut probes, mut patient) = (0, 0);
        for _ in 0..publishes {
            now += gap;
            patient += usize::from(patience.publish());
            let is_probe = patience.wants_probe(now);
            probes += usize::from(is_probe);
            if waits || !is_probe {
                patience.written(0);
            }
        }
        (probes, patient)
    }

    /// Such a client once counted as waiting, and each of its messages needed two datagrams more.
    #[test]
    fn a_steady_client_that_does_not_wait_is_found_by_a_probe() {
        let (probes, patient) = steady(10_000, Duration::from_millis(3), false);
        assert!(probes <= 10 && patient > 9700, "{probes} probes, {patient} patient");
    }

    #[test]
    fn probes_of_a_client_that_waits_become_rare() {
        assert_eq!(steady(1_000_000, Duration::from_millis(1), true), (4, 0));
        assert_eq!(steady(1000, GAP_MAX, true), (0, 0));
        assert_eq!(steady(100, Duration::from_millis(1), true), (0, 0), "a short connection");
    }

    #[test]
    fn a_burst_is_forgotten() {
        let rounds = patient_rounds([500].into_iter().chain(repeat_n(1, 10_000)));
        assert_eq!(rounds, usize::from(MARK_ROUNDS) + usize::from(REPEATS_AFTER_FORGETTING));
    }
}
