//! What a node remembers about its clients for `carillon doctor`.

use std::time::Duration;

use crate::labelled;

/// A sidecar repeats a report this often while its cause lasts.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The word of `CARILLON HOST` with which the sidecar of a host says that it runs.
pub const FOR_HOST: &str = "for_host";

/// The word of `CARILLON HOST` with which the sidecar of a pod says that it has no client.
pub const IDLE: &str = "idle";

/// A report without a repetition in this time is over.
pub const REPORT_LIFETIME: Duration = Duration::from_secs(15);

/// For this long, the absence of a node can be a step of a rolling update.
pub const RESTART_TIME_MAX: Duration = Duration::from_secs(120);

labelled! {
    /// A trouble of a client. Nodes and sidecars exchange its label, and ignore labels that they do not know.
    #[derive(PartialOrd, Ord)]
    Incident {
        UnknownCommand "unknown_command" "It has sent a command of Redis that a node lacks."
        Login "login" "Its password is wrong or missing."
        Denied "denied" "Its user may not use a channel, a key or a command for messages."
        Refused "refused" "A limit or TLS has kept it out."
        Blocked "blocked" "It has subscriptions, and its socket is full."
        Stalled "stalled" "The same at a sidecar, whose kernel can hide 32 MiB from the node."
        TooSlow "too_slow" "It was disconnected for its unread data."
        Gap "gap" "It has missed messages between two connections."
        LongArgument "long_argument" "A sidecar has refused its command for an argument above `--payload-bytes-max`."
        BridgeLost "bridge_lost" "It was disconnected, because a bridge may have lost messages for it."
        Lonely "lonely_sidecar" "A sidecar reaches only one of its addresses."
        Away "sidecar_away" "A sidecar uses another node than the home."
        WrongTo "sidecar_to" "A sidecar has a mistake in `--to`."
        NoRedis "sidecar_redis" "A sidecar cannot use the Redis of `--keys-at`."
        RedisDenied "redis_denied" "That Redis rejects its login, its database or its subscription."
        SharedPublisher "shared_publisher" "A connection carries events of Socket.IO, and commands for that Redis."
        StreamsAtRedis "streams_at_redis" "The Streams adapter uses that Redis."
        Replaced "old_sidecar" "The sidecar of a host drains, and still has clients."
    }
}

labelled! {
    /// A pod's part in the messages that pass through the Redis of `--keys-at`, which no node sees. In `CARILLON HOST`, a number follows.
    #[derive(PartialOrd, Ord)]
    Detour {
        Received "redis_received" "Its subscribers have got messages from the Redis."
        Published "redis_published" "It has published in transactions, behind a sidecar of 0.4.0."
        Scripts "redis_scripts" "It has run scripts. A sidecar cannot see whether they publish."
    }
}

impl Detour {
    /// After a pause of this length, a node counts from zero again.
    pub const LIFETIME: Duration = Duration::from_secs(60);

    /// The kind with this label.
    pub fn of_label(label: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.label().as_bytes() == label)
    }
}

impl Incident {
    /// The kind with this label.
    pub fn of_label(label: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.label().as_bytes() == label)
    }

    /// Whether a sidecar can report it.
    pub fn is_for_sidecars(self) -> bool {
        !matches!(self, Self::UnknownCommand | Self::Login | Self::Denied | Self::Blocked | Self::BridgeLost)
    }

    /// Without a repetition in this time, it is over.
    pub fn lifetime(self) -> Duration {
        match self {
            // A shard looks once a second.
            Self::Blocked => Duration::from_millis(1800),
            Self::Stalled | Self::Lonely | Self::Away | Self::WrongTo | Self::NoRedis | Self::Replaced => {
                REPORT_LIFETIME
            }
            _ => Duration::from_secs(60),
        }
    }
}
