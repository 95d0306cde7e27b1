//! Runs the [`Core`](crate::Core): collects its inputs, and executes its outputs.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use carillon_mesh::{
    PlaneCommand, PlaneEvent, Staying,
    quic::{Link, PeerError},
};
use carillon_proto::peer::{HistoryRequest, reply, request};
use carillon_raft::{Outcome, RaftNode, WriteError};
use carillon_system::{clock, lock::lock};
use futures_util::{
    StreamExt as _,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use tokio::sync::{mpsc, oneshot};

use super::{ClusterNode, Membership};
use crate::core::{Condition, Ended, Facts, Input, LogChange, LogPositions, Output, successors};

/// Timeout for a transfer of leadership.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(2);

/// How long a stopping node waits to hear which messages another one keeps. Without an answer, it saves them itself.
const STAYING_TIME_MAX: Duration = Duration::from_secs(1);

/// Without a deadline, an input wakes the core.
const FAR: Duration = Duration::from_secs(3600);

/// The lateness is an average of about this many timers.
const LATENESS_TIMERS: u64 = 8;

/// Waits for the core's reply.
pub(super) type Asker = oneshot::Sender<reply::Kind>;

/// The coming results of the core's questions and writes. As tasks, each would wake the thread of the control plane.
type Results = FuturesUnordered<BoxFuture<'static, Option<Input<Asker>>>>;

impl ClusterNode {
    /// Keeps this node in the view as far as possible. Returns when it can no longer be a member.
    pub(super) async fn run_core(
        self: Arc<Self>,
        mut inbox: mpsc::UnboundedReceiver<Input<Asker>>,
        mut events: mpsc::UnboundedReceiver<PlaneEvent>,
    ) -> Ended {
        let Some(membership) = self.membership.get() else { return Ended::Removed };
        let mut results = Results::new();
        let (mut views, mut role) = (membership.raft.views(), membership.role.clone());
        let (mut progress, mut links) = (self.progress.clone(), self.links.subscribe());
        let (mut input, mut outputs) = (Input::Links, Vec::new());
        let (mut timer, mut timer_at) = (pin!(tokio::time::sleep(FAR)), None);
        role.mark_changed();
        loop {
            let (now, wake, wants_keys) = self.with_facts(membership, |facts| {
                let mut core = lock(&membership.core);
                core.handle(facts, input, &mut || rand::random_range(1..u64::MAX), &mut outputs);
                facts.keys.set_authority(core.read_authority(facts));
                *lock(&self.standing) = core.standing();
                (facts.now, core.next_wake(facts), core.wants_keys())
            });
            let execute = |output| self.execute(&membership.raft, output, &results);
            if let Some(ended) = outputs.drain(..).find_map(execute) {
                // The last question may report the end to the leader.
                self.tasks().spawn("last questions", results.count());
                return ended;
            }
            if std::mem::replace(&mut timer_at, wake) != wake || timer.is_elapsed() {
                let wait = wake.map_or(FAR, |at| Duration::from_nanos(at.saturating_sub(clock::now_ns())));
                timer.as_mut().reset(tokio::time::Instant::now() + wait);
            }
            input = tokio::select! {
                Some(result) = next_result(&mut results) => result,
                Some(view) = views.recv() => Input::View(view),
                Ok(()) = role.changed() => Input::Role,
                Ok(()) = links.changed() => Input::Links,
                Some(event) = events.recv() => Input::Plane(event),
                Ok(()) = progress.changed() => Input::Progress(*progress.borrow_and_update()),
                Some(input) = inbox.recv() => input,
                () = self.clients.keys().asked(), if wants_keys => Input::Wake,
                () = &mut timer => Input::Wake,
            };
            if let Some(late) = wake.and_then(|at| clock::now_ns().checked_sub(at.max(now))) {
                let before = self.lateness.load(Ordering::Relaxed);
                self.lateness
                    .store(((LATENESS_TIMERS - 1) * before + late) / LATENESS_TIMERS, Ordering::Relaxed);
            }
        }
    }

    /// Passes an input to the core, unless the member has ended.
    pub(super) fn input(&self, input: Input<Asker>) {
        let _ = self.inputs.send(input);
    }

    pub(super) fn with_facts<T>(&self, membership: &Membership, decide: impl FnOnce(&Facts<'_>) -> T) -> T {
        let raft = &membership.raft;
        // In this order: the state must be at least as new as the positions in the role.
        let (role, state) = (membership.role.borrow(), self.state().unwrap_or_default());
        let (links, slow_links) = (self.links.versions(), lock(&self.slow_links).clone());
        let holdings = Arc::clone(&self.holdings.borrow());
        let log = LogPositions { end: raft.log_end(), durable: raft.durable(), applied: raft.applied() };
        decide(&Facts {
            now: clock::now_ns(),
            unix_ms: clock::unix_ms(),
            renewal_slack: self.renewal_slack.load(Ordering::Relaxed),
            role: &role,
            state: &state,
            keys: self.clients.keys(),
            has_resuming_clients: self.clients.has_resuming_clients(),
            links: &links,
            slow_links: &slow_links,
            holdings: &holdings,
            write_time: raft.sync_times().write_time().as_nanos() as u64,
            lateness: self.lateness.load(Ordering::Relaxed),
            log,
            logs: raft.logs(),
        })
    }

    /// Returns the reason if the member has ended.
    fn execute(self: &Arc<Self>, raft: &RaftNode, output: Output<Asker>, results: &Results) -> Option<Ended> {
        match output {
            Output::Begin(incarnation) => {
                self.clients.keys().begin(self.node(), incarnation);
                self.rosters().begin((self.node(), incarnation), clock::now_ns());
                let _ = self.plane.send(PlaneCommand::Begin { node: self.node(), incarnation });
            }
            Output::Install { view, voters, voters_at_entry } => {
                self.rosters().follow_view(view.members.clone(), clock::now_ns());
                if std::mem::replace(&mut *lock(&self.view), view.clone()) != view {
                    Self::count(&self.counters.views);
                    let members = self.state().unwrap_or_default().names_of(view.members.keys());
                    tracing::info!(epoch = view.epoch, members, "view");
                }
                self.rounds.follow(voters.clone());
                let _ = self.plane.send(PlaneCommand::Install { view, voters, voters_at_entry });
            }
            Output::GiveUp(peer) => drop(self.plane.send(PlaneCommand::GiveUp(peer))),
            Output::Prolong(until) => {
                self.clients.prolong(until);
                self.rosters().note_lease(until);
            }
            Output::KeepRecent => self.clients.expect_resuming_clients(),
            Output::Open => {
                self.clients.open();
                let view = self.view();
                tracing::info!(
                    epoch = view.epoch,
                    members = view.members.len(),
                    "in the view: ready for clients"
                );
            }
            Output::Fence(why) => self.fence(&why),
            Output::Show(condition) => self.set_condition(condition),
            Output::Ask { to, request, time_max, pending } => {
                let node = Arc::clone(self);
                results.push(Box::pin(async move {
                    Some(Input::Reply(pending, node.ask(to, request, time_max).await))
                }));
            }
            Output::Reply(asker, reply) => drop(asker.send(reply)),
            Output::Write(change, pending) => {
                let raft = raft.clone();
                results.push(Box::pin(async move {
                    Some(Input::Written(pending, raft.unless_stopped(write(&raft, change)).await?))
                }));
            }
            Output::AwaitApplied { index, time_max } => {
                let (node, raft) = (Arc::clone(self), raft.clone());
                results.push(Box::pin(async move {
                    raft.has_applied(index, time_max).await.then(|| {
                        let nearest = node.links.all().iter().map(Link::round_trip).min().unwrap_or_default();
                        let own_delay = (raft.sync_times().write_time() + nearest).as_nanos() as u64;
                        Input::Applied { index, own_delay }
                    })
                }));
            }
            // Some may have left.
            Output::Read(readers, now_ms) => readers.into_iter().for_each(|reader| _ = reader.send(now_ms)),
            Output::Transfer(successor) => {
                let raft = raft.clone();
                self.tasks().spawn("transfer of leadership", async move {
                    raft.transfer_leadership(successor).await
                });
            }
            Output::NoteDurable { node, index } => raft.logs().note(node, index),
            Output::LogAccepted => raft.entered(),
            Output::Elected => Self::count(&self.counters.elections_won),
            Output::Evicted => Self::count(&self.counters.evictions),
            Output::Left { .. } => self.left.notify_one(),
            Output::End(ended) => return Some(ended),
        }
        None
    }

    /// Fences this node: stops deliveries, acknowledgements and replies.
    fn fence(&self, why: &str) {
        let clients = self.clients.count();
        self.clients.fence();
        // Ends the requests about keys of these clients.
        self.clients.keys().begin(self.node(), 0);
        let _ = self.plane.send(PlaneCommand::Fence);
        if *self.condition.borrow() == Condition::Draining {
            // The node's clients must go in any case, and the other nodes may be stopping, too.
            tracing::debug!(why, "the lease of the stopping node has ended");
            return tracing::info!(clients, "left the view");
        }
        Self::count(&self.counters.fences);
        tracing::warn!(
            why,
            clients,
            "fenced: disconnected all clients and closed the port until this node is back in the view"
        );
    }

    /// Asks a node. If a lease is late, Raft checks whether the leader's process has ended.
    async fn ask(
        &self,
        to: u64,
        request: request::Kind,
        time_max: Duration,
    ) -> Result<reply::Kind, PeerError> {
        let raft = self.raft.get().filter(|_| matches!(request, request::Kind::Lease(_)));
        let mut answer = pin!(self.call(to, request, time_max));
        let Some(raft) = raft else { return answer.await };
        let round_trip = self.links.get(to).map_or_default(|link| link.round_trip());
        match tokio::time::timeout((self.settings.renewal / 2).max(2 * round_trip), &mut answer).await {
            Ok(answer) => answer,
            Err(_) => tokio::join!(answer, raft.replace_ended_leader()).0,
        }
    }

    /// Starts to drain, which is the last condition. Returns when another node leads, if one can.
    pub async fn drain(&self) {
        if let Some(warning) = self.warning_of_stop() {
            tracing::warn!("{warning}");
        }
        self.condition.send_replace(Condition::Draining);
        self.input(Input::Drain);
        if let Some(membership) = self.membership.get()
            && successors(&self.role(), &self.view()).next().is_some()
        {
            let mut role = membership.role.clone();
            let follows = role.wait_for(|role| !role.is_leader && role.leader.is_some());
            let _ = tokio::time::timeout(TRANSFER_TIME_MAX, follows).await;
        }
    }

    /// Leaves the view gracefully, after the clients are disconnected and all replies are sent. [`run`](Self::run) must continue meanwhile.
    pub async fn leave(&self) {
        if self.incarnation() == 0 {
            return;
        }
        // The others must know which subscribers it leaves behind.
        let _ = tokio::time::timeout(STAYING_TIME_MAX, self.exchange_rosters(None)).await;
        self.input(Input::Leave { is_final: self.settings.is_ephemeral });
        tokio::select! {
            () = self.left.notified() => {}
            () = self.inputs.closed() => {}
        }
    }

    /// Asks the other voters which messages they keep after this node's stop. Call it after [`drain`](Self::drain).
    pub async fn staying(&self) -> Staying {
        let ask = async |voter: u64| {
            let request = request::Kind::History(HistoryRequest { epoch: 0, is_for_stop: true });
            match self.links.get(voter)?.call(request, STAYING_TIME_MAX).await {
                Ok(reply::Kind::History(history)) => Some((voter, history)),
                _ => None,
            }
        };
        join_all(self.role().voters.all().iter().copied().map(ask)).await.into_iter().flatten().collect()
    }
}

/// The next result for the core; `None` if nothing is pending.
async fn next_result(results: &mut Results) -> Option<Input<Asker>> {
    results.filter_map(std::future::ready).next().await
}

async fn write(raft: &RaftNode, change: LogChange) -> Result<Outcome, WriteError> {
    match change {
        LogChange::State(command) => return raft.write(command).await,
        LogChange::ReadIndex => return raft.read_index().await.map(Outcome::At),
        LogChange::AddLearner(node) => {
            let name = raft.state().borrow().name_of(node).to_owned();
            raft.add_learner(node, name).await?;
        }
        LogChange::Voters(voters) => raft.set_voters(voters, true).await?,
        LogChange::RemoveLearner(node) => raft.remove_learner(node).await?,
    }
    Ok(Outcome::Done)
}
