//! A node reports a gap only if messages with a reply can really be gone: they are beyond the limits of the history, or a majority of the
//! voters has crashed or is out of reach. No other node can tell whether such a majority had a message.

use std::collections::{BTreeMap, BTreeSet};

use carillon_mesh::{NodeIncarnation, RecentBounds, View, Voters};
use carillon_proto::position::Gap;

use crate::{Nanos, SECOND, trace::Moment, world::WorldSettings};

#[derive(Debug)]
pub(super) struct Gaps {
    limits: RecentBounds,
    /// How long a node relies on a question without an answer, and on voters that have been replaced.
    patience: Nanos,
    /// The faults are such that no gap is needed, unless the cluster shrinks.
    is_strict: bool,
    /// The time and the memory of each message.
    published: Vec<(Nanos, usize)>,
    /// When each message of the log first reached subscribers.
    from_log: BTreeMap<u64, Nanos>,
    /// The seconds in which a node has taken part in a view.
    service: Vec<Nanos>,
    /// When each epoch began, and when each origin left the view.
    epochs: BTreeMap<u64, Nanos>,
    left: BTreeMap<NodeIncarnation, Nanos>,
    view: View,
    /// Each configuration of voters, with the last time at which a node used it.
    voters: BTreeMap<BTreeSet<u64>, Nanos>,
    nodes: BTreeMap<u64, Node>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Node {
    /// When it first served with its present memory.
    remembers_since: Option<Nanos>,
    open_since: Nanos,
    /// The last time at which it had a fault, or did not run.
    troubled: Nanos,
}

/// A gap that a node has reported.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportedGap {
    pub(crate) by: u64,
    pub(crate) gap: Gap,
    /// The epoch of the client's position.
    pub(crate) epoch: u64,
}

impl Gaps {
    pub(super) fn new(settings: &WorldSettings) -> Self {
        Self {
            limits: settings.exchange.recent,
            patience: settings.exchange.ring_time + SECOND,
            is_strict: settings.loses_nothing,
            published: Vec::new(),
            from_log: BTreeMap::new(),
            service: Vec::new(),
            epochs: BTreeMap::new(),
            left: BTreeMap::new(),
            view: View::default(),
            voters: BTreeMap::new(),
            nodes: BTreeMap::new(),
        }
    }

    pub(super) fn published(&mut self, at: Nanos, bytes: usize) {
        self.published.push((at, bytes));
    }

    pub(super) fn heard_from_log(&mut self, at: Nanos, number: u64) {
        self.from_log.entry(number).or_insert(at);
    }

    pub(super) fn installed(&mut self, at: Nanos, view: &View, voters: &Voters) {
        self.used(at, voters);
        if view.epoch > self.view.epoch {
            self.epochs.insert(view.epoch, at);
            let before = std::mem::replace(&mut self.view, view.clone()).members.into_iter();
            self.left.extend(before.filter(|(node, of)| !view.has(*node, *of)).map(|origin| (origin, at)));
        }
    }

    pub(super) fn opened(&mut self, at: Nanos, node: u64) {
        let node = self.nodes.entry(node).or_default();
        node.remembers_since.get_or_insert(at);
        node.open_since = at;
    }

    pub(super) fn crashed(&mut self, node: u64) {
        self.nodes.entry(node).or_default().remembers_since = None;
    }

    pub(super) fn troubled(&mut self, at: Nanos, node: u64) {
        self.nodes.entry(node).or_default().troubled = at;
    }

    /// Called once a second for each running node.
    pub(super) fn runs(&mut self, at: Nanos, voters: &Voters, is_in_view: bool) {
        if is_in_view && self.service.last() != Some(&at) {
            self.service.push(at);
        }
        self.used(at, voters);
    }

    fn used(&mut self, at: Nanos, voters: &Voters) {
        self.voters.extend(voters.configurations().iter().map(|nodes| (nodes.clone(), at)));
    }

    /// `sent` is the time of the first missing message, if it exists.
    pub(super) fn reported(
        &self,
        at: Nanos,
        ReportedGap { by, gap, epoch }: ReportedGap,
        sent: Option<Nanos>,
    ) -> Result<(), String> {
        let left = self.left.get(&(gap.origin.node, gap.origin.incarnation)).copied();
        let next_view = self.epochs.range(epoch + 1..).next().map(|(_, at)| *at);
        let sent = if gap.origin.is_log() { self.from_log.get(&gap.first).copied() } else { sent };
        let since = [sent, left, next_view].into_iter().flatten().min().unwrap_or(at);
        let is_excused = if self.is_strict {
            self.has_shrunk() && self.may_be_gone(at, by, since)
        } else {
            self.is_beyond_limits(since) || self.may_be_gone(at, by, since)
        };
        if is_excused {
            return Ok(());
        }
        Err(format!("node {by} reports {gap:?}, but the messages since {} are not gone", Moment(since)))
    }

    /// Whether stopping nodes have given up their votes. The others can then serve while most of the former voters are away.
    fn has_shrunk(&self) -> bool {
        let largest = self.voters.keys().map(BTreeSet::len).max().unwrap_or_default();
        let last_use = |size: fn(usize, usize) -> bool| {
            self.voters.iter().filter(|(nodes, _)| size(nodes.len(), largest)).map(|(_, used)| *used).max()
        };
        last_use(|own, largest| own < largest) > last_use(|own, largest| own == largest)
    }

    fn is_beyond_limits(&self, since: Nanos) -> bool {
        let later = self.published.iter().filter(|(at, _)| *at >= since);
        let seconds = self.service.iter().filter(|at| **at >= since).count() as u64;
        later.map(|(_, bytes)| bytes).sum::<usize>() > self.limits.bytes_max
            || seconds * SECOND >= self.limits.time
    }

    /// Whether a majority has lost its memory after this time, or could not answer the node.
    fn may_be_gone(&self, at: Nanos, by: u64, since: Nanos) -> bool {
        let asks_since = self.nodes[&by].open_since.max(at.saturating_sub(self.patience));
        let is_away = |node: &u64| self.nodes.get(node).is_none_or(|node| node.troubled >= asks_since);
        let is_lost = |node: &u64| {
            self.nodes.get(node).and_then(|node| node.remembers_since).is_none_or(|first| first >= since)
                || *node != by && (is_away(node) || is_away(&by))
        };
        // The voters stay the same while no node runs.
        let last_use = self.voters.values().copied().max().unwrap_or_default();
        let mut voters = self.voters.iter().filter(|(_, used)| **used + self.patience >= since.min(last_use));
        voters.any(|(nodes, _)| nodes.iter().filter(|node| is_lost(node)).count() > nodes.len() / 2)
    }
}
