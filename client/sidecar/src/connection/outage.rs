//! The one rule for commands whose Redis is of no use: they wait, until a limit if there is one. It is the same for all libraries.

use std::time::Duration;

use tokio::time::Instant;

use super::requests::encoded;
use crate::attempt::Failure;

/// How long commands wait for a Redis that has never answered. It may start together with the application, but the address may be wrong.
const FIRST_ANSWER_TIME: Duration = Duration::from_secs(5);

/// The shortest wait for an error. Workers of queues and the Streams adapter try again at once, and would take a whole processor.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// The same with `--keys-wait-ms`, which is for caches.
const SHORT_PAUSE: Duration = Duration::from_millis(5);

pub(super) struct Outage {
    pub(super) failure: Failure,
    pub(super) since: Instant,
    pub(super) has_answered: bool,
}

impl Outage {
    /// When commands that have `arrived` then get the error. The limit counts from the start of the outage, so that in a long one no
    /// request holds a worker of the application.
    pub(super) fn deadline(&self, arrived: Instant, keys_wait: Option<Duration>) -> Option<Instant> {
        let (wait, pause) = match keys_wait {
            _ if self.failure.is_refusal() => (Duration::ZERO, PAUSE),
            Some(wait) => (wait, SHORT_PAUSE),
            None if self.has_answered => return None,
            None => (FIRST_ANSWER_TIME, PAUSE),
        };
        Some((self.since + wait).max(arrived + pause))
    }

    pub(super) fn error(&self) -> Vec<u8> {
        // Libraries know LOADING as an error that passes: redis-py reports it like a lost connection.
        let code = if self.failure.is_refusal() && !self.has_answered { "ERR" } else { "LOADING" };
        encoded(&format!("{code} the sidecar cannot use the Redis of --keys-at: {}", self.failure))
    }
}
