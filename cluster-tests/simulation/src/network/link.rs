//! The link between two hosts, with the state of each end.

use crate::{MILLISECOND, Nanos};

/// Times of the links. The defaults are those of a real node.
#[derive(Clone, Copy, Debug)]
pub struct LinkSettings {
    /// Silence after which an end drops the link.
    pub idle: Nanos,
    /// Interval of keep-alive packets on an idle link.
    pub keep_alive: Nanos,
    /// Interval of the checks for missing links.
    pub round: Nanos,
    /// Round trips until both ends have a link: address validation (QUIC's retry), TLS 1.3, and the
    /// handshake.
    pub handshake_round_trips: u32,
    /// Timeout for an attempt.
    pub handshake_max: Nanos,
    /// Pause before the first packet of a handshake is repeated: three times the initial estimate of the
    /// round trip.
    pub handshake_retry: Nanos,
    /// Time beyond the round trip after which a sender treats a packet as lost.
    pub retry_slack: Nanos,
}

impl Default for LinkSettings {
    fn default() -> Self {
        Self {
            idle: 600 * MILLISECOND,
            keep_alive: 300 * MILLISECOND,
            round: 100 * MILLISECOND,
            handshake_round_trips: 3,
            handshake_max: 3000 * MILLISECOND,
            handshake_retry: 90 * MILLISECOND,
            retry_slack: 30 * MILLISECOND,
        }
    }
}

/// An end of a link.
#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    /// Its link; 0 for none.
    pub(super) generation: u32,
    /// When it will drop the link; never while it receives packets.
    pub(super) lost_at: Nanos,
}

impl End {
    pub(super) const NONE: Self = Self { generation: 0, lost_at: Nanos::MAX };
}

/// Both ends, and the state of connecting.
#[derive(Clone, Debug)]
pub(super) struct Pair {
    /// The end of the host with the lower index, and that of the higher one.
    pub(super) ends: [End; 2],
    /// Whether the higher host tries to connect.
    pub(super) is_wanted: bool,
    /// The last used generation.
    pub(super) generation: u32,
    /// Since when the higher host, which connects, has tried.
    pub(super) dialling: Option<Nanos>,
    /// When the current handshake will succeed.
    pub(super) linked_at: Option<Nanos>,
    /// The next check of this pair.
    pub(super) wake_at: Nanos,
}

impl Pair {
    pub(super) fn new() -> Self {
        Self {
            ends: [End::NONE; 2],
            is_wanted: true,
            generation: 0,
            dialling: None,
            linked_at: None,
            wake_at: Nanos::MAX,
        }
    }
}
