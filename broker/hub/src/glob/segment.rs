//! Searches a name for the part of a pattern between two stars.

use memchr::memmem;

use super::Element;

/// Steps of a segment that fit into one word.
pub(super) const WORD_BITS: usize = 64;

/// Positions that are tried one by one first. Preparing the faster algorithm takes as long as some hundreds
/// of them.
const TRIED_MAX: usize = 128;

/// Bytes that may be compared at the first positions. Preparing the linear algorithm takes longer than
/// searching most names.
const NEAR_BYTES_MAX: usize = 4096;

/// Limit for the words that a search may touch: 2 ms. Only a segment that is longer than a word and not
/// literal can exceed it, for instance one of 8,192 steps in a name of 16 KiB. Such a pattern and name are
/// malicious, and do not match.
const WORDS_MAX: usize = 2 * 1024 * 1024;

/// A segment. The search takes time proportional to the name, for every name and segment: a malicious pattern
/// cannot block a shard.
#[derive(Clone, Copy, Debug)]
pub(super) struct Segment<'a> {
    text: &'a [u8],
    /// Number of bytes that it matches.
    len: usize,
    /// The text must match literally.
    is_literal: bool,
    /// No star follows.
    pub(super) is_last: bool,
}

impl<'a> Segment<'a> {
    /// Takes the next segment from a pattern, with the star after it.
    pub(super) fn next(pattern: &mut &'a [u8]) -> Self {
        let whole = *pattern;
        let special = memchr::memchr3(b'*', b'?', b'[', whole).unwrap_or(whole.len());
        // Most segments are literal, and SIMD instructions find them.
        let literal = &whole[..special];
        if matches!(whole.get(special), None | Some(b'*')) && memchr::memchr(b'\\', literal).is_none() {
            *pattern = whole.get(special + 1..).unwrap_or_default();
            return Self { text: literal, len: special, is_literal: true, is_last: special == whole.len() };
        }
        let mut len = 0;
        loop {
            let text = &whole[..whole.len() - pattern.len()];
            match Element::next(pattern) {
                Some(Element::Star) => return Self { text, len, is_literal: false, is_last: false },
                None => return Self { text, len, is_literal: false, is_last: true },
                Some(_) => len += 1,
            }
        }
    }

    /// Whether the name ends with it.
    pub(super) fn ends(self, name: &[u8]) -> bool {
        name.len().checked_sub(self.len).is_some_and(|start| self.accepts(&name[start..]))
    }

    /// Whether each step accepts its byte. `place` must be at least as long.
    fn accepts(self, place: &[u8]) -> bool {
        let mut text = self.text;
        let steps = std::iter::from_fn(|| Element::next(&mut text));
        if self.is_literal {
            place.starts_with(self.text)
        } else {
            steps.zip(place).all(|(step, byte)| step.accepts(*byte))
        }
    }

    /// The rest of `name` after the first match.
    pub(super) fn find(self, name: &[u8]) -> Option<&[u8]> {
        let last = name.len().checked_sub(self.len)?;
        if self.is_literal {
            return find_literal(self.text, name).map(|start| &name[start + self.len..]);
        }
        let tried = last.min(TRIED_MAX / self.text.len());
        if let Some(start) = (0..=tried).find(|start| self.accepts(&name[*start..])) {
            return Some(&name[start + self.len..]);
        }
        if tried == last {
            return None;
        }
        let name = &name[tried + 1..];
        self.end_of_first(name).map(|end| &name[end..])
    }

    /// The end of the first match, with shift-and (Baeza-Yates and Gonnet, 1992), 64 steps at a time.
    fn end_of_first(self, name: &[u8]) -> Option<usize> {
        let words = self.len.div_ceil(WORD_BITS);
        if words == 1 {
            let (mut accepted, last) = ([0; 256], 1 << (self.len - 1));
            self.note_accepted(&mut accepted, 1);
            let mut reached = 0_u64;
            let is_end = |byte: &u8| {
                reached = (reached << 1 | 1) & accepted[usize::from(*byte)];
                reached & last != 0
            };
            return name.iter().position(is_end).map(|at| at + 1);
        }
        if name.len().saturating_mul(words) > WORDS_MAX {
            return None;
        }
        let mut accepted = vec![0; 256 * words];
        self.note_accepted(&mut accepted, words);
        let last = 1 << ((self.len - 1) % WORD_BITS);
        // The steps up to which the read part of the name matches.
        let mut reached = vec![0_u64; words];
        for (at, &byte) in name.iter().enumerate() {
            let mut carry = 1;
            for (word, mask) in reached.iter_mut().zip(&accepted[usize::from(byte) * words..]) {
                let next = *word >> (WORD_BITS - 1);
                *word = (*word << 1 | carry) & mask;
                carry = next;
            }
            if reached[words - 1] & last != 0 {
                return Some(at + 1);
            }
        }
        None
    }

    /// Sets one bit for each step that accepts a byte value. Each value has this many words.
    fn note_accepted(self, accepted: &mut [u64], words: usize) {
        let mut text = self.text;
        for at in 0..self.len {
            let Some(step) = Element::next(&mut text) else { return };
            let (word, bit) = (at / WORD_BITS, 1 << (at % WORD_BITS));
            if let Element::Byte(byte) = step {
                accepted[usize::from(byte) * words + word] |= bit;
                continue;
            }
            for byte in (0..=u8::MAX).filter(|byte| step.accepts(*byte)) {
                accepted[usize::from(byte) * words + word] |= bit;
            }
        }
    }
}

/// The first position of `text`, which is not empty, in `name`.
fn find_literal(text: &[u8], name: &[u8]) -> Option<usize> {
    let places = (name.len() + 1).checked_sub(text.len())?;
    let near = places.min(1 + NEAR_BYTES_MAX / text.len());
    let is_at = |start: &usize| name[*start..].starts_with(text);
    memchr::memchr_iter(text[0], &name[..near])
        .find(is_at)
        .or_else(|| memmem::find(&name[near..], text).map(|start| near + start))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_search_finds_the_first_match(
            text in "([ab]|[ab]|a|\\?|\\[ab\\]|\\\\a){1,140}",
            before in "[ab]{0,290}",
            ending in "[ab]{0,9}",
        ) {
            let mut pattern = text.as_bytes();
            let segment = Segment::next(&mut pattern);
            prop_assert!(segment.is_last);
            let fitting = text.replace("[ab]", "b").replace('\\', "").replace('?', "a");
            let name = [before.as_bytes(), fitting.as_bytes(), ending.as_bytes()].concat();
            let tried = name
                .windows(segment.len)
                .position(|place| segment.accepts(place))
                .map(|start| &name[start + segment.len..]);
            prop_assert!(tried.is_some());
            prop_assert_eq!(segment.find(&name), tried);
            prop_assert_eq!(segment.end_of_first(&name).map(|end| &name[end..]), tried);
            prop_assert_eq!(segment.find(&name[..segment.len - 1]), None);
        }
    }
}
