//! Keeps this node's [roster](carillon_hub::Rosters) in step with its connections. A node that runs alone has none.

use std::{
    rc::Rc,
    sync::{MutexGuard, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use carillon_hub::{Presence, Rosters, Subscriber, SubscriptionKind};
use carillon_system::{chores, clock, lock::lock};

use crate::{CloseReason, Shard, access, connection::Connection, resume::relay};

/// The roster shows a host as silent after this time. A busy connection often owes an acknowledgement for a moment.
const SILENT_AFTER: Duration = Duration::from_secs(2);

impl Shard {
    /// Enters a new subscription. Its confirmation must follow.
    pub(super) fn enter_name(&self, connection: &Connection, kind: SubscriptionKind, name: &[u8]) {
        let Some(mut rosters) = self.rosters() else { return };
        let is_restoring =
            self.hub.borrow().is_replaying(connection.seat) && connection.publisher.get().is_some();
        set(&mut rosters, connection, if is_restoring { Presence::Restoring } else { Presence::Present });
        rosters.subscribe(connection.id, kind, name, clock::now_ns());
        self.withhold_for_round(connection);
    }

    /// The same for its end.
    pub(super) fn strike_name(&self, connection: &Connection, kind: SubscriptionKind, name: &[u8]) {
        if self.rosters().is_some_and(|mut rosters| rosters.unsubscribe(connection.id, kind, name)) {
            self.withhold_for_round(connection);
        }
    }

    /// A session has all its names here.
    pub(crate) fn note_restored(&self, connection: &Connection) {
        self.change_presence(connection, &[Presence::Restoring], Presence::Present);
    }

    /// The node cannot continue a session, which tries another one. The refusal confirms nothing, so it needs no round.
    pub(crate) fn note_sent_away(&self, connection: &Connection) {
        self.hub.borrow_mut().stop_withholding(connection.seat);
        if connection.publisher.get().is_some() {
            self.change_presence(connection, &[Presence::Present, Presence::Silent], Presence::Moving);
        }
    }

    /// The node has looked at the host of a connection.
    pub(crate) fn note_host(&self, connection: &Connection, now: Instant) {
        if connection.outflow.host_silence(now) >= SILENT_AFTER {
            self.change_presence(connection, &[Presence::Present], Presence::Silent);
        } else {
            self.change_presence(connection, &[Presence::Silent], Presence::Present);
        }
    }

    /// A connection ends. If this node is the cause, its session must go on counting.
    pub(crate) fn note_end(&self, connection: &Connection, reason: CloseReason) {
        let Some(mut rosters) = self.rosters() else { return };
        let may_move = connection.publisher.get().is_some()
            && (reason.lets_relay_move() || reason == CloseReason::ClientClosed);
        // A relay leaves a draining node by closing its side.
        let is_stranded = matches!(reason, CloseReason::Shutdown | CloseReason::Fenced)
            || reason == CloseReason::ClientClosed && self.is_draining.get();
        // A sidecar that has had no node for its client's QUIT sends it on a connection without subscriptions.
        let is_farewell = || {
            reason == CloseReason::Quit
                && connection.publisher.get().is_some()
                && !access::needs_auth(self, connection)
        };
        match rosters.presence(connection.id) {
            None if !is_farewell() => return,
            // After a gap, its library returns with a new session.
            Some(Presence::Moving) => return,
            Some(Presence::Restoring) if may_move => rosters.remove_entry(connection.id),
            Some(_) if may_move => {
                let is_stranded = is_stranded && relay::is_on_socket(connection);
                set(
                    &mut rosters,
                    connection,
                    if is_stranded { Presence::Stranded } else { Presence::Moving },
                );
                self.node.has_just_left.store(true, Relaxed);
            }
            _ => rosters.quit(connection.id, subscriber(connection, Presence::Quit), clock::now_ns()),
        }
        self.rounds.ask();
    }

    fn change_presence(&self, connection: &Connection, from: &[Presence], to: Presence) {
        if let Some(mut rosters) = self.rosters()
            && rosters.presence(connection.id).is_some_and(|presence| from.contains(&presence))
        {
            set(&mut rosters, connection, to);
            self.rounds.ask();
        }
    }

    fn rosters(&self) -> Option<MutexGuard<'_, Rosters>> {
        self.node.is_member.then(|| lock(&self.node.rosters))
    }
}

fn set(rosters: &mut Rosters, connection: &Connection, presence: Presence) {
    rosters.set(connection.id, subscriber(connection, presence), clock::now_ns());
}

fn subscriber(connection: &Connection, presence: Presence) -> Subscriber {
    let (session, generation) = connection.publisher.get().unwrap_or_default();
    let silence = match presence {
        Presence::Silent | Presence::Stranded => connection.outflow.host_silence(Instant::now()),
        _ => Duration::ZERO,
    };
    let outlives_node = generation > 0 && relay::is_on_socket(connection);
    let since = clock::now_ns().saturating_sub(silence.as_nanos() as u64);
    Subscriber { session, generation, outlives_node, presence, since }
}

/// Forgets the subscribers that nobody expects any longer. Runs on the first shard.
pub(crate) async fn expire(shard: Rc<Shard>) {
    let (node, mut interval) = (&shard.node, chores::every(chores::SECOND));
    loop {
        interval.tick().await;
        let subscribers = {
            let mut rosters = lock(&node.rosters);
            let before = rosters.own_version();
            let given_up = rosters.expire(clock::now_ns());
            if rosters.own_version() != before {
                shard.rounds.ask();
            }
            node.has_just_left.store(rosters.has_just_left(), Relaxed);
            given_up
        };
        if subscribers > 0 {
            tracing::warn!(
                subscribers,
                "subscribers have lost their node and not returned; counts now leave them out"
            );
        }
        while lock(&node.rosters).free_some() {
            tokio::task::yield_now().await;
        }
    }
}
