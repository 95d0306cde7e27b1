//! For how long the service was interrupted.

use std::time::{Duration, Instant};

use super::{Answer, Closed, History, Subscription};

/// The longest interruptions in a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pauses {
    /// Between two messages that one open connection received.
    pub gap: Duration,
    /// Between a PUBLISH and its answer.
    pub wait: Duration,
}

impl History {
    /// The longest interruptions between `from` and `to` among the given nodes: messages of their publishers,
    /// as their subscribers received them. Only meaningful while publishers publish continuously. Periods in
    /// which the machine had no free processor do not count.
    pub fn pauses(&self, nodes: &[usize], from: Instant, to: Instant) -> Pauses {
        let is_throughout = |subscription: &&Subscription| {
            nodes.contains(&subscription.node)
                && subscription.confirmed.is_some_and(|at| at < from)
                && subscription.closed.at() > to
        };
        let gaps = self
            .subscriptions
            .iter()
            .filter(is_throughout)
            .map(|subscription| self.longest_gap(subscription, nodes, from, to));
        let wait = |answer: &Answer, sent: Instant| match answer {
            Answer::Receivers(_, at) => *at - sent,
            Answer::Never | Answer::Refused(_) => to.saturating_duration_since(sent),
        };
        let waits = self
            .publications
            .iter()
            .flatten()
            .filter(|publication| nodes.contains(&publication.node))
            .filter(|publication| (from..=to).contains(&publication.sent))
            .map(|publication| {
                self.without_stalls(publication.sent, wait(&publication.answer, publication.sent))
            });
        Pauses { gap: gaps.max().unwrap_or_default(), wait: waits.max().unwrap_or_default() }
    }

    /// A pause without the time in which the nodes or their clients had no processor.
    pub fn without_stalls(&self, from: Instant, pause: Duration) -> Duration {
        let first = self.stalls.partition_point(|stall| stall.to <= from);
        let during = self.stalls[first..].iter().take_while(|stall| stall.from < from + pause);
        pause.saturating_sub(during.map(|stall| stall.lost).sum())
    }

    fn longest_gap(
        &self,
        subscription: &Subscription,
        nodes: &[usize],
        from: Instant,
        to: Instant,
    ) -> Duration {
        let times = subscription
            .received
            .iter()
            .filter(|receipt| {
                let publication = self.publication(receipt.publisher, receipt.sequence);
                publication.is_some_and(|publication| nodes.contains(&publication.node))
            })
            .map(|receipt| receipt.at)
            .filter(|at| (from..=to).contains(at));
        let mut before = from;
        let mut longest = Duration::ZERO;
        for at in times.chain([to]) {
            if at - before > longest {
                longest = longest.max(self.without_stalls(before, at - before));
            }
            before = at;
        }
        longest
    }

    /// The longest time from sending a message to its arrival at a subscriber on `node`.
    pub fn longest_delivery(&self, node: usize) -> Duration {
        let subscriptions = self.subscriptions.iter().filter(|subscription| subscription.node == node);
        let times = subscriptions.flat_map(|subscription| &subscription.received).filter_map(|receipt| {
            let publication = self.publication(receipt.publisher, receipt.sequence)?;
            Some(receipt.at.saturating_duration_since(publication.sent))
        });
        times.max().unwrap_or_default()
    }

    /// How many messages arrived on connections to `node` between `at` and their end: a node that was paused
    /// for longer than its lease must close its clients first.
    pub fn received_before_close(&self, node: usize, at: Instant) -> usize {
        self.subscriptions
            .iter()
            .filter(|subscription| {
                subscription.node == node && matches!(subscription.closed, Closed::ByNode(_))
            })
            .filter(|subscription| subscription.confirmed.is_some_and(|confirmed| confirmed < at))
            .flat_map(|subscription| &subscription.received)
            .filter(|receipt| receipt.at > at)
            .count()
    }

    /// How many messages that were sent to `node` before `at` were answered after it.
    pub fn answered_after(&self, node: usize, at: Instant) -> usize {
        let is_after = |publication: &&super::Publication| {
            publication.node == node
                && publication.sent < at
                && matches!(publication.answer, Answer::Receivers(_, answered) if answered > at)
        };
        self.publications.iter().flatten().filter(is_after).count()
    }

    /// The longest time that an answer took.
    pub fn longest_answer(&self) -> Duration {
        let waits = self.publications.iter().flatten().filter_map(|publication| match publication.answer {
            Answer::Receivers(_, at) => Some(at - publication.sent),
            Answer::Never | Answer::Refused(_) => None,
        });
        waits.max().unwrap_or_default()
    }

    /// Messages that were never answered.
    pub fn unanswered(&self) -> usize {
        self.publications.iter().flatten().filter(|publication| publication.answer == Answer::Never).count()
    }
}
