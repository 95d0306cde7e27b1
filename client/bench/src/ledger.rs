//! Checks the messages of a publisher in a channel at one subscriber, and counts lost, duplicated and
//! reordered ones.

use std::{collections::BTreeSet, ops::Range};

/// Limit for the stored gaps of a stream. After more gaps, a very late message counts as duplicated.
const GAPS_MAX: usize = 1024;

/// The errors of a stream; all zero without errors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub(super) struct Faults {
    /// Messages that never arrived, although the connection was open the whole time.
    pub(super) lost: u64,
    /// Messages that arrived twice.
    pub(super) doubled: u64,
    /// Messages that arrived after a later one of the same connection of their publisher.
    pub(super) reordered: u64,
    /// Messages with another length, or of another run, publisher or channel.
    pub(super) damaged: u64,
}

impl Faults {
    /// Whether there are errors.
    pub(super) fn any(&self) -> bool {
        *self != Self::default()
    }

    /// Adds the errors of another stream.
    pub(super) fn add(&mut self, other: &Self) {
        self.lost += other.lost;
        self.doubled += other.doubled;
        self.reordered += other.reordered;
        self.damaged += other.damaged;
    }
}

/// The messages of a publisher in a channel at one subscriber.
#[derive(Clone, Debug, Default)]
pub(super) struct Stream {
    /// The highest received number plus one.
    next: u64,
    /// Missing numbers below `next`.
    gaps: Vec<Range<u64>>,
    /// Missing numbers in gaps that are no longer stored.
    lost: u64,
    /// Messages that were published while the subscriber was disconnected.
    missed: u64,
    /// Lower numbers belong to earlier connections.
    resumed_at: u64,
    /// Messages that arrived on two connections. Each connection by itself is correct.
    repeated: u64,
    /// The latest connection of the publisher that has a message here.
    publisher_connection: u32,
    /// Messages of an earlier connection of their publisher that arrived after those of a later one. Brokers promise an order for each
    /// connection only.
    overtaken: u64,
    /// The connection is new: earlier messages are not expected.
    is_resuming: bool,
}

impl Stream {
    /// Records message number `sequence`, from this connection of the publisher.
    pub(super) fn receive(&mut self, sequence: u64, connection: u32, faults: &mut Faults) {
        let is_overtaken = connection < self.publisher_connection;
        self.publisher_connection = self.publisher_connection.max(connection);
        if sequence == self.next {
            self.next += 1;
            self.is_resuming = false;
        } else if sequence > self.next {
            if self.is_resuming {
                self.missed += sequence - self.next;
                self.is_resuming = false;
            } else {
                self.open_gap(self.next..sequence);
            }
            self.next = sequence + 1;
        } else if sequence < self.resumed_at {
            // The new node may be behind the old one, and still deliver messages that were lost there.
            if !self.fill_gap(sequence) {
                self.repeated += 1;
            }
        } else if !self.fill_gap(sequence) {
            faults.doubled += 1;
        } else if is_overtaken {
            self.overtaken += 1;
        } else {
            faults.reordered += 1;
        }
    }

    /// Records a lost connection: missing messages up to the next one count as missed, not as lost.
    pub(super) fn interrupt(&mut self) {
        self.is_resuming = true;
        self.resumed_at = self.next;
    }

    /// Messages that arrived on two connections.
    pub(super) fn repeated(&self) -> u64 {
        self.repeated
    }

    /// Messages that arrived after later ones of another connection of their publisher.
    pub(super) fn overtaken(&self) -> u64 {
        self.overtaken
    }

    /// The numbers of lost and missed messages at the end, of `sent` ones. Those in `unsure` had no reply,
    /// and may be missing.
    pub(super) fn close(&self, sent: u64, unsure: &BTreeSet<u64>) -> (u64, u64) {
        let tail = self.next..sent.max(self.next);
        let certain = |range: &Range<u64>| {
            let absent = range.end - range.start;
            absent - unsure.range(range.clone()).count() as u64
        };
        let lost = self.lost + self.gaps.iter().map(certain).sum::<u64>();
        let at_end = certain(&tail);
        if self.is_resuming { (lost, self.missed + at_end) } else { (lost + at_end, self.missed) }
    }

    fn open_gap(&mut self, gap: Range<u64>) {
        if self.gaps.len() == GAPS_MAX {
            let oldest = self.gaps.remove(0);
            self.lost += oldest.end - oldest.start;
        }
        self.gaps.push(gap);
    }

    fn fill_gap(&mut self, sequence: u64) -> bool {
        let Some(at) = self.gaps.iter().position(|gap| gap.contains(&sequence)) else { return false };
        let gap = self.gaps.remove(at);
        for rest in [sequence + 1..gap.end, gap.start..sequence] {
            if !rest.is_empty() {
                self.gaps.insert(at, rest);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(received: &[u64], sent: u64, unsure: &[u64]) -> Faults {
        let (mut stream, mut faults) = (Stream::default(), Faults::default());
        received.iter().for_each(|sequence| stream.receive(*sequence, 0, &mut faults));
        faults.lost = stream.close(sent, &unsure.iter().copied().collect()).0;
        faults
    }

    #[test]
    fn a_complete_stream_has_no_faults() {
        assert!(!judge(&[0, 1, 2, 3], 4, &[]).any());
    }

    #[test]
    fn planted_faults_are_found() {
        let lost = |lost| Faults { lost, ..Faults::default() };
        assert_eq!(judge(&[0, 1, 3], 4, &[]), lost(1), "in the middle");
        assert_eq!(judge(&[0, 1], 4, &[]), lost(2), "at the end");
        assert_eq!(judge(&[2, 3], 4, &[]), lost(2), "at the start");
        assert_eq!(judge(&[], 4, &[]), lost(4), "all");
        assert_eq!(judge(&[0, 1, 1, 2], 3, &[]), Faults { doubled: 1, ..Faults::default() });
        assert_eq!(judge(&[0, 2, 1, 3], 4, &[]), Faults { reordered: 1, ..Faults::default() });
        let all = Faults { lost: 1, doubled: 1, reordered: 3, damaged: 0 };
        assert_eq!(
            judge(&[0, 5, 2, 4, 2, 1], 6, &[]),
            all,
            "3 is lost, 2 comes twice, and 2, 4, 1 come late"
        );
    }

    #[test]
    fn unanswered_messages_may_be_missing() {
        assert!(!judge(&[0, 1, 3], 5, &[2, 4]).any());
        assert_eq!(judge(&[0, 3], 5, &[2, 4]).lost, 1);
    }

    #[test]
    fn messages_during_a_disconnect_are_missed_not_lost() {
        let (mut stream, mut faults) = (Stream::default(), Faults::default());
        stream.receive(0, 0, &mut faults);
        stream.receive(2, 0, &mut faults);
        stream.interrupt();
        stream.receive(7, 0, &mut faults);
        assert_eq!(stream.close(9, &BTreeSet::new()), (2, 4), "1 and 8 are lost, 3 to 6 are missed");
        stream.interrupt();
        assert_eq!(
            stream.close(9, &BTreeSet::new()),
            (1, 5),
            "8 too, when the connection is closed at the end"
        );
        assert!(!faults.any());
    }

    #[test]
    fn messages_repeated_after_a_reconnect_are_not_duplicates() {
        let (mut stream, mut faults) = (Stream::default(), Faults::default());
        [0, 1, 3].iter().for_each(|sequence| stream.receive(*sequence, 0, &mut faults));
        stream.interrupt();
        [1, 2, 3, 4].iter().for_each(|sequence| stream.receive(*sequence, 0, &mut faults));
        assert_eq!(
            (stream.repeated(), stream.close(5, &BTreeSet::new())),
            (2, (0, 0)),
            "1 and 3; 2 came after all"
        );
        assert!(!faults.any());
        stream.receive(4, 0, &mut faults);
        assert_eq!(faults, Faults { doubled: 1, ..Faults::default() });
    }

    /// During a broken link, a node got messages of the publisher's first connection later than those of the second.
    #[test]
    fn only_messages_of_one_connection_have_an_order() {
        let (mut stream, mut faults) = (Stream::default(), Faults::default());
        for (sequence, connection) in [(0, 0), (4, 1), (1, 0), (2, 0), (6, 1)] {
            stream.receive(sequence, connection, &mut faults);
        }
        assert_eq!((stream.overtaken(), faults.reordered), (2, 0));
        stream.receive(5, 1, &mut faults);
        assert_eq!((stream.overtaken(), faults.reordered), (2, 1));
    }

    #[test]
    fn many_gaps_are_counted_in_limited_memory() {
        let received: Vec<u64> = (0..10_000).map(|number| number * 2).collect();
        assert_eq!(judge(&received, 20_000, &[]).lost, 10_000);
    }
}
