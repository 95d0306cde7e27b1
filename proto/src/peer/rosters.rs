//! The rosters of the nodes: their subscribers, and the names of each. Every member has a copy of all.

use bytes::Bytes;

/// A request and its answer: what the sender has, and what the receiver lacks.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RosterExchange {
    /// The rosters that the sender has.
    #[prost(message, repeated, tag = "1")]
    pub held: Vec<RosterVersion>,
    /// Changes for the receiver.
    #[prost(message, repeated, tag = "2")]
    pub parts: Vec<RosterPart>,
    /// Further changes did not fit.
    #[prost(bool, tag = "3")]
    pub has_more: bool,
}

/// How far a copy of a roster reaches.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct RosterVersion {
    /// The roster's node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Its incarnation.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The number of the last change.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The copy has no removal up to this number, and needs none. It is whole from this version on.
    #[prost(uint64, tag = "4")]
    pub floor: u64,
}

/// Consecutive changes of a roster, without those that later ones have undone.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RosterPart {
    /// The sender's copy.
    #[prost(message, optional, tag = "1")]
    pub of: Option<RosterVersion>,
    /// The version before the changes.
    #[prost(uint64, tag = "2")]
    pub after: u64,
    /// The version after them.
    #[prost(uint64, tag = "3")]
    pub through: u64,
    /// The time since its node has ended; 0 if it has not.
    #[prost(uint64, tag = "4")]
    pub ended_ms: u64,
    /// The changes.
    #[prost(message, repeated, tag = "5")]
    pub changes: Vec<RosterChange>,
}

/// A change of a roster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RosterChange {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The id of the connection at its node.
    #[prost(uint64, tag = "2")]
    pub client: u64,
    /// What has changed.
    #[prost(oneof = "roster_change::What", tags = "3, 4, 5, 6")]
    pub what: Option<roster_change::What>,
}

/// Forms of [`RosterChange`].
pub mod roster_change {
    /// What has changed.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub enum What {
        /// The subscriber has this state now.
        #[prost(message, tag = "3")]
        State(super::SubscriberState),
        /// It has a further name.
        #[prost(message, tag = "4")]
        Subscribed(super::SubscribedName),
        /// It has left the name of the change with this number.
        #[prost(uint64, tag = "5")]
        Unsubscribed(u64),
        /// It is gone, with all its names.
        #[prost(message, tag = "6")]
        Removed(()),
    }
}

/// A connection with subscriptions.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct SubscriberState {
    /// Its number as a publisher, if it has a session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The generation of the connection; 0 without a session.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// Whether it continues at another node if this one ends.
    #[prost(bool, tag = "3")]
    pub outlives_node: bool,
    /// 0 restoring, 1 present, 2 silent, 3 moving, 4 stranded, 5 quit.
    #[prost(uint32, tag = "4")]
    pub presence: u32,
    /// For how long that has been so.
    #[prost(uint64, tag = "5")]
    pub since_ms: u64,
}

/// The name of a subscription.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SubscribedName {
    /// 0 a channel, 1 a pattern, 2 a shard channel.
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// The name.
    #[prost(bytes = "bytes", tag = "2")]
    pub name: Bytes,
}
