//! What a subscriber remembers of its messages, so that it gets each one once.

use bytes::Bytes;
use carillon_proto::position::Publication;
use tokio::time::Instant;

use crate::{position::Seen, publications::Publications};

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

    /// The arguments of CARILLON SUBSCRIBE that resume here. If strict, only if no message is missing.
    pub(crate) fn position(&self, is_strict: bool) -> Vec<Bytes> {
        let mut words = Vec::from_iter(is_strict.then_some(Bytes::from_static(b"COMPLETE")));
        self.seen.words(&mut words);
        words
    }
}
