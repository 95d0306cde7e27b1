//! Writes the outboxes of a link's lanes, and its own frames.

use std::{
    io::{self, IoSlice},
    rc::Rc,
};

use carillon_proto::link::{self, Kind};

use super::Link;
use crate::{CloseReason, Shard, connection::Connection};

/// After this many rounds in a row, the other connections of the shard get their turn.
const ROUNDS_MAX: usize = 16;

/// With this many frames of its own unsent, the link reads no more. Each new lane may cause one.
const OWN_FRAMES_MAX: usize = 16 * 1024;

/// The capacity that an empty buffer keeps.
const KEPT_BYTES: usize = 128 * 1024;

#[derive(Debug, Default)]
pub(super) struct Output {
    frames: Vec<u8>,
    /// The part of them that the socket has taken.
    written: usize,
    own_frames: usize,
    /// The lanes with output.
    waiting: Vec<Rc<Connection>>,
    /// The link is among those that the end of this turn writes.
    is_due: bool,
    flow: Flow,
}

/// How the last write has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Flow {
    /// The socket has all that the lanes may send.
    #[default]
    Done,
    /// The lanes have more, after the other tasks.
    Paused,
    /// The socket is full.
    Blocked,
}

impl Output {
    pub(super) fn is_continued_by_task(&self) -> bool {
        self.flow != Flow::Done
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.flow == Flow::Blocked
    }

    pub(super) fn is_flooded(&self) -> bool {
        self.own_frames > OWN_FRAMES_MAX
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.frames.len()
    }

    pub(super) fn clear(&mut self) {
        let Self { waiting, .. } = std::mem::take(self);
        waiting.iter().filter_map(|connection| connection.stream.lane()).for_each(super::Lane::stop_waiting);
    }
}

impl Link {
    /// Lets the end of this turn write the link.
    pub(super) fn schedule(self: &Rc<Self>) {
        if let Some(shard) = self.shard.upgrade() {
            self.make_due(&shard);
            shard.schedule_flush();
        }
    }

    /// The same while the turn ends.
    pub(super) fn make_due(self: &Rc<Self>, shard: &Shard) {
        if !std::mem::replace(&mut self.output.borrow_mut().is_due, true) {
            shard.links.due.borrow_mut().push(Rc::clone(self));
        }
    }

    /// Adds a frame that is not from an outbox.
    pub(super) fn send(self: &Rc<Self>, write: impl FnOnce(&mut Vec<u8>)) {
        if self.end.get().is_none() {
            let mut output = self.output.borrow_mut();
            write(&mut output.frames);
            output.own_frames += 1;
            drop(output);
            self.schedule();
        }
    }

    /// Lets the next rounds take from the outbox of a lane.
    pub(super) fn add_waiting(&self, connection: Rc<Connection>) {
        self.output.borrow_mut().waiting.push(connection);
    }

    /// Tells the lanes that wait for their turn that the node is alive. Their own signs of life wait, too.
    pub(super) fn remind_waiting_lanes(self: &Rc<Self>, shard: &Shard) {
        let (output, hub) = (self.output.borrow(), shard.hub.borrow());
        let ready = output.waiting.iter().filter(|one| !one.is_closing() && hub.lane_progress(one.seat).1);
        let ids: Vec<_> = ready.filter_map(|one| Some(one.stream.lane()?.id)).collect();
        let is_useful = !ids.is_empty() && output.own_frames <= 2;
        drop(output);
        if is_useful {
            self.send(|out| link::write(out, Kind::Data, &ids, b""));
        }
    }

    pub(super) fn write_due(&self, shard: &Shard) {
        self.output.borrow_mut().is_due = false;
        self.write(shard);
        if self.output.borrow().is_continued_by_task() {
            self.task.wake();
        }
    }

    /// Writes rounds until the lanes or the socket can do no more. Returns whether it has paused instead.
    pub(super) fn write(&self, shard: &Shard) -> bool {
        let was_flooded = self.output.borrow().is_flooded();
        let mut flow = Flow::Paused;
        for _ in 0..ROUNDS_MAX {
            // A blocked round goes out before the next one begins, so that new replies do not queue up behind a backlog.
            let was_blocked = std::mem::take(&mut self.output.borrow_mut().flow) == Flow::Blocked;
            let has_more = was_blocked || self.take_round(shard);
            match self.write_frames(shard) {
                Ok(()) if has_more => continue,
                Ok(()) => flow = Flow::Done,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => flow = Flow::Blocked,
                Err(error) => self.close(CloseReason::from_io(&error)),
            }
            break;
        }
        if self.end.get().is_some() {
            return false;
        }
        self.output.borrow_mut().flow = flow;
        self.note_memory();
        self.hold_lanes_to_limits(shard);
        if flow == Flow::Done && shard.is_draining.get() && self.lanes.borrow().is_empty() {
            self.close(CloseReason::Shutdown);
        } else if was_flooded {
            self.task.wake();
        }
        flow == Flow::Paused
    }

    /// Takes a round from the outboxes. Returns whether another one may find more.
    fn take_round(&self, shard: &Shard) -> bool {
        let Output { frames, waiting, .. } = &mut *self.output.borrow_mut();
        let mut hub = shard.hub.borrow_mut();
        waiting
            .retain(|connection| connection.stream.lane().is_some_and(|lane| lane.keeps_waiting(connection)));
        let mut served = 0;
        hub.write_round(waiting.iter().map(|connection| connection.seat), frames);
        waiting.retain(|connection| {
            let (sent, _) = hub.lane_progress(connection.seat);
            shard.stats().output_bytes.add(sent as u64);
            if sent > 0 {
                served += 1;
                connection.outflow.note_write();
                if connection.waiting.needs_room() {
                    connection.wake();
                }
            }
            let is_done = hub.outbox(connection.seat).is_empty();
            if is_done {
                connection.outflow.unblock();
                connection.stream.lane().inspect(|lane| lane.stop_waiting());
            }
            !is_done
        });
        if served > 0 {
            shard.note_work_of_sidecar(served);
        }
        served > 0 && !waiting.is_empty()
    }

    /// Checks the lease before each write, as for a connection of its own.
    fn write_frames(&self, shard: &Shard) -> io::Result<()> {
        while !self.output.borrow().frames.is_empty() || self.stream.has_unsent() {
            if !shard.check_gate() || self.end.get().is_some() {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            let output = &mut *self.output.borrow_mut();
            match &output.frames[output.written..] {
                [] => self.stream.send_unsent()?,
                rest => output.written += self.stream.try_write(&[IoSlice::new(rest)])?,
            }
            shard.stats().writes.add(1);
            if output.written == output.frames.len() {
                output.frames.clear();
                output.frames.shrink_to(KEPT_BYTES);
                (output.written, output.own_frames) = (0, 0);
            }
        }
        Ok(())
    }

    /// The lanes that still have output are like connections whose sockets are full.
    fn hold_lanes_to_limits(&self, shard: &Shard) {
        let waiting = self.output.borrow().waiting.clone();
        let is_open = |one: &&Rc<Connection>| one.stream.lane().is_some_and(|lane| lane.takes_output(one));
        for connection in waiting.iter().filter(is_open) {
            connection.outflow.block();
            shard.close_if_outbox_is_full(connection);
        }
    }
}
