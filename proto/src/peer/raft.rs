//! Raft's RPCs. Only the frequent one has its own messages.

use bytes::Bytes;

/// A Raft RPC.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RaftRequest {
    /// For instance `append`, `vote` or `snapshot`. Empty with [`append`](Self::append).
    #[prost(string, tag = "1")]
    pub method: String,
    /// The method's argument, as openraft serialises it.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
    /// The requests about keys in the entries to append.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub batches: Vec<Bytes>,
    /// Replaces the method `append` from version 12 on.
    #[prost(message, optional, boxed, tag = "4")]
    pub append: Option<Box<AppendRequest>>,
}

/// What a Raft RPC returned.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RaftPayload {
    /// An [`AppendReply`] for an [`AppendRequest`], otherwise JSON.
    #[prost(bytes = "bytes", tag = "1")]
    pub body: Bytes,
}

/// Asks a follower to store entries. Without any, it is a heartbeat, or says what is committed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AppendRequest {
    /// The leader's vote.
    #[prost(message, required, tag = "1")]
    pub vote: RaftVote,
    /// The entry before these.
    #[prost(message, optional, tag = "2")]
    pub previous: Option<EntryId>,
    /// The entries, in order.
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<AppendedEntry>,
    /// The last committed entry.
    #[prost(message, optional, tag = "4")]
    pub committed: Option<EntryId>,
}

/// Whom a node supports as the leader.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct RaftVote {
    /// The term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The candidate or leader.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// A majority has elected it.
    #[prost(bool, tag = "3")]
    pub is_elected: bool,
}

/// Identifies an entry of the log.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct EntryId {
    /// The term in which it was written.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The leader that wrote it. A term can have several, one after the other.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
    /// Its place in the log.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

/// An entry of the log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AppendedEntry {
    /// Which one it is.
    #[prost(message, required, tag = "1")]
    pub id: EntryId,
    /// Its content, as openraft serialises it. Empty for the next one of [`RaftRequest::batches`].
    #[prost(bytes = "bytes", tag = "2")]
    pub json: Bytes,
}

/// The answer to an [`AppendRequest`]. Without a conflict or a higher vote, the follower has the entries on disk.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct AppendReply {
    /// Its log lacks the entry before them.
    #[prost(bool, tag = "1")]
    pub is_conflict: bool,
    /// It knows a later leader or candidate.
    #[prost(message, optional, tag = "2")]
    pub higher_vote: Option<RaftVote>,
}
