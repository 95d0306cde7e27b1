//! The client's position.

use ahash::HashMap;
use bytes::Bytes;

use crate::message::Position;

/// The last seen message of each origin.
#[derive(Debug, Default)]
pub(super) struct Seen {
    epoch: i64,
    last: HashMap<Bytes, i64>,
}

impl Seen {
    /// Records a message. Returns false for a duplicate: servers can have different positions.
    pub(super) fn note(&mut self, origin: &[u8], number: i64) -> bool {
        match self.last.get_mut(origin) {
            Some(last) if number <= *last => return false,
            Some(last) => *last = number,
            None => {
                self.last.insert(Bytes::copy_from_slice(origin), number);
            }
        }
        true
    }

    /// Applies a position from the server. Origins that it does not list have ended.
    pub(super) fn take(&mut self, position: Position) {
        let before = std::mem::take(&mut self.last);
        self.epoch = position.epoch;
        self.last = position
            .seen
            .into_iter()
            .map(|stamp| {
                let last = before.get(&stamp.origin).copied().unwrap_or_default();
                (stamp.origin, stamp.number.max(last))
            })
            .collect();
    }

    /// Whether there is a position from which to resume.
    pub(super) fn is_known(&self) -> bool {
        !self.last.is_empty()
    }

    /// Appends the position as arguments of CARILLON SUBSCRIBE.
    pub(super) fn words(&self, words: &mut Vec<Bytes>) {
        let number = |number: i64| Bytes::from(number.to_string());
        words.extend([Bytes::from_static(b"POSITION"), number(self.epoch), number(self.last.len() as i64)]);
        for (origin, last) in &self.last {
            words.extend([origin.clone(), number(*last)]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Stamp;

    fn stamp(origin: &'static str, number: i64) -> Stamp {
        Stamp { origin: origin.into(), number }
    }

    #[test]
    fn duplicates_are_dropped_and_departed_origins_forgotten() {
        let mut seen = Seen::default();
        assert!(!seen.is_known());
        assert!(seen.note(b"1-a", 5) && !seen.note(b"1-a", 5) && !seen.note(b"1-a", 4));
        assert!(seen.note(b"2-b", 1));
        // Another server has fewer messages of one origin.
        seen.take(Position { epoch: 7, seen: vec![stamp("1-a", 3), stamp("3-c", 0)] });
        assert!(!seen.note(b"1-a", 5) && seen.note(b"1-a", 6) && seen.note(b"3-c", 1));
        assert_eq!((seen.epoch, seen.last.len()), (7, 2));
        seen.take(Position { epoch: 8, seen: vec![stamp("3-c", 1)] });
        let mut words = Vec::new();
        seen.words(&mut words);
        assert_eq!(words, ["POSITION", "8", "1", "3-c", "1"]);
    }
}
