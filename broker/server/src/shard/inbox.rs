//! The queues between the shards of a node. They are filled in batches.

use std::{rc::Rc, sync::Mutex, time::Instant};

use bytes::Bytes;
use carillon_hub::{OwnedMessage, Seat};
use carillon_keys::Applied;
use carillon_mesh::PublishOptions;
use carillon_proto::position::Label;
use carillon_system::lock::lock;
use tokio::sync::Notify;

use crate::{Shard, transport::Socket};

/// Who waits for the number of a message's receivers.
#[derive(Clone, Copy, Debug)]
pub enum Ticket {
    /// A publish of a connection.
    Client {
        /// The connection's shard.
        shard: usize,
        /// The connection's seat there.
        seat: Seat,
        /// The client's id, because seats are reused.
        client: u64,
        /// The number of the publish on that connection.
        number: u64,
    },
    /// A message of another node, from the first shard's data plane.
    Peer {
        /// The data plane's index for that node.
        slot: u64,
        /// The number of the message.
        number: u64,
    },
    /// A message of a script whose client is at another node. Nobody waits.
    Log,
    /// The receivers of a message of the log, for this place in the first shard's open replies.
    Count(u64),
}

impl Ticket {
    /// The shard that waits for the result.
    pub(crate) fn shard(self) -> usize {
        match self {
            Self::Client { shard, .. } => shard,
            Self::Peer { .. } | Self::Log | Self::Count(_) => 0,
        }
    }
}

/// A function that runs on a shard's thread.
pub(crate) type Action = Box<dyn FnOnce(&Rc<Shard>) + Send>;

/// An entry of the queue.
pub(crate) enum Envelope {
    /// A message for the shard's subscribers, with its number if it is from the log. The shard answers with the receivers.
    Deliver(OwnedMessage, Option<u64>, Ticket),
    /// A message of a departed node, for connections that existed when it left.
    DeliverMissing(OwnedMessage, Instant),
    /// A message with its number, for connections that want numbers. They are already counted.
    DeliverNumbered(OwnedMessage, Label),
    /// A message for the other nodes, sent to the first shard.
    ToPeers(OwnedMessage, PublishOptions, Ticket),
    /// The result: a part of a publish is complete, with this number of receivers. Its publisher waits until
    /// the given time for subscribers that are far behind.
    Delivered(Ticket, u64, Option<Instant>),
    /// The result of a proposal, or `None` if nobody knows it, and the number of parts of its messages.
    Changed(Ticket, Option<Applied>, u32),
    /// A new connection for the shard.
    Adopt(Socket),
    /// A line for connections in MONITOR mode.
    Monitor(Bytes),
    /// A rare task for the shard's thread.
    Run(Action),
}

impl std::fmt::Debug for Envelope {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Deliver(..) => "Deliver",
            Self::DeliverMissing(..) => "DeliverMissing",
            Self::DeliverNumbered(..) => "DeliverNumbered",
            Self::ToPeers(..) => "ToPeers",
            Self::Delivered(..) => "Delivered",
            Self::Changed(..) => "Changed",
            Self::Adopt(_) => "Adopt",
            Self::Monitor(_) => "Monitor",
            Self::Run(_) => "Run",
        })
    }
}

/// The queue of a shard. Its length is limited, because each connection has a limited number of pending
/// publishes, and other entries are rare.
#[derive(Default)]
pub(crate) struct Inbox {
    queue: Mutex<Queue>,
    arrived: Notify,
}

#[derive(Default)]
struct Queue {
    entries: Vec<Envelope>,
    /// The shard has ended.
    is_closed: bool,
}

impl std::fmt::Debug for Inbox {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Inbox").finish_non_exhaustive()
    }
}

impl Inbox {
    /// Appends an entry and wakes the shard.
    pub(crate) fn push(&self, envelope: Envelope) {
        let mut queue = self.lock();
        if queue.is_closed {
            // Callers that wait for an answer get an error when this is dropped.
            drop(queue);
            return drop(envelope);
        }
        queue.entries.push(envelope);
        drop(queue);
        self.arrived.notify_one();
    }

    /// Moves all entries of `batch` to the queue and wakes the shard once.
    pub(crate) fn push_batch(&self, batch: &mut Vec<Envelope>) {
        let mut queue = self.lock();
        if queue.is_closed {
            drop(queue);
            return batch.clear();
        }
        queue.entries.append(batch);
        drop(queue);
        self.arrived.notify_one();
    }

    /// Drops all entries, and those that follow. The shard has ended.
    pub(crate) fn close(&self) {
        let mut queue = self.lock();
        queue.is_closed = true;
        let entries = std::mem::take(&mut queue.entries);
        drop(queue);
        drop(entries);
    }

    /// Waits for entries and moves them to `batch`.
    pub(crate) async fn receive(&self, batch: &mut Vec<Envelope>) {
        loop {
            std::mem::swap(&mut self.lock().entries, batch);
            if !batch.is_empty() {
                return;
            }
            self.arrived.notified().await;
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Queue> {
        lock(&self.queue)
    }
}
