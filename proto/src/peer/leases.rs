//! Leases from the voters, for a member that gets none from the leader.

/// An incarnation of a node.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Incarnation {
    /// The node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The node's incarnation.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
}

/// A view that the log contains.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CommittedView {
    /// The view's epoch.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The view's members.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Incarnation>,
}

/// The last message that a node has of an origin.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LastMessage {
    /// The origin.
    #[prost(uint64, tag = "1")]
    pub origin: u64,
    /// The origin's incarnation.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The last sequence number without a gap before it.
    #[prost(uint64, tag = "3")]
    pub last: u64,
}

/// Asks a voter to vouch for a member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VouchRequest {
    /// The node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The node's incarnation.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// Log index of the voters among which it counts a majority.
    #[prost(uint64, tag = "3")]
    pub voters_index: u64,
    /// The epoch of its view.
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
    /// The node's messages of each origin in that view.
    #[prost(message, repeated, tag = "5")]
    pub held: Vec<LastMessage>,
}

/// A voter's answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VouchReply {
    /// Whether it vouches for the member.
    #[prost(bool, tag = "1")]
    pub is_given: bool,
    /// Why not, as text.
    #[prost(string, tag = "2")]
    pub refusal: String,
    /// Whether the incarnation must leave the view.
    #[prost(bool, tag = "3")]
    pub is_condemned: bool,
    /// The views after that of the request, in order.
    #[prost(message, repeated, tag = "4")]
    pub views: Vec<CommittedView>,
}

/// When a voter has last vouched for an incarnation.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LastVouchReply {
    /// The voter has certainly not done so in this time before the answer.
    #[prost(uint64, tag = "1")]
    pub ago_ns: u64,
}
