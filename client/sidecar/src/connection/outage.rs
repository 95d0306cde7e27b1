//! The one rule for commands whose Redis is of no use. It is the same for all libraries.
//!
//! Times count from the start of the outage: a short one stays hidden, and in a long one no request holds a worker of the application.

use std::time::Duration;

use super::requests::encoded;
use crate::{SidecarSettings, attempt::Failure};

/// How long commands wait for a Redis that has never answered. It may start together with the application, but the address may be wrong.
const FIRST_ANSWER_TIME: Duration = Duration::from_secs(5);

/// What the client gets when its wait is over.
pub(super) enum Outcome {
    /// The end of its connection. Its library then acts as without the sidecar: it reports that, or sends its commands again.
    Close,
    /// This reply to each command.
    Error(Vec<u8>),
}

/// The time for which commands wait, and what follows.
pub(super) fn rule(failure: &Failure, has_answered: bool, settings: &SidecarSettings) -> (Duration, Outcome) {
    // Libraries know LOADING as an error that passes. redis-py reports it like a lost connection, which ends no worker of Celery.
    let code = if failure.is_refusal() && !has_answered { "ERR" } else { "LOADING" };
    let error = || {
        Outcome::Error(encoded(&format!("{code} the sidecar cannot use the Redis of --keys-at: {failure}")))
    };
    match settings.keys_wait {
        _ if failure.is_refusal() => (Duration::ZERO, error()),
        Some(wait) => (wait, error()),
        None if has_answered => (settings.patience, Outcome::Close),
        None => (FIRST_ANSWER_TIME, error()),
    }
}
