//! A client's connection to the present primary, for as long as it needs one.

use std::{io, sync::Arc, task::Poll, time::Duration};

use carillon_client::relay::Link;
use tokio::time::Instant;

use super::sockets::{Turn, poll_dial};
use crate::{attempt::Dial, redis::Redis};

/// How long an unused connection stays open. The first command, or the next subscription, often follows at once.
const IDLE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct RedisLink {
    pub(super) open: Option<Link>,
    dial: Option<Dial<Link>>,
    /// The failovers before its dial.
    failovers: u64,
    idle_since: Option<Instant>,
}

impl RedisLink {
    /// Connects if the Redis answers, after the backoff for this many failures. Returns whether the connection is new.
    pub(super) fn connect(
        &mut self,
        redis: &Arc<Redis>,
        failures: u32,
        turn: &mut Turn<'_, '_>,
    ) -> io::Result<bool> {
        if std::mem::replace(&mut self.failovers, redis.failovers()) != self.failovers && self.exists() {
            return Err(io::Error::other("it is no longer the primary"));
        }
        if self.open.is_some() {
            return Ok(false);
        }
        let Some(endpoint) = redis.condition().endpoint() else {
            self.dial = None;
            return Ok(false);
        };
        if let Poll::Ready(link) =
            poll_dial(&mut self.dial, || redis.dial(endpoint, failures), turn.io.context)
        {
            (self.open, turn.has_progress) = (Some(link.map_err(io::Error::other)?), true);
        }
        Ok(self.open.is_some())
    }

    pub(super) fn exists(&self) -> bool {
        self.open.is_some() || self.dial.is_some()
    }

    /// Whether it has been unused for long enough.
    pub(super) fn is_superfluous(&mut self, is_used: bool, turn: &mut Turn<'_, '_>) -> bool {
        self.idle_since = (!is_used).then(|| self.idle_since.unwrap_or(turn.now));
        self.idle_since.is_some_and(|since| turn.is_due(since + IDLE_TIME))
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, Link::held_bytes)
    }
}
