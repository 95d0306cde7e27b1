//! Who must have received which message, and by when.

use std::{
    collections::{BTreeMap, HashSet},
    time::Instant,
};

use super::{Answer, Bounds, Closed, History, Publication, Subscription, Verdict, Violation};
use crate::tally::{Flaw, Tally};

impl History {
    /// Checks each connection: every answered message arrived once, in order and in time.
    pub(super) fn judge_delivery(&self, bounds: &Bounds, verdict: &mut Verdict) {
        verdict.subscriptions = self.subscriptions.len();
        for (index, subscription) in self.subscriptions.iter().enumerate() {
            if let Some(text) = &subscription.refused {
                verdict.add(Violation::SubscribeRefused { subscription: index, text: text.clone() });
            }
            verdict.received += subscription.received.len();
            self.judge_receipts(index, subscription, verdict);
            if let Some(confirmed) = subscription.confirmed {
                self.judge_missing(index, subscription, confirmed, bounds, verdict);
            }
        }
    }

    /// Counts messages that a subscriber received again on a later connection. It had left its node while the
    /// message was still on its way to the next node: without positions no node knows what a subscriber has
    /// received.
    pub(super) fn count_again(&self, verdict: &mut Verdict) {
        let mut by_subscriber: BTreeMap<usize, Vec<&Subscription>> = BTreeMap::new();
        for subscription in &self.subscriptions {
            by_subscriber.entry(subscription.subscriber).or_default().push(subscription);
        }
        for mut connections in by_subscriber.into_values().filter(|connections| connections.len() > 1) {
            connections.sort_unstable_by_key(|connection| connection.asked);
            let mut before = HashSet::new();
            for connection in connections {
                let received =
                    connection.received.iter().map(|receipt| (receipt.publisher, receipt.sequence));
                let received: HashSet<_> = received.collect();
                verdict.again += received.intersection(&before).count();
                before.extend(received);
            }
        }
    }

    /// Checks what arrived: published, matching, once and in order.
    fn judge_receipts(&self, index: usize, subscription: &Subscription, verdict: &mut Verdict) {
        let mut tallies = vec![Tally::default(); self.publications.len()];
        for receipt in &subscription.received {
            let (publisher, sequence) = (receipt.publisher, receipt.sequence);
            let publication = self.publication(publisher, sequence).filter(|publication| {
                subscription.topic.takes(&publication.channel) && publication.sent <= receipt.at
            });
            let Some(publication) = publication else {
                verdict.add(Violation::Invented { subscription: index, publisher, sequence });
                continue;
            };
            match tallies[publisher].add(sequence as u64, Some(publication.connection as usize)) {
                Some(Flaw::Doubled) => {
                    verdict.add(Violation::Twice { subscription: index, publisher, sequence });
                }
                Some(Flaw::Reordered(before)) => {
                    verdict.add(Violation::OutOfOrder {
                        subscription: index,
                        publisher,
                        sequence,
                        before: before as usize,
                    });
                }
                None => {}
            }
        }
    }

    /// Checks what did not arrive, or arrived too late.
    fn judge_missing(
        &self,
        index: usize,
        subscription: &Subscription,
        confirmed: Instant,
        bounds: &Bounds,
        verdict: &mut Verdict,
    ) {
        let seen = self.seen_by(subscription);
        for (publisher, publications) in self.publications.iter().enumerate() {
            // From the end: whether a later message of the same connection has arrived.
            let mut later: Option<u32> = None;
            for (sequence, publication) in publications.iter().enumerate().rev() {
                let is_owed = publication.sent > confirmed && subscription.topic.takes(&publication.channel);
                if !is_owed || matches!(publication.answer, Answer::Refused(_)) {
                    continue;
                }
                let at = seen[publisher][sequence];
                if at.is_some() {
                    later = Some(publication.connection);
                } else if later == Some(publication.connection) {
                    verdict.add(Violation::Hole { subscription: index, publisher, sequence });
                    continue;
                }
                let Answer::Receivers(_, answered) = publication.answer else { continue };
                let due = self.due(subscription.node, answered, bounds.settle);
                match (at, subscription.closed) {
                    (Some(at), _) if at > due && !subscription.is_slow => {
                        let late = at - answered;
                        verdict.add(Violation::Late { subscription: index, publisher, sequence, late });
                    }
                    (None, Closed::AtTheEnd(closed)) if answered < closed => {
                        verdict.add(Violation::Lost { subscription: index, publisher, sequence });
                    }
                    (None, Closed::ByNode(closed) | Closed::ByClient(closed))
                        if closed > due && !subscription.is_slow =>
                    {
                        verdict.add(Violation::Lost { subscription: index, publisher, sequence });
                    }
                    _ => {}
                }
            }
        }
    }

    /// A message without an answer was received by all who were subscribed long enough, or by none.
    pub(super) fn judge_all_or_none(&self, bounds: &Bounds, verdict: &mut Verdict) {
        let seen: Vec<_> = self.subscriptions.iter().map(|subscription| self.seen_by(subscription)).collect();
        for (publisher, publications) in self.publications.iter().enumerate() {
            let unanswered = publications
                .iter()
                .enumerate()
                .filter(|(_, publication)| publication.answer == Answer::Never);
            for (sequence, publication) in unanswered {
                let due = self.publication_due(publication, bounds.settle);
                let was_there = |subscription: &Subscription| {
                    let stays = match subscription.closed {
                        Closed::AtTheEnd(_) => true,
                        Closed::ByNode(at) | Closed::ByClient(at) => {
                            at > self.due(subscription.node, due, bounds.settle)
                        }
                    };
                    stays && is_owed(subscription, publication)
                };
                let there: Vec<usize> = (0..self.subscriptions.len())
                    .filter(|index| was_there(&self.subscriptions[*index]))
                    .collect();
                let (with, without): (Vec<usize>, Vec<usize>) =
                    there.into_iter().partition(|index| seen[*index][publisher][sequence].is_some());
                if let (Some(with), Some(without)) = (with.first(), without.first()) {
                    verdict.add(Violation::Split { publisher, sequence, with: *with, without: *without });
                }
            }
        }
    }

    /// Connections to `node` that were confirmed before the node was partitioned at `cut` and still open at
    /// `until`.
    pub fn still_open(&self, node: usize, cut: Instant, until: Instant) -> Vec<usize> {
        let is_open = |subscription: &Subscription| {
            subscription.node == node
                && subscription.confirmed.is_some_and(|confirmed| confirmed < cut)
                && subscription.closed.at() > until
        };
        (0..self.subscriptions.len()).filter(|index| is_open(&self.subscriptions[*index])).collect()
    }

    fn seen_by(&self, subscription: &Subscription) -> Vec<Vec<Option<Instant>>> {
        let mut seen: Vec<_> =
            self.publications.iter().map(|publications| vec![None; publications.len()]).collect();
        for receipt in &subscription.received {
            let slot = seen.get_mut(receipt.publisher).and_then(|seen| seen.get_mut(receipt.sequence));
            if let Some(slot) = slot {
                slot.get_or_insert(receipt.at);
            }
        }
        seen
    }
}

fn is_owed(subscription: &Subscription, publication: &Publication) -> bool {
    subscription.confirmed.is_some_and(|confirmed| confirmed < publication.sent)
        && subscription.topic.takes(&publication.channel)
}
