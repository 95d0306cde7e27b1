//! What a shard remembers for traces: the messages of its clients, and the changes of their subscriptions. See `broker/trace/DESIGN.md`.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use carillon_hub::{Message, Seat};
use carillon_keys::Reading;
use carillon_proto::notice::Notice;
use carillon_proto::{
    resp::Request,
    trail::{CHANGES_HISTORY, HISTORY, Space, entry_payload},
};

use super::{
    label::Label,
    trail::{Fact, Head, Trail, kept_name},
};
use crate::{NodeSettings, connection::Connection};

/// The bytes that stay of a payload. Adapters put the event near the start, and the rooms near the end.
const KEPT_BYTES: usize = 1024;

/// The same while a trace shows payloads, and how long that lasts after its last request.
const KEPT_FOR_PAYLOADS_BYTES: usize = 64 * 1024;
const PAYLOADS_TIME: Duration = Duration::from_secs(2);

/// The messages of all shards get this fraction of `--recent-bytes-max`, and the changes half as much.
const SHARE_OF_RECENT: usize = 4;

/// A trace that follows needs some records in any case.
const TRAIL_BYTES_MIN: usize = 512 * 1024;

/// A connection counts as a reader of at most this many streams: those that it has begun to read last.
const STREAMS_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct Trails {
    pub(super) messages: Trail,
    pub(super) changes: Trail,
    /// The streams that each connection has read. A trace treats them as subscriptions.
    pub(super) readers: BTreeMap<Seat, Vec<(Space, Vec<u8>)>>,
    payloads_until: Option<Instant>,
}

impl Trails {
    pub(crate) fn new(settings: &NodeSettings) -> Self {
        let share = settings.live.current().recent_bytes_max as usize / SHARE_OF_RECENT / settings.shards;
        let [messages, changes] = [share, share / 2].map(|bytes| Trail::new(bytes.max(TRAIL_BYTES_MIN)));
        Self { messages, changes, readers: BTreeMap::new(), payloads_until: None }
    }

    /// Records a message, and returns its number for [`settle`](Self::settle).
    #[inline]
    pub(crate) fn published(
        &mut self,
        connection: &Connection,
        message @ Message { kind, channel, payload }: Message<'_>,
        (at, is_repeated): (Instant, bool),
        fact: Fact,
    ) -> u64 {
        if Notice::of(message).is_some() {
            // The message for which it stands has a record, and no record has this number.
            return u64::MAX;
        }
        let client = Label::of(connection, |bytes| self.messages.account_label(bytes));
        let head =
            Head { at, client, space: kind.into(), fact, size: payload.len() as u32, is_move: is_repeated };
        self.messages.push(head, channel, payload, self.kept_bytes())
    }

    /// The same for an XADD.
    pub(crate) fn added(&mut self, connection: &Connection, request: Request<'_>, fact: Fact) -> u64 {
        let (payload, state) = (entry_payload(request.args(2)), connection.state.borrow());
        let head = head(&mut self.messages, connection, Space::Stream(state.database), fact);
        let head = Head { size: payload.len() as u32, is_move: state.repeated_by() > 0, ..head };
        self.messages.push(head, request.arg(1), &payload, self.kept_bytes())
    }

    /// Records a message that the node has dropped for its size.
    pub(crate) fn too_long(&mut self, connection: &Connection, space: Space, name: &[u8], bytes: usize) {
        let head = head(&mut self.messages, connection, space, Fact::Rejected);
        self.messages.push(Head { size: bytes as u32, ..head }, name, &[], 0);
    }

    /// A message has its reply.
    pub(crate) fn settle(&mut self, number: u64, fact: Fact) {
        self.messages.settle(number, fact);
    }

    /// Records the start or the end of a subscription.
    pub(crate) fn changed(
        &mut self,
        connection: &Connection,
        (space, name): (Space, &[u8]),
        fact: Fact,
        is_move: bool,
    ) {
        let head = head(&mut self.changes, connection, space, fact);
        self.changes.push(Head { is_move, ..head }, name, &[], 0);
    }

    /// Records the streams of an XREAD that are new for its connection.
    pub(crate) fn reads(&mut self, connection: &Connection, reading: &Reading) {
        let space = Space::Stream(connection.state.borrow().database);
        for (index, name) in reading.streams().take(STREAMS_MAX).enumerate() {
            let name = kept_name(name);
            let known = self.readers.entry(connection.seat).or_default();
            if known.iter().any(|other| other.0 == space && *other.1 == *name) {
                continue;
            }
            known.push((space, name.into()));
            if known.len() > STREAMS_MAX {
                let (space, name) = known.remove(0);
                self.changed(connection, (space, &name), Fact::Unsubscribed, true);
            }
            let resumes = reading.ids().nth(index).is_some_and(|id| id != "$");
            self.changed(connection, (space, name), Fact::Subscribed, resumes);
        }
    }

    /// A connection has ended. A reader of a stream may continue on another one.
    pub(crate) fn left(&mut self, connection: &Connection) {
        for (space, name) in self.readers.remove(&connection.seat).unwrap_or_default() {
            self.changed(connection, (space, &name), Fact::Unsubscribed, true);
        }
    }

    pub(super) fn keep_payloads(&mut self, now: Instant) {
        self.payloads_until = Some(now + PAYLOADS_TIME);
    }

    /// Called once a second.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.payloads_until.take_if(|until| *until < now);
        // A trace needs a moment to read the oldest records.
        if let Some(time) = now.checked_sub(HISTORY + HISTORY / 3) {
            self.messages.forget_before(time);
        }
        if let Some(time) = now.checked_sub(CHANGES_HISTORY) {
            self.changes.forget_before(time);
        }
    }

    fn kept_bytes(&self) -> usize {
        if self.payloads_until.is_some() { KEPT_FOR_PAYLOADS_BYTES } else { KEPT_BYTES }
    }
}

fn head(trail: &mut Trail, connection: &Connection, space: Space, fact: Fact) -> Head {
    let client = Label::of(connection, |bytes| trail.account_label(bytes));
    Head { at: Instant::now(), client, space, fact, size: 0, is_move: false }
}
