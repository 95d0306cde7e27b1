//! Turns the outboxes of a sidecar's clients into the frames of its link, so that each message crosses once.
//!
//! These outboxes hold references to [common](Common) pieces instead of copies. A *round* merges them by the order of the messages. All
//! lanes that wait at the same piece get it in one frame.

use std::collections::BTreeMap;

use ahash::HashMap;
use carillon_proto::link::{self, CONTENT_BYTES_MAX, Kind, LANE_ROUND_BYTES, LaneId, POD_ROUND_BYTES};

use super::{
    Client, Hub, Seat,
    outbox::{Common, Front, Order},
};

/// A lane may send this much in each round, whatever its pod has used: enough for a reply or a sign of life.
const LANE_ROUND_BYTES_MIN: usize = 1024;

/// A frame takes further messages up to this size. The sidecar copies a frame for each client, just before it writes to it.
const BATCH_BYTES_MAX: usize = 16 * 1024;

/// A lane without credit still gets the messages that another lane gets, until it is this far behind. The sidecar has their bytes anyway,
/// and later they would cross again.
const OVERDRAFT_BYTES_MAX: i64 = 32 * 1024 * 1024;

/// About what the sidecar needs to queue a frame for a lane. A lane without credit may fill its first window with that once more.
const QUEUED_FRAME_BYTES: u32 = 32;

/// The hub's state of a connection in a link.
#[derive(Debug)]
pub(super) struct Lane {
    id: LaneId,
    pod: u32,
    credit: i64,
    /// The pieces that it has got since it last had credit, and their limit.
    overdrawn: (u32, u32),
    /// Bytes in the present round.
    sent: usize,
}

/// Each pod has a share of a round for each of these, so that long data of one kind does not delay the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum DataKind {
    Replies,
    Messages,
    Payloads,
}

/// A common piece, and the bytes of it that a lane has got.
type Place = (Order, usize);

/// The frames of one round.
struct Round<'a> {
    out: &'a mut Vec<u8>,
    used: HashMap<(u32, DataKind), usize>,
    /// The lanes and the content of the last `Data` frame, which the next message may join.
    batch: (Vec<LaneId>, Vec<u8>),
}

impl Hub {
    /// Adds a connection in a link, which belongs to this pod and may get this many bytes.
    pub fn connect_lane(&mut self, id: LaneId, pod: u32, credit: u32) -> Seat {
        let lane =
            Lane { id, pod, credit: credit.into(), overdrawn: (0, credit / QUEUED_FRAME_BYTES), sent: 0 };
        self.clients.insert(Client { lane: Some(Box::new(lane)), ..Client::default() })
    }

    /// The lane at `seat` may get more bytes.
    pub fn add_credit(&mut self, seat: Seat, more: u32) {
        let lane = self.clients[seat].lane_mut();
        lane.credit = lane.credit.saturating_add(more.into());
    }

    /// The bytes that the lane at `seat` has got in the last round.
    pub fn sent_in_round(&self, seat: Seat) -> usize {
        self.clients[seat].lane.as_ref().map_or(0, |lane| lane.sent)
    }

    /// Moves a fair share of the outboxes of these lanes to `out`. The seats must differ, and belong to one link.
    pub fn write_round(&mut self, seats: impl Iterator<Item = Seat>, out: &mut Vec<u8>) {
        let used = HashMap::with_hasher(self.hasher.clone());
        let mut round = Round { out, used, batch: (Vec::new(), Vec::with_capacity(BATCH_BYTES_MAX)) };
        let mut waiting: BTreeMap<Place, Vec<Seat>> = BTreeMap::new();
        for seat in seats {
            self.clients[seat].lane_mut().sent = 0;
            if let Some(place) = self.write_replies(seat, &mut round) {
                waiting.entry(place).or_default().push(seat);
            }
        }
        let mut ids = Vec::new();
        while let Some((_, mut group)) = waiting.pop_first() {
            let Some(len) = self.write_common(&mut group, &mut ids, &mut round) else { continue };
            // Usually the group stays together, and needs no lookup for each lane.
            let mut together = None;
            group.retain(|&seat| {
                self.clients[seat].note_sent(len, &mut self.pool);
                let Some(place) = self.write_replies(seat, &mut round) else { return false };
                let stays = *together.get_or_insert(place) == place;
                if !stays {
                    waiting.entry(place).or_default().push(seat);
                }
                stays
            });
            if let Some(place) = together {
                let others = waiting.entry(place).or_default();
                if others.is_empty() { *others = group } else { others.append(&mut group) }
            }
        }
        round.end_batch();
    }

    /// Writes what only this lane gets, up to its next common piece. Returns the place there, if the lane has reached one.
    #[inline]
    fn write_replies(&mut self, seat: Seat, round: &mut Round<'_>) -> Option<Place> {
        let client = &mut self.clients[seat];
        loop {
            let Front { bytes, written, common } = client.written_first().front()?;
            if let Some(common) = common {
                return Some((common.order, written));
            }
            let lane = client.lane.as_deref()?;
            // A sign of life between two messages must not part a lane from the others.
            let is_in_between =
                bytes.len() <= LANE_ROUND_BYTES_MIN && bytes.len() < client.written_first().pending_bytes();
            let credit =
                if is_in_between && lane.may_overdraw() { usize::MAX } else { lane.credit.max(0) as usize };
            let allowed = round.share(lane, DataKind::Replies).max(lane.minimum()).min(credit);
            let len = bytes.len().min(allowed).min(CONTENT_BYTES_MAX);
            if len == 0 {
                return None;
            }
            round.write(Kind::Data, &[lane.id], &bytes[..len]);
            round.charge(lane, DataKind::Replies, len);
            client.note_sent(len, &mut self.pool);
        }
    }

    /// Writes the next part of the piece at which a group waits, if one of its lanes may send. Returns the length of that part.
    fn write_common(
        &self,
        group: &mut Vec<Seat>,
        ids: &mut Vec<LaneId>,
        round: &mut Round<'_>,
    ) -> Option<usize> {
        let Front { bytes, written, common } = self.clients[*group.first()?].written_first().front()?;
        let is_payload = common.is_some_and(Common::is_payload);
        let (len, lane) =
            (bytes.len().min(CONTENT_BYTES_MAX), |seat: &Seat| self.clients[*seat].lane.as_deref());
        // The sidecar can return no credit for half of a payload.
        let needs_credit = !is_payload || written == 0;
        let data = if is_payload { DataKind::Payloads } else { DataKind::Messages };
        let leader = group.iter().filter_map(lane).find(|lane| {
            (lane.credit > 0 || !needs_credit) && (round.share(lane, data) > 0 || len <= lane.minimum())
        })?;
        round.charge(leader, data, len);
        ids.clear();
        group.retain(|seat| {
            let rider = lane(seat).filter(|lane| lane.may_overdraw() || !needs_credit);
            ids.extend(rider.map(|lane| lane.id));
            rider.is_some()
        });
        let kind = match (is_payload, len == bytes.len()) {
            (false, _) => Kind::Data,
            (true, false) => Kind::Payload,
            (true, true) => Kind::PayloadEnd,
        };
        round.write(kind, ids, &bytes[..len]);
        Some(len)
    }
}

impl Client {
    fn lane_mut(&mut self) -> &mut Lane {
        self.lane.as_deref_mut().expect("a link has only the seats of lanes")
    }

    #[inline]
    fn note_sent(&mut self, len: usize, pool: &mut super::BufferPool) {
        self.writable().advance(pool, len);
        let lane = self.lane_mut();
        lane.overdrawn.0 = if lane.credit > 0 { 0 } else { lane.overdrawn.0 + 1 };
        (lane.sent, lane.credit) = (lane.sent + len, lane.credit - len as i64);
    }
}

impl Lane {
    fn may_overdraw(&self) -> bool {
        self.credit > 0 || self.credit > -OVERDRAFT_BYTES_MAX && self.overdrawn.0 < self.overdrawn.1
    }

    fn minimum(&self) -> usize {
        LANE_ROUND_BYTES_MIN.saturating_sub(self.sent)
    }
}

impl Round<'_> {
    /// What is left of the shares of a lane and of its pod.
    fn share(&self, lane: &Lane, data: DataKind) -> usize {
        let of_pod = self.used.get(&(lane.pod, data)).copied().unwrap_or_default();
        LANE_ROUND_BYTES.saturating_sub(lane.sent).min(POD_ROUND_BYTES.saturating_sub(of_pod))
    }

    fn charge(&mut self, lane: &Lane, data: DataKind, len: usize) {
        *self.used.entry((lane.pod, data)).or_default() += len;
    }

    fn write(&mut self, kind: Kind, lanes: &[LaneId], content: &[u8]) {
        let is_short = kind == Kind::Data && content.len() <= BATCH_BYTES_MAX;
        if !is_short || self.batch.0 != lanes || self.batch.1.len() + content.len() > BATCH_BYTES_MAX {
            self.end_batch();
        }
        if !is_short {
            return link::write(self.out, kind, lanes, content);
        }
        if self.batch.0.is_empty() {
            self.batch.0.extend_from_slice(lanes);
        }
        self.batch.1.extend_from_slice(content);
    }

    fn end_batch(&mut self) {
        let (lanes, content) = &mut self.batch;
        if !lanes.is_empty() {
            link::write(self.out, Kind::Data, lanes, content);
        }
        lanes.clear();
        content.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use ahash::RandomState;
    use carillon_proto::{
        link::Frame,
        position::{Label, Origin, Stamp},
    };
    use proptest::prelude::*;

    use super::*;
    use crate::{Message, SubscriptionKind};

    /// Lanes whose ids are their seats, and what each has got.
    struct Stage {
        hub: Hub,
        received: Vec<Vec<u8>>,
        published: u64,
    }

    impl Stage {
        /// Each lane has a pod, a credit, and a channel for each letter.
        fn new(lanes: &[(u32, u32, &str)]) -> Self {
            let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
            for (id, (pod, credit, channels)) in (0..).zip(lanes) {
                let seat = hub.connect_lane(id, *pod, *credit);
                subscribe(&mut hub, seat, channels);
            }
            Self { hub, received: vec![Vec::new(); lanes.len()], published: 0 }
        }

        fn publish(&mut self, channel: u8, len: usize) {
            self.published += 1;
            let stamp = Stamp { origin: Origin { node: 7, incarnation: 1 }, number: self.published };
            let payload = vec![self.published as u8; len];
            self.hub.publish_numbered(Message::new(&[channel], &payload), &Label::from(stamp));
        }

        /// Returns the bytes that have crossed.
        fn round(&mut self) -> usize {
            let mut out = Vec::new();
            self.hub.write_round(0..self.received.len(), &mut out);
            let input = &mut &out[..];
            while let Some(frame) = Frame::take(input).unwrap() {
                frame.lanes().for_each(|lane| self.received[lane as usize].extend(frame.content));
            }
            out.len()
        }

        fn all_rounds(&mut self) -> usize {
            std::iter::repeat_with(|| self.round()).take_while(|bytes| *bytes > 0).sum()
        }
    }

    fn subscribe(hub: &mut Hub, seat: Seat, channels: &str) {
        hub.set_numbered(seat, true);
        channels.bytes().for_each(|channel| _ = hub.subscribe(seat, SubscriptionKind::Channel, &[channel]));
    }

    #[test]
    fn a_message_crosses_once_whatever_else_its_receivers_get() {
        let mut stage = Stage::new(&[(0, u32::MAX, "b"), (1, u32::MAX, "ab"), (2, u32::MAX, "abc")]);
        stage.hub.append(1, b"+OK\r\n");
        [(b'a', 5000), (b'b', 5000), (b'c', 5000), (b'b', 500_000)]
            .into_iter()
            .for_each(|(channel, len)| stage.publish(channel, len));
        assert!((515_000..516_500).contains(&stage.all_rounds()));
        assert_eq!(
            stage.received.iter().map(|bytes| bytes.len() / 1000).collect::<Vec<_>>(),
            [505, 510, 515]
        );
    }

    #[test]
    fn lanes_without_credit_wait_and_catch_up_together() {
        let mut stage = Stage::new(&[(0, 30_000, "a"); 200]);
        (0..2).for_each(|_| stage.publish(b'a', 15_000));
        stage.all_rounds();
        for _ in 0..2 {
            (0..50).for_each(|_| stage.publish(b'a', 15_000));
            (0..200).for_each(|seat| stage.hub.append_message(seat, b"alive"));
        }
        assert_eq!(stage.all_rounds(), 0);
        assert!(stage.hub.held_bytes() < 3_000_000, "the node has one copy");
        stage.hub.add_credit(17, 2_000_000);
        assert!(stage.all_rounds() < 1_700_000);
        assert!(stage.received.iter().all(|bytes| bytes.len() > 1_500_000));
    }

    #[test]
    fn a_lane_that_stays_behind_is_left_at_the_node() {
        for (len, count, ridden) in [(1 << 20, 40, 32..=33), (100, 10_000, 2048..=2500)] {
            let mut stage = Stage::new(&[(0, u32::MAX, "a"), (0, 64 * 1024, "a")]);
            (0..count).for_each(|_| stage.publish(b'a', len));
            stage.all_rounds();
            let got = stage.received[1].len() * count / stage.received[0].len();
            assert!(ridden.contains(&(got + 1)), "{got} messages of {len} bytes");
        }
    }

    #[test]
    fn lanes_that_resume_together_share_a_long_payload() {
        let (mut stage, payload) = (Stage::new(&[(0, 1 << 20, "a"); 100]), vec![b'x'; 4 << 20]);
        let label = Label::from(Stamp { origin: Origin { node: 7, incarnation: 1 }, number: 1 });
        (0..100)
            .for_each(|seat| _ = stage.hub.replay(seat, Message::new(b"a", &payload), &label, |_, _| true));
        assert!(stage.hub.held_bytes() < 5 << 20);
        assert!(stage.all_rounds() < 8 << 20);
        assert!(
            stage.received.iter().all(|bytes| *bytes == stage.received[0] && bytes.len() > payload.len())
        );
    }

    #[test]
    fn long_data_delays_no_reply_and_no_other_pod() {
        let mut lanes = vec![(0, u32::MAX, ""); 21];
        lanes.extend([(0, u32::MAX, "a"), (0, u32::MAX, "b"), (1, u32::MAX, "")]);
        let mut stage = Stage::new(&lanes);
        (0..20).for_each(|seat| stage.hub.append(seat, &vec![b'x'; 1 << 20]));
        stage.publish(b'a', 32 << 20);
        stage.publish(b'b', 5000);
        stage.hub.append(20, b"+PONG\r\n");
        stage.hub.append(23, &vec![b'x'; 50_000]);
        assert!(stage.round() < 2 * POD_ROUND_BYTES);
        assert!([20, 22, 23].into_iter().all(|seat| stage.hub.outbox(seat).is_empty()));
    }

    proptest! {
        #[test]
        fn a_lane_gets_the_bytes_of_an_ordinary_connection(
            channels in prop::collection::vec("[abc]{1,3}", 1..5),
            steps in prop::collection::vec((0..5_u8, any::<prop::sample::Index>(), 0..70_000_usize), 1..40),
        ) {
            let lanes: Vec<_> = (0..).zip(&channels).map(|(lane, channels)| (lane % 2, 200, &**channels)).collect();
            let mut stage = Stage::new(&lanes);
            let twins: Vec<_> = channels.iter().map(|_| stage.hub.connect()).collect();
            for (lane, (twin, channels)) in twins.iter().zip(&channels).enumerate() {
                subscribe(&mut stage.hub, *twin, channels);
                [lane, *twin].into_iter().for_each(|seat| stage.hub.send_batches(seat));
            }
            for (step, which, len) in steps {
                let lane = which.index(lanes.len());
                match step {
                    0 => stage.publish(*which.get(b"abc"), len),
                    1 => stage.publish(*which.get(b"abc"), len % 100),
                    2 => [lane, twins[lane]].into_iter().for_each(|seat| stage.hub.append(seat, &vec![b'r'; len])),
                    3 => stage.hub.add_credit(lane, len as u32),
                    _ => _ = stage.round(),
                }
            }
            (0..lanes.len()).for_each(|lane| stage.hub.add_credit(lane, u32::MAX));
            stage.all_rounds();
            for (received, twin) in stage.received.iter().zip(twins) {
                let mut slices = [IoSlice::new(&[]); 128];
                let filled = stage.hub.outbox(twin).slices(&mut slices);
                prop_assert!(received.iter().eq(slices[..filled].iter().flat_map(|slice| slice.iter())));
                stage.hub.discard_outbox(twin);
            }
            prop_assert_eq!(stage.hub.pool.bytes_in_use(), 0);
        }
    }
}
