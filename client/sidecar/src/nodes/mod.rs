//! Opens the links to the nodes, and knows whether one answers.

mod home;
mod rescues;
mod resolver;
mod survey;
mod uplinks;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use carillon_client::{
    Address, ConnectError, ConnectionSettings, Endpoint, Tls,
    relay::{Dialer, Failed},
};
use carillon_proto::link::BEAT;
use carillon_session::Serial;
use carillon_status::{Trouble, log};
use carillon_system::lock::lock;
use tokio::time::{Instant, sleep, timeout};

use self::{home::Away, rescues::Rescues, resolver::Resolver, uplinks::Uplinks};
use crate::{
    SidecarSettings,
    attempt::{BACKOFF, CONNECT_TIME_MAX, Dial, back_off, is_refusal, within},
    tcp,
    uplink::{self, Lane, Shared, SharedMemory, Uplink},
};

pub(crate) use self::survey::{Finding, Survey};

/// After this many failures in a row, or a timeout, the sidecar reports that no node answers.
const FAILURES_MAX: u32 = 6;

/// Limit for the addresses whose errors a trouble lists.
const ERRORS_MAX: usize = 7;

/// How often the sidecar checks that it has a link, also without a client.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Nodes {
    dialer: Dialer,
    resolver: Arc<Resolver>,
    link_tls: Tls,
    shared: Arc<Shared>,
    uplinks: Mutex<Uplinks>,
    away: Mutex<Option<Away>>,
    /// Held during an attempt to connect. It has the last failure, and its time.
    attempt: tokio::sync::Mutex<Option<(Instant, Arc<Failed>)>>,
    rescues: Rescues,
    /// The errors of the addresses while no node answers; none before the first attempts have ended.
    silence: Mutex<Option<Vec<String>>>,
}

impl Nodes {
    pub(crate) fn new(settings: &SidecarSettings, memory: Arc<SharedMemory>) -> Self {
        let resolver =
            Arc::new(Resolver::new(&settings.to, settings.network.clone().with_options(tcp::prepare_link)));
        let addresses = settings.to.iter().cloned().map(Address::new).collect();
        Self {
            dialer: Dialer::new(
                addresses,
                Arc::clone(&resolver) as _,
                ConnectionSettings::default(),
                BACKOFF,
            ),
            resolver,
            link_tls: settings.link_tls.clone(),
            shared: Arc::new(Shared::new(memory)),
            away: Mutex::default(),
            uplinks: Mutex::default(),
            attempt: tokio::sync::Mutex::default(),
            rescues: Rescues::default(),
            silence: Mutex::new(Some(Vec::new())),
        }
    }

    /// Opens a lane for a pod, after the backoff for this many failures, in a link that is newer than `after`.
    pub(crate) fn lane(
        self: &Arc<Self>,
        pod: u32,
        failures: u32,
        after: Serial,
    ) -> Dial<(Serial, Lane), Arc<Failed>> {
        let nodes = Arc::clone(self);
        Box::pin(async move {
            back_off(failures).await;
            let (serial, uplink) = nodes.uplink(after).await?;
            Ok((serial, Lane::open(uplink, pod)))
        })
    }

    /// Without such a link, it tries each node once. All callers share that attempt.
    async fn uplink(self: &Arc<Self>, after: Serial) -> Result<(Serial, Arc<Uplink>), Arc<Failed>> {
        let usable = || lock(&self.uplinks).usable(after);
        if let Some(found) = usable() {
            return Ok(found);
        }
        let asked = Instant::now();
        let mut failure = self.attempt.lock().await;
        if let Some(found) = usable() {
            return Ok(found);
        }
        if let Some((_, failed)) = failure.as_ref().filter(|(at, _)| *at + BACKOFF.min > asked) {
            return Err(Arc::clone(failed));
        }
        let open = |Address { endpoint, .. }| Arc::clone(self).connect(endpoint);
        let mut connecting = Box::pin(self.dialer.connect_with(open));
        let connected = loop {
            // A stalled node may speak again meanwhile.
            match (timeout(BEAT, &mut connecting).await, usable()) {
                (Ok(connected), _) => break connected,
                (Err(_), Some(found)) => return Ok(found),
                (Err(_), None) => {}
            }
        };
        match connected {
            Ok(uplink) => {
                // A rescued cluster may have answered meanwhile.
                if self.admit(&uplink.node(|node| node.cluster.clone())).is_err() {
                    uplink.close();
                }
                Ok((lock(&self.uplinks).add(&uplink), uplink))
            }
            Err(failed) => Err(Arc::clone(&failure.insert((Instant::now(), Arc::new(failed))).1)),
        }
    }

    /// Boxed, because an `async fn` is compiled in the crate that awaits it. That one is not optimised, and neither would the link's TLS be.
    fn connect(self: Arc<Self>, endpoint: Endpoint) -> Dial<Arc<Uplink>> {
        Box::pin(async move {
            let connecting = uplink::connect(&*self.resolver, endpoint.clone(), &self.link_tls, &self.shared);
            let uplink = within(CONNECT_TIME_MAX, &endpoint, connecting).await?;
            let admitted = self.admit(&uplink.node(|node| node.cluster.clone()));
            admitted.map(|()| Arc::new(uplink)).map_err(|reply| ConnectError::Refused { endpoint, reply })
        })
    }

    /// Fails if a rescue has replaced this cluster. If it is a rescued one, all clients move there.
    fn admit(&self, cluster: &str) -> Result<(), String> {
        if self.rescues.admit(cluster)? {
            lock(&self.uplinks).close_all();
        }
        Ok(())
    }

    /// Lets all other nodes come first.
    pub(crate) fn avoid(&self, endpoint: &Endpoint) {
        self.dialer.failed(&endpoint.to_string());
    }

    /// The main link and the spare one, as far as they work.
    pub(crate) fn kept(&self) -> Vec<Arc<Uplink>> {
        lock(&self.uplinks).kept().filter(|link| link.sight(0).is_some()).cloned().collect()
    }

    /// Whether their names no longer exist, as after an uninstall.
    pub(crate) fn are_gone(&self) -> bool {
        self.resolver.has_no_name_left()
    }

    /// Waits until the main and the spare link have no lane.
    pub(crate) async fn without_lanes(&self) {
        while self.kept().iter().any(|link| link.has_lanes()) {
            sleep(BACKOFF.min).await;
        }
    }

    fn has_link(&self) -> bool {
        lock(&self.uplinks).usable(0).is_some()
    }

    pub(crate) fn silence(&self) -> Option<Vec<String>> {
        lock(&self.silence).clone()
    }

    pub(crate) async fn watch(self: &Arc<Self>, survey: &Survey) -> ! {
        let mut failures = 0;
        loop {
            back_off(failures).await;
            match self.uplink(0).await.map(drop) {
                Ok(()) => {
                    failures = 0;
                    if lock(&self.silence).take().is_some() {
                        tracing::info!("a node answers");
                    }
                    sleep(WATCH_INTERVAL).await;
                }
                Err(failed) => {
                    failures = failures.saturating_add(1);
                    if failures >= FAILURES_MAX || matches!(failed.error, ConnectError::TimedOut { .. }) {
                        let errors = listed(failed.errors().map(|error| match error {
                            // Without the advice, which is the same for each address.
                            ConnectError::Unreachable { endpoint, error } => {
                                format!("cannot connect to {endpoint}: {error}")
                            }
                            other => other.to_string(),
                        }));
                        let before = lock(&self.silence).replace(errors.clone());
                        // The survey logs a refusal, with better advice. Only it finds out that a silent port wants TLS.
                        let is_refused = failed.errors().all(is_refusal)
                            || matches!(survey.finding(self), Finding::Refusal(_));
                        if before.is_none_or(|before| before.is_empty()) && !is_refused {
                            log!(Trouble::NoNode { errors, delays_start: false });
                        }
                    }
                }
            }
        }
    }
}

/// The errors of several addresses, in an order that does not depend on that of the attempts.
fn listed(errors: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    let errors: BTreeSet<_> = errors.into_iter().map(|error| error.to_string()).collect();
    let more =
        errors.len().checked_sub(ERRORS_MAX).filter(|more| *more > 0).map(|more| format!("and {more} more"));
    errors.into_iter().take(ERRORS_MAX).chain(more).collect()
}
