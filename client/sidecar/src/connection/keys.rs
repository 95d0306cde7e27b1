//! The commands of one client at the Redis of `--keys-at`. Nothing is repeated there: a client that uses it shares its failures.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use carillon_client::relay::encode;
use tokio::time::Instant;

use super::turn::Turn;
use crate::{
    CloseReason,
    link::{Link, shown},
    servers::{Dial, Redis},
    session::Place,
};

/// How long a client that may only want pub/sub waits for the Redis.
const HANDSHAKE_TIME: Duration = Duration::from_millis(500);

/// The Redis does not see a client's pub/sub, and its setting `timeout` would close the connection as idle.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// How long libraries may repeat a command for an unreachable Redis: as long as ioredis does. Its own limit fails, because each reconnect succeeds.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// The reply after that. redis-py treats LOADING as a failed connection, and bullmq looks for ECONNREFUSED.
const UNREACHABLE: &[u8] = b"-LOADING ECONNREFUSED: the Redis of --keys-at is unreachable\r\n";

/// How long the rest of a pipeline or transaction gets that reply, too. After an earlier close, a library would send only the rest again.
const REJECTION_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Keys {
    link: Option<Link>,
    dial: Option<Dial<Link>>,
    /// For each reply to a command of the sidecar, whether it must succeed.
    setup: VecDeque<bool>,
    /// Since when a client that does not use the Redis waits for it.
    waiting_since: Option<Instant>,
    ping_at: Option<Instant>,
    was_used: bool,
    has_reply: bool,
    rejects_until: Option<Instant>,
}

impl Keys {
    pub(super) fn poll(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        if let Some(until) = self.rejects_until {
            turn.has_progress |= turn.session.waits_for(Place::Redis);
            turn.session.reject_for_redis(UNREACHABLE, turn.output);
            let is_done = turn.is_input_complete && turn.session.is_answered() || turn.is_due(until);
            return if is_done { Err(CloseReason::RedisLost) } else { Ok(()) };
        }
        if turn.session.uses_redis {
            self.was_used = true;
            return self.exchange(redis, turn).or_else(|error| self.fail(&error, redis, turn));
        }
        let is_waiting = turn.session.waits_for(Place::Either);
        if !is_waiting && self.link.is_none() {
            return Ok(());
        }
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(turn.now));
        // Only RESET ends the use, and a new connection is the same.
        if self.was_used
            || self.exchange(redis, turn).is_err()
            || turn.session.waits_for(Place::Either)
                && self.waiting_since.is_some_and(|since| turn.is_due(since + HANDSHAKE_TIME))
        {
            (*self, turn.has_progress) = (Self::default(), true);
            if turn.session.waits_for(Place::Either) {
                turn.session.divert_to_node();
            }
        }
        Ok(())
    }

    /// Ends the connection of a client that uses the Redis: at once, or after errors for its commands.
    fn fail(&mut self, error: &io::Error, redis: &Redis, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        if turn.is_last {
            return Err(CloseReason::ClientClosed);
        }
        tracing::warn!(redis = %redis.address, %error, "lost the Redis");
        if !self.has_reply {
            redis.note_failure();
            if redis.downtime() >= RETRY_TIME {
                (self.rejects_until, turn.has_progress) = (Some(turn.now + REJECTION_TIME_MAX), true);
                return Ok(());
            }
        }
        let is_rejected = error.kind() == io::ErrorKind::PermissionDenied;
        Err(if is_rejected { CloseReason::NotRestored } else { CloseReason::RedisLost })
    }

    fn exchange(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let Some(link) = &mut self.link else {
            self.link = turn.dial(&mut self.dial, || redis.dial(0)).transpose().map_err(io::Error::other)?;
            turn.session.has_new_identity = true;
            return Ok(());
        };
        if !turn.is_client_slow() && turn.read(link)? {
            if !std::mem::replace(&mut self.has_reply, true) {
                redis.note_reply();
            }
            while let Some(value) = link.frame()? {
                let len = take(value, &mut self.setup, turn)?;
                link.consume(len);
            }
        }
        let needs_pings = turn.session.uses_redis && turn.session.is_busy_at_nodes() && self.setup.is_empty();
        self.ping_at = needs_pings.then(|| self.ping_at.unwrap_or(turn.now + PING_INTERVAL));
        if self.ping_at.take_if(|time| turn.is_due(*time)).is_some() {
            link.output.push(&encode(&["PING"]));
            self.setup.push_back(false);
        }
        let (session, database) = (&mut *turn.session, turn.sidecar.settings.keys_database.as_deref());
        if session.waits_for(Place::Redis) || session.waits_for(Place::Either) {
            if std::mem::take(&mut session.has_new_identity) {
                for setup in session.identity.at_redis(redis.address.credentials.as_ref(), database) {
                    link.output.push(&setup.request);
                    self.setup.push_back(setup.is_required);
                }
            }
            if self.setup.is_empty() {
                session.send(&mut link.output);
                if turn.is_last {
                    // A blocking command must not take an element for a client that has left.
                    link.finish();
                }
            }
        }
        link.write(turn.context);
        Ok(())
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.link.as_ref().map_or(0, Link::held_bytes)
    }
}

/// Processes a value. Returns how much of it is done.
fn take(value: &[u8], setup: &mut VecDeque<bool>, turn: &mut Turn<'_, '_>) -> io::Result<usize> {
    let Turn { session, output, .. } = turn;
    if value.starts_with(b">") {
        output.push(value);
        return Ok(value.len());
    }
    if session.monitored(value, output) {
        return Ok(value.len());
    }
    match setup.pop_front() {
        Some(true) if value.starts_with(b"-") => {
            Err(io::Error::new(io::ErrorKind::PermissionDenied, shown(value)))
        }
        Some(_) => Ok(value.len()),
        None => {
            let is_wanted =
                session.waits_for(Place::Redis) || session.waits_for(Place::Either) && !is_outage(value);
            is_wanted
                .then(|| session.reply(value, output))
                .flatten()
                .ok_or_else(|| io::Error::other(shown(value)))
        }
    }
}

/// Whether the reply would keep a library from connecting, although its command is right.
fn is_outage(reply: &[u8]) -> bool {
    const LOADING: &[u8] = b"\nloading:1";
    match reply {
        _ if reply.starts_with(b"-NOPERM") => false,
        [b'-', error @ ..] => !error.starts_with(b"ERR ") || error.starts_with(b"ERR max number"),
        _ => reply.windows(LOADING.len()).any(|text| text == LOADING),
    }
}
