//! Counts the subscribers of the cluster. The [rosters](super::rosters) have those with a session. Any other ends with its node, so
//! a count asks that node until it has answered or is gone.

use std::time::{Duration, Instant};

use bytes::Bytes;
use carillon_hub::{SubscriptionKind, Tally};
use carillon_mesh::{NodeIncarnation, quic::Link};
use carillon_proto::peer::{Counts, Incarnation, Names, QueryRequest, query_request, reply, request};
use carillon_system::{clock, lock::lock};
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};

use super::ClusterNode;

/// Counts that run at the same time. Each needs one of the 256 streams to each peer, and leases need some, too.
pub(super) const COUNTS_AT_ONCE: usize = 64;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(10);

/// A first round of this length is repeated. The last one may take as long.
const LONG_ROUND: Duration = Duration::from_millis(400);

/// The interval at which a count checks a silent member: its link, its port, and the view.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(40);

/// How much longer than a lease a count waits: a silent member first loses its links, and at the end its subscribers move.
const BEYOND_LEASE: Duration = Duration::from_secs(2);

/// What a member is asked.
#[derive(Clone, Copy)]
pub(super) struct CountQuestion<'a> {
    pub(super) kind: SubscriptionKind,
    pub(super) names: &'a [Bytes],
    pub(super) wants_roster: bool,
}

/// Asks only whether a member is gone.
pub(super) const IS_THERE: CountQuestion<'_> =
    CountQuestion { kind: SubscriptionKind::Channel, names: &[], wants_roster: false };

/// The answer of each member that was asked; `None` if it is silent.
type Answers = [(NodeIncarnation, Option<Counts>)];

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

    /// How many subscribers have lost their node and not returned in time.
    pub fn subscribers_given_up(&self) -> u64 {
        self.rosters().given_up(clock::now_ns())
    }

    /// Counts the subscribers of these different names on all nodes. Without names, it asks every member whether it is there.
    pub fn count_everywhere(&self, kind: SubscriptionKind, names: Vec<Bytes>) -> BoxFuture<'_, Counted> {
        Box::pin(async move {
            let (until, mut is_first) = (Instant::now() + self.count_time_max(), true);
            loop {
                self.exchange_rosters(None).await;
                let (view, began, now) = (self.view(), Instant::now(), clock::now_ns());
                let tallies: Vec<Tally> =
                    names.iter().map(|name| self.rosters().tally(kind, name, now)).collect();
                let is_bound =
                    |member: &NodeIncarnation| tallies.iter().any(|one| one.bound_to.contains(member));
                let mut members: Vec<NodeIncarnation> = view.members.clone().into_iter().collect();
                if !names.is_empty() && members.iter().all(|member| self.rosters().knows(*member)) {
                    members.retain(is_bound);
                }
                let question = CountQuestion { kind, names: &names, wants_roster: false };
                let answers =
                    self.ask_members(members, question, until.saturating_duration_since(began)).await;
                let (counts, is_whole) = self.sum(&tallies, &answers);
                let gone =
                    answers.iter().filter(|(_, answer)| answer.as_ref().is_some_and(|one| one.is_gone));
                let gone: Vec<NodeIncarnation> = gone.map(|(member, _)| *member).collect();
                let is_settled =
                    answers.iter().flat_map(|(_, answer)| answer).any(|answer| answer.is_settled);

                // During a long wait for one node, subscribers may have moved to those that had answered.
                let is_outdated = std::mem::take(&mut is_first) && began.elapsed() >= LONG_ROUND
                    || self.view().epoch != view.epoch
                    || gone.iter().any(is_bound) && Instant::now() < until;
                if !is_outdated && (is_whole || Instant::now() >= until) {
                    let gone = is_whole.then(|| gone.into_iter().map(|(node, _)| node).collect());
                    return Counted { counts, gone, is_settled };
                }
                sleep(PAUSE).await;
            }
        })
    }

    /// The number for each name, and whether nothing is open. Otherwise all count that may be there. Too high is the safe side: the
    /// application's request then times out, which it can see.
    fn sum(&self, tallies: &[Tally], answers: &Answers) -> (Vec<u64>, bool) {
        let silent = || answers.iter().filter(|(_, answer)| answer.is_none()).map(|(member, _)| *member);
        let unknown = silent().filter(|member| !self.rosters().knows(*member)).count();
        let mut is_whole = silent().next().is_none() && !self.rosters().awaits_strangers(clock::now_ns());
        let of_name = |(index, tally): (usize, &Tally)| {
            let answers = answers.iter().flat_map(|(_, answer)| answer);
            let (count, moving) =
                tally.sum(answers.filter_map(|one| Some((*one.counts.get(index)?, one.sessions.get(index)))));
            is_whole &= moving == 0 && !tally.is_reconnecting;
            let bound =
                tally.bound_to.iter().filter(|owner| silent().any(|member| member == **owner)).count();
            count + moving + (bound + unknown) as u64
        };
        (tallies.iter().enumerate().map(of_name).collect(), is_whole)
    }

    /// Brings the rosters up to date for a list of names. Returns the nodes of 0.4.0, whose names they lack.
    pub async fn prepare_list(&self) -> Vec<u64> {
        let until = Instant::now() + self.count_time_max();
        loop {
            self.exchange_rosters(None).await;
            let is_asked = |member: &NodeIncarnation| {
                let rosters = self.rosters();
                !rosters.knows(*member) || rosters.has_bound(*member)
            };
            let members = self.view().members.into_iter().filter(is_asked).collect();
            let answers = self.ask_members(members, IS_THERE, Duration::ZERO).await;
            let (rosters, now) = (|| self.rosters(), clock::now_ns());
            let must_wait = answers.iter().any(|(_, answer)| answer.is_none())
                || rosters().awaits_strangers(now)
                || rosters().awaits_reconnects(now);
            if !must_wait || Instant::now() >= until {
                let there =
                    answers.iter().filter(|(_, answer)| answer.as_ref().is_none_or(|one| !one.is_gone));
                return there
                    .filter(|(member, _)| !rosters().knows(*member))
                    .map(|((node, _), _)| *node)
                    .collect();
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits for this time, and at least for a long round.
    async fn ask_members(
        &self,
        members: Vec<NodeIncarnation>,
        question: CountQuestion<'_>,
        time: Duration,
    ) -> Vec<(NodeIncarnation, Option<Counts>)> {
        // A count that asks nobody must not wait behind those that ask a silent node.
        let asks_others = members.iter().any(|(node, _)| *node != self.node());
        let (began, _turn) =
            (Instant::now(), if asks_others { Some(self.counts_at_once.acquire().await) } else { None });
        let time = time.saturating_sub(began.elapsed()).max(LONG_ROUND);
        let ask = async |member| (member, timeout(time, self.ask_member(member, question)).await.ok());
        join_all(members.into_iter().map(ask)).await
    }

    /// Waits for the answer of a member, or until it is gone.
    pub(super) async fn ask_member(&self, member: NodeIncarnation, question: CountQuestion<'_>) -> Counts {
        let (node, incarnation) = member;
        if node == self.node() {
            // Without a look at the core, whose thread must not be able to block a shard.
            return self.own_counts(question);
        }
        let asked = async {
            loop {
                if self.is_still_gone(member).await {
                    return gone();
                }
                let own = self.counts_of(member, question).await;
                if let Some(counts) = own.as_ref().filter(|counts| !counts.is_gone) {
                    self.rosters().note_alive(member);
                    return counts.clone();
                }
                // The fault may be between this node and the member only.
                let mut others = self.peers_in_view();
                others.retain(|link| link.peer.node != node);
                let answers = join_all(others.iter().map(|link| self.ask_peer(link, member, question))).await;
                if let Some(counts) = answers.iter().flatten().find(|counts| !counts.is_gone) {
                    self.rosters().note_alive(member);
                    return counts.clone();
                }
                if own.is_some() && answers.iter().all(Option::is_some) {
                    // A node without a lease may be the one that is cut off.
                    if self.clients.has_lease() {
                        self.rosters().note_ended(member, clock::now_ns());
                    }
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
        let was_gone = self.rosters().has_ended(member);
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
            return Some(if incarnation == self.incarnation() { self.own_counts(question) } else { gone() });
        }
        if let Some(link) = self.links.get(node) {
            return self.ask_peer(&link, member, question).await;
        }
        let (port, since) = self.links.lost(node)?;
        (self.is_lease_over(since) || port.is_closed(PAUSE).await).then(gone)
    }

    fn own_counts(&self, CountQuestion { kind, names, wants_roster }: CountQuestion<'_>) -> Counts {
        let counts = self.rosters().own_counts(kind, names, wants_roster, clock::now_ns());
        Counts { is_settled: self.clients.is_settled(), ..counts }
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
            kind: question.kind.number(),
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
