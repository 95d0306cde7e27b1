//! What the leader remembers during its term: leases, departures, and the rounds in which it evicts members and changes the voters.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use carillon_mesh::{Nanos, NodeIncarnation, View};
use carillon_proto::peer::{AccuseRequest, LeaseReply, LeaseRequest, Refusal, ViewChangeRequest, request};
use carillon_raft::{Command, Outcome, WriteError};

use super::{
    Context, Facts, LogChange, Output, PendingWrite, Question, SlowLeader, Views,
    absences::Absences,
    autopilot, is_removed,
    judge::{Decision, Evidence, Judge},
    lease::{Asking, Denial, LeaderLeases},
    leavers::Leavers,
    questions,
    reports::Reports,
    slow_leader::may_be_faster,
    successors,
    views::to_wire,
};

/// Interval of the leader's checks.
const ROUND: Nanos = 100_000_000;

/// What follows a write. It can end after the term in which it began.
#[derive(Debug)]
pub(super) enum Purpose<A> {
    /// A new node becomes a member.
    Admit(A),
    /// The new member with this id gets the log.
    Replicate(A, u64),
    Enter {
        asker: A,
        key: NodeIncarnation,
        log_end: u64,
    },
    /// A node has entered with an older disk, and leaves again.
    Reject {
        asker: A,
        node: u64,
        reason: String,
    },
    Leave(A),
    /// `now_ms` is the time of the entry, and `bytes` what it was charged.
    Keys {
        asker: A,
        now_ms: u64,
        bytes: usize,
    },
    /// A round to the voters.
    Read {
        asker: A,
        now_ms: u64,
        began: Nanos,
    },
    Users(A),
    Round {
        term: u64,
    },
    Probe,
}

/// The write of a round.
#[derive(Clone, Copy, Debug)]
enum Duty {
    Evict { node: u64, is_new: bool },
    Autopilot,
}

/// The leader's state, for one term.
#[derive(Debug)]
pub(super) struct Leader {
    leases: LeaderLeases,
    reports: Reports,
    judge: Judge,
    /// Before this time it does not step aside: it has just tried, or has not heard all members.
    next_transfer: Nanos,
    absences: Absences,
    next_round: Nanos,
    /// At the last round, every member had a fresh lease and there was nothing to write.
    is_calm: bool,
    /// One at a time, so that the next one sees the result.
    duty: Option<Duty>,
    /// Evictions that have been logged: a leader that has lost its majority retries until it notices.
    announced: BTreeSet<NodeIncarnation>,
    /// How far each node must have applied the log to know of its last entry into the view; the maximum while that is being written. A request
    /// from before would replace the incarnation with which the node is about to serve.
    entries: BTreeMap<u64, u64>,
    leavers: Leavers,
    /// Until this time, answers report that the cluster has resuming clients. Every serving member asks before then.
    resuming_until: Nanos,
}

impl Leader {
    /// Starts or ends a term as the leader.
    pub(super) fn follow_role<A>(
        leader: &mut Option<Self>,
        slowness: &mut SlowLeader,
        cx: &mut Context<'_, A>,
    ) {
        let Facts { role, now, state, .. } = *cx.facts;
        if !role.is_leader {
            if leader.take().is_some() {
                tracing::info!(leader = role.leader.map(|node| state.name_of(node)), "no longer the leader");
            }
        } else if leader.as_ref().is_none_or(|leader| leader.leases.term() != role.term) {
            tracing::info!(
                term = role.term,
                voters = state.names_of(role.voters.all().iter()),
                "this node leads"
            );
            let (node, times) = (cx.settings.node, cx.settings.times);
            *leader = Some(Self {
                leases: LeaderLeases::new(node, role.term, times, now),
                reports: Reports::new(node, times, role.last_log_index),
                judge: Judge::default(),
                next_transfer: now + times.eviction / 2,
                absences: Absences::default(),
                next_round: now,
                is_calm: false,
                duty: None,
                announced: BTreeSet::new(),
                entries: BTreeMap::new(),
                leavers: Leavers::default(),
                resuming_until: 0,
            });
            slowness.begin(times.eviction, now);
            cx.outputs.push(Output::Elected);
        }
    }

    pub(super) fn leases(&self) -> &LeaderLeases {
        &self.leases
    }

    /// The [capacity](Reports::capacity) and the [room](Reports::room) for keys.
    pub(super) fn sizes(&self, facts: &Facts<'_>) -> (Option<u64>, u64) {
        (self.reports.capacity(facts), self.reports.room(facts))
    }

    /// See [`Reports::rest_percent`].
    pub(super) fn rest_percent(&self, now: Nanos) -> u64 {
        self.reports.rest_percent(now)
    }

    /// When the next round must happen. In a calm cluster it waits for the requests for leases, which come within `renewal_max`.
    pub(super) fn next_wake(&self, renewal_max: Nanos) -> Nanos {
        self.next_round + if self.is_calm { renewal_max.saturating_sub(ROUND) } else { 0 }
    }

    /// Makes the next round due.
    pub(super) fn hurry(&mut self) {
        (self.next_round, self.is_calm) = (0, false);
    }

    /// Performs a round, if it is due.
    pub(super) fn proceed<A>(&mut self, slowness: &mut SlowLeader, cx: &mut Context<'_, A>) {
        let Facts { role, state, now, .. } = *cx.facts;
        if now < self.next_round {
            return;
        }
        self.next_round = now + ROUND;
        self.reports.advance(role, &state.view, now);
        self.leases.note_voters(role.voters_index, role.voters_term, role.last_applied, now);
        self.leases.forget(&state.view, &role.voters, now);
        self.announced.retain(|(node, incarnation)| state.view.has(*node, *incarnation));
        self.leavers.forget(state);
        let expired = self.find_expired(cx);
        let mut evidence = self.reports.evidence(cx.facts);
        evidence.condemned = self.leases.condemned(&state.view).map(|(node, _)| node).collect();
        self.judge(&evidence, cx);
        if self.reports.lags(cx.facts.log.applied, now) || cx.facts.write_time >= cx.settings.times.eviction {
            self.step_down(&evidence, "it does not keep up with the log", cx);
        } else if slowness.is_too_slow(self.is_unfit(&evidence, cx), cx.settings.times.eviction, now) {
            self.step_down(&evidence, "it is slow or out of reach for other nodes", cx);
        } else if self.reports.has_small_volume(cx.settings.node, cx.facts)
            && self
                .successor(&evidence, cx.facts)
                .is_some_and(|next| !self.reports.has_small_volume(next, cx.facts))
        {
            self.step_down(&evidence, "its volume has less space than those of other nodes", cx);
        }
        if self.duty.is_some() {
            return;
        }
        let next = expired
            .map(|key| self.evict(key, cx.facts.state.name_of(key.0)))
            .or_else(|| self.run_autopilot(cx));
        self.is_calm =
            next.is_none() && evidence.complaints.is_empty() && self.leases.are_fresh(&state.view, now);
        if let Some((duty, change)) = next {
            self.duty = Some(duty);
            cx.outputs.push(Output::Write(change, PendingWrite(Purpose::Round { term: role.term })));
        }
    }

    /// A member of the view whose lease has certainly expired. Asks the voters about those whose lease may have.
    fn find_expired<A>(&mut self, cx: &mut Context<'_, A>) -> Option<NodeIncarnation> {
        let Facts { role, state, now, .. } = *cx.facts;
        let mut expired = None;
        for member in self.leases.overdue(&state.view, now) {
            if self.leases.has_expired(member, &role.voters) {
                self.leases.condemn(member, "the node did not ask for a lease within the eviction time");
                expired = expired.or(Some(member));
                continue;
            }
            for voter in questions::reachable_voters(cx) {
                let question = Question::LastVouch { member, voter, asked: now };
                questions::ask(voter, question, request::Kind::LastVouch(to_wire(member)), cx);
            }
        }
        expired
    }

    /// A voter, asked at this time, has not vouched for a member within `ago` before its answer.
    pub(super) fn note_quiet(
        &mut self,
        member: NodeIncarnation,
        voter: u64,
        (asked, ago): (Nanos, Nanos),
        facts: &Facts<'_>,
    ) {
        self.leases.note_quiet(member, voter, facts.now.saturating_sub(ago)..asked);
        if self.leases.has_expired(member, &facts.role.voters) {
            self.hurry();
        }
    }

    /// Executes what the judge rules.
    fn judge<A>(&mut self, evidence: &Evidence, cx: &mut Context<'_, A>) {
        let Facts { role, state, .. } = *cx.facts;
        match self.judge.rule(evidence, cx.settings.node, role.last_log_index, &role.voters) {
            None => {}
            Some(Decision::Try) => {
                cx.outputs
                    .push(Output::Write(LogChange::State(Command::NOTHING), PendingWrite(Purpose::Probe)));
            }
            Some(Decision::Condemn(node, suspect)) => {
                let reason = suspect.reason(state);
                tracing::warn!(
                    node = state.name_of(node),
                    reason,
                    "removing a node from the view: its lease is not extended"
                );
                self.leases.condemn((node, state.view.members[&node]), &reason);
            }
            Some(Decision::HandOver(suspect)) => self.step_down(evidence, &suspect.reason(state), cx),
        }
    }

    /// The write of a probe has ended.
    pub(super) fn end_probe(&mut self, is_committed: bool) {
        if is_committed { self.hurry() } else { self.judge.abandon_probe() }
    }

    /// Whether this leader can grant no lease, is not in the view, makes changes slow for most members, or has poor links to a majority.
    fn is_unfit<A>(&self, evidence: &Evidence, cx: &Context<'_, A>) -> bool {
        let (Facts { role, state, now, .. }, me) = (*cx.facts, cx.settings.node);
        let is_far = !role.voters.have_majority(|voter| !evidence.is_poor(me, voter));
        let is_nearer = |successor: u64| evidence.poor_links_of(successor) < evidence.poor_links_of(me);
        // Busy hosts make changes slow and links poor, whichever node leads.
        let successor = self
            .successor(evidence, cx.facts)
            .filter(|successor| may_be_faster(self.reports.lateness_of(*successor), cx.facts.lateness));
        self.leases.own_until(&role.voters, now) <= now
            || !state.view.members.contains_key(&me)
            || successor
                .is_some_and(|successor| self.reports.are_changes_slow(now) || is_far && is_nearer(successor))
    }

    /// Transfers leadership, unless the next leader's disk would make the election slow.
    fn step_down<A>(&mut self, evidence: &Evidence, reason: &str, cx: &mut Context<'_, A>) {
        let now = cx.facts.now;
        let is_fit = |successor: u64| {
            cx.facts.links.contains_key(&successor) && !self.reports.has_slow_disk(successor)
        };
        if now >= self.next_transfer && self.successor(evidence, cx.facts).is_some_and(is_fit) {
            self.next_transfer = now + cx.settings.times.eviction;
            tracing::warn!(reason, "this node should not lead");
            self.hand_over(cx);
        }
    }

    /// Transfers leadership, if another node can take it.
    pub(super) fn hand_over<A>(&self, cx: &mut Context<'_, A>) {
        if let Some(successor) = self.successor(&self.reports.evidence(cx.facts), cx.facts) {
            tracing::info!(to = cx.facts.state.name_of(successor), "transferring leadership");
            cx.outputs.push(Output::Transfer(successor));
        }
    }

    /// The best next leader.
    fn successor(&self, evidence: &Evidence, facts: &Facts<'_>) -> Option<u64> {
        let Facts { role, state, .. } = *facts;
        successors(role, &state.view).max_by_key(|voter| {
            let (has_link, has_quick_disk) =
                (role.reachable.contains(voter), !self.reports.has_slow_disk(*voter));
            (
                has_link,
                has_quick_disk,
                !self.reports.has_small_volume(*voter, facts),
                Reverse(evidence.poor_links_of(*voter)),
                may_be_faster(self.reports.lateness_of(*voter), facts.lateness),
                role.matched.get(voter),
                *voter,
            )
        })
    }

    fn evict(&mut self, (node, incarnation): NodeIncarnation, name: &str) -> (Duty, LogChange) {
        let is_new = self.announced.insert((node, incarnation));
        if is_new {
            tracing::warn!(node = name, "removing a node from the view: its lease has expired");
        }
        (
            Duty::Evict { node, is_new },
            LogChange::State(Command::Leave { node, incarnation, by_itself: false }),
        )
    }

    fn run_autopilot<A>(&mut self, cx: &Context<'_, A>) -> Option<(Duty, LogChange)> {
        let Facts { role, state, links, now, .. } = *cx.facts;
        if role.last_applied < self.reports.inherited() {
            // The leader would take members that it does not know yet for removed ones.
            return None;
        }
        let absent = self.absences.dead(state, &links.keys().copied().collect(), now, cx.settings.dead_after);
        let step = autopilot::next_step(cx.settings.node, state, role, &absent, &self.leavers)?;
        let is_early = match step {
            LogChange::RemoveLearner(node) => self.leavers.needs_log(node, &self.reports, cx),
            _ => autopilot::must_wait(&step, role, &self.reports.serving()),
        };
        if is_early {
            return None;
        }
        let nodes = match &step {
            LogChange::Voters(voters) => cx.facts.state.names_of(voters),
            LogChange::AddLearner(node)
            | LogChange::RemoveLearner(node)
            | LogChange::State(Command::Remove { node }) => cx.facts.state.names_of([node]),
            _ => String::new(),
        };
        tracing::info!(nodes, ?step, "autopilot");
        Some((Duty::Autopilot, step))
    }

    /// The write of a round has ended.
    pub(super) fn end_duty<A>(&mut self, result: Result<Outcome, WriteError>, cx: &mut Context<'_, A>) {
        let Some(duty) = self.duty.take() else { return };
        if result.is_ok() {
            self.hurry();
        }
        match (duty, result) {
            (Duty::Evict { .. }, Ok(_)) => cx.outputs.push(Output::Evicted),
            (Duty::Evict { node, is_new: true }, Err(error)) => {
                tracing::warn!(node = cx.facts.state.name_of(node), %error, "the removal of a node failed; retrying");
            }
            (Duty::Evict { .. }, Err(_))
            | (Duty::Autopilot, Ok(_) | Err(WriteError::InProgress | WriteError::NotLeader(_))) => {}
            (Duty::Autopilot, Err(error)) => tracing::warn!(%error, "the autopilot's step failed; retrying"),
        }
    }

    /// Answers a member that asks for its lease.
    pub(super) fn grant<A>(
        &mut self,
        request: LeaseRequest,
        views: &Views,
        cx: &mut Context<'_, A>,
    ) -> Result<LeaseReply, Refusal> {
        let Facts { role, state, log, now, .. } = *cx.facts;
        let LeaseRequest { node, incarnation, echo_ns: echo, voters_index, can_ask_voters, epoch, .. } =
            request;
        if request.term != role.term {
            return Err(Refusal::temporary("this node is not the leader in that term"));
        }
        cx.outputs.push(Output::NoteDurable { node, index: request.kept });
        self.leases.note_voters(role.voters_index, role.voters_term, role.last_applied, now);
        if request.has_resuming_clients {
            self.resuming_until = now + cx.settings.times.lease;
        }
        let (by, is_in_view) = ((node, incarnation), state.view.has(node, incarnation));
        let is_completing = request.is_completing || epoch < state.view.epoch;
        if is_in_view {
            self.reports.note_request(request, now);
        }
        let may_lack_messages = is_completing || self.reports.may_lack_messages(by, now);
        let may_be_evicted = role.last_applied < self.reports.inherited();
        let asking = Asking { by, echo, voters_index, may_lack_messages, can_ask_voters, may_be_evicted };
        let grant = self.leases.request(asking, &state.view, &role.voters, now);
        Ok(LeaseReply {
            stamp_ns: now,
            epoch: state.view.epoch,
            is_in_view,
            is_member: !is_removed(node, state, role.last_applied),
            refusal: grant.as_ref().err().map_or_default(Denial::to_string),
            is_condemned: matches!(grant, Err(Denial::Condemned(_))),
            lease_ns: grant.unwrap_or_default(),
            leader: cx.settings.node,
            kept: log.durable,
            has_resuming_clients: now < self.resuming_until,
            condemned: self.leases.condemned(&state.view).map(to_wire).collect(),
            views: views.after(epoch),
        })
    }

    /// Records a report about a lagging member. Publishers may be waiting for the decision.
    pub(super) fn note_lag(&mut self, report: &AccuseRequest, view: &View, now: Nanos) {
        if self.reports.note_accusation(report, view, now) {
            self.hurry();
        }
    }

    /// Decides whether a node that has applied the log up to here may enter the view now; otherwise it asks again.
    pub(super) fn begin_entry(&mut self, node: u64, applied: u64, facts: &Facts<'_>) -> Result<(), Refusal> {
        if let Some(lag) = self.reports.lag_at_entry(applied, facts.write_time, facts.now) {
            return Err(Refusal::untouched(lag));
        }
        if self.entries.get(&node).is_some_and(|index| applied < *index) {
            return Err(Refusal::untouched("an earlier request of the node waits for the disks"));
        }
        self.entries.insert(node, u64::MAX);
        Ok(())
    }

    /// The write after [`begin_entry`](Self::begin_entry) has ended, within a log of this length.
    pub(super) fn end_entry(&mut self, node: u64, log_end: u64) {
        self.entries.insert(node, log_end);
    }

    /// Decides whether a member may leave gracefully now; otherwise it asks again.
    pub(super) fn let_leave<A>(
        &mut self,
        request: &ViewChangeRequest,
        cx: &Context<'_, A>,
    ) -> Result<(), Refusal> {
        self.leavers.note(request);
        self.hurry();
        self.leavers.why_needed(request.node, &self.reports, cx).map(Refusal::temporary).map_or(Ok(()), Err)
    }
}
