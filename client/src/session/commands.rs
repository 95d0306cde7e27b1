//! Sends subscription commands to the server, in order and without waiting for earlier replies.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;

use super::{Name, arrivals::Arrivals};
use crate::{Connection, RequestError, SubscriptionKind, queue::QueueSender, subscriber::Confirmation};

/// A command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum What {
    /// Resume from the client's position. If strict, only if no message is missing.
    Resume {
        is_strict: bool,
    },
    /// Subscribe, with message numbers or as with Redis.
    Subscribe {
        is_numbered: bool,
    },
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
        arrivals: &Arrivals,
        queue: Option<QueueSender>,
    ) {
        let connection = connection.clone();
        let position =
            if let What::Resume { is_strict } = what { arrivals.position(is_strict) } else { Vec::new() };
        self.unsent.push_back(Box::pin(async move {
            let sent = match what {
                What::Unsubscribe | What::Subscribe { is_numbered: false } => {
                    plain(&connection, what, &names, queue).await
                }
                What::Resume { .. } | What::Subscribe { .. } => {
                    numbered(&connection, &names, &position, queue).await
                }
            };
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

/// Names in one command. A node takes 4,096 arguments, a position among them.
const NAMES_MAX: usize = 1_000;

/// The commands that subscribe with numbers, each after its names. A position goes with the last one, before which nothing is delivered.
pub fn numbered_commands<'a>(names: &'a [Name], position: &'a [Bytes]) -> Vec<(&'a [Name], Vec<Bytes>)> {
    let last = names.len().div_ceil(NAMES_MAX).saturating_sub(1);
    let command = |(index, names): (usize, &'a [Name])| {
        let mut words = vec![Bytes::from_static(b"CARILLON"), Bytes::from_static(b"SUBSCRIBE")];
        if index == last {
            words.extend_from_slice(position);
        } else if !position.is_empty() {
            words.push(Bytes::from_static(b"MORE"));
        }
        for (kind, word) in WORDS {
            let of_kind: Vec<&Bytes> =
                names.iter().filter(|name| name.0 == kind).map(|name| &name.1).collect();
            if !of_kind.is_empty() {
                words.extend([Bytes::from_static(word), of_kind.len().to_string().into()]);
                words.extend(of_kind.into_iter().cloned());
            }
        }
        (names, words)
    };
    names.chunks(NAMES_MAX).enumerate().map(command).collect()
}

/// Subscribes with numbers.
async fn numbered(
    connection: &Connection,
    names: &[Name],
    position: &[Bytes],
    mut queue: Option<QueueSender>,
) -> Sent {
    let mut confirmations = Vec::new();
    for (names, words) in numbered_commands(names, position) {
        let confirmation = connection.add_numbered(&words, names.to_vec(), queue.take()).await?;
        if position.is_empty() {
            confirmations.push(confirmation);
        } else {
            // After a rejected part, the rest would resume without the messages of its names.
            confirmation.await?;
        }
    }
    Ok(confirmations)
}

const WORDS: [(SubscriptionKind, &[u8]); 3] = [
    (SubscriptionKind::Channel, b"CHANNELS"),
    (SubscriptionKind::Pattern, b"PATTERNS"),
    (SubscriptionKind::Shard, b"SHARDCHANNELS"),
];

/// Subscribes or unsubscribes with Redis's commands, one for each kind.
async fn plain(connection: &Connection, what: What, names: &[Name], mut queue: Option<QueueSender>) -> Sent {
    let mut confirmations = Vec::new();
    for (kind, _) in WORDS {
        let of_kind: Vec<Bytes> =
            names.iter().filter(|name| name.0 == kind).map(|name| name.1.clone()).collect();
        if !of_kind.is_empty() {
            confirmations.push(if what == What::Unsubscribe {
                connection.drop_names(kind, of_kind).await?
            } else {
                connection.add_names(kind, of_kind, queue.take()).await?
            });
        }
    }
    Ok(confirmations)
}
