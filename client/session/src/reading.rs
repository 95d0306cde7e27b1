//! The place at which a client waits for entries of streams. At the next node, `$` would be a later one.

use crate::{Command, encode};

#[derive(Debug, Default)]
pub(crate) struct Reading {
    /// The last XREAD at `$` if it has found nothing so far, and the same with ids.
    waiting: Option<(Vec<u8>, Vec<u8>)>,
    /// The present node knows where that XREAD has waited, and continues there.
    is_known_to_node: bool,
}

impl Reading {
    /// The node has named the ids at which this XREAD waits.
    pub(crate) fn note_waiting(&mut self, xread: &Command, ids: &[&[u8]]) -> Option<()> {
        let mut words: Vec<&[u8]> = xread.args().collect();
        words.truncate(words.len().checked_sub(ids.len())?);
        words.extend(ids);
        (self.waiting, self.is_known_to_node) = (Some((xread.request.clone(), encode(&words))), true);
        Some(())
    }

    /// An XREAD has this reply.
    pub(crate) fn note_read(&mut self, reply: &[u8]) {
        if !matches!(reply, b"*-1\r\n" | b"_\r\n") {
            self.waiting = None;
        }
    }

    pub(crate) fn note_moved(&mut self) {
        self.is_known_to_node = false;
    }

    /// What to send for an XREAD, so that it skips no entry after a move.
    pub(crate) fn continued<'a>(&'a mut self, xread: &'a [u8]) -> &'a [u8] {
        match &self.waiting {
            Some((at_end, with_ids)) if at_end == xread && !self.is_known_to_node => {
                self.is_known_to_node = true;
                with_ids
            }
            _ => xread,
        }
    }
}
