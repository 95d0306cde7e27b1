//! Opens connections to the nodes, and to the Redis of `--keys-at`.

use std::{
    convert::Infallible,
    io,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use carillon_client::{
    Address, ConnectError, ConnectionSettings, Endpoint, Network, Transport,
    relay::{Backoff, Dialer, Link, NodeSocket},
};
use carillon_proto::resp::Fields;
use carillon_session::{Greeted, Identity, Setup, shown};
use carillon_system::lock::lock;
use socket2::SockRef;
use tokio::{
    sync::{Notify, Semaphore},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{Count, connection::UNKNOWN_CARILLON, resolver::Resolver, tcp::probe_when_silent};

/// The first commands on a connection to a node. Their replies say whether clients must log in, and the period.
const GREETING: &[u8] = b"*2\r\n$8\r\nCARILLON\r\n$5\r\nRELAY\r\n*2\r\n$8\r\nCARILLON\r\n$7\r\nSESSION\r\n";

/// Short at first: a load balancer may lead the next attempt to a better node.
const BACKOFF: Backoff = Backoff { min: Duration::from_millis(5), max: Duration::from_millis(500) };

/// How long the first attempts wait for a node. A load balancer can lead them to a paused one, whose kernel still accepts connections.
const GREETING_TIME: Duration = Duration::from_millis(500);

/// The number of these attempts. Later ones wait for [`CONNECT_TIME_MAX`], because all nodes may be slow or far away.
const QUICK_ATTEMPTS: u32 = 6;

/// Enough for a lost packet.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);

/// Limit for clients that look for a node at the same time. Thousands would wait in its backlog until their attempts time out.
const DIALS_MAX: usize = 128;

/// After this time without a word from any node, the sidecar asks one itself.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// The interval at which the sidecar checks all addresses. A single one is usually a load balancer, and shows nothing of its nodes.
const SURVEY_INTERVAL: Duration = Duration::from_secs(10);

/// An attempt to connect.
pub(crate) type Dial<T> = Pin<Box<dyn Future<Output = Result<T, ConnectError>> + Send>>;

#[derive(Debug)]
pub(crate) struct Nodes {
    dialer: Dialer,
    resolver: Arc<Resolver>,
    dials: Semaphore,
    was_heard: AtomicBool,
    problem: Mutex<Option<String>>,
}

impl Nodes {
    pub(crate) fn new(endpoints: &[Endpoint], network: &Network) -> Self {
        // Otherwise the kernel would deliver the commands of an abandoned connection minutes later, when nobody recognises the copies.
        let network = network.clone().with_options(|tcp| SockRef::from(tcp).set_linger(Some(Duration::ZERO)));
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
            dials: Semaphore::new(DIALS_MAX),
            was_heard: AtomicBool::new(false),
            problem: Mutex::new(Some("no node has answered yet".to_owned())),
        }
    }

    /// Tries each node once, after the backoff for this many failures.
    pub(crate) fn dial(self: &Arc<Self>, failures: u32) -> Dial<Greeted<NodeSocket>> {
        let nodes = Arc::clone(self);
        Box::pin(async move {
            back_off(failures).await;
            let _turn = nodes.dials.acquire().await;
            let time_max = if failures < QUICK_ATTEMPTS { GREETING_TIME } else { CONNECT_TIME_MAX };
            let open = |Address { endpoint, .. }| {
                let resolver = Arc::clone(&nodes.resolver);
                async move { within(time_max, &endpoint, greet(&*resolver, endpoint.clone())).await }
            };
            nodes.dialer.connect_with(open).await.map_err(|failed| failed.error)
        })
    }

    /// Lets all other nodes come first.
    pub(crate) fn avoid(&self, endpoint: &Endpoint) {
        self.dialer.failed(&endpoint.to_string());
    }

    pub(crate) fn note_heard(&self) {
        self.was_heard.store(true, Relaxed);
    }

    pub(crate) fn problem(&self) -> Option<String> {
        lock(&self.problem).clone()
    }

    /// Greets every address of `--to` now and then, and warns while the clients could not move.
    pub(crate) async fn survey(&self, unreachable: &Count) -> Infallible {
        let mut was_alone = false;
        loop {
            sleep(SURVEY_INTERVAL).await;
            let (addresses, unresolved) = self.dialer.candidates().await;
            let is_one_address = addresses.len() == 1 && unresolved.is_none();
            let mut probes = JoinSet::new();
            for Address { endpoint, .. } in addresses.into_iter().filter(|_| !is_one_address) {
                let resolver = Arc::clone(&self.resolver);
                probes.spawn(async move {
                    let mut node =
                        within(CONNECT_TIME_MAX, &endpoint, greet(&*resolver, endpoint.clone())).await?.link;
                    node.link.close().await;
                    Ok(endpoint)
                });
            }
            let (living, silent): (Vec<_>, Vec<_>) =
                probes.join_all().await.into_iter().chain(unresolved.map(Err)).partition(Result::is_ok);
            unreachable.set(silent.len() as u64);
            match (&living[..], silent.first()) {
                ([Ok(node)], Some(Err(error))) if !was_alone => {
                    tracing::warn!(%node, %error, "only one address of --to answers, so clients cannot move; check the others");
                }
                ([_, _, ..], _) if was_alone => tracing::info!("several addresses of --to answer again"),
                _ => continue,
            }
            was_alone = !was_alone;
        }
    }

    pub(crate) async fn watch(self: &Arc<Self>) -> Infallible {
        let mut failures = 0;
        loop {
            let probe =
                if self.was_heard.swap(false, Relaxed) { None } else { Some(self.dial(failures).await) };
            match probe.transpose() {
                Ok(greeted) => {
                    failures = 0;
                    if lock(&self.problem).take().is_some() {
                        tracing::info!("a node answers");
                    }
                    if let Some(mut greeted) = greeted {
                        greeted.link.link.close().await;
                    }
                    sleep(WATCH_INTERVAL).await;
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures == QUICK_ATTEMPTS {
                        tracing::warn!(%error, to = self.dialer.servers(), "no node answers; retrying");
                    }
                    if failures >= QUICK_ATTEMPTS {
                        *lock(&self.problem) = Some(error.to_string());
                    }
                }
            }
        }
    }
}

async fn greet(network: &dyn Transport, endpoint: Endpoint) -> Result<Greeted<NodeSocket>, ConnectError> {
    let mut node = NodeSocket { link: open(network, &endpoint).await?, endpoint };
    node.link.output.push(GREETING);
    let (needs_login, period) = (next_number(&mut node).await? != 0, next_number(&mut node).await?);
    Ok(Greeted { link: node, needs_login, period: Some(period), sent_bytes: GREETING.len() as u64 })
}

async fn next_number(node: &mut NodeSocket) -> Result<u64, ConnectError> {
    const TOO_OLD: &str =
        "it does not know CARILLON SESSION; --to needs nodes of the sidecar's version or newer";
    let endpoint = || node.endpoint.clone();
    let reply =
        node.link.next_reply().await.map_err(|error| ConnectError::Ended { endpoint: endpoint(), error })?;
    Fields(&reply).integer().map(|number| number as u64).ok_or_else(|| {
        let reply = if reply.starts_with(b"-ERR unknown") { TOO_OLD.to_owned() } else { shown(&reply) };
        ConnectError::Refused { endpoint: endpoint(), reply }
    })
}

#[derive(Debug)]
pub(crate) struct Redis {
    pub(crate) address: Address,
    network: Network,
    is_down: AtomicBool,
    returned: Notify,
}

impl Redis {
    pub(crate) fn new(address: Address, network: &Network) -> Self {
        // The probes of a client's own socket reach only the sidecar.
        let network = network.clone().with_options(probe_when_silent);
        Self { address, network, is_down: AtomicBool::new(false), returned: Notify::new() }
    }

    /// Tries once, after the backoff for this many failures.
    pub(crate) fn dial(self: &Arc<Self>, failures: u32) -> Dial<Link> {
        let redis = Arc::clone(self);
        Box::pin(async move {
            tokio::select! {
                () = back_off(failures) => {}
                // Another client has reached the Redis, and its scripts may publish at once.
                () = redis.returned.notified() => {}
            }
            let endpoint = &redis.address.endpoint;
            let link = within(CONNECT_TIME_MAX, endpoint, open(&redis.network, endpoint)).await;
            link.inspect_err(|_| redis.note_failure())
        })
    }

    /// The login of `--keys-at`, otherwise the client's own. A Redis without a password rejects that of the default user.
    pub(crate) fn login(&self, client: &Identity) -> Option<Setup> {
        let configured = self.address.credentials.as_ref();
        let (user, password) = match configured {
            Some(login) => {
                (login.username.as_deref().unwrap_or("default").as_bytes(), login.password.as_bytes())
            }
            None => client.login.as_ref().map(|(user, password)| (&user[..], &password[..]))?,
        };
        // Redis 5 has no users.
        let words: &[&[u8]] =
            if user == b"default" { &[b"AUTH", password] } else { &[b"AUTH", user, password] };
        Some(Setup::new(words, configured.is_some() || user != b"default"))
    }

    /// A new connection has failed.
    pub(crate) fn note_failure(&self) {
        self.is_down.store(true, Relaxed);
    }

    /// A new connection works.
    pub(crate) fn note_ready(&self) {
        if self.is_down.swap(false, Relaxed) {
            self.returned.notify_waiters();
        }
    }

    /// Waits until the server answers. Servers reject unknown commands and wrong arguments before they ask for a password.
    pub(crate) async fn is_carillon(self: &Arc<Self>) -> bool {
        let mut failures = 0;
        loop {
            let asked = async {
                let mut link = self.dial(failures).await.map_err(io::Error::other)?;
                timeout(CONNECT_TIME_MAX, link.ask(&["CARILLON"])).await?
            };
            match asked.await {
                Ok(reply) => return reply.starts_with(b"-ERR wrong number") || reply == UNKNOWN_CARILLON,
                Err(error) if failures == 0 => {
                    tracing::warn!(%error, "the Redis of --keys-at does not answer");
                }
                Err(_) => {}
            }
            failures = failures.saturating_add(1);
        }
    }
}

async fn back_off(failures: u32) {
    // Even a timer of no length takes a millisecond.
    if failures > 0 {
        sleep(BACKOFF.after(failures)).await;
    }
}

async fn open(network: &dyn Transport, endpoint: &Endpoint) -> Result<Link, ConnectError> {
    let socket = network.open(endpoint).await;
    socket.map(Link::new).map_err(|error| ConnectError::of_opening(endpoint.clone(), error))
}

async fn within<T>(
    after: Duration,
    endpoint: &Endpoint,
    attempt: impl Future<Output = Result<T, ConnectError>>,
) -> Result<T, ConnectError> {
    timeout(after, attempt).await.map_err(|_| ConnectError::TimedOut { endpoint: endpoint.clone(), after })?
}
