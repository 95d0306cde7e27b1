//! epoll with a timer of higher resolution than milliseconds, which an open loop needs.

use std::{io, os::fd::AsFd, time::Duration};

use rustix::{
    buffer::spare_capacity,
    event::{Timespec, epoll},
    io::Errno,
    time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime},
};

use crate::os::reports::Ready;

/// The key of the timer's events. Clients have lower ones.
const TIMER: u64 = u64::MAX;

/// Limit for the events of one wait.
const EVENTS_MAX: usize = 1024;

/// Waits for the sockets of the load generator.
pub struct Epoll {
    epoll: rustix::fd::OwnedFd,
    timer: rustix::fd::OwnedFd,
    is_armed: bool,
    events: Vec<epoll::Event>,
}

fn interest(write: bool) -> epoll::EventFlags {
    if write { epoll::EventFlags::IN | epoll::EventFlags::OUT } else { epoll::EventFlags::IN }
}

impl Epoll {
    /// A poller without sockets.
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
        epoll::add(&epoll, &timer, epoll::EventData::new_u64(TIMER), epoll::EventFlags::IN)?;
        Ok(Self { epoll, timer, is_armed: false, events: Vec::with_capacity(EVENTS_MAX) })
    }

    /// Watches a client's socket until it is closed.
    pub fn add(&self, socket: impl AsFd, client: usize, write: bool) -> io::Result<()> {
        Ok(epoll::add(&self.epoll, socket, epoll::EventData::new_u64(client as u64), interest(write))?)
    }

    /// Sets whether to report that the socket is writable.
    pub fn set_write(&self, socket: impl AsFd, client: usize, write: bool) -> io::Result<()> {
        Ok(epoll::modify(&self.epoll, socket, epoll::EventData::new_u64(client as u64), interest(write))?)
    }

    /// Call it after each event of a socket. epoll needs nothing: it reports a socket for as long as it is ready.
    pub fn rearm(&self, _socket: impl AsFd, _client: usize, _write: bool) -> io::Result<()> {
        Ok(())
    }

    /// Waits for events, at most for `due_in` or `wait_max`, which must be less than a second.
    pub fn wait(&mut self, due_in: Option<Duration>, wait_max: Duration) -> io::Result<()> {
        let is_due = due_in.is_some_and(|due| due.is_zero());
        self.arm(due_in.filter(|due| !due.is_zero() && *due < wait_max))?;
        let wait = if is_due { Duration::ZERO } else { wait_max };
        let wait = Timespec { tv_sec: 0, tv_nsec: i64::from(wait.subsec_nanos()) };
        self.events.clear();
        match epoll::wait(&self.epoll, spare_capacity(&mut self.events), Some(&wait)) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn arm(&mut self, due_in: Option<Duration>) -> io::Result<()> {
        if due_in.is_none() && !self.is_armed {
            return Ok(());
        }
        // Zero disables the timer.
        let due_in = due_in.unwrap_or_default();
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        let value = Timespec { tv_sec: 0, tv_nsec: i64::from(due_in.subsec_nanos()) };
        let spec = Itimerspec { it_interval: zero, it_value: value };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &spec)?;
        self.is_armed = !due_in.is_zero();
        Ok(())
    }

    /// The number of events of the last wait.
    pub fn event_count(&self) -> usize {
        self.events.len()
    }

    /// Event number `at` of the last wait; `None` for the timer.
    #[inline]
    pub fn ready(&self, at: usize) -> Option<Ready> {
        let event = self.events[at];
        let (data, flags) = (event.data, event.flags);
        (data.u64() != TIMER).then(|| Ready {
            client: data.u64() as usize,
            read: flags.intersects(epoll::EventFlags::IN | epoll::EventFlags::ERR | epoll::EventFlags::HUP),
            write: flags.contains(epoll::EventFlags::OUT),
        })
    }
}
