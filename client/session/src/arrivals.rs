//! What a subscriber remembers of its messages, so that it gets each one once.

use bytes::Bytes;
use carillon_proto::position::Publication;
use tokio::time::Instant;

use crate::{numbered::Numbered, position::Seen, publications::Publications};

/// A subscriber's position, and the recent messages of each publisher.
#[derive(Debug)]
pub(crate) struct Arrivals {
    pub(crate) seen: Seen,
    publications: Publications,
}

impl Arrivals {
    /// With a limit for its memory, at which it forgets messages early.
    pub(crate) fn within(bytes_max: usize) -> Self {
        Self { seen: Seen::default(), publications: Publications::within(bytes_max) }
    }

    /// Its approximate memory.
    pub(crate) fn bytes(&self) -> usize {
        self.publications.bytes()
    }

    /// Records a message. Returns false for a duplicate, and for the copy of a message that was published again.
    pub(crate) fn note(
        &mut self,
        origin: &[u8],
        number: i64,
        publication: Option<Publication>,
        now: Instant,
    ) -> bool {
        self.seen.note(origin, number) && publication.is_none_or(|known| self.publications.note(known, now))
    }

    /// Records the messages at the front of the input, and passes on the new ones. Returns the length of all.
    ///
    /// Under load, a publisher's messages follow each other. Such a batch is recorded once.
    pub(crate) fn take(
        &mut self,
        input: &[u8],
        now: Instant,
        mut pass_on: impl FnMut(&Numbered<'_>),
    ) -> usize {
        let mut len = 0;
        while let Some(mut message) = Numbered::read(&input[len..]) {
            len += message.len;
            let first = message.publication;
            if !self.note(message.origin, message.number, first, now) {
                continue;
            }
            pass_on(&message);
            if message.advance(&input[len..]).is_none() {
                continue;
            }
            let end = first.and_then(|first| self.publications.end_at(first));
            if first.is_some() && end.is_none() {
                continue;
            }
            loop {
                len += message.len;
                pass_on(&message);
                if message.advance(&input[len..]).is_none() {
                    break;
                }
            }
            self.seen.note(message.origin, message.number);
            if let Some((end, last)) = end.zip(message.publication) {
                *end = last.number;
            }
        }
        len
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

    /// Each digit is a message of one publisher, with the same number at this origin.
    fn new_ones(arrivals: &mut Arrivals, origin: char, digits: &str) -> String {
        let message = |number| {
            format!(">8 $16 carillon-message $1 {origin} :{number} *1 _ :7 :{number} $1 c $1 p ")
                .replace(' ', "\r\n")
        };
        let (input, mut new) = (digits.chars().map(message).collect::<String>(), String::new());
        assert_eq!(
            arrivals.take(input.as_bytes(), Instant::now(), |one| new += &one.number.to_string()),
            input.len()
        );
        new
    }

    #[test]
    fn copies_are_dropped_from_a_batch_and_after_it() {
        let arrivals = &mut Arrivals::within(usize::MAX);
        assert_eq!(new_ones(arrivals, 'a', "344578"), "34578");
        assert_eq!(arrivals.position(false), ["POSITION", "0", "1", "a", "8"]);
        assert_eq!(new_ones(arrivals, 'b', "123456789"), "1269");
    }
}
