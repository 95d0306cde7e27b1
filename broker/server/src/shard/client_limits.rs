//! Disconnects clients that read too slowly, are silent, or use too much memory.

use std::{
    rc::Rc,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use carillon_proto::incident::Incident;
use carillon_system::{chores, lock::lock};

use crate::{
    CloseReason, Shard, access,
    connection::Connection,
    resume::{home, relay, session},
    shard::drain,
};

/// A client that sends nothing for this time in the middle of a request has stopped.
const STOPPED_TIME: Duration = Duration::from_secs(2);

impl Shard {
    /// Disconnects a client whose outbox is above the limit, and drops the outbox.
    pub(crate) fn close_if_outbox_is_full(&self, connection: &Connection) {
        let limit = self.node.settings.live.outbox_limit();
        if self.waits_above(connection, |pending| limit.is_above_hard(pending)) {
            self.cut_off(connection, CloseReason::OutboxHardLimit);
        }
    }

    /// Whether the outbox is above a limit. The second check is slower, and rarely needed.
    fn waits_above(&self, connection: &Connection, is_above: impl Fn(usize) -> bool) -> bool {
        let hub = self.hub.borrow();
        let outbox = hub.outbox(connection.seat);
        is_above(outbox.pending_bytes()) && is_above(outbox.pending_bytes_beside_largest())
    }

    /// Closes a connection at once, without further output: the client may have half of a message.
    pub(crate) fn cut_off(&self, connection: &Connection, reason: CloseReason) {
        relay::tell_refused(self, connection, reason);
        self.hub.borrow_mut().discard_outbox(connection.seat);
        connection.cut_off(reason);
    }

    fn close_if_slow(&self, connection: &Connection, now: Instant) {
        let limit = self.node.settings.live.outbox_limit();
        connection
            .outflow
            .note_outbox(self.waits_above(connection, |pending| limit.is_above_soft(pending)), now);
        let Some(since) = connection.outflow.slow_since() else { return };
        if now.duration_since(since) >= Duration::from_secs(limit.soft_s.get()) {
            self.cut_off(connection, CloseReason::OutboxSoftLimit);
        }
    }

    /// Applies the setting `timeout`. As in Redis, subscribers and monitors may be silent, and so may a
    /// client whose commands are delayed.
    fn close_if_idle(&self, connection: &Connection, now: Instant) {
        connection.inflow.tick(now);
        let idle_s = self.node.settings.live.idle_s.get();
        if idle_s == 0 || connection.inflow.silence(now).as_secs() < idle_s {
            return;
        }
        let is_exempt = {
            let state = connection.state.borrow();
            let has_names = !state.sentinel_names.is_empty();
            self.hub.borrow().counts(connection.seat).any() || state.is_monitor || has_names
        };
        if !is_exempt {
            connection.close(CloseReason::Idle);
        }
    }

    /// How much longer a leaving connection may wait before it sends something; `None` to close it now.
    /// `is_first` means that it has sent nothing since it was asked to leave.
    pub(crate) fn time_to_speak(&self, connection: &Connection, is_first: bool) -> Option<Duration> {
        let is_subscriber = self.hub.borrow().counts(connection.seat).any();
        let state = connection.state.borrow();
        let last = (!is_first).then_some(state.last_command);
        if is_subscriber { None } else { drain::time_to_speak(last, state.last_active.elapsed()) }
    }

    /// Disconnects a client that has not authenticated, if it takes too long, sends too much, or does not
    /// read.
    pub(crate) fn limit_unauthenticated(&self, connection: &Connection, now: Instant) {
        let limits = &self.node.settings.live.limits;
        if !access::needs_auth(self, connection) {
            return;
        }
        let connected = connection.state.borrow().connected;
        let waits = self.hub.borrow().outbox(connection.seat).pending_bytes();
        let auth_s = limits.auth_s.get();
        let reason = if auth_s > 0 && now.saturating_duration_since(connected).as_secs() >= auth_s {
            CloseReason::AuthTimeout
        } else if limits.unauthenticated_input_bytes.is_exceeded_by(connection.inflow.unauthenticated_bytes())
        {
            CloseReason::UnauthenticatedInput
        } else if connection.outflow.is_blocked() && limits.unauthenticated_output_bytes.is_exceeded_by(waits)
        {
            CloseReason::UnauthenticatedOutput
        } else {
            return;
        };
        self.cut_off(connection, reason);
    }

    /// Keeps the memory of all clients below its limit. Disconnects clients of this shard with the most
    /// unread or incomplete data. Called at the end of a turn, and when a connection needs more memory.
    pub(crate) fn enforce_memory_budget(&self) {
        let node = &self.node;
        let mut own = self.note_held();
        let limit = &node.settings.live.limits.clients_bytes;
        let of_node = || node.stats.iter().map(|shard| shard.held_bytes.load(Ordering::Relaxed)).sum::<u64>();
        while limit.is_exceeded_by((of_node() + self.room_for_requests()) as usize) {
            // Only shards that use at least the average act. There is always one.
            let share = of_node() / node.stats.len() as u64;
            if own < share || !self.close_the_largest(own, of_node()) {
                return;
            }
            own = self.note_held();
        }
    }

    /// Publishes the memory of this shard's clients for the other shards.
    fn note_held(&self) -> u64 {
        let held = (self.hub.borrow().held_bytes() + self.memory_account.bytes()) as u64;
        self.stats().held_bytes.store(held, Ordering::Relaxed);
        held
    }

    /// Returns false if no client uses memory.
    ///
    /// Usually it disconnects the client with the most unread or incomplete data, not a quiet subscriber with
    /// many rooms. The exception is a shard whose memory is nearly all subscriptions. Clients that have not authenticated, and
    /// those that have stopped in the middle of a request, come first: thousands of them, each with little data, once pushed
    /// out every client with a large message. While output takes most of the memory, the requests of other clients do not count.
    fn close_the_largest(&self, own: u64, held_by_all: u64) -> bool {
        if self.links.close_one_of_a_stranger(self) {
            return true;
        }
        let counts_subscriptions = self.hub.borrow().subscription_bytes() as u64 > own / 4 * 3;
        let held_in_hub = |connection: &Connection| {
            let hub = self.hub.borrow();
            if counts_subscriptions { hub.held_by(connection.seat) } else { hub.unread_by(connection.seat) }
        };
        let output = self.hub.borrow().held_bytes() - self.hub.borrow().subscription_bytes();
        let is_output = output as u64 > own / 2;
        let connections = self.connections.all().into_iter().filter(|connection| !connection.is_closing());
        let rank = |connection: &Connection| {
            let (of_hub, of_requests) = (held_in_hub(connection), connection.held_bytes());
            let has_stopped = connection.unread_input.get() > 0
                && connection.inflow.silence(Instant::now()) >= STOPPED_TIME;
            let bytes = of_hub + of_requests;
            let is_first = bytes > 0 && (has_stopped || access::is_unauthenticated(self, connection));
            (is_first, if is_output && !is_first { of_hub } else { bytes }, bytes)
        };
        let largest = connections.map(|one| (rank(&one), one)).max_by_key(|(rank, _)| *rank);
        let Some(((_, _, bytes), largest)) = largest else { return false };
        if bytes == 0 {
            return false;
        }
        let (client, addr) = (largest.id, &largest.peer);
        tracing::warn!(
            client,
            addr,
            bytes,
            held_by_all,
            "clients exceed the memory budget; disconnecting one of them"
        );
        self.cut_off(&largest, CloseReason::MemoryBudget);
        // The connection's task removes the subscriptions step by step: all at once would delay others.
        self.hub.borrow_mut().give_up(largest.seat);
        largest.drop_requests();
        true
    }
}

/// Checks every client once a second.
pub(crate) async fn tick(shard: Rc<Shard>) {
    let mut interval = chores::every(chores::SECOND);
    loop {
        interval.tick().await;
        // Also without output, and if the thread that should fence the node is blocked.
        shard.check_gate();
        let now = Instant::now();
        shard.trails.borrow_mut().expire(now);
        if let Some(plane) = shard.plane.borrow().as_ref() {
            lock(&shard.node.resumable).sample(now, plane.total_bytes());
        }
        let (mut blocked, mut largest, mut subscriptions) = (0, 0, 0);
        let standing = home::standing(&shard.node);
        for connection in shard.connections.all() {
            shard.close_if_slow(&connection, now);
            shard.close_if_idle(&connection, now);
            shard.close_if_handshake_is_late(&connection, now);
            shard.limit_unauthenticated(&connection, now);
            connection.report_answered(&shard);
            relay::tell_alive(&shard, &connection);
            session::tick(&shard, &connection, now);
            home::tick(&shard, &connection, &standing);
            let hub = shard.hub.borrow();
            if connection.outflow.is_blocked() && hub.counts(connection.seat).any() {
                shard.node.incidents.note(Incident::Blocked, &connection, &connection.peer);
            }
            blocked += u64::from(connection.outflow.is_blocked());
            largest = largest.max(hub.outbox(connection.seat).pending_bytes() as u64);
            subscriptions += hub.counts(connection.seat).all() as u64;
        }
        shard.links.tick(&shard, now);
        let stats = shard.stats();
        stats.blocked.store(blocked, Ordering::Relaxed);
        stats.largest_outbox.store(largest, Ordering::Relaxed);
        stats.subscriptions.store(subscriptions, Ordering::Relaxed);
        shard.enforce_memory_budget();
    }
}
