//! XRANGE, XREVRANGE and XLEN.

use carillon_proto::resp::{Encoder, Request};

use super::{Done, View, id, integer, is, write_entry};
use crate::{KeyError, StreamId};

/// [XLEN](https://redis.io/docs/latest/commands/xlen/)
pub(super) fn xlen(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    reply.integer(view.stream(request.arg(1))?.map_or(0, crate::stream::Stream::len));
    Ok(())
}

/// [XRANGE](https://redis.io/docs/latest/commands/xrange/) and
/// [XREVRANGE](https://redis.io/docs/latest/commands/xrevrange/)
pub(super) fn xrange(
    view: &View<'_>,
    request: Request<'_>,
    reply: &mut Encoder<'_>,
    is_reverse: bool,
) -> Done {
    let (from, to) = if is_reverse { (3, 2) } else { (2, 3) };
    let from = bound(request.arg(from), 0, StreamId::next)
        .map_err(|error| error.unwrap_or(KeyError::InvalidStart))?;
    let to = bound(request.arg(to), u64::MAX, StreamId::previous)
        .map_err(|error| error.unwrap_or(KeyError::InvalidEnd))?;
    let mut count = usize::MAX;
    for at in (4..request.len()).step_by(2) {
        match request.get(at + 1) {
            Some(value) if is(request.arg(at), "count") => count = integer(value)?.max(0) as usize,
            _ => return Err(KeyError::Syntax),
        }
    }
    let Some(stream) = view.stream(request.arg(1))? else {
        reply.array(0);
        return Ok(());
    };
    if count == 0 {
        reply.null_array();
        return Ok(());
    }
    let entries = if is_reverse {
        view.entries(stream.range_back(from, to).take(count))
    } else {
        view.entries(stream.range(from, to).take(count))
    };
    reply.array(entries.len());
    entries.into_iter().for_each(|found| write_entry(reply, found));
    Ok(())
}

/// An end of a range. A parenthesis excludes the id itself, for which `beside` returns the next one in the range. The error is `None`
/// if there is none.
fn bound(
    argument: &[u8],
    seq: u64,
    beside: impl Fn(StreamId) -> Option<StreamId>,
) -> Result<StreamId, Option<KeyError>> {
    match argument {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        [b'(', exclusive @ ..] => beside(id(exclusive, seq)?).ok_or(None),
        _ => Ok(id(argument, seq)?),
    }
}
