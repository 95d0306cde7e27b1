//! Messages that their publisher has sent again after a move. The node that it has left may wake up and still send the first copies, after
//! the publisher's later messages. Each node therefore drops a message that it has delivered from a newer connection.

use std::{collections::BTreeMap, ops::RangeInclusive};

use carillon_proto::position::{Publication, Stamp};

use crate::Nanos;

/// How long a move is remembered: as long as subscribers remember messages.
const TIME: Nanos = 120_000_000_000;

/// Limit for the remembered moves. Beyond it, only subscribers with numbers drop the late copies.
const MOVES_MAX: usize = 65_536;

/// The newest moves of a publisher that count. A client must not be able to make each of its messages expensive.
const MOVES_OF_A_PUBLISHER: usize = 8;

/// The messages that one connection has repeated.
#[derive(Debug)]
struct Move {
    numbers: RangeInclusive<u64>,
    /// The last of them.
    last: Stamp,
    /// `None` until the next tick.
    until: Option<Nanos>,
}

/// The moves, by publisher and generation. Without a recent fault there are none.
#[derive(Debug, Default)]
pub(super) struct Repeats(BTreeMap<(u64, u64), Move>);

impl Repeats {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records a message. Returns whether to deliver it.
    #[inline]
    pub(super) fn admit(&mut self, publication: Option<Publication>, repeated_by: u64, stamp: Stamp) -> bool {
        let Some(publication) = publication else { return true };
        if repeated_by > 0 {
            self.note(publication, repeated_by, stamp);
        }
        self.is_empty() || !self.is_late(publication, repeated_by, |_| true)
    }

    #[cold]
    fn note(&mut self, Publication { publisher, number }: Publication, generation: u64, last: Stamp) {
        let first = match self.0.get(&(publisher, generation)) {
            Some(known) => *known.numbers.start(),
            None if self.0.len() >= MOVES_MAX => return,
            None => number,
        };
        self.0.insert((publisher, generation), Move { numbers: first..=number, last, until: None });
    }

    /// Whether a newer connection has repeated a message, and the subscriber `has_passed` the last of its repetitions.
    pub(super) fn is_late(
        &self,
        publication: Publication,
        repeated_by: u64,
        has_passed: impl Fn(Stamp) -> bool,
    ) -> bool {
        let Publication { publisher, number } = publication;
        let moves = self.0.range((publisher, repeated_by)..=(publisher, u64::MAX));
        moves.rev().take(MOVES_OF_A_PUBLISHER).any(|((_, generation), newer)| {
            *generation > repeated_by && newer.numbers.contains(&number) && has_passed(newer.last)
        })
    }

    pub(super) fn tick(&mut self, now: Nanos) {
        self.0.retain(|_, known| now < *known.until.get_or_insert(now + TIME));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_from_an_older_connection_is_dropped() {
        let mut repeats = Repeats::default();
        let stamp = Stamp { origin: crate::origin((1, 1)), number: 9 };
        let mut admit =
            |publisher, number, by| repeats.admit(Some(Publication { publisher, number }), by, stamp);
        assert!(admit(1, 5, 3) && admit(1, 6, 3));
        assert!(!admit(1, 5, 0) && !admit(1, 6, 2));
        assert!(admit(1, 4, 0), "it had its reply, so nobody repeats it");
        assert!(admit(1, 7, 0) && admit(2, 5, 0) && admit(1, 6, 4));
        assert!(
            !repeats.is_late(Publication { publisher: 1, number: 5 }, 0, |_| false),
            "a replay needs the first copy"
        );
        repeats.tick(0);
        repeats.tick(TIME);
        assert!(repeats.is_empty());
    }
}
