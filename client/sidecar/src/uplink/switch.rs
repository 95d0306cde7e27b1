//! The queues between a link and its lanes.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Waker,
    time::Duration,
};

use ahash::HashMap;
use bytes::Bytes;
use carillon_proto::{
    link::{
        self, CONTENT_BYTES_MAX, FIRST_WINDOW_BYTES, Frame, Kind, LaneId, LinkError, NodeState,
        POD_ROUND_BYTES, Window,
    },
    position::Stamp,
};
use carillon_session::{Buffer, Intake, Signs};
use carillon_system::rest;
use tokio::time::Instant;

use super::Shared;
use crate::clients::Held;

/// A node that has got no further byte for this long gets none. A thin or lossy network pauses for several beats.
const STUCK_AFTER: Duration = Duration::from_millis(1500);

/// One read of a lane takes frames up to this size.
const READ_BYTES: usize = 16 * 1024;

/// The sidecar rests with its node, at most this long. Commands would only wait at the node meanwhile.
const REST_MAX: Duration = Duration::from_millis(2);

/// It wakes this much earlier, so that its commands are there for the node's next turn.
const HEAD_START: Duration = Duration::from_micros(300);

/// The end of a rest is a wake-up, too. So the sidecar rests only if it has sent this many commands since the previous `Rest`.
const COMMANDS_FOR_A_REST: usize = 2;

/// The capacity that the queue of an idle lane keeps.
const KEPT_ARRIVALS: usize = 8;

/// Up to this much data in a round needs no turns.
const SHORT_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub(super) struct Switch {
    pub(super) node: NodeState,
    pub(super) signs: Signs,
    pub(super) intake: Intake,
    /// It has had a lane.
    pub(super) was_used: bool,
    /// Another link leads to the home.
    is_left: bool,
    /// The last message with a reply that a peer of the node lacks, until the other links know it.
    lacked: Option<Stamp>,
    /// For [`Shared::new_lacked`].
    lacked_elsewhere: u64,
    /// When the node has last refused a lane.
    pub(super) refused: Option<Instant>,
    /// The commands of all lanes since the last `Rest`.
    pub(super) commands: usize,
    sent_bytes: u64,
    lanes: HashMap<LaneId, Queues>,
    next_lane: LaneId,
    /// The frames that begin the next round: those of the link itself, and short data that has no backlog before it.
    frames: Vec<u8>,
    /// The lanes with something to send, by pod.
    ready: BTreeMap<u32, VecDeque<LaneId>>,
    shared: Arc<Shared>,
    task: Option<Waker>,
    is_closed: bool,
}

/// Why a lane has no more input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Closed,
    /// The node has no room for it.
    Refused,
}

/// What a read of a lane has found.
pub(super) enum Read {
    /// New input.
    Input {
        /// The long payload that follows it.
        payload: Option<Vec<Bytes>>,
        /// The next read would find nothing.
        is_all: bool,
    },
    Nothing,
    End(End),
}

#[derive(Debug)]
enum Arrival {
    Data(Bytes),
    Payload(Vec<Bytes>),
}

/// What waits for a lane's client, and for its node.
#[derive(Debug)]
struct Queues {
    pod: u32,
    arrivals: VecDeque<Arrival>,
    /// The parts of a payload so far.
    payload: Vec<Bytes>,
    /// The size of both, and the number of lanes that have got the last frame.
    shared: (usize, usize),
    window: Window,
    end: Option<End>,
    waker: Option<Waker>,
    /// Frames that wait for their turn. With any, the lane is among the ready ones.
    unsent: VecDeque<Bytes>,
    credit: usize,
}

impl Switch {
    pub(super) fn new(node: NodeState, shared: Arc<Shared>) -> Self {
        let (lanes, frames, ready) = Default::default();
        Self {
            node,
            signs: Signs::since(Instant::now()),
            intake: Intake::Fine,
            was_used: false,
            is_left: false,
            lacked: None,
            lacked_elsewhere: 0,
            refused: None,
            commands: 0,
            sent_bytes: 0,
            lanes,
            next_lane: 0,
            frames,
            ready,
            shared,
            task: None,
            is_closed: false,
        }
    }

    pub(super) fn has_lanes(&self) -> bool {
        !self.lanes.is_empty()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// The lanes end after what has arrived.
    pub(super) fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            self.lanes.values().for_each(Queues::wake);
            self.wake_task();
            self.hand_on_lacked();
            self.shared.news.notify_one();
        }
    }

    pub(super) fn set_left(&mut self, is_left: bool) {
        if std::mem::replace(&mut self.is_left, is_left) != is_left {
            self.hand_on_lacked();
            self.lanes.values().for_each(Queues::wake);
        }
    }

    /// Whether its clients should move to the home.
    pub(super) fn is_deserted(&self) -> bool {
        self.is_left && !self.node.standing.keeps_clients()
    }

    /// This must happen before a client gets the reply: its next message can take another link at once.
    fn hand_on_lacked(&mut self) {
        if let Some(stamp) = self.lacked.take_if(|_| self.is_closed || self.is_left || self.node.is_leaving) {
            self.shared.note_lacked(stamp);
        }
    }

    /// For the link's task, until there is something to write.
    pub(super) fn register(&mut self, task: &Waker) {
        self.task = Some(task.clone());
    }

    fn wake_task(&mut self) {
        self.task.take().into_iter().for_each(Waker::wake);
    }

    pub(super) fn open_lane(&mut self, pod: u32) -> LaneId {
        while self.lanes.contains_key(&self.next_lane) {
            self.next_lane = self.next_lane.wrapping_add(1);
        }
        let id = self.next_lane;
        // Frames for a lane that has just ended must not reach a new one.
        (self.next_lane, self.was_used) = (id.wrapping_add(1), true);
        self.shared.memory.lanes.fetch_add(1, Relaxed);
        let credit = self.shared.memory.window_bytes();
        self.lanes.insert(id, Queues::new(pod, credit));
        link::write_numbers(&mut self.frames, Kind::Open, id, [pod, credit]);
        self.wake_task();
        id
    }

    /// Drops all that waits in both directions.
    pub(super) fn close_lane(&mut self, id: LaneId) {
        self.shared.memory.lanes.fetch_sub(1, Relaxed);
        if self.lanes.remove(&id).is_some_and(|lane| lane.end.is_none()) && !self.is_closed {
            link::write(&mut self.frames, Kind::Close, &[id], b"");
            self.wake_task();
        }
    }

    /// Appends a lane's next bytes to `input`.
    pub(super) fn read(&mut self, id: LaneId, input: &mut Buffer, waker: &Waker) -> Read {
        let Some(lane) = self.lanes.get_mut(&id) else { return Read::End(End::Closed) };
        lane.register(waker);
        if lane.arrivals.is_empty() {
            return lane.end.or(self.is_closed.then_some(End::Closed)).map_or(Read::Nothing, Read::End);
        }
        let (mut len, mut payload) = (0, None);
        while len < READ_BYTES && payload.is_none() {
            match lane.arrivals.pop_front() {
                Some(Arrival::Data(bytes)) => {
                    // This also frees the memory of a long value that is done.
                    input.reserve(bytes.len());
                    input.push(&bytes);
                    len += bytes.len();
                }
                Some(Arrival::Payload(parts)) => {
                    len += payload.insert(parts).iter().map(Bytes::len).sum::<usize>();
                }
                None => break,
            }
        }
        lane.shared.0 -= len;
        if lane.arrivals.is_empty() {
            lane.arrivals.shrink_to(KEPT_ARRIVALS);
        }
        let is_all = lane.arrivals.is_empty() && lane.end.is_none() && !self.is_closed;
        if let Some(credit) = lane.window.consume(len, self.shared.memory.window_bytes()) {
            link::write_numbers(&mut self.frames, Kind::Credit, id, [credit]);
            self.wake_task();
        }
        Read::Input { payload, is_all }
    }

    /// Takes as much of `output` as the lane's credit allows. With `finishes`, the end of the stream follows it; returns whether it has.
    pub(super) fn write(&mut self, id: LaneId, output: &mut Buffer, finishes: bool, waker: &Waker) -> bool {
        let Some(lane) = self.lanes.get_mut(&id).filter(|lane| lane.end.is_none() && !self.is_closed) else {
            output.clear();
            return true;
        };
        lane.register(waker);
        let (len, was_ready) = (output.len().min(lane.credit), !lane.unsent.is_empty());
        let has_finished = finishes && len == output.len();
        let data = output[..len].chunks(CONTENT_BYTES_MAX).map(|content| (Kind::Data, content));
        for (kind, content) in data.chain(has_finished.then_some((Kind::Finish, &[][..]))) {
            if self.ready.is_empty()
                && lane.unsent.is_empty()
                && self.frames.len() + content.len() <= SHORT_BYTES
            {
                link::write(&mut self.frames, kind, &[id], content);
            } else {
                let mut frame = Vec::new();
                link::write(&mut frame, kind, &[id], content);
                lane.unsent.push_back(frame.into());
            }
        }
        output.advance(len);
        lane.credit -= len;
        if !was_ready && !lane.unsent.is_empty() {
            self.ready.entry(lane.pod).or_default().push_back(id);
        }
        if len > 0 || has_finished {
            self.wake_task();
        }
        has_finished
    }

    pub(super) fn held_by(&self, id: LaneId) -> Held {
        self.lanes.get(&id).map_or_default(|lane| {
            let queue = lane.arrivals.capacity() * size_of::<Arrival>();
            let own = queue + lane.unsent.iter().map(Bytes::len).sum::<usize>();
            Held { own, shared: lane.shared.0, sharers: lane.shared.1 }
        })
    }

    pub(super) fn has_output(&self) -> bool {
        !self.frames.is_empty() || !self.ready.is_empty()
    }

    /// Fills the empty `out` with the frames of the next write. Each pod gets the same share, in which its lanes take turns.
    pub(super) fn next_round(&mut self, out: &mut VecDeque<Bytes>) {
        let lacked = self.shared.new_lacked(&mut self.lacked_elsewhere);
        for stamp in lacked.into_iter().filter(|stamp| stamp.origin.node != self.node.standing.node) {
            let mut frame = Vec::new();
            link::write_stamp(&mut frame, Kind::After, Some(stamp));
            out.push_back(frame.into());
        }
        if !self.frames.is_empty() {
            out.push_back(std::mem::take(&mut self.frames).into());
        }
        self.ready.retain(|_, line| {
            let mut used = 0;
            while used < POD_ROUND_BYTES
                && let Some(id) = line.pop_front()
            {
                let Some(lane) = self.lanes.get_mut(&id) else { continue };
                out.extend(lane.unsent.pop_front().inspect(|frame| used += frame.len()));
                if !lane.unsent.is_empty() {
                    line.push_back(id);
                }
            }
            !line.is_empty()
        });
        self.sent_bytes += out.iter().map(|frames| frames.len() as u64).sum::<u64>();
    }

    /// Hands out the complete frames, and returns their length.
    pub(super) fn receive(&mut self, input: &[u8], is_new: bool) -> Result<usize, LinkError> {
        if is_new {
            self.signs.note(Instant::now());
        }
        let mut rest = input;
        while let Some(frame) = Frame::take(&mut rest)? {
            let (mut content, mut credit) = (Bytes::new(), 0);
            match frame.kind {
                Kind::State => self.take_state(NodeState::read(frame.content)?),
                Kind::Data | Kind::Payload | Kind::PayloadEnd => {
                    content = self.shared.memory.keep(frame.content);
                }
                Kind::Credit => [credit] = frame.numbers()?,
                Kind::Refuse => {
                    (self.refused, self.signs) = (Some(self.signs.heard), Signs::since(self.signs.heard));
                    self.shared.news.notify_one();
                }
                Kind::Lacked => {
                    self.lacked = frame.stamp()?;
                    self.hand_on_lacked();
                }
                Kind::Rest => {
                    let [micros] = frame.numbers()?;
                    self.rest_with_node(Duration::from_micros(micros.into()));
                }
                Kind::Close => {}
                Kind::Open | Kind::Finish | Kind::After => return Err(LinkError::Unexpected(frame.kind)),
            }
            let sharers = frame.lanes().len();
            for id in frame.lanes() {
                // A lane that the sidecar has closed may still get frames.
                if let Some(lane) = self.lanes.get_mut(&id) {
                    lane.receive(frame.kind, &content, sharers);
                    lane.credit = lane.credit.saturating_add(credit as usize);
                    lane.wake();
                }
            }
        }
        Ok(input.len() - rest.len())
    }

    fn rest_with_node(&mut self, time: Duration) {
        if std::mem::take(&mut self.commands) >= COMMANDS_FOR_A_REST {
            rest::plan(Some(self.signs.heard.into_std() + time.min(REST_MAX).saturating_sub(HEAD_START)));
        }
    }

    fn take_state(&mut self, state: NodeState) {
        let is_early = matches!(self.intake, Intake::Behind(bytes, since)
            if state.received_bytes == Some(bytes) && self.signs.heard < since + STUCK_AFTER);
        if state.received_bytes.is_some() && !is_early {
            self.intake = self.intake.after(state.received_bytes, self.sent_bytes, self.signs.heard);
        }
        let was_deserted = self.is_deserted();
        self.node = state;
        self.hand_on_lacked();
        if matches!(self.intake, Intake::Stuck(_)) || self.is_deserted() != was_deserted {
            self.lanes.values().for_each(Queues::wake);
        }
        self.shared.news.notify_one();
    }
}

impl Queues {
    fn new(pod: u32, credit: u32) -> Self {
        Self {
            pod,
            arrivals: VecDeque::new(),
            payload: Vec::new(),
            shared: (0, 1),
            window: Window::new(credit),
            end: None,
            waker: None,
            unsent: VecDeque::new(),
            credit: FIRST_WINDOW_BYTES as usize,
        }
    }

    fn receive(&mut self, kind: Kind, content: &Bytes, sharers: usize) {
        match kind {
            Kind::Data => self.arrivals.push_back(Arrival::Data(content.clone())),
            Kind::Payload | Kind::PayloadEnd => self.payload.push(content.clone()),
            Kind::Close => return self.end = Some(End::Closed),
            Kind::Refuse => return self.end = Some(End::Refused),
            _ => return,
        }
        if kind == Kind::PayloadEnd {
            self.arrivals.push_back(Arrival::Payload(std::mem::take(&mut self.payload)));
        }
        self.shared = (self.shared.0 + content.len(), sharers);
    }

    fn register(&mut self, waker: &Waker) {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.waker = Some(waker.clone());
        }
    }

    fn wake(&self) {
        self.waker.iter().for_each(Waker::wake_by_ref);
    }
}

#[cfg(test)]
mod tests {
    use super::{super::SharedMemory, *};

    /// Each quiet sidecar of a busy node woke up twice for each of its turns.
    #[test]
    fn only_a_sidecar_with_commands_to_gather_rests_with_its_node() {
        let (mut switch, mut frame) =
            (Switch::new(NodeState::default(), Shared::new(SharedMemory::new(0).into()).into()), Vec::new());
        link::write(&mut frame, Kind::Rest, &[], &2000_u32.to_le_bytes());
        // The rest counts from then, so it is not over when this thread is slow.
        switch.signs.heard += Duration::from_secs(600);
        let rests = [0, 1, 1, 2, 0, 9].map(|commands| {
            rest::plan(None);
            switch.commands += commands;
            switch.receive(&frame, false).unwrap();
            rest::left().is_some()
        });
        assert_eq!(rests, [false, false, false, true, false, true]);
    }
}
