//! A message with a reply that was sent after a node had started to accept clients reaches the subscribers of
//! that node, or their connections close in time. The messages of an origin arrive in order, without gaps or
//! duplicates.

use std::collections::BTreeMap;

use carillon_mesh::NodeIncarnation;

use crate::{Nanos, SECOND, world::WorldSettings};

#[derive(Debug)]
pub(super) struct Deliveries {
    bound: Nanos,
    origins: BTreeMap<NodeIncarnation, Published>,
    /// For each host, since when it has accepted clients, if it does.
    open: Vec<Option<Open>>,
}

/// The messages of one origin.
#[derive(Debug, Default)]
struct Published {
    sent: Vec<Nanos>,
    /// Numbers in steps, each with the time at which all messages up to it had a reply.
    answered: Vec<(u64, Nanos)>,
    /// Number of steps whose deadline has passed.
    due: usize,
}

#[derive(Debug)]
struct Open {
    node: u64,
    since: Nanos,
    last: BTreeMap<NodeIncarnation, u64>,
    /// Its process is paused, or was a moment ago: it cannot close connections.
    stood_still: Option<Nanos>,
}

impl Deliveries {
    pub(super) fn new(settings: &WorldSettings) -> Self {
        let times = settings.times;
        // The eviction time until the node is noticed, the same until its last lease has expired, and the
        // same to ask the others.
        let bound = times.lease + 3 * times.eviction + SECOND;
        Self { bound, origins: BTreeMap::new(), open: (0..settings.hosts).map(|_| None).collect() }
    }

    pub(super) fn opened(&mut self, at: Nanos, host: usize, node: u64) {
        self.open[host] = Some(Open { node, since: at, last: BTreeMap::new(), stood_still: None });
    }

    pub(super) fn closed(&mut self, host: usize) {
        self.open[host] = None;
    }

    pub(super) fn published(&mut self, at: Nanos, origin: NodeIncarnation, number: u64) {
        let published = self.origins.entry(origin).or_default();
        debug_assert_eq!(published.sent.len() as u64 + 1, number);
        published.sent.push(at);
    }

    pub(super) fn sent_at(&self, origin: NodeIncarnation, number: u64) -> Option<Nanos> {
        self.origins.get(&origin)?.sent.get(number as usize - 1).copied()
    }

    pub(super) fn answered(&mut self, at: Nanos, origin: NodeIncarnation, number: u64) -> Result<(), String> {
        let published = self.origins.entry(origin).or_default();
        let last = published.answered.last().map_or(0, |(last, _)| *last);
        if number != last + 1 {
            return Err(format!("message {number} of {origin:?} was answered after {last}"));
        }
        published.answered.push((number, at));
        Ok(())
    }

    /// The last message of an origin with a reply; 0 for none.
    pub(super) fn last_answered(&self, origin: NodeIncarnation) -> u64 {
        self.origins.get(&origin).and_then(|published| published.answered.last()).map_or(0, |(last, _)| *last)
    }

    pub(super) fn delivered(
        &mut self,
        host: usize,
        origin: NodeIncarnation,
        number: u64,
    ) -> Result<(), String> {
        let Some(open) = &mut self.open[host] else { return Ok(()) };
        let last = open.last.insert(origin, number);
        match last {
            Some(last) if number != last + 1 => Err(format!(
                "subscribers of node {} got message {number} of {origin:?} after {last}",
                open.node
            )),
            _ => Ok(()),
        }
    }

    /// The process on a host is paused.
    pub(super) fn stands_still(&mut self, at: Nanos, host: usize) {
        self.open[host].iter_mut().for_each(|open| open.stood_still = Some(at));
    }

    pub(super) fn look(&mut self, at: Nanos) -> Result<(), String> {
        self.check(at.saturating_sub(self.bound))
    }

    pub(super) fn at_the_end(&mut self, at: Nanos) -> Result<(), String> {
        self.check(at.saturating_sub(SECOND))
    }

    /// Checks that messages with a reply at that time have arrived everywhere.
    fn check(&mut self, by: Nanos) -> Result<(), String> {
        for (origin, published) in &mut self.origins {
            let before = published.due;
            while published.answered.get(published.due).is_some_and(|(_, at)| *at <= by) {
                published.due += 1;
            }
            let Some(newest) = published.due.checked_sub(1) else { continue };
            let (number, _) = published.answered[newest];
            // Only the newest message is checked: earlier ones cannot be missing.
            if published.due == before {
                continue;
            }
            for open in self.open.iter().flatten() {
                let sent = published.sent[number as usize - 1];
                let has = open.last.get(origin).copied().unwrap_or_default();
                let is_excused = open.stood_still.is_some_and(|at| at + 3 * SECOND > by + self.bound);
                if open.since < sent && has < number && !is_excused {
                    return Err(format!(
                        "message {number} of {origin:?} was answered, but subscribers of node {} only received messages up to {has}",
                        open.node
                    ));
                }
            }
        }
        Ok(())
    }
}
