//! The parts of the client that the sidecar and the bridge share.
//!
//! They are no part of this crate's stable interface.

pub use crate::{
    dialer::{Backoff, Dialer, Failed},
    link::{Link, READ_BYTES},
    tls::{Trust, speaks_tls},
};

pub use carillon_proto::message::BRIDGE_CHANNEL;

/// A bridge subscribes to this channel before it stops. Sidecars then subscribe at the Redis themselves.
pub const BRIDGE_LEAVING_CHANNEL: &[u8] = b"carillon:bridge:leaving";

/// On [`BRIDGE_CHANNEL`]: the bridge carries the messages before this one, and sidecars those after it.
pub const BRIDGE_HANDED_OVER: &[u8] = b"handed over";
