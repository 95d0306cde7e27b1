//! The subscriptions that the Redis of `--keys-at` has denied. A tap asks again, because an operator may grant the right later.

use std::{collections::HashSet, time::Duration};

use carillon_session::Name;
use tokio::time::Instant;

use super::sockets::Turn;

/// The interval of the attempts. Each one appears in the Redis's ACL LOG.
const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Denials {
    names: HashSet<Name>,
    next_attempt: Option<Instant>,
}

impl Denials {
    /// Returns whether the denial is new.
    pub(super) fn add(&mut self, name: Name, turn: &mut Turn<'_, '_>) -> bool {
        turn.is_due(*self.next_attempt.get_or_insert(turn.now + INTERVAL));
        self.names.insert(name)
    }

    /// The Redis has confirmed a name. Returns whether it had denied it before.
    pub(super) fn remove(&mut self, name: &Name) -> bool {
        self.names.remove(name)
    }

    /// The names for an attempt, if it is time for one.
    pub(super) fn take_due(&mut self, turn: &mut Turn<'_, '_>) -> Vec<Name> {
        if self.next_attempt.take_if(|time| turn.is_due(*time)).is_none() {
            return Vec::new();
        }
        self.names.retain(|(kind, name)| turn.session.subscriptions.of_kind(*kind).contains(name));
        self.names.iter().cloned().collect()
    }
}
