//! XINFO.

use carillon_proto::resp::{Encoder, Request};

use super::{Done, View, integer, is};
use crate::{KeyError, StreamId, stream::Stream};

/// Entries in XINFO STREAM FULL without COUNT.
const FULL_COUNT: usize = 10;

/// [XINFO STREAM](https://redis.io/docs/latest/commands/xinfo-stream/). Redis's tree nodes are blocks here.
pub(super) fn stream(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let stream = view.stream(request.arg(2))?.ok_or(KeyError::NoSuchKey)?;
    let full = match request.len() {
        3 => None,
        4 if is(request.arg(3), "full") => Some(FULL_COUNT),
        6 if is(request.arg(3), "full") && is(request.arg(4), "count") => match integer(request.arg(5))? {
            0 => Some(usize::MAX),
            count => Some(usize::try_from(count).unwrap_or(FULL_COUNT)),
        },
        _ => return Err(KeyError::Syntax),
    };
    reply.map(if full.is_some() { 9 } else { 10 });
    let mut number = |name: &str, value: u64| {
        reply.bulk(name);
        reply.integer(value);
    };
    number("length", stream.len());
    number("radix-tree-keys", stream.blocks() as u64);
    number("radix-tree-nodes", stream.blocks() as u64 + 1);
    let first = stream.first_entry().map_or(StreamId::MIN, |(id, _)| id);
    for (name, id) in [("last-generated-id", stream.last), ("max-deleted-entry-id", stream.deleted)] {
        reply.bulk(name);
        id.reply(reply);
    }
    reply.bulk("entries-added");
    reply.integer(stream.added);
    reply.bulk("recorded-first-entry-id");
    reply.bulk(first.to_string());
    if let Some(count) = full {
        reply.bulk("entries");
        let entries: Vec<_> = stream.range(StreamId::MIN, StreamId::MAX).take(count).collect();
        reply.array(entries.len());
        entries.into_iter().for_each(|found| view.entry(reply, found));
        reply.bulk("groups");
        reply.array(0);
    } else {
        reply.bulk("groups");
        reply.integer(0);
        for (name, found) in
            [("first-entry", Stream::first_entry(stream)), ("last-entry", stream.last_entry())]
        {
            reply.bulk(name);
            match found {
                Some(found) => view.entry(reply, found),
                None => reply.null(),
            }
        }
    }
    Ok(())
}

/// [XINFO GROUPS](https://redis.io/docs/latest/commands/xinfo-groups/): there are no consumer groups.
pub(super) fn groups(view: &View<'_>, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    view.stream(request.arg(2))?.ok_or(KeyError::NoSuchKey)?;
    reply.array(0);
    Ok(())
}
