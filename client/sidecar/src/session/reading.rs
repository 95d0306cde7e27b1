//! The events that Socket.IO's Streams adapter writes with XADD, and the place at which it waits for them.
//!
//! The adapter does not repeat an XADD that fails. Its entries contain the id of their server, so a search in the stream shows whether one
//! without a reply has run.

use ahash::HashMap;
use carillon_client::relay::encode;
use carillon_proto::resp::{Fields, Request};

use super::command::Command;

/// Limit for the remembered streams, and for the length of their names. The adapter uses one, or `streamCount`.
const STREAMS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct StreamEvent {
    pub(super) stream: Vec<u8>,
    /// The number of its fields and values, with which the request ends.
    pub(super) fields: usize,
    /// It was sent to a node that is gone.
    pub(super) is_in_doubt: bool,
}

impl StreamEvent {
    /// `None` if the XADD is not from the adapter.
    pub(super) fn of(request: Request<'_>) -> Option<Self> {
        let first = 3 + request.args(2).position(|arg| arg == b"*")?;
        let is_event =
            request.is(first, "uid") && request.is(first + 2, "nsp") && request.is(first + 4, "type");
        (is_event && request.arg(1).len() <= NAME_BYTES_MAX).then(|| Self {
            stream: request.arg(1).to_vec(),
            fields: request.len() - first,
            is_in_doubt: false,
        })
    }
}

/// How far a client has written and read.
#[derive(Debug, Default)]
pub(super) struct Streams {
    /// The id of the client's last event in each stream. Earlier entries can be equal to a new one.
    last_ids: HashMap<Vec<u8>, Vec<u8>>,
    /// The last XREAD at `$` if it has found nothing so far, and the same with ids.
    waiting: Option<(Vec<u8>, Vec<u8>)>,
    /// The present node knows where that XREAD has waited, and continues there.
    is_known_to_node: bool,
}

impl Streams {
    /// An event has this reply.
    pub(super) fn note_stored(&mut self, event: StreamEvent, reply: &[u8]) {
        if let Some(id) = Fields(reply).bulk()
            && (self.last_ids.len() < STREAMS_MAX || self.last_ids.contains_key(&event.stream))
        {
            self.last_ids.insert(event.stream, id.to_vec());
        }
    }

    pub(super) fn last_id(&self, stream: &[u8]) -> &[u8] {
        self.last_ids.get(stream).map_or(b"0-0", |id| id)
    }

    /// The node has named the ids at which this XREAD waits.
    pub(super) fn note_waiting(&mut self, xread: &Command, ids: &[&[u8]]) -> Option<()> {
        let mut words: Vec<&[u8]> = xread.args().collect();
        words.truncate(words.len().checked_sub(ids.len())?);
        words.extend(ids);
        (self.waiting, self.is_known_to_node) = (Some((xread.request.clone(), encode(&words))), true);
        Some(())
    }

    /// An XREAD has this reply.
    pub(super) fn note_read(&mut self, reply: &[u8]) {
        if !matches!(reply, b"*-1\r\n" | b"_\r\n") {
            self.waiting = None;
        }
    }

    pub(super) fn note_moved(&mut self) {
        self.is_known_to_node = false;
    }

    /// What to send for an XREAD, so that it skips no entry after a move.
    pub(super) fn continued<'a>(&'a mut self, xread: &'a [u8]) -> &'a [u8] {
        match &self.waiting {
            Some((at_end, with_ids)) if at_end == xread && !self.is_known_to_node => {
                self.is_known_to_node = true;
                with_ids
            }
            _ => xread,
        }
    }
}

/// An entry in the reply to XRANGE.
pub(super) struct Entry<'a> {
    pub(super) id: &'a [u8],
    pub(super) fields: usize,
    /// Its fields and values, as they are encoded.
    pub(super) content: &'a [u8],
}

/// `None` if the reply is an error.
pub(super) fn entries(reply: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut rest = Fields(reply);
    let count = rest.aggregate()?;
    let entry = |_| {
        let (_, id, fields) = (rest.aggregate()?, rest.bulk()?, rest.aggregate()?);
        let content = rest.0;
        (0..fields).try_for_each(|_| rest.bulk().map(drop))?;
        Some(Entry { id, fields, content: &content[..content.len() - rest.0.len()] })
    };
    (0..count).map(entry).collect()
}
