//! What waits until this node has exchanged the rosters with a majority: the confirmations of subscriptions, and the replies to
//! publishes whose receivers the acknowledgements cannot tell.

use std::{cell::RefCell, rc::Rc, sync::atomic::Ordering::Relaxed, time::Instant};

use bytes::Bytes;
use carillon_hub::{Acknowledgements, ChannelKind, Message, Seat};
use carillon_mesh::Answered;
use carillon_proto::{notice::Notice, peer::PublishRef};
use carillon_system::{clock, lock::lock};
use tokio::sync::Notify;

use crate::{Shard, connection::Connection, shard::inbox::Ticket};

/// A complete publish that waits for the number of its receivers.
#[derive(Debug)]
struct Doubt {
    ticket: Ticket,
    kind: ChannelKind,
    channel: Bytes,
    acks: Acknowledgements,
    /// Until when its publisher waits for subscribers that are far behind.
    until: Option<Instant>,
}

/// What waits for the next round of a shard.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    is_due: Notify,
    /// The seats and ids of connections with withheld output.
    withheld: RefCell<Vec<(Seat, u64)>>,
    doubts: RefCell<Vec<Doubt>>,
}

impl Rounds {
    /// Lets the other nodes know of a change soon.
    pub(super) fn ask(&self) {
        self.is_due.notify_one();
    }
}

impl Shard {
    /// Withholds the further output of a connection until a majority has this node's roster.
    pub(super) fn withhold_for_round(&self, connection: &Connection) {
        if self.hub.borrow_mut().withhold(connection.seat) {
            self.rounds.withheld.borrow_mut().push((connection.seat, connection.id));
            self.rounds.ask();
        }
    }

    /// Passes on the receivers of a message on the other nodes. Each node counts its connections, so the sum is right unless a node
    /// has not answered, or a session moves.
    #[inline]
    pub(crate) fn complete_publish(self: &Rc<Self>, answered: Answered<Ticket>) {
        let until = self.backpressure.deadline();
        let is_sure =
            !self.node.is_member || answered.silent.is_empty() && !lock(&self.node.rosters).has_unsettled();
        if !is_sure && let Some((kind, channel)) = self.channel_in_doubt(&answered) {
            let Answered { ticket, receivers, silent, published, .. } = answered;
            let acks = Acknowledgements { published, receivers, silent };
            self.rounds.doubts.borrow_mut().push(Doubt { ticket, kind, channel, acks, until });
            return self.rounds.ask();
        }
        self.complete_part(answered.ticket, answered.receivers, until);
    }

    #[cold]
    fn channel_in_doubt(&self, answered: &Answered<Ticket>) -> Option<(ChannelKind, Bytes)> {
        let (kind, channel) = match answered.ticket {
            Ticket::Count(place) => self.counted_channel(place)?,
            Ticket::Client { .. } => channel_of(PublishRef::of_frame(&answered.frame).ok()?.message),
            Ticket::Log | Ticket::Peer { .. } => return None,
        };
        (!answered.silent.is_empty() || lock(&self.node.rosters).is_unsettled(kind, &channel))
            .then_some((kind, channel))
    }

    /// A trace shows only the receivers that a node has counted, because the others may never get the message.
    fn settle(self: &Rc<Self>, doubt: &Doubt) {
        let &Doubt { ticket, kind, ref channel, ref acks, until } = doubt;
        let mut receivers = lock(&self.node.rosters).receivers_elsewhere(kind, channel, acks);
        if let Ticket::Client { shard, seat, client, number } = ticket
            && receivers > acks.receivers
        {
            let promised = std::mem::replace(&mut receivers, acks.receivers) - acks.receivers;
            self.run_on(shard, move |shard| {
                shard.connections.of_client(seat, client).inspect(|one| one.promise(number, promised));
            });
        }
        self.complete_part(ticket, receivers, until);
    }

    /// The receivers of another node's message whose connection has just ended.
    #[inline]
    pub(crate) fn receivers_just_left(&self, message: Message<'_>) -> u64 {
        if !self.node.has_just_left.load(Relaxed) {
            return 0;
        }
        lock(&self.node.rosters).receivers_just_left(message.kind, message.channel, clock::now_ns())
    }
}

/// The channel whose subscribers a message is for.
pub(crate) fn channel_of(message: Message<'_>) -> (ChannelKind, Bytes) {
    let (kind, channel) = match Notice::of(message) {
        Some(Notice::TooLong { kind, channel, .. }) => (kind, channel),
        _ => (message.kind, message.channel),
    };
    (kind, Bytes::copy_from_slice(channel))
}

/// Runs the rounds of a shard, one at a time.
pub(crate) async fn run(shard: Rc<Shard>) {
    loop {
        shard.rounds.is_due.notified().await;
        let (mut withheld, doubts) = (shard.rounds.withheld.take(), shard.rounds.doubts.take());
        let is_open = |(seat, client): &(Seat, u64)| shard.connections.of_client(*seat, *client).is_some();
        withheld.retain(is_open);
        withheld.iter().for_each(|(seat, _)| shard.hub.borrow_mut().begin_round(*seat));
        if let Some(census) = shard.node.census.get() {
            census.exchange_rosters(doubts.last().map(|doubt| doubt.acks.silent.clone())).await;
        }
        withheld.retain(is_open);
        withheld.iter().for_each(|(seat, _)| shard.hub.borrow_mut().end_round(*seat));
        doubts.iter().for_each(|doubt| shard.settle(doubt));
        shard.note_awaited();
        shard.schedule_flush();
    }
}
