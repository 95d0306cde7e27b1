//! Completed messages of a departed node, which only some subscribers must get.

use super::{Hub, Message, Seat, deliver_one};

impl Hub {
    /// Appends a message to the outboxes of its wanted subscribers, except those that get messages with
    /// numbers. It does not count receivers. Returns the number of copies.
    pub fn publish_to(&mut self, message: Message<'_>, is_wanted: impl Fn(Seat) -> bool) -> u64 {
        let Self { clients, tables, dirty, pool, frame, .. } = self;
        frame.clear();
        let mut receivers = 0;
        for (pattern, seats) in tables.hearing(message.kind, message.channel) {
            frame.encode(pattern, message);
            for seat in seats.iter().filter(|seat| is_wanted(*seat)) {
                deliver_one(&mut clients[seat], seat, frame, pool, dirty);
                receivers += 1;
            }
        }
        receivers
    }
}
