//! A connection that is subscribed at one broker in place of a client of the other one.

use std::{collections::HashSet, sync::Arc};

use bytes::Bytes;
use carillon_client::{RequestError, Subscriber, SubscriptionKind, Via};
use tokio::{sync::watch, task::JoinHandle};

use crate::{listener::BEATS, primary::connect, shared::Shared, side::Side};

/// The name of a subscription.
pub(crate) type Name = (SubscriptionKind, Bytes);

/// A subscribed connection with its task. Dropping it closes the connection.
#[derive(Debug)]
pub(crate) struct StandIn {
    wanted: watch::Sender<HashSet<Name>>,
    confirmed: watch::Receiver<HashSet<Name>>,
    task: JoinHandle<()>,
    /// Where it receives messages of shard channels.
    passes_on: Option<(Arc<Shared>, Side)>,
}

impl StandIn {
    /// Connects. If `passes_on` is set, messages of shard channels cross to the other broker. There is no pattern
    /// for them, so the bridge has to subscribe to each.
    pub(crate) async fn open(shared: &Arc<Shared>, side: Side, passes_on: bool) -> Option<Self> {
        let connection = connect(shared, side).await.ok()?;
        // A subscriber needs a name; the messages of this one are ignored.
        let subscriber = connection.subscribe([BEATS]).await.ok()?;
        let (wanted, orders) = watch::channel(HashSet::new());
        let (confirming, confirmed) = watch::channel(HashSet::new());
        let passing = passes_on.then(|| (Arc::clone(shared), side));
        let shared = Arc::clone(shared);
        let task = tokio::spawn(async move {
            let Err(error) = serve(&shared, side, passes_on, subscriber, orders, &confirming).await;
            tracing::warn!(broker = side.name(), %error, "lost a connection that stands in for subscribers");
            if passes_on {
                shared.expect_from(side, &HashSet::new(), &HashSet::new());
            }
        });
        Some(Self { wanted, confirmed, task, passes_on: passing })
    }

    /// Subscribes to exactly these names, in the background.
    pub(crate) fn set_names(&self, names: HashSet<Name>) {
        self.wanted.send_if_modified(|wanted| {
            let is_new = *wanted != names;
            *wanted = names;
            is_new
        });
    }

    /// The names for which the broker counts it.
    pub(crate) fn names(&self) -> watch::Ref<'_, HashSet<Name>> {
        self.confirmed.borrow()
    }

    /// Whether the broker has confirmed the latest names.
    pub(crate) fn is_settled(&self) -> bool {
        *self.wanted.borrow() == *self.confirmed.borrow()
    }

    /// Waits until the broker has confirmed the latest names.
    pub(crate) async fn settled(&self) {
        let (wanted, mut confirmed) = (self.wanted.borrow().clone(), self.confirmed.clone());
        // The wait fails if the connection has ended.
        let _ = confirmed.wait_for(|confirmed| *confirmed == wanted).await;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.task.is_finished()
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        self.task.abort();
        if let Some((shared, side)) = &self.passes_on {
            shared.expect_from(*side, &HashSet::new(), &HashSet::new());
            if self.names().iter().any(|(kind, _)| *kind == SubscriptionKind::Shard) {
                shared.lose(&mut shared.state(), side.other(), "gap", 1);
            }
        }
    }
}

async fn serve(
    shared: &Shared,
    side: Side,
    passes_on: bool,
    mut subscriber: Subscriber,
    mut orders: watch::Receiver<HashSet<Name>>,
    confirming: &watch::Sender<HashSet<Name>>,
) -> Result<!, RequestError> {
    loop {
        tokio::select! {
                    message = subscriber.next() => {
                        let message = message?;
                        if shared.is_mark(side, &message) {
                            drop(subscriber);
                            return std::future::pending().await;
                        }
                        if passes_on && message.via == Via::Shard {
                            shared.receive(side, message);
                        }
                    }
                    // The channel's sender lives as long as this task.
                    Ok(()) = orders.changed() => {
                        let wanted = orders.borrow_and_update().clone();
                        let known = confirming.borrow().clone();
                        if passes_on {
        shared.expect_from(side, &known, &wanted);
                        }
                        change(&mut subscriber, &known, &wanted).await?;
                        if passes_on {
                            shared.expect_from(side, &wanted, &wanted);
                        }
                        confirming.send_replace(wanted);
                    }
                }
    }
}

async fn change(
    subscriber: &mut Subscriber,
    known: &HashSet<Name>,
    wanted: &HashSet<Name>,
) -> Result<(), RequestError> {
    let difference = |one: &HashSet<Name>, other: &HashSet<Name>, kind: SubscriptionKind| -> Vec<Bytes> {
        one.difference(other).filter(|name| name.0 == kind).map(|name| name.1.clone()).collect()
    };
    for kind in [SubscriptionKind::Channel, SubscriptionKind::Shard] {
        let (new, old) = (difference(wanted, known, kind), difference(known, wanted, kind));
        // Redis Cluster allows one slot in a command.
        let names_max = if kind == SubscriptionKind::Shard { 1 } else { 1000 };
        for names in new.chunks(names_max) {
            subscriber.add(kind, names).await?;
        }
        for names in old.chunks(names_max) {
            subscriber.remove(kind, names).await?;
        }
    }
    Ok(())
}
