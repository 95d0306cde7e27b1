//! Receives messages of another node.

use std::{rc::Rc, time::Duration};

use carillon_proto::peer::{Ack, DataOpen, DataPosition, DataStart, encode_frame};
use carillon_system::clock;
use tokio::sync::Notify;

use super::{FirstShard, NodeIncarnation, Plane};
use crate::quic::{Channel, PeerError, Receiver, Sender, StreamEnd};

/// Interval of the checks for a lease.
const LEASE_PAUSE: Duration = Duration::from_millis(20);

impl<S: FirstShard> Plane<S> {
    /// Receives the messages of an incarnation of another node, when this node's view contains it.
    pub(super) async fn receive_from(self: Rc<Self>, open: DataOpen, channel: Channel) {
        let key = (open.origin, open.incarnation);
        let mut progress = self.outlet.progress().subscribe();
        let accepted = loop {
            if let Some(accepted) = self.state.borrow().exchange.accept_stream(&open) {
                break accepted;
            }
            if progress.changed().await.is_err() {
                return;
            }
        };
        let Ok(position) = accepted else { return };
        let receive = Rc::clone(&self).receive(key, position, channel);
        let task = self.shard.tasks().spawn_local("messages of a peer", receive);
        self.state.borrow_mut().streams.read_with(key, task.abort_handle());
        if let Ok(Err(error)) = task.await {
            tracing::debug!(peer = key.0, %error, "the stream of messages from a peer has ended");
            // For the messages that came before the error.
            self.shard.schedule_flush();
        }
    }

    async fn receive(
        self: Rc<Self>,
        key: NodeIncarnation,
        position: DataPosition,
        mut channel: Channel,
    ) -> Result<(), PeerError> {
        let (slot, acks) = self.state.borrow().streams.source(key).ok_or(StreamEnd::NotInView)?;
        channel.send(&position).await?;
        let start: DataStart = channel.receive().await?;
        self.state.borrow_mut().exchange.start_stream(key, &start)?;
        self.tell_progress();
        let Channel { mut sender, mut receiver } = channel;
        tokio::select! {
            ended = self.read(key, slot, start.first, &mut receiver) => ended,
            ended = self.write_acks(key, &mut sender, &acks) => ended,
        }
    }

    async fn read(
        &self,
        key: NodeIncarnation,
        slot: u64,
        first: u64,
        receiver: &mut Receiver,
    ) -> Result<(), PeerError> {
        let mut number = first;
        loop {
            self.shard.take_subscriptions().await;
            // Before the first read, too: frames can arrive together with `DataStart`.
            let has_lease = self.shard.has_lease();
            self.state.borrow_mut().exchange.note_arrival(clock::now_ns());
            while let Some((frame, _)) = receiver.next_raw()? {
                let exchange = &mut self.state.borrow_mut().exchange;
                exchange.receive(key, number, frame, has_lease, |publish, label| {
                    if !publish.is_patient {
                        self.shard.note_awaited();
                    }
                    let Some(label) = label else { return (0, 0) };
                    self.close_replaced(publish.publication, publish.repeated_by);
                    let counted = self.shard.deliver(publish.message, label.stamp, slot, number);
                    self.deliver_numbered(label, publish.message);
                    counted
                })?;
                number += 1;
            }
            self.state.borrow().streams.note_unacknowledged(key);
            self.shard.schedule_flush();
            receiver.read().await?;
        }
    }

    async fn write_acks(
        &self,
        key: NodeIncarnation,
        sender: &mut Sender,
        acks: &Notify,
    ) -> Result<(), PeerError> {
        let mut ack = Ack::default();
        loop {
            // A new node has no lease at first. Nobody else sends its acknowledgements.
            while !self.shard.has_lease() {
                tokio::time::sleep(LEASE_PAUSE).await;
            }
            if self.state.borrow_mut().exchange.next_ack(key, &mut ack) {
                ack.wait_ms = self.shard.take_backpressure().map_or(0, |time| time.as_millis() as u32);
                sender.write_chunk(encode_frame(&ack)).await?;
            }
            acks.notified().await;
        }
    }
}
