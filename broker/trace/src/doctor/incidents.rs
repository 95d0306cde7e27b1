//! Turns the checkups of the nodes into findings.

use std::collections::{BTreeMap, BTreeSet};

use carillon_proto::{
    incident::Incident,
    peer::{Checkup, IncidentRecord},
};

use super::{Finding, words::listed};
use crate::client::Client;

/// Fewer failed logins or connections are no finding, because a person may have mistyped.
const ATTEMPTS_MIN: u64 = 3;

/// A burst fills the socket of a healthy subscriber, too, but not for this many seconds.
const BLOCKED_SECONDS_MIN: u64 = 4;

/// Unless `is_final`, the first sign of a lasting trouble counts.
pub(super) fn find<'a>(
    checkups: impl Iterator<Item = (&'a str, &'a Checkup)> + Clone,
    is_final: bool,
) -> Vec<Finding> {
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for (node, record) in checkups
        .clone()
        .flat_map(|(node, checkup)| checkup.incidents.iter().map(move |record| (node, record)))
    {
        let Some(kind) = Incident::of_label(record.kind.as_bytes()) else { continue };
        let is_over = u128::from(record.age_ms) > kind.lifetime().as_millis();
        let is_relevant = match kind {
            Incident::Blocked => !is_over && (!is_final || record.count >= BLOCKED_SECONDS_MIN),
            Incident::UnknownCommand | Incident::Denied | Incident::TooSlow | Incident::Gap => true,
            _ => !is_over,
        };
        if is_relevant {
            let kind = if kind == Incident::Stalled { Incident::Blocked } else { kind };
            kinds.entry((kind, is_over)).or_default().push((node, record));
        }
    }
    let all = kinds.into_iter().map(|((kind, is_over), records)| {
        let is_rare = matches!(kind, Incident::Login | Incident::Refused)
            && records.iter().map(|(_, record)| record.count).sum::<u64>() < ATTEMPTS_MIN;
        describe(kind, &records).note_if(is_over || is_rare || kind == Incident::Replaced)
    });
    all.chain(short_history(checkups)).collect()
}

fn describe(kind: Incident, records: &[(&str, &IncidentRecord)]) -> Finding {
    let (what, advice) = match kind {
        Incident::UnknownCommand => (
            "Clients send commands that Carillon lacks",
            "Keep a Redis for them: name it in the sidecar's --keys-at, see docs/KEYS_AT.md.",
        ),
        Incident::Login => (
            "Clients cannot log in",
            "Give them the password of the nodes. A sidecar passes on the login of its application.",
        ),
        Incident::Denied => (
            "Clients lack the right to a command or to its channel",
            "ACL LOG names the user and the channel; allow them, see SECURITY.md.",
        ),
        Incident::Refused => (
            "Nodes or sidecars refuse connections",
            "Raise that limit, or correct the certificates and the scheme, rediss://.",
        ),
        Incident::Blocked | Incident::Stalled => (
            "Subscribers read too slowly or not at all, so their events wait",
            "Restart a server that hangs. Give a busy one more processor time or fewer events.",
        ),
        Incident::TooSlow => (
            "Clients were disconnected for their unread data, and have lost events",
            "Look for a blocked event loop there. For bursts, raise the limit.",
        ),
        Incident::Gap => (
            "Clients have missed events while they had no node",
            "If the nodes ran all the time, raise --recent-bytes-max and --recent-ms.",
        ),
        Incident::Lonely => (
            "Sidecars reach only one address of --to, so their clients cannot move",
            "Correct the other addresses; the sidecar's log has the error.",
        ),
        Incident::WrongTo => (
            "Sidecars have a mistake in --to, such as nodes of two clusters",
            "'carillon status' at the sidecar names it.",
        ),
        Incident::NoRedis => {
            ("Sidecars cannot use the Redis of --keys-at", "'carillon status' at the sidecar says why.")
        }
        Incident::SharedPublisher => (
            "One connection carries events and commands for the Redis of --keys-at, so the events stop when that Redis fails",
            "Give the adapter or the emitter its own connection, with duplicate().",
        ),
        Incident::StreamsAtRedis => (
            "The events of the Streams adapter go through the Redis of --keys-at, and stop when it fails",
            "Name the stream in the sidecar's --node-streams, see docs/KEYS_AT.md.",
        ),
        Incident::Replaced => (
            "These hosts still run an old sidecar, which keeps its connections until they end",
            "If a new sidecar runs there, restart the applications when it suits you. They then get its version and settings.",
        ),
    };
    let details: BTreeSet<_> = records
        .iter()
        .map(|(_, record)| &*record.detail)
        .filter(|detail| !detail.is_empty() && kind != Incident::Blocked)
        .collect();
    let details = if details.is_empty() { String::new() } else { format!(": {}", listed(details)) };
    let seconds = records.iter().map(|(_, record)| record.age_ms / 1000).min().unwrap_or(0);
    // A sidecar opens a new connection for each report, so only its host tells something. A shared one puts `name@ip` there.
    let (reports, others): (Vec<_>, Vec<_>) = records
        .iter()
        .map(|(node, record)| (*node, &record.client))
        .partition(|(_, client)| client.session.is_none() && !client.host.is_empty());
    let hosts = reports
        .iter()
        .map(|(_, client)| client.host.clone())
        .filter(|name| others.iter().all(|(_, other)| Some(&*other.host) != name.rsplit('@').next()));
    let clients =
        hosts.chain(others.iter().map(|&(node, client)| Client::new(client.clone(), node, 0).full_label()));
    Finding::new(kind.label(), format!("{what}{details}. Last seen {seconds} s ago."), advice)
        .at_names(clients)
}

/// All nodes keep all messages, so one finding is enough. The alert has the same threshold.
fn short_history<'a>(checkups: impl Iterator<Item = (&'a str, &'a Checkup)>) -> Option<Finding> {
    let short: Vec<_> =
        checkups.filter(|(_, checkup)| checkup.resumable_ms < checkup.resumable_ms_max / 2).collect();
    let (ms, ms_max) =
        short.iter().map(|(_, checkup)| (checkup.resumable_ms, checkup.resumable_ms_max)).min()?;
    let seen = format!(
        "At this traffic, a client that is away for more than {ms} ms misses events. --recent-ms is {ms_max}."
    );
    let advice = format!(
        "Multiply --recent-bytes-max by {}, and give the nodes that memory.",
        ms_max.div_ceil(ms.max(1))
    );
    Some(
        Finding::new("short_history", seen, advice)
            .at_names(short.iter().map(|(node, _)| (*node).to_owned())),
    )
}
