//! The timers of the data plane.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use carillon_system::{chores, clock};

use crate::{
    Lag, Nanos,
    plane::{FirstShard, Plane},
};

/// Interval at which clients with message numbers get the node's position, if it has moved. Messages of other
/// channels move it, too: with an old position, a client would later treat them as lost.
const POSITION_INTERVAL: Nanos = 1_000_000_000;

impl<S: FirstShard> Plane<S> {
    /// Completes publishes at the end of their grace period.
    pub(crate) async fn keep_deadlines(self: Rc<Self>) {
        loop {
            let deadline = self.state.borrow().exchange.outbound().deadline();
            let Some(deadline) = deadline else {
                self.deadline.notified().await;
                continue;
            };
            // Waits at least a fraction of the grace period: the next deadlines are close, and most publishes
            // complete before theirs.
            let wait = Duration::from_nanos(deadline.saturating_sub(clock::now_ns()));
            self.deadline_sleeps.set(true);
            tokio::time::sleep(wait.max(Duration::from_nanos(self.settings.grace / 10))).await;
            self.deadline_sleeps.set(false);
            self.complete();
        }
    }

    /// Sends the acknowledgements that no message has taken along in time.
    pub(crate) async fn release_acks(self: Rc<Self>) {
        loop {
            let changed = self.release_changed.notified();
            let Some(release) = self.release.get() else {
                changed.await;
                continue;
            };
            let wait = Duration::from_nanos(release.saturating_sub(clock::now_ns()));
            if tokio::time::timeout(wait, changed).await.is_err() {
                self.release.set(None);
                self.holds_acks.set(false);
                self.state.borrow().streams.acknowledge();
            }
        }
    }

    /// Checks for lagging peers and old messages.
    pub(crate) async fn tick(self: Rc<Self>) {
        let mut interval = chores::every(chores::QUARTER);
        let (mut position_sent, mut warned) = (0, BTreeSet::new());
        loop {
            interval.tick().await;
            let now = clock::now_ns();
            let mut state = self.state.borrow_mut();
            if self.shard.take_demand_for_recent() {
                state.exchange.keep_recent(now);
            }
            let links = state.exchange.view().members.keys().filter_map(|node| self.links.get(*node));
            let round_trips: Vec<_> = links
                .map(|link| {
                    (link.shortest_round_trip().as_nanos() as u64, link.round_trip().as_nanos() as u64)
                })
                .collect();
            state.exchange.set_round_trips(&round_trips);
            state.exchange.tick(now);
            self.warn_of_lags(
                state.exchange.lags(now),
                state.exchange.outbound().is_congested(),
                &mut warned,
            );
            state.exchange.events(now).for_each(|event| self.outlet.tell(event));
            self.outlet.hold(state.exchange.holdings(now));
            drop(state);
            self.end_streams_to_given_up();
            if now.saturating_sub(position_sent) >= POSITION_INTERVAL {
                position_sent = now;
                self.tell_position();
            }
        }
    }

    /// Reports the lag of the peers, and logs a warning long before one must leave the view. `warned`
    /// contains the peers with a warning. In a congestion, no peer is the cause.
    fn warn_of_lags(
        &self,
        lags: impl Iterator<Item = (u64, Lag)>,
        is_congested: bool,
        warned: &mut BTreeSet<u64>,
    ) {
        let lags: BTreeMap<u64, Lag> = lags.collect();
        warned.retain(|node| lags.get(node).is_some_and(|lag| lag.time > 0));
        for (node, lag) in lags.iter().filter(|(_, lag)| lag.time >= self.settings.eviction / 4) {
            if !is_congested && warned.insert(*node) {
                let (messages, ms) = (lag.messages, lag.time / 1_000_000);
                let limit_ms = self.settings.eviction / 1_000_000;
                tracing::warn!(
                    peer = self.name_of(*node),
                    messages,
                    ms,
                    limit_ms,
                    "a peer is lagging: it must leave the view if it stays behind the other nodes until the limit"
                );
            }
        }
        self.outlet.show(lags);
    }
}
