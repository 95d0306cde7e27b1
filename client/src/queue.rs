//! The queue of messages for a subscriber. Its limit is in bytes, because payloads differ in size by a factor
//! of a million.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::message::Pushed;

/// Overhead of a queued message, so that the limit also covers empty messages.
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// The sending side.
#[derive(Debug)]
pub(crate) struct QueueSender {
    messages: mpsc::UnboundedSender<Queued>,
    room: Arc<Semaphore>,
    bytes_max: u32,
}

/// The receiving side.
#[derive(Debug)]
pub(crate) struct QueueReceiver {
    messages: mpsc::UnboundedReceiver<Queued>,
}

/// A permit for the size of a message. The queued message holds it.
pub(crate) type Room = OwnedSemaphorePermit;

#[derive(Debug)]
struct Queued {
    pushed: Pushed,
    _room: Room,
}

pub(crate) fn queue(bytes_max: usize) -> (QueueSender, QueueReceiver) {
    let bytes_max = u32::try_from(bytes_max.clamp(1, Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX);
    // The channel itself is unbounded: every message holds a permit for its size.
    let (sender, receiver) = mpsc::unbounded_channel();
    let room = Arc::new(Semaphore::new(bytes_max as usize));
    (QueueSender { messages: sender, room, bytes_max }, QueueReceiver { messages: receiver })
}

impl QueueSender {
    /// A permit for this message, if there is room now. A message above the limit needs the whole queue.
    pub(crate) fn room_now(&self, pushed: &Pushed) -> Option<Room> {
        Arc::clone(&self.room).try_acquire_many_owned(self.weight(pushed)).ok()
    }

    /// Waits for a permit.
    pub(crate) async fn room(&self, pushed: &Pushed) -> Option<Room> {
        Arc::clone(&self.room).acquire_many_owned(self.weight(pushed)).await.ok()
    }

    /// Queues a message. Drops it if the subscriber is gone.
    pub(crate) fn push(&self, pushed: Pushed, room: Room) {
        let _ = self.messages.send(Queued { pushed, _room: room });
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.messages.is_closed()
    }

    /// Waits until the subscriber is dropped.
    pub(crate) async fn closed(&self) {
        self.messages.closed().await;
    }

    fn weight(&self, pushed: &Pushed) -> u32 {
        let bytes = pushed.bytes() + MESSAGE_OVERHEAD_BYTES;
        u32::try_from(bytes).unwrap_or(u32::MAX).min(self.bytes_max)
    }
}

impl QueueReceiver {
    /// The next message; `None` when the sender is dropped and all messages are read.
    pub(crate) async fn next(&mut self) -> Option<Pushed> {
        self.messages.recv().await.map(|queued| queued.pushed)
    }

    /// The next message, if one is queued.
    pub(crate) fn next_now(&mut self) -> Option<Pushed> {
        self.messages.try_recv().ok().map(|queued| queued.pushed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Message, Via};

    #[test]
    fn the_queue_is_limited_in_bytes_and_reading_frees_space() {
        let message = |len: usize| {
            Pushed::Message(Message { channel: "a".into(), payload: vec![0; len].into(), via: Via::Channel })
        };
        let (sender, mut receiver) = queue(1000);
        let room = sender.room_now(&message(800)).expect("is empty");
        sender.push(message(800), room);
        assert!(sender.room_now(&message(0)).is_none());
        assert_eq!(receiver.next_now().map(|pushed| pushed.bytes()), Some(801));
        assert!(sender.room_now(&message(100_000)).is_some(), "a larger one goes in alone");
    }
}
