//! A subscription: a stream of messages and gaps.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use crate::{
    Client, ClientError, ClientSettings, Event, RequestError, SlowReader, SubscriptionKind,
    outlet::{Inlet, outlet},
    subscriptions::{SubscriptionOrder, Wanted},
};

/// The messages of some channels, in the order in which they arrive, with a [`Gap`](Event::Gap) wherever some
/// may be missing.
///
/// It continues after a reconnect. It ends only with an error, with the client's runtime, or when it is
/// dropped, which unsubscribes. It is a [`Stream`](futures_core::Stream) with the same items as
/// [`next`](Self::next).
#[derive(Debug)]
#[must_use = "dropping it unsubscribes"]
pub struct Subscription {
    inlet: Inlet,
    id: u64,
    orders: mpsc::UnboundedSender<SubscriptionOrder>,
    /// Keeps the client's requests working as long as it has subscriptions.
    _client: Client,
}

impl Subscription {
    /// Waits for the next event; `None` after an error. Cancellation is safe.
    ///
    /// # Errors
    ///
    /// - [`Overflow`](ClientError::Overflow) if the policy ends a subscription that is read too slowly;
    /// - [`GivenUp`](ClientError::GivenUp) if servers reject the client after a reconnect;
    /// - [`Request`](ClientError::Request) if they reject the names;
    /// - [`Unread`](ClientError::Unread) if nobody has read the events of thousands of reconnects;
    /// - [`Stopped`](ClientError::Stopped) if the client's runtime has ended.
    ///
    /// The client handles all other errors and reports them as an [`Event`].
    pub async fn next(&mut self) -> Option<Result<Event, ClientError>> {
        std::future::poll_fn(|context| self.inlet.poll_next(context)).await
    }

    /// The next event, if there is one.
    pub fn next_now(&mut self) -> Option<Result<Event, ClientError>> {
        self.inlet.next_now()
    }
}

impl futures_core::Stream for Subscription {
    type Item = Result<Event, ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.inlet.poll_next(context)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let _ = self.orders.send(SubscriptionOrder::Unsubscribe { id: self.id });
    }
}

/// Describes a subscription. [`open`](Self::open) creates it.
#[derive(Debug)]
#[must_use = "it subscribes to nothing until it is opened"]
pub struct SubscriptionBuilder {
    client: Client,
    names: Vec<(SubscriptionKind, Bytes)>,
    slow_reader: SlowReader,
    unread_bytes_max: usize,
}

impl SubscriptionBuilder {
    pub(crate) fn new(client: Client, settings: &ClientSettings) -> Self {
        let ClientSettings { slow_reader, unread_bytes_max, .. } = *settings;
        Self { client, names: Vec::new(), slow_reader, unread_bytes_max }
    }

    /// Adds channels.
    pub fn channels<N: AsRef<[u8]>>(self, names: impl IntoIterator<Item = N>) -> Self {
        self.names(SubscriptionKind::Channel, names)
    }

    /// Adds patterns.
    pub fn patterns<N: AsRef<[u8]>>(self, names: impl IntoIterator<Item = N>) -> Self {
        self.names(SubscriptionKind::Pattern, names)
    }

    /// Adds shard channels.
    pub fn shard_channels<N: AsRef<[u8]>>(self, names: impl IntoIterator<Item = N>) -> Self {
        self.names(SubscriptionKind::Shard, names)
    }

    /// Adds names of any kind.
    pub fn names<N: AsRef<[u8]>>(
        mut self,
        kind: SubscriptionKind,
        names: impl IntoIterator<Item = N>,
    ) -> Self {
        for name in names {
            let name = (kind, Bytes::copy_from_slice(name.as_ref()));
            if !self.names.contains(&name) {
                self.names.push(name);
            }
        }
        self
    }

    /// Sets what happens to messages when the subscription is read too slowly.
    pub fn slow_reader(mut self, policy: SlowReader) -> Self {
        self.slow_reader = policy;
        self
    }

    /// Sets the limit for unread messages, in bytes.
    pub fn unread_bytes_max(mut self, bytes: usize) -> Self {
        self.unread_bytes_max = bytes;
        self
    }

    /// Subscribes. Returns when the server has confirmed all names. From then on, every published message
    /// arrives or is covered by a gap. Dropping the future unsubscribes.
    ///
    /// # Errors
    ///
    /// [`NoServer`](ClientError::NoServer) or [`NotConfirmed`](ClientError::NotConfirmed) after
    /// [`patience`](ClientSettings::patience), [`GivenUp`](ClientError::GivenUp),
    /// [`Request`](ClientError::Request) if the server rejects a name or there is none, and
    /// [`SubscriptionRejected`](ClientError::SubscriptionRejected) if it closes the connection because of them.
    ///
    /// Confirmations arrive after earlier messages: while another subscription of the client blocks, this one
    /// waits, too.
    pub async fn open(self) -> Result<Subscription, ClientError> {
        if self.names.is_empty() {
            return Err(ClientError::Request(RequestError::Empty));
        }
        let patience = self.client.settings().patience;
        let (outlet, inlet) = outlet(self.unread_bytes_max, self.slow_reader);
        let (done, confirmed) = oneshot::channel();
        let (id, orders) = (self.client.next_subscription(), self.client.subscriptions());
        let wanted = Wanted { names: self.names, outlet, done: Some(done), patience };
        // Created before anything is sent: dropping it unsubscribes.
        let subscription = Subscription { inlet, id, orders, _client: self.client };
        subscription
            .orders
            .send(SubscriptionOrder::Subscribe { id, wanted })
            .map_err(|_| ClientError::Stopped)?;
        confirmed.await.map_err(|_| ClientError::Stopped)??;
        Ok(subscription)
    }
}
