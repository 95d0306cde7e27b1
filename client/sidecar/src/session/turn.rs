//! One pass over the connections of a client.

use tokio::time::Instant;

use super::{Buffer, Session};

/// From this much unread output on, the sidecar reads no more messages. They wait at the server, whose limits apply.
pub(crate) const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// The same for the replies of a client that uses the Redis. Some write a whole pipeline before they read.
const REPLIES_BYTES_MAX: usize = 32 * 1024 * 1024;

/// What the server sides of a client work with.
pub struct Turn<'a, Io> {
    /// The network: real or simulated.
    pub io: Io,
    /// The client's state.
    pub session: &'a mut Session,
    /// For the client.
    pub output: &'a mut Buffer,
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
}

impl<Io> Turn<'_, Io> {
    /// Whether this time has come. Otherwise there is a pass at that time.
    pub(crate) fn is_due(&mut self, time: Instant) -> bool {
        if self.now < time {
            self.wake_at = Some(self.wake_at.map_or(time, |other| other.min(time)));
        }
        self.now >= time
    }

    /// Whether the servers must wait until the client has read more.
    pub(crate) fn is_client_slow(&self) -> bool {
        let has_pipelines = self.session.uses_redis && self.session.subscriptions.is_empty();
        self.output.len() >= if has_pipelines { REPLIES_BYTES_MAX } else { OUTPUT_BYTES_MAX }
    }
}
