//! All decisions of a member and of the leader, as one state machine without sockets, clock or runtime.
//!
//! Its caller passes an [`Input`] with the current [`Facts`], and executes the [`Output`]s in order. Nothing here waits: a question or a
//! write leaves with a note of its purpose, and the result returns with that note.

mod absences;
mod admission;
mod answers;
mod authority;
mod autopilot;
pub(crate) mod bootstrap;
mod departure;
mod facts;
mod forwarding;
mod judge;
mod leader;
mod lease;
#[cfg(test)]
mod lease_world;
mod leavers;
mod lifecycle;
mod link_watch;
pub(crate) mod majority;
mod member;
mod questions;
mod reports;
mod slow_leader;
mod standing;
#[cfg(test)]
mod tests;
mod views;
mod vouching;

use std::{collections::BTreeSet, time::Duration};

use carillon_keys::WaitingReader;
use carillon_mesh::{Nanos, NodeIncarnation, PlaneEvent, PlaneProgress, View, Voters, quic::PeerError};
use carillon_proto::peer::{reply, request};
use carillon_raft::{Command, Outcome, WriteError};

use self::{
    admission::Admission,
    authority::Authority,
    leader::{Leader, Purpose},
    lease::{LeaderTerm, MemberLease},
    lifecycle::Event,
    questions::Question,
    slow_leader::{ChangeTimes, SlowLeader},
    views::Views,
};
pub(crate) use self::{answers::older_rules, reports::successors};
pub use self::{
    facts::{Facts, LogPositions, is_removed},
    lease::LeaseTimes,
    lifecycle::{Condition, Ended},
    member::Core,
    standing::TimedStanding,
};

/// What stays the same while a member runs.
#[derive(Clone, Debug)]
pub struct CoreSettings {
    /// The member's id.
    pub node: u64,
    /// The node's cluster.
    pub cluster_id: String,
    /// The node's name.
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
    /// A node, perhaps this one, asks the leader or a voter.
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
        /// The node will not return.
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
    Install {
        /// The view.
        view: View,
        /// The voters.
        voters: Voters,
        /// Log index of voters that the nodes know which enter with this view.
        voters_at_entry: u64,
    },
    /// Send nothing more to this peer, which the leader has condemned.
    GiveUp(NodeIncarnation),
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
        /// The node, which may be this one.
        to: u64,
        /// The request.
        request: request::Kind,
        /// The question's timeout.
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
    ReadIndex,
    /// Replicate the log to this member.
    AddLearner(u64),
    /// Set the voters. Nodes that lose their vote stay learners.
    Voters(BTreeSet<u64>),
    /// Stop replicating to a node that has no vote and will not return.
    RemoveLearner(u64),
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
