//! Checks that a subscriber received every message once and in order, or was told about a gap.

use std::{collections::HashMap, time::SystemTime};

use carillon_traffic::{Flaw, Tally};

/// A message that was published.
#[derive(Clone, Debug)]
pub struct Sent {
    /// The publisher.
    pub publisher: usize,
    /// The publisher's own message number.
    pub number: u64,
    /// When it was sent.
    pub sent: SystemTime,
    /// When it was answered; `None` if no answer arrived, so that it may or may not have been published.
    pub answered: Option<SystemTime>,
    /// On which of the publisher's connections it was sent, counted from 0. `None` if another one was opened
    /// meanwhile, so that it may have been either.
    pub connection: Option<usize>,
}

/// What a subscriber received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// A message.
    Message {
        /// The publisher.
        publisher: usize,
        /// The publisher's own message number.
        number: u64,
    },
    /// Messages may be missing.
    Gap {
        /// The beginning of the gap.
        since: SystemTime,
        /// The end of the gap.
        until: SystemTime,
        /// The cause is that the servers no longer keep these messages.
        is_forgotten: bool,
    },
    /// The connection was lost.
    Interrupted,
    /// The subscription resumed without a gap.
    Resumed,
}

impl Heard {
    pub(super) fn message(payload: &[u8]) -> Self {
        let text = String::from_utf8_lossy(payload);
        let mut words = text.split(' ');
        let mut number =
            || words.next().and_then(|word| word.parse::<u64>().ok()).expect("a message of this test");
        Self::Message { publisher: number() as usize, number: number() }
    }
}

/// The result of a check.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// Messages that were answered.
    pub answered: usize,
    /// Messages without an answer.
    pub unanswered: usize,
    /// Answered messages that the subscriber did not receive.
    pub missing: usize,
    /// Missing messages that are not covered by a gap.
    pub uncovered: usize,
    /// Messages that it received again.
    pub doubled: usize,
    /// Answered messages that it received after a later one of the same publisher.
    pub reordered: usize,
    /// Reordered messages that were sent on the same connection as the later one.
    pub reordered_on_one_connection: usize,
    /// Gaps.
    pub gaps: usize,
    /// How often the connection was lost.
    pub interrupted: usize,
    /// How often the subscription resumed without a gap.
    pub resumed: usize,
    /// A description of the first violation.
    pub example: Option<String>,
}

impl Verdict {
    /// Whether every message was received once and in order, and no gap was reported.
    pub fn is_lossless(&self) -> bool {
        self.missing == 0 && self.gaps == 0 && self.is_honest()
    }

    /// Whether all guarantees were kept. Like [`is_honest`](Self::is_honest), but messages on different
    /// connections of one publisher have no order: when a node crashes right after its answers, messages that
    /// its publisher sends to another node may arrive before the answered ones.
    pub fn keeps_promises(&self) -> bool {
        self.uncovered == 0 && self.doubled == 0 && self.reordered_on_one_connection == 0
    }

    /// Whether nothing was duplicated or reordered, and a gap covers every missing message.
    pub fn is_honest(&self) -> bool {
        self.uncovered == 0 && self.doubled == 0 && self.reordered == 0
    }
}

/// Checks what a subscriber received.
pub fn judge(sent: &[Sent], heard: &[Heard]) -> Verdict {
    let answered = sent.iter().filter(|sent| sent.answered.is_some());
    let answered: HashMap<_, _> = answered.map(|sent| ((sent.publisher, sent.number), sent)).collect();
    let mut verdict =
        Verdict { answered: answered.len(), unanswered: sent.len() - answered.len(), ..Verdict::default() };
    // For each publisher: as if it had one connection, and with its real ones.
    let mut tallies: HashMap<usize, (Tally, Tally)> = HashMap::new();
    let mut gaps = Vec::new();
    for item in heard {
        match *item {
            Heard::Message { publisher, number } => {
                let (as_one, by_connection) = tallies.entry(publisher).or_default();
                let sent = answered.get(&(publisher, number));
                if let Some(Flaw::Reordered(_)) =
                    by_connection.add(number, sent.and_then(|sent| sent.connection))
                {
                    verdict.reordered_on_one_connection += 1;
                }
                let Some(flaw) = as_one.add(number, sent.map(|_| 0)) else { continue };
                match flaw {
                    Flaw::Doubled => verdict.doubled += 1,
                    Flaw::Reordered(_) => verdict.reordered += 1,
                }
                verdict
                    .example
                    .get_or_insert_with(|| format!("message {number} of publisher {publisher}: {flaw:?}"));
            }
            Heard::Gap { since, until, .. } => gaps.push((since, until)),
            Heard::Interrupted => verdict.interrupted += 1,
            Heard::Resumed => verdict.resumed += 1,
        }
    }
    let has_arrived =
        |sent: &Sent| tallies.get(&sent.publisher).is_some_and(|(tally, _)| tally.has(sent.number));
    for sent in answered.values().filter(|sent| !has_arrived(sent)) {
        verdict.missing += 1;
        let covers = |(since, until): &(SystemTime, SystemTime)| {
            sent.answered.is_some_and(|answered| *since <= answered) && sent.sent <= *until
        };
        if !gaps.iter().any(covers) {
            verdict.uncovered += 1;
            verdict.example.get_or_insert_with(|| format!("{sent:?} is missing and in no gap of {gaps:?}"));
        }
    }
    Verdict { gaps: gaps.len(), ..verdict }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(second: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(second)
    }

    fn sent(number: u64) -> Sent {
        Sent { publisher: 0, number, sent: at(number), answered: Some(at(number)), connection: Some(1) }
    }

    fn heard(number: u64) -> Heard {
        Heard::Message { publisher: 0, number }
    }

    #[test]
    fn missing_duplicated_and_reordered_messages_are_found() {
        let all: Vec<Sent> = (0..6).map(sent).collect();
        let fine: Vec<Heard> = (0..6).map(heard).collect();
        assert!(judge(&all, &fine).is_lossless());
        let verdict = judge(&all, &[heard(0), heard(2), heard(1), heard(2), heard(5)]);
        let found = (verdict.missing, verdict.uncovered, verdict.doubled, verdict.reordered);
        assert_eq!(found, (2, 2, 1, 1), "{verdict:?}");
        let gap = Heard::Gap { since: at(3), until: at(3), is_forgotten: false };
        let verdict = judge(&all, &[heard(0), heard(1), heard(2), gap, heard(5)]);
        assert_eq!((verdict.missing, verdict.uncovered), (2, 1), "{verdict:?}");
    }

    #[test]
    fn messages_on_two_connections_of_one_publisher_have_no_order() {
        let mut all: Vec<Sent> = (0..4).map(sent).collect();
        let received = [heard(0), heard(2), heard(1), heard(3)];
        let verdict = judge(&all, &received);
        assert_eq!((verdict.reordered, verdict.reordered_on_one_connection), (1, 1));
        assert!(!verdict.keeps_promises());
        all[2].connection = Some(2);
        all[3].connection = None;
        let verdict = judge(&all, &received);
        assert_eq!((verdict.reordered, verdict.reordered_on_one_connection), (1, 0));
        assert!(verdict.keeps_promises());
    }

    #[test]
    fn unanswered_messages_may_arrive_or_not() {
        let mut all: Vec<Sent> = (0..3).map(sent).collect();
        all[1].answered = None;
        assert!(judge(&all, &[heard(0), heard(2)]).is_lossless());
        assert!(judge(&all, &[heard(0), heard(2), heard(1)]).is_lossless());
    }
}
