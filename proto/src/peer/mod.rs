//! The protocol between nodes: prost messages in length-prefixed frames, over QUIC streams.
//!
//! A connection starts with a handshake on its first stream ([`Hello`], then [`Welcome`] or [`Refusal`]).
//! Every other stream starts with a [`StreamHead`], which says what the stream carries: the messages of one
//! node for another, or requests, each with its answer.

mod data;
mod frame;
mod hello;
mod keys;
mod leases;
mod rpc;
#[cfg(test)]
mod schema;
mod users;

pub use data::{Ack, DataOpen, DataPosition, DataStart, Publish, PublishRef, encode_publish};
pub use frame::{FrameError, FrameReader, encode_frame, encode_frame_to};
pub use hello::{Hello, Verdict, Welcome, verdict};
pub use keys::{KeysReply, KeysRequest};
pub use leases::{CommittedView, Incarnation, LastMessage, LastVouchReply, VouchReply, VouchRequest};
pub use rpc::{
    AccuseRequest, ClientBytes, ClientOpen, CompletionFetchReply, CompletionFetchRequest,
    CompletionQueryReply, CompletionQueryRequest, Counts, DoneReply, JoinReply, JoinRequest, LeaseReply,
    LeaseRequest, Names, NamesPart, NodeStatus, Nodes, PeerRequest, QueryRequest, RaftPayload, RaftRequest,
    Refusal, Reply, StreamHead, ViewChangeRequest, WhoReply, query_request, reply, request, stream_head,
};
pub use users::{UsersReply, UsersRequest};

/// The protocol version of this build. Two nodes use the older of their versions.
pub const VERSION: u32 = 10;

/// The first version that supports users. Older nodes cannot read log entries about users.
pub const VERSION_WITH_USERS: u32 = 2;

/// The first version that supports keys. Older nodes cannot read log entries about keys, or their snapshots. Versions 5 and 6 had other
/// entries.
pub const VERSION_WITH_KEYS: u32 = 7;

/// The first version with the second rules for keys. Older nodes would apply log entries with these rules differently.
pub const VERSION_WITH_SECOND_RULES: u32 = 8;

/// The first version with the third rules for keys.
pub const VERSION_WITH_THIRD_RULES: u32 = 10;

/// The first version with streams for notices and for the questions before reads.
pub const VERSION_WITH_NOTICES: u32 = 10;

/// The first version in which voters vouch for members. An older leader would evict a member that has such a lease.
pub const VERSION_WITH_VOUCHING: u32 = 9;

/// The first version that agrees with other new nodes on the one that forms the cluster.
pub const VERSION_WITH_CONSENT: u32 = 6;

/// The first version that answers several requests on one stream, one after the other.
pub const VERSION_WITH_REUSED_STREAMS: u32 = 4;

/// The oldest protocol version that this build supports.
pub const VERSION_OLDEST: u32 = 1;

/// The name under which QUIC negotiates the protocol (ALPN, RFC 7301). It changes only with the handshake.
pub const ALPN: &[u8] = b"carillon-peer/2";

/// The name for older versions, which derive another authority from the cluster's secret.
pub const ALPN_OLD: &[u8] = b"carillon-peer/1";

/// The name of [`ViewChangeRequest`] in version 0.1.0.
pub type EnterRequest = ViewChangeRequest;
