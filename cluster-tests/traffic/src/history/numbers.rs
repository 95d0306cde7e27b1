//! The numbers of subscribers that nodes report.

use std::time::{Duration, Instant};

use super::{Answer, Bounds, Closed, History, Publication, Subscription, Verdict, Violation};

/// How long other answers of a node may count too few subscribers after one that waited for the whole grace:
/// a slow node is waited for again only once it has caught up.
const CATCHING_UP: Duration = Duration::from_secs(1);

/// On a busy machine two clients may see simultaneous answers at times that differ by this much.
const TOGETHER: Duration = Duration::from_millis(50);

/// How long a node may still count a connection that has ended.
const GONE_UNNOTICED: Duration = Duration::from_secs(1);

impl History {
    pub(super) fn judge_answers(&self, bounds: &Bounds, verdict: &mut Verdict) {
        let slow = self.slow_answers(bounds.grace);
        let is_behind = |publication: &Publication| {
            is_behind(&slow, publication)
                || self.slow_elsewhere.iter().any(|at| is_after_slow(*at, publication))
        };
        for (publisher, publications) in self.publications.iter().enumerate() {
            for (sequence, publication) in publications.iter().enumerate() {
                verdict.published += 1;
                match &publication.answer {
                    Answer::Never => {
                        let due = self.publication_due(publication, bounds.answer_max);
                        let ended = self.hangups.get(&(publisher, publication.connection));
                        if let Some(ended) = ended.filter(|ended| **ended > due) {
                            let waited = *ended - publication.sent;
                            verdict.add(Violation::NeverAnswered { publisher, sequence, waited });
                        }
                    }
                    Answer::Refused(text) => {
                        verdict.add(Violation::PublishRefused { publisher, sequence, text: text.clone() });
                    }
                    Answer::Receivers(receivers, at) => {
                        verdict.answered += 1;
                        if *at > self.publication_due(publication, bounds.answer_max) {
                            let waited = *at - publication.sent;
                            verdict.add(Violation::AnsweredLate { publisher, sequence, waited });
                        }
                        if self.is_healthy(publication.sent, *at) && !is_behind(publication) {
                            verdict.counted += 1;
                            let possible = self.receivers((publisher, sequence), *at);
                            if !(possible.0..=possible.1).contains(receivers) {
                                let answered = *receivers;
                                verdict.add(Violation::Miscounted {
                                    publisher,
                                    sequence,
                                    answered,
                                    possible,
                                });
                            }
                        }
                    }
                }
            }
        }
    }

    /// While there is no fault, each node answers and reports the number of open subscriptions.
    pub(super) fn judge_counts(&self, verdict: &mut Verdict) {
        for count in &self.counts {
            verdict.counted += 1;
            let possible = self.between(count.asked, count.answered, |subscription| {
                matches!(&subscription.topic, super::Topic::Channel(name) if *name == count.channel)
            });
            let is_right = |told: i64| (possible.0..=possible.1).contains(&told);
            if !count.count.is_some_and(is_right) {
                let (node, told) = (count.node, count.count);
                verdict.add(Violation::WrongCount { node, told, possible });
            }
        }
    }

    /// The fewest and most subscribers that a message may have been sent to.
    fn receivers(&self, message @ (publisher, sequence): (usize, usize), answered: Instant) -> (i64, i64) {
        let Publication { channel, sent, .. } = &self.publications[publisher][sequence];
        let takes = |subscription: &Subscription| subscription.topic.takes(channel);
        // A node can be condemned as its fault ends. The others stop sending to it a moment before it closes its clients.
        let is_given_up = |subscription: &Subscription| {
            matches!(subscription.closed, Closed::ByNode(at) if (answered..answered + GONE_UNNOTICED).contains(&at))
                && subscription
                    .received
                    .iter()
                    .all(|receipt| (receipt.publisher, receipt.sequence) != message)
        };
        let (fewest, _) = self.between(*sent, answered, |one| takes(one) && !is_given_up(one));
        let (_, most) = self.between(*sent, answered, takes);
        (fewest, most)
    }

    /// The fewest and most subscriptions accepted by `is_matching` that a node may have counted between two
    /// moments.
    fn between(&self, from: Instant, to: Instant, is_matching: impl Fn(&Subscription) -> bool) -> (i64, i64) {
        let matching = || self.subscriptions.iter().filter(|subscription| is_matching(subscription));
        let is_certain = |subscription: &&Subscription| {
            subscription.confirmed.is_some_and(|at| at < from) && subscription.closed.at() > to
        };
        let is_possible = |subscription: &&Subscription| {
            subscription.asked < to && subscription.closed.at() + GONE_UNNOTICED > from
        };
        let count = |count: usize| count as i64;
        (count(matching().filter(is_certain).count()), count(matching().filter(is_possible).count()))
    }

    /// The number of open, confirmed subscriptions to a channel (patterns not included) at a moment.
    pub fn subscribers_at(&self, channel: &str, at: Instant) -> usize {
        let is_there = |subscription: &&Subscription| {
            matches!(&subscription.topic, super::Topic::Channel(name) if name == channel)
                && subscription.confirmed.is_some_and(|confirmed| confirmed < at)
                && subscription.closed.at() > at
        };
        self.subscriptions.iter().filter(is_there).count()
    }

    /// Confirmed subscriptions that nodes closed.
    pub fn closed_by_nodes(&self) -> usize {
        let is_by_node = |subscription: &&Subscription| {
            subscription.confirmed.is_some() && matches!(subscription.closed, Closed::ByNode(_))
        };
        self.subscriptions.iter().filter(is_by_node).count()
    }

    fn is_healthy(&self, from: Instant, to: Instant) -> bool {
        self.healthy.iter().any(|(start, end)| *start <= from && to <= *end)
    }

    /// Node and time of each answer that waited for the whole grace.
    fn slow_answers(&self, grace: Duration) -> Vec<(usize, Instant)> {
        let is_slow = |publication: &Publication| match publication.answer {
            Answer::Receivers(_, at) if at - publication.sent >= grace => Some((publication.node, at)),
            _ => None,
        };
        self.publications.iter().flatten().filter_map(is_slow).collect()
    }
}

fn is_behind(slow: &[(usize, Instant)], publication: &Publication) -> bool {
    slow.iter().any(|(node, at)| *node == publication.node && is_after_slow(*at, publication))
}

/// Whether a publication was answered together with a slow answer, or shortly after it.
fn is_after_slow(slow: Instant, publication: &Publication) -> bool {
    let Answer::Receivers(_, answered) = publication.answer else { return false };
    answered + TOGETHER >= slow && publication.sent <= slow + CATCHING_UP
}
