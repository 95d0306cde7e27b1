//! One pass over the sockets of a client.

use std::{
    io,
    task::{Context, Poll},
};

use carillon_client::ConnectError;
use tokio::time::Instant;

use crate::{Sidecar, buffer::Buffer, link::Link, servers::Dial, session::Session};

/// From this much unread output on, the sidecar reads no more messages. They wait at the server, whose limits apply.
pub(super) const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// The same for the replies of a client that uses the Redis. Some write a whole pipeline before they read.
const REPLIES_BYTES_MAX: usize = 32 * 1024 * 1024;

/// What the server sides of a connection work with.
pub(super) struct Turn<'a, 'b> {
    pub(super) sidecar: &'a Sidecar,
    pub(super) context: &'a mut Context<'b>,
    pub(super) session: &'a mut Session,
    /// For the client.
    pub(super) output: &'a mut Buffer,
    /// The client has closed its side.
    pub(super) has_client_left: bool,
    /// The session also has all of its commands.
    pub(super) is_last: bool,
    pub(super) now: Instant,
    /// The earliest time that was not due yet.
    pub(super) wake_at: Option<Instant>,
    /// Something has changed, so another pass follows.
    pub(super) has_progress: bool,
}

impl Turn<'_, '_> {
    /// Whether this time has come. Otherwise there is a pass at that time.
    pub(super) fn is_due(&mut self, time: Instant) -> bool {
        if self.now < time {
            self.wake_at = Some(self.wake_at.map_or(time, |other| other.min(time)));
        }
        self.now >= time
    }

    /// Whether the servers must wait until the client has read more.
    pub(super) fn is_client_slow(&self) -> bool {
        let has_pipelines = self.session.uses_redis && self.session.subscriptions.is_empty();
        self.output.len() >= if has_pipelines { REPLIES_BYTES_MAX } else { OUTPUT_BYTES_MAX }
    }

    /// Reads once. Returns whether there is new input.
    pub(super) fn read(&mut self, link: &mut Link) -> io::Result<bool> {
        let read = link.poll_read(self.context);
        self.has_progress |= read.is_ready();
        Ok(read?.is_ready())
    }

    /// Starts or continues an attempt to connect, and returns its result if it has ended.
    pub(super) fn dial<T>(
        &mut self,
        dial: &mut Option<Dial<T>>,
        start: impl FnOnce() -> Dial<T>,
    ) -> Option<Result<T, ConnectError>> {
        let Poll::Ready(result) = dial.get_or_insert_with(start).as_mut().poll(self.context) else {
            return None;
        };
        (*dial, self.has_progress) = (None, true);
        Some(result)
    }
}
