//! Opens connections to the nodes, and knows whether one answers.

mod rescues;
mod resolver;
mod survey;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use carillon_client::{
    Address, ConnectError, ConnectionSettings, Endpoint, Network, Transport,
    relay::{Dialer, Failed, NodeSocket},
};
use carillon_proto::resp::Fields;
use carillon_session::{Greeted, shown};
use carillon_status::{Trouble, log};
use carillon_system::lock::lock;
use tokio::{sync::Semaphore, time::sleep};

use self::{rescues::Rescues, resolver::Resolver};
use crate::{
    attempt::{BACKOFF, CONNECT_TIME_MAX, Dial, ask, back_off, is_full, open, within},
    tcp,
};

pub(crate) use self::survey::{Finding, Survey};

/// The first commands on a connection to a node. Their replies are the cluster's id, whether clients must log in, and the period.
const GREETING: &[u8] = b"*2\r\n$8\r\nCARILLON\r\n$7\r\nCLUSTER\r\n*2\r\n$8\r\nCARILLON\r\n$5\r\nRELAY\r\n*2\r\n$8\r\nCARILLON\r\n$7\r\nSESSION\r\n";

/// After this many failures in a row, or a timeout, the sidecar reports that no node answers.
const FAILURES_MAX: u32 = 6;

/// Limit for the addresses whose errors a trouble lists.
const ERRORS_MAX: usize = 7;

/// After this time without a word from any node, the sidecar asks one itself.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Nodes {
    dialer: Dialer,
    resolver: Arc<Resolver>,
    rescues: Arc<Rescues>,
    was_heard: AtomicBool,
    /// The errors of the addresses while no node answers; none before the first attempts have ended.
    silence: Mutex<Option<Vec<String>>>,
}

impl Nodes {
    pub(crate) fn new(endpoints: &[Endpoint], network: &Network, is_shared: bool) -> Self {
        let network = network.clone().with_options(if is_shared {
            |stream| tcp::reset_at_close(stream).and_then(|()| tcp::limit_buffers(stream))
        } else {
            tcp::reset_at_close
        });
        let resolver = Arc::new(Resolver::new(endpoints, network));
        let addresses = endpoints.iter().cloned().map(Address::new).collect();
        Self {
            dialer: Dialer::new(
                addresses,
                Arc::clone(&resolver) as _,
                ConnectionSettings::default(),
                BACKOFF,
            ),
            resolver,
            rescues: Arc::default(),
            was_heard: AtomicBool::new(false),
            silence: Mutex::new(Some(Vec::new())),
        }
    }

    /// Tries each node once, after the backoff for this many failures, and with a permit of `dials`. A full node names the error.
    pub(crate) fn dial(
        self: &Arc<Self>,
        failures: u32,
        dials: Option<Arc<Semaphore>>,
    ) -> Dial<Greeted<NodeSocket>> {
        let nodes = Arc::clone(self);
        Box::pin(async move {
            back_off(failures).await;
            let _permit = if let Some(dials) = &dials { dials.acquire().await.ok() } else { None };
            nodes.connect().await.map_err(|failed| failed.prefer(is_full))
        })
    }

    async fn connect(self: &Arc<Self>) -> Result<Greeted<NodeSocket>, Failed> {
        let open = |Address { endpoint, .. }| {
            let nodes = Arc::clone(self);
            async move {
                within(CONNECT_TIME_MAX, &endpoint, greet(&*nodes.resolver, &nodes.rescues, endpoint.clone()))
                    .await
            }
        };
        self.dialer.connect_with(open).await
    }

    /// Lets all other nodes come first.
    pub(crate) fn avoid(&self, endpoint: &Endpoint) {
        self.dialer.failed(&endpoint.to_string());
    }

    /// How often a rescued cluster has replaced the one that the sidecar was using.
    pub(crate) fn rescues(&self) -> u64 {
        self.rescues.count()
    }

    pub(crate) fn note_heard(&self) {
        self.was_heard.store(true, Relaxed);
    }

    pub(crate) fn silence(&self) -> Option<Vec<String>> {
        lock(&self.silence).clone()
    }

    pub(crate) async fn watch(self: &Arc<Self>) -> ! {
        let mut failures = 0;
        loop {
            let probe = if self.was_heard.swap(false, Relaxed) {
                None
            } else {
                back_off(failures).await;
                Some(self.connect().await)
            };
            match probe.transpose() {
                Ok(greeted) => {
                    failures = 0;
                    if lock(&self.silence).take().is_some() {
                        tracing::info!("a node answers");
                    }
                    if let Some(mut greeted) = greeted {
                        greeted.link.link.close().await;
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
                        if lock(&self.silence).replace(errors.clone()).is_none_or(|before| before.is_empty())
                        {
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

async fn greet(
    network: &dyn Transport,
    rescues: &Rescues,
    endpoint: Endpoint,
) -> Result<Greeted<NodeSocket>, ConnectError> {
    let mut node = NodeSocket { link: open(network, &endpoint).await?, endpoint };
    node.link.output.push(GREETING);
    let number = |reply: &[u8]| Fields(reply).integer().map(|number| number as u64);
    let cluster = next_reply(&mut node, |reply| Fields(reply).bulk().map(shown)).await?;
    let (needs_login, period) =
        (next_reply(&mut node, number).await? != 0, next_reply(&mut node, number).await?);
    rescues
        .admit(&cluster)
        .map_err(|reply| ConnectError::Refused { endpoint: node.endpoint.clone(), reply })?;
    Ok(Greeted { link: node, needs_login, period: Some(period), sent_bytes: GREETING.len() as u64 })
}

async fn next_reply<T>(
    node: &mut NodeSocket,
    read: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, ConnectError> {
    const TOO_OLD: &str =
        "it does not know CARILLON SESSION; --to needs nodes of the sidecar's version or newer";
    const NO_NODE: &str = "it is a Redis or a sidecar, and no node of Carillon; name the nodes in --to, and your Redis in --keys-at";
    let reply = ask(&mut node.link, &node.endpoint, b"").await?;
    read(&reply).ok_or_else(|| {
        let reply = if reply.starts_with(b"-ERR unknown command") {
            NO_NODE.to_owned()
        } else if reply.starts_with(b"-ERR unknown") {
            TOO_OLD.to_owned()
        } else {
            shown(&reply)
        };
        ConnectError::Refused { endpoint: node.endpoint.clone(), reply }
    })
}
