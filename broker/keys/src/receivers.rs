//! The numbers of receivers in a reply from the log. The log cannot know them: all nodes apply it alike, and again after a restart.
//!
//! A reply therefore has the number of the *message* in their place, as RESP's big number, which no other reply of the log contains. The node
//! of the client fills in the counts.

use std::ops::Range;

use carillon_proto::resp::{Encoder, Protocol, parse_integer};

/// A reply with places for numbers of receivers.
#[derive(Debug)]
pub struct OpenCounts {
    reply: Vec<u8>,
    /// Each with the number of its message in the log.
    places: Vec<(Range<usize>, u64)>,
}

impl OpenCounts {
    /// Takes the reply, if it has such places.
    pub fn take(reply: &mut Vec<u8>) -> Option<Self> {
        let (mut places, mut start) = (Vec::new(), 0);
        while let Some(len) = reply.get(start..).and_then(|rest| rest.iter().position(|byte| *byte == b'\r'))
        {
            let number = || {
                parse_integer(&reply[start + 1..start + len]).and_then(|number| usize::try_from(number).ok())
            };
            let end = start + len + 2;
            start = match reply[start] {
                b'$' => number().map_or(end, |bytes| end + bytes + 2),
                b'(' => {
                    places.extend(number().map(|message| (start..end, message as u64)));
                    end
                }
                _ => end,
            };
        }
        (!places.is_empty()).then(|| Self { reply: std::mem::take(reply), places })
    }

    /// The message of each place.
    pub fn messages(&self) -> impl ExactSizeIterator<Item = u64> {
        self.places.iter().map(|(_, message)| *message)
    }

    /// The reply, with a count for each place.
    pub fn fill(self, counts: &[u64]) -> Vec<u8> {
        let (mut filled, mut start) = (Vec::with_capacity(self.reply.len()), 0);
        for ((place, _), count) in self.places.iter().zip(counts) {
            filled.extend_from_slice(&self.reply[start..place.start]);
            Encoder::new(&mut filled, Protocol::Resp2).count(*count);
            start = place.end;
        }
        filled.extend_from_slice(&self.reply[start..]);
        filled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_places_change_and_no_text_that_looks_like_one() {
        assert!(OpenCounts::take(&mut b"*2\r\n$6\r\n\r\n(7\r\n\r\n+(8\r\n".to_vec()).is_none());
        let open =
            OpenCounts::take(&mut b"*4\r\n(41\r\n$-1\r\n$4\r\n(7\r\n\r\n*1\r\n(42\r\n".to_vec()).unwrap();
        assert!(open.messages().eq([41, 42]));
        assert_eq!(open.fill(&[0, 100]), b"*4\r\n:0\r\n$-1\r\n$4\r\n(7\r\n\r\n*1\r\n:100\r\n");
    }
}
