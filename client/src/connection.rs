//! A connection.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::BytesMut;
use carillon_proto::{
    resp::{Protocol, Value},
    session::UNKNOWN_OUTCOME,
};
use carillon_session::encode;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    Address, ConnectError, ConnectionLost, ConnectionSettings, Endpoint, LossCause, RequestError,
    dialer::Dialer,
    driver::Driver,
    handshake::{self, Inquiry, Opened, Server},
    line::{Direct, Line},
    order::Order,
    roaming::{Outage, Roaming},
    transport::{Network, Transport},
};

/// Limit for requests that wait for the connection's task; further ones wait in `send`.
const ORDERS_MAX: usize = 64;

/// Commands with more or fewer than one reply, and commands that change the protocol or affect later
/// requests: other users of the connection would not expect that.
const NOT_REQUESTS: [&str; 19] = [
    "subscribe",
    "unsubscribe",
    "psubscribe",
    "punsubscribe",
    "ssubscribe",
    "sunsubscribe",
    "hello",
    "reset",
    "quit",
    "monitor",
    "sync",
    "psync",
    "auth",
    "multi",
    "exec",
    "discard",
    "watch",
    "unwatch",
    "select",
];

/// These work without the database of the address: a user of pub/sub may have no permission for SELECT.
const WITHOUT_DATABASE: [&str; 7] = ["publish", "spublish", "pubsub", "ping", "info", "role", "hello"];

/// Checks whether the command can be sent as a request.
pub(crate) fn check_request<A: AsRef<[u8]>>(args: &[A]) -> Result<(), RequestError> {
    let verb = args.first().ok_or(RequestError::Empty)?.as_ref();
    let is = |at: usize, word: &str| {
        args.get(at).is_some_and(|arg| arg.as_ref().eq_ignore_ascii_case(word.as_bytes()))
    };
    if NOT_REQUESTS.iter().any(|refused| is(0, refused)) {
        return Err(RequestError::NotARequest { verb: String::from_utf8_lossy(verb).into_owned() });
    }
    if is(0, "client") && is(1, "reply") {
        return Err(RequestError::NotARequest { verb: "client reply".to_owned() });
    }
    Ok(())
}

/// A connection. Clones share it. It closes when all clones and its subscriber are dropped.
#[derive(Clone, Debug)]
pub struct Connection {
    orders: mpsc::Sender<Order>,
    pub(crate) shared: Arc<Shared>,
}

/// The state that the connection's users and its task share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) endpoint: Endpoint,
    pub(crate) protocol: Protocol,
    pub(crate) settings: ConnectionSettings,
    /// Why the database of the address is not selected.
    pub(crate) select_error: Option<String>,
    /// Whether it moves between nodes. `endpoint` is then the first one.
    is_roaming: bool,
    pub(crate) outage: watch::Sender<Outage>,
    /// Set once, when the connection is lost.
    pub(crate) lost: OnceLock<ConnectionLost>,
}

/// A reply that has not arrived yet. Dropping it does not cancel the request.
#[derive(Debug)]
pub struct Reply {
    value: oneshot::Receiver<Result<Value, RequestError>>,
    shared: Arc<Shared>,
}

impl Connection {
    /// Connects, negotiates the protocol and authenticates.
    ///
    /// The connection runs in a task of the current tokio runtime.
    ///
    /// # Errors
    ///
    /// The reason why there is no connection, within
    /// [`connect_time_max`](ConnectionSettings::connect_time_max).
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime with I/O and time enabled.
    pub async fn open(address: &Address, settings: ConnectionSettings) -> Result<Self, ConnectError> {
        Self::open_over(&Network::default(), address, settings).await
    }

    /// Like [`open`](Self::open), with streams from `transport`.
    pub async fn open_over(
        transport: &dyn Transport,
        address: &Address,
        settings: ConnectionSettings,
    ) -> Result<Self, ConnectError> {
        let settings = settings.bounded();
        let (connection, driver) =
            Self::new(handshake::open(transport, address, settings, Inquiry::Nothing).await?, settings, None);
        tokio::spawn(driver.run());
        Ok(connection)
    }

    /// The caller must [run](Driver::run) the driver. With a dialer, the connection outlives a node if another one answers within this time.
    pub(crate) fn new(
        opened: Opened,
        settings: ConnectionSettings,
        nodes: Option<(&Arc<Dialer>, Duration)>,
    ) -> (Self, Driver) {
        let nodes = nodes.filter(|_| opened.server != Server::Plain);
        let shared = Arc::new(Shared {
            endpoint: opened.endpoint.clone(),
            protocol: opened.protocol,
            settings,
            select_error: opened.select_error.clone(),
            is_roaming: nodes.is_some(),
            outage: watch::Sender::default(),
            lost: OnceLock::new(),
        });
        let is_in_process = opened.socket.is_pipe();
        let (line, input) = match nodes {
            Some((dialer, patience)) => {
                (Line::Roaming(Roaming::new(opened, dialer, &shared, patience).into()), BytesMut::new())
            }
            None => (Line::Direct(Direct::new(opened.socket)), opened.input),
        };
        let (orders, taken) = mpsc::channel(ORDERS_MAX);
        let driver = Driver::new(line, input, is_in_process, Arc::clone(&shared), taken);
        (Self { orders, shared }, driver)
    }

    /// Whether it looks for a node now.
    pub(crate) fn is_searching(&self) -> bool {
        self.shared.outage.borrow().is_searching
    }

    /// Why that search has failed so far.
    pub(crate) fn search_error(&self) -> Option<Arc<ConnectError>> {
        self.shared.outage.borrow().error.clone()
    }

    /// Waits until it has a node, or is lost.
    pub(crate) async fn search_ended(&self) {
        let mut outage = self.shared.outage.subscribe();
        tokio::select! {
            _ = outage.wait_for(|outage| !outage.is_searching) => {}
            () = self.orders.closed() => {}
        }
    }

    /// The server's endpoint.
    pub fn endpoint(&self) -> &Endpoint {
        &self.shared.endpoint
    }

    /// The negotiated protocol.
    pub fn protocol(&self) -> Protocol {
        self.shared.protocol
    }

    pub(crate) fn settings(&self) -> &ConnectionSettings {
        &self.shared.settings
    }

    /// Sends a command and waits for its reply.
    ///
    /// Simultaneous requests are pipelined. A command that blocks on the server must take less than
    /// [`silence_time_max`](ConnectionSettings::silence_time_max). A dropped future has sent everything or
    /// nothing.
    ///
    /// # Errors
    ///
    /// [`Refused`](RequestError::Refused) with an error reply, [`Lost`](RequestError::Lost), and, before
    /// anything is sent, [`NotARequest`](RequestError::NotARequest), [`Empty`](RequestError::Empty) or
    /// [`OnlySubscriptions`](RequestError::OnlySubscriptions).
    ///
    /// These commands are not requests, because they would affect other users of the connection: those with
    /// more or fewer than one reply, those that subscribe, authenticate or change the connection (HELLO,
    /// RESET, QUIT, MONITOR, SELECT, CLIENT REPLY), and transactions.
    pub async fn request<A: AsRef<[u8]>>(
        &self,
        args: impl IntoIterator<Item = A>,
    ) -> Result<Value, RequestError> {
        self.send(args).await?.value().await
    }

    /// Sends a command and returns its future reply. Use it for pipelines in a fixed order.
    ///
    /// Waits while too many requests are in flight. A dropped future has sent everything or nothing.
    ///
    /// # Errors
    ///
    /// Nothing was sent: the command is [not a request](RequestError::NotARequest), the server has
    /// [refused](RequestError::Refused) its database, or the connection is already [lost](RequestError::Lost).
    pub async fn send<A: AsRef<[u8]>>(
        &self,
        args: impl IntoIterator<Item = A>,
    ) -> Result<Reply, RequestError> {
        let args: Vec<A> = args.into_iter().collect();
        check_request(&args)?;
        self.send_words(&args).await
    }

    /// Like [`send`](Self::send), for a command that has been [checked](check_request).
    pub(crate) async fn send_words<A: AsRef<[u8]>>(&self, args: &[A]) -> Result<Reply, RequestError> {
        if let (Some(reply), Some(verb)) = (&self.shared.select_error, args.first())
            && !WITHOUT_DATABASE.iter().any(|known| verb.as_ref().eq_ignore_ascii_case(known.as_bytes()))
        {
            return Err(RequestError::Refused { endpoint: self.endpoint().clone(), reply: reply.clone() });
        }
        if self.shared.is_roaming && args[0].as_ref().eq_ignore_ascii_case(b"carillon") {
            // The command would change the numbers of the session.
            return Err(RequestError::NotARequest { verb: "carillon".to_owned() });
        }
        let (reply, value) = oneshot::channel();
        self.order(Order::Request { bytes: encode(args), reply }).await?;
        Ok(Reply { value, shared: Arc::clone(&self.shared) })
    }

    /// Asks whether the server is a replica, where a message reaches only its own subscribers. Uses HELLO, which needs no
    /// rights, and ROLE without it. Returns `None` if the server does not tell.
    ///
    /// # Errors
    ///
    /// The connection is [lost](RequestError::Lost).
    pub async fn is_replica(&self) -> Result<Option<bool>, RequestError> {
        let words: &[&str] = if self.protocol() == Protocol::Resp3 { &["hello", "3"] } else { &["role"] };
        let is = |value: &Value, word: &str| matches!(value, Value::Bulk(bytes) if bytes == word.as_bytes());
        let role = match self.send_words(words).await?.value().await {
            Ok(Value::Map(fields)) => {
                fields.into_iter().find(|(name, _)| is(name, "role")).map(|(_, role)| role)
            }
            Ok(Value::Array(items)) => items.into_iter().next(),
            Ok(_) | Err(RequestError::Refused { .. }) => None,
            Err(error) => return Err(error),
        };
        Ok(role.map(|role| is(&role, "replica") || is(&role, "slave")))
    }

    /// Waits until the connection is lost, and returns the reason. Cancellation is safe.
    pub async fn closed(&self) -> ConnectionLost {
        self.orders.closed().await;
        self.lost()
    }

    /// Whether the connection is lost, so that nothing can be sent.
    pub fn is_lost(&self) -> bool {
        self.orders.is_closed()
    }

    /// Whether the end is known. This can be earlier than [`is_lost`](Self::is_lost).
    pub(crate) fn is_over(&self) -> bool {
        self.shared.lost.get().is_some() || self.is_lost()
    }

    pub(crate) async fn order(&self, order: Order) -> Result<(), ConnectionLost> {
        self.orders.send(order).await.map_err(|_| self.lost())
    }

    /// Why the connection was lost, once its task has ended.
    pub(crate) fn lost(&self) -> ConnectionLost {
        self.shared.lost()
    }
}

impl Shared {
    /// The loss of a node, if this error says that a command has not survived it.
    pub(crate) fn loss_behind(&self, error: &RequestError) -> Option<ConnectionLost> {
        let is_unknown = matches!(error, RequestError::Refused { reply, .. } if reply == UNKNOWN_OUTCOME);
        is_unknown.then(|| self.outage.borrow().lost.clone())?
    }

    pub(crate) fn lost(&self) -> ConnectionLost {
        self.lost.get().cloned().unwrap_or_else(|| ConnectionLost {
            endpoint: self.endpoint.clone(),
            cause: LossCause::Stopped,
            last_heard: std::time::SystemTime::now(),
            complete_until: std::time::SystemTime::UNIX_EPOCH,
        })
    }
}

impl Reply {
    /// Waits for the reply. Dropping the future does not cancel the request.
    ///
    /// # Errors
    ///
    /// [`Refused`](RequestError::Refused) with an error reply, and [`Lost`](RequestError::Lost).
    pub async fn value(self) -> Result<Value, RequestError> {
        let result = self.value.await.unwrap_or_else(|_| Err(self.shared.lost().into()));
        result.map_err(|error| self.shared.loss_behind(&error).map_or(error, RequestError::Lost))
    }

    /// Whether its connection repeats the request by itself.
    pub(crate) fn is_roaming(&self) -> bool {
        self.shared.is_roaming
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.shared.endpoint
    }
}
