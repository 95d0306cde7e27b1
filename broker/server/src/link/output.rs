//! Writes the outboxes of a link's lanes, and its own frames.

use std::{
    io::{self, IoSlice},
    rc::Rc,
};

use carillon_proto::link::{self, Kind};
use carillon_system::rest;

use super::{Lane, Link, lane::Backlog};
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
    /// The lanes whose backlog is [`Backlog::Waiting`]. One that has ended stays here until the next round.
    waiting: Vec<Rc<Connection>>,
    /// A lane without credit has got some. The others may be able to follow it.
    has_new_credit: bool,
    /// The link is among those that the end of this turn writes.
    is_due: bool,
    progress: Progress,
}

/// How the last write has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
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
        self.progress != Progress::Done
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.progress == Progress::Blocked
    }

    pub(super) fn is_flooded(&self) -> bool {
        self.own_frames > OWN_FRAMES_MAX
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.frames.capacity() + self.waiting.capacity() * size_of::<Rc<Connection>>()
    }

    /// Frees the memory of a burst that is over.
    pub(super) fn shrink(&mut self) {
        if self.progress == Progress::Done {
            self.frames.shrink_to_fit();
            self.waiting.shrink_to_fit();
        }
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

    /// A lane that has had no credit can continue.
    pub(super) fn note_new_credit(self: &Rc<Self>) {
        self.output.borrow_mut().has_new_credit = true;
        self.schedule();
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
        let (mut progress, mut has_taken) = (Progress::Paused, false);
        for _ in 0..ROUNDS_MAX {
            // A blocked round goes out before the next one begins, so that new replies do not queue up behind a backlog.
            let was_blocked = std::mem::take(&mut self.output.borrow_mut().progress) == Progress::Blocked;
            has_taken |= !was_blocked;
            let has_more = was_blocked || self.take_round(shard);
            match self.write_frames(shard) {
                Ok(()) if has_more => continue,
                Ok(()) => progress = Progress::Done,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => progress = Progress::Blocked,
                Err(error) => self.close(CloseReason::from_io(&error)),
            }
            break;
        }
        if self.end.get().is_some() {
            return false;
        }
        self.output.borrow_mut().progress = progress;
        self.note_memory();
        if has_taken {
            self.settle_lanes(shard, progress);
        }
        if progress == Progress::Done && shard.is_draining.get() && self.lanes.borrow().is_empty() {
            self.close(Self::DRAINED);
        } else if was_flooded {
            self.task.wake();
        }
        progress == Progress::Paused
    }

    /// Takes a round from the outboxes. Returns whether another one may find more.
    fn take_round(&self, shard: &Shard) -> bool {
        let Output { frames, waiting, has_new_credit, .. } = &mut *self.output.borrow_mut();
        if std::mem::take(has_new_credit) {
            waiting.extend(
                self.connections().into_iter().filter(|one| lane(one).backlog.get() == Backlog::Parked),
            );
            waiting.iter().for_each(|one| lane(one).backlog.set(Backlog::Waiting));
        }
        waiting.retain(|one| lane(one).takes_output(one));
        let mut hub = shard.hub.borrow_mut();
        let mut served = 0;
        self.order.tell_lacked(shard, frames);
        hub.write_round(waiting.iter().map(|connection| connection.seat), frames);
        waiting.retain(|connection| {
            let sent = hub.sent_in_round(connection.seat);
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
                lane(connection).note_written();
            }
            !is_done
        });
        if served > 0 {
            shard.note_work_of_sidecar(served);
            if let Some(time) = rest::left().filter(|_| waiting.is_empty()) {
                link::write(frames, Kind::Rest, &[], &(time.as_micros() as u32).to_le_bytes());
            }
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

    /// The lanes that still have output are like connections whose sockets are full. If the link is done, they lack credit.
    fn settle_lanes(&self, shard: &Shard, progress: Progress) {
        let waiting = {
            let waiting = &mut self.output.borrow_mut().waiting;
            if progress == Progress::Done && !waiting.is_empty() {
                std::mem::take(waiting)
            } else {
                waiting.clone()
            }
        };
        for connection in waiting.iter().filter(|one| lane(one).takes_output(one)) {
            if progress == Progress::Done {
                lane(connection).backlog.set(Backlog::Parked);
            }
            shard.note_blocked(connection);
        }
    }
}

fn lane(connection: &Connection) -> &Lane {
    connection.stream.lane().expect("a link has only the connections of its lanes")
}
