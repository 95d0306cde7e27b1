//! One pass over the connections of a client.

use tokio::time::Instant;

use crate::{Buffer, Name, Session};

/// What has happened to a session. Messages are no events, so a pass that only delivers allocates nothing.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// The node has the state of the session.
    Restored,
    /// The values of a push `carillon-rights`.
    Rights(Vec<u8>),
    /// The node has accepted a change of the [`Identity`](crate::Identity).
    NewIdentity,
    /// The node has run RESET.
    Reset,
    /// The client has a new subscription.
    Subscribed(Name),
    /// A subscription has ended, also by RESET.
    Unsubscribed(Name),
    /// The node's error for [`Session::select`].
    NotSelected(Vec<u8>),
    /// The reply to a command of [`Session::push_hidden`].
    HiddenReply(Vec<u8>),
    /// A command has got an error because it may have run at a node that has failed.
    UnknownOutcome,
}

/// What the server sides of a client work with.
pub struct Turn<'a, Io> {
    /// The network: real or simulated.
    pub io: Io,
    /// The client's state.
    pub session: &'a mut Session,
    /// For the client.
    pub output: &'a mut Buffer,
    /// From this much output on, the servers are not read.
    pub output_bytes_max: usize,
    /// The client has closed its side.
    pub has_client_left: bool,
    /// The session also has all of its commands.
    pub is_last: bool,
    /// The time of this pass.
    pub now: Instant,
    /// The earliest time that was not due yet.
    pub wake_at: Option<Instant>,
    /// Something has changed, so another pass follows.
    pub has_progress: bool,
    /// What has happened in this pass, in order.
    pub events: Vec<Event>,
}

impl<Io> Turn<'_, Io> {
    /// Whether this time has come. Otherwise there is a pass at that time.
    pub fn is_due(&mut self, time: Instant) -> bool {
        if self.now < time {
            self.wake_at = Some(self.wake_at.map_or(time, |other| other.min(time)));
        }
        self.now >= time
    }

    /// Whether the servers must wait until the client has read more.
    pub fn is_client_slow(&self) -> bool {
        self.output.len() >= self.output_bytes_max
    }
}
