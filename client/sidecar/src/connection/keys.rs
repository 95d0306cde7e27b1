//! The commands of one client at the Redis of `--keys-at`. Nothing is repeated there: a client that uses it shares its failures.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use carillon_client::relay::Link;
use carillon_session::{Identity, Place, encode, shown};
use tokio::time::Instant;

use super::sockets::{self, Turn};
use crate::{
    CloseReason,
    servers::{Dial, Redis},
};

/// How long a client that may only want pub/sub waits for the Redis.
const HANDSHAKE_TIME: Duration = Duration::from_millis(500);

/// The Redis does not see a client's pub/sub, and its setting `timeout` would close the connection as idle.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// How long a library without an offline queue waits for a Redis that is down. Some reconnect at once, and send their command again.
const RETRY_TIME: Duration = Duration::from_millis(100);

/// Errors of a Redis that accepts connections, but cannot serve a new one.
const NOT_READY: [&[u8]; 3] = [b"-LOADING", b"-DENIED", b"-ERR max number"];

#[derive(Default)]
pub(super) struct Keys {
    link: Option<Link>,
    dial: Option<Dial<Link>>,
    /// For each reply to a command of the sidecar, whether it must succeed.
    setup: VecDeque<bool>,
    /// Since when a client that does not use the Redis waits for it.
    waiting_since: Option<Instant>,
    ping_at: Option<Instant>,
    /// Commands of the client may have run at the Redis, so no other link can replace this one.
    has_sent: bool,
    /// When the first attempt to reach the Redis failed, and how many have.
    failures: Option<(Instant, u32)>,
}

impl Keys {
    pub(super) fn poll(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        if turn.session.uses_redis {
            if turn.has_client_left && self.is_retrying() {
                return Err(CloseReason::Abandoned);
            }
            return self.exchange(redis, turn).or_else(|error| self.fail(&error, redis, turn));
        }
        let is_waiting = turn.session.waits_for(Place::Either);
        if !is_waiting && self.link.is_none() {
            return Ok(());
        }
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(turn.now));
        // Only RESET ends the use, and a new connection is the same.
        if self.has_sent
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

    /// Ends the connection of a client that uses the Redis, or lets its first commands wait for another attempt.
    fn fail(&mut self, error: &io::Error, redis: &Redis, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        if turn.is_last {
            return Err(CloseReason::ClientClosed);
        }
        let is_rejected = error.kind() == io::ErrorKind::PermissionDenied;
        let (since, count) = self.failures.unwrap_or((turn.now, 0));
        if count == 0 || is_rejected {
            tracing::warn!(redis = %redis.address, %error, "lost the Redis");
        }
        if is_rejected {
            return Err(CloseReason::NotRestored);
        }
        if self.has_sent || !has_offline_queue(&turn.session.identity) && turn.now >= since + RETRY_TIME {
            return Err(CloseReason::RedisLost);
        }
        redis.note_failure();
        *self = Self { failures: Some((since, count.saturating_add(1))), ..Self::default() };
        turn.has_progress = true;
        Ok(())
    }

    fn exchange(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let Some(link) = &mut self.link else {
            let start = || redis.dial(self.failures.map_or(0, |(_, count)| count));
            self.link = sockets::dial(turn, &mut self.dial, start).transpose().map_err(io::Error::other)?;
            turn.session.has_new_identity = true;
            return Ok(());
        };
        if !turn.is_client_slow() && sockets::read(turn, link)? {
            while let Some(value) = link.frame()? {
                if !self.has_sent && NOT_READY.iter().any(|error| value.starts_with(error)) {
                    return Err(io::Error::other(shown(value)));
                }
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
        let (session, database) = (&mut *turn.session, turn.io.sidecar.settings.keys_database.as_deref());
        if session.waits_for(Place::Redis) || session.waits_for(Place::Either) {
            if std::mem::take(&mut session.has_new_identity) {
                let identity = &session.identity;
                let database = identity.database.as_deref().or(database.map(str::as_bytes));
                for setup in redis.login(identity).into_iter().chain(identity.after_login(database)) {
                    link.output.push(&setup.request);
                    self.setup.push_back(setup.is_required);
                }
                if !self.has_sent {
                    // A Redis accepts connections while it loads its data, and a proxy does without its server.
                    link.output.push(&encode(&["PING"]));
                    self.setup.push_back(false);
                }
            }
            if self.setup.is_empty() {
                if !self.has_sent {
                    (self.has_sent, self.failures) = (session.uses_redis, None);
                    redis.note_ready();
                }
                session.send_to_redis(&mut link.output);
                if turn.is_last {
                    // A blocking command must not take an element for a client that has left.
                    link.finish();
                }
            }
        }
        link.write(turn.io.context);
        Ok(())
    }

    pub(super) fn is_retrying(&self) -> bool {
        self.failures.is_some()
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
        [b'-', error @ ..] => !error.starts_with(b"ERR "),
        _ => reply.windows(LOADING.len()).any(|text| text == LOADING),
    }
}

/// Whether the client's library queues commands while it is disconnected. The sidecar holds such a client's commands while the Redis is down.
fn has_offline_queue(client: &Identity) -> bool {
    client.library().starts_with(b"node-redis") || client.library().starts_with(b"ioredis")
}
