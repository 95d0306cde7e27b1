//! A trace's copy of the subscriptions of all nodes, each with its start and its end.

use std::{collections::BTreeMap, sync::Arc};

use ahash::RandomState;
use carillon_hub::{ChannelKind, Hub, Seat, SubscriptionKind};

use crate::{
    Micros,
    client::{Client, SourceId},
    name::{Name, Space},
    nearest::Nearest,
};

/// Limit for the memory. Further subscribers are counted, but not named.
const BYTES_MAX: usize = 96 * 1024 * 1024;

/// The memory of a name without its text, and of a span with spare capacity.
const NAME_BYTES: usize = 200;
const SPAN_BYTES: usize = 56;

/// The start or the end of a subscription.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edge {
    pub(crate) at: Micros,
    pub(crate) cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The client has subscribed or left.
    Client,
    /// The client changes its node, and can get the messages that it misses.
    Move,
    /// The trace knows nothing beyond this time.
    Horizon,
}

/// The time in which a connection had a subscription.
#[derive(Debug)]
pub(crate) struct Span {
    pub(crate) client: Arc<Client>,
    pub(crate) start: Edge,
    pub(crate) end: Option<Edge>,
}

impl Span {
    /// Whether it has begun by the first time, and lasts until the second.
    pub(crate) fn covers(&self, from: Micros, until: Micros) -> bool {
        self.start.at <= from && self.end.is_none_or(|end| until <= end.at)
    }
}

#[derive(Debug)]
pub(crate) struct Subscriptions {
    /// The spans of each name, ordered by connection and then by time.
    spans: BTreeMap<Name, Vec<Span>>,
    /// One client with all patterns, because a hub finds the matching ones quickly.
    patterns: (Hub, Seat),
    nearest: Nearest,
    bytes: usize,
}

impl Subscriptions {
    pub(crate) fn new() -> Self {
        let mut hub = Hub::new(RandomState::new());
        let seat = hub.connect();
        Self { spans: BTreeMap::new(), patterns: (hub, seat), nearest: Nearest::default(), bytes: 0 }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Adds a span. If its connection has one without an end, that gets the end of the new one instead.
    pub(crate) fn add(&mut self, name: Name, span: Span) {
        let (connection, is_full) = (span.client.connection(), self.is_full());
        if let Some(spans) = self.spans.get_mut(&name) {
            let after = spans.partition_point(|other| other.client.connection() <= connection);
            match spans[..after].last_mut() {
                Some(last) if last.client.connection() == connection && last.end.is_none() => {
                    last.end = span.end;
                }
                _ if is_full => {}
                _ => {
                    self.bytes += SPAN_BYTES;
                    spans.insert(after, span);
                }
            }
        } else if !is_full {
            self.bytes += NAME_BYTES + name.text.len() + SPAN_BYTES;
            if name.space == Space::Pattern {
                self.patterns.0.subscribe(self.patterns.1, SubscriptionKind::Pattern, &name.text);
            }
            self.nearest.insert(&name);
            self.spans.insert(name, vec![span]);
        }
    }

    /// Ends the subscriptions at a shard about which the trace knows no more.
    pub(crate) fn end_all(&mut self, source: SourceId, at: Micros) {
        for span in self.spans.values_mut().flatten().filter(|span| span.client.source == source) {
            span.end.get_or_insert(Edge { at, cause: Cause::Horizon });
        }
    }

    /// Drops the spans that have ended before this time.
    pub(crate) fn forget_before(&mut self, time: Micros) {
        self.spans.retain(|name, spans| {
            self.bytes -=
                SPAN_BYTES * spans.extract_if(.., |span| span.end.is_some_and(|end| end.at < time)).count();
            if spans.is_empty() {
                self.bytes -= NAME_BYTES + name.text.len();
                if name.space == Space::Pattern {
                    self.patterns.0.unsubscribe(self.patterns.1, SubscriptionKind::Pattern, &name.text);
                }
                self.nearest.remove(name);
            }
            !spans.is_empty()
        });
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&Name, &Vec<Span>)> {
        self.spans.iter()
    }

    /// The spans of a name, and those of the patterns that match it.
    pub(crate) fn matching(&self, name: &Name) -> Vec<&Span> {
        let patterns = (name.space == Space::Channel)
            .then(|| self.patterns.0.subscribers(ChannelKind::Channel, &name.text));
        let patterns =
            patterns.into_iter().flatten().map(|(text, _)| Name { text: text.into(), space: Space::Pattern });
        patterns.chain([name.clone()]).filter_map(|name| self.spans.get(&name)).flatten().collect()
    }

    /// The most similar other name that had subscribers at this time.
    pub(crate) fn nearest(&self, name: &Name, at: Micros) -> Option<&Name> {
        self.nearest.find(name, |other| self.spans[other].iter().any(|span| span.covers(at, at)))
    }
}
