//! What a session needs from the network. The sidecar has sockets for it, and the simulation has queues.

use std::{fmt::Display, io, task::Poll};

use super::Buffer;
use crate::MoveCause;

/// The first commands on a connection to a node. Their replies say whether clients must log in, and the period.
pub const GREETING: &[u8] =
    b"*2\r\n$8\r\nCARILLON\r\n$5\r\nRELAY\r\n*2\r\n$8\r\nCARILLON\r\n$7\r\nSESSION\r\n";

/// A connection to a node that has answered the [`GREETING`].
pub struct Greeted<L> {
    /// The connection.
    pub link: L,
    /// The first reply.
    pub needs_login: bool,
    /// The second reply.
    pub period: u64,
}

/// The buffers of a connection to a node, which it names when it is displayed. Dropping it resets the connection.
pub trait NodeLink: Display {
    /// The bytes that have arrived, and those that wait for the network.
    fn buffers(&mut self) -> (&mut Buffer, &mut Buffer);

    /// Ends this direction after the output.
    fn finish(&mut self);

    /// Whether it takes more output.
    fn is_open(&self) -> bool;
}

/// The way to the nodes. No call waits: another turn follows when its result can change.
pub trait NodeNetwork {
    /// A connection.
    type Link: NodeLink;

    /// Starts or continues an attempt to reach a node, after the backoff for this many failures. `present` is the last choice.
    fn search(&mut self, failures: u32, present: Option<&Self::Link>) -> Poll<Option<Greeted<Self::Link>>>;

    /// Ends that attempt, if there is one.
    fn stop_search(&mut self);

    /// Reads once. The end of the stream is an error.
    fn read(&mut self, link: &mut Self::Link) -> Poll<io::Result<()>>;

    /// Writes as much as the network takes.
    fn write(&mut self, link: &mut Self::Link);

    /// Gives up a connection.
    fn leave(&mut self, link: Self::Link, cause: MoveCause);

    /// The client has got this many messages.
    fn note_messages(&mut self, _count: u64) {}
}
