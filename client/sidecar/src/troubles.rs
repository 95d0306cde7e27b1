//! Tells a node what only the sidecar knows, so that `carillon doctor` finds it without a list of all sidecars.

use std::{
    convert::Infallible,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use carillon_client::{ConnectError, relay::NodeSocket};
use carillon_proto::incident::{Incident, REPORT_INTERVAL};
use carillon_session::encode;
use tokio::time::{Instant, sleep};

use crate::{Sidecar, attempt::ask};

/// How often the sidecar looks for something to report.
const INTERVAL: Duration = Duration::from_secs(2);

/// The kinds of incidents since the last report, as bits.
#[derive(Debug, Default)]
pub(crate) struct Troubles(AtomicU32);

impl Troubles {
    pub(crate) fn note(&self, kind: Incident) {
        self.0.fetch_or(bit(kind), Relaxed);
    }

    /// A healthy sidecar sends nothing.
    pub(crate) async fn report(&self, sidecar: &Sidecar) -> Infallible {
        let (mut reported, mut due) = (0, Instant::now());
        loop {
            sleep(INTERVAL).await;
            let (health, noted) = (sidecar.health(), self.0.load(Relaxed));
            let lacks_redis = health.redis.is_some() && !health.has_redis && health.start_problem.is_none();
            let states = [
                (Incident::WrongTo, health.mistake_in_to.is_some()),
                (Incident::NoRedis, health.mistake_in_keys_at.is_some() || lacks_redis),
            ];
            let all =
                states.into_iter().filter(|(_, holds)| *holds).fold(noted, |all, (kind, _)| all | bit(kind));
            let is_due = all & !reported != 0 || all != 0 && Instant::now() >= due;
            if is_due && send(sidecar, all).await.is_ok() {
                self.0.fetch_and(!noted, Relaxed);
                (reported, due) = (all, Instant::now() + REPORT_INTERVAL);
            }
        }
    }
}

fn bit(kind: Incident) -> u32 {
    1 << kind as u32
}

async fn send(sidecar: &Sidecar, bits: u32) -> Result<(), ConnectError> {
    let mut words = vec!["CARILLON", "HOST", sidecar.settings.host.as_deref().unwrap_or_default()];
    words.extend(Incident::ALL.iter().filter(|kind| bits & bit(**kind) != 0).map(|kind| kind.label()));
    let NodeSocket { mut link, endpoint } = sidecar.nodes.dial(0).await?.link;
    // An older node answers with an error, which a repetition would not change.
    ask(&mut link, &endpoint, &encode(&words)).await?;
    link.close().await;
    Ok(())
}
