//! Repeats a client's subscriptions at the Redis of `--keys-at`, where the messages of scripts and keyspace events arise.
//!
//! The Redis gets a new name before the node does, so a confirmation holds for both, and a denial is the client's reply.
//!
//! A subscriber that has had a subscription without the Redis is closed, but only when the tap works again. Its library reconnects at once,
//! and can catch up only then.
//!
//! A bridge carries these messages to the nodes. While the Redis has one, the tap stands by.

use std::{io, sync::Arc, task::Poll, time::Duration};

use carillon_client::{
    SubscriptionKind,
    relay::{BRIDGE_CHANNEL, BRIDGE_HANDED_OVER, BRIDGE_LEAVING_CHANNEL, Link},
};
use carillon_proto::{incident::Detour, resp::Fields};
use carillon_session::{Name, Subscriptions, encode, shown};
use tokio::time::Instant;

use super::{
    audience::Audience,
    redis_link::RedisLink,
    sockets::{self, Turn},
    tapped::Tapped,
};
use crate::{
    CloseReason,
    attempt::rejects_connection,
    redis::{Condition, HANDSHAKE_TIME, Redis, is_lacking, rejected_client, rejected_login},
};

/// Within this time after an outage, all sidecars have sent the commands that they have held. A subscriber that catches up meanwhile can
/// miss their messages between its read and its SUBSCRIBE, so it is closed only afterwards.
const RELEASE_TIME: Duration = Duration::from_secs(1);

/// The interval of the questions whether a bridge is still there.
const BRIDGE_INTERVAL: Duration = Duration::from_millis(100);

/// A leaving bridge that has not handed over after this time has died.
const HANDOVER_TIME_MAX: Duration = Duration::from_secs(3);

/// Limit for the changes that a hung Redis has not read, beyond the size of all names.
const UNSENT_BYTES_MAX: usize = 1024 * 1024;

#[derive(Default)]
pub(super) struct Tap {
    link: RedisLink,
    failures: u32,
    stage: Stage,
    tapped: Tapped,
    /// The names of commands that wait for the Redis, or for the node after it.
    expected: Subscriptions,
    /// The names that may have come or gone since the last command for the Redis.
    changed: Vec<Name>,
    /// The Redis has answered for all names, or the client no longer waits for that.
    is_settled: bool,
    /// Since when the Redis owes such an answer, without the time in which earlier messages kept it back.
    behind_since: Option<Instant>,
    audience: Audience,
    /// The subscriber has got a message from the Redis, so it needs that, whatever its names are.
    has_delivered: bool,
    loss: Loss,
}

/// How far the present connection to the Redis is.
#[derive(Default)]
enum Stage {
    #[default]
    Connecting,
    /// The next reply is that to the login, which may have to succeed.
    LoggingIn {
        is_required: bool,
    },
    /// The next reply says whether there is a bridge, and leads to one of the next three stages.
    Asking {
        had_bridge: bool,
    },
    /// The tap asks again at this time.
    StandingBy(Instant),
    /// The tap is subscribed, and drops messages until the bridge has handed over, or until this time.
    TakingOver(Instant),
    Subscribed,
    /// The Redis has rejected the client's own login, and new names get this error. They also lead to another attempt.
    Rejected(Vec<u8>),
}

/// Whether a subscriber may have missed a message that it needs.
#[derive(Clone, Copy, Default)]
enum Loss {
    #[default]
    No,
    /// The Redis is not back yet.
    Lasting,
    /// The subscriber is closed at this time.
    Over(Instant),
}

impl Tap {
    /// A node has added or removed a subscription.
    pub(super) fn note_change(&mut self, name: Name) {
        self.changed.push(name);
    }

    /// Whether a subscription to these names may go to the node without a further question to the Redis.
    pub(super) fn knows(&self, names: &Subscriptions) -> bool {
        !self.needs_redis(self.audience_with(names)) || self.is_settled && self.expected.includes(names)
    }

    /// Asks the Redis for the names to which the client is about to subscribe.
    pub(super) fn expect(&mut self, names: &Subscriptions) {
        for name in names.names() {
            if let Some(name) = self.expected.set(name.0, &name.1, true) {
                self.changed.push(name);
                self.is_settled = false;
                if matches!(self.stage, Stage::Rejected(_)) {
                    self.stage = Stage::Connecting;
                }
            }
        }
    }

    /// Decides on a command with `names`, which is the first of those with `all` names. Returns the error for the client, if it gets one.
    pub(super) fn admit(&mut self, names: &Subscriptions, all: &Subscriptions) -> Poll<Option<Vec<u8>>> {
        if !self.knows(all) {
            return Poll::Pending;
        }
        // An adapter's first command may not show what it is.
        let audience = self.audience_with(if self.audience_with(all).is_of_nodes() { all } else { names });
        let denial = match &self.stage {
            _ if audience != Audience::Unknown => None,
            Stage::Rejected(error) => Some(error.clone()),
            _ => names.names().iter().find_map(|name| self.tapped.denial(name)).map(denied_subscription),
        };
        if denial.is_none() {
            self.audience = audience;
        }
        Poll::Ready(denial)
    }

    fn audience_with(&self, names: &Subscriptions) -> Audience {
        names.names().iter().fold(self.audience, |audience, (_, name)| audience.with(name))
    }

    fn needs_redis(&self, audience: Audience) -> bool {
        self.has_delivered || !audience.is_of_nodes()
    }

    pub(super) fn has_delivered(&self) -> bool {
        self.has_delivered
    }

    /// `has_backlog` says that commands wait before the router.
    pub(super) fn poll(
        &mut self,
        redis: &Arc<Redis>,
        has_backlog: bool,
        turn: &mut Turn<'_, '_>,
    ) -> Result<(), CloseReason> {
        if !self.expected.is_empty() && !has_backlog && turn.session.is_answered() {
            self.changed.extend(std::mem::take(&mut self.expected).names());
        }
        let is_used = !turn.session.subscriptions.is_empty() || !self.expected.is_empty();
        let is_early = is_used
            && !self.link.exists()
            && redis.returned().is_some_and(|time| turn.now < time + RELEASE_TIME);
        if self.link.exists() && self.link.is_superfluous(is_used, turn) {
            self.disconnect(0);
        }
        let is_trying = self.link.exists() || is_used && self.may_connect(redis);
        if is_trying && let Err(error) = self.exchange(redis, turn) {
            self.start_over(&error, redis, turn);
        }
        self.changed.clear();
        let has_answers = match self.stage {
            Stage::Connecting | Stage::LoggingIn { .. } => false,
            Stage::Asking { had_bridge } => had_bridge,
            Stage::StandingBy(_) | Stage::Rejected(_) => true,
            Stage::TakingOver(_) | Stage::Subscribed => self.tapped.is_settled(),
        };
        if has_answers {
            self.failures = 0;
        }
        self.settle(is_trying && !has_answers && self.failures == 0, redis, turn);
        self.loss = match self.loss {
            _ if !is_used || !self.needs_redis(self.audience) => Loss::No,
            Loss::No if !is_early && !self.lacks_any(&turn.session.subscriptions) => Loss::No,
            Loss::No | Loss::Lasting if has_answers => Loss::Over(turn.now + RELEASE_TIME),
            Loss::No | Loss::Lasting => Loss::Lasting,
            over @ Loss::Over(_) => over,
        };
        match self.loss {
            Loss::Over(time) if turn.is_due(time) && !turn.io.router.is_committing() => {
                Err(CloseReason::RedisLost)
            }
            _ => Ok(()),
        }
    }

    /// Ends the client's wait when the Redis has answered, is of no use, or takes too long.
    fn settle(&mut self, is_behind: bool, redis: &Redis, turn: &mut Turn<'_, '_>) {
        self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(turn.now));
        if !self.is_settled && self.behind_since.is_none_or(|since| turn.is_due(since + HANDSHAKE_TIME)) {
            (self.is_settled, turn.has_progress) = (true, true);
            if is_behind {
                // If the Redis hangs, the next subscribers need not wait.
                redis.check_soon();
            }
        }
    }

    /// Whether a message of the Redis for one of these names would not arrive now.
    fn lacks_any(&self, names: &Subscriptions) -> bool {
        match self.stage {
            Stage::Asking { had_bridge: true } | Stage::StandingBy(_) | Stage::TakingOver(_) => false,
            Stage::Subscribed => self.tapped.lacking().any(|name| names.has(name)),
            _ => !names.is_empty(),
        }
    }

    fn disconnect(&mut self, failures: u32) {
        (self.link, self.stage, self.tapped) = Default::default();
        self.failures = failures;
    }

    fn start_over(&mut self, error: &io::Error, redis: &Redis, turn: &mut Turn<'_, '_>) {
        if self.failures == 0 {
            tracing::warn!(redis = %redis.address, %error, "a subscriber gets no messages from the Redis");
            turn.io.sidecar.stats.redis_interruptions.add(1);
        }
        self.disconnect(self.failures.saturating_add(1));
        if error.kind() == io::ErrorKind::PermissionDenied
            && !(redis.has_own_login() && turn.io.router.is_checked())
        {
            self.stage = Stage::Rejected(rejected_client(sockets::user_name(turn), error));
        }
        redis.check_soon();
        turn.has_progress = true;
    }

    fn may_connect(&mut self, redis: &Redis) -> bool {
        if matches!(redis.condition(), Condition::Fails { .. }) {
            // When the Redis returns, scripts may publish at once.
            self.failures = self.failures.min(1);
            return false;
        }
        redis.has_pubsub() && !matches!(self.stage, Stage::Rejected(_))
    }

    fn exchange(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        self.link.connect(redis, self.failures, turn)?;
        let Some(mut link) = self.link.open.take() else { return Ok(()) };
        if turn.is_client_slow() || self.receive(&mut link, turn)? {
            self.behind_since = None;
        }
        match self.stage {
            Stage::Connecting => {
                let login =
                    redis.login(&turn.session.identity, turn.io.router.is_checked()).map(|(login, _)| login);
                login.iter().for_each(|login| link.output.push(&login.request));
                ask_for_bridge(&mut link);
                self.stage = login.map_or(Stage::Asking { had_bridge: false }, |login| Stage::LoggingIn {
                    is_required: login.is_required,
                });
            }
            Stage::StandingBy(until) if turn.is_due(until) => {
                ask_for_bridge(&mut link);
                self.stage = Stage::Asking { had_bridge: true };
            }
            Stage::TakingOver(until) if turn.is_due(until) => {
                (self.stage, self.loss) = (Stage::Subscribed, Loss::Lasting);
            }
            Stage::TakingOver(_) | Stage::Subscribed => {
                for name in self.changed.drain(..) {
                    let is_wanted = turn.session.subscriptions.has(&name)
                        || self.expected.has(&name)
                        || name == bridge_pattern();
                    self.tapped.set(name, is_wanted, &mut link.output);
                }
            }
            _ => {}
        }
        link.write(turn.io.context);
        if link.output.len() > UNSENT_BYTES_MAX + turn.session.subscriptions.bytes() + self.expected.bytes() {
            return Err(io::Error::other("it does not read"));
        }
        self.link.open = Some(link);
        Ok(())
    }

    /// Returns whether there was input.
    fn receive(&mut self, link: &mut Link, turn: &mut Turn<'_, '_>) -> io::Result<bool> {
        if !sockets::read(turn, link)? {
            return Ok(false);
        }
        while let Some(value) = link.frame()? {
            let len = value.len();
            self.take(value, turn)?;
            link.consume(len);
        }
        Ok(true)
    }

    fn take(&mut self, value: &[u8], turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let mut fields = Fields(value);
        let kind = match fields.aggregate().and(fields.bulk()).unwrap_or_default() {
            b"message" => SubscriptionKind::Channel,
            b"pmessage" => SubscriptionKind::Pattern,
            b"smessage" => SubscriptionKind::Shard,
            _ => return self.take_reply(value, fields, turn),
        };
        let name = fields.bulk().unwrap_or_default();
        let channel =
            if kind == SubscriptionKind::Pattern { fields.bulk().unwrap_or_default() } else { name };
        let is_subscribed = matches!(self.stage, Stage::Subscribed);
        if channel == BRIDGE_CHANNEL {
            if fields.bulk() == Some(BRIDGE_HANDED_OVER) {
                self.stage = Stage::Subscribed;
            } else if is_subscribed {
                // Otherwise a rollout that begins with the sidecars would disconnect Socket.IO's servers.
                self.has_delivered = false;
                return Err(io::Error::other("a bridge has started"));
            }
        } else if is_subscribed && turn.session.subscriptions.of_kind(kind).contains(name) {
            turn.io.sidecar.hints.note_message(channel);
            turn.io.sidecar.note_detour(Detour::Received, turn.io.pod.ip);
            turn.session.forward_push(value, turn.output);
            self.has_delivered = true;
        }
        Ok(())
    }

    /// `counts` is what follows the first name in a reply to NUMSUB.
    fn take_reply(
        &mut self,
        reply: &[u8],
        mut counts: Fields<'_>,
        turn: &mut Turn<'_, '_>,
    ) -> io::Result<()> {
        let (is_error, is_denial) = (reply.starts_with(b"-"), reply.starts_with(b"-NOPERM"));
        let is_expected = match self.stage {
            _ if rejects_connection(reply) => false,
            Stage::LoggingIn { is_required } if !is_error || !is_required => {
                self.stage = Stage::Asking { had_bridge: false };
                return Ok(());
            }
            _ if matches!(self.stage, Stage::LoggingIn { .. }) || reply.starts_with(b"-NOAUTH") => {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, rejected_login(reply)));
            }
            // A Redis that lacks a command, such as SSUBSCRIBE, has no such messages either.
            _ if is_error && !is_denial && !is_lacking(reply) => false,
            Stage::Asking { had_bridge } => {
                let has_bridge = counts.integer() > Some(0);
                self.follow_bridge(
                    had_bridge,
                    has_bridge,
                    counts.bulk().and(counts.integer()) > Some(0),
                    turn,
                );
                true
            }
            _ => self.tapped.answer(is_denial.then_some(reply)),
        };
        if is_denial {
            turn.io.sidecar.hints.note_denial(reply);
        }
        if is_expected { Ok(()) } else { Err(io::Error::other(shown(reply))) }
    }

    fn follow_bridge(
        &mut self,
        had_bridge: bool,
        has_bridge: bool,
        is_leaving: bool,
        turn: &mut Turn<'_, '_>,
    ) {
        let stands_by = has_bridge && !is_leaving;
        if had_bridge != stands_by {
            let source = if stands_by { "a bridge" } else { "the sidecar" };
            tracing::info!("a subscriber gets the messages of the Redis through {source}");
        }
        if stands_by {
            self.stage = Stage::StandingBy(turn.now + BRIDGE_INTERVAL);
            return;
        }
        self.changed =
            [vec![bridge_pattern()], turn.session.subscriptions.names(), self.expected.names()].concat();
        self.stage =
            if has_bridge { Stage::TakingOver(turn.now + HANDOVER_TIME_MAX) } else { Stage::Subscribed };
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.link.held_bytes() + self.expected.bytes()
    }
}

fn ask_for_bridge(link: &mut Link) {
    link.output.push(&encode(&[&b"PUBSUB"[..], b"NUMSUB", BRIDGE_CHANNEL, BRIDGE_LEAVING_CHANNEL]));
}

/// As a pattern, so that NUMSUB counts only bridges.
fn bridge_pattern() -> Name {
    (SubscriptionKind::Pattern, BRIDGE_CHANNEL.into())
}

fn denied_subscription(reply: &[u8]) -> Vec<u8> {
    let advice = b" (at the Redis of --keys-at, where scripts publish; allow it there, with +@pubsub &*)\r\n";
    [reply.trim_ascii_end(), advice].concat()
}
