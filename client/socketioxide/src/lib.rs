//! Connects the instances of a [socketioxide](https://docs.rs/socketioxide) server, through a Carillon
//! cluster, through any other server with Redis's pub/sub, or through Carillon nodes inside the instances.
//!
//! It is a [`Driver`] for [`socketioxide_redis`], whose adapter provides rooms, acknowledgements and remote
//! sockets. Instances with this driver and with the one for redis-rs can be mixed. This driver uses the
//! [`Client`]: when a node dies, it continues at another one, and each message arrives once and in order. A
//! slow instance gets its messages late, and loses none.
//!
//! **If messages may be missing, the driver ends the process**, because only that disconnects the users who lack them. They then
//! reconnect and load the current state. To handle it yourself, set [`on_gap`](CarillonDriver::on_gap) or
//! [`on_end`](CarillonDriver::on_end). With a plain Redis, each reconnect is such a gap.
//!
//! ```
//! use carillon_client::Client;
//! use carillon_socketioxide::{CarillonAdapter, CarillonDriver};
//! use socketioxide::{SocketIo, adapter::Adapter, extract::SocketRef};
//! use socketioxide_redis::{RedisAdapterConfig, RedisAdapterCtr};
//!
//! async fn on_connect<A: Adapter>(socket: SocketRef<A>) {
//!     socket.join("lobby");
//! }
//!
//! let nodes = "10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379";
//! # carillon_doctests::with_node(async |nodes| {
//! // Or `broker.client()`, of a node in this process.
//! let client = Client::new(nodes)?;
//! let driver = CarillonDriver::new(client);
//! let adapter = RedisAdapterCtr::new_with_driver(driver, RedisAdapterConfig::default());
//! let (layer, io) = SocketIo::builder().with_adapter::<CarillonAdapter<_>>(adapter).build_layer();
//! io.ns("/", on_connect).await?;
//! # let _ = layer;
//! # Ok(()) });
//! ```

use std::{
    collections::HashMap,
    fmt,
    io::{self, Write as _},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use carillon_client::{Client, ClientError, ConnectError, Event, Gap, SlowReader, Subscription};
use socketioxide_redis::{
    CustomRedisAdapter,
    drivers::{ChanItem, Driver, MessageStream},
};
use tokio::{sync::mpsc, task::AbortHandle};

/// The crate that contains the adapter, in the matching version.
pub use socketioxide_redis;

/// The adapter of [`socketioxide_redis`] with this driver.
pub type CarillonAdapter<E> = CustomRedisAdapter<E, CarillonDriver>;

/// Transports the adapter's messages with a [`Client`]. Clones share it.
#[derive(Clone)]
pub struct CarillonDriver {
    client: Client,
    shared: Arc<Shared>,
    on_gap: Option<Arc<OnGap>>,
    on_end: Arc<OnEnd>,
}

type OnGap = dyn Fn(&str, &Gap) + Send + Sync;
type OnEnd = dyn Fn(&str, &ClientError) + Send + Sync;

#[derive(Debug, Default)]
struct Shared {
    /// The tasks that forward messages, by channel.
    streams: Mutex<HashMap<String, AbortHandle>>,
    gaps: AtomicU64,
}

impl CarillonDriver {
    /// A driver that uses this client.
    pub fn new(client: Client) -> Self {
        Self { client, shared: Arc::default(), on_gap: None, on_end: Arc::new(end_process) }
    }

    /// Sets a function that is called whenever messages of other instances may be missing: the sockets of this instance did not get
    /// these broadcasts. The subscription then continues, and the application can let its
    /// sockets load the current state. The function must return quickly, because messages wait for it. The
    /// channel is the adapter's own name.
    #[must_use]
    pub fn on_gap(mut self, on_gap: impl Fn(&str, &Gap) + Send + Sync + 'static) -> Self {
        self.on_gap = Some(Arc::new(on_gap));
        self
    }

    /// Sets a function that is called, instead of ending the process, when a subscription has ended with an error. This
    /// instance then gets no messages of others in this channel until it is restarted. It happens at a gap
    /// without [`on_gap`](Self::on_gap), when servers reject the client's credentials or rights, or when the node in this process was
    /// stopped and the client knows no other. The last case ends no process, because the program has stopped that node.
    #[must_use]
    pub fn on_end(mut self, on_end: impl Fn(&str, &ClientError) + Send + Sync + 'static) -> Self {
        self.on_end = Arc::new(on_end);
        self
    }

    /// The number of gaps in all channels.
    pub fn gaps(&self) -> u64 {
        self.shared.gaps.load(Ordering::Relaxed)
    }

    /// The client that it uses.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Forwards messages until the adapter drops the stream. If the adapter is slow, messages wait in the
    /// subscription, and then at the server.
    async fn hand_on(self, channel: String, mut subscription: Subscription, items: mpsc::Sender<ChanItem>) {
        loop {
            let event = tokio::select! {
                event = subscription.next() => event,
                () = items.closed() => return,
            };
            match event {
                Some(Ok(Event::Message(message))) => {
                    if items.send((channel.clone(), message.payload.into())).await.is_err() {
                        return;
                    }
                }
                Some(Ok(Event::Gap(gap))) => {
                    self.shared.gaps.fetch_add(1, Ordering::Relaxed);
                    match &self.on_gap {
                        Some(on_gap) => on_gap(&channel, &gap),
                        None => return (self.on_end)(&channel, &ClientError::Gap(gap.into())),
                    }
                }
                Some(Ok(_)) => {}
                // This ends the adapter's stream: the instance gets no more messages of others.
                Some(Err(error)) => return (self.on_end)(&channel, &error),
                None => return,
            }
        }
    }
}

/// The driver cannot reach the sockets of its instance, whose users would stay connected and get no events of the others.
fn end_process(channel: &str, error: &ClientError) {
    tracing::error!(channel, %error, "this instance no longer receives messages of the others");
    let is_stopped = match error {
        ClientError::GivenUp(error) => matches!(**error, ConnectError::ServerEnded { .. }),
        other => matches!(other, ClientError::Stopped),
    };
    if !is_stopped {
        // The program may have no subscriber for the log.
        let _ = writeln!(
            io::stderr(),
            "carillon-socketioxide: {channel}: {error}. The process ends, so that its users reconnect; to handle this, set on_gap or on_end"
        );
        std::process::exit(1);
    }
}

impl Shared {
    fn streams(&self) -> MutexGuard<'_, HashMap<String, AbortHandle>> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        for (_, stream) in self.streams().drain() {
            stream.abort();
        }
    }
}

impl Driver for CarillonDriver {
    type Error = ClientError;

    async fn publish(&self, channel: String, payload: Vec<u8>) -> Result<(), ClientError> {
        self.client.publish(channel, payload).await.map(drop)
    }

    async fn subscribe(&self, channel: String, size: usize) -> Result<MessageStream<ChanItem>, ClientError> {
        // The adapter reads all its channels in one task, so a wait for one of them delays no other.
        let subscription = self.client.subscription().channels([&channel]).slow_reader(SlowReader::Block);
        let subscription = subscription.open().await?;
        let (items, stream) = mpsc::channel(size);
        let task = tokio::spawn(self.clone().hand_on(channel.clone(), subscription, items)).abort_handle();
        if let Some(before) = self.shared.streams().insert(channel, task) {
            before.abort();
        }
        Ok(MessageStream::new(stream))
    }

    async fn unsubscribe(&self, channel: String) -> Result<(), ClientError> {
        if let Some(stream) = self.shared.streams().remove(&channel) {
            stream.abort();
        }
        Ok(())
    }

    async fn num_serv(&self, channel: &str) -> Result<u16, ClientError> {
        let count = self.client.subscribers(channel).await?;
        Ok(u16::try_from(count).unwrap_or(u16::MAX))
    }
}

/// Omits the function for gaps.
impl fmt::Debug for CarillonDriver {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("CarillonDriver")
            .field("client", &self.client)
            .field("gaps", &self.gaps())
            .finish_non_exhaustive()
    }
}
