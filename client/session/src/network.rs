//! What a session needs from the network. Programs have sockets for it, and the simulation has queues.

use std::{fmt::Display, io, task::Poll};

use bytes::Bytes;
use tokio::time::Instant;

use crate::{Buffer, Intake, MoveCause};

/// A new connection to a node.
pub struct Greeted<L> {
    /// The connection.
    pub link: L,
    /// The cluster's period; `None` at a node of 0.2.0, which knows no sessions.
    pub period: Option<u64>,
    /// The bytes that the node has got so far.
    pub sent_bytes: u64,
}

/// What a subscriber can learn about a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The subscriber has lost its node.
    Interrupted,
    /// The next node lacks some of the missed messages.
    Gap,
    /// The subscriber has got all missed messages that the next node has.
    Resumed,
}

/// The signs of life of a connection that many clients share.
#[derive(Clone, Copy, Debug)]
pub struct Pulse {
    /// When the node has last sent something.
    pub heard: Instant,
    /// Whether the node gets what is sent to it.
    pub intake: Intake,
}

/// The buffers of a connection to a node, which it names when it is displayed. Dropping it resets the connection.
pub trait NodeLink: Display {
    /// The bytes that have arrived, and those that wait for the network.
    fn buffers(&mut self) -> (&mut Buffer, &mut Buffer);

    /// Ends this direction after the output.
    fn finish(&mut self);

    /// Whether it takes more output.
    fn is_open(&self) -> bool;

    /// Counts the client's commands that the session has just added to the output.
    fn note_commands(&self, _count: usize) {}

    /// Whether the last read has taken all input, and new input will cause another turn. A socket shows that only at the next read.
    fn is_drained(&self) -> bool {
        false
    }

    /// Set if other clients share the connection. One of them may have to wait for its turn, so its own signs of life prove no failure.
    fn pulse(&self) -> Option<Pulse> {
        None
    }

    /// Whether the other clients of its process are at a better node. The client follows them when that cannot harm it.
    fn is_deserted(&self) -> bool {
        false
    }

    /// The parts of a long payload, with its line end, if the input ends with the head of its message. Other clients share them.
    fn take_payload(&mut self) -> Option<Vec<Bytes>> {
        None
    }
}

/// The way to the nodes. No call waits: another turn follows when its result can change.
pub trait NodeNetwork {
    /// A connection.
    type Link: NodeLink;

    /// Whether the client understands a [`Notice`]. Otherwise only the end of its connection tells it of a gap, or that a node has closed it.
    const HAS_NOTICES: bool = false;

    /// Starts or continues an attempt to reach a node, after the backoff for this many failures. `present` is the last choice.
    fn search(&mut self, failures: u32, present: Option<&Self::Link>) -> Poll<Option<Greeted<Self::Link>>>;

    /// The same for a client whose node works, but has said that it is not the home. Any other node counts as a failure.
    fn search_home(&mut self, _present: &Self::Link) -> Poll<Option<Greeted<Self::Link>>> {
        Poll::Ready(None)
    }

    /// Ends that attempt, if there is one.
    fn stop_search(&mut self);

    /// Reads once. The end of the stream is an error.
    fn read(&mut self, link: &mut Self::Link) -> Poll<io::Result<()>>;

    /// Writes as much as the network takes.
    fn write(&mut self, link: &mut Self::Link);

    /// Gives up a connection.
    fn leave(&mut self, link: Self::Link, cause: MoveCause);

    /// Whether the client also works with a server that the nodes do not see. It is then not idle, and needs a node only while it has
    /// commands or subscriptions there.
    fn is_client_busy_elsewhere(&self) -> bool {
        false
    }

    /// Tells the client something that follows this output.
    fn notify(&mut self, _notice: Notice, _output: &mut Buffer) {}

    /// Gives the client a [shared payload](NodeLink::take_payload) after this output.
    fn pass_on(&mut self, payload: &[Bytes], output: &mut Buffer) {
        payload.iter().for_each(|part| output.push(part));
    }

    /// The client has got this many messages.
    fn note_messages(&mut self, _count: u64) {}
}
