//! What the sidecar knows about the Redis of `--keys-at`. One task finds it out, and the connections of all clients follow it.

mod address;
mod check;
mod sentinels;
mod watch;

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};

use carillon_client::{Credentials, Endpoint, Network, relay::Link};
use carillon_proto::{
    resp::{Encoder, Protocol},
    session::APP_USER,
};
use carillon_session::{Identity, Setup};
use carillon_status::{RedisTrouble, Trouble};
use carillon_system::lock::lock;
use tokio::{sync::Notify, time::Instant};

use self::{address::Location, check::Traits};
use crate::{
    attempt::{CONNECT_TIME_MAX, Dial, Failure, back_off, open, within},
    clients::Clients,
    tcp::probe_when_silent,
};

pub use self::address::{KeysAt, Logins};
pub(crate) use self::{
    check::{IS_CLUSTER, is_lacking, own_words, rejected_client, rejected_login},
    watch::watch,
};

/// The interval of the checks after a refusal. An operator can also correct it at the server.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(2);

/// How long a client that may only want pub/sub waits for a slow Redis. Libraries give a handshake 3 s or more.
pub(crate) const HANDSHAKE_TIME: Duration = Duration::from_secs(2);

/// One of this many checks tries missing features again. A proxy may have rejected them because its server was down.
const CHECKS_PER_RETRY: u64 = 6;

/// The result of the last check.
#[derive(Clone, Debug)]
pub(crate) enum Condition {
    /// There is none yet, after the start or a failover.
    Checking,
    /// Clients may connect there.
    Answers(Endpoint),
    /// Clients open no connection. Those that have one keep it.
    Fails { failure: Failure, since: Instant },
}

impl Condition {
    pub(crate) fn endpoint(self) -> Option<Endpoint> {
        if let Self::Answers(endpoint) = self { Some(endpoint) } else { None }
    }
}

/// Whose password a login has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoginOwner {
    Sidecar,
    ClientAsDefault,
    ClientByName,
}

#[derive(Debug)]
pub(crate) struct Redis {
    pub(crate) address: KeysAt,
    network: Network,
    started: Instant,
    state: Mutex<State>,
    /// Connections from before the last one lead to a former primary.
    failovers: AtomicU64,
    /// The next check should come soon.
    doubted: Notify,
}

#[derive(Debug)]
struct State {
    condition: Condition,
    /// From the last check that has passed.
    traits: Option<Traits>,
    passed_checks: u64,
    /// The end of the last outage or failover.
    returned: Option<Instant>,
    logins: Logins,
    /// The login of a client, for the checks of a sidecar that has none.
    borrowed: Option<Identity>,
    /// The Redis has asked a client for a password, and no login has worked since.
    has_client_without_login: bool,
    /// Why no Sentinel names the primary.
    of_sentinels: Option<Failure>,
}

impl Redis {
    pub(crate) fn new(address: KeysAt, network: &Network) -> Self {
        let logins = address.logins.clone();
        let state = State {
            condition: Condition::Checking,
            traits: None,
            passed_checks: 0,
            returned: None,
            logins,
            borrowed: None,
            has_client_without_login: false,
            of_sentinels: None,
        };
        // The probes of a client's own socket reach only the sidecar.
        let network = network.clone().with_options(probe_when_silent);
        Self {
            address,
            network,
            started: Instant::now(),
            state: Mutex::new(state),
            failovers: AtomicU64::new(0),
            doubted: Notify::new(),
        }
    }

    pub(crate) fn condition(&self) -> Condition {
        lock(&self.state).condition.clone()
    }

    pub(crate) fn passed_checks(&self) -> u64 {
        lock(&self.state).passed_checks
    }

    pub(crate) fn has_answered(&self) -> bool {
        self.passed_checks() > 0
    }

    pub(crate) fn returned(&self) -> Option<Instant> {
        lock(&self.state).returned
    }

    pub(crate) fn failovers(&self) -> u64 {
        self.failovers.load(Relaxed)
    }

    pub(crate) fn has_sentinels(&self) -> bool {
        matches!(self.address.location, Location::Sentinels(..))
    }

    pub(crate) fn failure_of_sentinels(&self) -> Option<Failure> {
        lock(&self.state).of_sentinels.clone()
    }

    pub(crate) fn has_pubsub(&self) -> bool {
        lock(&self.state).traits.as_ref().is_none_or(|traits| traits.has_pubsub)
    }

    pub(crate) fn has_accounts(&self) -> bool {
        lock(&self.state).traits.as_ref().is_none_or(|traits| traits.has_accounts)
    }

    /// The server's error for HELLO 3, once the first check has ended or is late.
    pub(crate) fn hello_error(&self) -> Poll<Option<Vec<u8>>> {
        match &*lock(&self.state) {
            State { condition: Condition::Checking, traits: None, .. }
                if self.started.elapsed() < HANDSHAKE_TIME =>
            {
                Poll::Pending
            }
            State { traits, .. } => {
                Poll::Ready(traits.as_ref().and_then(|traits| traits.hello_error.clone()))
            }
        }
    }

    /// The reply to INFO while it is silent: its own version and policy, and no figure that may be outdated.
    pub(crate) fn lasting_info(&self, protocol: Protocol) -> Option<Vec<u8>> {
        let lines = lock(&self.state).traits.as_ref()?.info.clone()?;
        let mut reply = Vec::new();
        Encoder::new(&mut reply, protocol)
            .verbatim(format!("# Server\r\n{lines}loading:0\r\ncarillon_redis_answers:0\r\n"));
        Some(reply)
    }

    /// Tries once, after the backoff for this many failures.
    pub(crate) fn dial(self: &Arc<Self>, endpoint: Endpoint, failures: u32) -> Dial<Link> {
        let redis = Arc::clone(self);
        Box::pin(async move {
            back_off(failures).await;
            within(CONNECT_TIME_MAX, &endpoint, open(&redis.network, &endpoint)).await
        })
    }

    /// The sidecar's login if the nodes have checked the client's password, otherwise the client's own.
    ///
    /// A Redis without a password rejects the two users that the settings of the nodes provide, and then serves them as it serves anybody.
    /// Any other user may have fewer rights there than its default user.
    pub(crate) fn login(&self, client: &Identity, is_checked: bool) -> Option<(Setup, LoginOwner)> {
        let mut state = lock(&self.state);
        if let Some(own) = state.logins.redis.as_ref().filter(|_| is_checked) {
            return Some((own_login(own), LoginOwner::Sidecar));
        }
        let (user, password) = client.login.as_ref()?;
        if state.traits.as_ref().is_some_and(|traits| traits.needs_login) {
            state.borrowed = Some(client.clone());
            self.check_soon();
        }
        let owner = if user == b"default" { LoginOwner::ClientAsDefault } else { LoginOwner::ClientByName };
        Some((auth(user, password, user != b"default" && user != APP_USER), owner))
    }

    pub(crate) fn note_client_without_login(&self) {
        lock(&self.state).has_client_without_login = true;
    }

    /// Whether neither the sidecar nor any of its clients has the password.
    pub(crate) fn lacks_login(&self) -> bool {
        let state = lock(&self.state);
        state.has_client_without_login && state.traits.as_ref().is_some_and(|traits| traits.needs_login)
    }

    /// The user of the sidecar's login, if it names one.
    pub(crate) fn own_user(&self) -> Option<String> {
        lock(&self.state).logins.redis.as_ref()?.username.clone()
    }

    pub(crate) fn has_own_login(&self) -> bool {
        lock(&self.state).logins.redis.is_some()
    }

    pub(crate) fn renew(&self, logins: Logins) {
        lock(&self.state).logins = logins;
        self.check_soon();
    }

    pub(crate) fn check_soon(&self) {
        self.doubted.notify_one();
    }

    fn sentinel_login(&self, asks_for_one: bool) -> Option<Setup> {
        let Logins { redis, sentinels } = &lock(&self.state).logins;
        sentinels.as_ref().or(redis.as_ref().filter(|_| asks_for_one)).map(own_login)
    }

    /// The login for a check, and the traits if the server is still the same.
    fn begin_check(&self) -> (Option<Setup>, Option<Traits>) {
        let state = lock(&self.state);
        let borrowed = state.borrowed.as_ref().and_then(|client| client.login.as_ref());
        let login = state
            .logins
            .redis
            .as_ref()
            .map(own_login)
            .or(borrowed.map(|(user, password)| auth(user, password, false)));
        let is_doubted = |traits: &Traits| {
            (!traits.has_pubsub || !traits.has_accounts || traits.hello_error.is_some())
                && state.passed_checks.is_multiple_of(CHECKS_PER_RETRY)
        };
        (
            login,
            state
                .traits
                .clone()
                .filter(|traits| matches!(state.condition, Condition::Answers(_)) && !is_doubted(traits)),
        )
    }

    /// Takes the result of a check.
    fn note(&self, result: Result<(Endpoint, Traits), Failure>, clients: &Clients) {
        let mut state = lock(&self.state);
        let is_new = match result {
            Ok((endpoint, traits)) => state.pass(endpoint, traits),
            Err(failure) => state.fail(failure),
        };
        if is_new {
            clients.wake();
        }
    }

    fn note_sentinels(&self, failure: Option<Failure>) {
        lock(&self.state).of_sentinels = failure;
    }

    /// Ends all connections: a former primary may still accept changes, and then loses them.
    fn leave_primary(&self, clients: &Clients) {
        let mut state = lock(&self.state);
        if matches!(state.condition, Condition::Answers(_)) {
            state.condition = Condition::Checking;
        }
        self.failovers.fetch_add(1, Relaxed);
        clients.wake();
    }
}

/// Both return whether clients must act differently now.
impl State {
    fn pass(&mut self, redis: Endpoint, mut traits: Traits) -> bool {
        let has_new_pubsub =
            self.traits.as_ref().is_some_and(|before| before.has_pubsub != traits.has_pubsub);
        self.has_client_without_login &= traits.needs_login;
        // A busy Redis gives none.
        traits.info = traits.info.or(self.traits.take().and_then(|before| before.info));
        let is_new = !matches!(self.condition, Condition::Answers(_)) || has_new_pubsub;
        if is_new {
            tracing::info!(%redis, "the Redis of --keys-at answers");
            if traits.needs_login {
                tracing::info!(%redis, "the Redis asks for a password, and --keys-at has none: each client must send it");
            }
            if traits.is_replica {
                tracing::warn!(%redis, "the Redis is a replica; for changes, name the primary or its Sentinels in --keys-at");
            }
            if !traits.has_pubsub {
                tracing::warn!(%redis, "the Redis has no pub/sub: messages of its scripts and keyspace events reach no subscriber");
            }
        }
        match self.condition {
            Condition::Answers(_) => {}
            Condition::Checking if self.passed_checks == 0 => {}
            Condition::Checking | Condition::Fails { .. } => self.returned = Some(Instant::now()),
        }
        (self.condition, self.traits) = (Condition::Answers(redis), Some(traits));
        self.passed_checks += 1;
        is_new
    }

    fn fail(&mut self, error: Failure) -> bool {
        let (since, is_new) = match &self.condition {
            // Silence does not show that a mistake is corrected.
            Condition::Fails { failure, .. } if failure.is_refusal() && !error.is_refusal() => return false,
            Condition::Fails { failure, since } => (*since, failure.is_refusal() != error.is_refusal()),
            Condition::Checking | Condition::Answers(_) => (Instant::now(), true),
        };
        if is_new && error.is_refusal() {
            carillon_status::log!(Trouble::Redis(RedisTrouble::Refuses { error: error.to_string() }));
        } else if is_new {
            tracing::warn!(%error, "the Redis of --keys-at does not answer");
        }
        self.condition = Condition::Fails { failure: error, since };
        is_new
    }
}

fn own_login(login: &Credentials) -> Setup {
    auth(login.username.as_deref().unwrap_or("default").as_bytes(), login.password.as_bytes(), true)
}

pub(crate) fn auth(user: &[u8], password: &[u8], is_required: bool) -> Setup {
    // Redis 5 has no users.
    let words: &[&[u8]] = if user == b"default" { &[b"AUTH", password] } else { &[b"AUTH", user, password] };
    Setup::new(words, is_required)
}
