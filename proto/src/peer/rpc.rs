//! Requests between nodes, each on its own stream, and their answers.

use bytes::Bytes;

use super::{RaftPayload, RaftRequest};

/// The first frame of every stream after the handshake.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StreamHead {
    /// The content of the stream.
    #[prost(oneof = "stream_head::Kind", tags = "1, 2, 3, 4, 5")]
    pub kind: Option<stream_head::Kind>,
}

/// Forms of [`StreamHead`].
pub mod stream_head {
    /// The content of a stream.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Kind {
        /// The origin's messages, as long as the link exists.
        #[prost(message, tag = "1")]
        Data(crate::peer::DataOpen),
        /// A request; its answer comes back on the same stream. Another request can follow.
        #[prost(message, tag = "2")]
        Request(super::PeerRequest),
        /// A client inside the other process. `ClientBytes` follow in both directions.
        #[prost(message, tag = "3")]
        Client(super::ClientOpen),
        /// A request of Raft that gets no answer. Others can follow.
        #[prost(message, tag = "4")]
        Notice(super::RaftRequest),
        /// Asks the same as a `KeysRequest` without changes. Only such questions can follow.
        #[prost(message, tag = "5")]
        Read(()),
    }
}

/// Begins the connection of a client.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ClientOpen {}

/// A part of what a client and its node say to each other, in RESP.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClientBytes {
    /// The data can end within a value.
    #[prost(bytes = "bytes", tag = "1")]
    pub bytes: Bytes,
    /// From the node, instead of bytes: it has sent all replies to this many parts.
    #[prost(uint64, optional, tag = "2")]
    pub answered: Option<u64>,
}

/// A request.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerRequest {
    /// The question.
    #[prost(oneof = "request::Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18")]
    pub kind: Option<request::Kind>,
}

/// Forms of [`PeerRequest`].
pub mod request {
    /// The question.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Kind {
        /// Asks for the identity of a node, before this one forms or joins a cluster.
        #[prost(message, tag = "1")]
        Who(()),
        /// Asks to become a member.
        #[prost(message, tag = "2")]
        Join(super::JoinRequest),
        /// A Raft RPC.
        #[prost(message, tag = "3")]
        Raft(super::RaftRequest),
        /// Asks for an extension of the lease.
        #[prost(message, tag = "4")]
        Lease(super::LeaseRequest),
        /// Asks to add this incarnation to the view.
        #[prost(message, tag = "5")]
        Enter(super::ViewChangeRequest),
        /// Asks to remove this incarnation from the view.
        #[prost(message, tag = "6")]
        Leave(super::ViewChangeRequest),
        /// Reports a lagging member.
        #[prost(message, tag = "7")]
        Accuse(super::AccuseRequest),
        /// Asks for subscriptions of the node.
        #[prost(message, tag = "8")]
        Query(super::QueryRequest),
        /// Asks which messages of a departed node it has.
        #[prost(message, tag = "9")]
        CompletionQuery(super::CompletionQueryRequest),
        /// Asks for messages of a departed node.
        #[prost(message, tag = "10")]
        CompletionFetch(super::CompletionFetchRequest),
        /// Asks for the status of the node.
        #[prost(message, tag = "11")]
        Status(()),
        /// Asks for a change of users.
        #[prost(message, tag = "12")]
        Users(crate::peer::UsersRequest),
        /// Asks to write requests about keys to the log.
        #[prost(message, tag = "13")]
        Keys(crate::peer::KeysRequest),
        /// Asks a new node to agree that this one forms the cluster.
        #[prost(message, tag = "14")]
        Form(super::JoinRequest),
        /// Asks a voter to vouch for this member.
        #[prost(message, tag = "15")]
        Vouch(crate::peer::VouchRequest),
        /// Asks a voter when it has last vouched for this incarnation.
        #[prost(message, tag = "16")]
        LastVouch(crate::peer::Incarnation),
        /// Asks what the node's history contains.
        #[prost(message, tag = "17")]
        History(crate::peer::HistoryRequest),
        /// Asks for messages of its history.
        #[prost(message, tag = "18")]
        HistoryFetch(crate::peer::HistoryFetchRequest),
    }
}

/// An answer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reply {
    /// The content.
    #[prost(
        oneof = "reply::Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20"
    )]
    pub kind: Option<reply::Kind>,
}

/// Forms of [`Reply`].
pub mod reply {
    /// The content of an answer.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum Kind {
        /// The request is rejected.
        #[prost(message, tag = "1")]
        Refusal(super::Refusal),
        /// The request is done.
        #[prost(message, tag = "2")]
        Done(super::DoneReply),
        /// The identity of the node.
        #[prost(message, tag = "3")]
        Who(super::WhoReply),
        /// The node is now a member.
        #[prost(message, tag = "4")]
        Join(super::JoinReply),
        /// A Raft RPC's answer.
        #[prost(message, tag = "5")]
        Raft(super::RaftPayload),
        /// A lease, or the reason why there is none.
        #[prost(message, tag = "6")]
        Lease(super::LeaseReply),
        /// Numbers of subscribers, in the order of the requested names.
        #[prost(message, tag = "7")]
        Counts(super::Counts),
        /// The text of a script.
        #[prost(message, tag = "8")]
        Names(super::Names),
        /// The messages of a departed node that it has.
        #[prost(message, tag = "9")]
        CompletionQuery(super::CompletionQueryReply),
        /// Missing messages.
        #[prost(message, tag = "10")]
        CompletionFetch(super::CompletionFetchReply),
        /// The status of the node.
        #[prost(message, tag = "11")]
        Status(super::NodeStatus),
        /// The users are changed.
        #[prost(message, tag = "12")]
        Users(crate::peer::UsersReply),
        /// Some of the names with subscribers.
        #[prost(message, tag = "13")]
        Part(super::NamesPart),
        /// The requests about keys are in the log.
        #[prost(message, tag = "14")]
        Keys(crate::peer::KeysReply),
        /// Whether the voter vouches for the member.
        #[prost(message, tag = "15")]
        Vouch(crate::peer::VouchReply),
        /// When it has last done so.
        #[prost(message, tag = "16")]
        LastVouch(crate::peer::LastVouchReply),
        /// Records for a trace.
        #[prost(message, boxed, tag = "17")]
        Trace(Box<crate::peer::TracePage>),
        /// What the node's history contains.
        #[prost(message, tag = "18")]
        History(crate::peer::HistoryReply),
        /// Messages of its history.
        #[prost(message, tag = "19")]
        Stored(crate::peer::StoredMessages),
        /// The changes of rosters that the asking node lacks.
        #[prost(message, tag = "20")]
        Rosters(crate::peer::RosterExchange),
    }
}

/// Why a request was rejected.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Refusal {
    /// The problem and what to do, as text.
    #[prost(string, tag = "1")]
    pub text: String,
    /// Whether the request may succeed later or at another node.
    #[prost(bool, tag = "2")]
    pub is_temporary: bool,
    /// Address of the leader, if the request belongs there.
    #[prost(string, tag = "3")]
    pub leader_addr: String,
    /// Whether the asking node was removed from the cluster.
    #[prost(bool, tag = "4")]
    pub is_removed: bool,
    /// Whether it is certain that the request had no effect.
    #[prost(bool, tag = "5")]
    pub is_untouched: bool,
}

impl Refusal {
    /// A rejection that will not change.
    pub fn lasting(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// A temporary rejection of a request that had no effect.
    pub fn untouched(text: impl Into<String>) -> Self {
        Self { is_untouched: true, ..Self::temporary(text) }
    }

    /// A rejection that may change later.
    pub fn temporary(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_temporary: true, ..Self::default() }
    }
}

/// The identity of a node, as far as it knows.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WhoReply {
    /// The node's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The node's cluster; empty if it has none.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// The number of nodes that must be present to form a cluster.
    #[prost(uint32, tag = "3")]
    pub expect: u32,
    /// A random number of this run of its process.
    #[prost(uint64, tag = "4")]
    pub run: u64,
    /// The address for other nodes.
    #[prost(string, tag = "5")]
    pub addr: String,
    /// The node's time, in milliseconds since 1970.
    #[prost(uint64, tag = "6")]
    pub now_ms: u64,
    /// A number that is equal on nodes with the same cluster secret; 0 without a secret.
    #[prost(uint64, tag = "7")]
    pub fingerprint: u64,
    /// A digest of the keys and users that it had before it was in a cluster, if it had any; 0 if it had only limits.
    #[prost(uint64, optional, tag = "8")]
    pub own_data: Option<u64>,
    /// The cluster that has replaced its own after a rescue; empty if it knows none.
    #[prost(string, tag = "9")]
    pub successor: String,
}

/// Asks to become a member, or to form a cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JoinRequest {
    /// The node's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The address for other nodes.
    #[prost(string, tag = "2")]
    pub addr: String,
}

/// A new member's identity.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JoinReply {
    /// The cluster.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The new node id, which is never reused.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// Addresses of the other members.
    #[prost(string, repeated, tag = "3")]
    pub addrs: Vec<String>,
}

/// Asks the leader to extend a lease.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaseRequest {
    /// The node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The node's incarnation.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The term in which the addressed node should be the leader.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// The leader's time stamp from its last answer in this term; 0 if there was none.
    #[prost(uint64, tag = "4")]
    pub echo_ns: u64,
    /// Log index of the voters that the node knows.
    #[prost(uint64, required, tag = "5")]
    pub voters_index: u64,
    /// Members of the view without a link to this node for the eviction time.
    #[prost(uint64, repeated, tag = "6")]
    pub unlinked: Vec<u64>,
    /// Index up to which the node's log is committed and on disk.
    #[prost(uint64, tag = "10")]
    pub kept: u64,
    /// Index up to which the node has applied the log and has it on disk.
    #[prost(uint64, required, tag = "11")]
    pub applied: u64,
    /// Whether the latest changes of the node's clients were slow, if there were some.
    #[prost(bool, optional, tag = "12")]
    pub are_changes_slow: Option<bool>,
    /// Whether clients of the node may resume at another one.
    #[prost(bool, required, tag = "13")]
    pub has_resuming_clients: bool,
    /// Members of the view whose link to this node is slow, or was lost lately.
    #[prost(uint64, repeated, tag = "14")]
    pub poor_links: Vec<u64>,
    /// How long a write to the node's disk takes.
    #[prost(uint64, tag = "15")]
    pub write_ns: u64,
    /// Whether the voters can extend the node's lease instead.
    #[prost(bool, tag = "16")]
    pub can_ask_voters: bool,
    /// The epoch of the node's view.
    #[prost(uint64, required, tag = "17")]
    pub epoch: u64,
    /// Whether it may still lack messages of a node that has left that view.
    #[prost(bool, tag = "18")]
    pub is_completing: bool,
    /// Whether it accepts no clients: it enters or stops.
    #[prost(bool, tag = "19")]
    pub is_closed: bool,
    /// Log index of the oldest voters that it may need for a completion; `None` while it enters.
    #[prost(uint64, optional, tag = "20")]
    pub oldest_voters: Option<u64>,
    /// The size of keys that its volume can hold.
    #[prost(uint64, optional, tag = "21")]
    pub capacity: Option<u64>,
    /// How late its timers are on average, because it waits for a processor.
    #[prost(uint64, tag = "22")]
    pub lateness_ns: u64,
    /// The size of keys that its memory can hold.
    #[prost(uint64, optional, tag = "23")]
    pub room: Option<u64>,
}

/// The leader's answer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaseReply {
    /// The leader's clock. The next request repeats it.
    #[prost(uint64, tag = "1")]
    pub stamp_ns: u64,
    /// How long the lease lasts, from the time at which the request was sent; 0 without a lease.
    #[prost(uint64, tag = "2")]
    pub lease_ns: u64,
    /// The epoch of the view that the leader knows.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// Whether the asking incarnation is in that view.
    #[prost(bool, tag = "4")]
    pub is_in_view: bool,
    /// Whether the asking node is a member at all.
    #[prost(bool, tag = "5")]
    pub is_member: bool,
    /// Why there is no lease, as text.
    #[prost(string, tag = "6")]
    pub refusal: String,
    /// Whether the incarnation must leave the view.
    #[prost(bool, tag = "7")]
    pub is_condemned: bool,
    /// The leader's node id.
    #[prost(uint64, tag = "10")]
    pub leader: u64,
    /// Index up to which the leader's log is committed and on disk.
    #[prost(uint64, tag = "11")]
    pub kept: u64,
    /// Whether any member has reported such clients.
    #[prost(bool, required, tag = "12")]
    pub has_resuming_clients: bool,
    /// The members of the view that must leave it.
    #[prost(message, repeated, tag = "13")]
    pub condemned: Vec<crate::peer::Incarnation>,
    /// The views after that of the request, in order.
    #[prost(message, repeated, tag = "14")]
    pub views: Vec<crate::peer::CommittedView>,
}

/// Asks for a change of the view.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ViewChangeRequest {
    /// The node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The node's incarnation.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The address for other nodes.
    #[prost(string, tag = "3")]
    pub addr: String,
    /// The nodes to which it has a link.
    #[prost(message, required, tag = "4")]
    pub linked: Nodes,
    /// For a request to leave: the incarnation is already fenced.
    #[prost(bool, tag = "5")]
    pub is_fenced: bool,
    /// Index of the last entry of its log. If the process has not been in a view yet: at its start.
    #[prost(uint64, required, tag = "10")]
    pub log_end: u64,
    /// Index up to which its log is committed and on disk.
    #[prost(uint64, tag = "11")]
    pub kept: u64,
    /// For a request to leave: the node will not return.
    #[prost(bool, tag = "12")]
    pub is_final: bool,
    /// Index up to which the node has applied the log and has it on disk.
    #[prost(uint64, required, tag = "13")]
    pub applied: u64,
}

/// Some nodes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Nodes {
    /// Their ids.
    #[prost(uint64, repeated, tag = "1")]
    pub nodes: Vec<u64>,
}

/// A request is done.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DoneReply {
    /// For a change of the view: the epoch of the resulting view, or a later one.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
}

/// Reports a lagging member to the leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AccuseRequest {
    /// The reporting node.
    #[prost(uint64, tag = "1")]
    pub by: u64,
    /// The lagging member.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// The node's incarnation.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    /// The incarnation of the reporting node in its own view; 0 if it has none.
    #[prost(uint64, required, tag = "4")]
    pub by_incarnation: u64,
    /// Whether publishers wait for the lagging member, which therefore has every message with a reply.
    #[prost(bool, tag = "5")]
    pub is_awaited: bool,
}

/// Asks for subscriptions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueryRequest {
    /// 0 channels, 1 patterns, 2 shard channels.
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// The question.
    #[prost(oneof = "query_request::What", tags = "2, 3, 4, 5, 6, 7, 15, 16, 17, 18")]
    pub what: Option<query_request::What>,
    /// Whether the answer may contain digests instead of names, to count them.
    #[prost(bool, tag = "11")]
    pub as_digests: bool,
    /// The member whose subscribers to count. If it is another one than the asked node, that asks it.
    #[prost(message, optional, tag = "12")]
    pub of: Option<super::Incarnation>,
    /// Whether the counts need all sessions. Only a node of 0.4.0 asks for them.
    #[prost(bool, tag = "13")]
    pub wants_roster: bool,
}

/// Forms of [`QueryRequest`].
pub mod query_request {
    /// The question about subscriptions.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum What {
        /// The number of subscribers of each of these names.
        #[prost(message, tag = "2")]
        Counts(super::Names),
        /// All names that match this pattern, or all names if it is empty.
        #[prost(bytes = "bytes", tag = "3")]
        Matching(bytes::Bytes),
        /// The subscribers that receive messages of this channel. The answer is a
        /// [`NodeStatus`](super::NodeStatus).
        #[prost(bytes = "bytes", tag = "4")]
        Listeners(bytes::Bytes),
        /// The data for the console. The answer is a [`NodeStatus`](super::NodeStatus).
        #[prost(message, tag = "5")]
        Overview(()),
        /// The text of the script with this digest. The answer has one name, or none.
        #[prost(string, tag = "6")]
        Script(String),
        /// The next records of a shard.
        #[prost(message, tag = "7")]
        Trace(crate::peer::TraceRequest),
        /// Asks for an answer when all connections have this revision of the users.
        #[prost(uint64, tag = "15")]
        Users(u64),
        /// Closes the clients that match these filters of CLIENT KILL. The answer has their number.
        #[prost(message, tag = "16")]
        Kill(super::Names),
        /// Changes of the sender's roster. The answer has those of all rosters.
        #[prost(message, tag = "17")]
        Rosters(crate::peer::RosterExchange),
        /// The last ids of these streams. The answer has two numbers for each.
        #[prost(message, tag = "18")]
        StreamEnds(crate::peer::StreamNames),
    }
}

/// Numbers.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Counts {
    /// The numbers.
    #[prost(uint64, repeated, tag = "1")]
    pub counts: Vec<u64>,
    /// The subscribers with a session, for each name. Empty if the node has none.
    #[prost(message, repeated, tag = "2")]
    pub sessions: Vec<SubscribedSessions>,
    /// Instead of numbers: the incarnation has ended, as far as the asked node can tell.
    #[prost(bool, tag = "3")]
    pub is_gone: bool,
    /// All subscribers with a session, whatever their names.
    #[prost(message, optional, tag = "4")]
    pub roster: Option<SubscribedSessions>,
    /// The node has served for so long that subscribers have had their time to return from an outage.
    #[prost(bool, tag = "8")]
    pub is_settled: bool,
}

/// Subscribers that can move between nodes, by their numbers as publishers.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SubscribedSessions {
    /// Those that are counted.
    #[prost(fixed64, repeated, tag = "1")]
    pub present: Vec<u64>,
    /// Those whose connection has just ended without QUIT.
    #[prost(fixed64, repeated, tag = "2")]
    pub moving: Vec<u64>,
}

/// Names.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Names {
    /// The names.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub names: Vec<Bytes>,
}

/// Some of the requested names.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NamesPart {
    /// The names, unless the request asked for digests.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub names: Vec<Bytes>,
    /// The first 8 bytes of the SHA-256 of each name.
    #[prost(fixed64, repeated, tag = "2")]
    pub digests: Vec<u64>,
    /// Whether this is the last part.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
}

/// Asks which messages of a departed node another node has.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompletionQueryRequest {
    /// The view without the origin. The node answers when it has installed this view or a later one.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The departed node.
    #[prost(uint64, tag = "2")]
    pub origin: u64,
    /// The origin's incarnation.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
}

/// The messages that a node has.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompletionQueryReply {
    /// Whether the node knows the origin's first sequence number.
    #[prost(bool, tag = "1")]
    pub has_started: bool,
    /// The last sequence number without a gap before it.
    #[prost(uint64, tag = "2")]
    pub last: u64,
    /// The next sequence number that the node may still deliver, also of an origin in the view. 0 if there is none.
    #[prost(uint64, tag = "3")]
    pub awaited: u64,
    /// The node's own last message. No node that has left its view has acknowledged a later one.
    #[prost(message, optional, tag = "4")]
    pub published: Option<crate::peer::LastMessage>,
}

/// Asks for missing messages.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompletionFetchRequest {
    /// The departed node.
    #[prost(uint64, tag = "1")]
    pub origin: u64,
    /// The origin's incarnation.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The first missing sequence number.
    #[prost(uint64, tag = "3")]
    pub first: u64,
}

/// The missing messages, or as many as fit into one answer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CompletionFetchReply {
    /// The sequence number of the first frame.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// Frames of [`Publish`](crate::peer::Publish), with their length prefixes.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub frames: Vec<Bytes>,
}

/// The status of a node.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeStatus {
    /// JSON, as in `/status` of the admin port.
    #[prost(string, tag = "1")]
    pub json: String,
}
