//! What the leader remembers during its term: leases, departures, and the rounds in which it evicts members and changes the voters.

use std::collections::BTreeSet;

use carillon_mesh::{Nanos, NodeIncarnation, View};
use carillon_proto::peer::{AccuseRequest, EnterRequest, LeaseReply, LeaseRequest, Refusal};
use carillon_raft::{Command, Outcome, Role, WriteError};

use super::{
    Context, Facts, LogChange, Output, PendingWrite, SlowLeader,
    absences::Absences,
    autopilot, is_removed,
    lease::{Asking, Denial, Grant, Judgement, LeaderLeases},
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
        log_end: Option<u64>,
    },
    /// A node has entered with an older disk, and leaves again.
    Reject {
        asker: A,
        node: u64,
        reason: String,
    },
    Fenced(A),
    Leave {
        asker: A,
        term: u64,
    },
    /// `now_ms` is the time of the entry.
    Keys {
        asker: A,
        now_ms: u64,
    },
    Users(A),
    Round {
        term: u64,
    },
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
    absences: Absences,
    next_round: Nanos,
    /// At the last round, every member had a fresh lease and there was nothing to write.
    is_calm: bool,
    /// One at a time, so that the next one sees the result.
    duty: Option<Duty>,
    /// Evictions that have been logged: a leader that has lost its majority retries until it notices.
    announced: BTreeSet<NodeIncarnation>,
    /// A member is leaving gracefully. The next one must see the result.
    is_one_leaving: bool,
    /// Members that leave and will not return.
    departing: BTreeSet<u64>,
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
        let Facts { role, now, .. } = *cx.facts;
        if !role.is_leader {
            if leader.take().is_some() {
                tracing::info!(leader = role.leader, "no longer the leader");
            }
        } else if leader.as_ref().is_none_or(|leader| leader.leases.term() != role.term) {
            tracing::info!(term = role.term, voters = ?role.voters.all(), "this node leads");
            let leases = LeaderLeases::new(cx.settings.node, role.term, cx.settings.times, now);
            *leader = Some(Self {
                leases: leases.with_log_end(role.last_log_index),
                absences: Absences::default(),
                next_round: now,
                is_calm: false,
                duty: None,
                announced: BTreeSet::new(),
                is_one_leaving: false,
                departing: BTreeSet::new(),
                resuming_until: 0,
            });
            slowness.begin();
            cx.outputs.push(Output::Elected);
        }
    }

    pub(super) fn leases(&self) -> &LeaderLeases {
        &self.leases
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
        self.leases.note_committed(role.committed, now);
        self.leases.forget(&state.view, &role.voters, now);
        self.announced.retain(|(node, incarnation)| state.view.has(*node, *incarnation));
        self.departing.retain(|node| state.members.contains_key(node));
        let overdue = self.leases.overdue(&state.view, now);
        self.judge(slowness, cx);
        if self.duty.is_some() {
            return;
        }
        let next = overdue.first().map(|key| self.evict(*key)).or_else(|| self.look_after_voters(cx));
        self.is_calm = next.is_none() && self.leases.are_fresh(&state.view, now);
        if let Some((duty, change)) = next {
            self.duty = Some(duty);
            cx.outputs.push(Output::Write(change, PendingWrite(Purpose::Round { term: role.term })));
        }
    }

    /// Decides which member must leave if some cannot reach each other, and whether this node should lead.
    fn judge<A>(&mut self, slowness: &mut SlowLeader, cx: &mut Context<'_, A>) {
        let Facts { role, state, now, .. } = *cx.facts;
        let judgement =
            if slowness.is_too_slow(self.leases.changes(&state.view, now), cx.settings.times.eviction, now) {
                Some(Judgement::HandOver("changes of the log take long for most nodes".to_owned()))
            } else {
                self.leases.judge(&state.view, &role.voters, now)
            };
        match judgement {
            None => {}
            Some(Judgement::Condemned((node, _), reason)) => {
                tracing::warn!(node, reason, "removing a node from the view: its lease is not extended");
            }
            Some(Judgement::HandOver(reason)) => {
                tracing::warn!(reason, "this node should not lead: transferring leadership");
                hand_over(cx);
            }
        }
    }

    fn evict(&mut self, (node, incarnation): NodeIncarnation) -> (Duty, LogChange) {
        let is_new = self.announced.insert((node, incarnation));
        if is_new {
            tracing::warn!(node, "removing a node from the view: its lease has expired");
        }
        (
            Duty::Evict { node, is_new },
            LogChange::State(Command::Leave { node, incarnation, by_itself: false }),
        )
    }

    fn look_after_voters<A>(&mut self, cx: &Context<'_, A>) -> Option<(Duty, LogChange)> {
        let Facts { role, state, links, now, .. } = *cx.facts;
        let absent = self.absences.dead(state, &links.keys().copied().collect(), now, cx.settings.dead_after);
        let step = autopilot::next_step(cx.settings.node, state, role, &absent, &self.departing)?;
        tracing::info!(?step, "autopilot");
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
                tracing::warn!(node, %error, "the removal of a node failed; retrying");
            }
            (Duty::Evict { .. }, Err(_)) | (Duty::Autopilot, Ok(_) | Err(WriteError::InProgress)) => {}
            (Duty::Autopilot, Err(error)) => tracing::warn!(%error, "the autopilot's step failed; retrying"),
        }
    }

    /// Answers a member that asks for its lease.
    pub(super) fn grant<A>(
        &mut self,
        request: &LeaseRequest,
        cx: &mut Context<'_, A>,
    ) -> Result<LeaseReply, Refusal> {
        let Facts { role, state, log, now, .. } = *cx.facts;
        if request.term != role.term {
            return Err(Refusal::temporary("this node is not the leader in that term"));
        }
        cx.outputs.push(Output::NoteDurable { node: request.node, index: request.kept });
        self.leases.note_voters(role.voters_index, role.voters_term, role.last_applied);
        if request.has_resuming_clients != Some(false) {
            self.resuming_until = now + cx.settings.times.lease;
        }
        let asking = Asking {
            by: (request.node, request.incarnation),
            echo: request.echo_ns,
            voters_index: request.voters_index,
            unlinked: &request.unlinked,
            applied: request.applied,
            are_changes_slow: request.are_changes_slow,
        };
        let grant = self.leases.request(asking, &state.view, &role.voters, now);
        let (lease_ns, refusal) = match &grant {
            Grant::Lease(lease) => (*lease, String::new()),
            Grant::Refused(denial) => (0, denial.to_string()),
        };
        Ok(LeaseReply {
            stamp_ns: now,
            lease_ns,
            epoch: state.view.epoch,
            is_in_view: state.view.has(request.node, request.incarnation),
            is_member: !is_removed(request.node, state, role.last_applied),
            refusal,
            is_condemned: matches!(grant, Grant::Refused(Denial::Condemned(_))),
            leader: cx.settings.node,
            kept: log.durable,
            has_resuming_clients: Some(now < self.resuming_until),
        })
    }

    /// Records a report about a lagging member.
    pub(super) fn note_lag(&mut self, report: &AccuseRequest, now: Nanos) {
        self.leases.note_lag(report.by, (report.node, report.incarnation), now);
    }

    /// Decides whether a member may leave gracefully now; otherwise it asks again. If its departure would cost the majority, it must wait
    /// until the votes of earlier ones are removed. If it will not return, its own vote must move first: without its last voter, the
    /// cluster is lost.
    pub(super) fn begin_leave<A>(
        &mut self,
        request: &EnterRequest,
        cx: &Context<'_, A>,
    ) -> Result<(), Refusal> {
        let (Facts { role, state, .. }, node) = (*cx.facts, request.node);
        if self.is_one_leaving {
            return Err(Refusal::temporary("another node is leaving"));
        }
        if request.is_final {
            self.departing.insert(node);
            if role.voters.contains(node) && state.view.members.len() > 1 {
                return Err(Refusal::temporary("another node must take over its vote first"));
            }
        }
        let stays = |voter: u64| voter != node && state.view.members.contains_key(&voter);
        if !role.voters.have_majority(stays)
            && (role.voters.is_joint() || autopilot::relief(cx.settings.node, state, role).is_some())
        {
            return Err(Refusal::temporary("nodes that have just left must give up their votes first"));
        }
        self.is_one_leaving = true;
        Ok(())
    }

    /// The write after [`begin_leave`](Self::begin_leave) has ended.
    pub(super) fn end_leave(&mut self) {
        self.is_one_leaving = false;
    }
}

/// The next leader: the other voter in the view with a link and the longest log. `None` unless this node leads.
pub(crate) fn heir(role: &Role, view: &View) -> Option<u64> {
    let me = role.leader.filter(|_| role.is_leader)?;
    let heirs =
        role.voters.all().iter().copied().filter(|voter| *voter != me && view.members.contains_key(voter));
    heirs.max_by_key(|voter| (role.reachable.contains(voter), role.matched.get(voter), *voter))
}

/// Transfers leadership, if there is an [`heir`].
pub(super) fn hand_over<A>(cx: &mut Context<'_, A>) {
    if let Some(heir) = heir(cx.facts.role, &cx.facts.state.view) {
        tracing::info!(to = heir, "transferring leadership");
        cx.outputs.push(Output::Transfer(heir));
    }
}
