//! The task that stores a client's subscriptions and keeps them across connections.
//!
//! All subscriptions share one connection. At Carillon it [moves between nodes](crate::roaming), and the task only reports
//! that. If it ends, the task subscribes to all names again, and reports a gap. It sends changes without waiting for
//! earlier replies, unless such a reply decides what to send next.
//!
//! A server may close the connection because of a certain name. To protect the other subscriptions, the task
//! then subscribes separately to the names that it requested when the connection was lost.
//!
//! The same task drives the connection, so that a message passes through only one task from the socket to its
//! subscription.

mod commands;
mod names;
mod serve;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
    time::SystemTime,
};

pub(crate) use carillon_session::Name;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, sleep_until},
};

use crate::{
    ClientError, ConnectError, Connection, ConnectionLost, Event, Gap, GapCause,
    connection_settings::NEVER,
    dialer::{Dialer, Failed},
    driver::Driver,
    outlet::Outlet,
};
use names::Names;

/// If servers close the connection this many times in a row while only one subscription is requested, that
/// subscription is given up. With a lower number, a server that dies at the wrong moment would look like one
/// that rejects it.
const REJECTIONS_MAX: u32 = 3;

/// Requests of subscriptions.
#[derive(Debug)]
pub(crate) enum SubscriptionOrder {
    Subscribe { id: u64, wanted: Wanted },
    Unsubscribe { id: u64 },
}

/// A new subscription.
#[derive(Debug)]
pub(crate) struct Wanted {
    pub(crate) names: Vec<Name>,
    pub(crate) outlet: Outlet,
    /// Completed when all names are confirmed.
    pub(crate) done: Option<oneshot::Sender<Result<(), ClientError>>>,
    /// Timeout for that.
    pub(crate) patience: Duration,
}

#[derive(Debug)]
struct Sub {
    wanted: Wanted,
    deadline: Instant,
    missed: Option<Missed>,
    /// Number of connections that were lost while only this subscription was requested.
    rejections: u32,
}

/// The messages that a subscription may have missed.
#[derive(Debug)]
struct Missed {
    since: SystemTime,
    lost: ConnectionLost,
    /// The connection has only moved since then. A new one has no position.
    can_resume: bool,
    /// A gap up to `since` was reported.
    was_told: bool,
    /// Another gap follows it, which is not reported yet.
    has_more_gaps: bool,
    /// That no server is reachable was reported.
    is_unreachable: bool,
}

struct Subscriptions {
    dialer: Arc<Dialer>,
    orders: mpsc::UnboundedReceiver<SubscriptionOrder>,
    subs: HashMap<u64, Sub>,
    names: Names,
    /// The connection is between two nodes, or missed messages are arriving.
    is_moving: bool,
    /// Consecutive failed attempts and short connections.
    failures: u32,
    /// Subscriptions that were requested when a connection was lost or a command was rejected. They are
    /// requested one at a time to find the cause, the oldest first.
    suspects: BTreeSet<u64>,
    /// The only subscription whose names were requested last, if it was only one.
    alone: Option<u64>,
    last_error: Option<Arc<ConnectError>>,
    /// When the next subscription times out.
    deadline: Option<Instant>,
}

/// Starts the task. It ends when all senders of requests are dropped.
pub(crate) fn start(dialer: Arc<Dialer>, orders: mpsc::UnboundedReceiver<SubscriptionOrder>) {
    let task = Subscriptions {
        dialer,
        orders,
        subs: HashMap::new(),
        names: Names::default(),
        is_moving: false,
        failures: 0,
        suspects: BTreeSet::new(),
        alone: None,
        last_error: None,
        deadline: None,
    };
    tokio::spawn(task.run());
}

impl Subscriptions {
    async fn run(mut self) {
        loop {
            while self.subs.is_empty() {
                self.names = Names::default();
                // New subscriptions start without the failures of earlier ones.
                (self.failures, self.last_error) = (0, None);
                match self.orders.recv().await {
                    Some(order) => self.execute(order),
                    None => return,
                }
            }
            let Some((connection, driver)) = self.connect().await else { continue };
            (self.alone, self.last_error) = (None, None);
            let connected = Instant::now();
            let lost = serve::serve(&mut self, &connection, driver).await;
            let (asked, was_moving) = (self.names.lost(), std::mem::take(&mut self.is_moving));
            if let Some(lost) = lost {
                // A short connection counts as a failure: some servers accept connections and close them
                // again.
                let has_lasted = connected.elapsed() >= self.dialer.backoff.whole(self.failures);
                self.failures = if has_lasted { 0 } else { self.failures.saturating_add(1) };
                self.dialer.failed(&lost.endpoint.to_string());
                if !was_moving {
                    self.interrupted(&lost);
                }
                for missed in self.subs.values_mut().filter_map(|sub| sub.missed.as_mut()) {
                    (missed.can_resume, missed.was_told) = (false, false);
                }
                self.suspect(&asked, &lost);
            }
        }
    }

    /// Connects to a server; `None` when there are no subscriptions left.
    async fn connect(&mut self) -> Option<(Connection, Driver)> {
        let dialer = Arc::clone(&self.dialer);
        let mut attempt = Box::pin(attempt(Arc::clone(&dialer), dialer.backoff.after(self.failures)));
        while !self.subs.is_empty() {
            let deadline = self.deadline.unwrap_or_else(|| Instant::now() + NEVER);
            tokio::select! {
                order = self.orders.recv() => match order {
                    Some(order) => self.execute(order),
                    None => return None,
                },
                () = sleep_until(deadline) => self.expire_without_server(),
                result = &mut attempt => match result {
                    Ok(connected) => return Some(connected),
                    Err(failed) if failed.is_final => self.end_all(&ClientError::GivenUp(Arc::new(failed.error))),
                    Err(failed) => {
                        let error = Arc::new(failed.error);
                        self.tell_unreachable(&error);
                        self.last_error = Some(error);
                        self.failures = self.failures.saturating_add(1);
                        attempt = Box::pin(self::attempt(Arc::clone(&dialer), dialer.backoff.after(self.failures)));
                    }
                },
            }
        }
        None
    }

    fn execute(&mut self, order: SubscriptionOrder) {
        match order {
            SubscriptionOrder::Subscribe { id, wanted } => {
                self.names.want(id, &wanted.names);
                let deadline = Instant::now() + wanted.patience;
                self.deadline = Some(self.deadline.map_or(deadline, |other| other.min(deadline)));
                self.subs.insert(id, Sub { wanted, deadline, missed: None, rejections: 0 });
                self.confirm(id);
            }
            SubscriptionOrder::Unsubscribe { id } => self.forget(id),
        }
    }

    /// Obeys this order and those that wait behind it, so that they share a command.
    fn execute_all(&mut self, first: SubscriptionOrder) {
        self.execute(first);
        for _ in 0..self.orders.len() {
            let Ok(order) = self.orders.try_recv() else { break };
            self.execute(order);
        }
    }

    /// Removes a dropped subscription.
    fn forget(&mut self, id: u64) {
        self.suspects.remove(&id);
        if let Some(sub) = self.subs.remove(&id) {
            self.names.release(id, &sub.wanted.names);
        }
    }

    /// If all names of a subscription are confirmed, reports that it has started or continues. Reports a gap
    /// if missed messages will not arrive.
    fn confirm(&mut self, id: u64) {
        let Some(sub) = self.subs.get_mut(&id) else { return };
        if self.is_moving || !self.names.are_confirmed(&sub.wanted.names) {
            return;
        }
        if let Some(done) = sub.wanted.done.take() {
            // If nobody waits, the subscription was dropped, which sends its own request.
            let _ = done.send(Ok(()));
        }
        if let Some(mut missed) = sub.missed.take() {
            sub.wanted.outlet.tell(missed.gap(GapCause::Reconnected));
        }
    }

    /// The connection was lost: subscriptions may miss messages from now on.
    fn interrupted(&mut self, lost: &ConnectionLost) {
        for sub in self.subs.values_mut().filter(|sub| sub.wanted.done.is_none()) {
            sub.wanted.outlet.tell(Event::Interrupted(lost.clone()));
            let missed = sub.missed.get_or_insert_with(|| Missed {
                since: lost.complete_until,
                lost: lost.clone(),
                can_resume: true,
                was_told: false,
                has_more_gaps: false,
                is_unreachable: false,
            });
            // The application waits for the end of this interruption, too.
            missed.was_told = false;
        }
    }

    fn tell_unreachable(&mut self, error: &Arc<ConnectError>) {
        for sub in self.subs.values_mut() {
            if let Some(missed) = &mut sub.missed
                && !std::mem::replace(&mut missed.is_unreachable, true)
            {
                sub.wanted.outlet.tell(Event::Unreachable(Arc::clone(error)));
            }
        }
    }

    /// The connection was lost while names of these subscriptions were requested. If this happens repeatedly
    /// to a subscription that was requested alone, it is the cause. It must not disconnect the others for
    /// ever.
    fn suspect(&mut self, asked: &[u64], lost: &ConnectionLost) {
        self.suspects.extend(asked);
        let Some(alone) = self.alone.filter(|alone| asked.contains(alone)) else { return };
        let Some(sub) = self.subs.get_mut(&alone) else { return };
        sub.rejections += 1;
        if sub.rejections >= REJECTIONS_MAX {
            self.end(alone, ClientError::SubscriptionRejected(lost.clone()));
            // The cause is known, so the others need not wait.
            self.failures = 0;
        }
    }

    /// Ends the subscriptions that have timed out, each with an error that contains its timeout.
    fn expire(&mut self, error: impl Fn(Duration) -> ClientError) {
        let now = Instant::now();
        let is_late = |sub: &Sub| sub.wanted.done.is_some() && sub.deadline <= now;
        let late: Vec<u64> = self.subs.iter().filter(|(_, sub)| is_late(sub)).map(|(id, _)| *id).collect();
        for id in late {
            let patience = self.subs.get(&id).map_or(Duration::ZERO, |sub| sub.wanted.patience);
            self.end(id, error(patience));
        }
        let waiting = self.subs.values().filter(|sub| sub.wanted.done.is_some());
        self.deadline = waiting.map(|sub| sub.deadline).min();
    }

    fn expire_without_server(&mut self) {
        let (servers, last) = (self.dialer.servers(), self.last_error.clone());
        self.expire(|patience| ClientError::NoServer {
            patience,
            servers: servers.clone(),
            last: last.clone(),
        });
    }

    /// Ends a subscription with an error.
    fn end(&mut self, id: u64, error: ClientError) {
        if let Some(sub) = self.subs.get_mut(&id) {
            match sub.wanted.done.take() {
                Some(done) => drop(done.send(Err(error))),
                None => sub.wanted.outlet.end(error),
            }
        }
        self.forget(id);
    }

    fn end_all(&mut self, error: &ClientError) {
        for id in self.subs.keys().copied().collect::<Vec<_>>() {
            self.end(id, error.clone());
        }
    }
}

impl Missed {
    /// The gap from the last reported one until now.
    fn gap(&mut self, cause: fn(ConnectionLost) -> GapCause) -> Event {
        let (since, until) = (self.since, SystemTime::now());
        (self.since, self.was_told) = (until, true);
        Event::Gap(Gap { since, until, cause: cause(self.lost.clone()) })
    }
}

async fn attempt(dialer: Arc<Dialer>, pause: Duration) -> Result<(Connection, Driver), Failed> {
    sleep(pause).await;
    dialer.connect(Some(NEVER)).await
}
