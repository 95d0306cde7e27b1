//! Finds out whether a publisher waits for its replies. Pure.
//!
//! A client that waits has a limit for its publishes without a reply, often one, and reaches it again and again. Any delay lowers its rate.
//! A client that does not wait, such as a Socket.IO server, sets its record in a burst and is usually below it. A *round* ends when
//! replies are written.

/// A client counts as waiting until it has stayed below its record for this many rounds.
const WAITING_ROUNDS: u16 = 64;

/// A record is forgotten after this many rounds: a client may send a burst, and then one message at a time.
const RECORD_ROUNDS: u16 = 1024;

/// The recent publishes of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// Publishes whose replies have not been written.
    unanswered: u16,
    /// The highest number of them.
    record: u16,
    /// Rounds since the record was last reached.
    rounds_below: u16,
    waits: bool,
}

impl Default for Patience {
    fn default() -> Self {
        Self { unanswered: 0, record: 1, rounds_below: 0, waits: true }
    }
}

impl Patience {
    /// Counts a publish. Returns whether the client will continue without its reply.
    pub(super) fn publish(&mut self) -> bool {
        self.unanswered = self.unanswered.saturating_add(1);
        !self.waits
    }

    /// All replies are written, except those of this many requests.
    pub(super) fn written(&mut self, in_flight: usize) {
        if usize::from(self.unanswered) <= in_flight {
            return;
        }
        let reached = std::mem::replace(&mut self.unanswered, in_flight as u16);
        if reached < self.record && self.rounds_below < RECORD_ROUNDS {
            self.rounds_below += 1;
            self.waits &= self.rounds_below < WAITING_ROUNDS;
        } else {
            self.waits = reached == self.record && (self.waits || self.rounds_below == 0);
            (self.record, self.rounds_below) = (reached, 0);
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

    #[test]
    fn a_client_with_occasional_bursts_is_patient() {
        assert_eq!(patient_rounds([3, 1, 1, 2, 1].repeat(1000)), 4999);
    }

    #[test]
    fn a_burst_is_forgotten() {
        let rounds = patient_rounds([500].into_iter().chain(repeat_n(1, 10_000)));
        assert_eq!(rounds, usize::from(RECORD_ROUNDS) + 2);
    }
}
