//! The protocol between nodes: prost messages in length-prefixed frames, over QUIC streams.
//!
//! A connection starts with a handshake on its first stream ([`Hello`], then [`Welcome`] or [`Refusal`]).
//! Every other stream starts with a [`StreamHead`], which says what the stream carries: the messages of one
//! node for another, or requests, each with its answer.

mod data;
mod frame;
mod hello;
mod history;
mod keys;
mod leases;
mod raft;
mod rosters;
mod rpc;
#[cfg(test)]
mod schema;
mod trace;
mod users;

pub use data::{Ack, DataOpen, DataPosition, DataStart, Publish, PublishRef, encode_publish};
pub use frame::{FrameError, FrameReader, encode_frame, encode_frame_to};
pub use hello::{Hello, Verdict, Welcome, verdict};
pub use history::{
    HistoryFetchRequest, HistoryReply, HistoryRequest, MessageRange, OriginRecord, StoredMessages,
};
pub use keys::{KeysReply, KeysRequest, StreamNames};
pub use leases::{CommittedView, Incarnation, LastMessage, LastVouchReply, VouchReply, VouchRequest};
pub use raft::{AppendReply, AppendRequest, AppendedEntry, EntryId, RaftPayload, RaftRequest, RaftVote};
pub use rosters::{
    RosterChange, RosterExchange, RosterPart, RosterVersion, SubscribedName, SubscriberState, roster_change,
};
pub use rpc::{
    AccuseRequest, ClientBytes, ClientOpen, CompletionFetchReply, CompletionFetchRequest,
    CompletionQueryReply, CompletionQueryRequest, Counts, DoneReply, JoinReply, JoinRequest, LeaseReply,
    LeaseRequest, Names, NamesPart, NodeStatus, Nodes, PeerRequest, QueryRequest, Refusal, Reply, StreamHead,
    SubscribedSessions, ViewChangeRequest, WhoReply, query_request, reply, request, stream_head,
};
pub use trace::{Checkup, IncidentRecord, TraceClient, TracePage, TraceRecord, TraceRequest, TrailPart};
pub use users::{UsersReply, UsersRequest};

/// The protocol version of this build. Two nodes use the older of their versions.
pub const VERSION: u32 = 13;

/// The first version with the fifth rules for keys.
pub const VERSION_WITH_FIFTH_RULES: u32 = 13;

/// The first version that exchanges its roster.
pub const VERSION_WITH_ROSTERS: u32 = 13;

/// The first version that answers questions about its history.
pub const VERSION_WITH_HISTORY: u32 = 12;

/// The first version that reads an [`AppendRequest`].
pub const VERSION_WITH_APPEND: u32 = 12;

/// The oldest protocol version that this build supports: that of the release before it.
pub const VERSION_OLDEST: u32 = 11;

/// The first release with [`VERSION_OLDEST`].
pub const RELEASE_OLDEST: &str = "0.3.0";

/// The name under which QUIC negotiates the protocol (ALPN, RFC 7301). It changes only with the handshake.
pub const ALPN: &[u8] = b"carillon-peer/2";

/// The name of [`ViewChangeRequest`] in version 0.1.0.
pub type EnterRequest = ViewChangeRequest;
