//! Turns the checkups of the nodes into findings.

use std::collections::{BTreeMap, BTreeSet};

use carillon_proto::{
    incident::Incident,
    peer::{Checkup, IncidentRecord},
};
use carillon_status::Trouble;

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
            Incident::UnknownCommand
            | Incident::Denied
            | Incident::TooSlow
            | Incident::Gap
            | Incident::BridgeLost => true,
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
    let details: BTreeSet<_> = records
        .iter()
        .map(|(_, record)| &*record.detail)
        .filter(|detail| !detail.is_empty() && kind != Incident::Blocked)
        .collect();
    let details = (!details.is_empty()).then(|| listed(details));
    let seconds_ago = records.iter().map(|(_, record)| record.age_ms / 1000).min().unwrap_or(0);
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
    Finding::from(&Trouble::OfClients { incident: kind, details, seconds_ago }.diagnosis()).at_names(clients)
}

/// A history of this length covers the failure of a node with room to spare, also together with a second fault.
const FAILOVER_MS: u64 = 15_000;

/// All nodes keep all messages, so one finding is enough. The alert has the same threshold.
fn short_history<'a>(checkups: impl Iterator<Item = (&'a str, &'a Checkup)>) -> Option<Finding> {
    let wanted = |checkup: &Checkup| checkup.resumable_ms_max.min(FAILOVER_MS);
    let short: Vec<_> = checkups.filter(|(_, checkup)| checkup.resumable_ms < wanted(checkup) / 2).collect();
    let (ms, ms_max) = short.iter().map(|(_, checkup)| (checkup.resumable_ms, wanted(checkup))).min()?;
    let nodes = short.iter().map(|(node, _)| (*node).to_owned()).collect();
    Some(Finding::from(&Trouble::ShortHistory { nodes, ms, ms_max }.diagnosis()))
}
