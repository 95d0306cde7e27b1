//! The history: the recent messages that a node keeps for resuming clients. A node asks the others for the part that it lacks.

use bytes::Bytes;

use super::{Incarnation, Nodes};

/// Asks what a node's history contains.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HistoryRequest {
    /// The node answers when it has installed this view or a later one. It then acknowledges nothing more of earlier origins.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The asking node stops, and leaves the messages in the answer to this one. A node that stops refuses.
    #[prost(bool, tag = "2")]
    pub is_for_stop: bool,
}

/// What a node's history contains, without the messages. An empty one proves nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HistoryReply {
    /// The origins that the node knows.
    #[prost(message, repeated, tag = "1")]
    pub origins: Vec<OriginRecord>,
    /// After this epoch, they include every origin of a message with a reply.
    #[prost(uint64, optional, tag = "2")]
    pub complete_after: Option<u64>,
    /// After this epoch, they include every origin of a message that the node has acknowledged.
    #[prost(uint64, optional, tag = "3")]
    pub remembers_after: Option<u64>,
    /// The configurations of voters in the views that the node may have missed, and the present ones.
    #[prost(message, repeated, tag = "4")]
    pub voters: Vec<Nodes>,
}

/// What a node knows about an origin.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OriginRecord {
    /// The origin.
    #[prost(message, required, tag = "1")]
    pub origin: Incarnation,
    /// The first view in which it is known.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    /// The last view that can have contained it, if it has left.
    #[prost(uint64, optional, tag = "3")]
    pub until: Option<u64>,
    /// No message after this one has got its reply with the help of this node. Unknown if an earlier process may have acknowledged some.
    #[prost(uint64, optional, tag = "4")]
    pub acked: Option<u64>,
    /// The nodes that can have acknowledged messages after `acked_by_others`.
    #[prost(uint64, repeated, tag = "5")]
    pub companions: Vec<u64>,
    /// No other node has acknowledged a message after this one.
    #[prost(uint64, optional, tag = "6")]
    pub acked_by_others: Option<u64>,
    /// No message after this one has got a reply.
    #[prost(uint64, optional, tag = "7")]
    pub end: Option<u64>,
    /// The messages that the node has.
    #[prost(message, repeated, tag = "8")]
    pub stored: Vec<MessageRange>,
    /// Each configuration of voters under which a message after `acked` can have got its reply.
    #[prost(message, repeated, tag = "9")]
    pub voters: Vec<Nodes>,
    /// The messages before this one are beyond the limits of the node's history.
    #[prost(uint64, tag = "10")]
    pub dropped_before: u64,
}

/// Consecutive messages of an origin.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MessageRange {
    /// The first sequence number.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// The last one.
    #[prost(uint64, tag = "2")]
    pub last: u64,
}

/// Asks for messages of the history.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HistoryFetchRequest {
    /// The origin.
    #[prost(message, required, tag = "1")]
    pub origin: Incarnation,
    /// The messages.
    #[prost(message, required, tag = "2")]
    pub range: MessageRange,
}

/// Consecutive messages of the history. As an answer: as many as fit, and none if the first one was dropped.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoredMessages {
    /// The origin.
    #[prost(message, required, tag = "1")]
    pub origin: Incarnation,
    /// The sequence number of the first frame.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    /// Frames of [`Publish`](crate::peer::Publish), with their length prefixes.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub frames: Vec<Bytes>,
    /// The place of each in a replay. Unlike [`Publish::order`](crate::peer::Publish::order), it is always set.
    #[prost(uint64, repeated, tag = "4")]
    pub orders: Vec<u64>,
}
