//! Limits for a turn of a shard's event loop, which first reads and then writes.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    task::{Poll, Waker},
    time::Instant,
};

use carillon_hub::SHARED_BYTES_MIN;

use crate::Shard;

/// Approximate limit for a read: four payloads of 16 KiB. Messages that are read together need fewer writes.
/// But copying is slower for data that does not fit into the CPU caches. CPU time for each delivery, with 16
/// messages in flight to ten subscribers and reads of 16, 32, 64, 128 and 256 KiB: 6.9, 5.0, 4.3, 5.1 and 6.1
/// µs for payloads of 16 KiB; 1.08 (64) and 1.16 µs (256) for 4 KiB; no difference for 1 KiB.
pub(crate) const READ_BYTES: usize = 64 * 1024;

/// After this many bytes in a turn, later reads are short. Otherwise hundreds of busy clients would make a
/// turn of tens of MiB, for which all others wait.
const READ_IN_A_TURN_BYTES_MAX: usize = 1024 * 1024;

/// Size of a short read, as in Redis.
const SHORT_READ_BYTES: usize = 16 * 1024;

/// A turn ends after this many deliveries, which take a millisecond or two. It limits how much a publisher
/// with many subscribers and messages in flight delays all others.
const DELIVERIES_IN_A_TURN_MAX: u64 = 16 * 1024;

/// A turn with a message to many subscribers lasts until there are this many such messages. Each subscriber needs a write in any case, which
/// takes much longer than another message. With 10,000 subscribers and 16 messages in flight, a delivery took 2.5 µs without this, and
/// redis-server 1.0 µs.
const MESSAGES_FOR_A_WRITE: u64 = 16;

/// A turn ends after it has copied this many bytes to outboxes: they stay in memory until its end.
pub(super) const COPIED_IN_A_TURN_MAX: usize = 32 * 1024 * 1024;

/// A turn ends after this many arguments of long requests: each can be a subscription, or cause a kilobyte of
/// a reply.
const ARGUMENTS_IN_A_TURN_MAX: usize = 1024;

/// Shorter requests do not count.
const LONG_REQUEST_LEN: usize = 64;

/// A turn ends after this many bytes of long replies. Hundreds of clients may request them in the same turn,
/// and all are stored until its end.
const REPLIED_IN_A_TURN_MAX: usize = 4 * 1024 * 1024;

/// Shorter replies to the commands of one read do not count.
const LONG_REPLIES_BYTES: usize = 16 * 1024;

/// The work since the last end of a turn.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turn {
    /// The arrival of the first message.
    pub(crate) start: Option<Instant>,
    pub(crate) delivered: u64,
    /// The highest number of subscribers of a message.
    subscribers: u64,
    /// Bytes of all deliveries.
    pub(super) copied: usize,
    /// Arguments of executed long requests.
    arguments: usize,
    /// Read bytes.
    read: usize,
    /// Bytes of long replies.
    replied: usize,
    /// A client waits for the result of a request of this turn.
    pub(super) is_awaited: bool,
}

impl Turn {
    /// Whether the turn must end.
    pub(crate) fn is_over(&self) -> bool {
        self.delivered >= DELIVERIES_IN_A_TURN_MAX.max(MESSAGES_FOR_A_WRITE * self.subscribers)
            || self.copied >= COPIED_IN_A_TURN_MAX
            || self.arguments >= ARGUMENTS_IN_A_TURN_MAX
            || self.replied >= REPLIED_IN_A_TURN_MAX
    }
}

/// Connections that continue at the start of a turn. Each of them may use up the turn, and the others then wait again.
const CONTINUING_MAX: usize = 64;

/// With fewer waiting connections, the runtime must be asked to check the sockets.
const FEW: usize = 16;

/// Connections that wait for their turn, in the order in which they began to wait.
///
/// Without an order, some busy connections always ran first, and others never.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    wakers: RefCell<BTreeMap<u64, Waker>>,
    /// The next number.
    next: Cell<u64>,
}

impl Waiting {
    /// Whether the runtime would start so few tasks in a turn that it rarely checks the sockets.
    pub(super) fn are_few(&self) -> bool {
        self.wakers.borrow().len() < FEW
    }

    /// Lets those continue that have waited longest. Returns whether others are left.
    pub(super) fn let_continue(&self) -> bool {
        let mut wakers = self.wakers.borrow_mut();
        for _ in 0..CONTINUING_MAX {
            let Some((_, waker)) = wakers.pop_first() else { return false };
            waker.wake();
        }
        !wakers.is_empty()
    }
}

impl Shard {
    /// Returns at once while the turn lasts. Otherwise it returns in a later turn, after all connections that have waited
    /// longer.
    pub(crate) async fn wait_for_a_turn(&self) {
        if !self.turn.get().is_over() {
            return;
        }
        let number = self.waiting.next.replace(self.waiting.next.get() + 1);
        poll_fn(|context| {
            if !self.turn.get().is_over() {
                return Poll::Ready(());
            }
            self.waiting.wakers.borrow_mut().insert(number, context.waker().clone());
            self.schedule_flush();
            Poll::Pending
        })
        .await;
    }

    /// How many bytes the next read may have.
    pub(crate) fn read_room(&self) -> usize {
        if self.turn.get().read < READ_IN_A_TURN_BYTES_MAX { READ_BYTES } else { SHORT_READ_BYTES }
    }

    /// A client waits for the result of the current request.
    pub(crate) fn note_awaited(&self) {
        self.turn.set(Turn { is_awaited: true, ..self.turn.get() });
    }

    /// Counts replies of this size.
    pub(crate) fn note_replied(&self, bytes: usize) {
        if bytes >= LONG_REPLIES_BYTES {
            let turn = self.turn.get();
            self.turn.set(Turn { replied: turn.replied + bytes, ..turn });
            self.schedule_flush();
        }
    }

    /// Ends the turn, so that the current connection continues after those that wait. If it only yielded, it could overtake them for ever.
    pub(crate) fn end_turn_for_replies(&self) {
        self.note_replied(REPLIED_IN_A_TURN_MAX);
    }

    /// Counts read bytes. Ends the turn if there are many.
    pub(crate) fn note_read(&self, bytes: usize) {
        let turn = self.turn.get();
        let read = turn.read + bytes;
        self.turn.set(Turn { read, ..turn });
        if read >= READ_IN_A_TURN_BYTES_MAX {
            self.schedule_flush();
        }
    }

    /// Counts the arguments of a long request.
    pub(crate) fn note_arguments(&self, len: usize) {
        if len >= LONG_REQUEST_LEN {
            let turn = self.turn.get();
            self.turn.set(Turn { arguments: turn.arguments + len, ..turn });
            self.schedule_flush();
        }
    }

    /// Counts a message that was appended to outboxes, and schedules their writing: if the publisher wants no
    /// reply, nothing else does.
    #[inline]
    pub(crate) fn note_delivered(&self, receivers: u64, payload: &[u8]) {
        if receivers == 0 {
            return;
        }
        self.stats().delivered.add(receivers);
        let turn = self.turn.get();
        let start = turn.start.unwrap_or_else(Instant::now);
        let copied = if payload.len() < SHARED_BYTES_MIN { payload.len() } else { 0 };
        self.turn.set(Turn {
            start: Some(start),
            delivered: turn.delivered + receivers,
            subscribers: turn.subscribers.max(receivers),
            copied: turn.copied.saturating_add(receivers as usize * copied),
            ..turn
        });
        self.schedule_flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With 10,000 subscribers, each message once had its own turn and 10,000 writes.
    #[test]
    fn messages_to_thousands_of_subscribers_share_their_writes() {
        let after = |messages, subscribers, payload| Turn {
            delivered: messages * subscribers,
            subscribers,
            copied: (messages * subscribers) as usize * payload,
            ..Turn::default()
        };
        assert!(!after(15, 10_000, 64).is_over());
        assert!(after(16, 10_000, 64).is_over());
        assert!(after(4, 10_000, 1024).is_over(), "the outboxes would use too much memory");
        assert!(after(50, 100, 8 * 1024).is_over(), "the same");
        assert!(!after(1000, 10, 64).is_over() && after(2000, 10, 64).is_over());
    }
}
