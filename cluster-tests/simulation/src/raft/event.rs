//! The events, messages and effects of Raft.

use super::types::{LeaderId, SharedEntry, Vote};
use crate::Nanos;

/// An event at a node. The world passes it to [`Raft::handle`](super::Raft::handle) when it is due, or after
/// the node's pause.
#[derive(Debug)]
pub struct Event<C> {
    pub(super) node: usize,
    /// The run of the process: events planned before a crash are ignored.
    pub(super) boot: u32,
    pub(super) kind: Kind<C>,
}

#[derive(Debug)]
pub(super) enum Kind<C> {
    /// Check for an election, unless a later check was planned.
    Election(u32),
    /// The process of the leader with this vote has ended.
    Succeed(Vote),
    /// A leader's heartbeat to a newly reachable peer.
    Beat(usize),
    /// A write is durable.
    Written(Box<Write>),
    /// The timeout of an append request.
    Timeout { peer: usize, id: u32 },
    /// Repeat a failed append request.
    Retry(usize),
    /// Apply committed entries.
    Apply,
    /// A message has arrived.
    Message(Message<C>),
}

/// A write, and the action after it.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) vote: Vote,
    pub(super) len: u64,
    /// If the log was truncated since, the write no longer matches it.
    pub(super) truncations: u32,
    pub(super) applied: u64,
    /// The vote has changed with this write.
    pub(super) has_new_vote: bool,
    pub(super) then: Then,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Then {
    Nothing,
    /// Count the candidate's own vote.
    Campaign,
    /// Send this node's vote to a candidate.
    Grant {
        to: usize,
        vote: Vote,
        sent: Nanos,
    },
    /// Answer an append request.
    Answer {
        to: usize,
        vote: Vote,
        id: u32,
        sent: Nanos,
        result: Appended,
    },
}

/// A message between nodes.
#[derive(Debug)]
pub struct Message<C>(pub(super) Box<Envelope<C>>);

impl<C> Message<C> {
    /// The ids of sender and receiver, and the kind of the message, for a trace.
    pub fn describe(&self, raft: &super::Raft<C>) -> (u64, u64, &'static str) {
        let kind = match &self.0.body {
            Body::AskVote { is_pre: true, .. } => "asks for a pre-vote",
            Body::AskVote { .. } => "asks for a vote",
            Body::AnswerVote { is_granted: true, .. } => "grants",
            Body::AnswerVote { .. } => "refuses",
            Body::Append(append) if append.entries.is_empty() => "heartbeat",
            Body::Append(append) if append.is_snapshot => "snapshot",
            Body::Append(_) => "append",
            Body::AnswerAppend { result: Appended::Matched(_), .. } => "has appended",
            Body::AnswerAppend { .. } => "rejects an append",
            Body::Transfer { .. } => "hands over",
        };
        (raft.id(self.0.from), raft.id(self.0.to), kind)
    }
}

#[derive(Debug)]
pub(super) struct Envelope<C> {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) body: Body<C>,
}

#[derive(Debug)]
pub(super) enum Body<C> {
    AskVote { vote: Vote, last: (LeaderId, u64), is_pre: bool, is_transfer: bool, sent: Nanos },
    AnswerVote { asked: Vote, is_pre: bool, is_granted: bool, vote: Vote, last: (LeaderId, u64), sent: Nanos },
    Append(Append<C>),
    AnswerAppend { vote: Vote, id: u32, sent: Nanos, result: Appended },
    Transfer { vote: Vote, to: usize, last: (LeaderId, u64) },
}

#[derive(Debug)]
pub(super) struct Append<C> {
    pub(super) vote: Vote,
    /// The previous entry, and the number of entries up to it.
    pub(super) previous: (LeaderId, u64),
    pub(super) entries: Vec<SharedEntry<C>>,
    pub(super) committed: u64,
    /// 0 if no answer is expected.
    pub(super) id: u32,
    pub(super) sent: Nanos,
    pub(super) is_snapshot: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Appended {
    /// The logs match up to here.
    Matched(u64),
    /// The log has no matching entry before these.
    Conflict,
    /// The node follows another leader.
    Higher(Vote),
}

/// An effect of a call, for the world.
#[derive(Debug)]
pub enum Effect<C> {
    /// Pass this event to [`Raft::handle`](super::Raft::handle) at this time.
    At(Nanos, Event<C>),
    /// Send this from host to host as a separate request or answer, and pass it to
    /// [`Raft::deliver`](super::Raft::deliver) on arrival. Without a link it is lost.
    Send {
        /// The host of the sender.
        from: usize,
        /// The host of the receiver.
        to: usize,
        /// Its size.
        bytes: u64,
        /// The message.
        message: Message<C>,
    },
    /// A node has applied entries together: those of [`Raft::entries`](super::Raft::entries) with these
    /// indices.
    Applied {
        /// The node.
        node: u64,
        /// The index of the first one.
        from: u64,
        /// The index behind the last one.
        to: u64,
        /// They came as a snapshot: a real node would only see the resulting state.
        is_snapshot: bool,
    },
    /// A proposal of this node is committed and applied there.
    Committed {
        /// The node where it was proposed.
        node: u64,
        /// Its index.
        index: u64,
    },
    /// A proposal of this node was replaced by another entry. If the node dies or stays cut off, there is no
    /// effect at all, so callers need a timeout.
    Lost {
        /// The node where it was proposed.
        node: u64,
        /// Its index.
        index: u64,
    },
    /// A node's term, leader, role or configuration has changed.
    Role {
        /// The node.
        node: u64,
    },
}

/// Why a change is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The node is not the leader, or is transferring leadership. The leader that it knows.
    NotLeader(Option<u64>),
    /// An earlier change of the configuration is not committed.
    ChangeInProgress,
}
