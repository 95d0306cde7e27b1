//! What a subscriber remembers of its messages, so that it gets each one once.

use bytes::Bytes;
use carillon_proto::resp::Value;
use tokio::time::Instant;

use super::{position::Seen, publications::Publications};
use crate::{
    message::{Publication, Pushed},
    pushes,
};

/// A subscriber's position, and the recent messages of each publisher.
#[derive(Debug, Default)]
pub struct Arrivals {
    pub(super) seen: Seen,
    publications: Publications,
}

impl Arrivals {
    /// With a limit for its memory, at which it forgets messages early.
    pub fn within(bytes_max: usize) -> Self {
        Self { seen: Seen::default(), publications: Publications::within(bytes_max) }
    }

    /// Its approximate memory.
    pub fn bytes(&self) -> usize {
        self.publications.bytes()
    }

    /// Records a message. Returns false for a duplicate, and for the copy of a message that was published again.
    pub fn note(
        &mut self,
        origin: &[u8],
        number: i64,
        publication: Option<Publication>,
        now: impl FnOnce() -> Instant,
    ) -> bool {
        self.seen.note(origin, number) && publication.is_none_or(|known| self.publications.note(known, now()))
    }

    /// Applies the elements of a `carillon-position`. Returns false if they are something else.
    pub fn note_position(&mut self, push: Vec<Value>) -> bool {
        let Some(Pushed::Position(position)) = pushes::read(push) else { return false };
        self.seen.take(position);
        true
    }

    /// The arguments of CARILLON SUBSCRIBE that resume here. If strict, only if no message is missing.
    pub fn position(&self, is_strict: bool) -> Vec<Bytes> {
        let mut words = Vec::from_iter(is_strict.then_some(Bytes::from_static(b"COMPLETE")));
        self.seen.words(&mut words);
        words
    }
}
