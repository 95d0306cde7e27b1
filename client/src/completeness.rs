//! Computes until when certainly no message is missing.
//!
//! Received bytes do not prove that: earlier messages of other publishers may still be on their way. But a
//! server answers in order. When it has answered a PING, everything has arrived that it had queued for this
//! connection when the PING was sent.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

/// Interval of PINGs to a server that sends messages. A gap may start this much too early.
const INTERVAL: Duration = Duration::from_secs(1);

/// How far a serving node can be behind the other nodes, because it does not know yet that a link is broken.
/// It is fenced within the lease and twice the eviction time, 9.5 s by default.
const BEHIND_MAX: Duration = Duration::from_secs(10);

/// The state for one connection.
#[derive(Debug)]
pub(crate) struct Completeness {
    /// Everything that the server had queued before this time has arrived.
    until: SystemTime,
    asked: SystemTime,
    asked_at: Instant,
    heard_since: bool,
}

impl Default for Completeness {
    /// For a new connection: without subscriptions, nothing can be missing.
    fn default() -> Self {
        let now = SystemTime::now();
        Self { until: now, asked: now, asked_at: Instant::now(), heard_since: false }
    }
}

impl Completeness {
    /// All messages published before this time, on any server, have arrived.
    pub(crate) fn complete_until(&self) -> SystemTime {
        self.until.checked_sub(BEHIND_MAX).unwrap_or(SystemTime::UNIX_EPOCH)
    }

    pub(crate) fn heard(&mut self) {
        self.heard_since = true;
    }

    pub(crate) fn asked(&mut self) {
        (self.asked, self.asked_at) = (SystemTime::now(), Instant::now());
    }

    /// The time since the last PING.
    pub(crate) fn waited(&self) -> Duration {
        self.asked_at.elapsed()
    }

    pub(crate) fn answered(&mut self) {
        self.until = self.asked;
        self.heard_since = false;
    }

    /// When to send the next PING, if data has arrived since the last one.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.heard_since.then(|| self.asked_at + INTERVAL)
    }
}
