//! The TCP connections between a sidecar and the nodes, with the faults of a network and of a load balancer.

use std::{cell::RefCell, fmt, io, rc::Rc, task::Poll};

use carillon_session::{Buffer, Greeted, MoveCause, NodeLink, NodeNetwork};
use fastrand::Rng;

use crate::{Nanos, SECOND};

/// One direction.
#[derive(Debug, Default)]
pub(super) struct Direction {
    pub(super) bytes: Vec<u8>,
    /// The end of the stream follows them.
    pub(super) is_closed: bool,
    pub(super) stalled_until: Nanos,
}

impl Direction {
    /// Moves what arrives now, which can end within a value. Returns false at the end of the stream.
    pub(super) fn deliver(&mut self, to: &mut Buffer, bytes_max: usize, now: Nanos, rng: &mut Rng) -> bool {
        if now < self.stalled_until {
            return true;
        }
        if self.bytes.is_empty() {
            return !self.is_closed;
        }
        let len = if rng.u32(..4) == 0 { rng.usize(..self.bytes.len()) } else { self.bytes.len() };
        to.push(self.bytes.drain(..len.min(bytes_max)).as_slice());
        true
    }
}

#[derive(Debug, Default)]
pub(super) struct Wire {
    pub(super) to_node: Direction,
    pub(super) to_client: Direction,
    /// The client's end is gone. The node still gets what was on its way.
    pub(super) is_reset: bool,
}

impl Wire {
    pub(super) fn strike(&mut self, now: Nanos, rng: &mut Rng) {
        let until = if rng.bool() { Nanos::MAX } else { now + rng.u64(..4 * SECOND) };
        let ways = rng.u32(..4);
        for (bit, direction) in [(1, &mut self.to_node), (2, &mut self.to_client)] {
            if ways & bit != 0 {
                direction.stalled_until = direction.stalled_until.max(until);
            }
        }
        self.is_reset |= ways == 0;
    }
}

/// The sidecar's end.
pub(super) struct Link {
    pub(super) wire: Rc<RefCell<Wire>>,
    input: Buffer,
    output: Buffer,
}

impl Link {
    pub(super) fn new() -> Self {
        Self { wire: Rc::default(), input: Buffer::default(), output: Buffer::default() }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.finish();
    }
}

impl fmt::Display for Link {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a simulated node")
    }
}

impl NodeLink for Link {
    fn buffers(&mut self) -> (&mut Buffer, &mut Buffer) {
        (&mut self.input, &mut self.output)
    }

    fn finish(&mut self) {
        self.wire.borrow_mut().to_node.is_closed = true;
    }

    fn is_open(&self) -> bool {
        !self.wire.borrow().to_node.is_closed
    }
}

/// The network in one turn. `connect` reaches a random node, if one serves.
pub(super) struct Wires<'a> {
    pub(super) now: Nanos,
    pub(super) rng: Rng,
    /// How much the application takes in this turn.
    pub(super) read_bytes: usize,
    pub(super) connect: &'a mut dyn FnMut() -> Option<Greeted<Link>>,
}

impl NodeNetwork for Wires<'_> {
    type Link = Link;

    fn search(&mut self, _: u32, _: Option<&Link>) -> Poll<Option<Greeted<Link>>> {
        Poll::Ready((self.connect)())
    }

    fn stop_search(&mut self) {}

    fn read(&mut self, link: &mut Link) -> Poll<io::Result<()>> {
        let (mut wire, before) = (link.wire.borrow_mut(), link.input.len());
        if wire.is_reset || !wire.to_client.deliver(&mut link.input, self.read_bytes, self.now, &mut self.rng)
        {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if link.input.len() > before { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    fn write(&mut self, link: &mut Link) {
        link.wire.borrow_mut().to_node.bytes.extend_from_slice(&std::mem::take(&mut link.output));
    }

    fn leave(&mut self, _: Link, _: MoveCause) {}
}
