//! The parts of the client that the sidecar and the bridge share.
//!
//! They are no part of this crate's stable interface.

pub use crate::{
    dialer::{Backoff, Dialer, Failed},
    link::{Link, NodeSocket, READ_BYTES},
    tls::{Trust, speaks_tls},
};

/// The channel to which every bridge subscribes, and on which it announces itself.
pub const BRIDGE_CHANNEL: &[u8] = b"carillon:bridge";
