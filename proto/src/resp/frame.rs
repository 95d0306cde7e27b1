//! Reads replies and pushes without copying them, for a program that passes them on.

use super::{ValueError, parse_integer};
use crate::limits::SKIPPED_BYTES_MAX;

/// Finds the end of the value at the front of a growing input. It reads each byte at most once, and allocates nothing.
#[derive(Clone, Debug, Default)]
pub struct FrameScanner {
    /// The start of the next element, which may be beyond the input.
    at: usize,
    /// Where the search for the end of an incomplete line continues.
    searched: usize,
    /// Elements that have not begun, of all open aggregates together.
    missing: usize,
}

impl FrameScanner {
    /// The length of the first value, or `None` if it is incomplete: the next input must then start with the same bytes.
    pub fn scan(&mut self, input: &[u8]) -> Result<Option<usize>, ValueError> {
        if self.at == 0 {
            self.missing = 1;
        }
        while self.missing > 0 {
            let Some(&kind) = input.get(self.at) else { return Ok(None) };
            if !b"$:*>+-_%~#,(=!|".contains(&kind) {
                return Err(ValueError::UnknownType(kind));
            }
            let from = self.searched.max(self.at + 1);
            let Some(end) = input[from..].windows(2).position(|pair| pair == b"\r\n") else {
                self.searched = input.len() - 1;
                return Ok(None);
            };
            let line = &input[self.at + 1..from + end];
            let (bytes, elements) = match kind {
                b'$' | b'=' | b'!' => (length(line)?.map_or(0, |len| len + 2), 0),
                b'*' | b'>' | b'~' => (0, length(line)?.unwrap_or(0)),
                b'%' => (0, length(line)?.map_or(0, |pairs| 2 * pairs)),
                // Attributes belong to the value after them.
                b'|' => (0, length(line)?.map_or(0, |pairs| 2 * pairs + 1)),
                _ => (0, 0),
            };
            self.at = from + end + 2 + bytes;
            self.missing = (self.missing - 1).saturating_add(elements);
        }
        Ok((self.at <= input.len()).then(|| std::mem::take(self).at))
    }
}

/// `None` for the length -1 of a RESP2 null.
fn length(line: &[u8]) -> Result<Option<usize>, ValueError> {
    match parse_integer(line) {
        None => Err(ValueError::InvalidNumber(line[..line.len().min(32)].escape_ascii().to_string())),
        Some(-1) => Ok(None),
        Some(len) if (0..=SKIPPED_BYTES_MAX as i64).contains(&len) => Ok(Some(len as usize)),
        Some(len) => Err(ValueError::TooLong(len, SKIPPED_BYTES_MAX)),
    }
}

/// The unread elements of a value whose form is known. Each method takes one; it returns `None` for another type, or an incomplete one.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    /// The number of elements of an array or a push.
    #[inline]
    pub fn aggregate(&mut self) -> Option<usize> {
        self.number(b'*').or_else(|| self.number(b'>')).map(|len| len as usize)
    }

    /// An integer from 0 on.
    #[inline]
    pub fn integer(&mut self) -> Option<i64> {
        self.number(b':')
    }

    /// A bulk string.
    #[inline]
    pub fn bulk(&mut self) -> Option<&'a [u8]> {
        // Most lengths are short, and a sidecar reads two for each message.
        let (len, rest) = match *self.0 {
            [b'$', ones @ b'0'..=b'9', b'\r', b'\n', ref rest @ ..] => (usize::from(ones - b'0'), rest),
            [b'$', tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n', ref rest @ ..] => {
                (usize::from(10 * (tens - b'0') + (ones - b'0')), rest)
            }
            _ => {
                let mut rest = *self;
                (rest.number(b'$')? as usize, rest.0)
            }
        };
        self.0 = rest.get(len.checked_add(2)?..)?;
        Some(&rest[..len])
    }

    /// Exactly these bytes.
    #[inline]
    pub fn literal(&mut self, bytes: &[u8]) -> Option<()> {
        self.0 = self.0.strip_prefix(bytes)?;
        Some(())
    }

    #[inline]
    fn number(&mut self, kind: u8) -> Option<i64> {
        let line = self.0.strip_prefix(&[kind])?;
        let (mut number, mut digits) = (0_u64, 0);
        while let Some(digit @ b'0'..=b'9') = line.get(digits) {
            // 19 digits cannot overflow.
            number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            digits += 1;
        }
        let number = i64::try_from(number).ok().filter(|_| (1..=19).contains(&digits))?;
        self.0 = line[digits..].strip_prefix(b"\r\n")?;
        Some(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_ends_at_its_last_byte_however_it_is_split() {
        for value in
            ["+OK\r\n", "*-1\r\n", "*2\r\n$2\r\n\r\n\r\n%1\r\n_\r\n~0\r\n", "|1\r\n+a\r\n:1\r\n$0\r\n\r\n"]
        {
            let (input, mut scanner) = (format!("{value}:1\r\n").into_bytes(), FrameScanner::default());
            assert!((0..value.len()).all(|end| scanner.scan(&input[..end]) == Ok(None)), "{value:?}");
            assert_eq!(scanner.scan(&input), Ok(Some(value.len())));
            assert_eq!(scanner.scan(&input[value.len()..]), Ok(Some(4)));
        }
    }

    #[test]
    fn other_protocols_and_impossible_lengths_are_errors() {
        for input in ["HTTP", "$-2\r\n", "*x\r\n", "$99999999999\r\n"] {
            assert!(FrameScanner::default().scan(input.as_bytes()).is_err(), "{input:?}");
        }
    }

    #[test]
    fn a_field_of_another_type_stays_unread() {
        let mut fields = Fields(b">3\r\n:7\r\n$1\r\na\r\n$5\r\nab");
        assert_eq!((fields.aggregate(), fields.bulk(), fields.integer()), (Some(3), None, Some(7)));
        assert_eq!((fields.bulk(), fields.bulk()), (Some(&b"a"[..]), None));
        assert_eq!(fields.0, b"$5\r\nab");
    }
}
