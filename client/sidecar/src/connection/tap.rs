//! Repeats a client's subscriptions at the Redis of `--keys-at`, where scripts and transactions publish.
//!
//! A bridge carries these messages to the nodes. While the Redis has one, the tap stands by.

use std::{io, sync::Arc, time::Duration};

use carillon_client::{
    SubscriptionKind,
    relay::{BRIDGE_CHANNEL, Link},
};
use carillon_proto::resp::Fields;
use carillon_session::{encode, shown};
use tokio::time::Instant;

use super::{
    OUTPUT_BYTES_MAX,
    sockets::{self, Turn},
};
use crate::{
    CloseReason,
    servers::{Dial, Redis},
};

/// How long the confirmation of a subscription waits for the Redis. It waits once, until the Redis has caught up.
const CONFIRMATION_TIME: Duration = Duration::from_millis(250);

/// The interval of the questions whether a bridge is still there.
const BRIDGE_INTERVAL: Duration = Duration::from_millis(100);

/// Limit for the changes that a hung Redis has not read, beyond the size of all names.
const UNSENT_BYTES_MAX: usize = 1024 * 1024;

#[derive(Default)]
pub(super) struct Tap {
    link: Option<Link>,
    dial: Option<Dial<Link>>,
    failures: u32,
    stage: Stage,
    /// Commands without a reply. Each has one name.
    unanswered: usize,
    /// Since when the Redis lacks a subscription.
    behind_since: Option<Instant>,
    /// Messages have waited at the Redis because the client was slow, and some may still wait.
    has_backlog: bool,
    is_beside_bridge: bool,
    needs_login: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// The last reply will say whether there is a bridge.
    #[default]
    Asking,
    /// It asks again at this time.
    StandingBy(Instant),
    Subscribed,
}

impl Tap {
    /// Returns whether the client's output must wait: after a confirmation, it may run a script whose message it expects.
    pub(super) fn poll(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> Result<bool, CloseReason> {
        if turn.session.subscriptions.is_empty() && self.link.is_none() && self.dial.is_none() {
            return Ok(false);
        }
        if let Err(error) = self.exchange(redis, turn) {
            if self.has_backlog {
                // The Redis has probably disconnected a slow subscriber.
                return Err(CloseReason::Gap);
            }
            if self.failures == 0 {
                tracing::warn!(redis = %redis.address, %error, "a subscriber gets no messages from the Redis; retrying");
                turn.io.sidecar.stats.redis_interruptions.add(1);
            }
            *self = Self { failures: self.failures.saturating_add(1), ..Self::default() };
            (turn.session.subscriptions.changes, turn.has_progress) = (None, true);
        }
        if self.stage == Stage::Subscribed && self.unanswered == 0 || self.is_beside_bridge {
            (self.behind_since, self.failures) = (None, 0);
            return Ok(false);
        }
        let since = *self.behind_since.get_or_insert(turn.now);
        Ok(self.failures == 0 && !turn.is_due(since + CONFIRMATION_TIME))
    }

    fn exchange(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let Some(mut link) = self.take_link(redis, turn)? else { return Ok(()) };
        if turn.output.len() < OUTPUT_BYTES_MAX {
            self.receive(&mut link, turn)?;
        }
        if matches!(self.stage, Stage::StandingBy(until) if turn.is_due(until)) {
            self.send(&mut link, &encode(&[&b"PUBSUB"[..], b"NUMSUB", BRIDGE_CHANNEL]));
            self.stage = Stage::Asking;
        }
        let subscriptions = &mut turn.session.subscriptions;
        for (is_added, (kind, name)) in subscriptions.changes.iter_mut().flat_map(std::mem::take) {
            let command = if is_added { kind.subscribe() } else { kind.unsubscribe() };
            self.send(&mut link, &encode(&[command.as_bytes(), &name]));
        }
        link.write(turn.io.context);
        if link.output.len() > UNSENT_BYTES_MAX + subscriptions.bytes() {
            return Err(io::Error::other("it does not read"));
        }
        self.link = Some(link);
        Ok(())
    }

    /// The open connection, or a new one; `None` while it connects.
    fn take_link(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> io::Result<Option<Link>> {
        if self.link.is_some() {
            return Ok(self.link.take());
        }
        let Some(dialled) = sockets::dial(turn, &mut self.dial, || redis.dial(self.failures)) else {
            return Ok(None);
        };
        let mut link = dialled.map_err(io::Error::other)?;
        if let Some(login) = redis.login(&turn.session.identity) {
            self.send(&mut link, &login.request);
            self.needs_login = login.is_required;
        }
        self.stage = Stage::StandingBy(turn.now);
        Ok(Some(link))
    }

    fn send(&mut self, link: &mut Link, request: &[u8]) {
        link.output.push(request);
        self.unanswered += 1;
    }

    fn receive(&mut self, link: &mut Link, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        if !sockets::read(turn, link)? {
            // tokio also stops a task that has read much.
            self.has_backlog &= !tokio::task::coop::has_budget_remaining();
            return Ok(());
        }
        while let Some(value) = link.frame()? {
            let len = value.len();
            self.take(value, turn)?;
            link.consume(len);
        }
        Ok(())
    }

    fn take(&mut self, value: &[u8], turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let mut fields = Fields(value);
        let kind = match fields.aggregate().and(fields.bulk()).unwrap_or_default() {
            b"message" => SubscriptionKind::Channel,
            b"pmessage" => SubscriptionKind::Pattern,
            b"smessage" => SubscriptionKind::Shard,
            _ => return self.take_reply(value, fields.integer(), turn),
        };
        let name = fields.bulk().unwrap_or_default();
        if name == BRIDGE_CHANNEL {
            self.has_backlog = false;
            return Err(io::Error::other("a bridge has started"));
        }
        if turn.session.subscriptions.of_kind(kind).contains(name) {
            turn.session.forward_push(value, turn.output);
            self.has_backlog |= turn.output.len() >= OUTPUT_BYTES_MAX;
        }
        Ok(())
    }

    /// `bridges` is the number in a reply to NUMSUB.
    fn take_reply(&mut self, reply: &[u8], bridges: Option<i64>, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        self.unanswered = self.unanswered.checked_sub(1).ok_or_else(|| io::Error::other(shown(reply)))?;
        if self.stage != Stage::Subscribed && self.unanswered > 0 {
            let is_rejected = self.needs_login && reply.starts_with(b"-");
            return if is_rejected { Err(io::Error::other(shown(reply))) } else { Ok(()) };
        }
        if reply.starts_with(b"-NOPERM") || reply.starts_with(b"-ERR unknown") {
            tracing::warn!(reply = shown(reply), "the Redis rejects a command for a subscriber");
        } else if reply.starts_with(b"-") {
            return Err(io::Error::other(shown(reply)));
        }
        if self.stage != Stage::Asking {
            return Ok(());
        }
        let has_bridge = bridges > Some(0);
        if std::mem::replace(&mut self.is_beside_bridge, has_bridge) != has_bridge {
            let source = if has_bridge { "a bridge" } else { "the sidecar" };
            tracing::info!("a subscriber gets the messages of the Redis through {source}");
        }
        if has_bridge {
            self.stage = Stage::StandingBy(turn.now + BRIDGE_INTERVAL);
        } else {
            // As a pattern, so that NUMSUB counts only bridges.
            let subscriptions = &mut turn.session.subscriptions;
            let names =
                [(SubscriptionKind::Pattern, BRIDGE_CHANNEL.into())].into_iter().chain(subscriptions.names());
            subscriptions.changes = Some(names.map(|name| (true, name)).collect());
            self.stage = Stage::Subscribed;
        }
        Ok(())
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.link.as_ref().map_or(0, Link::held_bytes)
    }
}
