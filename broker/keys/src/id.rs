//! Ids of stream entries.

use std::fmt;

use carillon_proto::resp::Encoder;

/// The [id](https://redis.io/docs/latest/develop/data-types/streams/#entry-ids) of an entry: a time, and a number that distinguishes
/// the entries of the same millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// Milliseconds since 1970.
    pub ms: u64,
    /// The number within the millisecond.
    pub seq: u64,
}

impl StreamId {
    /// Below the id of every entry.
    pub const MIN: Self = Self { ms: 0, seq: 0 };
    /// The highest one.
    pub const MAX: Self = Self { ms: u64::MAX, seq: u64::MAX };

    /// The following id; `None` after the highest.
    pub fn next(self) -> Option<Self> {
        match self.seq.checked_add(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_add(1)?, seq: 0 }),
        }
    }

    /// The preceding id; `None` before the lowest.
    pub fn previous(self) -> Option<Self> {
        match self.seq.checked_sub(1) {
            Some(seq) => Some(Self { seq, ..self }),
            None => Some(Self { ms: self.ms.checked_sub(1)?, seq: u64::MAX }),
        }
    }

    /// Replies with the id. It is the same text as that of `Display`, which needs several allocations.
    pub(crate) fn reply(self, reply: &mut Encoder<'_>) {
        let (mut ms, mut seq) = (itoa::Buffer::new(), itoa::Buffer::new());
        reply.bulk([ms.format(self.ms), "-", seq.format(self.seq)].concat());
    }

    /// Parses `ms-seq`, or `ms` alone, which means this `seq`.
    pub fn parse(text: &[u8], seq: u64) -> Option<Self> {
        match text.iter().position(|byte| *byte == b'-') {
            None => Some(Self { ms: number(text)?, seq }),
            Some(dash) => Some(Self { ms: number(&text[..dash])?, seq: number(&text[dash + 1..])? }),
        }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms, self.seq)
    }
}

/// Digits, also with leading zeros.
pub(crate) fn number(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() {
        return None;
    }
    digits.iter().try_fold(0_u64, |value, byte| {
        let digit = byte.is_ascii_digit().then(|| u64::from(byte - b'0'))?;
        value.checked_mul(10)?.checked_add(digit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_printed_and_counted() {
        let id = |ms, seq| StreamId { ms, seq };
        assert_eq!(StreamId::parse(b"5-7", 0), Some(id(5, 7)));
        assert_eq!(StreamId::parse(b"5", 9), Some(id(5, 9)));
        assert_eq!(StreamId::parse(b"18446744073709551615-18446744073709551615", 0), Some(StreamId::MAX));
        for invalid in ["", "-", "5-", "-5", "5-x", "5-1-1", "18446744073709551616-0", " 5"] {
            assert_eq!(StreamId::parse(invalid.as_bytes(), 0), None, "{invalid:?}");
        }
        assert_eq!(id(5, u64::MAX).next(), Some(id(6, 0)));
        assert_eq!(id(6, 0).previous(), Some(id(5, u64::MAX)));
        assert_eq!((StreamId::MAX.next(), StreamId::MIN.previous()), (None, None));
        assert_eq!(id(5, 7).to_string(), "5-7");
    }
}
