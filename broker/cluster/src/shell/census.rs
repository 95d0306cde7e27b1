//! Answers questions about the subscriptions of this node's clients. There may be millions of names, and the
//! thread that answers requests also extends the lease. Another thread therefore creates the lists, one at a
//! time, and they are sent in parts.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_hub::{Glob, SubscriptionKind, digest};
use carillon_mesh::quic::{Channel, PeerError, StreamEnd};
use carillon_proto::peer::{NamesPart, Reply, encode_frame, reply};

use super::{ClusterNode, Subscriptions};

/// A part is sent when its names reach this size.
const PART_BYTES: usize = 64 * 1024;

/// A part is sent after this time, even without names, so that the asking node continues to wait.
const PART_TIME: Duration = Duration::from_millis(10);

/// Highest overhead of a name in a frame.
const NAME_OVERHEAD: usize = 8;

/// A list of names for another node.
#[derive(Debug)]
pub(super) struct DirectoryCursor {
    clients: Arc<dyn Subscriptions>,
    kind: SubscriptionKind,
    /// Empty for all names.
    pattern: Bytes,
    as_digests: bool,
    /// The next part of the node's names.
    next: usize,
    /// Unsent names of the previous part.
    left: Vec<Box<[u8]>>,
}

impl DirectoryCursor {
    pub(super) fn new(
        clients: Arc<dyn Subscriptions>,
        kind: SubscriptionKind,
        pattern: &Bytes,
        as_digests: bool,
    ) -> Self {
        let pattern = pattern.clone();
        Self { clients, kind, pattern, as_digests, next: 0, left: Vec::new() }
    }

    /// The next names, or none for now.
    fn next_part(&mut self) -> NamesPart {
        let glob = (!self.pattern.is_empty()).then(|| Glob::new(&self.pattern));
        let (mut part, mut bytes, start) = (NamesPart::default(), 0, Instant::now());
        while bytes < PART_BYTES {
            let Some(name) = self.left.pop() else {
                let Some(names) = self.clients.names(self.kind, self.next) else {
                    part.is_last = true;
                    break;
                };
                (self.left, self.next) = (names, self.next + 1);
                if start.elapsed() >= PART_TIME {
                    break;
                }
                continue;
            };
            if glob.as_ref().is_some_and(|glob| !glob.matches(&name)) {
                continue;
            }
            if self.as_digests {
                part.digests.push(digest(&name));
                bytes += size_of::<u64>();
            } else {
                bytes += name.len() + NAME_OVERHEAD;
                part.names.push(name.into());
            }
        }
        part
    }
}

impl ClusterNode {
    /// Creates the next part of a list on another thread. Others wait in order: one core is enough for all of them. Returns its frame, and
    /// the cursor unless the list has ended.
    async fn list(&self, mut cursor: DirectoryCursor) -> Result<(Bytes, Option<DirectoryCursor>), PeerError> {
        let _one_at_a_time = self.listing.lock().await;
        let listed = tokio::task::spawn_blocking(move || {
            let part = cursor.next_part();
            let rest = (!part.is_last).then_some(cursor);
            (frame(part), rest)
        });
        listed.await.map_err(|_| StreamEnd::Stopping.into())
    }

    /// Sends names in parts. If it must wait for its turn, it first sends a part without names: the asking
    /// node gives up after a time without any.
    pub(super) async fn reply_in_parts(
        &self,
        mut cursor: DirectoryCursor,
        channel: &mut Channel,
    ) -> Result<(), PeerError> {
        loop {
            let mut listed = std::pin::pin!(self.list(cursor));
            let in_time = tokio::time::timeout(PART_TIME, &mut listed).await;
            let (part, rest) = if let Ok(listed) = in_time {
                listed?
            } else {
                channel.sender.write_chunk(frame(NamesPart::default())).await?;
                listed.await?
            };
            channel.sender.write_chunk(part).await?;
            let Some(rest) = rest else { return Ok(()) };
            cursor = rest;
        }
    }
}

fn frame(part: NamesPart) -> Bytes {
    encode_frame(&Reply { kind: Some(reply::Kind::Part(part)) })
}
