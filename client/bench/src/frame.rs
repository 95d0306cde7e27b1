//! Parses server output in place, because the load generator must be much cheaper than the measured server.
//!
//! It only supports what publishers and subscribers receive. Anything else ends the run, because it would
//! distort the figures.

/// A reply or push.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame<'a> {
    /// A delivered message.
    Message {
        /// The payload.
        payload: &'a [u8],
    },
    /// A confirmed subscription.
    Subscribed,
    /// The result of PUBLISH.
    Receivers(i64),
    /// NATS has accepted a message or a subscription.
    Accepted,
    /// Input without a reply.
    Nothing,
    /// An error, without its `-`.
    Error(&'a [u8]),
    /// A status or a string.
    Other,
}

/// Unexpected input.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server sent neither a reply to PUBLISH nor a message")]
pub(super) struct Unexpected;

/// Number of elements of the longest push, `pmessage`.
const ELEMENTS_MAX: usize = 4;

/// Digits of the longest number, with its sign.
const DIGITS_MAX: usize = 20;

/// Limit for a line, in bytes: an error, or NATS's description of the server.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// The frame at the front of `input` and its length in bytes; `None` if it is incomplete.
pub(super) fn next(input: &[u8]) -> Result<Option<(Frame<'_>, usize)>, Unexpected> {
    let Some(&kind) = input.first() else { return Ok(None) };
    match kind {
        b'*' | b'>' => push(input),
        b':' => Ok(number(input, 1)?.map(|(value, end)| (Frame::Receivers(value), end))),
        b'-' => Ok(line(input)?.map(|line| (Frame::Error(&line[1..]), line.len() + 2))),
        b'+' => Ok(line(input)?.map(|line| (Frame::Other, line.len() + 2))),
        b'$' => Ok(element(input, 0)?.map(|(_, end)| (Frame::Other, end))),
        _ => Err(Unexpected),
    }
}

fn push(input: &[u8]) -> Result<Option<(Frame<'_>, usize)>, Unexpected> {
    let Some((count, mut at)) = number(input, 1)? else { return Ok(None) };
    let count = usize::try_from(count).ok().filter(|count| *count <= ELEMENTS_MAX).ok_or(Unexpected)?;
    let mut elements: [&[u8]; ELEMENTS_MAX] = [b""; ELEMENTS_MAX];
    for slot in elements.iter_mut().take(count) {
        let Some((bytes, end)) = element(input, at)? else { return Ok(None) };
        (*slot, at) = (bytes, end);
    }
    let frame = match (elements[0], count) {
        (b"message" | b"smessage", 3) => Frame::Message { payload: elements[2] },
        (b"pmessage", 4) => Frame::Message { payload: elements[3] },
        (b"subscribe" | b"psubscribe" | b"ssubscribe", 3) => Frame::Subscribed,
        _ => return Err(Unexpected),
    };
    Ok(Some((frame, at)))
}

/// The bytes of a string, or the digits of a number, and the position of its end.
fn element(input: &[u8], at: usize) -> Result<Option<(&[u8], usize)>, Unexpected> {
    let Some(&kind) = input.get(at) else { return Ok(None) };
    let Some((value, end)) = number(input, at + 1)? else { return Ok(None) };
    match kind {
        b':' => Ok(Some((&input[at + 1..end - 2], end))),
        b'$' if value < 0 => Ok(Some((b"", end))),
        b'$' => {
            let behind =
                usize::try_from(value).ok().and_then(|len| end.checked_add(len)).ok_or(Unexpected)?;
            if input.len() < behind.saturating_add(2) {
                return Ok(None);
            }
            Ok(Some((&input[end..behind], behind + 2)))
        }
        _ => Err(Unexpected),
    }
}

/// The number at `at`, and the position of its line end.
fn number(input: &[u8], at: usize) -> Result<Option<(i64, usize)>, Unexpected> {
    let mut value: i64 = 0;
    let mut is_negative = false;
    for (offset, &byte) in input.iter().enumerate().skip(at).take(DIGITS_MAX + 1) {
        match byte {
            b'0'..=b'9' => value = value.wrapping_mul(10).wrapping_add(i64::from(byte - b'0')),
            b'-' if offset == at => is_negative = true,
            b'\r' if offset > at => {
                let is_whole = input.len() > offset + 1;
                return Ok(is_whole.then_some((if is_negative { -value } else { value }, offset + 2)));
            }
            _ => return Err(Unexpected),
        }
    }
    if input.len() > at + DIGITS_MAX { Err(Unexpected) } else { Ok(None) }
}

/// The line at the front of `input`, without its end.
pub(super) fn line(input: &[u8]) -> Result<Option<&[u8]>, Unexpected> {
    match memchr::memchr(b'\r', input) {
        Some(end) if input.len() > end + 1 => Ok(Some(&input[..end])),
        None if input.len() > LINE_BYTES_MAX => Err(Unexpected),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_and_messages_are_parsed() {
        let whole: [(&[u8], Frame<'_>); 8] = [
            (b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n", Frame::Message { payload: b"hi" }),
            (b">3\r\n$8\r\nsmessage\r\n$1\r\nc\r\n$0\r\n\r\n", Frame::Message { payload: b"" }),
            (b"*4\r\n$8\r\npmessage\r\n$2\r\nc*\r\n$1\r\nc\r\n$1\r\nx\r\n", Frame::Message { payload: b"x" }),
            (b">3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n", Frame::Subscribed),
            (b":-12\r\n", Frame::Receivers(-12)),
            (b"-ERR no\r\n", Frame::Error(b"ERR no")),
            (b"+PONG\r\n", Frame::Other),
            (b"$-1\r\n", Frame::Other),
        ];
        for (bytes, frame) in whole {
            for cut in 0..bytes.len() {
                assert_eq!(next(&bytes[..cut]), Ok(None), "{cut} of {bytes:?}");
            }
            let more = [bytes, b"+next"].concat();
            assert_eq!(next(&more), Ok(Some((frame, bytes.len()))));
        }
    }

    #[test]
    fn other_input_is_rejected() {
        for bytes in [
            &b"HTTP"[..],
            b"*5\r\n",
            b"*2\r\n:1\r\n:2\r\n",
            b":1x\r\n",
            b":123456789012345678901",
            b"*-1\r\n",
        ] {
            assert_eq!(next(bytes), Err(Unexpected), "{}", bytes.escape_ascii());
        }
    }
}
