//! The names that a [tap](super::tap) has asked the Redis for on one connection, and its answers. Pure: no sockets and no clock.

use std::collections::VecDeque;

use ahash::{HashMap, HashSet};
use carillon_session::{Buffer, Name, encode};

#[derive(Debug, Default)]
pub(super) struct Tapped {
    /// The names for which the last command was one that subscribes.
    asked: HashSet<Name>,
    /// Commands without a reply. Each has one name, which is here if the command subscribes to it.
    unanswered: VecDeque<Option<Name>>,
    /// The names that the Redis has denied, each with its error.
    denied: HashMap<Name, Vec<u8>>,
}

impl Tapped {
    /// Appends the command that adds or removes a name, if that changes anything.
    pub(super) fn set(&mut self, name: Name, is_wanted: bool, to_redis: &mut Buffer) {
        if is_wanted && self.asked.insert(name.clone()) {
            to_redis.push(&encode(&[name.0.subscribe().as_bytes(), &name.1]));
            self.unanswered.push_back(Some(name));
        } else if !is_wanted && self.asked.remove(&name) && self.denied.remove(&name).is_none() {
            to_redis.push(&encode(&[name.0.unsubscribe().as_bytes(), &name.1]));
            self.unanswered.push_back(None);
        }
    }

    /// Takes the next reply, with the error if it denies the command. Returns false if no command waits.
    pub(super) fn answer(&mut self, denial: Option<&[u8]>) -> bool {
        let Some(name) = self.unanswered.pop_front() else { return false };
        if let Some((name, error)) = name.filter(|name| self.asked.contains(name)).zip(denial) {
            self.denied.insert(name, error.to_vec());
        }
        true
    }

    /// Whether the Redis has answered for each name.
    pub(super) fn is_settled(&self) -> bool {
        self.unanswered.iter().all(Option::is_none)
    }

    /// The names whose messages the Redis does not send, or not yet.
    pub(super) fn lacking(&self) -> impl Iterator<Item = &Name> {
        self.denied.keys().chain(self.unanswered.iter().flatten())
    }

    pub(super) fn denial(&self, name: &Name) -> Option<&[u8]> {
        self.denied.get(name).map(Vec::as_slice)
    }
}
