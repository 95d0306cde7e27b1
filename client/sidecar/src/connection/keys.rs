//! The commands of one client at the Redis of `--keys-at`. Nothing is repeated there: a client that uses it shares its failures.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::turn::Turn;
use crate::{
    CloseReason,
    link::{Link, shown},
    servers::{Dial, Redis},
    session::Place,
};

/// How long a client that may only want pub/sub waits for the Redis. Its connection there stays open as long, for its next command.
const HANDSHAKE_TIME: Duration = Duration::from_millis(500);

/// From this much unread output on, replies wait at the Redis. Some clients write a whole pipeline before they read.
const REPLIES_BYTES_MAX: usize = 32 * 1024 * 1024;

#[derive(Default)]
pub(super) struct Keys {
    link: Option<Link>,
    dial: Option<Dial<Link>>,
    /// For each reply to a command of the sidecar, whether it must succeed.
    setup: VecDeque<bool>,
    /// Since when a client that does not use the Redis waits for it (true), or does not.
    since: Option<(bool, Instant)>,
    was_used: bool,
}

impl Keys {
    pub(super) fn poll(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        if turn.session.uses_redis {
            self.was_used = true;
            return self.exchange(redis, turn).map_err(|error| {
                if turn.is_last {
                    return CloseReason::ClientClosed;
                }
                tracing::warn!(redis = %redis.address, %error, "lost the Redis");
                let is_rejected = error.kind() == io::ErrorKind::PermissionDenied;
                if is_rejected { CloseReason::NotRestored } else { CloseReason::RedisLost }
            });
        }
        let is_waiting = turn.session.waits_for(Place::Either);
        if !is_waiting && self.link.is_none() {
            return Ok(());
        }
        self.since.take_if(|(was_waiting, _)| *was_waiting != is_waiting);
        let (_, since) = *self.since.get_or_insert((is_waiting, turn.now));
        // Only RESET ends the use, and a new connection is the same.
        if self.was_used || self.exchange(redis, turn).is_err() || turn.is_due(since + HANDSHAKE_TIME) {
            (*self, turn.has_progress) = (Self::default(), true);
            if turn.session.waits_for(Place::Either) {
                turn.session.divert_to_node();
            }
        }
        Ok(())
    }

    fn exchange(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let Some(link) = &mut self.link else {
            self.link = turn.dial(&mut self.dial, || redis.dial(0)).transpose().map_err(io::Error::other)?;
            turn.session.has_new_identity = true;
            return Ok(());
        };
        if turn.output.len() < REPLIES_BYTES_MAX && turn.read(link)? {
            while let Some(value) = link.frame()? {
                let len = take(value, &mut self.setup, turn)?;
                link.consume(len);
            }
        }
        let session = &mut *turn.session;
        if session.waits_for(Place::Redis) || session.waits_for(Place::Either) {
            if std::mem::take(&mut session.has_new_identity) {
                for setup in session.identity.at_redis(redis.address.credentials.as_ref()) {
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
        [b'-', error @ ..] => !error.starts_with(b"ERR ") || error.starts_with(b"ERR max number"),
        _ => reply.windows(LOADING.len()).any(|text| text == LOADING),
    }
}
