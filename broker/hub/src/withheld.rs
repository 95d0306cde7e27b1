//! Withholds the output of a connection from a change of its subscriptions on, until a majority of the nodes knows the change.
//!
//! The connection's commands go on meanwhile. Each *round* with the other nodes frees the output from before its beginning, so a client
//! that never stops subscribing still gets its messages.

use super::{Client, Hub, Outbox, Seat, mark_replied};

/// The output that precedes the connection's usual outboxes.
#[derive(Debug, Default)]
pub(super) struct Withheld {
    /// Only this is written.
    pub(super) free: Outbox,
    /// The present round frees this.
    pub(super) in_round: Outbox,
    needs_round: bool,
}

impl Hub {
    /// Withholds the further output of `seat`. Returns false if it already waits for the next round.
    pub fn withhold(&mut self, seat: Seat) -> bool {
        let Client { withheld, replies, outbox, .. } = &mut self.clients[seat];
        let withheld = withheld.get_or_insert_with(|| {
            let free = std::mem::take(replies.as_deref_mut().unwrap_or(outbox));
            Box::new(Withheld { free, ..Withheld::default() })
        });
        !std::mem::replace(&mut withheld.needs_round, true)
    }

    /// A round begins that covers all changes of `seat` so far.
    pub fn begin_round(&mut self, seat: Seat) {
        let Client { withheld: Some(withheld), replies, outbox, .. } = &mut self.clients[seat] else {
            return;
        };
        withheld.in_round.join(std::mem::take(replies.as_deref_mut().unwrap_or(outbox)));
        withheld.needs_round = false;
    }

    /// That round has ended.
    pub fn end_round(&mut self, seat: Seat) {
        let client = &mut self.clients[seat];
        match client.withheld.as_deref_mut() {
            Some(Withheld { free, in_round, needs_round: true }) => {
                free.join(std::mem::take(in_round));
                mark_replied(client, seat, &mut self.dirty);
            }
            _ => self.stop_withholding(seat),
        }
    }

    /// Frees all output of `seat`.
    pub fn stop_withholding(&mut self, seat: Seat) {
        let client = &mut self.clients[seat];
        let Some(withheld) = client.withheld.take() else { return };
        let Withheld { mut free, in_round, .. } = *withheld;
        free.join(in_round);
        free.join(std::mem::take(client.for_replies()));
        *client.for_replies() = free;
        mark_replied(client, seat, &mut self.dirty);
    }

    /// The size of the [`outbox`](Self::outbox) of `seat`, if nothing were withheld.
    #[inline]
    pub fn unsent_bytes(&self, seat: Seat) -> usize {
        let client = &self.clients[seat];
        client.withheld_bytes() + client.replies.as_deref().unwrap_or(&client.outbox).pending_bytes()
    }
}

impl Client {
    #[inline]
    pub(super) fn withheld_bytes(&self) -> usize {
        self.withheld.as_ref().map_or(0, |held| held.free.pending_bytes() + held.in_round.pending_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use ahash::RandomState;

    use crate::Hub;

    fn write(hub: &mut Hub, seat: usize) -> String {
        let mut slices = [IoSlice::new(&[]); 16];
        let filled = hub.outbox(seat).slices(&mut slices);
        let text: String = slices[..filled].iter().map(|slice| String::from_utf8_lossy(slice)).collect();
        hub.advance(seat, text.len());
        text
    }

    /// A session that is refused, and tries again on its connection, has asked for the same round twice.
    #[test]
    fn a_round_that_begins_twice_loses_nothing() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let seat = hub.connect();
        assert!(hub.withhold(seat));
        hub.stop_withholding(seat);
        assert!(hub.withhold(seat));
        hub.append(seat, b"gap");
        (0..2).for_each(|_| hub.begin_round(seat));
        (0..2).for_each(|_| hub.end_round(seat));
        assert_eq!(write(&mut hub, seat), "gap");
    }

    #[test]
    fn each_round_frees_what_came_before_it() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let seat = hub.connect();
        hub.append(seat, b"before");
        assert!(hub.withhold(seat) && !hub.withhold(seat));
        hub.append(seat, b"first");
        hub.begin_round(seat);
        assert!(hub.withhold(seat));
        hub.append(seat, b"second");
        assert_eq!((hub.unsent_bytes(seat), &write(&mut hub, seat)[..]), (17, "before"));
        hub.end_round(seat);
        assert_eq!(write(&mut hub, seat), "first");
        hub.begin_round(seat);
        hub.append(seat, b" after");
        assert_eq!(write(&mut hub, seat), "");
        hub.end_round(seat);
        assert_eq!(write(&mut hub, seat), "second after");
        hub.disconnect(seat);
        assert_eq!(hub.held_bytes(), 0);
    }
}
