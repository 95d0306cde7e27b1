//! A client of several equivalent servers.

use std::sync::{
    Arc, Mutex, MutexGuard, PoisonError,
    atomic::{AtomicU64, Ordering},
};

use tokio::{sync::mpsc, time::Instant};

use crate::{
    Address, AddressError, ClientError, ClientSettings, ConnectError, Connection, Network, RequestError,
    SubscriptionBuilder, Transport, Value,
    connection::check_request,
    dialer::{Backoff, Dialer},
    subscriptions::{self, SubscriptionOrder},
};

/// A client of a Carillon cluster, or of any server with Redis's pub/sub. Clones share it.
///
/// It connects when it is first used. All requests share one connection and all subscriptions another one, so
/// that an unread subscription does not delay requests. When a connection is lost, the client connects to the
/// next server. Subscriptions continue and report what they may have missed. Requests without a reply go to the
/// next node, and Carillon runs each once. Other servers get only publishes again.
///
/// ```
/// let nodes = "10.0.0.1:6379,10.0.0.2:6379";
/// # carillon_doctests::with_node(async |nodes| {
/// let client = carillon_client::Client::new(nodes)?;
/// let receivers = client.publish("news", "hello").await?;
/// let servers = client.request(["PUBSUB", "NUMSUB", "news"]).await?;
/// # let _ = (receivers, servers);
/// # Ok(()) });
/// ```
///
/// # Panics
///
/// Methods that connect panic outside of a tokio runtime with time and IO enabled.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    dialer: Arc<Dialer>,
    settings: ClientSettings,
    /// The connection for requests.
    requests: Mutex<Option<Connection>>,
    /// Held while a task connects, so that several waiting requests open only one connection.
    dialling: tokio::sync::Mutex<()>,
    subscriptions: Mutex<Option<mpsc::UnboundedSender<SubscriptionOrder>>>,
    next_subscription: AtomicU64,
}

impl Client {
    /// A client of the servers in `addresses`, separated by commas. Each has a form of [`Address`]; a name
    /// stands for all of its addresses. Does not connect yet.
    ///
    /// # Errors
    ///
    /// One of them is not a valid address, or they name different databases.
    pub fn new(addresses: &str) -> Result<Self, AddressError> {
        Ok(Self::with(Address::list(addresses)?, Arc::new(Network::default()), ClientSettings::default()))
    }

    /// A client with these settings, and with streams from `transport`. Without addresses, every request
    /// returns an error. Times are limited to a year.
    pub fn with(addresses: Vec<Address>, transport: Arc<dyn Transport>, settings: ClientSettings) -> Self {
        let settings = settings.bounded();
        let backoff = Backoff { min: settings.backoff_min, max: settings.backoff_max };
        let dialer = Arc::new(Dialer::new(addresses, transport, settings.connection, backoff));
        let inner = Inner {
            dialer,
            settings,
            requests: Mutex::default(),
            dialling: tokio::sync::Mutex::default(),
            subscriptions: Mutex::default(),
            next_subscription: AtomicU64::new(1),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Publishes to a channel and returns the number of subscribers in the whole cluster that received the
    /// message.
    ///
    /// Simultaneous publishes are pipelined; a lost connection to a Redis can change their order. If the connection is lost before the reply, the client
    /// [publishes again](ClientSettings::repeats_publishes) at another server. After
    /// [`Unanswered`](ClientError::Unanswered) the message may or may not have been published. A dropped future has
    /// published everything or nothing.
    ///
    /// # Errors
    ///
    /// [`NoServer`](ClientError::NoServer) after [`patience`](ClientSettings::patience) and
    /// [`GivenUp`](ClientError::GivenUp) at once, both without sending anything; `Unanswered`; and
    /// [`Request`](ClientError::Request) if the server returns an error.
    pub async fn publish(
        &self,
        channel: impl AsRef<[u8]>,
        payload: impl AsRef<[u8]>,
    ) -> Result<u64, ClientError> {
        self.count(&[b"publish", channel.as_ref(), payload.as_ref()]).await
    }

    /// Publishes to a shard channel. Otherwise like [`publish`](Self::publish).
    pub async fn spublish(
        &self,
        channel: impl AsRef<[u8]>,
        payload: impl AsRef<[u8]>,
    ) -> Result<u64, ClientError> {
        self.count(&[b"spublish", channel.as_ref(), payload.as_ref()]).await
    }

    /// The number of clients in the whole cluster that have subscribed to a channel by its name.
    ///
    /// # Errors
    ///
    /// Those of [`publish`](Self::publish).
    pub async fn subscribers(&self, channel: impl AsRef<[u8]>) -> Result<u64, ClientError> {
        let words = [b"pubsub".as_slice(), b"numsub", channel.as_ref()];
        let (deadline, mut failures) = (self.deadline(), 0);
        let (endpoint, got) = loop {
            let reply = self.sent(&words, deadline).await?;
            let endpoint = reply.endpoint().clone();
            match reply.value().await {
                // The command changes nothing, so another server can answer it.
                Err(RequestError::Lost(_)) if Instant::now() < deadline => {
                    self.inner.dialer.failed(&endpoint.to_string());
                    self.inner.rest(failures, deadline, None).await?;
                    failures += 1;
                }
                got => break (endpoint, got.map_err(after_sending)?),
            }
        };
        let count = match &got {
            Value::Array(items) => match &items[..] {
                [_, Value::Integer(count)] => u64::try_from(*count).ok(),
                _ => None,
            },
            _ => None,
        };
        let wanted = "a channel and its number of subscribers";
        count.ok_or(ClientError::Request(RequestError::UnexpectedReply { endpoint, wanted, got }))
    }

    /// Sends a command and waits for its reply. Otherwise like [`publish`](Self::publish).
    ///
    /// Rejects commands that subscribe, authenticate, change the protocol or belong to a transaction, with
    /// [`NotARequest`](RequestError::NotARequest): all clones share one connection.
    pub async fn request<A: AsRef<[u8]>>(
        &self,
        args: impl IntoIterator<Item = A>,
    ) -> Result<Value, ClientError> {
        let args: Vec<A> = args.into_iter().collect();
        check_request(&args).map_err(ClientError::Request)?;
        let reply = self.sent(&args, self.deadline()).await?;
        reply.value().await.map_err(after_sending)
    }

    /// Subscribes to channels, with the client's settings. See [`subscription`](Self::subscription), and
    /// [`open`](SubscriptionBuilder::open) for the errors.
    pub async fn subscribe<N: AsRef<[u8]>>(
        &self,
        channels: impl IntoIterator<Item = N>,
    ) -> Result<crate::Subscription, ClientError> {
        self.subscription().channels(channels).open().await
    }

    /// Subscribes to patterns, with the client's settings. See [`subscription`](Self::subscription), and
    /// [`open`](SubscriptionBuilder::open) for the errors.
    pub async fn psubscribe<N: AsRef<[u8]>>(
        &self,
        patterns: impl IntoIterator<Item = N>,
    ) -> Result<crate::Subscription, ClientError> {
        self.subscription().patterns(patterns).open().await
    }

    /// Builds a subscription. All subscriptions of a client share one connection.
    ///
    /// ```
    /// # carillon_doctests::with_node(async |nodes| {
    /// # let client = carillon_client::Client::new(nodes)?;
    /// use carillon_client::SlowReader;
    ///
    /// let subscription = client
    ///     .subscription()
    ///     .channels(["news", "weather"])
    ///     .patterns(["room:*"])
    ///     .slow_reader(SlowReader::Drop)
    ///     .unread_bytes_max(1024 * 1024)
    ///     .open()
    ///     .await?;
    /// # drop(subscription);
    /// # Ok(()) });
    /// ```
    pub fn subscription(&self) -> SubscriptionBuilder {
        SubscriptionBuilder::new(self.clone(), &self.inner.settings)
    }

    async fn count(&self, args: &[&[u8]; 3]) -> Result<u64, ClientError> {
        let deadline = self.deadline();
        let (mut failures, mut unanswered) = (0, None);
        loop {
            let reply = match self.sent(args, deadline).await {
                Ok(reply) => reply,
                // An earlier server may have published it.
                Err(error) => return Err(unanswered.map_or(error, ClientError::Unanswered)),
            };
            let repeats = self.inner.settings.repeats_publishes && !reply.is_roaming();
            let lost = match reply.receivers().await {
                Err(RequestError::Lost(lost)) if repeats => lost,
                counted => return counted.map_err(after_sending),
            };
            self.inner.dialer.failed(&lost.endpoint.to_string());
            // The message itself may be the reason why servers close the connection.
            if self.inner.rest(failures, deadline, None).await.is_err() {
                return Err(ClientError::Unanswered(lost));
            }
            (failures, unanswered) = (failures + 1, Some(lost));
        }
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.inner.settings.patience
    }

    /// Sends a command on a working connection.
    async fn sent<A: AsRef<[u8]>>(&self, args: &[A], deadline: Instant) -> Result<crate::Reply, ClientError> {
        let mut failures = 0;
        loop {
            let connection = self.connection(deadline).await?;
            let lost = match connection.send_words(args).await {
                Ok(reply) => return Ok(reply),
                // The connection was lost before it accepted the command.
                Err(RequestError::Lost(lost)) => lost,
                Err(error) => return Err(ClientError::Request(error)),
            };
            self.inner.dialer.failed(&lost.endpoint.to_string());
            // A server may accept connections and close them again and again: wait between attempts.
            self.inner.rest(failures, deadline, None).await?;
            failures += 1;
        }
    }

    async fn connection(&self, deadline: Instant) -> Result<Connection, ClientError> {
        let mut last = None;
        while let Some(connection) = self.connected() {
            if !connection.is_searching() {
                return Ok(connection);
            }
            // The request waits here, where it is certainly not sent.
            let waited = tokio::time::timeout_at(deadline, connection.search_ended()).await;
            last = connection.search_error();
            if waited.is_err() {
                return Err(self.inner.out_of_patience(last));
            }
        }
        let _dialling = self.inner.dialling.lock().await;
        if let Some(connection) = self.connected() {
            return Ok(connection);
        }
        let connection = self.inner.connect(deadline, last).await?;
        *lock(&self.inner.requests) = Some(connection.clone());
        Ok(connection)
    }

    fn connected(&self) -> Option<Connection> {
        lock(&self.inner.requests).as_ref().filter(|connection| !connection.is_lost()).cloned()
    }

    /// The task that stores the subscriptions. The first subscription starts it.
    pub(crate) fn subscriptions(&self) -> mpsc::UnboundedSender<SubscriptionOrder> {
        let mut subscriptions = lock(&self.inner.subscriptions);
        if let Some(running) = subscriptions.as_ref().filter(|orders| !orders.is_closed()) {
            return running.clone();
        }
        let (orders, taken) = mpsc::unbounded_channel();
        subscriptions::start(Arc::clone(&self.inner.dialer), taken);
        *subscriptions = Some(orders.clone());
        orders
    }

    pub(crate) fn next_subscription(&self) -> u64 {
        self.inner.next_subscription.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn settings(&self) -> &ClientSettings {
        &self.inner.settings
    }
}

impl Inner {
    /// Connects to a server. Retries until the time is over or the error is permanent.
    async fn connect(
        &self,
        deadline: Instant,
        mut last: Option<Arc<ConnectError>>,
    ) -> Result<Connection, ClientError> {
        let mut failures = 0;
        let patience = self.settings.repeats_publishes.then_some(self.settings.patience);
        loop {
            let error = match tokio::time::timeout_at(deadline, self.dialer.connect(patience)).await {
                Ok(Ok((connection, driver))) => {
                    tokio::spawn(driver.run());
                    return Ok(connection);
                }
                Ok(Err(failed)) if failed.is_final => {
                    return Err(ClientError::GivenUp(Arc::new(failed.error)));
                }
                Ok(Err(failed)) => Arc::new(failed.error),
                Err(_) => return Err(self.out_of_patience(last)),
            };
            failures += 1;
            self.rest(failures, deadline, Some(&error)).await?;
            last = Some(error);
        }
    }

    /// Waits after this many failures, if there is enough time.
    async fn rest(
        &self,
        failures: u32,
        deadline: Instant,
        last: Option<&Arc<ConnectError>>,
    ) -> Result<(), ClientError> {
        let end = Instant::now() + self.dialer.backoff.after(failures);
        if end >= deadline {
            return Err(self.out_of_patience(last.cloned()));
        }
        tokio::time::sleep_until(end).await;
        Ok(())
    }

    fn out_of_patience(&self, last: Option<Arc<ConnectError>>) -> ClientError {
        ClientError::NoServer { patience: self.settings.patience, servers: self.dialer.servers(), last }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn after_sending(error: RequestError) -> ClientError {
    match error {
        RequestError::Lost(lost) => ClientError::Unanswered(lost),
        error => ClientError::Request(error),
    }
}
