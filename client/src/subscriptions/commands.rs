//! Sends subscription commands to the server, in order and without waiting for earlier replies.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use carillon_session::{NAMES_MAX, Name};

use crate::{Connection, RequestError, SubscriptionKind, queue::QueueSender, subscriber::Confirmation};

/// A command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum What {
    Subscribe,
    Unsubscribe,
}

/// The result of a command.
pub(super) struct Outcome {
    pub(super) what: What,
    pub(super) names: Vec<Name>,
    pub(super) result: Result<(), RequestError>,
}

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// From this many commands without a result on, further changes wait and are combined.
const COMMANDS_MAX: usize = 1_024;

/// The commands of a connection that have no result yet, the oldest first.
#[derive(Default)]
pub(super) struct Commands {
    unsent: VecDeque<Boxed<(What, Vec<Name>, Sent)>>,
    unanswered: VecDeque<Boxed<Outcome>>,
}

impl Commands {
    pub(super) fn is_empty(&self) -> bool {
        self.unsent.is_empty() && self.unanswered.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.unsent.len() + self.unanswered.len() >= COMMANDS_MAX
    }

    /// Adds a command. The first one of a connection includes `queue`.
    pub(super) fn push(
        &mut self,
        connection: &Connection,
        what: What,
        names: Vec<Name>,
        queue: Option<QueueSender>,
    ) {
        let connection = connection.clone();
        self.unsent.push_back(Box::pin(async move {
            let sent = send(&connection, what, &names, queue).await;
            (what, names, sent)
        }));
    }

    /// Sends as many commands as the connection takes, and returns the result of the oldest one.
    pub(super) fn poll_outcome(&mut self, context: &mut Context<'_>) -> Poll<Outcome> {
        while let Some(sending) = self.unsent.front_mut()
            && let Poll::Ready((what, names, sent)) = sending.as_mut().poll(context)
        {
            self.unsent.pop_front();
            self.unanswered
                .push_back(Box::pin(async move { Outcome { what, names, result: confirmed(sent).await } }));
        }
        let Some(oldest) = self.unanswered.front_mut() else { return Poll::Pending };
        let outcome = ready!(oldest.as_mut().poll(context));
        self.unanswered.pop_front();
        Poll::Ready(outcome)
    }
}

/// The confirmations of the parts of a command.
type Sent = Result<Vec<Confirmation>, RequestError>;

async fn confirmed(sent: Sent) -> Result<(), RequestError> {
    let mut result = Ok(());
    for confirmation in sent? {
        result = result.and(confirmation.await);
    }
    result
}

/// Subscribes or unsubscribes, with commands for each kind.
async fn send(connection: &Connection, what: What, names: &[Name], mut queue: Option<QueueSender>) -> Sent {
    let mut confirmations = Vec::new();
    for kind in SubscriptionKind::ALL {
        let of_kind: Vec<Bytes> =
            names.iter().filter(|name| name.0 == kind).map(|name| name.1.clone()).collect();
        for part in of_kind.chunks(NAMES_MAX) {
            confirmations.push(if what == What::Unsubscribe {
                connection.drop_names(kind, part.to_vec()).await?
            } else {
                connection.add_names(kind, part, queue.take()).await?
            });
        }
    }
    Ok(confirmations)
}
