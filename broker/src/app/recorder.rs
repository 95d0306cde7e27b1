//! Records the data for the console: statistics for each second, and recent events.
//!
//! It compares existing counters once a second, so that deliveries do no extra work. It reads the messages of
//! single channels and patterns only while a console is open, because that iterates over all names.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use carillon_cluster::{ClusterNode, Condition};
use carillon_hub::{SubscriptionKind, Traffic};
use carillon_keys::Keyspace;
use carillon_server::{CloseReason, Node};
use carillon_system::{clock::unix_ms, lock::lock};
use serde::Serialize;
use serde_json::{Value, json};

/// Interval of the measurements.
const SECOND: Duration = Duration::from_secs(1);

/// Number of stored measurements: a chart on a phone cannot show more.
const SAMPLES_MAX: usize = 120;

/// Number of stored events, and of stored disconnects.
const EVENTS_MAX: usize = 50;

/// Limit for the listed channels, patterns and clients.
const NAMES_MAX: usize = 15;
const CLIENTS_MAX: usize = 10;

/// A console counts as open for this time after it got data.
const WATCHED_FOR: Duration = Duration::from_secs(5);

/// Records the data of a node.
#[derive(Debug)]
pub(super) struct Recorder {
    node: Arc<Node>,
    recent: Mutex<Recent>,
}

#[derive(Debug, Default)]
struct Recent {
    totals: Option<Totals>,
    seen: Option<Seen>,
    rates: VecDeque<Rates>,
    events: VecDeque<Event>,
    closes: VecDeque<Event>,
    links: Vec<Link>,
    names: Vec<Name>,
    /// The members outside of the view, each with the time at which this was first seen.
    absent: BTreeMap<u64, Instant>,
    /// When a console last got data.
    requested: Option<Instant>,
}

/// A channel or pattern.
#[derive(Clone, Debug, Serialize)]
struct Name {
    kind: &'static str,
    name: String,
    subscribers: u64,
    /// Messages in the last second, if a console was open the whole time.
    messages: Option<u32>,
}

/// Counters at one time.
#[derive(Clone, Debug, PartialEq)]
struct Totals {
    published: u64,
    delivered: u64,
    input_bytes: u64,
    output_bytes: u64,
    closed: Vec<u64>,
}

/// Statistics of one second.
#[derive(Clone, Debug, Serialize)]
struct Rates {
    published: u64,
    delivered: u64,
    input_bytes: u64,
    output_bytes: u64,
}

/// An event.
#[derive(Clone, Debug, Serialize)]
struct Event {
    /// Milliseconds since 1970.
    at_ms: u64,
    text: String,
}

/// A link to another node.
#[derive(Clone, Debug, Serialize)]
struct Link {
    name: String,
    link_up: bool,
    rtt_us: Option<u64>,
}

/// The state of the cluster at one time.
#[derive(Clone, Debug, Default, PartialEq)]
struct Seen {
    epoch: u64,
    view: Vec<String>,
    leader: Option<String>,
    term: u64,
    condition: String,
    fences: u64,
    evictions: u64,
    links_lost: u64,
    /// Names of the linked nodes.
    linked: Vec<String>,
}

impl Recorder {
    pub(super) fn new(node: Arc<Node>) -> Arc<Self> {
        Arc::new(Self { node, recent: Mutex::default() })
    }

    /// Records once a second as long as it is polled. `cluster` returns the current membership.
    pub(super) async fn run(&self, cluster: impl Fn() -> Option<Arc<ClusterNode>>) {
        let mut ticks = tokio::time::interval(SECOND);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut was_watched = false;
        loop {
            ticks.tick().await;
            let is_watched =
                lock(&self.recent).requested.is_some_and(|requested| requested.elapsed() < WATCHED_FOR);
            // The first values cover more than a second.
            let names = if is_watched { self.names(was_watched).await } else { Vec::new() };
            was_watched = is_watched;
            let cluster = cluster();
            let (totals, seen) = (self.totals(), cluster.as_deref().map(seen));
            let mut recent = lock(&self.recent);
            recent.names = names;
            recent.add(totals, seen, unix_ms());
            recent.links = cluster.as_deref().map_or_default(links);
            let state = cluster.and_then(|cluster| cluster.state()).unwrap_or_default();
            recent.absent = state
                .absent()
                .map(|(node, _)| (*node, recent.absent.get(node).copied().unwrap_or_else(Instant::now)))
                .collect();
        }
    }

    /// For how long a member has been outside of the view, at least.
    pub(super) fn absence(&self, node: u64) -> Duration {
        lock(&self.recent).absent.get(&node).map_or_default(Instant::elapsed)
    }

    fn totals(&self) -> Totals {
        let node = &self.node;
        Totals {
            published: node.total(|stats| stats.published.get()),
            delivered: node.total(|stats| stats.delivered.get()),
            input_bytes: node.total(|stats| stats.input_bytes.get()),
            output_bytes: node.total(|stats| stats.output_bytes.get()),
            closed: CloseReason::ALL.map(|reason| node.closed(reason)).into(),
        }
    }

    /// All data, as JSON.
    pub(super) async fn overview(&self) -> Value {
        let clients = self.node.largest_clients(CLIENTS_MAX).await;
        let streams = self.node.keys.read_at_length(streams).await.map_or_default(|(streams, _)| streams);
        let mut recent = lock(&self.recent);
        recent.requested = Some(Instant::now());
        json!({
            "clients": self.node.clients(),
            "rates": recent.rates,
            "events": recent.events,
            "closes": recent.closes,
            "links": recent.links,
            "largest_clients": clients,
            "names": recent.names,
            "streams": streams,
            "stream_readers": self.node.keys.readers(),
            "unknown_commands": self.node.unknown.counts(),
        })
    }

    /// The names with the most subscribers and the most messages.
    async fn names(&self, is_counted: bool) -> Vec<Name> {
        let directory = &self.node.directory;
        let largest =
            |kind| directory.largest(kind, NAMES_MAX).into_iter().map(move |(name, _)| (kind, name));
        let largest: Vec<_> = SubscriptionKind::ALL.into_iter().flat_map(largest).collect();
        let traffic = self.node.take_traffic(NAMES_MAX, &largest).await;
        let names = traffic.into_iter().map(|Traffic { kind, name, messages }| Name {
            kind: label(kind),
            name: String::from_utf8_lossy(&name).into_owned(),
            subscribers: directory.subscribers(kind, &name),
            messages: is_counted.then_some(messages),
        });
        names.collect()
    }
}

fn streams(keys: &Keyspace) -> Vec<Value> {
    let longest = keys.longest_streams(NAMES_MAX).into_iter();
    let shown = longest.map(|(name, entries, bytes)| {
            json!({"name": String::from_utf8_lossy(name), "entries": entries, "bytes": bytes})
        });
    shown.collect()
}

fn label(kind: SubscriptionKind) -> &'static str {
    match kind {
        SubscriptionKind::Channel => "channel",
        SubscriptionKind::Pattern => "pattern",
        SubscriptionKind::ShardChannel => "shard channel",
    }
}

fn links(cluster: &ClusterNode) -> Vec<Link> {
    let (state, me) = (cluster.state().unwrap_or_default(), cluster.identity().map_or(0, |own| own.node));
    let others = state.members.iter().filter(|(node, _)| **node != me);
    let link = |(node, member): (&u64, &carillon_raft::Member)| {
        let link = cluster.links.get(*node);
        Link {
            name: member.name.clone(),
            link_up: link.is_some(),
            rtt_us: link.map(|link| link.round_trip().as_micros() as u64),
        }
    };
    others.map(link).collect()
}

fn seen(cluster: &ClusterNode) -> Seen {
    use std::sync::atomic::Ordering::Relaxed;
    let (role, state, counters) = (cluster.role(), cluster.state().unwrap_or_default(), &cluster.counters);
    let name = |node: &u64| state.members.get(node).map(|member| member.name.clone());
    let condition = match cluster.condition() {
        Condition::Serving => "serving".to_owned(),
        Condition::Draining => "draining".to_owned(),
        Condition::Joining(why) => format!("not in a cluster: {why}"),
        Condition::Entering(why) => format!("not in the view: {why}"),
    };
    Seen {
        epoch: state.view.epoch,
        view: state.view.members.keys().filter_map(name).collect(),
        leader: role.leader.as_ref().and_then(name),
        term: role.term,
        condition,
        fences: counters.fences.load(Relaxed),
        evictions: counters.evictions.load(Relaxed),
        links_lost: counters.links_lost.load(Relaxed),
        linked: links(cluster).into_iter().filter(|link| link.link_up).map(|link| link.name).collect(),
    }
}

impl Recent {
    fn add(&mut self, totals: Totals, seen: Option<Seen>, at_ms: u64) {
        if let Some(before) = &self.totals {
            let rates = Rates {
                published: since(before.published, totals.published),
                delivered: since(before.delivered, totals.delivered),
                input_bytes: since(before.input_bytes, totals.input_bytes),
                output_bytes: since(before.output_bytes, totals.output_bytes),
            };
            push(&mut self.rates, rates, SAMPLES_MAX);
            for (reason, (now, before)) in
                CloseReason::ALL.iter().zip(totals.closed.iter().zip(&before.closed))
            {
                let count = since(*before, *now);
                if count > 0 {
                    let text = format!("{count} × {}", reason.label());
                    push(&mut self.closes, Event { at_ms, text }, EVENTS_MAX);
                }
            }
        }
        self.totals = Some(totals);
        if let Some(seen) = seen {
            for text in changes(&self.seen.take().unwrap_or_default(), &seen) {
                push(&mut self.events, Event { at_ms, text }, EVENTS_MAX);
            }
            self.seen = Some(seen);
        }
    }
}

/// The growth of a counter. After CONFIG RESETSTAT, it has grown from zero.
fn since(before: u64, now: u64) -> u64 {
    now.checked_sub(before).unwrap_or(now)
}

fn push<T>(queue: &mut VecDeque<T>, item: T, most: usize) {
    if queue.len() >= most {
        queue.pop_front();
    }
    queue.push_back(item);
}

fn changes(before: &Seen, now: &Seen) -> Vec<String> {
    let mut texts = Vec::new();
    if now.fences > before.fences {
        texts.push("fenced: clients disconnected".to_owned());
    }
    if now.epoch != before.epoch {
        let change = |verb: &'static str, from: &[String], to: &[String]| {
            let new = to.iter().filter(|name| !from.contains(name));
            new.flat_map(|name| [", ", name, verb]).collect::<String>()
        };
        let (came, went) =
            (change(" joined", &before.view, &now.view), change(" left", &now.view, &before.view));
        texts.push(format!("view {}{came}{went}", now.epoch));
    }
    if let Some(leader) = &now.leader
        && (now.leader != before.leader || now.term != before.term)
    {
        texts.push(format!("{leader} is the leader, term {}", now.term));
    }
    if now.evictions > before.evictions {
        texts.push("a node was evicted".to_owned());
    }
    if now.links_lost > before.links_lost {
        let lost: Vec<_> = before.linked.iter().filter(|name| !now.linked.contains(name)).collect();
        texts.extend(lost.iter().map(|name| format!("lost the link to {name}")));
        if lost.is_empty() {
            texts.push("a link was lost and restored".to_owned());
        }
    }
    if now.condition != before.condition {
        texts.push(now.condition.clone());
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(published: u64, quits: u64) -> Totals {
        let mut closed = vec![0; CloseReason::ALL.len()];
        closed[CloseReason::Quit.index()] = quits;
        Totals { published, delivered: 2 * published, input_bytes: 0, output_bytes: 0, closed }
    }

    #[test]
    fn rates_are_differences_between_seconds() {
        let mut recent = Recent::default();
        recent.add(totals(5, 0), None, 1000);
        assert!(recent.rates.is_empty() && recent.closes.is_empty(), "nothing is known of before");
        recent.add(totals(7, 3), None, 2000);
        assert_eq!((recent.rates[0].published, recent.rates[0].delivered), (2, 4));
        assert_eq!((recent.closes[0].at_ms, recent.closes[0].text.as_str()), (2000, "3 × quit"));
    }

    #[test]
    fn reset_counters_start_at_zero() {
        let mut recent = Recent::default();
        recent.add(totals(500, 3), None, 1000);
        recent.add(totals(7, 1), None, 2000);
        assert_eq!((recent.rates[0].published, recent.rates[0].delivered), (7, 14));
        assert_eq!(recent.closes[0].text, "1 × quit");
    }

    #[test]
    fn cluster_events_are_described_in_text() {
        let names = |list: &[&str]| list.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let three = Seen {
            epoch: 3,
            view: names(&["a", "b", "c"]),
            term: 1,
            leader: Some("a".into()),
            ..Seen::default()
        };
        assert_eq!(changes(&three, &three), Vec::<String>::new());
        let two = Seen {
            epoch: 4,
            view: names(&["b", "c"]),
            term: 2,
            leader: Some("b".into()),
            evictions: 1,
            ..three.clone()
        };
        assert_eq!(
            changes(&three, &two),
            ["view 4, a left", "b is the leader, term 2", "a node was evicted"]
        );
        assert_eq!(changes(&two, &Seen { fences: 1, ..two.clone() }), ["fenced: clients disconnected"]);
        let linked = Seen { linked: names(&["a", "c"]), ..three };
        let lost = Seen { linked: names(&["c"]), links_lost: 1, ..linked.clone() };
        assert_eq!(changes(&linked, &lost), ["lost the link to a"]);
        let back = Seen { links_lost: 1, ..linked.clone() };
        assert_eq!(changes(&linked, &back), ["a link was lost and restored"]);
    }

    #[test]
    fn the_history_is_limited() {
        let mut recent = Recent::default();
        for second in 0..1000 {
            recent.add(totals(second, second), None, second);
        }
        assert_eq!((recent.rates.len(), recent.closes.len()), (SAMPLES_MAX, EVENTS_MAX));
    }
}
