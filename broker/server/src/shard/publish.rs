//! Sends a publish to this shard, the other shards and the other nodes, and delivers theirs.

use std::{
    rc::Rc,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use carillon_hub::{Message, OwnedMessage, Seat};
use carillon_mesh::{
    Answered, ExchangeSettings, FirstShard, Links, Plane, PlaneCommand, PlaneOutlet, PublishOptions,
    SavedHistory, Staying,
};
use carillon_proto::{
    notice::Notice,
    position::{Label, Position, Stamp},
};
use carillon_system::Tasks;
use tokio::sync::{mpsc, oneshot};

use crate::{
    CloseReason, Node, Shard,
    shard::inbox::{Envelope, Ticket},
};

impl Node {
    /// Starts the data plane of a single node with the history of its last run. Clients must not be accepted before.
    pub async fn continue_history(&self, history: SavedHistory) {
        let (done, started) = oneshot::channel();
        self.on_shard(0, move |first| {
            first.start_single_node_plane(Some(history));
            let _ = done.send(());
        });
        let _ = started.await;
    }

    /// Ends the data plane. Returns its history, if a client may want it.
    pub async fn end_plane(&self, staying: Staying) -> Option<SavedHistory> {
        let (done, saved) = oneshot::channel();
        self.on_shard(0, move |first| {
            let plane = first.plane.borrow().clone();
            let _ = done.send(plane.and_then(|plane| plane.save(&staying)));
        });
        saved.await.ok()?
    }
}

impl Shard {
    /// Sends a message to every subscriber of the node. Returns the number of receivers on this shard, and
    /// the number of other shards that will answer `ticket`.
    pub(crate) fn publish(
        &self,
        message: Message<'_>,
        options: PublishOptions,
        ticket: Ticket,
    ) -> (u64, u32) {
        self.stats().published.add(1);
        self.spread(message, None, options, ticket)
    }

    /// The same without counting it as published, and with its number if it is from the log of a single node.
    #[inline]
    pub(super) fn spread(
        &self,
        message: Message<'_>,
        in_log: Option<u64>,
        options: PublishOptions,
        ticket: Ticket,
    ) -> (u64, u32) {
        self.node.hear_bridges(message);
        let receivers = self.deliver_here(message, in_log);
        if !options.is_patient {
            self.note_awaited();
        }
        let mut parts = self.hand_to_shards(message, in_log, ticket);
        if self.node.has_plane.load(Ordering::Relaxed) {
            parts += 1;
            self.hand_to_nodes(message, options, ticket);
        }
        (receivers, parts)
    }

    /// Delivers a message to this shard's subscribers and returns their number. `in_log` is its number, if it is from the log.
    pub(crate) fn deliver_here(&self, message: Message<'_>, in_log: Option<u64>) -> u64 {
        let receivers = if let Some(notice) = Notice::of(message) {
            self.take_notice(notice)
        } else {
            let receivers = self.hub.borrow_mut().publish(message);
            self.note_delivered(receivers, message.payload);
            self.note_backlog(message.payload.len());
            receivers
        };
        if let Some(number) = in_log {
            self.receivers.borrow_mut().remember(number, receivers);
        }
        receivers
    }

    /// Returns the receivers of the message that a notice is about.
    #[cold]
    pub(crate) fn take_notice(&self, notice: Notice<'_>) -> u64 {
        match notice {
            Notice::Count(message) => self.receivers.borrow().of(message),
            Notice::TooLong { kind, channel, .. } => {
                let seats = self.hub.borrow().hearing(kind, channel);
                for connection in seats.iter().filter_map(|seat| self.connections.get(*seat)) {
                    // No later message or position may pass the hole.
                    self.hub.borrow_mut().silence(connection.seat);
                    connection.close(CloseReason::MessageTooLong);
                }
                seats.len() as u64
            }
        }
    }

    pub(crate) fn deliver_missing_here(&self, message: Message<'_>, by: Instant) {
        if let Some(notice) = Notice::of(message) {
            self.take_notice(notice);
            return;
        }
        let was_there = |seat: Seat| {
            self.connections.get(seat).is_none_or(|connection| connection.state.borrow().connected <= by)
        };
        let receivers = self.hub.borrow_mut().publish_to(message, was_there);
        self.note_delivered(receivers, message.payload);
    }

    /// A part of a message is complete. Its publisher waits until the given time for subscribers that are far
    /// behind.
    pub(crate) fn complete_part(self: &Rc<Self>, ticket: Ticket, receivers: u64, until: Option<Instant>) {
        match ticket {
            Ticket::Client { shard, .. } if shard != self.index => {
                self.outgoing.borrow_mut()[shard].push(Envelope::Delivered(ticket, receivers, until));
                self.schedule_flush();
            }
            Ticket::Client { seat, client, number, .. } => {
                if let Some(connection) = self.connections.of_client(seat, client) {
                    connection.waiting.delay_for_subscribers(until);
                    connection.delivered(self, number, receivers);
                }
            }
            // The next acknowledgement tells the node of its client.
            Ticket::Log => until.into_iter().for_each(|until| self.backpressure.add_until(until)),
            Ticket::Count(place) => self.add_receivers(place, receivers, 0),
            Ticket::Peer { slot, number } => {
                until.into_iter().for_each(|until| self.backpressure.add_until(until));
                if let Some(plane) = &*self.plane.borrow() {
                    plane.counted(slot, number, receivers);
                }
            }
        }
    }

    /// Completes a part of a publish of this shard after some time, without receivers.
    #[cold]
    pub(crate) fn complete_part_after(&self, ticket: Ticket, time: Duration) {
        let node = Arc::clone(&self.node);
        self.node.tasks.spawn_local("delayed reply", async move {
            tokio::time::sleep(time).await;
            node.inboxes[ticket.shard()].push(Envelope::Delivered(ticket, 0, None));
        });
    }

    /// The node of this shard.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    pub(super) fn hand_to_shards(&self, message: Message<'_>, in_log: Option<u64>, ticket: Ticket) -> u32 {
        if self.node.settings.shards == 1 {
            return 0;
        }
        let others = self.others_for(message);
        if others == 0 {
            return 0;
        }
        let message = OwnedMessage::from(message);
        let mut outgoing = self.outgoing.borrow_mut();
        for (shard, batch) in outgoing.iter_mut().enumerate() {
            if others & (1 << shard) != 0 {
                batch.push(Envelope::Deliver(message.clone(), in_log, ticket));
            }
        }
        self.schedule_flush();
        others.count_ones()
    }

    fn hand_to_nodes(&self, message: Message<'_>, options: PublishOptions, ticket: Ticket) {
        if self.index == 0 {
            if let Some(plane) = &*self.plane.borrow() {
                plane.publish(message, options, ticket);
            }
        } else {
            let message = OwnedMessage::from(message);
            self.outgoing.borrow_mut()[0].push(Envelope::ToPeers(message, options, ticket));
        }
        self.schedule_flush();
    }

    /// Starts the data plane of a single node, unless there is one. Only on the first shard.
    pub(crate) fn start_single_node_plane(self: &Rc<Self>, history: Option<SavedHistory>) {
        if let Some(settings) = self.node.single_node_plane.get()
            && !self.node.has_plane.load(Ordering::SeqCst)
        {
            self.plane.replace(Some(Plane::of_single_node(
                Rc::clone(self),
                *settings,
                rand::random_range(1..u64::MAX),
                history,
            )));
            self.node.has_plane.store(true, Ordering::SeqCst);
        }
    }

    /// Starts the data plane of a member. Only on the first shard.
    pub fn start_plane(
        self: &Rc<Self>,
        links: Arc<Links>,
        settings: ExchangeSettings,
        commands: mpsc::UnboundedReceiver<PlaneCommand>,
        outlet: PlaneOutlet,
    ) {
        self.plane.replace(Some(Plane::start(Rc::clone(self), links, settings, commands, outlet)));
    }
}

/// The data plane runs on the first shard's thread, so that messages of other nodes are delivered there without a wake-up.
impl FirstShard for Shard {
    type Ticket = Ticket;

    fn deliver(&self, message: Message<'_>, stamp: Stamp, slot: u64, number: u64) -> (u64, u32) {
        self.node.hear_bridges(message);
        let in_log = stamp.origin.is_log().then_some(stamp.number);
        (
            self.deliver_here(message, in_log) + self.receivers_just_left(message),
            self.hand_to_shards(message, in_log, Ticket::Peer { slot, number }),
        )
    }

    /// `by` is the time at which this node installed the view without the departed one. The lease of that
    /// node had expired before, so it had sent everything earlier. A client with a later subscription may
    /// have received the message from that node, and must not get it again.
    fn deliver_missing(&self, message: Message<'_>, by: Instant) {
        self.node.hear_bridges(message);
        self.deliver_missing_here(message, by);
        let interested = self.others_for(message);
        if interested == 0 {
            return;
        }
        let message = OwnedMessage::from(message);
        for (shard, batch) in self.outgoing.borrow_mut().iter_mut().enumerate() {
            if interested & (1 << shard) != 0 {
                batch.push(Envelope::DeliverMissing(message.clone(), by));
            }
        }
        self.schedule_flush();
    }

    fn close_replaced(self: &Rc<Self>, publisher: u64, generation: u64) {
        self.close_replaced_everywhere(publisher, generation);
    }

    fn wants_numbers(&self) -> bool {
        self.node.numbered.load(Ordering::Relaxed) != 0
    }

    fn take_demand_for_recent(&self) -> bool {
        self.node.take_demand()
    }

    fn deliver_numbered(&self, label: Label, message: Message<'_>) {
        let shards = self.node.numbered.load(Ordering::Relaxed);
        if shards & 1 != 0 {
            self.deliver_numbered_here(&label, message);
        }
        let others = match shards & !1 {
            0 => 0,
            others => others & self.others_for(message),
        };
        if others == 0 {
            return;
        }
        let message = OwnedMessage::from(message);
        for shard in (1..self.node.settings.shards).filter(|shard| others & (1 << shard) != 0) {
            self.send(shard, Envelope::DeliverNumbered(message.clone(), label));
        }
    }

    fn tell_position(self: &Rc<Self>, position: Position) {
        let shards = self.node.numbered.load(Ordering::Relaxed);
        let position = Arc::new(position);
        for shard in (0..self.node.settings.shards).filter(|shard| shards & (1 << shard) != 0) {
            let position = Arc::clone(&position);
            self.run_on(shard, move |shard| {
                if shard.hub.borrow_mut().tell_position_to_all(&position) {
                    shard.schedule_flush();
                }
            });
        }
    }

    fn complete(self: &Rc<Self>, answered: Answered<Ticket>) {
        self.complete_publish(answered);
    }

    fn schedule_flush(&self) {
        Shard::schedule_flush(self);
    }

    fn note_awaited(&self) {
        Shard::note_awaited(self);
    }

    fn has_lease(&self) -> bool {
        self.node.gate.is_open()
    }

    async fn take_subscriptions(&self) {
        if self.is_look_due() {
            self.look().await;
        }
    }

    fn set_lacked(&self, last: Option<Stamp>) {
        self.node.lacked.set(last);
    }

    fn set_full(&self, is_full: bool) {
        if self.node.plane_is_full.swap(is_full, Ordering::SeqCst) && !is_full {
            self.node.on_each_shard(|shard| {
                shard.connections.all().iter().for_each(|connection| connection.wake());
            });
        }
    }

    fn tasks(&self) -> &Tasks {
        &self.node.tasks
    }

    fn take_backpressure(&self) -> Option<Duration> {
        Some(self.backpressure.take()?.saturating_duration_since(Instant::now()))
    }

    fn extend_backpressure(&self, time: Duration) {
        self.backpressure.extend(Instant::now() + time);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        os::unix::net::UnixStream,
    };

    use ahash::RandomState;
    use carillon_keys::{Batch, NodeKeys};

    use super::*;
    use crate::{
        NodeSettings,
        transport::{Ends, SocketKind},
    };

    fn expect(client: &mut UnixStream, answer: &str) {
        let mut received = vec![0; answer.len()];
        client.read_exact(&mut received).unwrap();
        assert_eq!(String::from_utf8_lossy(&received), answer);
    }

    #[test]
    fn a_reply_that_a_snapshot_replaces_closes_only_its_client() {
        let node = Node::new(NodeSettings::of_test(1), false, RandomState::new(), String::new());
        node.keys.begin(1, 10);
        node.keys.serve(0);
        let shards = node.start().unwrap();
        let [mut writer, mut other] = [(); 2].map(|()| {
            let (client, server) = UnixStream::pair().unwrap();
            server.set_nonblocking(true).unwrap();
            client.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
            node.adopt(SocketKind::Unix(server), Ends::named("a test"), None).unwrap();
            client
        });
        writer.write_all(b"SET key value\r\n").unwrap();
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(node.keys.asked());
        let leader = NodeKeys::default();
        leader.apply(
            &Batch { now_ms: 1, proposals: node.keys.unapplied(usize::MAX), ..Batch::default() },
            |_| true,
        );
        node.keys.replace(leader.copy());
        assert_eq!(writer.read(&mut [0]).unwrap(), 0);
        other.write_all(b"PING\r\n").unwrap();
        expect(&mut other, "+PONG\r\n");
        assert_eq!(node.stats[0].closed[CloseReason::ReplyLost.index()].get(), 1);
        drop(other);
        node.end();
        shards.into_iter().for_each(|shard| shard.join().unwrap());
    }

    /// Two shards, each with a subscriber from before the other node left, and one from after.
    #[test]
    fn completed_messages_are_not_delivered_to_later_connections() {
        let node = Node::new(NodeSettings::of_test(2), false, RandomState::new(), String::new());
        let shards = node.start().unwrap();
        let subscribe = |kind: &str, name: &str| {
            let (mut client, server) = UnixStream::pair().unwrap();
            server.set_nonblocking(true).unwrap();
            node.adopt(SocketKind::Unix(server), Ends::named("a test"), None).unwrap();
            client.write_all(format!("{kind} {name}\r\n").as_bytes()).unwrap();
            let (kind, bytes) = (kind.to_lowercase(), kind.len());
            expect(&mut client, &format!("*3\r\n${bytes}\r\n{kind}\r\n$1\r\n{name}\r\n:1\r\n"));
            client
        };
        let mut early = [subscribe("SUBSCRIBE", "c"), subscribe("SUBSCRIBE", "c")];
        let mut by_pattern = [subscribe("PSUBSCRIBE", "*"), subscribe("PSUBSCRIBE", "*")];
        let by = Instant::now();
        let mut late = [subscribe("SUBSCRIBE", "c"), subscribe("SUBSCRIBE", "c")];
        node.on_shard(0, move |shard| {
            shard.deliver_missing(Message::new(b"c", b"old"), by);
            shard.deliver_here(Message::new(b"c", b"new"), None);
            shard.hand_to_shards(Message::new(b"c", b"new"), None, Ticket::Log);
        });
        let message = |payload: &str| format!("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$3\r\n{payload}\r\n");
        for client in &mut early {
            expect(client, &message("old"));
            expect(client, &message("new"));
        }
        for client in &mut by_pattern {
            for payload in ["old", "new"] {
                let wanted = format!("*4\r\n$8\r\npmessage\r\n$1\r\n*\r\n$1\r\nc\r\n$3\r\n{payload}\r\n");
                expect(client, &wanted);
            }
        }
        late.iter_mut().for_each(|client| expect(client, &message("new")));
        drop((early, by_pattern, late));
        node.end();
        shards.into_iter().for_each(|shard| shard.join().unwrap());
    }
}
