//! Counts the subscribers of the cluster: asks each member until it has answered or is gone. [`Census`](crate::census::Census) adds the answers.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use carillon_hub::SubscriptionKind;
use carillon_mesh::{Nanos, NodeIncarnation, quic::Link};
use carillon_proto::peer::{Counts, Incarnation, Names, QueryRequest, query_request, reply, request};
use carillon_system::{clock, lock::lock};
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};

use super::{ClusterNode, census::number_of};

/// Counts that run at the same time. Each needs one of the 256 streams to each peer, and leases need some, too.
pub(super) const COUNTS_AT_ONCE: usize = 64;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(10);

/// A first round of this length is repeated. The last one may take as long.
const LONG_ROUND: Duration = Duration::from_millis(400);

/// The interval at which a count checks a silent member: its link, its port, and the view.
const CHECK_INTERVAL: Duration = Duration::from_millis(40);

/// How much longer than a lease a count waits: a silent member first loses its links, and at the end its subscribers move.
const BEYOND_LEASE: Duration = Duration::from_secs(2);

/// Sidecars leave a silent member about this long before the nodes know that its lease has ended.
const HEAD_START: Nanos = 900_000_000;

/// The age at which the rosters are replaced.
const ROSTER_INTERVAL: Nanos = 1_000_000_000;

/// What a member is asked.
#[derive(Clone, Copy)]
pub(super) struct CountQuestion<'a> {
    pub(super) kind: SubscriptionKind,
    pub(super) names: &'a [Bytes],
    pub(super) wants_roster: bool,
}

/// The question for a roster with all names.
const ROSTER: CountQuestion<'_> =
    CountQuestion { kind: SubscriptionKind::Channel, names: &[], wants_roster: true };

/// The result of a count.
#[derive(Debug)]
pub struct Counted {
    /// The number of subscribers of each name.
    pub counts: Vec<u64>,
    /// The members whose process or lease has ended. `None` if the count timed out: its numbers are then estimates.
    pub gone: Option<Vec<u64>>,
    /// Whether any answer has [`Counts::is_settled`].
    pub is_settled: bool,
}

fn gone() -> Counts {
    Counts { is_gone: true, ..Counts::default() }
}

impl ClusterNode {
    /// The longest time that a count takes.
    pub fn count_time_max(&self) -> Duration {
        Duration::from_nanos(self.settings.times.lease) + BEYOND_LEASE
    }

    /// Learns which sessions each member has, while it can still tell. Called often in a cluster with resuming clients.
    pub(super) fn refresh_rosters(self: &Arc<Self>) {
        let now = clock::now_ns();
        if now < self.rosters_due.load(Relaxed) {
            return;
        }
        self.rosters_due.store(now + ROSTER_INTERVAL, Relaxed);
        for member in self.view().members {
            let own = Arc::clone(self);
            self.tasks().spawn("roster of a member", async move {
                let asked =
                    timeout(Duration::from_nanos(ROSTER_INTERVAL), own.ask_member(member, ROSTER)).await;
                if let Ok(answer @ Counts { is_gone: false, .. }) = asked {
                    lock(&own.census).note_records(member, &answer, clock::now_ns());
                }
            });
        }
    }

    /// Tells the other members which subscribers this node has left behind. It may have ended before they ask again.
    pub(super) async fn send_last_records(&self) {
        if !self.clients.has_resuming_clients() {
            return;
        }
        let Some(records) = self.own_counts(ROSTER).await.and_then(|counts| counts.records) else { return };
        let query = QueryRequest {
            what: Some(query_request::What::LastRecords(records)),
            of: Some(Incarnation { node: self.node(), incarnation: self.incarnation() }),
            ..QueryRequest::default()
        };
        let peers = self.peers_in_view();
        join_all(peers.iter().map(|link| link.call(request::Kind::Query(query.clone()), LONG_ROUND))).await;
    }

    /// How many subscribers have lost their node and not returned in time.
    pub fn subscribers_given_up(&self) -> u64 {
        lock(&self.census).given_up(clock::now_ns())
    }

    /// Counts the subscribers of these different names on all nodes.
    pub fn count_everywhere(&self, kind: SubscriptionKind, names: Vec<Bytes>) -> BoxFuture<'_, Counted> {
        Box::pin(async move {
            let (until, mut is_first) = (Instant::now() + self.count_time_max(), true);
            loop {
                let turn = self.counts_at_once.acquire().await;
                let left = until.saturating_duration_since(Instant::now());
                let (view, began) = (self.view(), clock::now_ns());
                let wants_roster = lock(&self.census).needs_rosters(began);
                let question = CountQuestion { kind, names: &names, wants_roster };
                let ask = async |member| {
                    (member, timeout(left.max(LONG_ROUND), self.ask_member(member, question)).await.ok())
                };
                let asked = join_all(view.members.clone().into_iter().map(ask)).await;
                drop(turn);
                let time = Duration::from_nanos(clock::now_ns() - began);
                let has_all = asked.iter().all(|(_, answer)| answer.is_some());
                let (gone, answers): (Vec<_>, Vec<_>) = asked
                    .into_iter()
                    .filter_map(|(member, answer)| Some((member, answer?)))
                    .partition(|(_, answer)| answer.is_gone);
                let is_settled = answers.iter().any(|(_, answer)| answer.is_settled);

                // During a long wait for one node, subscribers may have moved to those that had answered.
                let is_outdated =
                    std::mem::take(&mut is_first) && time >= LONG_ROUND || self.view().epoch != view.epoch;
                if has_all
                    && !is_outdated
                    && let Some(counts) = lock(&self.census).sum(names.len(), began, &answers)
                {
                    return Counted {
                        counts,
                        gone: Some(gone.into_iter().map(|((node, _), _)| node).collect()),
                        is_settled,
                    };
                }
                if Instant::now() >= until && !is_outdated {
                    return Counted {
                        counts: lock(&self.census).at_most(names.len(), began, &answers),
                        gone: None,
                        is_settled,
                    };
                }
                sleep(PAUSE).await;
            }
        })
    }

    /// Waits for the answer of a member, or until it is gone.
    async fn ask_member(&self, member: NodeIncarnation, question: CountQuestion<'_>) -> Counts {
        let (node, incarnation) = member;
        if node == self.node() {
            // Without a look at the core, whose thread must not be able to block a shard.
            return self.own_counts(question).await.unwrap_or_else(gone);
        }
        let asked = async {
            loop {
                if self.is_still_gone(member).await {
                    return gone();
                }
                let own = self.counts_of(member, question).await;
                if let Some(counts) = own.as_ref().filter(|counts| !counts.is_gone) {
                    return counts.clone();
                }
                // The fault may be between this node and the member only.
                let mut others = self.peers_in_view();
                others.retain(|link| link.peer.node != node);
                let answers = join_all(others.iter().map(|link| self.ask_peer(link, member, question))).await;
                if let Some(counts) = answers.iter().flatten().find(|counts| !counts.is_gone) {
                    return counts.clone();
                }
                let is_silent = self.links.lost(node).is_some_and(|(_, at)| self.is_lease_over(at));
                if own.is_some() && answers.iter().all(Option::is_some) {
                    lock(&self.census).note_gone(
                        member,
                        clock::now_ns().saturating_sub(if is_silent { HEAD_START } else { 0 }),
                    );
                    return gone();
                }
                sleep(CHECK_INTERVAL).await;
            }
        };
        let evicted = async {
            while lock(&self.view).has(node, incarnation) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            counts = asked => counts,
            () = evicted => gone(),
        }
    }

    /// Whether an earlier count has found a member gone, and nothing has changed since.
    async fn is_still_gone(&self, member: NodeIncarnation) -> bool {
        let was_gone = lock(&self.census).is_gone(member);
        match self.links.get(member.0) {
            Some(link) => was_gone && link.port().is_closed(PAUSE).await,
            None => was_gone,
        }
    }

    /// What this node finds out about a member without the help of others; `None` for nothing.
    pub(super) async fn counts_of(
        &self,
        member: NodeIncarnation,
        question: CountQuestion<'_>,
    ) -> Option<Counts> {
        let (node, incarnation) = member;
        if node == self.node() {
            let counts = self.own_counts(question).await?;
            return Some(if incarnation == self.incarnation() { counts } else { gone() });
        }
        if let Some(link) = self.links.get(node) {
            return self.ask_peer(&link, member, question).await;
        }
        let (port, since) = self.links.lost(node)?;
        (self.is_lease_over(since) || port.is_closed(PAUSE).await).then(gone)
    }

    async fn own_counts(&self, question: CountQuestion<'_>) -> Option<Counts> {
        let CountQuestion { kind, names, wants_roster } = question;
        let mut counts = self.clients.subscribers(kind, names.to_vec(), wants_roster).await?;
        lock(&self.census).add_stranded(&mut counts, kind, names, clock::now_ns());
        Some(counts)
    }

    /// Nobody extends the lease of a member without any link.
    fn is_lease_over(&self, link_lost: Instant) -> bool {
        link_lost.elapsed() >= Duration::from_nanos(self.settings.times.lease)
    }

    /// Asks a peer about a member, which is usually the peer itself. A peer whose process has ended reaches no member.
    async fn ask_peer(
        &self,
        link: &Link,
        (node, incarnation): NodeIncarnation,
        question: CountQuestion<'_>,
    ) -> Option<Counts> {
        let what = Some(query_request::What::Counts(Names { names: question.names.to_vec() }));
        let query = QueryRequest {
            kind: number_of(question.kind),
            wants_roster: question.wants_roster,
            what,
            of: Some(Incarnation { node, incarnation }),
            ..QueryRequest::default()
        };
        let ended = async {
            sleep(PAUSE + link.round_trip()).await;
            while !link.port().is_closed(CHECK_INTERVAL).await {
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            reply = link.call(request::Kind::Query(query), self.count_time_max()) => match reply {
                Ok(reply::Kind::Counts(counts)) => Some(counts),
                _ => None,
            },
            () = ended => Some(gone()),
        }
    }
}
