//! The client's position.

use ahash::HashMap;
use bytes::Bytes;
use carillon_proto::resp::{Encoder, Fields};

/// A node accepts no position with more origins.
const ORIGINS_MAX: usize = 1024;

/// Ended origins to remember. One ends at each restart of a node, and the copies of its messages follow at once, or after the outage of a publisher.
const ENDED_MAX: usize = 32;

/// The last seen message of each origin.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    epoch: i64,
    last: HashMap<Bytes, i64>,
    /// The same for origins that have ended. The newest comes last.
    ended: Vec<(Bytes, i64)>,
}

impl Seen {
    /// Records a message. Returns false for a duplicate: servers can have different positions.
    pub(crate) fn note(&mut self, origin: &[u8], number: i64) -> bool {
        match self.last.get_mut(origin) {
            Some(last) if number <= *last => return false,
            Some(last) => *last = number,
            None => {
                self.last.insert(Bytes::copy_from_slice(origin), number);
            }
        }
        true
    }

    /// Whether the client is at or after this message of an origin.
    pub(crate) fn has_passed(&self, origin: &[u8], number: i64) -> bool {
        self.last.get(origin).is_some_and(|last| *last >= number)
            || self.ended.iter().any(|(ended, last)| ended == origin && *last >= number)
    }

    /// Applies the fields of a `carillon-position`. Origins that it does not list have ended. `None` if they are invalid.
    pub(crate) fn take(&mut self, fields: Fields<'_>) -> Option<()> {
        self.merge(fields, i64::max)
    }

    /// The position of these fields, whatever this one has passed.
    pub(crate) fn replaced_by(&self, fields: Fields<'_>) -> Option<Self> {
        let mut replaced = self.clone();
        replaced.merge(fields, |_, of_node| of_node).map(|()| replaced)
    }

    /// Applies the fields of a `carillon-gap`. If it begins before the client's number, that number is from another history.
    pub(crate) fn take_gap(&mut self, mut fields: Fields<'_>) -> Option<()> {
        let (origin, first) = (fields.bulk()?, fields.integer()?);
        if let Some(last) = self.last.get_mut(origin) {
            *last = first.saturating_sub(1).min(*last);
        }
        Some(())
    }

    /// `choose` gets the client's number of an origin, and that of the node.
    fn merge(&mut self, mut fields: Fields<'_>, choose: fn(i64, i64) -> i64) -> Option<()> {
        let (epoch, len) = (fields.integer()?, fields.aggregate().filter(|len| *len <= 2 * ORIGINS_MAX)?);
        let next = |_| {
            let (origin, number) = (fields.bulk()?, fields.integer()?);
            Some((
                Bytes::copy_from_slice(origin),
                self.last.get(origin).map_or(number, |last| choose(*last, number)),
            ))
        };
        let last = (0..len.div_ceil(2)).map(next).collect::<Option<_>>()?;
        let before = std::mem::replace(&mut self.last, last);
        self.ended.extend(before.into_iter().filter(|(origin, _)| !self.last.contains_key(origin)));
        self.ended.drain(..self.ended.len().saturating_sub(ENDED_MAX));
        self.epoch = epoch;
        Some(())
    }

    /// Writes the fields of a `carillon-position`.
    pub fn write(&self, out: &mut Encoder<'_>) {
        out.integer(self.epoch);
        out.array(2 * self.last.len());
        for (origin, last) in &self.last {
            out.bulk(origin);
            out.integer(*last);
        }
    }

    /// The position that [`write`](Self::write) has written.
    pub fn read(fields: Fields<'_>) -> Option<Self> {
        Self::default().replaced_by(fields)
    }

    /// Appends the position as arguments of CARILLON SUBSCRIBE.
    pub(crate) fn words(&self, words: &mut Vec<Bytes>) {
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

    #[test]
    fn duplicates_are_dropped_and_ended_origins_not_resumed() {
        let mut seen = Seen::default();
        assert!(seen.note(b"1-a", 5) && !seen.note(b"1-a", 5) && !seen.note(b"1-a", 4));
        assert!(seen.note(b"2-b", 1));
        // Another server has fewer messages of one origin.
        assert!(seen.take(Fields(b":7\r\n*4\r\n$3\r\n1-a\r\n:3\r\n$3\r\n3-c\r\n:0\r\n")).is_some());
        assert!(!seen.note(b"1-a", 5) && seen.note(b"1-a", 6) && seen.note(b"3-c", 1));
        assert_eq!((seen.epoch, seen.last.len()), (7, 2));
        assert!(seen.take(Fields(b":8\r\n*2\r\n$3\r\n3-c\r\n:1\r\n")).is_some());
        assert!(seen.take(Fields(b":9\r\n*1\r\n$3\r\n3-c\r\n")).is_none());
        assert!(seen.has_passed(b"1-a", 6) && !seen.has_passed(b"1-a", 7), "it has ended there");
        let mut words = Vec::new();
        seen.words(&mut words);
        assert_eq!(words, ["POSITION", "8", "1", "3-c", "1"]);
    }
}
