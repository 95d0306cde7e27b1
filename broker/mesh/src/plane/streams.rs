//! The streams of messages with the other members of the view, in both directions.

use std::{cell::Cell, collections::HashMap, rc::Rc};

use tokio::{sync::Notify, task::AbortHandle};

use super::NodeIncarnation;

/// The stream of messages from an incarnation of another node.
#[derive(Debug)]
struct Source {
    /// The index by which shards refer to the origin.
    slot: u64,
    /// Signals that there is something to acknowledge.
    acks: Rc<Notify>,
    /// Whether messages have arrived since the last flush.
    has_unacknowledged: Cell<bool>,
    /// The task that reads its stream.
    reader: Option<AbortHandle>,
}

impl Drop for Source {
    fn drop(&mut self) {
        self.reader.iter().for_each(AbortHandle::abort);
    }
}

/// A peer that gets messages.
#[derive(Debug)]
struct Target {
    has_more: Rc<Notify>,
    writer: AbortHandle,
}

impl Drop for Target {
    fn drop(&mut self) {
        self.writer.abort();
    }
}

/// The streams. Removing one ends its task.
#[derive(Debug, Default)]
pub(super) struct Streams {
    sources: HashMap<NodeIncarnation, Source>,
    slots: HashMap<u64, NodeIncarnation>,
    next_slot: u64,
    targets: HashMap<NodeIncarnation, Target>,
}

impl Streams {
    /// Ends all streams.
    pub(super) fn clear(&mut self) {
        self.sources.clear();
        self.slots.clear();
        self.targets.clear();
    }

    /// Ends the streams with an incarnation.
    pub(super) fn end(&mut self, key: NodeIncarnation) {
        if let Some(source) = self.sources.remove(&key) {
            self.slots.remove(&source.slot);
        }
        self.targets.remove(&key);
    }

    /// Expects a stream from an incarnation.
    pub(super) fn expect(&mut self, key: NodeIncarnation) {
        self.next_slot += 1;
        self.slots.insert(self.next_slot, key);
        self.sources.insert(
            key,
            Source {
                slot: self.next_slot,
                acks: Rc::default(),
                has_unacknowledged: Cell::default(),
                reader: None,
            },
        );
    }

    /// The task `reader` reads the stream of an expected incarnation. There is one stream at a time: the newest, because the origin
    /// opens another one only after the previous has failed.
    pub(super) fn read_with(&mut self, key: NodeIncarnation, reader: AbortHandle) {
        match self.sources.get_mut(&key) {
            Some(source) => drop(source.reader.replace(reader).inspect(AbortHandle::abort)),
            None => reader.abort(),
        }
    }

    /// The index of an expected incarnation, and the signal that there is something to acknowledge to it.
    pub(super) fn source(&self, key: NodeIncarnation) -> Option<(u64, Rc<Notify>)> {
        self.sources.get(&key).map(|source| (source.slot, Rc::clone(&source.acks)))
    }

    /// The incarnation with this index.
    pub(super) fn origin(&self, slot: u64) -> Option<NodeIncarnation> {
        self.slots.get(&slot).copied()
    }

    /// Messages of an incarnation must be acknowledged at the next flush.
    pub(super) fn note_unacknowledged(&self, key: NodeIncarnation) {
        self.sources.get(&key).into_iter().for_each(|source| source.has_unacknowledged.set(true));
    }

    /// Whether there is something to acknowledge.
    pub(super) fn has_unacknowledged(&self) -> bool {
        self.sources.values().any(|source| source.has_unacknowledged.get())
    }

    /// Acknowledges the messages that have arrived.
    pub(super) fn acknowledge(&self) {
        let due = self.sources.values().filter(|source| source.has_unacknowledged.take());
        due.for_each(|source| source.acks.notify_one());
    }

    /// The task `writer` sends messages to an incarnation, and waits for `has_more`. It replaces the previous one.
    pub(super) fn write_with(&mut self, key: NodeIncarnation, has_more: Rc<Notify>, writer: AbortHandle) {
        self.targets.insert(key, Target { has_more, writer });
    }

    /// Sends nothing more to an incarnation. Returns false if it got nothing before.
    pub(super) fn stop_writing(&mut self, key: NodeIncarnation) -> bool {
        self.targets.remove(&key).is_some()
    }

    /// There are messages to send.
    pub(super) fn send(&self) {
        self.targets.values().for_each(|target| target.has_more.notify_one());
    }
}
