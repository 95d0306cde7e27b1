//! The parts of a client's session that the sidecar shares: choosing a server, the position, copies, and the commands that resume.
//!
//! They are no part of this crate's stable interface.

pub use crate::{
    connection::encode,
    dialer::{Backoff, Dialer, Failed},
    message::Publication,
    session::{Name, arrivals::Arrivals, commands::numbered_commands},
};

/// The channel to which every bridge subscribes, and on which it announces itself.
pub const BRIDGE_CHANNEL: &[u8] = b"carillon:bridge";
