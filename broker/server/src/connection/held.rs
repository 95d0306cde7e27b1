//! Publishes that wait for earlier requests about keys: a subscriber that gets a message must find the keys that were changed before it.
//! The connection reads on meanwhile.

use std::{collections::VecDeque, sync::atomic::Ordering, time::Instant};

use carillon_hub::{ChannelKind, Message, OwnedMessage};
use carillon_mesh::PublishOptions;
use carillon_proto::{command::CommandId, position::Publication};

use super::{
    Connection,
    in_flight::{Kind, Pending, PendingResult},
};
use crate::{Shard, link::Lane, observe::trail::Fact, shard::memory_account::AccountedBytes};

/// In the order of their numbers. The limits for requests in flight include them.
pub(super) type HeldPublishes = VecDeque<HeldPublish>;

#[derive(Debug)]
pub(super) struct HeldPublish {
    /// The publish's number among the requests in flight.
    number: u64,
    message: OwnedMessage,
    options: PublishOptions,
    pub(super) bytes: AccountedBytes,
}

impl Connection {
    pub(super) fn has_held_publishes(&self) -> bool {
        !self.held.borrow().is_empty()
    }

    #[cold]
    pub(super) fn hold_publish(&self, shard: &Shard, message: Message<'_>, publication: Option<Publication>) {
        let (mut in_flight, bytes) = (self.in_flight.borrow_mut(), shard.memory_account.part());
        let number = in_flight.next_number();
        bytes.set(message.channel.len() + message.payload.len());
        in_flight.push(Pending {
            parts_left: 1,
            kind: Kind::Publish,
            result: PendingResult::Receivers { counted: 0, promised: 0 },
            wants_reply: self.state.borrow().wants_reply(),
            bytes: bytes.get(),
            began: None,
            record: None,
        });
        let options =
            PublishOptions { publication, is_patient: false, repeated_by: self.state.borrow().repeated_by() };
        self.held.borrow_mut().push_back(HeldPublish { number, message: message.into(), options, bytes });
    }

    /// The client has left in the middle of EXEC. The transaction's other messages must not be missing.
    pub(super) fn hold_rest_of_transaction(&self, shard: &Shard) {
        let Some(executing) = self.state.borrow_mut().executing.take() else { return };
        for queued in executing.left.iter().filter(|queued| queued.spec.publishes() && queued.reply.is_none())
        {
            let (request, is_shard) = (queued.request.as_request(), queued.spec.id == CommandId::Spublish);
            if self.state.borrow().user.check(queued.spec, request.len(), |at| request.arg(at)).is_ok() {
                let message = Message {
                    kind: ChannelKind::of(is_shard),
                    channel: request.arg(1),
                    payload: request.arg(2),
                };
                self.hold_publish(shard, message, queued.publication.as_deref().copied());
            }
        }
    }

    /// Whether the connection may publish nothing until other nodes have caught up. Its task is woken then.
    pub(crate) fn waits_for_peers(&self, shard: &Shard) -> bool {
        shard.node.plane_is_full.load(Ordering::Relaxed)
            || self.stream.lane().is_some_and(Lane::holds_publishers)
    }

    /// Starts those whose earlier requests are applied. The connection's task is woken when more can follow.
    pub(super) fn start_held_publishes(&self, shard: &Shard) {
        if !shard.serves(self) {
            self.drop_held_publishes();
        }
        let is_due = |held: &HeldPublish| !self.in_flight.borrow().waits_for_log_before(held.number);
        while self.held.borrow().front().is_some_and(is_due) && !self.waits_for_peers(shard) {
            if shard.turn.get().is_over() {
                shard.schedule_flush();
                return self.wake();
            }
            let next = self.held.borrow_mut().pop_front();
            let Some(HeldPublish { number, message, options, .. }) = next else { return };
            let ticket = self.ticket(shard, number);
            let is_subscriber = shard.hub.borrow_mut().hold_messages_of_subscriber(self.seat);
            let (receivers, parts) = shard.publish(message.as_message(), options, ticket);
            self.waiting.delay_for_subscribers(shard.backpressure.take());
            let when = (Instant::now(), options.repeated_by > 0);
            let record = shard.trails.borrow_mut().published(self, message.as_message(), when, Fact::Sent);
            self.complete(shard, number, |request| {
                request.record = Some(record);
                (request.result, request.parts_left) =
                    (PendingResult::Receivers { counted: receivers, promised: 0 }, parts);
            });
            if is_subscriber {
                shard.hub.borrow_mut().release_messages(self.seat);
            }
        }
    }

    /// The connection is being closed, and they get no replies.
    pub(crate) fn drop_held_publishes(&self) {
        self.held.take();
        self.wake();
    }
}
