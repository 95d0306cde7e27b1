//! A lane as the stream of a connection.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    io,
    net::SocketAddr,
    rc::Rc,
    task::{Context, Poll, Waker},
};

use carillon_proto::{
    link::{self, FIRST_WINDOW_BYTES, Kind, LaneId, LinkError, Window},
    position::Stamp,
};

use super::Link;
use crate::{Shard, connection::Connection, shard::memory_account::AccountedBytes, transport::Stream};

/// The window of a lane grows with what its client has sent, up to this size. That is 50 MiB a second at a distance of 10 ms.
const WINDOW_BYTES_MAX: u32 = 512 * 1024;

#[derive(Debug)]
pub(crate) struct Lane {
    pub(super) id: LaneId,
    link: Rc<Link>,
    stage: Cell<LaneStage>,
    input: RefCell<VecDeque<u8>>,
    held: AccountedBytes,
    window: Cell<Window>,
    /// The size to which the window opens, and its limit.
    window_bytes: Cell<(u32, u32)>,
    pub(super) backlog: Cell<Backlog>,
    reader: RefCell<Option<Waker>>,
    writer: RefCell<Option<Waker>>,
}

/// The stages, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LaneStage {
    Open,
    /// The sidecar sends no more data.
    Finished,
    /// The link has forgotten the lane. Its seat may belong to another connection.
    Closed,
}

/// What the link knows of a lane's outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backlog {
    /// It is written. New output leads to `Waiting`.
    None,
    /// The rounds take from it.
    Waiting,
    /// It lacks credit, and costs the rounds no time. New output, or credit for any such lane, leads to `Waiting`.
    Parked,
}

impl Lane {
    pub(super) fn new(id: LaneId, link: Rc<Link>, held: AccountedBytes) -> Self {
        Self {
            id,
            link,
            stage: Cell::new(LaneStage::Open),
            input: RefCell::default(),
            held,
            window: Cell::new(Window::new(FIRST_WINDOW_BYTES)),
            window_bytes: Cell::new((FIRST_WINDOW_BYTES, WINDOW_BYTES_MAX)),
            backlog: Cell::new(Backlog::None),
            reader: RefCell::default(),
            writer: RefCell::default(),
        }
    }

    /// The stream that carries it.
    pub(crate) fn carrier(&self) -> &Stream {
        &self.link.stream
    }

    pub(crate) fn addrs(&self) -> Option<(SocketAddr, SocketAddr)> {
        self.link.addrs
    }

    /// A publish gets its reply, while a peer lacks the node's messages up to this one.
    pub(crate) fn note_published(&self, lacked: Option<Stamp>) {
        self.link.order.note_published(lacked);
    }

    /// Whether its messages would overtake earlier ones of its sidecar.
    pub(crate) fn holds_publishers(&self) -> bool {
        self.link.order.holds_publishers()
    }

    /// Input that the connection has not read.
    pub(crate) fn held_bytes(&self) -> usize {
        self.held.get()
    }

    pub(super) fn receive(&self, bytes: &[u8]) -> Result<(), LinkError> {
        let mut input = self.input.borrow_mut();
        if self.stage.get() != LaneStage::Open || input.len() + bytes.len() > self.window.get().open() {
            return Err(LinkError::Unexpected(Kind::Data));
        }
        input.extend(bytes);
        self.held.set(input.len());
        self.wake();
        Ok(())
    }

    pub(super) fn note_finished(&self) {
        self.stage.set(LaneStage::Finished);
        self.wake();
    }

    /// Ends the lane, and tells the sidecar.
    pub(crate) fn close(&self) {
        if self.stage.get() != LaneStage::Closed {
            self.forget();
            self.link.send(|out| link::write(out, Kind::Close, &[self.id], b""));
        }
    }

    /// Ends the lane, and drops its input.
    pub(super) fn forget(&self) {
        self.stage.set(LaneStage::Closed);
        self.input.take();
        self.held.set(0);
        self.link.lanes.borrow_mut().remove(&self.id);
        // A draining node closes a link without lanes.
        self.link.schedule();
        self.wake();
        self.writer.take().into_iter().for_each(Waker::wake);
    }

    pub(crate) fn keep_window_small(&self) {
        self.window_bytes.update(|(size, _)| (size, size));
    }

    pub(crate) fn poll_read_ready(&self, context: &Context<'_>) -> Poll<()> {
        ready_if(
            self.stage.get() != LaneStage::Open || !self.input.borrow().is_empty(),
            &self.reader,
            context,
        )
    }

    /// Reads available data into the free capacity of `buffer`. Returns zero at the end.
    pub(crate) fn try_read(&self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let mut input = self.input.borrow_mut();
        match self.stage.get() {
            LaneStage::Closed => return Err(io::ErrorKind::ConnectionReset.into()),
            LaneStage::Open if input.is_empty() => return Err(io::ErrorKind::WouldBlock.into()),
            LaneStage::Open | LaneStage::Finished => {}
        }
        let len = input.len().min(buffer.capacity() - buffer.len());
        let (first, second) = input.as_slices();
        buffer.extend_from_slice(&first[..len.min(first.len())]);
        buffer.extend_from_slice(&second[..len.saturating_sub(first.len())]);
        input.drain(..len);
        if input.is_empty() {
            *input = VecDeque::new();
        }
        self.held.set(input.len());
        self.window_bytes.update(|(size, max)| (size.saturating_add(len as u32).min(max), max));
        let mut window = self.window.get();
        if let Some(credit) = window.consume(len, self.window_bytes.get().0) {
            self.link.send_credit(self.id, credit);
        }
        self.window.set(window);
        Ok(len)
    }

    /// Sends a short notice that is not from the outbox, which must be empty.
    pub(crate) fn send(&self, bytes: &[u8]) -> usize {
        let bytes = &bytes[..bytes.len().min(link::CONTENT_BYTES_MAX)];
        if self.stage.get() != LaneStage::Closed {
            self.link.send(|out| link::write(out, Kind::Data, &[self.id], bytes));
        }
        bytes.len()
    }

    /// Lets the link write the outbox of the lane's connection, at the end of a turn.
    pub(crate) fn write(&self, shard: &Shard, connection: &Connection) {
        if !self.takes_output(connection) {
            return;
        }
        if self.backlog.replace(Backlog::Waiting) != Backlog::Waiting {
            shard.connections.get(connection.seat).into_iter().for_each(|own| self.link.add_waiting(own));
        }
        self.link.make_due(shard);
        let is_blocked = self.link.output.borrow().is_blocked();
        if is_blocked {
            shard.note_blocked(connection);
        }
    }

    /// Ready when the link has taken the whole outbox, or never will.
    pub(crate) fn poll_write_ready(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        if self.stage.get() == LaneStage::Closed || self.link.end.get().is_some() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        ready_if(self.backlog.get() == Backlog::None, &self.writer, context).map(Ok)
    }

    pub(super) fn takes_output(&self, connection: &Connection) -> bool {
        self.stage.get() != LaneStage::Closed
            && !connection.ending.is_cut_off()
            && self.link.end.get().is_none()
    }

    pub(super) fn note_written(&self) {
        self.backlog.set(Backlog::None);
        self.writer.take().into_iter().for_each(Waker::wake);
    }

    fn wake(&self) {
        self.reader.take().into_iter().for_each(Waker::wake);
    }
}

fn ready_if(is_ready: bool, waker: &RefCell<Option<Waker>>, context: &Context<'_>) -> Poll<()> {
    if is_ready {
        return Poll::Ready(());
    }
    waker.replace(Some(context.waker().clone()));
    Poll::Pending
}
