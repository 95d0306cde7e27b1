//! The clients behind the sidecar. Each knows the reply that a Redis without faults would give.

use std::collections::VecDeque;

use carillon_proto::{resp::Value, session::UNKNOWN_OUTCOME};
use fastrand::Rng;

/// The subscriber is always in the first room, and joins and leaves the second one.
const ROOMS: [&str; 2] = ["lobby", "side"];

/// An application waits when this many commands have no reply.
const UNANSWERED_MAX: usize = 20;

/// The publisher alternates between the rooms.
pub(super) fn room_of(number: u64) -> &'static str {
    ROOMS[number as usize % 2]
}

/// What the simulation knows, and a real application does not.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Facts {
    /// The number of the publisher's last message.
    pub(super) published: u64,
    /// The oldest period that the sidecar may use, and the newest one of any node.
    pub(super) periods: (u64, u64),
    /// The client gets nothing more before it moves.
    pub(super) is_cut_off: bool,
}

#[derive(Debug)]
pub(super) enum Application {
    /// Increments and reads a counter of its own. Each command without a reply has its expected value and its period.
    Limiter {
        count: u64,
        unanswered: VecDeque<(u64, u64)>,
        unknown: u64,
    },
    Publisher {
        unanswered: usize,
    },
    Subscriber(Subscriber),
}

#[derive(Debug, Default)]
pub(super) struct Subscriber {
    /// For each room that it has joined, the message after which it must get all.
    after: [Option<u64>; 2],
    is_waiting: bool,
    /// The last of these messages.
    last: u64,
    /// It continues after the gap of another subscriber, and has got no message yet.
    is_heir: bool,
}

impl Application {
    /// The next commands, if any.
    pub(super) fn speak(&mut self, facts: &mut Facts, rng: &mut Rng) -> String {
        match self {
            Self::Limiter { count, unanswered, .. } if unanswered.len() < UNANSWERED_MAX => {
                let pipeline = (0..rng.u32(1..5)).map(|_| {
                    let is_change = rng.bool();
                    *count += u64::from(is_change);
                    unanswered.push_back((*count, facts.periods.0));
                    if is_change { "INCR own\r\n" } else { "GET own\r\n" }
                });
                pipeline.collect()
            }
            Self::Publisher { unanswered } if *unanswered < UNANSWERED_MAX => {
                (*unanswered, facts.published) = (*unanswered + 1, facts.published + 1);
                format!("PUBLISH {} {}\r\n", room_of(facts.published), facts.published)
            }
            Self::Subscriber(subscriber) if !subscriber.is_waiting && rng.u32(..4) == 0 => {
                subscriber.speak(facts)
            }
            _ => String::new(),
        }
    }

    pub(super) fn hear(&mut self, value: &Value, facts: &Facts) -> Result<(), String> {
        match self {
            Self::Limiter { unanswered, unknown, .. } => {
                let (expected, period) = unanswered.pop_front().ok_or("a reply without a command")?;
                // The clocks of simulated leaders are days apart, so each election can end a period.
                if *value == Value::Error(UNKNOWN_OUTCOME.into()) && facts.periods.1 >= period + 2 {
                    *unknown += 1;
                } else if !number(value)
                    .is_some_and(|count| count <= expected && count + *unknown >= expected)
                {
                    return Err(format!("the counter is {value:?} instead of {expected}"));
                }
            }
            Self::Publisher { unanswered } => *unanswered -= 1,
            Self::Subscriber(subscriber) => return subscriber.hear(value, facts),
        }
        Ok(())
    }

    /// Fails if it still waits for something, long after the last fault.
    pub(super) fn check_end(&self, published: u64) -> Result<(), String> {
        let is_content = match self {
            Self::Limiter { unanswered, .. } => unanswered.is_empty(),
            Self::Publisher { unanswered } => *unanswered == 0,
            Self::Subscriber(own) => !own.is_waiting && own.first_due(published + 1).is_none(),
        };
        if is_content {
            Ok(())
        } else {
            Err(format!("after {published} messages, a client still waits: {self:?}"))
        }
    }
}

impl Subscriber {
    /// The one that a library connects after a gap.
    pub(super) fn after_gap(is_heir: bool) -> Self {
        Self { is_heir, ..Self::default() }
    }

    fn speak(&mut self, facts: &Facts) -> String {
        self.is_waiting = true;
        let (verb, room, after) = match self.after {
            [None, _] => ("subscribe", 0, None),
            [_, None] => ("subscribe", 1, facts.is_cut_off.then_some(facts.published)),
            [_, Some(_)] => ("unsubscribe", 1, None),
        };
        self.after[room] = after;
        format!("{verb} {}\r\n", ROOMS[room])
    }

    fn hear(&mut self, value: &Value, facts: &Facts) -> Result<(), String> {
        let Value::Array(fields) = value else { return Err(format!("a subscriber gets {value:?}")) };
        let is = |at: usize, text: &str| fields[at] == Value::Bulk(text.into());
        if is(0, "subscribe") {
            self.after[usize::from(is(1, ROOMS[1]))].get_or_insert(facts.published);
        }
        self.is_waiting &= is(0, "message");
        let Some(number) = number(&fields[2]).filter(|_| is(0, "message")) else { return Ok(()) };
        if is(1, ROOMS[0]) && std::mem::take(&mut self.is_heir) {
            // It may begin with messages from before its subscription. No hole may follow those either.
            self.after[0] = self.after[0].min(Some(number - 1));
        }
        if !self.is_due(number) {
            return Ok(());
        }
        if number <= self.last || self.first_due(number).is_some() {
            return Err(format!("a subscriber gets message {number} after {}", self.last));
        }
        self.last = number;
        Ok(())
    }

    fn is_due(&self, number: u64) -> bool {
        self.after[number as usize % 2].is_some_and(|after| number > after)
    }

    fn first_due(&self, before: u64) -> Option<u64> {
        (self.last + 1..before).find(|number| self.is_due(*number))
    }
}

fn number(value: &Value) -> Option<u64> {
    match value {
        Value::Null => Some(0),
        Value::Integer(number) => Some(*number as u64),
        Value::Bulk(text) => str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    }
}
