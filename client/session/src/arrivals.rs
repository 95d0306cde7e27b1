//! What a subscriber remembers of its messages, so that it gets each one once.

use bytes::Bytes;
use carillon_proto::position::Publication;
use tokio::time::Instant;

use crate::{
    Buffer, CloseReason,
    numbered::{Numbered, without_numbers},
    position::Seen,
    publications::{Publications, Sighting},
};

/// A subscriber's position, and its access to the recent messages of each publisher.
#[derive(Debug)]
pub(crate) struct Arrivals {
    pub(crate) seen: Seen,
    /// Where the last node that has refused `seen` has all messages again.
    pub(crate) after_gap: Option<Seen>,
    publications: Publications,
    /// `None` before the first message.
    last: Option<Last>,
    /// The position of an earlier client, at which the first subscriptions are yet to begin.
    pub(crate) inherited: Option<Seen>,
}

/// The numbers of the last message, which a batch continues.
#[derive(Debug, Default)]
struct Last {
    origin: Vec<u8>,
    number: i64,
    publication: Option<Publication>,
}

impl Last {
    fn advance(&mut self) {
        (self.number, self.publication) =
            (self.number.saturating_add(1), self.publication.map(Publication::next));
    }
}

/// Where messages go.
pub(crate) struct ToClient<'a> {
    pub(crate) output: &'a mut Buffer,
    /// Thousands of patterns can match one message, so the output has a limit.
    pub(crate) bytes_max: usize,
    /// The first byte of a message in the client's protocol.
    pub(crate) push: u8,
}

impl Arrivals {
    pub(crate) fn new(publications: Publications) -> Self {
        Self { seen: Seen::default(), after_gap: None, publications, last: None, inherited: None }
    }

    pub(crate) fn has_any(&self) -> bool {
        self.last.is_some()
    }

    /// Records a message. Returns false for a duplicate, and for the copy of a message that was published again.
    pub(crate) fn note(
        &mut self,
        origin: &[u8],
        number: i64,
        publication: Option<Publication>,
        now: Instant,
    ) -> bool {
        self.seen.note(origin, number)
            && publication.is_none_or(|publication| {
                let sighting = Sighting { origin, place: number, publication };
                self.publications.lock().note(sighting, &self.seen, now).is_some()
            })
    }

    /// Records the messages at the front of the input, and passes on the new ones. Returns the length of all, and the number of new ones.
    pub(crate) fn take(
        &mut self,
        input: &[u8],
        now: Instant,
        to: &mut ToClient<'_>,
    ) -> Result<(usize, u64), CloseReason> {
        let (mut len, mut count) = (0, 0);
        loop {
            let rest = &input[len..];
            let (taken, new) = match Numbered::read(rest) {
                Some(message) => (message.len, self.take_numbered(&message, now, to, |_| {})?.into()),
                None => self.take_batch(rest, now, to),
            };
            if taken == 0 {
                return Ok((len, count));
            }
            (len, count) = (len + taken, count + new);
        }
    }

    /// Returns whether the message is new. `complete` appends what the input lacks of it.
    pub(crate) fn take_numbered(
        &mut self,
        message: &Numbered<'_>,
        now: Instant,
        to: &mut ToClient<'_>,
        complete: impl FnMut(&mut Buffer),
    ) -> Result<bool, CloseReason> {
        let last = self.last.get_or_insert_default();
        message.origin.clone_into(&mut last.origin);
        (last.number, last.publication) = (message.number, message.publication);
        if !self.note(message.origin, message.number, message.publication, now) {
            return Ok(false);
        }
        if message.written_bytes() > to.bytes_max.saturating_sub(to.output.len()) {
            return Err(CloseReason::MemoryBudget);
        }
        message.write(to.push, to.output, complete);
        Ok(true)
    }

    /// Takes messages without numbers: the first, and those after it that cannot be copies. They are recorded together.
    fn take_batch(&mut self, input: &[u8], now: Instant, to: &mut ToClient<'_>) -> (usize, u64) {
        let Self { seen, publications, last, .. } = self;
        let Some((first, last)) = without_numbers(input).zip(last.as_mut()) else { return (0, 0) };
        last.advance();
        if !seen.note(&last.origin, last.number) {
            return (first.len(), 0);
        }
        let (mut record, mut run) = (publications.lock(), None);
        if let Some(publication) = last.publication {
            run = record.note(Sighting { origin: &last.origin, place: last.number, publication }, seen, now);
            if run.is_none() {
                return (first.len(), 0);
            }
        }
        to.output.push_as(to.push, first);
        let (mut len, mut count) = (first.len(), 1);
        let count_max =
            run.as_ref().zip(last.publication).map_or(u64::MAX, |(run, first)| run.new_until - first.number);
        while count <= count_max
            && let Some(next) = without_numbers(&input[len..])
        {
            to.output.push_as(to.push, next);
            last.advance();
            (len, count) = (len + next.len(), count + 1);
        }
        seen.note(&last.origin, last.number);
        if let Some((run, known)) = run.zip(last.publication) {
            run.extend_to(known.number);
        }
        (len, count)
    }

    /// The arguments of CARILLON SUBSCRIBE that resume here. If strict, only if no message is missing.
    pub(crate) fn position(&self, is_strict: bool) -> Vec<Bytes> {
        let mut words = Vec::from_iter(is_strict.then_some(Bytes::from_static(b"COMPLETE")));
        self.seen.words(&mut words);
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each digit is a message of one publisher, with the same number at this origin. Returns the payloads of the new ones.
    fn new_ones(arrivals: &mut Arrivals, origin: char, digits: &str) -> String {
        let mut before = 0;
        let message = |digit: u8| {
            let number = digit - b'0';
            let head = if std::mem::replace(&mut before, digit) + 1 == digit {
                ">3 $7 message".to_owned()
            } else {
                format!(">8 $16 carillon-message $1 {origin} :{number} *1 _ :7 :{number}")
            };
            format!("{head} $1 c $1 {number} ").replace(' ', "\r\n")
        };
        let (input, mut output) = (digits.bytes().map(message).collect::<String>(), Buffer::default());
        let to = &mut ToClient { output: &mut output, bytes_max: usize::MAX, push: b'*' };
        let taken = arrivals.take(input.as_bytes(), Instant::now(), to);
        let new = String::from_utf8_lossy(&output).replace("\r\n", "").replace("*3$7message$1c$1", "");
        assert_eq!(taken, Ok((input.len(), new.len() as u64)));
        new
    }

    #[test]
    fn copies_are_dropped_from_a_batch_and_after_it() {
        for publications in [Publications::of_one(), Publications::shared(usize::MAX)] {
            let arrivals = &mut Arrivals::new(publications);
            assert_eq!(new_ones(arrivals, 'a', "344578"), "34578");
            assert_eq!(arrivals.position(false), ["POSITION", "0", "1", "a", "8"]);
            assert_eq!(new_ones(arrivals, 'b', "123456789"), "1269");
            assert_eq!(new_ones(arrivals, 'b', "789"), "");
        }
    }
}
