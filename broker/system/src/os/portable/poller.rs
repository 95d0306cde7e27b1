//! kqueue through mio. Its timeout has a resolution of nanoseconds, so it needs no timer.

use std::{
    io,
    os::fd::{AsFd, AsRawFd as _},
    time::Duration,
};

use mio::{Events, Interest, Poll, Token, unix::SourceFd};

use crate::os::reports::Ready;

/// Limit for the events of one wait.
const EVENTS_MAX: usize = 1024;

/// Waits for the sockets of the load generator.
pub struct EdgePoller {
    poll: Poll,
    events: Events,
    ready: Vec<Ready>,
}

fn interest(write: bool) -> Interest {
    if write { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE }
}

impl EdgePoller {
    /// A poller without sockets.
    pub fn new() -> io::Result<Self> {
        Ok(Self { poll: Poll::new()?, events: Events::with_capacity(EVENTS_MAX), ready: Vec::new() })
    }

    /// Watches a client's socket until it is closed.
    pub fn add(&self, socket: impl AsFd, client: usize, write: bool) -> io::Result<()> {
        let fd = socket.as_fd().as_raw_fd();
        self.poll.registry().register(&mut SourceFd(&fd), Token(client), interest(write))
    }

    /// Sets whether to report that the socket is writable.
    pub fn set_write(&self, socket: impl AsFd, client: usize, write: bool) -> io::Result<()> {
        let fd = socket.as_fd().as_raw_fd();
        self.poll.registry().reregister(&mut SourceFd(&fd), Token(client), interest(write))
    }

    /// Call it after each event of a socket. mio is edge-triggered: it reports remaining input only after a new registration.
    pub fn rearm(&self, socket: impl AsFd, client: usize, write: bool) -> io::Result<()> {
        self.set_write(socket, client, write)
    }

    /// Waits for events, at most for `due_in` or `wait_max`.
    pub fn wait(&mut self, due_in: Option<Duration>, wait_max: Duration) -> io::Result<()> {
        self.ready.clear();
        match self.poll.poll(&mut self.events, Some(due_in.unwrap_or(wait_max).min(wait_max))) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            result => result?,
        }
        self.ready.extend(self.events.iter().map(|event| Ready {
            client: event.token().0,
            read: event.is_readable() || event.is_read_closed() || event.is_error(),
            write: event.is_writable(),
        }));
        Ok(())
    }

    /// The number of events of the last wait.
    pub fn event_count(&self) -> usize {
        self.ready.len()
    }

    /// Event number `at` of the last wait.
    pub fn ready(&self, at: usize) -> Option<Ready> {
        self.ready.get(at).copied()
    }
}
