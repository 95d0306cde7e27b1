//! Exchanges the [rosters](carillon_hub::Rosters) with the other members, in *rounds*.
//!
//! A change is confirmed after a round with a majority, and a count begins with one. Two majorities share a node, so the count has the change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use carillon_hub::Rosters;
use carillon_mesh::{NodeIncarnation, Voters};
use carillon_proto::peer::{
    QueryRequest, RosterVersion, VERSION_WITH_ROSTERS, query_request::What, reply, request,
};
use carillon_system::{clock, lock::lock};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

use super::{
    ClusterNode,
    counts::{CHECK_INTERVAL, IS_THERE},
};

/// How long a round waits for members beyond the majority. Without one of them, a moving session can count twice.
const OTHERS_TIME_MAX: Duration = Duration::from_millis(250);

/// The rounds of a node. All who ask while a peer answers share its next one.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The number of the last round that somebody has asked for.
    wanted: watch::Sender<u64>,
    /// The last round of each peer.
    done: watch::Sender<BTreeMap<u64, u64>>,
    voters: Mutex<Voters>,
    view_changed: Notify,
}

impl Rounds {
    /// A view with these voters is installed. A new member needs all rosters.
    pub(super) fn follow(&self, voters: Voters) {
        *lock(&self.voters) = voters;
        self.view_changed.notify_one();
        self.ask();
    }

    fn ask(&self) -> u64 {
        self.wanted.send_modify(|round| *round += 1);
        *self.wanted.borrow()
    }
}

impl ClusterNode {
    pub(super) fn rosters(&self) -> MutexGuard<'_, Rosters> {
        lock(self.clients.rosters())
    }

    /// Ends when a majority has this node's roster, and this node has all that the majority knew at the call. Without a lease it ends
    /// at once: no client gets anything then.
    ///
    /// With `all_but`, it also waits briefly for every other member. A session that has just arrived there is not confirmed yet.
    pub async fn exchange_rosters(&self, all_but: Option<&[u64]>) {
        let (round, me, mut done) = (self.rounds.ask(), self.node(), self.rounds.done.subscribe());
        let has_majority = |done: &BTreeMap<u64, u64>| {
            lock(&self.rounds.voters).have_majority(|voter| voter == me || done.get(&voter) >= Some(&round))
        };
        while timeout(CHECK_INTERVAL, done.wait_for(has_majority)).await.is_err() && self.clients.has_lease()
        {
        }
        if let Some(silent) = all_but {
            let awaited: Vec<u64> = self
                .view()
                .members
                .into_keys()
                .filter(|node| *node != me && !silent.contains(node))
                .collect();
            let has_all =
                |done: &BTreeMap<u64, u64>| awaited.iter().all(|node| done.get(node) >= Some(&round));
            let _ = timeout(OTHERS_TIME_MAX, done.wait_for(has_all)).await;
        }
    }

    /// Runs the rounds with every other member.
    pub(super) async fn keep_rosters(self: Arc<Self>) {
        let (mut peers, mut running) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            tokio::select! {
                () = self.rounds.view_changed.notified() => {
                    let others = self.view().members.into_iter().filter(|(node, _)| *node != self.node());
                    running.extend(others.filter(|peer| peers.insert(*peer)).map(|peer| self.run_rounds(peer)));
                }
                Some(peer) = running.next() => {
                    peers.remove(&peer);
                }
            }
        }
    }

    /// Returns the peer when it has left the view.
    async fn run_rounds(&self, peer: NodeIncarnation) -> NodeIncarnation {
        let (mut wanted, mut held) = (self.rounds.wanted.subscribe(), Vec::new());
        let is_member = || lock(&self.view).has(peer.0, peer.1);
        while is_member() {
            let round = *wanted.borrow_and_update();
            let exchanged = async {
                while self.exchange_with(peer, &mut held).await.is_none() {
                    sleep(CHECK_INTERVAL).await;
                }
            };
            // Replies to PUBLISH count the subscribers of a silent member until it is known to be gone.
            let left = async {
                while is_member() {
                    sleep(CHECK_INTERVAL).await;
                    self.ask_member(peer, IS_THERE).await;
                }
            };
            tokio::select! {
                biased;
                () = exchanged => self.rounds.done.send_modify(|done| done.extend([(peer.0, round)])),
                () = left => break,
            }
            // The sender lives as long as this node.
            let _ = wanted.changed().await;
        }
        peer
    }

    /// One round. `held` are the copies that the peer had at its last answer.
    async fn exchange_with(&self, peer: NodeIncarnation, held: &mut Vec<RosterVersion>) -> Option<()> {
        let link = self.links.get(peer.0)?;
        if link.peer.version < VERSION_WITH_ROSTERS {
            // Counts ask all members while one has no roster.
            self.rosters().note_older(peer);
            return Some(());
        }
        let own = self.rosters().own_version();
        loop {
            let what = Some(What::Rosters(self.rosters().request(held, clock::now_ns())));
            let query = request::Kind::Query(QueryRequest { what, ..QueryRequest::default() });
            let Ok(reply::Kind::Rosters(answer)) = link.call(query, self.count_time_max()).await else {
                return None;
            };
            self.rosters().apply(&answer, clock::now_ns());
            *held = answer.held;
            let version_of =
                |owner| held.iter().find(|one| (one.node, one.incarnation) == owner).map(|one| one.version);
            // Without the member's own roster, this is its next process, which has forgotten the others, too.
            version_of(peer)?;
            let lacks_own = version_of((own.node, own.incarnation)).unwrap_or(0) < own.version;
            if !(answer.has_more || lacks_own && self.clients.has_lease()) {
                return Some(());
            }
        }
    }
}
