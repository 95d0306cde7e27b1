//! Subscribing, and the stream of messages.

use std::pin::Pin;

use bytes::Bytes;
use carillon_session::encode;
use tokio::sync::oneshot;

use crate::{
    Connection, ConnectionLost, Message, RequestError, SubscriptionKind,
    message::Pushed,
    order::Order,
    queue::{QueueReceiver, QueueSender, queue},
};

/// The messages of a connection's subscriptions, in the order in which the server sent them.
///
/// Dropping it unsubscribes. The connection stays open as long as it has clones.
#[derive(Debug)]
#[must_use = "dropping it unsubscribes"]
pub struct Subscriber {
    messages: QueueReceiver,
    connection: Connection,
}

/// The server's answer to a change of subscriptions that was sent.
pub(crate) type Confirmation = Pin<Box<dyn Future<Output = Result<(), RequestError>> + Send + Sync>>;

impl Connection {
    /// Subscribes to channels. Returns when the server has confirmed all of them.
    ///
    /// A connection has at most one subscriber; [`Subscriber::add`] adds names to it. Dropping the future
    /// unsubscribes.
    ///
    /// # Errors
    ///
    /// [`Refused`](RequestError::Refused) if the server rejects a name, [`Lost`](RequestError::Lost),
    /// [`AlreadySubscribed`](RequestError::AlreadySubscribed), and [`Empty`](RequestError::Empty) without a
    /// name.
    pub async fn subscribe<N: AsRef<[u8]>>(
        &self,
        channels: impl IntoIterator<Item = N>,
    ) -> Result<Subscriber, RequestError> {
        self.subscriber(SubscriptionKind::Channel, channels).await
    }

    /// Subscribes to patterns. Otherwise like [`subscribe`](Self::subscribe).
    pub async fn psubscribe<N: AsRef<[u8]>>(
        &self,
        patterns: impl IntoIterator<Item = N>,
    ) -> Result<Subscriber, RequestError> {
        self.subscriber(SubscriptionKind::Pattern, patterns).await
    }

    /// Subscribes to shard channels. Otherwise like [`subscribe`](Self::subscribe).
    pub async fn ssubscribe<N: AsRef<[u8]>>(
        &self,
        channels: impl IntoIterator<Item = N>,
    ) -> Result<Subscriber, RequestError> {
        self.subscriber(SubscriptionKind::Shard, channels).await
    }

    /// A subscriber without names. The first names must be sent with its queue.
    pub(crate) fn empty_subscriber(&self) -> (Subscriber, QueueSender) {
        let (sender, messages) = queue(self.settings().unread_bytes_max);
        (Subscriber { messages, connection: self.clone() }, sender)
    }

    /// Sends a subscription to names. `queue` belongs to a new subscriber.
    pub(crate) async fn add_names<N: AsRef<[u8]>>(
        &self,
        kind: SubscriptionKind,
        names: impl IntoIterator<Item = N>,
        queue: Option<QueueSender>,
    ) -> Result<Confirmation, RequestError> {
        let (names, bytes) = command(kind.subscribe(), names)?;
        let (done, confirmed) = oneshot::channel();
        self.order(Order::Subscribe { bytes, kind, names, done, queue }).await?;
        Ok(self.confirmation(confirmed))
    }

    /// Sends an unsubscription from names.
    pub(crate) async fn drop_names(
        &self,
        kind: SubscriptionKind,
        names: Vec<Bytes>,
    ) -> Result<Confirmation, RequestError> {
        let (names, bytes) = command(kind.unsubscribe(), names)?;
        let (done, confirmed) = oneshot::channel();
        self.order(Order::Unsubscribe { bytes, kind, names, done }).await?;
        Ok(self.confirmation(confirmed))
    }

    fn confirmation(&self, reply: oneshot::Receiver<Result<(), RequestError>>) -> Confirmation {
        let connection = self.clone();
        Box::pin(async move { reply.await.unwrap_or_else(|_| Err(connection.lost().into())) })
    }

    /// Subscribes to names of any kind. Otherwise like [`subscribe`](Self::subscribe).
    pub async fn subscriber<N: AsRef<[u8]>>(
        &self,
        kind: SubscriptionKind,
        names: impl IntoIterator<Item = N>,
    ) -> Result<Subscriber, RequestError> {
        let (sender, messages) = queue(self.settings().unread_bytes_max);
        self.add_names(kind, names, Some(sender)).await?.await?;
        Ok(Subscriber { messages, connection: self.clone() })
    }
}

impl Subscriber {
    /// Waits for the next message. After the last message it returns the reason why the connection ended, on
    /// each call.
    ///
    /// Cancellation is safe.
    pub async fn next(&mut self) -> Result<Message, ConnectionLost> {
        loop {
            // Other pushes arrive only on the connections of a `Client`.
            if let Pushed::Message(message) = self.next_pushed().await? {
                return Ok(message);
            }
        }
    }

    /// Like [`next`](Self::next), for all pushes.
    pub(crate) async fn next_pushed(&mut self) -> Result<Pushed, ConnectionLost> {
        self.messages.next().await.ok_or_else(|| self.connection.lost())
    }

    /// Like [`next_now`](Self::next_now), for all pushes.
    pub(crate) fn next_pushed_now(&mut self) -> Option<Pushed> {
        self.messages.next_now()
    }

    /// The next message, if it has already arrived.
    pub fn next_now(&mut self) -> Option<Message> {
        loop {
            if let Pushed::Message(message) = self.messages.next_now()? {
                return Some(message);
            }
        }
    }

    /// Subscribes to more names. Returns when the server has confirmed all of them.
    ///
    /// The confirmation arrives after earlier messages: the client cannot read it while the subscriber's
    /// queue is full.
    pub async fn add<N: AsRef<[u8]>>(
        &mut self,
        kind: SubscriptionKind,
        names: impl IntoIterator<Item = N>,
    ) -> Result<(), RequestError> {
        self.connection.add_names(kind, names, None).await?.await
    }

    /// Unsubscribes from names. Otherwise like [`add`](Self::add).
    pub async fn remove<N: AsRef<[u8]>>(
        &mut self,
        kind: SubscriptionKind,
        names: impl IntoIterator<Item = N>,
    ) -> Result<(), RequestError> {
        let names = names.into_iter().map(|name| Bytes::copy_from_slice(name.as_ref())).collect();
        self.connection.drop_names(kind, names).await?.await
    }

    /// The subscriber's connection.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }
}

fn command<N: AsRef<[u8]>>(
    verb: &'static str,
    names: impl IntoIterator<Item = N>,
) -> Result<(Vec<Bytes>, Vec<u8>), RequestError> {
    let names: Vec<Bytes> = names.into_iter().map(|name| Bytes::copy_from_slice(name.as_ref())).collect();
    if names.is_empty() {
        return Err(RequestError::Empty);
    }
    let mut words: Vec<&[u8]> = vec![verb.as_bytes()];
    words.extend(names.iter().map(Bytes::as_ref));
    let bytes = encode(&words);
    Ok((names, bytes))
}
