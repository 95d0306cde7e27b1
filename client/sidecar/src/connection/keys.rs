//! The commands of one client at the Redis of `--keys-at`. Nothing is repeated there: a client that uses it shares its failures.

use std::{collections::VecDeque, io, sync::Arc, task::Poll, time::Duration};

use carillon_proto::{incident::Incident, resp::Protocol};
use carillon_session::{Buffer, Identity, Setup, encode, shown};
use tokio::time::Instant;

use super::{
    account::Account,
    outage::{Outage, PAUSE},
    redis_link::RedisLink,
    requests::encoded,
    router::Place,
    sockets::{self, Sockets, Turn},
};
use crate::{
    CloseReason,
    attempt::{Failure, rejects_connection},
    redis::{Condition, HANDSHAKE_TIME, IS_CLUSTER, LoginOwner, Redis, rejected_client, rejected_login},
};

/// The Redis does not see a client's pub/sub, and its setting `timeout` would close the connection as idle.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Errors with the address of another server.
const REDIRECTS: [&[u8]; 3] = [b"-MOVED ", b"-ASK ", b"-REDIRECT "];

#[derive(Default)]
pub(super) struct Keys {
    link: RedisLink,
    stage: Stage,
    /// The link lacks the last change of the client's identity.
    needs_setup: bool,
    /// The sidecar's own commands without a reply.
    setup: VecDeque<Step>,
    account: Account,
    /// What the account is for; `None` on a new link.
    holder: Option<Holder>,
    /// Since when commands wait without a word from the Redis.
    waiting_since: Option<Instant>,
    ping_at: Option<Instant>,
}

#[derive(Default)]
enum Stage {
    /// The Redis has got at most a handshake, so another link can replace this one.
    #[default]
    Unused,
    /// The same, but the client has asked for the id of the link, which therefore stays open.
    Named,
    /// Commands wait for the end of an outage.
    Waiting,
    /// This many attempts have failed, the first one after this many passed checks.
    Retrying { failures: u32, checks: u64 },
    /// Commands get this error at this time: the Redis has rejected the client, or the start of their transaction has got it.
    Failing(Vec<u8>, Instant),
    /// Commands of the client may have run on the link.
    Used,
}

/// The login of a client, and the rules of its user.
struct Holder {
    login: Option<(Vec<u8>, Vec<u8>)>,
    rules: Option<Vec<u8>>,
}

#[derive(Clone, Copy)]
enum Step {
    Login {
        owner: LoginOwner,
        is_required: bool,
    },
    /// The commands of the [`Account`], until it has all their replies.
    Account,
    Required,
    Optional,
}

impl Keys {
    /// The client has changed its identity at a node.
    pub(super) fn note_new_identity(&mut self) {
        self.needs_setup = true;
    }

    /// `has_backlog` says that further commands wait behind those of the router.
    pub(super) fn poll(
        &mut self,
        redis: &Arc<Redis>,
        has_backlog: bool,
        turn: &mut Turn<'_, '_>,
    ) -> Result<(), CloseReason> {
        if turn.io.router.is_publishing() {
            return Ok(());
        }
        if !turn.io.router.uses_redis() {
            self.poll_handshake(redis, turn);
            return Ok(());
        }
        if turn.has_client_left && self.is_retrying() {
            return Err(CloseReason::Abandoned);
        }
        if let Stage::Failing(error, time) = &self.stage {
            if turn.io.router.waits_for(Place::Redis) && turn.is_due(*time) {
                self.reject(error.clone(), turn);
            }
            return Ok(());
        }
        if !matches!(self.stage, Stage::Used)
            && let Condition::Fails { failure, since } = redis.condition()
        {
            self.wait(&Outage { failure, since, has_answered: redis.has_answered() }, has_backlog, turn);
            return Ok(());
        }
        let exchanged = self.exchange(redis, turn).and_then(|()| self.notice_hang(redis, turn));
        exchanged.or_else(|error| self.fail(&error, redis, turn))
    }

    /// With `--keys-wait-ms`, gives up a link that is silent while the checks get no answer either.
    fn notice_hang(&mut self, redis: &Redis, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let Some(wait) = turn.io.sidecar.settings.keys_wait else { return Ok(()) };
        let is_waiting =
            turn.io.router.waits_for(Place::Redis) && !turn.io.router.may_block() && !turn.is_client_slow();
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(turn.now));
        if self.waiting_since.is_some_and(|since| turn.is_due(since + HANDSHAKE_TIME)) {
            match redis.condition() {
                Condition::Fails { failure: Failure::Silence(text), since } if turn.is_due(since + wait) => {
                    return Err(io::Error::other(text));
                }
                _ => redis.check_soon(),
            }
        }
        Ok(())
    }

    /// For a client that may only want pub/sub. Nothing that happens at the Redis harms it.
    fn poll_handshake(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) {
        let is_waiting = turn.io.router.waits_for(Place::Either);
        if !is_waiting && !self.link.exists() {
            return;
        }
        if is_waiting && turn.io.router.at_redis().commands().any(|command| command.is("CLIENT")) {
            self.stage = Stage::Named;
        }
        let is_down = is_waiting && matches!(redis.condition(), Condition::Fails { .. });
        let is_lost = is_down || self.exchange(redis, turn).is_err();
        let is_waiting = turn.io.router.waits_for(Place::Either);
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(turn.now));
        if is_lost || self.waiting_since.is_some_and(|since| turn.is_due(since + HANDSHAKE_TIME)) {
            (*self, turn.has_progress) = (Self::default(), true);
            if !is_down {
                redis.check_soon();
            }
            if is_waiting {
                let protocol = turn.session.identity.protocol.unwrap_or(Protocol::Resp2);
                turn.io.router.divert_to_node(redis.lasting_info(protocol).as_deref(), turn.session);
            }
        } else if self.link.is_superfluous(is_waiting || matches!(self.stage, Stage::Named), turn) {
            *self = Self::default();
        }
    }

    fn wait(&mut self, outage: &Outage, has_backlog: bool, turn: &mut Turn<'_, '_>) {
        // A pause before each error would let the PUBLISH commands between them pile up.
        let arrived = if has_backlog { outage.since } else { self.waiting_since.unwrap_or(turn.now) };
        turn.has_progress |= !self.is_retrying();
        *self = Self { stage: Stage::Waiting, waiting_since: Some(arrived), ..Self::default() };
        if outage.deadline(arrived, turn.io.sidecar.settings.keys_wait).is_some_and(|time| turn.is_due(time))
        {
            self.reject(outage.error(), turn);
        }
    }

    fn reject(&mut self, error: Vec<u8>, turn: &mut Turn<'_, '_>) {
        let is_open = turn.io.router.fail_at_redis(&error, turn.session, turn.output);
        *self = Self {
            stage: if is_open { Stage::Failing(error, turn.now) } else { Stage::Unused },
            ..Self::default()
        };
        turn.has_progress = true;
    }

    /// Ends the connection of a client that uses the Redis, or lets its first commands wait for another attempt.
    fn fail(&mut self, error: &io::Error, redis: &Redis, turn: &mut Turn<'_, '_>) -> Result<(), CloseReason> {
        if turn.is_last {
            return Err(CloseReason::ClientClosed);
        }
        redis.check_soon();
        let (failures, checks) = match self.stage {
            Stage::Retrying { failures, checks } => (failures.saturating_add(1), checks),
            _ => (1, redis.passed_checks()),
        };
        let is_rejected = error.kind() == io::ErrorKind::PermissionDenied;
        // The second check has begun after the first failure, so the cause is this client.
        if matches!(self.stage, Stage::Used) || !is_rejected && redis.passed_checks() >= checks + 2 {
            tracing::warn!(redis = %redis.address, %error, "lost the Redis");
            return Err(if is_rejected { CloseReason::NotRestored } else { CloseReason::RedisLost });
        }
        let stage = if is_rejected {
            // A library answers a close by sending its commands again, for ever.
            note_rejection(turn);
            Stage::Failing(rejected_client(sockets::user_name(turn), error), turn.now + PAUSE)
        } else {
            Stage::Retrying { failures, checks }
        };
        *self = Self { stage, ..Self::default() };
        turn.has_progress = true;
        Ok(())
    }

    fn exchange(&mut self, redis: &Arc<Redis>, turn: &mut Turn<'_, '_>) -> io::Result<()> {
        let failures = if let Stage::Retrying { failures, .. } = self.stage { failures } else { 0 };
        if self.link.connect(redis, failures, turn)? {
            (self.holder, self.account) = Default::default();
        }
        // An error ends the link.
        let Some(mut link) = self.link.open.take() else { return Ok(()) };
        let is_used = matches!(self.stage, Stage::Used);
        if !turn.is_client_slow() && sockets::read(turn, &mut link)? {
            self.waiting_since = None;
            while let Some(value) = link.frame()? {
                // A replica answers ROLE with five values.
                if !is_used
                    && (rejects_connection(value) || !self.setup.is_empty() && value.starts_with(b"*5\r\n"))
                {
                    return Err(io::Error::other(shown(value)));
                }
                let len = take(value, &mut self.setup, &mut self.account, redis, turn)?;
                link.consume(len);
            }
        }
        let needs_pings = turn.io.router.uses_redis()
            && turn.io.router.is_busy_at_nodes(turn.session)
            && self.setup.is_empty();
        self.ping_at = needs_pings.then(|| self.ping_at.unwrap_or(turn.now + PING_INTERVAL));
        if self.ping_at.take_if(|time| turn.is_due(*time)).is_some() {
            link.output.push(&encode(&["PING"]));
            self.setup.push_back(Step::Optional);
        }
        let is_waiting = turn.io.router.waits_for(Place::Redis) || turn.io.router.waits_for(Place::Either);
        if is_waiting && self.prepare(redis, &mut link.output, turn)? {
            if turn.io.router.uses_redis() {
                self.stage = Stage::Used;
            }
            turn.io.router.send_to_redis(&mut link.output);
            if turn.is_last {
                // A blocking command must not take an element for a client that has left.
                link.finish();
            }
        }
        link.write(turn.io.context);
        self.link.open = Some(link);
        Ok(())
    }

    /// Gives the link the client's identity and rights. Returns whether it is ready for the client's commands.
    fn prepare(&mut self, redis: &Redis, to_redis: &mut Buffer, turn: &Turn<'_, '_>) -> io::Result<bool> {
        let (router, identity) = (&*turn.io.router, &turn.session.identity);
        let Some(user) = router.rights().map(|rights| rights.user(identity)) else { return Ok(false) };
        let is_same =
            |holder: &Holder| holder.login == identity.login && holder.rules.as_deref() == user.rules;
        let needs_login = !self.holder.as_ref().is_some_and(is_same);
        let at_redis = router.at_redis();
        // A blocking command would keep its old rights for ever, and a transaction would only queue a login.
        if needs_login && (router.may_block() || at_redis.is_in_transaction() && at_redis.awaited().is_none())
        {
            let text = "has a transaction or a blocking command from before a change of the user";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        if !self.setup.is_empty() || (needs_login || self.needs_setup) && at_redis.awaited().is_some() {
            return Ok(false);
        }
        if needs_login && std::mem::take(&mut self.account).needs_logout() {
            self.send(&Setup::new(&[b"AUTH", b"default", b""], false), to_redis);
        } else if needs_login {
            self.holder =
                Some(Holder { login: identity.login.clone(), rules: user.rules.map(<[u8]>::to_vec) });
            // First in its write, or the Redis would not answer if it fails.
            if let Some((login, owner)) = redis.login(identity, router.is_checked()) {
                to_redis.push(&login.request);
                self.setup.push_back(Step::Login { owner, is_required: login.is_required });
            }
            self.send_identity(router.database(redis), redis, identity, to_redis);
        } else if self.needs_setup {
            self.send_identity(None, redis, identity, to_redis);
        }
        let password = identity.login.as_ref().map(|(_, password)| &password[..]);
        if self.setup.is_empty() && !self.account.proceed(user, password, redis, to_redis)? {
            self.setup.push_back(Step::Account);
        }
        Ok(self.setup.is_empty())
    }

    fn send_identity(
        &mut self,
        database: Option<&[u8]>,
        redis: &Redis,
        identity: &Identity,
        to_redis: &mut Buffer,
    ) {
        self.needs_setup = false;
        let has_hello = redis.hello_error() == Poll::Ready(None);
        identity.after_login(database, has_hello).for_each(|setup| self.send(&setup, to_redis));
        if !matches!(self.stage, Stage::Used) {
            // A Redis accepts connections while it loads its data, a proxy without its server, and a former primary as a replica.
            self.send(&Setup::new(&[b"PING"], false), to_redis);
            if redis.has_sentinels() {
                self.send(&Setup::new(&[b"ROLE"], false), to_redis);
            }
        }
    }

    fn send(&mut self, setup: &Setup, to_redis: &mut Buffer) {
        to_redis.push(&setup.request);
        self.setup.push_back(if setup.is_required { Step::Required } else { Step::Optional });
    }

    pub(super) fn is_retrying(&self) -> bool {
        matches!(self.stage, Stage::Waiting | Stage::Retrying { .. })
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.link.held_bytes()
    }
}

fn note_rejection(turn: &Turn<'_, '_>) {
    turn.io.sidecar.note(Incident::RedisDenied, turn.io.pod.ip, turn.session.identity.name());
}

/// Processes a value. Returns how much of it is done.
fn take(
    value: &[u8],
    setup: &mut VecDeque<Step>,
    account: &mut Account,
    redis: &Redis,
    turn: &mut Turn<'_, '_>,
) -> io::Result<usize> {
    if value.starts_with(b"-NOAUTH") && turn.io.router.uses_redis() {
        note_rejection(turn);
    }
    let Turn { session, output, io: Sockets { router, .. }, .. } = turn;
    if value.starts_with(b">") {
        output.push(value);
        return Ok(value.len());
    }
    if router.at_redis().monitored(value, output) {
        return Ok(value.len());
    }
    let is_error = value.starts_with(b"-");
    let is_wanted = router.waits_for(Place::Redis) || router.waits_for(Place::Either) && !is_outage(value);
    let done = match setup.pop_front() {
        Some(Step::Account) => {
            setup.extend(account.take(value)?.then_some(Step::Account));
            Some(value.len())
        }
        // The client's commands get the same error, and its next login repeats the setup.
        Some(_) if value.starts_with(b"-NOAUTH") => {
            redis.note_client_without_login();
            Some(value.len())
        }
        Some(Step::Login { owner, .. }) if !is_error => {
            *account = Account::of(owner);
            Some(value.len())
        }
        // The next check finds this refusal, and gives all clients its error.
        Some(Step::Login { owner: LoginOwner::Sidecar, .. }) => {
            return Err(io::Error::other(rejected_login(value)));
        }
        Some(Step::Login { is_required: true, .. }) => {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, rejected_login(value)));
        }
        Some(Step::Required) if is_error => {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("rejects the connection ({})", shown(value)),
            ));
        }
        Some(_) => Some(value.len()),
        None if !is_wanted => None,
        None if is_error && REDIRECTS.iter().any(|code| value.starts_with(code)) => {
            redis.check_soon();
            router
                .reply(&encoded(&format!("ERR the server of --keys-at {IS_CLUSTER}")), session, output)
                .map(|_| value.len())
        }
        None => {
            if is_error && value.starts_with(b"-READONLY") && redis.has_sentinels() {
                redis.check_soon();
            }
            router.reply(value, session, output)
        }
    };
    done.ok_or_else(|| io::Error::other(shown(value)))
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
