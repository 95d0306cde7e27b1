//! Tells a node what only the sidecar knows, so that `carillon doctor` finds it without a list of all sidecars.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    iter::once,
    net::IpAddr,
    sync::{Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};

use carillon_client::{ConnectError, relay::NodeSocket};
use carillon_proto::incident::{FOR_HOST, Incident, REPORT_INTERVAL};
use carillon_session::encode;
use carillon_system::lock::lock;
use tokio::time::{Instant, sleep};

use crate::{Sidecar, attempt::ask};

/// How often the sidecar looks for something to report.
const INTERVAL: Duration = Duration::from_secs(2);

/// Limit for the incidents of one report. A host has at most a few hundred pods.
const INCIDENTS_MAX: usize = 512;

/// The incidents since the last report, by kind and pod. Each has the name of its first client.
#[derive(Debug, Default)]
pub(crate) struct Troubles(Mutex<BTreeMap<(Incident, Option<IpAddr>), String>>);

impl Troubles {
    pub(crate) fn note(&self, kind: Incident, pod: Option<IpAddr>, name: impl FnOnce() -> String) {
        let mut noted = lock(&self.0);
        if noted.len() < INCIDENTS_MAX {
            noted.entry((kind, pod)).or_insert_with(name);
        }
    }

    /// A healthy sidecar sends nothing, unless it is that of a host. That one reports each time, because a node that stops forgets it.
    pub(crate) async fn report(&self, sidecar: &Sidecar) -> Infallible {
        let (mut reported, mut due) = (BTreeSet::new(), Instant::now());
        let settings = &sidecar.settings;
        let own_name = settings.host.as_deref().unwrap_or_default();
        loop {
            sleep(INTERVAL).await;
            let noted = lock(&self.0).clone();
            let of_clients = noted.iter().map(|((kind, _), name)| {
                (if name.is_empty() { own_name } else { name }.to_owned(), kind.label())
            });
            let own = faults(sidecar).map(|kind| (own_name.to_owned(), kind.label()));
            let all: BTreeSet<_> = own.chain(of_host(sidecar)).chain(of_clients).collect();
            let is_due = !all.is_subset(&reported) || !all.is_empty() && Instant::now() >= due;
            if (is_due || settings.for_host.is_some()) && send(sidecar, &all).await.is_ok() {
                lock(&self.0).retain(|key, _| !noted.contains_key(key));
                (reported, due) = (all, Instant::now() + REPORT_INTERVAL);
            }
        }
    }
}

/// What is wrong with the sidecar itself. That goes under the name of its pod, because a host can have several after an upgrade.
fn faults(sidecar: &Sidecar) -> impl Iterator<Item = Incident> {
    let health = sidecar.health();
    let lacks_redis = health.redis.is_some() && !health.has_redis && health.start_problem.is_none();
    let faults = [
        (Incident::WrongTo, health.mistake_in_to.is_some()),
        (Incident::NoRedis, health.mistake_in_keys_at.is_some() || lacks_redis),
    ];
    faults.into_iter().filter_map(|(kind, holds)| holds.then_some(kind))
}

/// What a shared sidecar says under the name of its host.
fn of_host(sidecar: &Sidecar) -> impl Iterator<Item = (String, &'static str)> {
    let is_replaced = sidecar.is_stopping.load(Relaxed) && sidecar.clients() > 0;
    let words = once(FOR_HOST).chain(is_replaced.then_some(Incident::Replaced.label()));
    words.filter_map(|word| Some((sidecar.settings.for_host.clone()?, word)))
}

async fn send(sidecar: &Sidecar, all: &BTreeSet<(String, &str)>) -> Result<(), ConnectError> {
    let NodeSocket { mut link, endpoint } = sidecar.nodes.dial(0, None).await?.link;
    for (name, word) in all {
        // An older node answers with an error, which a repetition would not change.
        ask(&mut link, &endpoint, &encode(&["CARILLON", "HOST", name, word])).await?;
    }
    // That spares the next probe.
    sidecar.nodes.note_heard();
    link.close().await;
    Ok(())
}
