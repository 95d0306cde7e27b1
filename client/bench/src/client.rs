//! A publisher or subscriber with its connection.

use std::io;

use carillon_proto::resp::{Value, ValueDecoder};
use carillon_system::os::Poller;

use super::{
    clock::Times,
    control::Control,
    link::Link,
    nats,
    plan::{Dialect, Plan},
    publisher::Publisher,
    subscriber::Subscriber,
};

/// Limit for the answer to the greeting, in bytes.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// Pause after a failed attempt, in nanoseconds.
const RETRY_NS: u64 = 10_000_000;

/// Timeout for an attempt if there are other servers, in nanoseconds.
const DIAL_NS_MAX: u64 = 1_000_000_000;

#[derive(Debug)]
pub(super) enum Role {
    Publisher(Publisher),
    Subscriber(Subscriber),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Not connected until this time.
    Down { retry_ns: u64 },
    /// The greeting has no answer yet.
    Greeting { since_ns: u64 },
    /// Some subscriptions are not confirmed.
    Subscribing { since_ns: u64, missing: u32 },
    /// It publishes or receives.
    Ready,
    /// The server has closed the connection, and the client does not reconnect.
    Over,
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) role: Role,
    /// The number of its own server. If that fails, it tries the others.
    pub(super) home: usize,
    pub(super) state: State,
    pub(super) link: Option<Link>,
    attempt: usize,
    /// How often the server has closed an open connection.
    pub(super) closed: u64,
    /// Time of the last disconnect, until messages or replies arrive again, in nanoseconds.
    pub(super) out_since_ns: Option<u64>,
    /// Longest interruption.
    pub(super) outage_max_ns: u64,
}

/// Why a client cannot continue.
#[derive(Debug)]
pub(super) enum Trouble {
    /// The connection is lost.
    Gone(io::Error),
    /// The server rejects something that this run needs.
    Refused(String),
}

impl From<io::Error> for Trouble {
    fn from(error: io::Error) -> Self {
        Self::Gone(error)
    }
}

impl Client {
    pub(super) fn new(role: Role, home: usize) -> Self {
        let state = State::Down { retry_ns: 0 };
        Self { role, home, state, link: None, attempt: 0, closed: 0, out_since_ns: None, outage_max_ns: 0 }
    }

    /// Starts to connect.
    pub(super) fn dial(
        &mut self,
        index: usize,
        now_ns: u64,
        plan: &Plan,
        control: &Control,
        poller: &Poller,
    ) -> Result<(), Trouble> {
        let mut link = Link::dial(control.address(self.home, self.attempt), poller, index)?;
        link.out.extend_from_slice(&plan.greeting);
        if let Role::Subscriber(subscriber) = &self.role {
            link.out.extend_from_slice(&plan.subscribe(subscriber.id));
        }
        self.link = Some(link);
        self.state = State::Greeting { since_ns: now_ns };
        Ok(())
    }

    /// Whether the current attempt has timed out.
    pub(super) fn is_overdue(&self, now_ns: u64) -> bool {
        matches!(self.state, State::Greeting { since_ns } | State::Subscribing { since_ns, .. }
            if now_ns.saturating_sub(since_ns) > DIAL_NS_MAX)
    }

    /// Parses the answer to the greeting. Returns its length when it is complete.
    pub(super) fn greeted(
        &mut self,
        input: &[u8],
        since_ns: u64,
        plan: &Plan,
    ) -> Result<Option<usize>, Trouble> {
        if plan.dialect == Dialect::Nats {
            let used = nats::greeted(input).map_err(Trouble::Refused)?;
            if used.is_some() {
                self.finish_greeting(since_ns, plan);
            }
            return Ok(used);
        }
        let not_redis =
            |error| Trouble::Refused(format!("the server does not speak Redis's protocol: {error}"));
        match ValueDecoder::new(ANSWER_BYTES_MAX).decode(input).map_err(not_redis)? {
            Some((Value::Error(text), _)) => Err(Trouble::Refused(text)),
            Some((_, used)) => {
                self.finish_greeting(since_ns, plan);
                Ok(Some(used))
            }
            None if input.len() > ANSWER_BYTES_MAX => {
                Err(Trouble::Refused("the server sends an endless reply".to_owned()))
            }
            None => Ok(None),
        }
    }

    fn finish_greeting(&mut self, since_ns: u64, plan: &Plan) {
        self.state = match self.role {
            Role::Publisher(_) => State::Ready,
            Role::Subscriber(_) => State::Subscribing { since_ns, missing: plan.subscriptions() },
        };
    }

    /// Records a confirmed subscription. Returns whether it was the last one.
    pub(super) fn confirmed(&mut self) -> bool {
        let State::Subscribing { missing, .. } = &mut self.state else { return false };
        *missing -= 1;
        if *missing > 0 {
            return false;
        }
        self.state = State::Ready;
        true
    }

    /// Records that messages or replies arrive.
    pub(super) fn flows(&mut self, now_ns: u64) {
        if let Some(since_ns) = self.out_since_ns.take() {
            self.outage_max_ns = self.outage_max_ns.max(now_ns.saturating_sub(since_ns));
        }
        self.attempt = 0;
    }

    /// Records that the connection is lost. Returns whether it was in use.
    pub(super) fn lose(&mut self, now_ns: u64, plan: &Plan, times: Option<&Times>) -> bool {
        self.link = None;
        let was_ready = self.state == State::Ready;
        self.attempt += 1;
        if was_ready {
            self.closed += 1;
            self.out_since_ns.get_or_insert(now_ns);
            match &mut self.role {
                Role::Publisher(publisher) => publisher.interrupt(),
                Role::Subscriber(subscriber) => subscriber.interrupt(now_ns, times),
            }
        }
        self.state = if was_ready && !plan.reconnect {
            State::Over
        } else {
            // The first attempt has no delay.
            State::Down { retry_ns: if was_ready { now_ns } else { now_ns + RETRY_NS } }
        };
        was_ready
    }

    /// Ends the client with the run.
    pub(super) fn close(&mut self, now_ns: u64, times: &Times) {
        let until_ns = now_ns.min(times.measure_to_ns);
        if let Some(since_ns) = self.out_since_ns {
            self.outage_max_ns = self.outage_max_ns.max(until_ns.saturating_sub(since_ns));
        }
        match &mut self.role {
            Role::Publisher(publisher) => publisher.close(now_ns),
            Role::Subscriber(subscriber) if self.state == State::Ready => subscriber.note_gap(now_ns, times),
            Role::Subscriber(_) => {}
        }
    }
}
