//! The messages of scripts that use keys. The log numbers them, and every serving node sends all of them among its own messages. A node
//! delivers the first copy of each number.
//!
//! They therefore have one order everywhere, and outlive the node of their client. A later PUBLISH of that client cannot overtake them, and a
//! node with a slow disk need not wait for its own log. For resuming clients, the log is one more origin. A node keeps its messages also while it
//! does not serve: in an outage, no node may have sent them.

use bytes::Bytes;
use carillon_proto::{
    message::Message,
    peer::PublishRef,
    position::{Label, Origin, Publication, Stamp},
};

use super::{Exchange, Frames, ORDERS_OF_AN_EPOCH, PublishOptions};
use crate::{Nanos, Ring, Voters, quic::StreamEnd};

/// The delivered messages of the log.
#[derive(Debug)]
pub(super) struct FromLog {
    pub(super) origin: Origin,
    pub(super) ring: Ring,
    frames: Frames,
}

impl FromLog {
    pub(super) fn starting_at(origin: Origin, number: u64) -> Self {
        Self { origin, ring: Ring::new(number), frames: Frames::default() }
    }

    pub(super) fn last(&self) -> Stamp {
        Stamp { origin: self.origin, number: self.ring.next() - 1 }
    }
}

impl<T> Exchange<T> {
    /// Sends a message of this node's own log. Returns whether to deliver it; `None` outside of a view.
    ///
    /// A full backlog cannot make the client of another node wait, so the peers then get only the messages of `is_own` clients from here.
    pub fn send_from_log(
        &mut self,
        message: Message<'_>,
        stamp: Stamp,
        is_own: bool,
        ticket: T,
        now: Nanos,
    ) -> Option<bool> {
        self.now = now;
        if !self.is_in() {
            self.keep_from_log(message, stamp);
            return None;
        }
        let publication = Some(Publication::of_log(stamp));
        let frame = if is_own || !self.outbound.is_full() {
            let number =
                self.send(message, PublishOptions { publication, ..PublishOptions::default() }, ticket, now)?;
            self.outbound.frame(number)?.clone()
        } else {
            self.frames.encode(&PublishRef { message, publication, ..PublishRef::default() })
        };
        Some(self.keep_if_next(stamp, frame))
    }

    /// Keeps a message of this node's own log for resuming clients, while the node does not serve.
    pub fn keep_from_log(&mut self, message: Message<'_>, stamp: Stamp) {
        if !self.is_in() {
            // The node misses the other messages of this view, and the script's client may have published some of them before.
            self.clock =
                self.clock.max(self.view.epoch.saturating_mul(ORDERS_OF_AN_EPOCH) + ORDERS_OF_AN_EPOCH / 2);
        }
        let publication = Some(Publication::of_log(stamp));
        let frame = self.frames.encode(&PublishRef { message, publication, ..PublishRef::default() });
        self.keep_if_next(stamp, frame);
    }

    /// This node's own log continues after a message. Returns whether some up to there were not delivered.
    pub fn continue_log_after(&mut self, last: Option<Stamp>) -> bool {
        self.follows_log = true;
        let Some(last) = last else { return false };
        let lacks_some = self.next_from_log(last.origin) <= last.number;
        if lacks_some {
            self.skip_to(Stamp { number: last.number + 1, ..last });
        }
        lacks_some
    }

    /// The label with which to deliver a message of another node; `None` for a copy.
    ///
    /// A copy can come too early, from a node that has just begun to serve or has had a full backlog. It must then arrive again: if it were
    /// dropped, the next PUBLISH of its client would overtake it.
    pub(super) fn label(
        &mut self,
        stamp: Stamp,
        publish: &PublishRef<'_>,
        frame: &Bytes,
    ) -> Result<Option<Label>, StreamEnd> {
        match publish.publication.and_then(Publication::in_log) {
            None => Ok(self
                .repeats
                .admit(publish.publication, publish.repeated_by, stamp)
                .then_some(Label { stamp, publication: publish.publication })),
            Some(stamp) if self.is_early(stamp) => Err(StreamEnd::AheadOfLog),
            Some(stamp) => {
                self.clock = self.clock.max(publish.order);
                Ok(self.keep_if_next(stamp, frame.clone()).then(|| stamp.into()))
            }
        }
    }

    fn is_early(&self, stamp: Stamp) -> bool {
        self.follows_log && stamp.number > self.next_from_log(stamp.origin)
    }

    fn next_from_log(&self, origin: Origin) -> u64 {
        self.from_log.as_ref().filter(|log| log.origin == origin).map_or(1, |log| log.ring.next())
    }

    /// The log continues with this message. Earlier ones stay in the history, unless they are of another log.
    fn skip_to(&mut self, Stamp { origin, number }: Stamp) {
        // Earlier answers of the other nodes do not include the skipped messages.
        self.catch_up = None;
        self.history.records.retain(|known, _| !known.is_log() || *known == origin);
        // The log never ends, and is later than every view: a client that does not list it has seen nothing of it.
        self.history.learn(origin, u64::MAX, None);
        if let Some(before) = self.from_log.replace(FromLog::starting_at(origin, number)) {
            self.history.keep(before.origin, before.ring, Voters::default(), 0);
        }
    }

    #[cold]
    fn keep_if_next(&mut self, stamp: Stamp, frame: Bytes) -> bool {
        let next = self.next_from_log(stamp.origin);
        if stamp.number < next || self.is_early(stamp) {
            return false;
        }
        if self.from_log.as_ref().is_none_or(|log| log.origin != stamp.origin) || stamp.number > next {
            self.skip_to(stamp);
        }
        let place = self.make_room(&frame, 0);
        let Some(log) = &mut self.from_log else { return false };
        log.ring.push(log.frames.compact(frame), place);
        log.ring.release_before(stamp.number + 1);
        true
    }
}
