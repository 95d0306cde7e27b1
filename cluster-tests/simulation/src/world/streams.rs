//! Carries the frames of the broker's [`Exchange`](carillon_mesh::Exchange) over simulated streams.

use bytes::Bytes;
use carillon_mesh::{NodeIncarnation, quic::PeerError};
use carillon_proto::{
    peer::{Ack, DataOpen, DataPosition, DataStart},
    position::Publication,
};

use super::{NodeEvent, World, calls::Message};
use crate::{MILLISECOND, Nanos, network::Stream, trace_line};

/// Pause before a stream that has ended is opened again.
const REOPEN_PAUSE: Nanos = 20 * MILLISECOND;

/// Size of a frame without its content.
const OVERHEAD: u64 = 60;

/// A stream of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StreamId {
    origin: NodeIncarnation,
    receiver: NodeIncarnation,
    number: u64,
}

/// What a stream carries, in both directions.
#[derive(Debug)]
pub(super) enum Frame {
    Open(DataOpen),
    Position(DataPosition),
    Start(DataStart),
    Publish(Bytes),
    Ack(Ack),
    /// The receiver has ended the stream.
    Closed,
}

/// One end of a stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct StreamSide {
    id: StreamId,
    /// The number of the next message, after the handshake.
    next: Option<u64>,
}

impl World {
    /// Starts and ends streams with the link.
    pub(super) fn streams_of_link(&mut self, host: usize, peer: u64, is_up: bool) {
        let targets = &mut self.hosts[host].running().targets;
        let Some((&key, target)) = targets.iter_mut().find(|(key, _)| key.0 == peer) else { return };
        *target = None;
        if is_up {
            self.open_stream(host, key);
        }
    }

    pub(super) fn open_stream(&mut self, host: usize, receiver: NodeIncarnation) {
        let process = self.hosts[host].running();
        process.streams += 1;
        let id = StreamId { origin: process.exchange.me(), receiver, number: process.streams };
        process.targets.insert(receiver, Some(StreamSide { id, next: None }));
        let open = process.exchange.open_stream(receiver);
        self.send_frame(host, id, Frame::Open(open));
    }

    pub(super) fn reopen_stream(&mut self, host: usize, key: NodeIncarnation) {
        if let Some(None) = self.hosts[host].running().targets.get(&key) {
            self.open_stream(host, key);
        }
    }

    /// Answers the new streams whose view is installed.
    pub(super) fn accept_streams(&mut self, host: usize) {
        for (id, open) in std::mem::take(&mut self.hosts[host].running().early) {
            let process = self.hosts[host].running();
            match process.exchange.accept_stream(&open) {
                None => process.early.push((id, open)),
                Some(Err(_)) => self.send_frame(host, id, Frame::Closed),
                Some(Ok(position)) => {
                    // A stream that was opened earlier can arrive later. The replaced one ends, and its origin opens another.
                    if let Some(replaced) = process.sources.insert(id.origin, StreamSide { id, next: None }) {
                        self.send_frame(host, replaced.id, Frame::Closed);
                    }
                    self.send_frame(host, id, Frame::Position(position));
                }
            }
        }
    }

    pub(super) fn take_frame(&mut self, host: usize, id: StreamId, frame: Frame) {
        match self.try_frame(host, id, frame) {
            Ok(()) => {}
            Err(PeerError::Protocol(violation)) => {
                self.judge.protocol(self.now, format!("{id:?}: {violation}"));
            }
            Err(_) => {
                self.hosts[host].running().sources.remove(&id.origin);
                self.send_frame(host, id, Frame::Closed);
            }
        }
    }

    fn try_frame(&mut self, host: usize, id: StreamId, frame: Frame) -> Result<(), PeerError> {
        let (local, process) = (self.local(host), self.hosts[host].running());
        let target = process.targets.get_mut(&id.receiver).and_then(Option::as_mut);
        let side = target.or(process.sources.get_mut(&id.origin)).filter(|side| side.id == id);
        match (frame, side) {
            (Frame::Open(open), _) => {
                process.early.push((id, open));
                self.accept_streams(host);
            }
            // The stream has ended here.
            (_, None) => {}
            (Frame::Position(position), Some(side)) => {
                match process.exchange.resume_stream(id.receiver, &position) {
                    Ok(start) => {
                        side.next = Some(start.first);
                        self.send_frame(host, id, Frame::Start(start));
                        self.send_messages(host);
                    }
                    Err(error) => trace_line!(self.trace, self.now, id.origin.0, "{id:?}: {error}"),
                }
            }
            (Frame::Start(start), Some(side)) => {
                side.next = Some(start.first);
                process.exchange.start_stream(id.origin, &start)?;
                self.acknowledge(host, id);
                self.tell_progress(host);
            }
            (Frame::Publish(frame), Some(side)) => {
                let (number, mut new) = (side.next.expect("the handshake comes first"), None);
                side.next = Some(number + 1);
                process.exchange.note_arrival(local);
                process.exchange.receive(
                    id.origin,
                    number,
                    frame,
                    local < process.lease_until,
                    |publish, label| {
                        new = Some((label, publish.publication.and_then(Publication::in_log)));
                        (1, 0)
                    },
                )?;
                if let Some((label, in_log)) = new {
                    self.hear(host, label);
                    in_log.into_iter().for_each(|stamp| self.check_heard(host, stamp));
                    self.deliver(host, id.origin, number);
                    if let Some(until) = self.hosts[host].running().exchange.holds_acks_until(local) {
                        self.set_timer(host, NodeEvent::ReleaseAcks, Some(until));
                    } else {
                        self.acknowledge(host, id);
                    }
                }
            }
            (Frame::Ack(ack), Some(_)) => {
                process.exchange.take_ack(id.receiver, &ack)?;
                self.complete(host);
            }
            (Frame::Closed, Some(_)) => {
                process.targets.insert(id.receiver, None);
                self.plan(host, self.now + REOPEN_PAUSE, NodeEvent::Reopen(id.receiver));
            }
        }
        Ok(())
    }

    /// Sends each peer the messages that its stream has not carried yet.
    pub(super) fn send_messages(&mut self, host: usize) {
        let (process, mut frames) = (self.hosts[host].running(), Vec::new());
        for side in process.targets.values_mut().flatten() {
            while let Some(next) = &mut side.next
                && let Some(frame) = process.exchange.outbound().frame(*next)
            {
                frames.push((side.id, frame.clone()));
                *next += 1;
            }
        }
        frames.into_iter().for_each(|(id, frame)| self.send_frame(host, id, Frame::Publish(frame)));
    }

    pub(super) fn acknowledge_all(&mut self, host: usize) {
        let started = self.hosts[host].running().sources.values().filter(|side| side.next.is_some());
        for id in started.map(|side| side.id).collect::<Vec<_>>() {
            self.acknowledge(host, id);
        }
    }

    fn acknowledge(&mut self, host: usize, id: StreamId) {
        let (local, process, mut ack) = (self.local(host), self.hosts[host].running(), Ack::default());
        if local < process.lease_until && process.exchange.next_ack(id.origin, &mut ack) {
            self.send_frame(host, id, Frame::Ack(ack));
        }
    }

    fn send_frame(&mut self, host: usize, id: StreamId, frame: Frame) {
        // Both ends number their own streams from 1.
        let (forth, back) = (2 * id.number, 2 * id.number + 1);
        let (peer, stream, bytes) = match &frame {
            Frame::Publish(frame) => (id.receiver, Stream::Bulk(forth), frame.len() as u64),
            Frame::Open(_) | Frame::Start(_) => (id.receiver, Stream::Ordered(forth), 0),
            Frame::Position(_) | Frame::Ack(_) | Frame::Closed => (id.origin, Stream::Ordered(back), 0),
        };
        let to = self.host_of[&peer.0];
        self.send(host, to, stream, OVERHEAD + bytes, Message::Stream(id, frame));
    }
}
