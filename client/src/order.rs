//! Requests from the users of a connection to its driver.

use bytes::Bytes;

use crate::{
    RequestError, SubscriptionKind,
    pending_replies::{ConfirmationSender, ReplySender},
    queue::QueueSender,
};

/// A request to the connection's driver.
#[derive(Debug)]
pub(crate) enum Order {
    Request {
        bytes: Vec<u8>,
        reply: ReplySender,
    },
    Subscribe {
        bytes: Vec<u8>,
        kind: SubscriptionKind,
        names: Vec<Bytes>,
        done: ConfirmationSender,
        /// The queue of a new subscriber; `None` adds names to the existing one.
        queue: Option<QueueSender>,
    },
    Unsubscribe {
        bytes: Vec<u8>,
        kind: SubscriptionKind,
        names: Vec<Bytes>,
        done: ConfirmationSender,
    },
}

impl Order {
    /// Reports to the waiting side that the request failed.
    pub(crate) fn refuse(self, error: RequestError) {
        match self {
            Self::Request { reply, .. } => drop(reply.send(Err(error))),
            Self::Subscribe { done, .. } | Self::Unsubscribe { done, .. } => drop(done.send(Err(error))),
        }
    }
}
