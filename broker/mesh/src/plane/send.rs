//! Sends messages to a peer, and receives its acknowledgements.

use std::{rc::Rc, time::Duration};

use bytes::{Bytes, BytesMut};
use carillon_proto::peer::{Ack, DataPosition, StreamHead, stream_head};
use tokio::sync::Notify;

use super::{FirstShard, NodeIncarnation, Plane};
use crate::quic::{Link, PeerError, Receiver, Sender};

/// Smaller frames are copied together; larger ones are shared.
const COPIED_BYTES_MAX: usize = 4096;

/// Size of one write.
const WRITE_BYTES: usize = 256 * 1024;

/// Pause before a stream is opened again.
const PAUSE: Duration = Duration::from_millis(20);

impl<S: FirstShard> Plane<S> {
    /// Sends to an incarnation of a peer as long as both are in the view. The caller aborts the task.
    pub(super) async fn send_to(self: Rc<Self>, key: NodeIncarnation, has_more: Rc<Notify>) {
        // A peer that is given up gets nothing more.
        while !self.state.borrow().exchange.given_up().any(|peer| peer == key) {
            let link = self.links.wait_for(key.0).await;
            let Err(error) = self.send_over(&link, key, &has_more).await;
            tracing::debug!(peer = key.0, %error, "the stream of messages to a peer has ended");
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn send_over(&self, link: &Link, key: NodeIncarnation, has_more: &Notify) -> Result<!, PeerError> {
        let open = self.state.borrow().exchange.open_stream(key);
        let mut channel = link.open().await?;
        channel.send(&StreamHead { kind: Some(stream_head::Kind::Data(open)) }).await?;
        let position: DataPosition = channel.receive().await?;
        let start = self.state.borrow_mut().exchange.resume_stream(key, &position)?;
        channel.send(&start).await?;
        let (mut sender, mut receiver) = (channel.sender, channel.receiver);
        tokio::select! {
            error = self.write(&mut sender, start.first, has_more) => Err(error),
            error = self.read_acks(&mut receiver, key) => Err(error),
        }
    }

    async fn write(&self, sender: &mut Sender, first: u64, has_more: &Notify) -> PeerError {
        let mut next = first;
        let mut chunks: Vec<Bytes> = Vec::new();
        let mut copied = BytesMut::new();
        loop {
            self.collect(&mut next, &mut copied, &mut chunks);
            if chunks.is_empty() {
                has_more.notified().await;
                continue;
            }
            if let Err(error) = sender.write_all_chunks(&mut chunks).await {
                return error.into();
            }
            chunks.clear();
        }
    }

    /// Collects the frames from number `next` on for one write.
    fn collect(&self, next: &mut u64, copied: &mut BytesMut, chunks: &mut Vec<Bytes>) {
        let state = self.state.borrow();
        let mut bytes = 0;
        while bytes < WRITE_BYTES
            && let Some(frame) = state.exchange.outbound().frame(*next)
        {
            bytes += frame.len();
            *next += 1;
            if frame.len() < COPIED_BYTES_MAX {
                copied.extend_from_slice(frame);
                continue;
            }
            if !copied.is_empty() {
                chunks.push(copied.split().freeze());
            }
            chunks.push(frame.clone());
        }
        if !copied.is_empty() {
            chunks.push(copied.split().freeze());
        }
    }

    async fn read_acks(&self, receiver: &mut Receiver, key: NodeIncarnation) -> PeerError {
        loop {
            let ack: Ack = match receiver.receive().await {
                Ok(ack) => ack,
                Err(error) => return error,
            };
            if let Err(violation) = self.state.borrow_mut().exchange.take_ack(key, &ack) {
                return violation.into();
            }
            if ack.wait_ms > 0 {
                self.shard.extend_backpressure(Duration::from_millis(ack.wait_ms.into()));
            }
            self.complete();
        }
    }
}
