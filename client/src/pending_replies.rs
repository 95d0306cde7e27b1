//! Matches replies with requests, confirmations with subscriptions, and messages with the subscriber.
//!
//! In RESP3 messages are pushes, which are unambiguous. In RESP2 they are ordinary arrays. There, a
//! connection never has requests and subscriptions at the same time, so an array is a reply exactly when the
//! oldest pending entry is a request.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use carillon_proto::resp::{Protocol, Value};
use tokio::sync::oneshot;

use crate::{ConnectionLost, Endpoint, LossCause, Message, RequestError, SubscriptionKind, pushes};

pub(crate) type ReplySender = oneshot::Sender<Result<Value, RequestError>>;
pub(crate) type ConfirmationSender = oneshot::Sender<Result<(), RequestError>>;

/// Longest part of an unexpected value that an error shows, in characters.
const SHOWN_MAX: usize = 200;

/// The pending requests and the subscriptions.
#[derive(Debug)]
pub(crate) struct PendingReplies {
    protocol: Protocol,
    /// The present server.
    pub(crate) endpoint: Endpoint,
    waiting: VecDeque<Waiting>,
    names: HashSet<(SubscriptionKind, Bytes)>,
    /// Pending unsubscriptions of a dropped subscriber. Until they are confirmed, messages belong to that
    /// subscriber.
    farewells: usize,
    confirmations: usize,
    pings: usize,
}

#[derive(Debug)]
enum Waiting {
    Reply(ReplySender),
    Confirmations { verb: &'static str, left: usize, by: By },
    Ping,
}

/// The caller that waits for the confirmations.
#[derive(Debug)]
enum By {
    Subscribe(ConfirmationSender, SubscriptionKind, Vec<Bytes>),
    Unsubscribe(ConfirmationSender),
    Farewell,
}

impl PendingReplies {
    pub(crate) fn new(protocol: Protocol, endpoint: Endpoint) -> Self {
        Self {
            protocol,
            endpoint,
            waiting: VecDeque::new(),
            names: HashSet::new(),
            farewells: 0,
            confirmations: 0,
            pings: 0,
        }
    }

    /// Number of requests and subscriptions without an answer.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len() - self.pings
    }

    pub(crate) fn has_ping(&self) -> bool {
        self.pings > 0
    }

    /// Whether the connection accepts requests: with RESP2 and subscriptions it does not.
    pub(crate) fn takes_requests(&self) -> bool {
        self.protocol == Protocol::Resp3 || (self.names.is_empty() && self.confirmations == 0)
    }

    pub(crate) fn sent_request(&mut self, reply: ReplySender) {
        self.waiting.push_back(Waiting::Reply(reply));
    }

    pub(crate) fn sent_ping(&mut self) {
        self.pings += 1;
        self.waiting.push_back(Waiting::Ping);
    }

    pub(crate) fn sent_subscribe(
        &mut self,
        kind: SubscriptionKind,
        names: Vec<Bytes>,
        done: ConfirmationSender,
    ) {
        // Stored before the confirmation: if the subscriber is dropped meanwhile, it must be unsubscribed
        // from them.
        self.names.extend(names.iter().map(|name| (kind, name.clone())));
        let left = names.len();
        self.sent_confirmed(kind.subscribe(), left, By::Subscribe(done, kind, names));
    }

    pub(crate) fn sent_unsubscribe(
        &mut self,
        kind: SubscriptionKind,
        names: &[Bytes],
        done: ConfirmationSender,
    ) {
        // Removed before the confirmation: a later subscription to the same name must stay stored.
        for name in names {
            self.names.remove(&(kind, name.clone()));
        }
        self.sent_confirmed(kind.unsubscribe(), names.len(), By::Unsubscribe(done));
    }

    /// Takes the names of `kind` of a dropped subscriber. The caller unsubscribes from them.
    pub(crate) fn take_farewell(&mut self, kind: SubscriptionKind) -> Vec<Bytes> {
        let names: Vec<Bytes> = self.names.extract_if(|(of, _)| *of == kind).map(|(_, name)| name).collect();
        if !names.is_empty() {
            self.farewells += 1;
            self.sent_confirmed(kind.unsubscribe(), names.len(), By::Farewell);
        }
        names
    }

    fn sent_confirmed(&mut self, verb: &'static str, left: usize, by: By) {
        self.confirmations += 1;
        self.waiting.push_back(Waiting::Confirmations { verb, left, by });
    }

    /// Processes a value from the server. Returns a message for the subscriber, if it is one.
    pub(crate) fn receive(&mut self, value: Value) -> Result<Option<Message>, LossCause> {
        match value {
            Value::Push(items) => self.push(items),
            Value::Array(items)
                if self.protocol == Protocol::Resp2
                    && !matches!(self.waiting.front(), Some(Waiting::Reply(_))) =>
            {
                self.push(items)
            }
            value => self.reply(value).map(|()| None),
        }
    }

    /// Fails all pending entries.
    pub(crate) fn fail(&mut self, lost: &ConnectionLost) {
        for waiting in self.waiting.drain(..) {
            match waiting {
                Waiting::Reply(reply) => drop(reply.send(Err(lost.clone().into()))),
                Waiting::Confirmations { by: By::Subscribe(done, ..) | By::Unsubscribe(done), .. } => {
                    drop(done.send(Err(lost.clone().into())));
                }
                Waiting::Confirmations { by: By::Farewell, .. } | Waiting::Ping => {}
            }
        }
    }

    fn push(&mut self, items: Vec<Value>) -> Result<Option<Message>, LossCause> {
        // Fast path: most values are messages.
        if let Some(Value::Bulk(head)) = items.first()
            && head.ends_with(b"message")
            && self.protocol == Protocol::Resp3
        {
            return Ok(self.pushed(items));
        }
        let parts: Option<Vec<&[u8]>> = items
            .iter()
            .filter_map(|item| match item {
                Value::Bulk(bytes) => Some(Some(bytes.as_slice())),
                // The number of subscriptions, the last element of a confirmation.
                Value::Integer(_) => None,
                _ => Some(None),
            })
            .collect();
        match parts.as_deref() {
            Some([b"subscribe" | b"psubscribe" | b"ssubscribe", _]) => self.confirm(&items),
            Some([b"unsubscribe" | b"punsubscribe" | b"sunsubscribe", name]) => {
                let name = String::from_utf8_lossy(name).into_owned();
                self.unsubscribed(&items, name)
            }
            Some([b"pong", ..]) if matches!(self.waiting.front(), Some(Waiting::Ping)) => {
                self.reply(Value::Null)?;
                Ok(None)
            }
            Some([b"message" | b"smessage", _, _] | [b"pmessage", _, _, _]) => Ok(self.pushed(items)),
            // Other RESP3 pushes, such as invalidations, belong to requests of the application.
            _ if self.protocol == Protocol::Resp3 => Ok(self.pushed(items)),
            _ => Err(unexpected(&Value::Array(items))),
        }
    }

    fn pushed(&self, items: Vec<Value>) -> Option<Message> {
        pushes::read(items).filter(|_| self.takes_messages())
    }

    /// Whether messages belong to the current subscriber, not to a dropped one.
    pub(crate) fn takes_messages(&self) -> bool {
        self.farewells == 0
    }

    /// Confirms an unsubscription. If nobody requested it, it is an error.
    fn unsubscribed(&mut self, items: &[Value], name: String) -> Result<Option<Message>, LossCause> {
        match (self.waiting.front(), &items[0]) {
            (Some(Waiting::Confirmations { verb, .. }), Value::Bulk(got)) if verb.as_bytes() == got => {
                self.confirm(items)
            }
            _ => Err(LossCause::Unsubscribed(name)),
        }
    }

    fn confirm(&mut self, items: &[Value]) -> Result<Option<Message>, LossCause> {
        match (self.waiting.front_mut(), &items[0]) {
            (Some(Waiting::Confirmations { verb, left, .. }), Value::Bulk(got)) if verb.as_bytes() == got => {
                *left -= 1;
                if *left == 0 {
                    self.confirmed(None);
                }
                Ok(None)
            }
            _ => Err(unexpected(&Value::Push(items.to_vec()))),
        }
    }

    fn reply(&mut self, value: Value) -> Result<(), LossCause> {
        match (self.waiting.front(), value) {
            (Some(Waiting::Reply(_)), value) => {
                let Some(Waiting::Reply(reply)) = self.waiting.pop_front() else {
                    unreachable!("is in front")
                };
                let result = match value {
                    Value::Error(reply) => Err(self.refused(reply)),
                    value => Ok(value),
                };
                // If the request's future was dropped, nobody receives the reply.
                let _ = reply.send(result);
            }
            (Some(Waiting::Confirmations { .. }), Value::Error(reply)) => self.confirmed(Some(reply)),
            // An error also proves that the server is alive.
            (Some(Waiting::Ping), _) => {
                self.pings -= 1;
                self.waiting.pop_front();
            }
            (_, value) => return Err(unexpected(&value)),
        }
        Ok(())
    }

    /// Completes the oldest confirmations, or fails them with the server's error.
    fn confirmed(&mut self, refusal: Option<String>) {
        let Some(Waiting::Confirmations { by, .. }) = self.waiting.pop_front() else { return };
        self.confirmations -= 1;
        let result = match refusal {
            None => Ok(()),
            Some(reply) => Err(self.refused(reply)),
        };
        match by {
            By::Farewell => self.farewells -= 1,
            By::Unsubscribe(done) => drop(done.send(result)),
            By::Subscribe(done, kind, names) => {
                if result.is_err() {
                    for name in names {
                        self.names.remove(&(kind, name));
                    }
                }
                let _ = done.send(result);
            }
        }
    }

    fn refused(&self, reply: String) -> RequestError {
        RequestError::Refused { endpoint: self.endpoint.clone(), reply }
    }
}

fn unexpected(value: &Value) -> LossCause {
    LossCause::Unexpected(match value {
        Value::Error(text) => text.clone(),
        value => format!("{value:?}").chars().take(SHOWN_MAX).collect(),
    })
}

#[cfg(test)]
#[path = "pending_replies_tests.rs"]
mod tests;
