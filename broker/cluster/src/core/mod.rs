//! All decisions of a member and of the leader, as one state machine without sockets, clock or runtime.
//!
//! Its caller passes an [`Input`] with the current [`Facts`], and executes the [`Output`]s in order. Nothing here waits: a question or a
//! write leaves with a note of its purpose, and the result returns with that note.

mod absences;
mod answers;
mod autopilot;
pub(crate) mod bootstrap;
mod departure;
mod facts;
mod forwarding;
mod leader;
mod lease;
#[cfg(test)]
mod lease_world;
mod lifecycle;
pub(crate) mod majority;
mod questions;
mod slow_leader;
#[cfg(test)]
mod tests;
mod versions;

use std::{collections::BTreeSet, time::Duration};

use carillon_keys::WaitingReader;
use carillon_mesh::{Nanos, PlaneEvent, PlaneProgress, View, Voters, quic::PeerError};
use carillon_proto::peer::{reply, request};
use carillon_raft::{Command, Outcome, WriteError};

pub(crate) use self::leader::heir;
use self::{
    departure::Departure,
    forwarding::Forwarding,
    leader::{Leader, Purpose},
    lease::{LeaderTerm, MemberLease},
    lifecycle::{Action, Event, Lifecycle},
    questions::Question,
    slow_leader::{ChangeTimes, SlowLeader},
    versions::Versions,
};
pub use self::{
    facts::{Facts, LogPositions, is_removed},
    lease::LeaseTimes,
    lifecycle::{Condition, Ended},
};

/// What stays the same while a member runs.
#[derive(Clone, Debug)]
pub struct CoreSettings {
    /// The member's id.
    pub node: u64,
    /// Its cluster.
    pub cluster_id: String,
    /// Its name.
    pub name: String,
    /// The address for other nodes: host and port.
    pub addr: String,
    /// Lease and eviction time.
    pub times: LeaseTimes,
    /// Shortest interval of the requests for a lease.
    pub renewal: Nanos,
    /// Absence after which a member is removed permanently.
    pub dead_after: Nanos,
    /// Limit for the node's requests about keys in one log entry, in bytes. A longer request has its own entry.
    pub batch_bytes_max: usize,
}

/// What happens to a member. `A` identifies the sender of a request, which waits for the reply.
#[derive(Debug)]
pub enum Input<A> {
    /// The time of [`Core::next_wake`] has come, a client has a request for which the core [waits](Core::wants_keys), or the node is awake anyway.
    Wake,
    /// The log contains another view. All views arrive in order, unless a snapshot replaces some.
    View(View),
    /// [`Facts::role`] has changed in more than positions in the log. Also needed at the start.
    Role,
    /// [`Facts::links`] have changed. Also needed at the start.
    Links,
    /// An event of the data plane.
    Plane(PlaneEvent),
    /// The data plane has made progress.
    Progress(PlaneProgress),
    /// A node, perhaps this one, asks the leader.
    Request(A, request::Kind),
    /// The result of an [`Output::Ask`]. A refusal is an error.
    Reply(PendingQuestion, Result<reply::Kind, PeerError>),
    /// The result of an [`Output::Write`]. If it has succeeded, this node has applied it.
    Written(PendingWrite<A>, Result<Outcome, WriteError>),
    /// The end of an [`Output::AwaitApplied`].
    Applied {
        /// This node has applied the log up to here.
        index: u64,
        /// A sync of its disk and a round trip to the nearest other node. A change that takes much longer shows a slow leader.
        own_delay: Nanos,
    },
    /// The node is stopping: it transfers leadership, and does not enter the view again.
    Drain,
    /// The stopping node has no more clients, and leaves the view. [`Output::Left`] follows within seconds.
    Leave {
        /// It will not return.
        is_final: bool,
    },
    /// Another node reports that the cluster has removed this one.
    Removed,
}

/// What a member must do.
#[derive(Debug)]
pub enum Output<A> {
    /// Start this incarnation.
    Begin(u64),
    /// Install a view and its voters in the data plane.
    Install(View, Voters),
    /// The lease lasts until this time.
    Prolong(Nanos),
    /// Keep recent messages for their whole time: clients of some node may resume here.
    KeepRecent,
    /// Accept clients.
    Open,
    /// Stop deliveries, acknowledgements and replies, and disconnect all clients, for this reason.
    Fence(String),
    /// Publish the node's condition.
    Show(Condition),
    /// Send a request, and return one [`Input::Reply`].
    Ask {
        /// The leader, which may be this node.
        to: u64,
        /// The request.
        request: request::Kind,
        /// Its timeout.
        time_max: Duration,
        /// Returns with the reply.
        pending: PendingQuestion,
    },
    /// Answer an [`Input::Request`].
    Reply(A, reply::Kind),
    /// Write to Raft's log, and return one [`Input::Written`].
    Write(LogChange, PendingWrite<A>),
    /// Return [`Input::Applied`] if this node applies the log up to an index in time.
    AwaitApplied {
        /// The index.
        index: u64,
        /// The timeout.
        time_max: Duration,
    },
    /// Let these clients read the keys, at this time of the leader.
    Read(Vec<WaitingReader>, u64),
    /// Transfer leadership to this node.
    Transfer(u64),
    /// Record in [`Facts::logs`] that a node has its log committed and on disk up to an index.
    NoteDurable {
        /// The node.
        node: u64,
        /// The index.
        index: u64,
    },
    /// The leader has found that this process has not started with an older disk.
    LogAccepted,
    /// This node has become the leader.
    Elected,
    /// This node has evicted another one.
    Evicted,
    /// The process may stop.
    Left {
        /// The leader has removed it from the view.
        is_confirmed: bool,
    },
    /// The node can no longer be a member.
    End(Ended),
}

/// What the leader writes to Raft's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogChange {
    /// Change the replicated state.
    State(Command),
    /// Confirm the leadership, and return [the index](Outcome::At) up to which a reader must have applied the log.
    Nothing,
    /// Replicate the log to this member.
    Replicate(u64),
    /// Set the voters. Nodes that lose their vote stay learners.
    Voters(BTreeSet<u64>),
    /// Stop replicating to a node that has no vote and will not return.
    Unlearn(u64),
}

/// Why a member has asked.
#[derive(Debug)]
pub struct PendingQuestion(Question);

/// Why the leader has written.
#[derive(Debug)]
pub struct PendingWrite<A>(Purpose<A>);

/// What every decision needs.
struct Context<'a, A> {
    settings: &'a CoreSettings,
    facts: &'a Facts<'a>,
    outputs: &'a mut Vec<Output<A>>,
}

/// The decisions of a member, which may be the leader.
#[derive(Debug)]
pub struct Core {
    settings: CoreSettings,
    life: Lifecycle,
    /// What the data plane has.
    installed: (View, Voters),
    change_times: ChangeTimes,
    /// `None` while another node leads.
    leader: Option<Leader>,
    /// Outlasts a term, so that its pauses can grow.
    slowness: SlowLeader,
    departure: Departure,
    forwarding: Forwarding,
    versions: Versions,
}

impl Core {
    /// A member outside of any view.
    pub fn new(settings: CoreSettings) -> Self {
        Self {
            life: Lifecycle::new(settings.node, settings.times, settings.renewal),
            settings,
            installed: Default::default(),
            change_times: ChangeTimes::default(),
            leader: None,
            slowness: SlowLeader::default(),
            departure: Departure::default(),
            forwarding: Forwarding::default(),
            versions: Versions::default(),
        }
    }

    /// Processes an input, and appends what to do. `fresh` creates incarnations, each only once.
    pub fn handle<A>(
        &mut self,
        facts: &Facts<'_>,
        input: Input<A>,
        fresh: &mut dyn FnMut() -> u64,
        outputs: &mut Vec<Output<A>>,
    ) {
        let Self {
            settings,
            life,
            installed,
            change_times,
            leader,
            slowness,
            departure,
            forwarding,
            versions,
        } = self;
        let (cx, role) = (&mut Context { settings, facts, outputs }, facts.role);
        Leader::follow_role(leader, slowness, cx);
        let event = match input {
            Input::Wake => Event::Wake,
            Input::View(view) => {
                *installed = (view.clone(), role.voters.clone());
                cx.outputs.push(Output::Install(view.clone(), role.voters.clone()));
                Event::View(view)
            }
            Input::Role => {
                if installed.1 != role.voters {
                    installed.1 = role.voters.clone();
                    cx.outputs.push(Output::Install(installed.0.clone(), role.voters.clone()));
                }
                leader.iter_mut().for_each(Leader::hurry);
                let leader_term = role.leader.map(|leader| LeaderTerm { term: role.term, leader });
                Event::Role { leader_term, has_failed: role.has_failed }
            }
            Input::Links => {
                versions.note(facts);
                Event::Links(facts.links.keys().copied().collect())
            }
            Input::Plane(event) => Event::Plane(event),
            Input::Progress(progress) => Event::Progress(progress),
            Input::Request(asker, request) => {
                answers::answer(leader.as_mut(), versions, asker, request, cx);
                Event::Wake
            }
            Input::Reply(PendingQuestion(Question::Leave), reply) => {
                departure.take_reply(reply, cx);
                Event::Wake
            }
            Input::Reply(PendingQuestion(Question::Keys(number)), reply) => {
                forwarding.take_reply(number, reply, cx);
                Event::Wake
            }
            Input::Applied { index, own_delay } => {
                forwarding.applied(index, own_delay, change_times, cx);
                Event::Wake
            }
            Input::Reply(PendingQuestion(question), reply) => questions::take_reply(question, reply, cx),
            Input::Written(PendingWrite(purpose), result) => {
                answers::finish(leader.as_mut(), purpose, result, cx);
                Event::Wake
            }
            Input::Drain => {
                leader::hand_over(cx);
                Event::Drain
            }
            Input::Leave { is_final } => {
                departure.begin(life.incarnation(), is_final, cx);
                Event::Wake
            }
            Input::Removed => Event::Removed,
        };
        let (mut next, mut actions) = (Some(event), Vec::new());
        while let Some(event) = next.take() {
            life.handle(event, facts.now, fresh, &mut actions);
            for action in actions.drain(..) {
                match action {
                    Action::Enter(incarnation) => next = questions::enter(incarnation, cx),
                    Action::AskLease(question) => questions::lease(question, change_times, cx),
                    Action::Accuse { node, incarnation } => questions::accuse(node, incarnation, cx),
                    Action::Depart(incarnation) => questions::report_fence(incarnation, cx),
                    Action::Begin(incarnation) => cx.outputs.push(Output::Begin(incarnation)),
                    Action::Prolong(until) => cx.outputs.push(Output::Prolong(until)),
                    Action::Open => cx.outputs.push(Output::Open),
                    Action::Fence(reason) => cx.outputs.push(Output::Fence(reason)),
                    Action::Show(condition) => cx.outputs.push(Output::Show(condition)),
                    Action::End(ended) => return cx.outputs.push(Output::End(ended)),
                }
            }
        }
        if let Some(leader) = leader {
            leader.proceed(slowness, cx);
        }
        departure.proceed(cx);
        forwarding.proceed(cx);
    }

    /// When to pass [`Input::Wake`], unless another input comes first.
    pub fn next_wake(&self, facts: &Facts<'_>) -> Option<Nanos> {
        let renewal_max = self.settings.renewal + facts.renewal_slack;
        let round = self.leader.as_ref().map(|leader| leader.next_wake(renewal_max));
        [
            self.life.next_wake(facts.renewal_slack),
            round,
            self.departure.next_wake(),
            self.forwarding.next_wake(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Whether to pass [`Input::Wake`] when a client has a request about keys. Otherwise it goes with the next question.
    pub fn wants_keys(&self) -> bool {
        self.forwarding.is_idle()
    }

    /// The current incarnation; 0 for none.
    pub fn incarnation(&self) -> u64 {
        self.life.incarnation()
    }

    /// Only on the leader: when a member last asked for its lease.
    pub fn last_request(&self, node: u64, incarnation: u64) -> Option<Nanos> {
        self.leader.as_ref()?.leases().heard(node, incarnation)
    }
}
