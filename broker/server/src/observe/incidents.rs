//! The recent troubles of a node's clients, for `carillon doctor`. Counters have neither a client nor a time.

use std::{
    collections::BTreeMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use carillon_proto::{
    incident::{Detour, Incident},
    peer::{IncidentRecord, TraceClient},
};
use carillon_system::lock::lock;

use super::label::{LABEL_BYTES_MAX, describe};
use crate::{CloseReason, connection::Connection};

/// Limit for the series of each kind, so that wrong passwords of strangers displace nothing else. The oldest one gives way.
const SERIES_MAX: usize = 64;

/// How long a series is known after its last incident.
const KEPT_TIME: Duration = Duration::from_secs(3600);

/// By the label of their kind, each with the time of its last incident. The newest comes last.
#[derive(Debug, Default)]
pub(crate) struct Incidents(Mutex<BTreeMap<&'static str, Vec<(Instant, IncidentRecord)>>>);

impl Incidents {
    #[cold]
    pub(crate) fn note(&self, kind: Incident, connection: &Connection, detail: impl AsRef<[u8]>) {
        self.add(kind, describe(connection), detail.as_ref(), Instant::now());
    }

    /// Adds to what a pod has sent or got through the Redis of `--keys-at`.
    pub(crate) fn note_detour(&self, kind: Detour, connection: &Connection, count: u64) {
        self.count((kind.label(), Detour::LIFETIME), describe(connection), b"", count, Instant::now());
    }

    /// Notes the end of a connection, if its reason is an incident.
    pub(crate) fn note_end(&self, reason: CloseReason, client: impl FnOnce() -> TraceClient) {
        use CloseReason::{
            AddressLimit, MemoryBudget, OutboxHardLimit, OutboxSoftLimit, TlsError, TooManyClients,
        };
        let kind = match reason {
            OutboxHardLimit | OutboxSoftLimit | MemoryBudget => Incident::TooSlow,
            TooManyClients | AddressLimit | TlsError => Incident::Refused,
            CloseReason::BridgeLost => return self.add(Incident::BridgeLost, client(), b"", Instant::now()),
            _ => return,
        };
        let detail = format!("{}, see --{}", reason.label(), reason.settings().join(" and --"));
        self.add(kind, client(), detail.as_bytes(), Instant::now());
    }

    fn add(&self, kind: Incident, client: TraceClient, detail: &[u8], now: Instant) {
        self.count((kind.label(), kind.lifetime()), client, detail, 1, now);
    }

    fn count(
        &self,
        (kind, lifetime): (&'static str, Duration),
        client: TraceClient,
        detail: &[u8],
        more: u64,
        now: Instant,
    ) {
        let detail = String::from_utf8_lossy(&detail[..detail.len().min(LABEL_BYTES_MAX)]).into_owned();
        let mut kinds = lock(&self.0);
        let all = kinds.entry(kind).or_default();
        let known = all.iter().rposition(|(_, other)| {
            other.detail == detail
                && other.client.name == client.name
                && other.client.place() == client.place()
        });
        let earlier = known.map(|index| all.remove(index)).filter(|(last, _)| now < *last + lifetime);
        if all.len() == SERIES_MAX {
            all.remove(0);
        }
        let count = earlier.map_or(0, |(_, series)| series.count).saturating_add(more);
        all.push((now, IncidentRecord { kind: kind.to_owned(), detail, client, count, age_ms: 0 }));
    }

    pub(super) fn records(&self, now: Instant) -> Vec<IncidentRecord> {
        let kinds = lock(&self.0);
        let kept = kinds.values().flatten().filter(|(last, _)| now < *last + KEPT_TIME);
        kept.map(|(last, series)| IncidentRecord {
            age_ms: now.duration_since(*last).as_millis() as u64,
            ..series.clone()
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_survives_reconnects_and_floods_of_other_kinds() {
        let (incidents, start) = (Incidents::default(), Instant::now());
        let add = |kind, addr, seconds| {
            incidents.add(
                kind,
                TraceClient { addr, ..TraceClient::default() },
                b"",
                start + Duration::from_secs(seconds),
            );
        };
        for seconds in [0, 100, 101] {
            add(Incident::UnknownCommand, format!("host:{seconds}"), seconds);
        }
        (0..1000).for_each(|host| add(Incident::Login, format!("{host}:1"), 102));
        let records = incidents.records(start + Duration::from_secs(103));
        let series = records.iter().find(|record| record.kind == "unknown_command").unwrap();
        assert_eq!((records.len(), series.count, series.age_ms), (1 + SERIES_MAX, 2, 2000));
        assert!(incidents.records(start + 2 * KEPT_TIME).is_empty());
    }
}
