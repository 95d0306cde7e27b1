//! Requests about keys, sent to the leader.

use bytes::Bytes;

/// Asks the leader to write requests about keys to the log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeysRequest {
    /// The requests of this node's clients that it has not applied yet, as in the log. Empty if clients only read.
    #[prost(bytes = "bytes", tag = "1")]
    pub batch: Bytes,
}

/// A majority has the requests in its log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeysReply {
    /// A node that has applied the log up to this index knows all changes that were acknowledged before the request.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The leader's time, in milliseconds since 1970. It decides which keys have expired.
    #[prost(uint64, tag = "2")]
    pub now_ms: u64,
    /// A member is behind with the log. The node's next changes wait for this many percent of the time that these have taken.
    #[prost(uint64, tag = "3")]
    pub rest_percent: u64,
}

/// Streams of one database.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StreamNames {
    /// The database.
    #[prost(uint32, tag = "1")]
    pub database: u32,
    /// Their keys.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub keys: Vec<Bytes>,
}
