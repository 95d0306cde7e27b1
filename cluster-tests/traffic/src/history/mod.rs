//! What clients saw, and whether it is correct. It knows nothing about the broker: publishers record when
//! they sent a message and when it was answered, subscribers record when they were subscribed, received a
//! message and were disconnected, and the check uses only these records.
//!
//! Delivery as it is checked: a subscriber receives every answered message that was *sent* after its SUBSCRIBE was
//! answered. A message that was sent before that and answered after it may be received or not.
//!
//! All times are from the monotonic clock of one machine, read in the clients' process: "sent" is recorded
//! before the bytes leave, "answered", "confirmed" and "received" after they have arrived. So if the records
//! show an order, the events really happened in this order.

mod delivery;
mod numbers;
mod pauses;
mod verdict;

#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

pub use pauses::Pauses;
pub use verdict::{Verdict, Violation};

/// What a subscription is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Topic {
    /// A channel.
    Channel(String),
    /// The pattern that matches every channel with this prefix.
    Prefix(String),
}

impl Topic {
    /// Whether messages to `channel` match.
    pub fn takes(&self, channel: &str) -> bool {
        match self {
            Self::Channel(name) => name == channel,
            Self::Prefix(beginning) => channel.starts_with(beginning.as_str()),
        }
    }
}

/// How a PUBLISH ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// No answer arrived before the connection ended.
    Never,
    /// The number of receivers, and when the answer arrived.
    Receivers(i64, Instant),
    /// An error.
    Refused(String),
}

/// One PUBLISH. Its index in the publisher's list is its sequence number.
#[derive(Clone, Debug)]
pub struct Publication {
    /// On which of the publisher's connections it was sent, counted from 0.
    pub connection: u32,
    /// The node that it was sent to.
    pub node: usize,
    /// The channel.
    pub channel: String,
    /// When it was sent.
    pub sent: Instant,
    /// The result.
    pub answer: Answer,
    /// The end of the connection had already arrived, noticed or not, when the message was sent, or arrived
    /// before it was sent completely.
    pub has_crossed_end: bool,
}

/// The side that closed a subscriber's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The node, or the operating system for it: the failure is visible to the client.
    ByNode(Instant),
    /// The test, before the end of the workload.
    ByClient(Instant),
    /// The test, at the end, when nothing had arrived for a while: messages missing by then are lost.
    AtTheEnd(Instant),
}

impl Closed {
    /// When it was closed.
    pub fn at(self) -> Instant {
        match self {
            Self::ByNode(at) | Self::ByClient(at) | Self::AtTheEnd(at) => at,
        }
    }
}

/// A message as a subscriber received it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The message's publisher.
    pub publisher: usize,
    /// The message's sequence number.
    pub sequence: usize,
    /// When it arrived.
    pub at: Instant,
}

/// One connection of a subscriber, with a single subscription.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// The subscriber.
    pub subscriber: usize,
    /// The node that it is connected to.
    pub node: usize,
    /// The channel or pattern.
    pub topic: Topic,
    /// When SUBSCRIBE was sent.
    pub asked: Instant,
    /// When it was confirmed, if ever.
    pub confirmed: Option<Instant>,
    /// The error reply to SUBSCRIBE.
    pub refused: Option<String>,
    /// The received messages, in order.
    pub received: Vec<Receipt>,
    /// How it ended.
    pub closed: Closed,
    /// The subscriber reads slowly on purpose: the times at which it reads say nothing about the node.
    pub is_slow: bool,
}

/// A period in which a node was paused or overloaded. Its clients' connections stay open meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// The node.
    pub node: usize,
    /// The beginning.
    pub from: Instant,
    /// The end.
    pub to: Instant,
}

/// A short period, and how long a thread that was ready to run had no processor in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The stall's beginning.
    pub from: Instant,
    /// The stall's end.
    pub to: Instant,
    /// The wait of the thread that waited longest.
    pub lost: Duration,
}

/// The reply of a node that was asked for the subscribers of a channel while there was no fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Count {
    /// The node.
    pub node: usize,
    /// The channel.
    pub channel: String,
    /// When it was asked.
    pub asked: Instant,
    /// When the answer arrived, or the time limit passed.
    pub answered: Instant,
    /// The number; `None` without an answer.
    pub count: Option<i64>,
}

/// Time limits for the check.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// After this time an answered message has arrived at every subscriber, or the subscriber's connection is
    /// closed. It covers an election, an eviction and the completion of the dead node's messages.
    pub settle: Duration,
    /// After this time a PUBLISH is answered or its connection is closed: clients give up later.
    pub answer_max: Duration,
    /// How long an answer waits for all nodes: a later one may count fewer subscribers.
    pub grace: Duration,
}

/// Everything that was recorded.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// By publisher and sequence number.
    pub publications: Vec<Vec<Publication>>,
    /// Publisher and number of each publishing connection that has ended, and when its publisher noticed it.
    pub hangups: BTreeMap<(usize, u32), Instant>,
    /// In no particular order.
    pub subscriptions: Vec<Subscription>,
    /// When nodes were paused.
    pub stopped: Vec<Period>,
    /// When nodes were offered more than they could send: their publishers waited.
    pub overloaded: Vec<Period>,
    /// When the test and its nodes had no processor, in order and without gaps.
    pub stalls: Vec<Stall>,
    /// Periods without any fault, in which answers must be exact.
    pub healthy: Vec<(Instant, Instant)>,
    /// Reported numbers of subscribers.
    pub counts: Vec<Count>,
    /// When answers arrived that had waited for the whole grace, at publishers that are not part of this
    /// history.
    pub slow_elsewhere: Vec<Instant>,
    /// The end of the records.
    pub end: Option<Instant>,
}

impl History {
    /// Checks the history.
    pub fn judge(&self, bounds: &Bounds) -> Verdict {
        let mut verdict = Verdict::default();
        self.judge_delivery(bounds, &mut verdict);
        self.count_again(&mut verdict);
        self.judge_all_or_none(bounds, &mut verdict);
        self.judge_answers(bounds, &mut verdict);
        self.judge_counts(&mut verdict);
        verdict
    }

    /// The publication that belongs to a receipt, if it was ever sent.
    fn publication(&self, publisher: usize, sequence: usize) -> Option<&Publication> {
        self.publications.get(publisher)?.get(sequence)
    }

    /// The time by which something that may take `allowed` must have happened on `node` after `start`. Pauses
    /// of the node do not count, and after a pause the time starts again.
    fn due(&self, node: usize, start: Instant, allowed: Duration) -> Instant {
        due_after(self.stopped.iter().filter(|period| period.node == node), start, allowed)
    }

    /// The same for a publication, which also waits while its node is overloaded.
    fn publication_due(&self, publication: &Publication, allowed: Duration) -> Instant {
        let periods = self.stopped.iter().chain(&self.overloaded);
        due_after(periods.filter(|period| period.node == publication.node), publication.sent, allowed)
    }
}

fn due_after<'a>(periods: impl Iterator<Item = &'a Period>, start: Instant, allowed: Duration) -> Instant {
    let mut periods: Vec<&Period> = periods.collect();
    periods.sort_unstable_by_key(|period| period.from);
    let is_in_the_way = |due: Instant, period: &Period| period.from <= due && period.to > start;
    periods.iter().fold(start + allowed, |due, period| {
        if is_in_the_way(due, period) { due.max(period.to + allowed) } else { due }
    })
}
