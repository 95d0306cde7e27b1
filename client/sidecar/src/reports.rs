//! Tells a node what only the sidecar knows, so that `carillon doctor` finds it without a list of all sidecars.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
    net::IpAddr,
    sync::Mutex,
    time::Duration,
};

use carillon_proto::incident::{Detour, FOR_HOST, IDLE, Incident, REPORT_INTERVAL};
use carillon_session::encode;
use carillon_status::{RedisTrouble, Severity, Trouble};
use carillon_system::lock::lock;
use tokio::time::{Instant, sleep, timeout};

use crate::{Sidecar, attempt::CONNECT_TIME_MAX};

/// How often the sidecar looks for something to report.
const INTERVAL: Duration = Duration::from_secs(2);

/// Limit for the incidents of one report. A host has at most a few hundred pods.
const INCIDENTS_MAX: usize = 512;

/// What has happened since the last report, by kind and pod.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// Each has the name of its first client.
    incidents: Mutex<BTreeMap<(Incident, Option<IpAddr>), String>>,
    detours: Mutex<BTreeMap<(Detour, Option<IpAddr>), u32>>,
    /// When each kind was last noted. It outlasts the report, for the sidecar's own status.
    last_seen: Mutex<BTreeMap<Incident, Instant>>,
}

impl Reports {
    pub(crate) fn note(&self, kind: Incident, pod: Option<IpAddr>, name: impl FnOnce() -> String) {
        lock(&self.last_seen).insert(kind, Instant::now());
        let mut noted = lock(&self.incidents);
        if noted.len() < INCIDENTS_MAX {
            noted.entry((kind, pod)).or_insert_with(name);
        }
    }

    /// The incidents that are not over. The hint about the Streams adapter says more than its incident.
    pub(crate) fn troubles(&self) -> impl Iterator<Item = Trouble> {
        let is_shown = |(kind, at): &(Incident, Instant)| {
            at.elapsed() <= kind.lifetime() && *kind != Incident::StreamsAtRedis
        };
        let shown = lock(&self.last_seen).clone().into_iter().filter(is_shown);
        shown.map(|(incident, at)| Trouble::OfClients {
            incident,
            details: None,
            seconds_ago: at.elapsed().as_secs(),
        })
    }

    /// The sidecar of a host reports each time, because a node that stops forgets it. That of a pod is silent while it has nothing to say.
    pub(crate) async fn repeat(&self, sidecar: &Sidecar) -> ! {
        let (mut reported, mut due) = (BTreeSet::new(), Instant::now());
        let settings = &sidecar.settings;
        let own_name = settings.host.as_deref().unwrap_or_default();
        loop {
            sleep(INTERVAL).await;
            let noted = lock(&self.incidents).clone();
            let of_clients = noted.iter().map(|((kind, _), name)| {
                (if name.is_empty() { own_name } else { name }.to_owned(), kind.label())
            });
            // With a client, the nodes know the pod by its connection.
            let is_idle = settings.for_host.is_none() && !own_name.is_empty() && sidecar.clients() == 0;
            let own = faults(sidecar).map(Incident::label).chain(is_idle.then_some(IDLE));
            let own = own.map(|word| (own_name.to_owned(), word));
            let all: BTreeSet<_> = own.chain(of_host(sidecar)).chain(of_clients).collect();
            let is_due = !all.is_subset(&reported) || !all.is_empty() && Instant::now() >= due;
            let must_send = is_due || settings.for_host.is_some() || !lock(&self.detours).is_empty();
            if must_send && self.send(sidecar, &all).await.is_some() {
                lock(&self.incidents).retain(|key, _| !noted.contains_key(key));
                (reported, due) = (all, Instant::now() + REPORT_INTERVAL);
            }
        }
    }

    async fn send(&self, sidecar: &Sidecar, all: &BTreeSet<(String, &str)>) -> Option<()> {
        let (_, mut lane) = sidecar.nodes.lane(0, 0, 0).await.ok()?;
        let mut tell = async |words: &[&str]| {
            lane.output.push(&encode(&[&["CARILLON", "HOST"], words].concat()));
            timeout(CONNECT_TIME_MAX, lane.next_reply()).await.ok()?.ok()
        };
        for (name, word) in all {
            tell(&[name, word]).await?;
        }
        // A report that fails from here on is lost, so that nothing counts twice.
        let detours = std::mem::take(&mut *lock(&self.detours));
        for ((kind, pod), count) in detours {
            let name = sidecar.settings.place_of(pod).unwrap_or_default();
            tell(&[&name, kind.label(), &count.to_string()]).await?;
        }
        lane.close().await;
        Some(())
    }
}

impl Sidecar {
    /// Counts a message or a script at the Redis of `--keys-at`, for the pod with this address.
    pub(crate) fn note_detour(&self, kind: Detour, ip: Option<IpAddr>) {
        let (key, mut counts) =
            ((kind, ip.filter(|_| self.settings.for_host.is_some())), lock(&self.reports.detours));
        if counts.len() < INCIDENTS_MAX || counts.contains_key(&key) {
            let count = counts.entry(key).or_default();
            *count = count.saturating_add(1);
        }
    }
}

/// What is wrong with the sidecar itself. That goes under the name of its pod, because a host can have several after an upgrade.
fn faults(sidecar: &Sidecar) -> impl Iterator<Item = Incident> {
    sidecar.health().troubles.into_iter().filter(|trouble| trouble.severity() > Severity::Note).filter_map(
        |trouble| match trouble {
            Trouble::WrongTo { .. } => Some(Incident::WrongTo),
            Trouble::OneNode { .. } => Some(Incident::Lonely),
            Trouble::AwayFromHome { .. } => Some(Incident::Away),
            Trouble::Redis(RedisTrouble::Unnamed { .. }) => None,
            Trouble::Redis(_) => Some(Incident::NoRedis),
            _ => None,
        },
    )
}

/// What a shared sidecar says under the name of its host.
fn of_host(sidecar: &Sidecar) -> impl Iterator<Item = (String, &'static str)> {
    let is_replaced = sidecar.is_draining() && sidecar.clients() > 0;
    let words = once(FOR_HOST).chain(is_replaced.then_some(Incident::Replaced.label()));
    words.filter_map(|word| Some((sidecar.settings.for_host.clone()?, word)))
}
