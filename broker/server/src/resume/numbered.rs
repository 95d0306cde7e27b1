//! Messages with numbers, for connections that want them. See `docs/RESUME.md`.
//!
//! The data plane assigns the numbers on the first shard's thread. From there, messages reach the other shards
//! through the same queues as everything else for these connections, so nothing overtakes: a shard gets a
//! position only after the messages that it covers.

use std::{
    rc::Rc,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use carillon_hub::{Message, Seat};
use carillon_proto::{
    incident::Incident,
    notice::Notice,
    peer::PublishRef,
    position::{Cursor, Gap, Label, Recent, RecentFrame},
};
use tokio::sync::oneshot;

use crate::{Shard, connection::Connection, resume::replay::ReplayProgress, shard::inbox::Envelope};

/// A step of a replay ends after this time, so that other connections get their turn.
const STEP_TIME_MAX: Duration = Duration::from_millis(1);

/// The clock is read once for so many messages.
const MESSAGES_BETWEEN_LOOKS: usize = 8;

/// A connection on any shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recipient {
    shard: usize,
    seat: Seat,
    /// The client's id, because seats are reused.
    client: u64,
}

impl Shard {
    pub(crate) fn deliver_numbered_here(&self, label: &Label, message: Message<'_>) {
        if let Some(notice) = Notice::of(message) {
            // Again, for those that have subscribed since the message was counted.
            self.take_notice(notice);
            return;
        }
        self.hub.borrow_mut().publish_numbered(message, label);
        self.note_backlog(message.payload.len());
        self.schedule_flush();
    }

    /// Sets whether a connection without subscriptions gets messages with numbers.
    pub(crate) fn set_numbered(&self, connection: &Connection, is_numbered: bool) {
        let mut hub = self.hub.borrow_mut();
        if hub.is_numbered(connection.seat) == is_numbered {
            return;
        }
        hub.set_numbered(connection.seat, is_numbered);
        let (before, bit) = (self.numbered.get(), 1 << self.index);
        if is_numbered {
            self.numbered.set(before + 1);
            self.node.numbered.fetch_or(bit, Ordering::SeqCst);
        } else {
            self.numbered.set(before - 1);
            self.node.demand.note_end();
            if before == 1 {
                self.node.numbered.fetch_and(!bit, Ordering::SeqCst);
            }
        }
    }

    /// Sends the node's position to a connection. On the first shard that happens at once.
    pub(crate) fn send_position(self: &Rc<Self>, connection: &Connection) {
        let place = Recipient { shard: self.index, seat: connection.seat, client: connection.id };
        self.run_on(0, move |first| {
            first.start_single_node_plane(None);
            let Some(position) = first.plane.borrow().as_ref().map(|plane| plane.position()) else { return };
            first.run_on(place.shard, move |shard| {
                if shard.connections.of_client(place.seat, place.client).is_some() {
                    shard.hub.borrow_mut().tell_position_if_live(place.seat, &position);
                    shard.schedule_flush();
                }
            });
        });
    }

    /// Asks the first shard for the recent messages after `cursor`, or only for the node's position without a
    /// cursor. The answer follows the messages in the connection's outbox. There is none if the connection
    /// has ended or the node is in no view.
    pub(crate) fn ask_recent(
        &self,
        connection: &Connection,
        cursor: Option<Cursor>,
        is_strict: bool,
    ) -> oneshot::Receiver<ReplayProgress> {
        let (answer, answered) = oneshot::channel();
        let place = Recipient { shard: self.index, seat: connection.seat, client: connection.id };
        self.node.on_shard(0, move |first| {
            first.start_single_node_plane(None);
            let plane = first.plane.borrow().clone();
            let Some(plane) = plane else { return };
            let (cursor, recent) = match cursor {
                None => (Cursor::default(), Recent { end: Some(plane.position()), ..Recent::default() }),
                Some(mut cursor) => {
                    let recent = plane.recent(&mut cursor);
                    (cursor, recent)
                }
            };
            first.run_on(place.shard, move |shard| {
                if let Some(step) = shard.take_recent(place, cursor, recent, is_strict) {
                    let _ = answer.send(step);
                }
            });
        });
        answered
    }

    /// Counts the gaps of a resuming client, and logs the first. Clients can cause this at will with invented
    /// positions, so the log gets only some of them.
    fn log_gap(&self, client: u64, gap: &Gap, gaps: u64) {
        let counter = &self.stats().resume_gaps;
        let before = counter.get();
        counter.add(gaps);
        if before.checked_ilog2() != counter.get().checked_ilog2() {
            tracing::info!(
                client,
                origin = %gap.origin,
                first = gap.first,
                last = gap.last,
                count = counter.get(),
                "a resuming client has missed messages that are no longer stored",
            );
        }
    }

    /// Appends recent messages to a connection's outbox. Later messages arrive as usual.
    fn take_recent(
        &self,
        place: Recipient,
        mut cursor: Cursor,
        recent: Recent,
        is_strict: bool,
    ) -> Option<ReplayProgress> {
        let connection = self.connections.of_client(place.seat, place.client)?;
        if connection.is_closing() {
            return None;
        }
        if recent.is_early {
            return Some(ReplayProgress::Early(cursor));
        }
        if is_strict && !recent.gaps.is_empty() {
            let (client, gaps) = (connection.id, &recent.gaps);
            tracing::debug!(client, ?gaps, "a resuming client does not accept a gap");
            if let Some(position) = recent.after_gaps.filter(|_| connection.publisher.get().is_some()) {
                self.hub.borrow_mut().tell_position_after_gap(place.seat, &position);
            }
            return Some(ReplayProgress::Missing(recent.gaps.len()));
        }
        if let Some(gap) = recent.gaps.first() {
            self.node.incidents.note(Incident::Gap, &connection, "");
            self.log_gap(connection.id, gap, recent.gaps.len() as u64);
        }
        let mut hub = self.hub.borrow_mut();
        recent.gaps.iter().for_each(|gap| hub.tell_gap(place.seat, gap));
        let (start, mut frames) = (Instant::now(), recent.frames.into_iter());
        let mut state = connection.state.borrow_mut();
        state.movable.iter_mut().for_each(|movable| movable.is_catching_up = true);
        let joins = state.movable.as_ref().and_then(|movable| movable.joins.as_deref());
        while let Some(next) = frames.next() {
            if frames.len().is_multiple_of(MESSAGES_BETWEEN_LOOKS) && start.elapsed() >= STEP_TIME_MAX {
                // Each message is compared with all patterns of the client, and it may have thousands.
                let left = [next].into_iter().chain(frames).rev();
                cursor.next.extend(left.map(|RecentFrame { stamp, .. }| (stamp.origin, stamp.number)));
                drop(hub);
                self.schedule_flush();
                return Some(ReplayProgress::More(cursor));
            }
            let RecentFrame { stamp, frame, arrived_ns } = next;
            let Ok(PublishRef { message, publication, .. }) = PublishRef::of_frame(&frame) else {
                // The frame was decoded on arrival, so the ring is corrupt, and this message is lost.
                let gap = Gap { origin: stamp.origin, first: stamp.number, last: Some(stamp.number) };
                hub.tell_gap(place.seat, &gap);
                continue;
            };
            if let Some(label) = Label::of_recent(stamp, publication) {
                hub.replay(place.seat, message, &label, |kind, name| {
                    joins.is_none_or(|joins| joins.is_due(kind, name, arrived_ns))
                });
            }
        }
        let step = match recent.end {
            None => ReplayProgress::More(cursor),
            Some(position) => {
                hub.tell_position(place.seat, &position);
                hub.set_replaying(place.seat, false);
                state
                    .movable
                    .iter_mut()
                    .for_each(|movable| (movable.joins, movable.is_catching_up) = (None, false));
                ReplayProgress::Done
            }
        };
        drop(hub);
        self.schedule_flush();
        Some(step)
    }

    /// Sends an entry to a shard, after all earlier ones.
    pub(crate) fn send(&self, shard: usize, envelope: Envelope) {
        self.outgoing.borrow_mut()[shard].push(envelope);
        self.schedule_flush();
    }

    pub(crate) fn run_on(self: &Rc<Self>, shard: usize, action: impl FnOnce(&Rc<Self>) + Send + 'static) {
        if shard == self.index {
            action(self);
        } else {
            self.send(shard, Envelope::Run(Box::new(action)));
        }
    }
}
