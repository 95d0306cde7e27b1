//! A SUBSCRIBE takes effect before the messages that reach the node's machine after it, however long the node has stalled.
//!
//! Sockets do not say what arrived first. So between reading messages and delivering them, a shard *looks*: it checks its sockets, and lets the
//! connections with input run. A shard without a recent look may have an unread SUBSCRIBE for any channel, and gets all messages.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use carillon_hub::Message;
use carillon_mesh::Nanos;
use carillon_proto::notice::Notice;
use carillon_system::clock;

use crate::{Shard, subscriptions::directory::ShardSet};

/// A look costs a system call, so it counts for this long. A message can overtake a SUBSCRIBE by as much, as it can on the network.
const LOOK_TIME: Nanos = 5_000_000;

/// When each shard began its last complete look.
#[derive(Debug)]
pub(crate) struct Looks(Box<[AtomicU64]>);

impl Looks {
    pub(crate) fn new(shards: usize) -> Self {
        Self((0..shards).map(|_| AtomicU64::new(0)).collect())
    }

    /// The shards without a recent look.
    fn due(&self, now: Nanos) -> ShardSet {
        let is_due = |look: &AtomicU64| now >= look.load(SeqCst) + LOOK_TIME;
        self.0.iter().enumerate().fold(0, |set, (shard, look)| set | ShardSet::from(is_due(look)) << shard)
    }
}

impl Shard {
    /// Whether the messages that it has just read must wait for a [look](Self::look). A single node without sessions runs its connections in the order in
    /// which they got input, as Redis does.
    pub(crate) fn is_look_due(&self) -> bool {
        if !self.node.has_plane.load(SeqCst) {
            return false;
        }
        let (due, own) = (self.node.looks.due(clock::now_ns()), 1 << self.index);
        self.unsure.set(due & !own);
        due & own != 0
    }

    /// Only for a spawned task: the runtime checks the sockets before it continues one that yields, and runs tasks in the order of their wake-ups.
    pub(crate) async fn look(&self) {
        let began = clock::now_ns();
        tokio::task::yield_now().await;
        // The tasks of links have only woken those of their lanes.
        super::run_after_ready_tasks().await;
        self.node.looks.0[self.index].fetch_max(began, SeqCst);
    }

    /// The other shards that have a subscriber of a message, or may be about to.
    pub(super) fn others_for(&self, message: Message<'_>) -> ShardSet {
        let interested = if Notice::of(message).is_some() {
            u64::MAX.unbounded_shr(u64::BITS - self.node.settings.shards as u32)
        } else {
            self.node.directory.interested(message.kind, message.channel)
        };
        interested & !(1 << self.index) | self.unsure.get()
    }
}
