//! Chooses a server: those that worked last come first, and a slow one delays the connection only briefly.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    Address, ConnectError, Connection, ConnectionSettings, Endpoint, Transport,
    driver::Driver,
    handshake::{self, Inquiry, Opened},
    home,
};

/// After this time without an answer, the client also tries the next server. A dead address never answers.
const STAGGER: Duration = Duration::from_millis(250);

/// One address can lead to several servers, so silent ones are tried again meanwhile. Each further attempt lasts this long.
const REPETITION_TIME: Duration = Duration::from_secs(1);

/// How long a server that has failed comes last. A restarted one must get its share of the new connections again.
const FAILURE_TIME: Duration = Duration::from_secs(5);

/// Limit for the addresses behind names that are tried in one attempt.
const CANDIDATES_MAX: usize = 64;

/// Pauses between attempts to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The first pause.
    pub min: Duration,
    /// The longest pause.
    pub max: Duration,
}

impl Backoff {
    /// The pause after this many failures: a random time between half of it and all of it, which doubles each
    /// time. Clients that lost the same server therefore do not reconnect together.
    pub(crate) fn pause(&self, failures: u32) -> Duration {
        self.whole(failures).mul_f64(0.5 + fastrand::f64() / 2.0)
    }

    /// The pause before the next attempt after this many failures; none without a failure.
    pub fn after(&self, failures: u32) -> Duration {
        failures.checked_sub(1).map_or(Duration::ZERO, |before| self.pause(before))
    }

    /// The longest possible pause.
    pub(crate) fn whole(&self, failures: u32) -> Duration {
        self.min.saturating_mul(1 << failures.min(16)).min(self.max)
    }
}

/// Why no server was reachable.
#[derive(Debug)]
pub struct Failed {
    /// The most informative error of the servers.
    pub error: ConnectError,
    /// The error is permanent for every server.
    pub(crate) is_final: bool,
    /// The errors of the other servers.
    others: Vec<ConnectError>,
}

impl Failed {
    /// The errors of all servers.
    pub fn errors(&self) -> impl Iterator<Item = &ConnectError> {
        std::iter::once(&self.error).chain(&self.others)
    }

    /// An error of this kind, or else the most informative one.
    pub fn prefer(self, is_wanted: impl Fn(&ConnectError) -> bool) -> ConnectError {
        self.others.into_iter().find(is_wanted).unwrap_or(self.error)
    }

    /// Combines this failure with earlier ones.
    fn behind(self, before: Option<Self>) -> Self {
        match before {
            Some(before) => before.and(self),
            None => self,
        }
    }

    /// Chooses the more informative error. Wrong credentials need an action of the user. A stopped server
    /// matters less than one that is unreachable.
    fn and(self, other: Self) -> Self {
        let rank = |error: &ConnectError| match error {
            ConnectError::ServerEnded { .. } => 0,
            error if error.is_permanent() => 2,
            _ => 1,
        };
        let is_final = self.is_final && other.is_final;
        let (mut chosen, rest) =
            if rank(&self.error) > rank(&other.error) { (self, other) } else { (other, self) };
        chosen.others.extend(rest.others.into_iter().chain([rest.error]));
        Self { is_final, ..chosen }
    }
}

impl From<ConnectError> for Failed {
    fn from(error: ConnectError) -> Self {
        Self { is_final: error.is_permanent(), error, others: Vec::new() }
    }
}

/// Connects to one of several servers.
#[derive(Debug)]
pub struct Dialer {
    addresses: Vec<Address>,
    transport: Arc<dyn Transport>,
    settings: ConnectionSettings,
    pub(crate) backoff: Backoff,
    /// Endpoints that have failed since their last success, with the time of the last failure. The latest is at the end.
    failures: Mutex<Vec<(String, Instant)>>,
    /// The number of servers in the last attempt.
    count: AtomicUsize,
}

impl Dialer {
    /// A dialer for servers that are equivalent.
    pub fn new(
        addresses: Vec<Address>,
        transport: Arc<dyn Transport>,
        settings: ConnectionSettings,
        backoff: Backoff,
    ) -> Self {
        Self {
            addresses,
            transport,
            settings,
            backoff,
            failures: Mutex::default(),
            count: AtomicUsize::new(0),
        }
    }

    /// Connects to a server. Ends when each was tried once without success. The caller must run the driver of
    /// the connection. With a patience, the connection moves between nodes.
    pub(crate) async fn connect(
        self: &Arc<Self>,
        patience: Option<Duration>,
    ) -> Result<(Connection, Driver), Failed> {
        let opened = if patience.is_some() { home::open(self, &[]).await } else { self.open(false).await }?;
        Ok(Connection::new(opened, self.settings, patience.map(|patience| (self, patience))))
    }

    /// The same for a stream.
    pub(crate) async fn open(&self, may_roam: bool) -> Result<Opened, Failed> {
        // A node in this process needs no network, so its clients stay there.
        let is_embedded =
            self.addresses.iter().any(|address| matches!(address.endpoint, Endpoint::InProcess(_)));
        let inquiry = match (may_roam, is_embedded) {
            (false, _) => Inquiry::Nothing,
            (true, true) => Inquiry::Session,
            (true, false) => Inquiry::Home,
        };
        self.connect_with(|address| {
            let (transport, settings) = (Arc::clone(&self.transport), self.settings);
            async move { handshake::open(&*transport, &address, settings, inquiry).await }
        })
        .await
    }

    /// The same for any kind of connection. `open` must limit its time.
    pub async fn connect_with<T, F>(&self, open: impl Fn(Address) -> F) -> Result<T, Failed>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ConnectError>> + Send + 'static,
    {
        let (candidates, unresolved) = self.candidates().await;
        let mut candidates = candidates.into_iter();
        let (mut attempts, mut repetitions) = (JoinSet::new(), JoinSet::new());
        let mut silent = VecDeque::new();
        let mut failed = unresolved.map(Failed::from);
        loop {
            let latest = candidates.next();
            if let Some(address) = latest.clone() {
                let opening = open(address.clone());
                attempts.spawn(async move { (address, opening.await) });
            }
            let ended = tokio::select! {
                ended = attempts.join_next() => ended,
                connection = first_success(&mut repetitions) => return Ok(connection),
                () = sleep(STAGGER) => {
                    // Otherwise a dead host would delay a share of all connections: its attempts are dropped before they fail.
                    latest.iter().for_each(|address| self.failed(&address.to_string()));
                    silent.extend(latest.filter(|address| !matches!(address.endpoint, Endpoint::InProcess(_))));
                    if candidates.len() == 0 && let Some(address) = silent.pop_front() {
                        let opening = timeout(REPETITION_TIME, open(address.clone()));
                        repetitions.spawn(async move { opening.await.ok()?.ok() });
                        silent.push_back(address);
                    }
                    continue;
                }
            };
            match ended {
                Some(Ok((address, Ok(connection)))) => {
                    let endpoint = address.to_string();
                    self.failures().retain(|(failed, _)| *failed != endpoint);
                    return Ok(connection);
                }
                Some(Ok((address, Err(error)))) => {
                    self.failed(&address.to_string());
                    silent.retain(|other: &Address| other.endpoint != address.endpoint);
                    failed = Some(Failed::from(error).behind(failed));
                }
                // A custom transport may panic.
                Some(Err(panic)) => failed = Some(self.panicked(panic).behind(failed)),
                None if candidates.len() > 0 => {}
                None => {
                    return Err(failed.unwrap_or(Failed { is_final: true, ..ConnectError::NoAddress.into() }));
                }
            }
        }
    }

    /// Records that a server was lost, so that all others are tried first. Otherwise a client that looks for missed messages could
    /// ask the same server again and again.
    pub fn failed(&self, endpoint: &str) {
        let mut failures = self.failures();
        failures.retain(|(failed, _)| failed != endpoint);
        failures.push((endpoint.to_owned(), Instant::now()));
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// The configured addresses, as text.
    pub fn servers(&self) -> String {
        let servers: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        servers.join(", ")
    }

    /// The servers in the order of the next attempts, and the error of addresses that could not be resolved.
    pub async fn candidates(&self) -> (Vec<Address>, Option<ConnectError>) {
        let mut candidates: Vec<Address> = Vec::new();
        let mut unresolved = None;
        // All at once: a DNS server that does not answer must delay the next attempt only once.
        let mut resolving = JoinSet::new();
        for address in self.addresses.clone() {
            let (transport, time_max) = (Arc::clone(&self.transport), self.settings.connect_time_max);
            resolving.spawn(async move {
                let resolved = timeout(time_max, transport.resolve(&address.endpoint)).await;
                (address, resolved)
            });
        }
        while let Some(joined) = resolving.join_next().await {
            let (address, resolved) = match joined {
                Ok(resolved) => resolved,
                Err(panic) => {
                    unresolved = Some(self.panicked(panic).error);
                    continue;
                }
            };
            let nowhere =
                |error| Some(ConnectError::Unreachable { endpoint: address.endpoint.clone(), error });
            match resolved {
                Ok(Ok(endpoints)) if endpoints.is_empty() => {
                    unresolved = nowhere(io::Error::other("the name has no address"));
                }
                Ok(Ok(endpoints)) => candidates
                    .extend(endpoints.into_iter().map(|endpoint| Address { endpoint, ..address.clone() })),
                Ok(Err(error)) => unresolved = nowhere(error),
                Err(_) => unresolved = nowhere(io::ErrorKind::TimedOut.into()),
            }
        }
        fastrand::shuffle(&mut candidates);
        let mut failures = self.failures();
        failures.retain(|(_, at)| at.elapsed() < FAILURE_TIME);
        // Of the servers that have not failed, prefer a node in this process.
        candidates.sort_by_key(|address| {
            let is_elsewhere = !matches!(address.endpoint, Endpoint::InProcess(_));
            let endpoint = address.to_string();
            (failures.iter().position(|(failed, _)| *failed == endpoint), is_elsewhere)
        });
        candidates.truncate(CANDIDATES_MAX);
        drop(failures);
        self.count.store(candidates.len(), Relaxed);
        (candidates, unresolved)
    }

    fn panicked(&self, panic: tokio::task::JoinError) -> Failed {
        let first = self.addresses.first();
        let error = first.map_or(ConnectError::NoAddress, |address| ConnectError::Unreachable {
            endpoint: address.endpoint.clone(),
            error: io::Error::other(panic),
        });
        error.into()
    }

    fn failures(&self) -> std::sync::MutexGuard<'_, Vec<(String, Instant)>> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Never ends if none of them succeeds.
async fn first_success<T: 'static>(attempts: &mut JoinSet<Option<T>>) -> T {
    while let Some(ended) = attempts.join_next().await {
        if let Ok(Some(connection)) = ended {
            return connection;
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_between_attempts_grow_up_to_a_limit_and_vary() {
        let backoff = Backoff { min: Duration::from_millis(50), max: Duration::from_secs(2) };
        for failures in 0..40 {
            let whole = Duration::from_millis(50 << failures.min(16)).min(backoff.max);
            let pause = backoff.pause(failures);
            assert!(pause >= whole / 2 && pause <= whole, "{failures}: {pause:?}");
        }
        let pauses: std::collections::HashSet<Duration> = (0..10).map(|_| backoff.pause(20)).collect();
        assert!(pauses.len() > 1);
    }

    #[tokio::test]
    async fn the_server_that_failed_last_comes_last() {
        let names = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"];
        let addresses = names.map(|name| name.parse().expect("an address")).to_vec();
        let backoff = Backoff { min: Duration::from_millis(50), max: Duration::from_secs(2) };
        let dialer = Dialer::new(
            addresses,
            Arc::new(crate::Network::default()),
            ConnectionSettings::default(),
            backoff,
        );
        for name in [names[0], names[0], names[1]] {
            dialer.failed(name);
        }
        let (candidates, _) = dialer.candidates().await;
        let order: Vec<String> = candidates.iter().map(ToString::to_string).collect();
        assert_eq!(order, [names[2], names[0], names[1]]);

        dialer.failures()[1].1 -= FAILURE_TIME;
        assert_eq!(dialer.candidates().await.0[2].to_string(), names[0], "the other failure has expired");
    }

    #[test]
    fn retrying_ends_only_if_every_address_fails_permanently() {
        let endpoint = || Endpoint::InProcess("a".into());
        let away =
            || ConnectError::Unreachable { endpoint: endpoint(), error: io::ErrorKind::TimedOut.into() };
        let ended = || ConnectError::ServerEnded { endpoint: endpoint() };
        let wrong = || ConnectError::PasswordNeeded { endpoint: endpoint(), reply: "NOAUTH".into() };
        let both = |one: ConnectError, other: ConnectError| Failed::from(one).and(other.into());
        for failed in [both(away(), ended()), both(ended(), away())] {
            assert!(
                !failed.is_final && matches!(failed.error, ConnectError::Unreachable { .. }),
                "{failed:?}"
            );
        }
        for failed in [both(away(), wrong()), both(wrong(), away())] {
            assert!(
                !failed.is_final && matches!(failed.error, ConnectError::PasswordNeeded { .. }),
                "{failed:?}"
            );
        }
        for failed in [both(ended(), wrong()), both(wrong(), ended())] {
            assert!(
                failed.is_final && matches!(failed.error, ConnectError::PasswordNeeded { .. }),
                "{failed:?}"
            );
        }
    }
}
