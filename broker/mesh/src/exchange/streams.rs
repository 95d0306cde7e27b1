//! What nodes say to each other about messages.
//!
//! | origin | frame | receiver |
//! |---|---|---|
//! | [`open_stream`](Exchange::open_stream) | `DataOpen` → | [`accept_stream`](Exchange::accept_stream) |
//! | [`resume_stream`](Exchange::resume_stream) | ← `DataPosition` | |
//! | | `DataStart` → | [`start_stream`](Exchange::start_stream) |
//! | [`send`](Exchange::send) | `Publish` → | [`receive`](Exchange::receive) |
//! | [`take_ack`](Exchange::take_ack) | ← `Ack` | [`next_ack`](Exchange::next_ack) |
//!
//! Each error ends the stream, and the origin opens another one. Questions about departed nodes and about the history are requests of their own.

use bytes::Bytes;
use carillon_proto::{
    message::Message,
    peer::{
        Ack, CompletionFetchReply, CompletionFetchRequest, CompletionQueryReply, CompletionQueryRequest,
        DataOpen, DataPosition, DataStart, HistoryFetchRequest, HistoryRequest, Incarnation, LastMessage,
        PublishRef, Refusal, reply, request,
    },
    position::{Label, Publication, Stamp},
};

use super::{Ask, AskFor, Exchange, Held, NodeIncarnation, Origin, OriginReport, completion::PAUSE, origin};
use crate::{
    Arrival, Inbound, Nanos,
    quic::{PeerError, StreamEnd, Violation},
};

/// For this long after a message of a node, its acknowledgements wait for the next one, with which they can share a datagram.
pub(super) const ACK_DELAY: Nanos = 4_000_000;

/// With a shorter grace period, a node that holds an acknowledgement could count as silent.
const GRACE_FOR_PATIENCE_MIN: Nanos = 5 * ACK_DELAY;

/// What is known about the publisher of a message.
#[derive(Clone, Copy, Debug, Default)]
pub struct PublishOptions {
    /// How it numbers this message.
    pub publication: Option<Publication>,
    /// The publisher continues without its reply.
    pub is_patient: bool,
    /// If the publisher has sent the message before, the generation of its present connection. Otherwise 0.
    pub repeated_by: u64,
}

impl<T> Exchange<T> {
    /// The first frame of a stream to a peer.
    pub fn open_stream(&self, to: NodeIncarnation) -> DataOpen {
        DataOpen {
            epoch: self.view.epoch,
            origin: self.node,
            incarnation: self.incarnation,
            receiver_incarnation: to.1,
        }
    }

    /// The answer to the first frame of a stream; `None` while it must wait for a later view.
    pub fn accept_stream(&self, open: &DataOpen) -> Option<Result<DataPosition, StreamEnd>> {
        if self.view.epoch < open.epoch && !self.view.has(open.origin, open.incarnation) {
            return None;
        }
        let key = (open.origin, open.incarnation);
        if open.receiver_incarnation != self.incarnation || !self.origins.contains_key(&key) {
            return Some(Err(StreamEnd::NotInView));
        }
        let last = self.inbound(key).map(Inbound::last);
        Some(Ok(DataPosition { has_started: last.is_some(), last: last.unwrap_or_default() }))
    }

    /// Where to continue for a peer with this position. If that is impossible, the peer is given up.
    pub fn resume_stream(
        &mut self,
        to: NodeIncarnation,
        position: &DataPosition,
    ) -> Result<DataStart, Violation> {
        let position = position.has_started.then_some(position.last);
        let (first, acked) = self.resume(to, position).ok_or(Violation::Position(position))?;
        let (last, voters_after_last) = (self.outbound.last(), self.voters.index());
        Ok(DataStart {
            first,
            acked: Some(acked),
            voters: self.voters_from(first),
            last,
            voters_after_last,
            clock: self.clock,
        })
    }

    /// An origin says where it continues.
    pub fn start_stream(&mut self, from: NodeIncarnation, start: &DataStart) -> Result<(), Violation> {
        if !self.start(from, start.first) {
            return Err(Violation::Gap {
                last: self.inbound(from).map_or(0, Inbound::last),
                first: start.first,
            });
        }
        self.note_report(from, OriginReport { voters: start.voters, stable: 0 });
        self.clock = self.clock.max(start.clock);
        if let Some(record) = self.history.records.get_mut(&origin(from)) {
            // The origin has a view with this node, so it knows of all earlier departures.
            record.acked_by_others.get_or_insert(start.last);
        }
        if let Some(origin) = self.origins.get_mut(&from) {
            origin.repeats_after = Some(start.acked.unwrap_or(u64::MAX));
            origin.later_voters =
                (start.voters_after_last > 0).then_some((start.last, start.voters_after_last));
        }
        Ok(())
    }

    /// Numbers a message of a client of this node, and stores its frame in [`outbound`](Self::outbound). `None` outside of a view.
    pub fn send(
        &mut self,
        message: Message<'_>,
        PublishOptions { publication, is_patient, repeated_by }: PublishOptions,
        ticket: T,
        now: Nanos,
    ) -> Option<u64> {
        let OriginReport { voters, stable } = self.report();
        let is_patient = is_patient && self.settings.grace >= GRACE_FOR_PATIENCE_MIN;
        let order = self.clock + 1;
        let frame = self.frames.encode(&PublishRef {
            message,
            voters,
            publication,
            stable,
            is_patient,
            repeated_by,
            order,
        });
        self.sends_until = now + ACK_DELAY;
        self.publish(frame, ticket, now)
    }

    /// The next messages have arrived at this time. One look at the clock serves all that were read together.
    pub fn note_arrival(&mut self, now: Nanos) {
        self.now = now;
    }

    /// Delivers and stores message `number` of an origin, unless it is a duplicate. `deliver` returns the number of subscribers so far, and
    /// the number of shards that will [`count`](Self::count) theirs. Without a label, the message is [a copy](super::from_log) that nobody gets.
    pub fn receive(
        &mut self,
        from: NodeIncarnation,
        number: u64,
        frame: Bytes,
        has_lease: bool,
        deliver: impl FnOnce(&PublishRef<'_>, Option<Label>) -> (u64, u32),
    ) -> Result<(), PeerError> {
        // Checked here, not only by a timer: the process may have just continued after a pause.
        if !has_lease {
            return Err(StreamEnd::NoLease.into());
        }
        let inbound = self.inbound(from).ok_or(StreamEnd::NotInView)?;
        match inbound.arrival(number) {
            None => return Err(Violation::Gap { last: inbound.last(), first: number }.into()),
            Some(Arrival::Duplicate) => return Ok(()),
            Some(Arrival::Next) => {}
        }
        let message = PublishRef::of_frame(&frame)?;
        let label = self.label(Stamp { origin: origin(from), number }, &message, &frame)?;
        let (counted, order) = (deliver(&message, label), message.order);
        self.note_report(from, OriginReport { voters: message.voters, stable: message.stable });
        let origin = self.origins.get_mut(&from).ok_or(StreamEnd::NotInView)?;
        if !message.is_patient {
            origin.awaited = number;
        }
        let frame = origin.frames.compact(frame);
        self.keep(from, frame, order, counted);
        Ok(())
    }

    /// The label with which to deliver the message that this node has just [sent](Self::send); `None` for a late copy.
    #[inline]
    pub fn label_own(&mut self, number: u64, options: PublishOptions) -> Option<Label> {
        let PublishOptions { publication, repeated_by, .. } = options;
        let stamp = Stamp { origin: origin(self.me()), number };
        self.repeats.admit(publication, repeated_by, stamp).then_some(Label { stamp, publication })
    }

    /// Until when acknowledgements may wait for this node's next message, if they may. A node that rarely publishes would only wake up once more.
    pub fn holds_acks_until(&self, now: Nanos) -> Option<Nanos> {
        let is_awaited =
            |origin: &Origin| origin.inbound.as_ref().is_some_and(|inbound| inbound.acked() < origin.awaited);
        (now < self.sends_until && !self.origins.values().any(is_awaited)).then_some(self.sends_until)
    }

    /// Fills in the next acknowledgement for an origin. Returns false if there is none. Only for a node with a lease.
    pub fn next_ack(&mut self, to: NodeIncarnation, ack: &mut Ack) -> bool {
        let Some(origin) = self.origins.get_mut(&to) else { return false };
        let Some(inbound) = &mut origin.inbound else { return false };
        let mut is_due = inbound.take_ack(&mut ack.receivers).is_some();
        ack.through = inbound.acked();
        if let Some(after) = origin.repeats_after.take() {
            ack.receivers =
                inbound.counts_after(after.min(ack.through - ack.receivers.len() as u64)).collect();
            is_due = ack.through > 0;
        }
        is_due
    }

    /// Processes an acknowledgement of a peer.
    pub fn take_ack(&mut self, from: NodeIncarnation, ack: &Ack) -> Result<(), Violation> {
        if self.ack(from, ack.through, &ack.receivers) {
            Ok(())
        } else {
            Err(Violation::Acknowledgement(ack.through))
        }
    }

    /// Answers the [question](Ask::request) of another node. [Its view](epoch_of) must be installed.
    pub fn answer(&self, request: &request::Kind) -> reply::Kind {
        match request {
            request::Kind::CompletionQuery(query) => reply::Kind::CompletionQuery(self.answer_query(query)),
            request::Kind::CompletionFetch(fetch) => reply::Kind::CompletionFetch(self.answer_fetch(fetch)),
            request::Kind::History(_) => reply::Kind::History(self.answer_history()),
            request::Kind::HistoryFetch(fetch) => reply::Kind::Stored(self.answer_history_fetch(fetch)),
            _ => reply::Kind::Refusal(Refusal::lasting("the data plane does not answer this request")),
        }
    }

    /// The question whether a member has this message, or never will. It names this node's view, because a member that has not
    /// installed that view may know no such origin yet, and would answer as if it had ended.
    pub fn query_for(&self, Stamp { origin, .. }: Stamp) -> CompletionQueryRequest {
        let (epoch, incarnation) = (self.view().epoch, origin.incarnation);
        CompletionQueryRequest { epoch, origin: origin.node, incarnation }
    }

    /// Which messages of a departed node are here. The view of the request must be installed.
    pub fn answer_query(&self, request: &CompletionQueryRequest) -> CompletionQueryReply {
        let key = (request.origin, request.incarnation);
        let Held { last } = self.holds(key);
        let is_open = self.origins.contains_key(&key) || self.departed.contains_key(&key);
        let published =
            LastMessage { origin: self.node, incarnation: self.incarnation, last: self.outbound.last() };
        CompletionQueryReply {
            has_started: last.is_some(),
            last: last.unwrap_or_default(),
            awaited: if is_open { last.unwrap_or_default() + 1 } else { 0 },
            published: self.is_in().then_some(published),
        }
    }

    /// Messages of a departed node; none if they were dropped.
    fn answer_fetch(&self, request: &CompletionFetchRequest) -> CompletionFetchReply {
        let frames = self.missing((request.origin, request.incarnation), request.first);
        CompletionFetchReply { first: request.first, frames }
    }

    /// Processes the reply to a question, or its absence. `deliver` gets each missing message of a completion with its number and label.
    pub fn take_reply(
        &mut self,
        ask: &Ask,
        reply: Option<reply::Kind>,
        has_lease: bool,
        now: Nanos,
        mut deliver: impl FnMut(u64, Message<'_>, Option<Label>),
    ) {
        self.now = now;
        match reply {
            reply if matches!(ask.what, AskFor::History | AskFor::Stored(_)) => {
                self.take_catch_up_reply(ask, reply, now);
            }
            Some(reply::Kind::CompletionQuery(CompletionQueryReply {
                has_started, last, published, ..
            })) => {
                published.into_iter().for_each(|published| self.take_published(ask, published));
                self.take_held(ask, Held { last: has_started.then_some(last) }, now);
            }
            Some(reply::Kind::CompletionFetch(CompletionFetchReply { first, frames }))
                if has_lease || frames.is_empty() =>
            {
                let has_given = !frames.is_empty();
                for (number, frame) in (first..).zip(frames) {
                    if self.is_missing(ask, number) {
                        let Ok(message) = PublishRef::of_frame(&frame) else {
                            return self.unanswered(ask, now);
                        };
                        let stamp = Stamp { origin: origin(ask.about), number };
                        let Ok(label) = self.label(stamp, &message, &frame) else {
                            // The fault is this node's, so the pause does not grow as for a missing answer.
                            return self.given(ask, true, now + PAUSE);
                        };
                        deliver(number, message.message, label);
                        let order = message.order;
                        self.keep_missing(ask.about, frame, order);
                    }
                }
                self.given(ask, has_given, now);
            }
            _ => self.unanswered(ask, now),
        }
    }
}

/// The view that a node must have installed before it answers a question.
pub fn epoch_of(request: &request::Kind) -> u64 {
    match request {
        request::Kind::CompletionQuery(CompletionQueryRequest { epoch, .. })
        | request::Kind::History(HistoryRequest { epoch, .. }) => *epoch,
        _ => 0,
    }
}

impl Ask {
    /// The request for the asked node.
    pub fn request(&self) -> request::Kind {
        let (origin, incarnation) = self.about;
        match self.what {
            AskFor::Held => request::Kind::CompletionQuery(CompletionQueryRequest {
                epoch: self.epoch,
                origin,
                incarnation,
            }),
            AskFor::Messages(first) => {
                request::Kind::CompletionFetch(CompletionFetchRequest { origin, incarnation, first })
            }
            AskFor::History => {
                request::Kind::History(HistoryRequest { epoch: self.epoch, is_for_stop: false })
            }
            AskFor::Stored(range) => request::Kind::HistoryFetch(HistoryFetchRequest {
                origin: Incarnation { node: origin, incarnation },
                range,
            }),
        }
    }
}
