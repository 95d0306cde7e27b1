//! Turns the numbered messages of a node into those of a Redis.

use carillon_proto::{position::Publication, resp::Fields};

use crate::Buffer;

/// A `carillon-message` or `carillon-smessage` in the input.
pub(crate) struct Numbered<'a> {
    /// The message's length there.
    pub(crate) len: usize,
    pub(crate) origin: &'a [u8],
    pub(crate) number: i64,
    pub(crate) publication: Option<Publication>,
    is_shard: bool,
    /// The number of matching subscriptions, and the first of them.
    by: (usize, Fields<'a>),
    /// Channel and payload, as they are encoded.
    content: &'a [u8],
    /// The bytes of the payload that are not in the input.
    apart: usize,
}

impl<'a> Numbered<'a> {
    /// The message at the front, if there is one and it is complete.
    #[inline]
    pub(crate) fn read(input: &'a [u8]) -> Option<Self> {
        Self::read_with(input, 0, |payload| payload.bulk().map(drop))
    }

    /// The message whose head is the whole input. Its payload has this length, with the line end.
    pub(crate) fn read_head(input: &'a [u8], apart: usize) -> Option<Self> {
        let header = format!("${}\r\n", apart.checked_sub(2)?);
        Self::read_with(input, apart, |payload| payload.literal(header.as_bytes()))
            .filter(|head| head.len == input.len())
    }

    #[inline]
    fn read_with(
        input: &'a [u8],
        apart: usize,
        read_payload: impl FnOnce(&mut Fields<'a>) -> Option<()>,
    ) -> Option<Self> {
        let mut fields = Fields(input);
        let is_numbered_by_publisher = fields.literal(b">8\r\n").is_some();
        if !is_numbered_by_publisher {
            fields.literal(b">6\r\n")?;
        }
        let is_shard = fields.literal(b"$16\r\ncarillon-message\r\n").is_none();
        if is_shard {
            fields.literal(b"$17\r\ncarillon-smessage\r\n")?;
        }
        let (origin, number) = (fields.bulk()?, fields.integer()?);
        let by = (fields.aggregate()?, fields);
        for _ in 0..by.0 {
            fields.literal(b"_\r\n").or_else(|| fields.bulk().map(drop))?;
        }
        let publication = if is_numbered_by_publisher {
            Some(Publication { publisher: fields.integer()? as u64, number: fields.integer()? as u64 })
        } else {
            None
        };
        let start = fields.0;
        fields.bulk()?;
        read_payload(&mut fields)?;
        let content = read_since(start, fields);
        Some(Self {
            len: input.len() - fields.0.len(),
            origin,
            number,
            publication,
            is_shard,
            by,
            content,
            apart,
        })
    }

    /// About the bytes that the client gets.
    pub(crate) fn written_bytes(&self) -> usize {
        self.by.0.saturating_mul(self.content.len() + self.apart)
    }

    /// Appends the messages that Redis would send: one for each matching subscription. Each begins with `push`, and `complete` ends it.
    #[inline]
    pub(crate) fn write(&self, push: u8, output: &mut Buffer, mut complete: impl FnMut(&mut Buffer)) {
        let (count, mut by) = self.by;
        for _ in 0..count {
            output.push(&[push]);
            let pattern = by.0;
            match by.literal(b"_\r\n") {
                Some(()) if self.is_shard => output.push(b"3\r\n$8\r\nsmessage\r\n"),
                Some(()) => output.push(b"3\r\n$7\r\nmessage\r\n"),
                None => {
                    by.bulk();
                    output.push(b"4\r\n$8\r\npmessage\r\n");
                    output.push(&pattern[..pattern.len() - by.0.len()]);
                }
            }
            output.push(self.content);
            complete(output);
        }
    }
}

/// The message at the front, if it is complete and has Redis's form. It continues a batch.
#[inline]
pub(crate) fn without_numbers(input: &[u8]) -> Option<&[u8]> {
    let mut fields = Fields(input);
    if fields.literal(b">4\r\n$8\r\npmessage\r\n").is_some() {
        fields.bulk()?;
    } else if fields.literal(b">3\r\n$7\r\nmessage\r\n").is_none() {
        fields.literal(b">3\r\n$8\r\nsmessage\r\n")?;
    }
    fields.bulk()?;
    fields.bulk().map(|_| read_since(input, fields))
}

#[inline]
fn read_since<'a>(start: &'a [u8], rest: Fields<'_>) -> &'a [u8] {
    &start[..start.len() - rest.0.len()]
}
