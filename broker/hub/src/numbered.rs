//! Connections that get messages with numbers. The data plane delivers to them when the number is known; the
//! ordinary path only counts them. `docs/RESUME.md` describes the protocol.

use carillon_proto::{
    notice::Notice,
    pipe::Delivery,
    position::{Gap, Label, Position, Stamp},
    resp::{Encoder, Protocol},
};

use super::{
    ChannelKind, Client, Hub, Message, Numbered, SHARED_BYTES_MIN, Seat, SubscriptionKind,
    frame::MessageFrame, mark_dirty, outbox::BufferPool,
};

/// The first word of a message.
fn head(kind: ChannelKind) -> &'static str {
    match kind {
        ChannelKind::Channel => "carillon-message",
        ChannelKind::Shard => "carillon-smessage",
    }
}

/// A message with its numbers. Each form is created at most once: for sockets, and for clients in this
/// process.
struct NumberedMessage<'a> {
    frame: &'a mut MessageFrame,
    kind: ChannelKind,
    /// Channel and payload.
    message: (&'a [u8], &'a [u8]),
    label: &'a Label,
    is_encoded: bool,
    delivery: Option<Delivery>,
}

impl<'a> NumberedMessage<'a> {
    fn new(
        frame: &'a mut MessageFrame,
        kind: ChannelKind,
        message: (&'a [u8], &'a [u8]),
        label: &'a Label,
    ) -> Self {
        frame.clear_numbered();
        Self { frame, kind, message, label, is_encoded: false, delivery: None }
    }

    /// The next connection has other matching subscriptions.
    fn forget_form(&mut self) {
        (self.is_encoded, self.delivery) = (false, None);
        self.frame.forget_head();
    }

    /// Appends the message to an outbox. `by` must stay the same until the next call of
    /// [`forget_form`](Self::forget_form).
    fn deliver(&mut self, by: &[Option<&[u8]>], client: &mut Client, pool: &mut BufferPool) {
        let Self { frame, kind, message, label, is_encoded, delivery } = self;
        if client.is_silenced {
            return;
        }
        client.last_serial = client.last_serial.and(Some(0));
        if client.takes_values {
            let is_shard = *kind == ChannelKind::Shard;
            let delivery = delivery.get_or_insert_with(|| frame.delivery(is_shard, label, by, *message));
            client.outbox.append_message(delivery.clone());
            return;
        }
        if !std::mem::replace(is_encoded, true) {
            frame.encode_numbered(head(*kind), label, by, *message);
        }
        self.append_to(client, pool);
    }

    #[inline]
    fn append_to(&mut self, client: &mut Client, pool: &mut BufferPool) {
        if client.lane.is_some() {
            self.frame.append_to_lane(&mut client.outbox, pool);
        } else {
            self.frame.append_to(&mut client.outbox, Protocol::Resp3, pool);
        }
    }

    /// The same without the numbers.
    fn continue_batch(&mut self, pattern: Option<&[u8]>, client: &mut Client, pool: &mut BufferPool) {
        if !std::mem::replace(&mut self.is_encoded, true) {
            let (channel, payload) = self.message;
            self.frame.encode(pattern, Message { kind: self.kind, channel, payload });
        }
        self.append_to(client, pool);
    }
}

impl Hub {
    /// Sets whether `seat`, which must not have subscriptions, gets messages with numbers.
    pub fn set_numbered(&mut self, seat: Seat, is_numbered: bool) {
        debug_assert!(!self.counts(seat).any(), "its subscriptions are in one table or in the other");
        self.clients[seat].numbered = if is_numbered { Numbered::Live } else { Numbered::No };
    }

    /// From now on, `seat` gets the numbers only for the first message of a [batch](Label::next). The others have Redis's form.
    pub fn send_batches(&mut self, seat: Seat) {
        let client = &mut self.clients[seat];
        client.last_serial = (!client.takes_values).then_some(0);
    }

    /// Whether `seat` gets messages with numbers.
    pub fn is_numbered(&self, seat: Seat) -> bool {
        self.clients[seat].numbered != Numbered::No
    }

    /// Whether `seat` has subscribed to exactly this name.
    pub fn has_name(&self, seat: Seat, kind: SubscriptionKind, name: &[u8]) -> bool {
        let tables = if self.is_numbered(seat) { &self.numbered } else { &self.tables };
        tables.find(kind, name).is_some_and(|id| tables.names(kind).subscribers(id).contains(seat))
    }

    /// The connection of each subscription that a message on this channel reaches, with or without numbers.
    pub fn hearing(&self, kind: ChannelKind, channel: &[u8]) -> Vec<Seat> {
        let all = [&self.tables, &self.numbered].into_iter().flat_map(|tables| tables.hearing(kind, channel));
        all.flat_map(|(_, seats)| seats.iter()).collect()
    }

    /// Whether new messages for `seat` are held back.
    pub fn is_replaying(&self, seat: Seat) -> bool {
        self.clients[seat].numbered == Numbered::Replaying
    }

    /// Sets whether new messages for `seat` are held back, because it gets recent ones first.
    pub fn set_replaying(&mut self, seat: Seat, is_replaying: bool) {
        let client = &mut self.clients[seat];
        if client.numbered != Numbered::No {
            client.numbered = if is_replaying { Numbered::Replaying } else { Numbered::Live };
        }
    }

    /// Delivers a message with its number to the connections that want numbers. Each gets it once, with all
    /// matching subscriptions: between two copies it could lose its connection, and its position would then
    /// cover both.
    pub fn publish_numbered(&mut self, Message { kind, channel, payload }: Message<'_>, label: &Label) {
        self.largest_backlog = 0;
        if self.numbered_subscriptions == 0 {
            return;
        }
        let Self { clients, numbered, frame, pool, dirty, largest_backlog, last_label, serial, .. } = self;
        let mut hearing = numbered.hearing(kind, channel).peekable();
        let Some((by, seats)) = hearing.next() else { return };
        let mut note_output = |client: &mut Client, seat| {
            mark_dirty(client, seat, dirty);
            *largest_backlog = (*largest_backlog).max(client.outbox.pending_bytes());
        };
        let is_live = |client: &Client| client.numbered == Numbered::Live && !client.is_silenced;
        let mut message = NumberedMessage::new(frame, kind, (channel, payload), label);
        if hearing.peek().is_none() {
            // A sidecar reads the head of a long message apart from its payload, and knows only the form with numbers for that.
            let is_next = last_label.replace(*label).is_some_and(|last| last.next() == *label)
                && payload.len() < SHARED_BYTES_MIN;
            *serial += if is_next { 1 } else { 2 };
            // One form after the other, so that each is encoded once.
            for seat in seats.iter() {
                let client = &mut clients[seat];
                if is_live(client) && client.last_serial == Some(*serial - 1) {
                    message.continue_batch(by, client, pool);
                    client.last_serial = Some(*serial);
                    note_output(client, seat);
                }
            }
            message.forget_form();
            for seat in seats.iter() {
                let client = &mut clients[seat];
                if is_live(client) && client.last_serial != Some(*serial) {
                    message.deliver(&[by], client, pool);
                    client.last_serial = client.last_serial.and(Some(*serial));
                    note_output(client, seat);
                }
            }
            return;
        }
        let first = seats.iter().map(|seat| (seat, by));
        let others = hearing.flat_map(|(by, seats)| seats.iter().map(move |seat| (seat, by)));
        let mut all: Vec<(Seat, Option<&[u8]>)> = first.chain(others).collect();
        all.sort_unstable();
        let by_of = |same: &[(Seat, _)]| same.iter().map(|(_, by)| *by).collect::<Vec<Option<&[u8]>>>();
        let mut forms: Vec<_> =
            all.chunk_by(|one, other| one.0 == other.0).map(|same| (by_of(same), same[0].0)).collect();
        forms.sort_unstable();
        for same in forms.chunk_by(|one, other| one.0 == other.0) {
            message.forget_form();
            for (by, seat) in same {
                if is_live(&clients[*seat]) {
                    message.deliver(by, &mut clients[*seat], pool);
                    note_output(&mut clients[*seat], *seat);
                }
            }
        }
    }

    /// Delivers a recent message to `seat`, if that has a matching subscription that `is_due`. Returns whether it has. A message that
    /// was too long is a gap.
    pub fn replay(
        &mut self,
        seat: Seat,
        Message { kind, channel, payload }: Message<'_>,
        label: &Label,
        is_due: impl Fn(SubscriptionKind, &[u8]) -> bool,
    ) -> bool {
        let lost = match Notice::of(Message { kind, channel, payload }) {
            Some(Notice::TooLong { kind, channel, .. }) => Some((kind, channel)),
            Some(Notice::Count(_)) => return false,
            None => None,
        };
        let (kind, channel) = lost.unwrap_or((kind, channel));
        let hearing = self.numbered.hearing(kind, channel).filter(|(pattern, seats)| {
            seats.contains(seat)
                && match (pattern, kind) {
                    (Some(pattern), _) => is_due(SubscriptionKind::Pattern, pattern),
                    (None, ChannelKind::Channel) => is_due(SubscriptionKind::Channel, channel),
                    (None, ChannelKind::Shard) => is_due(SubscriptionKind::ShardChannel, channel),
                }
        });
        let mut by: Vec<Option<&[u8]>> = hearing.map(|(by, _)| by).collect();
        if by.is_empty() {
            return false;
        }
        if lost.is_some() {
            let Stamp { origin, number } = label.stamp;
            self.tell_gap(seat, &Gap { origin, first: number, last: Some(number) });
            return true;
        }
        by.sort_unstable();
        let client = &mut self.clients[seat];
        let mut message = NumberedMessage::new(&mut self.frame, kind, (channel, payload), label);
        if client.lane.is_some() && payload.len() >= SHARED_BYTES_MIN {
            message.frame.share_replayed(payload);
        }
        message.deliver(&by, client, &mut self.pool);
        mark_dirty(client, seat, &mut self.dirty);
        true
    }

    /// Reports missing messages to `seat`.
    pub fn tell_gap(&mut self, seat: Seat, gap: &Gap) {
        self.reply(seat, |reply| {
            let mut push = reply.in_resp3();
            push.push(4);
            push.bulk("carillon-gap");
            push.bulk(gap.origin.to_string());
            push.integer(gap.first);
            match gap.last {
                Some(last) => push.integer(last),
                None => push.null(),
            }
        });
    }

    /// Sends the node's position to `seat`.
    pub fn tell_position(&mut self, seat: Seat, position: &Position) {
        self.push_position(seat, "carillon-position", position);
    }

    /// Tells `seat`, which is refused for a gap, from where the node has all messages.
    pub fn tell_position_after_gap(&mut self, seat: Seat, position: &Position) {
        self.push_position(seat, "carillon-after-gap", position);
    }

    fn push_position(&mut self, seat: Seat, name: &str, position: &Position) {
        self.reply(seat, |reply| {
            let mut push = reply.in_resp3();
            push.push(3);
            push.bulk(name);
            push.integer(position.epoch);
            push.array(2 * position.seen.len());
            for stamp in &position.seen {
                push.bulk(stamp.origin.to_string());
                push.integer(stamp.number);
            }
        });
    }

    /// The same, unless it would overtake messages that are held back or left out.
    pub fn tell_position_if_live(&mut self, seat: Seat, position: &Position) {
        let client = &self.clients[seat];
        if client.numbered == Numbered::Live && client.replies.is_none() && !client.is_silenced {
            self.tell_position(seat, position);
        }
    }

    /// The same for all subscribers that get numbers. Returns whether there are any.
    pub fn tell_position_to_all(&mut self, position: &Position) -> bool {
        let is_wanted = |seat: &Seat| self.is_numbered(*seat) && self.counts(*seat).any();
        let seats: Vec<Seat> = self.clients.iter().map(|(seat, _)| seat).filter(is_wanted).collect();
        seats.iter().for_each(|seat| self.tell_position_if_live(*seat, position));
        !seats.is_empty()
    }

    /// Appends a push for a relay. Like a message, it never interrupts a reply.
    pub fn notify(&mut self, seat: Seat, write: impl FnOnce(&mut Encoder<'_>)) {
        let client = &mut self.clients[seat];
        client.outbox.append(&mut self.pool, |buffer| write(&mut Encoder::new(buffer, Protocol::Resp3)));
        mark_dirty(client, seat, &mut self.dirty);
    }

    /// Whether all output of `seat` is written, and no reply has begun.
    pub fn is_between_replies(&self, seat: Seat) -> bool {
        self.clients[seat].replies.is_none() && self.unsent_bytes(seat) == 0
    }

    /// Whether the protocol of `seat` supports numbers, which need pushes.
    pub fn can_be_numbered(&self, seat: Seat) -> bool {
        self.clients[seat].protocol == Protocol::Resp3
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use ahash::RandomState;
    use carillon_proto::{
        pipe::Piece,
        position::{Origin, Publication, Stamp},
    };

    use super::*;
    use crate::SubscriptionKind;

    fn text(hub: &Hub, seat: Seat) -> String {
        let mut slices = [std::io::IoSlice::new(&[]); 8];
        let filled = hub.outbox(seat).slices(&mut slices);
        slices[..filled].iter().map(|slice| String::from_utf8_lossy(slice)).collect()
    }

    #[test]
    fn subscribers_with_positions_are_counted_and_get_each_message_once() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let (plain, numbered, held) = (hub.connect(), hub.connect(), hub.connect());
        for seat in [numbered, held] {
            hub.set_protocol(seat, Protocol::Resp3);
            hub.set_numbered(seat, true);
        }
        hub.set_replaying(held, true);
        for seat in [plain, numbered, held] {
            hub.subscribe(seat, SubscriptionKind::Channel, b"news");
        }
        hub.subscribe(numbered, SubscriptionKind::Pattern, b"n*");
        assert_eq!(hub.publish(Message::new(b"news", b"x")), 4);
        assert_eq!(hub.subscribers(ChannelKind::Channel, b"news").len(), 4);
        assert!(text(&hub, plain).contains("message"));
        assert_eq!((text(&hub, numbered), text(&hub, held)), (String::new(), String::new()));

        let label = Label::from(Stamp { origin: Origin { node: 7, incarnation: 1 }, number: 42 });
        hub.publish_numbered(Message::new(b"news", b"x"), &label);
        let expected = ">6\r\n$16\r\ncarillon-message\r\n$18\r\n7-0000000000000001\r\n:42\r\n\
                        *2\r\n_\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\nx\r\n";
        assert_eq!(text(&hub, numbered), expected);
        assert_eq!(text(&hub, held), "", "it is given recent ones first");
        assert!(!hub.replay(held, Message::new(b"news", b"x"), &label, |_, _| false), "it has joined later");
        assert!(hub.replay(held, Message::new(b"news", b"x"), &label, |_, _| true));
        assert!(!hub.replay(held, Message::new(b"other", b"x"), &label, |_, _| true), "not subscribed to it");
        assert_eq!(text(&hub, held), expected.replace("*2", "*1").replace("$2\r\nn*\r\n", ""));

        let label = Label { publication: Some(Publication { publisher: 5, number: 6 }), ..label };
        hub.publish_numbered(Message::new(b"news", b"x"), &label);
        let expected = expected.replace(">6", ">8").replace("$4\r\nnews", ":5\r\n:6\r\n$4\r\nnews");
        assert!(text(&hub, numbered).ends_with(&expected));
    }

    #[test]
    fn only_the_first_message_of_a_batch_has_numbers() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let seats @ [all, some, _without_batches] = [(); 3].map(|()| hub.connect());
        for seat in seats {
            hub.set_numbered(seat, true);
            hub.subscribe(seat, SubscriptionKind::Channel, b"a");
        }
        hub.subscribe(all, SubscriptionKind::Channel, b"b");
        hub.subscribe(all, SubscriptionKind::Channel, b"c");
        hub.subscribe(all, SubscriptionKind::Pattern, b"c*");
        hub.send_batches(all);
        hub.send_batches(some);
        let label = |number, publication| Label {
            stamp: Stamp { origin: Origin { node: 7, incarnation: 1 }, number },
            publication: Some(Publication { publisher: 5, number: publication }),
        };
        let messages = [("a", 1), ("a", 2), ("b", 3), ("a", 4), ("a", 9), ("c", 10), ("a", 11), ("a", 12)];
        for (number, (channel, publication)) in (1..).zip(messages) {
            hub.publish_numbered(Message::new(channel.as_bytes(), b"x"), &label(number, publication));
        }
        hub.replay(all, Message::new(b"a", b"x"), &label(1, 1), |_, _| true);
        hub.publish_numbered(Message::new(b"a", b"x"), &label(9, 13));
        // The number of fields of each push.
        let fields = |seat| text(&hub, seat).split('>').filter_map(|push| push.get(..1)).collect::<String>();
        assert_eq!(seats.map(fields), ["8333888388", "8388833", "8888888"]);
    }

    /// A connection that was being closed got some of the last messages, or a newer position, and its client resumed after them.
    #[test]
    fn a_silenced_connection_gets_neither_messages_nor_positions() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let seat = hub.connect();
        hub.set_protocol(seat, Protocol::Resp3);
        hub.set_numbered(seat, true);
        hub.subscribe(seat, SubscriptionKind::Channel, b"news");
        let position = Position { epoch: 1, seen: Vec::new() };
        assert!(hub.tell_position_to_all(&position));
        let before = text(&hub, seat);
        hub.silence(seat);
        let label = Label::from(Stamp { origin: Origin { node: 7, incarnation: 1 }, number: 42 });
        hub.publish_numbered(Message::new(b"news", b"x"), &label);
        hub.tell_position_to_all(&position);
        assert_eq!(text(&hub, seat), before);
    }

    #[test]
    fn in_process_clients_share_one_copy_of_a_message() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let seats = [hub.connect_for_values(), hub.connect_for_values(), hub.connect()];
        for seat in seats {
            hub.set_protocol(seat, Protocol::Resp3);
            hub.set_numbered(seat, true);
            hub.subscribe(seat, SubscriptionKind::Channel, b"news");
        }
        let label = Label::from(Stamp { origin: Origin { node: 7, incarnation: 1 }, number: 42 });
        for len in [10, 100_000] {
            let payload = vec![b'x'; len];
            hub.publish_numbered(Message::new(b"news", &payload), &label);
            let payloads = [seats[0], seats[1]].map(|seat| {
                let mut pieces = VecDeque::new();
                assert!(hub.take_pieces(seat, usize::MAX, &mut pieces) > len);
                let Some(Piece::Message(message)) = pieces.pop_back() else { panic!("{pieces:?}") };
                assert_eq!(
                    (message.label, &*message.by, &message.channel[..]),
                    (label, &[None][..], &b"news"[..])
                );
                assert!(pieces.is_empty() && hub.outbox(seat).is_empty());
                message.payload
            });
            assert_eq!(payloads[0], payload);
            assert_eq!(payloads[0].as_ptr(), payloads[1].as_ptr());
        }
        assert!(text(&hub, seats[2]).starts_with(">6\r\n$16\r\ncarillon-message"));
        hub.publish_numbered(Message::new(b"other", b""), &label);
        hub.discard_outbox(seats[2]);
        // The hub keeps the last large payload until the next message.
        hub.publish_numbered(Message::new(b"news", b""), &label);
        seats.into_iter().for_each(|seat| hub.discard_outbox(seat));
        assert_eq!(seats.map(|seat| hub.held_by(seat) - 168), [0, 0, 0], "but for the subscriptions");
    }
}
