//! A server of an application: a subscriber that reconnects as a library does, and a client that sends commands.

use std::{
    fmt,
    io::{self, ErrorKind, Write as _},
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use carillon_proto::resp::Value;

use crate::{Wire, command};

/// The channel of all events. Each one begins with its number.
pub(super) const EVENTS: &str = "events";

/// The interval of the looks at its state, and of its commands.
const STEP: Duration = Duration::from_millis(100);

/// How an application reads its events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reading {
    /// As they come.
    #[default]
    Healthy,
    /// No faster than this.
    Slow {
        /// The limit.
        events_per_s: u32,
    },
    /// Not at all.
    Frozen,
    /// For a moment after each pause.
    Bursty {
        /// Its length.
        pause: Duration,
    },
    /// It closes its connection, and returns after the fault.
    Killed,
}

/// What an application has seen.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The number of its events.
    pub events: u64,
    /// Each event that does not follow the one before it on the same connection.
    pub holes: Vec<String>,
    /// How often the broker has closed its subscriber.
    pub closes: u32,
    /// It has not got the last event in time.
    pub is_deaf: bool,
    /// The first reply that one Redis would not give.
    pub wrong_reply: Option<String>,
    /// The times in the trial at which a count has left out its subscriber.
    pub short_counts: Vec<Duration>,
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { events, holes, closes, short_counts, .. } = self;
        write!(
            formatter,
            "{events} events, {} holes, {closes} closes, {} short counts",
            holes.len(),
            short_counts.len()
        )
    }
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) reading: Reading,
    /// Since when it has been subscribed, as far as it knows.
    pub(super) subscribed: Option<Instant>,
    /// The number of its last event.
    pub(super) last: u64,
    pub(super) outcome: Outcome,
}

#[derive(Debug)]
pub(super) struct Application {
    /// The channel that only it has, as each server of Socket.IO does.
    pub(super) name: String,
    addr: SocketAddr,
    state: Mutex<State>,
    /// The number of the last event that has been sent.
    sent: Arc<AtomicU64>,
    pub(super) is_over: AtomicBool,
}

impl Application {
    pub(super) fn new(number: usize, addr: SocketAddr, sent: Arc<AtomicU64>) -> Arc<Self> {
        let (state, is_over) = Default::default();
        Arc::new(Self { name: format!("server-{number}"), addr, state, sent, is_over })
    }

    /// Starts both clients. They end after [`is_over`](Self::is_over).
    pub(super) fn start(self: &Arc<Self>) -> [JoinHandle<()>; 2] {
        let (one, other) = (Arc::clone(self), Arc::clone(self));
        [thread::spawn(move || one.subscribe_again_and_again()), thread::spawn(move || other.count_up())]
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics")
    }

    fn subscribe_again_and_again(&self) {
        while !self.is_over.load(Relaxed) {
            if self.state().reading != Reading::Killed
                && let Ok(mut wire) = Wire::try_connect(self.addr)
            {
                let is_closed = self.listen(&mut wire).is_err();
                let mut state = self.state();
                (state.subscribed, state.outcome.closes) =
                    (None, state.outcome.closes + u32::from(is_closed));
            }
            thread::sleep(STEP);
        }
    }

    /// Fails if the broker closes the connection.
    fn listen(&self, wire: &mut Wire) -> io::Result<()> {
        wire.socket.set_read_timeout(Some(STEP))?;
        wire.socket.write_all(&command(&["subscribe", &self.name, EVENTS]))?;
        let (mut last, mut due, mut rested) = (None, u64::MAX, Instant::now());
        while !self.is_over.load(Relaxed) {
            let reading = self.state().reading;
            match reading {
                Reading::Killed => break,
                Reading::Frozen => {
                    thread::sleep(STEP);
                    continue;
                }
                Reading::Slow { events_per_s } => thread::sleep(Duration::from_secs(1) / events_per_s),
                Reading::Bursty { pause } if rested.elapsed() > STEP => {
                    thread::sleep(pause);
                    rested = Instant::now();
                }
                Reading::Healthy | Reading::Bursty { .. } => {}
            }
            let value = match wire.try_receive() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                value => value?,
            };
            let mut state = self.state();
            match number_of(&value) {
                None => (state.subscribed, due) = (Some(Instant::now()), self.sent.load(Relaxed) + 1),
                Some(number) => {
                    if last.map_or(number > due, |last| number != last + 1) {
                        state.outcome.holes.push(format!("event {number} after {last:?}"));
                    }
                    (last, state.last) = (Some(number), number);
                    state.outcome.events += 1;
                }
            }
        }
        Ok(())
    }

    /// Each command must run once, and get its reply.
    fn count_up(&self) {
        let mut wire = Wire::connect(self.addr);
        wire.socket.set_read_timeout(Some(STEP)).expect("a socket");
        for count in (1..i64::MAX).take_while(|_| !self.is_over.load(Relaxed)) {
            let mut reply = wire.try_ask(&["incr", &self.name]);
            while reply.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
                if self.is_over.load(Relaxed) {
                    return;
                }
                reply = wire.try_receive();
            }
            if !reply.as_ref().is_ok_and(|reply| *reply == Value::Integer(count)) {
                self.state().outcome.wrong_reply = Some(format!("gets {reply:?} for INCR number {count}"));
                return;
            }
            thread::sleep(STEP);
        }
    }
}

/// The number of an event; `None` for a confirmation.
fn number_of(value: &Value) -> Option<u64> {
    let Value::Array(fields) = value else { panic!("a subscriber gets {value:?}") };
    let Value::Bulk(payload) = &fields[2] else { return None };
    Some(String::from_utf8_lossy(payload).trim_end().parse().expect("an event has a number"))
}
