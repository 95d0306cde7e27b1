//! The task of a client. It owns the client's socket, its lane, and its connections to the Redis.

mod account;
mod audience;
mod commit;
mod handover;
mod keys;
mod outage;
mod redis_link;
mod requests;
mod rights;
mod route;
mod router;
mod sockets;
mod tap;
mod tapped;

use std::{
    future::poll_fn,
    net::{IpAddr, SocketAddr},
    pin::{Pin, pin},
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll},
    time::Duration,
};

use carillon_client::{
    Socket,
    relay::{Link, READ_BYTES},
};
use carillon_proto::incident::Incident;
use carillon_session::{Buffer, Event, Failover, Session, shown};
use tokio::{
    task::JoinHandle,
    time::{Instant, Sleep, sleep_until, timeout},
};

use self::{
    handover::{Handover, Moment},
    keys::Keys,
    requests::{FirstNames, Requests},
    router::{Place, Router},
    sockets::{Search, Sockets, Turn, check_search},
    tap::Tap,
};
use crate::{
    CloseReason, Sidecar, bookmarks,
    clients::{Held, Seat},
    farewell,
    succession::{self, Heir},
    uplink::Lane,
};

pub(crate) use self::requests::{UNKNOWN_CARILLON, encoded};

/// From this much unwritten output on, the sidecar copies no more for a client. The rest waits in its lane, shared with other clients, and
/// then at the server, whose limits apply.
const OUTPUT_BYTES_MAX: usize = 16 * 1024;

/// The same for the replies of a client that uses the Redis. Some write a whole pipeline before they read.
const REPLIES_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How long the last commands of a client that has left wait for a blocking one at the Redis, which could take an element that nobody gets.
const BLOCKED_TIME_MAX: Duration = Duration::from_secs(1);

/// A client that has much output, and reads none for this long, may be blocked in a write.
const UNREAD_TIME: Duration = Duration::from_millis(200);

/// After this long, such a subscriber is a case for the doctor.
const STALLED_TIME: Duration = Duration::from_secs(4);

/// After this many passes in a row, a client lets the others go first.
const PASSES_MAX: usize = 4;

struct Connection {
    sidecar: Arc<Sidecar>,
    seat: Arc<Seat>,
    client: Link,
    requests: Requests,
    router: Router,
    session: Session,
    failover: Failover<Lane>,
    search: Search,
    redis: Option<Box<AtRedis>>,
    /// When the client closed its side.
    closed: Option<Instant>,
    /// Since when the client has much output, and reads none.
    stalled_since: Option<Instant>,
    /// When its socket last took only a part of that much output.
    was_full: Option<Instant>,
    /// Whether the nodes may have a bookmark for it; `None` before one has answered.
    may_have_bookmark: Option<bool>,
    /// The task that fetches these bookmarks.
    collecting: Option<JoinHandle<()>>,
    /// The sidecar takes no more of its commands, because it hands the client over.
    is_finishing: bool,
}

/// The side of a client that faces the Redis of `--keys-at`.
#[derive(Default)]
struct AtRedis {
    keys: Keys,
    tap: Tap,
}

impl AtRedis {
    /// Follows what has happened at the nodes.
    fn note(&mut self, event: Event, router: &mut Router, output: &mut Buffer) {
        match event {
            Event::Subscribed(name) | Event::Unsubscribed(name) => return self.tap.note_change(name),
            Event::NewIdentity => self.keys.note_new_identity(),
            // A new link is the same as one after RESET.
            Event::Reset => self.keys = Keys::default(),
            _ => {}
        }
        router.note(event, output);
    }
}

pub(crate) fn start(
    sidecar: &Arc<Sidecar>,
    socket: Socket,
    addr: String,
    ip: Option<IpAddr>,
    ends: Option<(SocketAddr, SocketAddr)>,
) {
    let (seat, settings) = (sidecar.clients.enter(ip), &sidecar.settings);
    ends.into_iter().for_each(|ends| _ = seat.acknowledgements.ends.set(ends));
    let publications = sidecar.publications.clone();
    let mut connection = Connection {
        client: Link::new(socket),
        requests: Requests::new(Arc::clone(&seat.pod), settings.argument_bytes_max),
        router: Router::default(),
        session: Session::new(seat.first, settings.clients_bytes_max, publications),
        failover: Failover::new(settings.patience),
        search: Search::default(),
        redis: sidecar.redis.as_ref().map(|_| Box::default()),
        closed: None,
        stalled_since: None,
        was_full: None,
        may_have_bookmark: None,
        collecting: None,
        is_finishing: false,
        sidecar: Arc::clone(sidecar),
        seat: Arc::clone(&seat),
    };
    if sidecar.redis.is_some() {
        connection.session.tell_each_node("RELAY", "RIGHTS");
    }
    if let Some(host) = settings.place_of(ip) {
        connection.session.tell_each_node("HOST", &host);
    }
    tokio::spawn(async move {
        let _ = seat.waker.set(poll_fn(|context| Poll::Ready(context.waker().clone())).await);
        let reason = tokio::select! {
            biased;
            reason = seat.ended() => reason,
            reason = connection.serve() => reason,
        };
        Box::pin(connection.close(reason, &addr)).await;
    });
}

impl Connection {
    async fn serve(&mut self) -> CloseReason {
        let mut timer = pin!(sleep_until(Instant::now()));
        let (is_shared, mut has_turn) = (self.sidecar.settings.for_host.is_some(), false);
        loop {
            let ended = poll_fn(|context| {
                if !is_shared || std::mem::take(&mut has_turn) || self.seat.pod.try_turn() {
                    self.poll(context, timer.as_mut()).map(Some)
                } else {
                    Poll::Ready(None)
                }
            });
            if let Some(reason) = ended.await {
                return reason;
            }
            self.seat.pod.turn().await;
            has_turn = true;
        }
    }

    fn poll(&mut self, context: &mut Context<'_>, mut timer: Pin<&mut Sleep>) -> Poll<CloseReason> {
        let mut now = Instant::now();
        for _ in 0..PASSES_MAX {
            match self.turn(context, now) {
                Err(reason) => return Poll::Ready(reason),
                Ok(None) => return Poll::Pending,
                Ok(Some(next)) if next <= now => {}
                Ok(Some(next)) => {
                    // Each message postpones a deadline. Setting the timer would cost more than the message.
                    if next < timer.deadline() || timer.deadline() <= now {
                        timer.as_mut().reset(next);
                    }
                    std::task::ready!(timer.as_mut().poll(context));
                    now = Instant::now();
                }
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Does what is possible without waiting. Returns the time of the next turn, if no socket causes one earlier.
    fn turn(&mut self, context: &mut Context<'_>, now: Instant) -> Result<Option<Instant>, CloseReason> {
        let has_progress = self.read_requests(context, now);
        let has_all = self.requests.needs_input();
        let is_between_commands =
            self.is_finishing || self.requests.is_between_commands() && self.client.input().is_empty();
        let has_pipelines = self.router.uses_redis() && self.session.subscriptions.is_empty();
        let output_bytes_max = match (self.client.shared.is_empty(), has_pipelines) {
            (false, _) => 0,
            (true, false) => OUTPUT_BYTES_MAX,
            (true, true) => REPLIES_BYTES_MAX,
        };
        let mut turn = Turn {
            io: Sockets {
                sidecar: &self.sidecar,
                pod: &self.seat.pod,
                context,
                search: &mut self.search,
                router: &mut self.router,
                shared: &mut self.client.shared,
            },
            session: &mut self.session,
            output: &mut self.client.output,
            output_bytes_max,
            has_client_left: self.closed.is_some(),
            is_last: has_all && self.closed.is_some(),
            now,
            wake_at: None,
            has_progress,
            events: Vec::new(),
        };
        let at_nodes = self.failover.poll(&mut turn);
        if !turn.events.is_empty() {
            report_unknown_outcomes(&self.sidecar, &turn.events);
            if let Some(lane) = self.failover.link().filter(|_| turn.events.contains(&Event::Restored)) {
                // Only now is this certain to be no older than the lane.
                turn.io.router.needs_login = Some(lane.uplink.node(|node| node.needs_login));
                self.may_have_bookmark = Some(Heir::may_have_any(&self.sidecar));
            }
            if let Some(at) = &mut self.redis {
                turn.events.drain(..).for_each(|event| at.note(event, turn.io.router, turn.output));
            }
        }
        at_nodes?;
        if let (Some(redis), Some(at)) = (&self.sidecar.redis, self.redis.as_deref_mut()) {
            at.keys.poll(redis, !has_all, &mut turn)?;
            at.tap.poll(redis, !has_all, &mut turn)?;
        }
        if let Some(since) = self.failover.searching_since() {
            check_search(since, &mut turn)?;
        }
        if let Some(time) = self.requests.held_until {
            turn.is_due(time);
        }
        let settings = &self.sidecar.settings;
        if let Some(closed) = self.closed {
            let is_blocked = !has_all && turn.io.router.waits_for(Place::Redis) && turn.io.router.may_block();
            if turn.is_due(closed + if is_blocked { BLOCKED_TIME_MAX } else { settings.leaving_time() }) {
                return Err(CloseReason::Abandoned);
            }
        }
        let is_full = turn.output.len() >= OUTPUT_BYTES_MAX || !turn.io.shared.is_empty();
        let stalled_since = is_full.then(|| self.stalled_since.unwrap_or(now));
        if let Some(since) = stalled_since {
            // The pass at that time begins to read ahead.
            turn.is_due(since + UNREAD_TIME);
            if !turn.session.subscriptions.is_empty() && turn.is_due(since + STALLED_TIME) {
                self.sidecar.note(Incident::Stalled, self.seat.pod.ip, turn.session.identity.name());
                turn.is_due(now + STALLED_TIME);
            }
        }
        // A client that leaves by itself gets its last commands run.
        let ending =
            self.sidecar.ending_since.get().filter(|_| self.closed.is_none() && self.requests.end.is_none());
        let handover = ending.map_or(Handover::NotYet, |since| {
            let is_settled = turn.io.router.is_answered(turn.session)
                && (turn.session.subscriptions.is_empty() || self.failover.is_free(&mut turn));
            Moment { is_between_commands, is_settled }.handover(*since, |time| turn.is_due(time))
        });
        if handover == Handover::Close {
            return Err(CloseReason::HandedOver);
        }
        turn.has_progress |= self.is_finishing != (handover == Handover::Finish);
        self.is_finishing = handover == Handover::Finish;
        let Turn { wake_at, has_progress, .. } = turn;

        let has_written = self.client.write(context);
        if has_written {
            self.seat.acknowledgements.are_due.store(true, Relaxed);
        }
        if is_full && !self.client.is_written() {
            self.was_full = Some(now);
        }
        self.stalled_since = stalled_since.filter(|_| !has_written);
        let end = self.requests.end.or(self.closed.map(|_| CloseReason::ClientClosed));
        match end {
            Some(reason) if has_all && self.router.is_answered(&self.session) && self.client.is_written() => {
                Err(reason)
            }
            _ if !self.hold_memory() => Err(CloseReason::MemoryBudget),
            // A write matters to the next pass only if full output has held this one back.
            _ => Ok(if has_progress || has_written && is_full { Some(now) } else { wake_at }),
        }
    }

    /// Returns whether anything has changed.
    fn read_requests(&mut self, context: &mut Context<'_>, now: Instant) -> bool {
        // The sidecar reads ahead, to notice a client that leaves while its commands wait. During an outage of the Redis only the memory budget
        // limits that: a library may reconnect many times, and leave a copy of its commands each time. The same holds for a client
        // that writes its whole pipeline before it reads.
        let needs_input = |this: &Self| !this.is_finishing && this.requests.needs_input();
        let is_wanted = needs_input(self)
            || self.client.input().len() < READ_BYTES
            || self.requests.held_until.is_some_and(|until| now < until)
            || self.stalled_since.is_some_and(|since| now >= since + UNREAD_TIME)
            || self.redis.as_deref().is_some_and(|at| at.keys.is_retrying());
        let read =
            if is_wanted && self.closed.is_none() { self.client.poll_read(context) } else { Poll::Pending };
        if let Poll::Ready(Err(_)) = read {
            self.closed = Some(now);
        }
        let mut used = 0;
        if !self.is_finishing && (!self.client.input().is_empty() || !self.requests.needs_input()) {
            used = self.requests.read(
                self.client.input(),
                &self.sidecar,
                &mut self.router,
                &mut self.session,
                self.redis.as_deref_mut().map(|at| &mut at.tap),
                now,
            );
            self.client.consume(used);
        }
        let has_answered = self.router.answer_own(&mut self.session, &mut self.client.output);
        let has_bookmarks = self.requests.first_names == FirstNames::AwaitBookmarks && self.collect(context);
        read.is_ready() || used > 0 || has_answered || has_bookmarks || !is_wanted && needs_input(self)
    }

    /// Fetches the bookmarks that the previous sidecar has left. Returns whether that is done.
    fn collect(&mut self, context: &mut Context<'_>) -> bool {
        // An earlier command can be the login.
        if self.may_have_bookmark == Some(true)
            && self.collecting.is_none()
            && self.router.is_answered(&self.session)
        {
            self.collecting = Some(tokio::spawn(self.heir().collect()));
        }
        let is_done = match &mut self.collecting {
            Some(task) => Pin::new(task).poll(context).is_ready(),
            None => self.may_have_bookmark == Some(false),
        };
        if is_done {
            (self.requests.first_names, self.collecting) = (FirstNames::HaveBookmarks, None);
        }
        is_done
    }

    /// Returns whether the client's socket has taken all output in time.
    async fn write_all(&mut self) -> bool {
        let written = poll_fn(|context| {
            self.client.write(context);
            if self.client.is_written() { Poll::Ready(()) } else { Poll::Pending }
        });
        timeout(UNREAD_TIME, written).await.is_ok()
    }

    fn heir(&self) -> Heir {
        let port = self.seat.acknowledgements.ends.get().map(|(own, _)| own.port());
        Heir {
            sidecar: Arc::clone(&self.sidecar),
            pod: Arc::clone(&self.seat.pod),
            place: succession::place(&self.sidecar.settings, self.seat.pod.ip, port),
            identity: self.session.identity.clone(),
        }
    }

    /// Returns false if the client must go.
    fn hold_memory(&mut self) -> bool {
        let at_redis = self.redis.as_deref().map_or(0, |at| at.keys.held_bytes() + at.tap.held_bytes());
        let buffers = self.client.held_bytes() + self.failover.held_bytes() + at_redis;
        let commands = self.requests.held_bytes() + self.router.held_bytes() + self.session.held_bytes();
        let in_lane = self.failover.link().map_or_default(|lane| lane.held());
        let (own, shared) = (in_lane.own + buffers + commands, in_lane.shared + self.client.shared_bytes());
        self.sidecar.clients.hold(&self.seat, Held { own, shared, ..in_lane })
    }

    async fn close(&mut self, reason: CloseReason, addr: &str) {
        // A node ends the connection of a slow client without a word. The client resumes until it has also fallen out of the history.
        let is_slow = self.was_full.is_some_and(|at| at.elapsed() < STALLED_TIME);
        let reason = if reason == CloseReason::Gap && is_slow { CloseReason::SlowClient } else { reason };
        // The bookmark of a client that does not take its last messages is after them.
        let is_stalled = reason == CloseReason::HandedOver && !self.write_all().await;
        self.report(if is_stalled { CloseReason::SlowClient } else { reason }, addr);
        if matches!(
            reason,
            CloseReason::NoNode
                | CloseReason::Gap
                | CloseReason::SlowClient
                | CloseReason::NotRestored
                | CloseReason::HandedOver
        ) {
            report_unknown_outcomes(&self.sidecar, &self.session.give_up(&mut self.client.output));
        }
        if reason == CloseReason::HandedOver && !self.session.subscriptions.is_empty() {
            // Before the close, because the library may reconnect at once.
            self.heir().leave(&self.session.subscriptions, self.session.position()).await;
        }
        let has_heard_redis = self.redis.take().is_some_and(|at| at.tap.has_delivered());
        self.search = Search::default();
        // A bookmark delays the next SUBSCRIBE. A subscriber that has only messages of the Redis would miss more for it.
        let bookmark = match reason {
            CloseReason::Gap => self.session.position_after_gap().cloned(),
            CloseReason::RedisLost => {
                (self.session.has_heard_nodes() || !has_heard_redis).then(|| self.session.position().clone())
            }
            _ => None,
        };
        // The buffers of an evicted client must be free at once.
        let is_evicted = reason == CloseReason::MemoryBudget;
        let lane = self.failover.take_link().filter(|_| !is_evicted);
        let names = std::mem::take(&mut self.session.subscriptions);
        match lane {
            // Without QUIT, counts wait for a subscriber to arrive again. With a bookmark it does: its library reconnects.
            Some(mut lane) if names.is_empty() || bookmark.is_some() || reason == CloseReason::HandedOver => {
                lane.output.clear();
                tokio::spawn(lane.close());
            }
            None if names.is_empty() || reason == CloseReason::HandedOver => {}
            lane => farewell::send(&mut self.session, lane, &self.sidecar.nodes, &self.seat.pod),
        }
        let bookmarks = &self.seat.pod.bookmarks;
        match bookmark {
            Some(position) => bookmarks.keep(&self.session.identity, names, position, bookmarks::KEPT_TIME),
            None => bookmarks.forget(&names),
        }
        if !is_evicted {
            self.client.close().await;
        }
    }

    fn report(&self, reason: CloseReason, addr: &str) {
        self.sidecar.stats.closed[reason as usize].add(1);
        let name = self.session.identity.name();
        if !matches!(reason, CloseReason::ClientClosed | CloseReason::HandedOver) {
            tracing::warn!(
                addr,
                name = shown(name),
                reason = reason.label(),
                "connection closed: {}",
                reason.meaning()
            );
        }
        let incident = match reason {
            CloseReason::MemoryBudget | CloseReason::SlowClient => Incident::TooSlow,
            CloseReason::Gap => Incident::Gap,
            CloseReason::TooManyClients => Incident::Refused,
            _ => return,
        };
        self.sidecar.note(incident, self.seat.pod.ip, name);
    }
}

fn report_unknown_outcomes(sidecar: &Sidecar, events: &[Event]) {
    let commands = events.iter().filter(|event| **event == Event::UnknownOutcome).count() as u64;
    if commands > 0 {
        tracing::warn!(
            commands,
            "commands get an error: they may have run at a node that has failed, and their replies are unknown"
        );
        sidecar.stats.unknown_outcomes.add(commands);
    }
}

/// Also after a panic, which ends only this connection.
impl Drop for Connection {
    fn drop(&mut self) {
        self.sidecar.clients.leave(&self.seat, self.session.numbers());
    }
}
