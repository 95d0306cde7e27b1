//! A lane as the stream of a connection.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    io,
    net::SocketAddr,
    rc::Rc,
    task::{Context, Poll, Waker},
};

use carillon_proto::link::{self, FIRST_WINDOW_BYTES, Kind, LaneId, LinkError, Window};

use super::Link;
use crate::{Shard, connection::Connection, shard::memory_account::AccountedBytes, transport::Stream};

/// The window of a lane grows with what its client has sent, up to this size. That is 50 MiB a second at a distance of 10 ms.
const WINDOW_BYTES_MAX: u32 = 512 * 1024;

#[derive(Debug)]
pub(crate) struct Lane {
    pub(super) id: LaneId,
    link: Rc<Link>,
    stage: Cell<Stage>,
    input: RefCell<VecDeque<u8>>,
    held: AccountedBytes,
    window: Cell<Window>,
    /// The size to which the window opens, and its limit.
    window_bytes: Cell<(u32, u32)>,
    /// The link knows that its outbox has output.
    is_waiting: Cell<bool>,
    reader: RefCell<Option<Waker>>,
    writer: RefCell<Option<Waker>>,
}

/// The stages, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Open,
    /// The sidecar sends no more data.
    Finished,
    /// The link has forgotten the lane. Its seat may belong to another connection.
    Closed,
}

impl Lane {
    pub(super) fn new(id: LaneId, link: Rc<Link>, held: AccountedBytes) -> Self {
        Self {
            id,
            link,
            stage: Cell::new(Stage::Open),
            input: RefCell::default(),
            held,
            window: Cell::new(Window::new(FIRST_WINDOW_BYTES)),
            window_bytes: Cell::new((FIRST_WINDOW_BYTES, WINDOW_BYTES_MAX)),
            is_waiting: Cell::new(false),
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

    /// Input that the connection has not read.
    pub(crate) fn held_bytes(&self) -> usize {
        self.held.get()
    }

    pub(super) fn receive(&self, bytes: &[u8]) -> Result<(), LinkError> {
        let mut input = self.input.borrow_mut();
        if self.stage.get() != Stage::Open || input.len() + bytes.len() > self.window.get().open() {
            return Err(LinkError::Unexpected(Kind::Data));
        }
        input.extend(bytes);
        self.held.set(input.len());
        self.wake();
        Ok(())
    }

    pub(super) fn note_finished(&self) {
        self.stage.set(Stage::Finished);
        self.wake();
    }

    /// Ends the lane, and tells the sidecar.
    pub(crate) fn close(&self) {
        if self.stage.get() != Stage::Closed {
            self.forget();
            self.link.send(|out| link::write(out, Kind::Close, &[self.id], b""));
        }
    }

    /// Ends the lane, and drops its input.
    pub(super) fn forget(&self) {
        self.stage.set(Stage::Closed);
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
        ready_if(self.stage.get() != Stage::Open || !self.input.borrow().is_empty(), &self.reader, context)
    }

    /// Reads available data into the free capacity of `buffer`. Returns zero at the end.
    pub(crate) fn try_read(&self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let mut input = self.input.borrow_mut();
        match self.stage.get() {
            Stage::Closed => return Err(io::ErrorKind::ConnectionReset.into()),
            Stage::Open if input.is_empty() => return Err(io::ErrorKind::WouldBlock.into()),
            Stage::Open | Stage::Finished => {}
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
        if self.stage.get() != Stage::Closed {
            self.link.send(|out| link::write(out, Kind::Data, &[self.id], bytes));
        }
        bytes.len()
    }

    /// Lets the link write the outbox of the lane's connection, at the end of a turn.
    pub(crate) fn write(&self, shard: &Shard, connection: &Connection) {
        if !self.takes_output(connection) {
            return;
        }
        if !self.is_waiting.replace(true) {
            shard.connections.get(connection.seat).into_iter().for_each(|own| self.link.add_waiting(own));
        }
        self.link.make_due(shard);
    }

    /// Ready when the link has taken the whole outbox, or never will.
    pub(crate) fn poll_write_ready(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        if self.stage.get() == Stage::Closed || self.link.end.get().is_some() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        ready_if(!self.is_waiting.get(), &self.writer, context).map(Ok)
    }

    pub(super) fn takes_output(&self, connection: &Connection) -> bool {
        self.stage.get() != Stage::Closed && !connection.ending.is_cut_off() && self.link.end.get().is_none()
    }

    /// Whether the link still has to write its outbox.
    pub(super) fn keeps_waiting(&self, connection: &Connection) -> bool {
        let keeps_waiting = self.takes_output(connection);
        if !keeps_waiting {
            self.stop_waiting();
        }
        keeps_waiting
    }

    pub(super) fn stop_waiting(&self) {
        self.is_waiting.set(false);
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
