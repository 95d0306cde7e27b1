//! Holds back messages for a connection until the reply to its current command.
//!
//! A message inside the array of EXEC would violate the protocol: RESP3 allows pushes only between replies.
//! Messages therefore wait for the reply, as in [Redis 7.2](https://github.com/redis/redis/pull/12326).
//! Deliveries are not affected: meanwhile they use a different outbox.

use super::{Hub, Seat, mark_dirty};

impl Hub {
    /// Holds back messages for `seat` until [`release_messages`](Self::release_messages); replies continue.
    /// Returns false if another command already does so.
    pub fn hold_messages(&mut self, seat: Seat) -> bool {
        let client = &mut self.clients[seat];
        if client.replies.is_some() {
            return false;
        }
        client.replies = Some(Box::new(std::mem::take(&mut client.outbox)));
        true
    }

    /// Like [`hold_messages`](Self::hold_messages), if `seat` has ever had a subscription.
    pub fn hold_messages_of_subscriber(&mut self, seat: Seat) -> bool {
        self.clients[seat].subscriptions.is_some() && self.hold_messages(seat)
    }

    /// Stops messages to `seat`, but not replies, whatever it is subscribed to: its connection is about to be closed, and ending its
    /// subscriptions may take a while.
    pub fn silence(&mut self, seat: Seat) {
        self.hold_messages(seat);
        self.clients[seat].is_silenced = true;
    }

    /// Whether [`silence`](Self::silence) has been called for `seat`.
    pub fn is_silenced(&self, seat: Seat) -> bool {
        self.clients[seat].is_silenced
    }

    /// Appends the messages after the reply.
    pub fn release_messages(&mut self, seat: Seat) {
        let client = &mut self.clients[seat];
        if client.is_silenced {
            return;
        }
        if let Some(replies) = client.replies.take() {
            let messages = std::mem::replace(&mut client.outbox, *replies);
            client.outbox.join(messages);
            mark_dirty(client, seat, &mut self.dirty);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use ahash::RandomState;

    use crate::{Hub, Message, SubscriptionKind};

    fn waiting(hub: &Hub, seat: usize) -> String {
        let mut slices = [IoSlice::new(&[]); 16];
        let filled = hub.outbox(seat).slices(&mut slices);
        slices[..filled].iter().map(|slice| String::from_utf8_lossy(slice).into_owned()).collect()
    }

    #[test]
    fn messages_are_sent_after_the_reply() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let seat = hub.connect();
        assert!(!hub.hold_messages_of_subscriber(seat), "it gets no messages");
        hub.subscribe(seat, SubscriptionKind::Channel, b"c");
        hub.append(seat, b"before ");
        assert!(hub.hold_messages_of_subscriber(seat) && !hub.hold_messages(seat));
        let large = vec![b'x'; 20_000];
        assert_eq!(hub.publish(Message::new(b"c", b"small")), 1);
        assert_eq!(hub.publish(Message::new(b"c", &large)), 1);
        hub.append(seat, b"reply ");
        assert_eq!(waiting(&hub, seat), "before reply ");
        hub.advance(seat, 3);
        hub.release_messages(seat);
        let all = waiting(&hub, seat);
        assert!(
            all.starts_with("ore reply *3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$5\r\nsmall\r\n*3\r\n"),
            "{all}"
        );
        assert_eq!(all.len(), hub.outbox(seat).pending_bytes());
        hub.silence(seat);
        let held = hub.held_bytes();
        hub.publish(Message::new(b"c", b"small"));
        assert_eq!(hub.held_bytes(), held, "nobody will read it");
        hub.append(seat, b" last reply");
        hub.release_messages(seat);
        assert_eq!(waiting(&hub, seat), all + " last reply");
        hub.unsubscribe(seat, SubscriptionKind::Channel, b"c");
        hub.disconnect(seat);
        hub.publish(Message::new(b"c", b""));
        assert_eq!(hub.held_bytes(), 0, "nothing is left of what waited");
    }
}
