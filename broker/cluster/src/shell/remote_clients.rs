//! Clients inside the process of a node that is fenced. Another node serves them meanwhile, and has what they missed.

use std::{
    collections::VecDeque,
    future::{pending, poll_fn},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use carillon_mesh::quic::{Channel, PeerError};
use carillon_proto::{
    peer::{ClientBytes, ClientOpen, StreamHead, encode_frame, stream_head},
    pipe::{ClientEnd, Form, NodeEnd, Piece, pipe},
};

use super::{ClusterNode, Condition};

/// A client returns to its own node when that has served for this time.
const RETURN_AFTER: Duration = Duration::from_secs(5);

/// A client returns when it has had all its replies for this time, and has sent nothing more.
const SILENCE: Duration = Duration::from_millis(100);

/// How long the last requests of a client may take.
const LAST_BYTES_TIME_MAX: Duration = Duration::from_secs(1);

/// Largest part of a client's requests in a frame, in bytes.
const PART_BYTES_MAX: usize = 64 * 1024;

impl ClusterNode {
    /// Connects a client of this process to another node, on the current runtime. Returns `None` if there is no link to one.
    pub fn connect_elsewhere(self: &Arc<Self>) -> Option<ClientEnd> {
        let (links, state) = (self.peers_in_view(), self.state()?);
        // The next attempt reaches another one.
        let link = links.get(self.next_host.fetch_add(1, Relaxed) % links.len().max(1))?;
        let addr = state.members.get(&link.peer.node)?.addr.clone();
        let (client, end) = pipe(Form::Bytes);
        let node = Arc::clone(self);
        self.tasks().spawn("client at another node", async move {
            let ended = node.send_requests(&end, &addr).await;
            tracing::debug!(addr, ?ended, "another node has served a client of this process");
        });
        Some(client)
    }

    /// Forwards between a client of this process and the node that serves it. Has its own connection, so that a slow client delays
    /// nothing between the nodes.
    async fn send_requests(&self, end: &NodeEnd, addr: &str) -> Result<(), PeerError> {
        let link = self.visit(addr).await?;
        let mut channel = link.open().await?;
        channel.send(&StreamHead { kind: Some(stream_head::Kind::Client(ClientOpen {})) }).await?;
        let Channel { mut sender, mut receiver } = channel;
        // Numbers of parts.
        let (sent, answered) = (AtomicU64::new(0), AtomicU64::new(0));
        let requests = async {
            loop {
                poll_fn(|context| end.poll_readable(context)).await;
                let mut bytes = Vec::with_capacity(PART_BYTES_MAX);
                match end.try_read(&mut bytes) {
                    Ok(0) => break,
                    Ok(_) => {
                        sent.fetch_add(1, Relaxed);
                        let frame = encode_frame(&ClientBytes { bytes: bytes.into(), answered: None });
                        if sender.write_chunk(frame).await.is_err() {
                            // The node has closed the connection. Its last replies end it here.
                            return pending().await;
                        }
                    }
                    Err(_) => {}
                }
            }
            // The other side ends the connection when it has the last requests.
            let _ = sender.finish();
            tokio::time::sleep(LAST_BYTES_TIME_MAX).await;
            Ok(())
        };
        let replies = async {
            loop {
                let ClientBytes { bytes, answered: parts } = receiver.receive().await?;
                if let Some(parts) = parts {
                    answered.store(parts, Relaxed);
                    continue;
                }
                poll_fn(|context| end.poll_writable(context)).await;
                let len = bytes.len();
                // If the client is gone, its last requests end the connection.
                let _ = end.try_send(|_, pieces| {
                    pieces.push_back(Piece::Bytes(bytes));
                    len
                });
            }
        };
        let return_home = async {
            self.wait_until_serving_again().await;
            loop {
                let before = answered.load(Relaxed);
                tokio::time::sleep(SILENCE).await;
                if sent.load(Relaxed) == before {
                    return Ok(());
                }
            }
        };
        tokio::select! {
            // A waiting request must count before the client returns.
            biased;
            ended = requests => ended,
            ended = replies => ended,
            ended = return_home => ended,
        }
    }

    /// Waits until this node has served its own clients for some time.
    async fn wait_until_serving_again(&self) {
        let mut condition = self.condition.subscribe();
        loop {
            let _ = condition.wait_for(|now| *now == Condition::Serving).await;
            let left = condition.wait_for(|now| *now != Condition::Serving);
            if tokio::time::timeout(RETURN_AFTER, left).await.is_err() {
                return;
            }
        }
    }
}

/// Forwards between the client of another process and this node, which serves it.
pub(super) async fn serve(end: ClientEnd, channel: Channel) -> Result<(), PeerError> {
    let Channel { mut sender, mut receiver } = channel;
    let received = AtomicU64::new(0);
    let requests = async {
        loop {
            let ClientBytes { bytes, .. } = receiver.receive().await?;
            if poll_fn(|context| end.poll_send(context, || bytes.clone())).await.is_err() {
                // This node has closed the connection, and sends its last replies.
                return pending().await;
            }
            received.fetch_add(1, Relaxed);
        }
    };
    let replies = async {
        let (mut pieces, mut reported) = (VecDeque::new(), 0);
        while tokio::time::timeout(SILENCE, poll_fn(|context| end.poll_receive(context, &mut pieces))).await
            != Ok(0)
        {
            let parts = received.load(Relaxed);
            let report = (parts > reported && end.is_answered()).then(|| {
                reported = parts;
                ClientBytes { answered: Some(parts), ..ClientBytes::default() }
            });
            let output = pieces.drain(..).filter_map(|piece| match piece {
                Piece::Bytes(bytes) => Some(ClientBytes { bytes, answered: None }),
                // The connection was opened for bytes.
                Piece::Message(_) => None,
            });
            for part in output.chain(report) {
                if sender.write_chunk(encode_frame(&part)).await.is_err() {
                    // The client is gone, but its last requests may still arrive.
                    return pending().await;
                }
            }
        }
        let _ = sender.finish();
        Ok(())
    };
    tokio::select! {
        ended = requests => ended,
        ended = replies => ended,
    }
}
