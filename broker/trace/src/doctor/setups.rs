//! Finds the mistakes that subscriptions show, also while nobody sends an event.

use std::collections::BTreeMap;

use ahash::HashMap;

use super::{
    Finding,
    report::once_for_each_client,
    servers::{Adapter, Group, Scope, Servers, has_lasted},
    traffic::Traffic,
    words::{counted, is_mistyped, listed, quoted},
};
use crate::{
    HISTORY, Micros, micros,
    receivers::DOUBT,
    subscriptions::{Cause, Span},
};

const DEFAULT_KEY: &str = "socket.io";

/// The event of `send`, which many applications have.
const DEFAULT_EVENT: &str = "\"message\"";

/// With more applications, their keys are generated, and comparing all pairs would take long.
const KEYS_MAX: usize = 64;

/// A server that loses this many connections in a row has a problem. Each node that restarts takes its own records along.
const RECONNECTS_MIN: usize = 3;

/// The same for servers with new ids, which are only a note: short jobs look like crashes.
const RESTARTS_MIN: usize = 5;

type Application<'a> = (&'a Scope, &'a Group<'a>);

pub(super) fn find(servers: &Servers<'_>, traffic: &Traffic) -> Vec<Finding> {
    let mut all: Vec<_> = servers.groups.iter().filter_map(strays).collect();
    all.extend(servers.groups.iter().filter(|(scope, _)| scope.namespace == "/").flat_map(reconnects));
    let mut applications: Vec<_> = servers.main_groups().collect();
    all.extend(applications.chunk_by(|one, other| one.0.key == other.0.key).filter_map(mixed_adapters));
    if applications.len() <= KEYS_MAX {
        applications.sort_by_key(|(scope, group)| (group.servers.len(), scope.key != DEFAULT_KEY));
        for (index, small) in applications.iter().enumerate() {
            let pairs = applications[index + 1..]
                .iter()
                .rev()
                .filter_map(|large| other_key(servers, traffic, *small, *large));
            all.extend(pairs.min_by_key(|finding| finding.is_note));
        }
    }
    all.extend(other_databases(servers, traffic));
    once_for_each_client(all)
}

fn strays((scope, group): Application<'_>) -> Option<Finding> {
    (!group.strays.is_empty() && !group.servers.is_empty()).then(|| {
        let seen = format!("A subscriber counts as a server of {scope}, but is none. fetchSockets and acknowledgements wait for its response.");
        Finding::new("stray_subscriber", seen, "Stop that program, or let it use PSUBSCRIBE, which does not count. To watch events, use 'carillon trace'.")
            .at_clients(group.strays.iter().map(|span| &*span.client))
    })
}

/// Takes the applications with one key.
fn mixed_adapters(applications: &[Application<'_>]) -> Option<Finding> {
    let (scope, fewest) = applications
        .iter()
        .min_by_key(|(_, group)| group.servers.len())
        .filter(|_| applications.len() > 1)?;
    let parts =
        applications.iter().map(|(scope, group)| format!("{} with {}", group.servers.len(), scope.adapter));
    let seen = format!(
        "The servers with key {} do not hear each other: {}. These have {}.",
        quoted(&scope.key),
        listed(parts),
        scope.adapter
    );
    Some(
        Finding::new(
            "other_adapter",
            seen,
            "Use one adapter in all servers. Two applications need different keys.",
        )
        .at_clients(fewest.clients()),
    )
}

/// Keys exist to separate applications. Two are a mistake if one is mistyped, or if a single server has forgotten it.
fn other_key(
    servers: &Servers<'_>,
    traffic: &Traffic,
    (scope, small): Application<'_>,
    (other, large): Application<'_>,
) -> Option<Finding> {
    let is_typo = is_mistyped(&scope.key, &other.key);
    let namespaces = |scope| servers.static_siblings(scope).into_iter().flatten().map(|one| &one.namespace);
    if scope.adapter != other.adapter || !is_typo && !namespaces(scope).eq(namespaces(other)) {
        return None;
    }
    let flows = traffic.scopes.get(scope).zip(traffic.scopes.get(other));
    let event = flows.and_then(|(one, other)| {
        one.events.intersection(&other.events).find(|name| name.starts_with('"') && *name != DEFAULT_EVENT)
    });
    let (few, many) = (small.servers.len(), large.servers.len());
    let is_forgotten = few == 1 && many > 1 && event.is_some() && scope.key == DEFAULT_KEY;
    let seen = format!(
        "{} with key {} and {} with key {} do not hear each other.{}",
        counted(few, "server"),
        quoted(&scope.key),
        counted(many, "server"),
        quoted(&other.key),
        event.map(|event| format!(" Both emit {event}.")).unwrap_or_default()
    );
    let option = match scope.adapter {
        Adapter::Classic => "key",
        Adapter::Sharded => "channelPrefix",
        Adapter::StreamsOrOurs => "channelPrefix or prefix",
    };
    let finding =
        Finding::new("other_key", seen, format!("If they are one application, give all the same {option}."));
    (is_typo || few == 1 || event.is_some())
        .then(|| finding.at_clients(small.clients()).note_if(!is_typo && !is_forgotten))
}

/// Without events, or with versions of the Streams adapter that use no channels, only the name joins two streams.
fn other_databases(servers: &Servers<'_>, traffic: &Traffic) -> Vec<Finding> {
    let read =
        servers.others.iter().filter(|(name, spans)| name.space.is_stream() && spans.iter().any(has_lasted));
    let read: Vec<_> = read.collect();
    let twins = read.chunk_by(|one, other| one.0.text == other.0.text).filter(|twins| twins.len() > 1);
    let has_channels = servers.main_groups().any(|(scope, _)| scope.adapter != Adapter::Classic);
    let unjudged = twins
        .filter(|twins| !has_channels || twins.iter().all(|(name, _)| !traffic.names.contains_key(name)));
    let note = |twins: &[(_, &&[Span])]| {
        let (name, spans) = twins.iter().min_by_key(|(_, spans)| spans.len())?;
        let seen =
            format!("These clients read the {name}, and others read the same name in another database.");
        let finding = Finding::new(
            "other_stream",
            seen,
            "If they are one application, let all URLs end in the same number.",
        );
        Some(finding.at_clients(spans.iter().map(|span| &*span.client)).note())
    };
    unjudged.filter_map(note).collect()
}

/// A session that changes its node misses nothing, and does not count.
fn reconnects((scope, group): Application<'_>) -> Vec<Finding> {
    let is_short = |span: &&Span| {
        span.start.cause == Cause::Client
            && span.end.is_some_and(|end| end.cause != Cause::Horizon && end.at >= -micros(HISTORY))
    };
    let lives: HashMap<_, _> =
        group.counted.iter().copied().filter(is_short).map(|span| (span.client.connection(), span)).collect();
    let mut programs = BTreeMap::<_, Vec<_>>::new();
    for (uid, spans) in group.inboxes.iter().filter(|(uid, _)| !uid.is_empty()) {
        // The name of a room can look like an id, but its subscription begins later.
        let of_server = |inbox: &Span| {
            lives.get(&inbox.client.connection()).filter(|life| inbox.start.at <= life.start.at + DOUBT)
        };
        for life in spans.iter().filter_map(of_server) {
            programs.entry((&life.client.place, &life.client.name)).or_default().push((*uid, *life));
        }
    }
    let judge = |all: Vec<(&str, &Span)>| {
        let of_one =
            all.chunk_by(|one, other| one.0 == other.0).map(in_a_row).find(|row| row.len() >= RECONNECTS_MIN);
        let has_new_ids = of_one.is_none();
        let row = of_one.or_else(|| Some(in_a_row(&all)).filter(|row| row.len() >= RESTARTS_MIN))?;
        let seen = format!(
            "A server with key {} has lost its subscriptions {} times in the last seconds. It misses the events in between.",
            quoted(&scope.key),
            row.len()
        );
        let advice = "Look for crashes in its log, for 'connection closed' in the nodes' logs, and for a proxy or a timeout that ends idle connections.";
        Some(Finding::new("reconnects", seen, advice).at_clients([&*row.last()?.client]).note_if(has_new_ids))
    };
    programs.into_values().filter_map(judge).collect()
}

/// The longest sequence of subscriptions in which each begins after the last one has ended.
fn in_a_row<'a>(lives: &[(&str, &'a Span)]) -> Vec<&'a Span> {
    let end = |span: &Span| span.end.map_or(Micros::MAX, |end| end.at);
    let mut row: Vec<_> = lives.iter().map(|(_, span)| *span).collect();
    row.sort_by_key(|span| end(span));
    row.dedup_by(|next, last| std::ptr::eq(*next, *last) || next.start.at + DOUBT < end(last));
    row
}
