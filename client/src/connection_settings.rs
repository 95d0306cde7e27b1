//! The settings of a connection.

use std::time::Duration;

/// Stands for "never". Later deadlines would overflow the clock.
pub(crate) const NEVER: Duration = Duration::from_hours(8760);

/// Lower limit for the silence timeout: with less, connections to other machines would be lost repeatedly.
const SILENCE_TIME_MIN: Duration = Duration::from_millis(100);

/// How much longer a message can be than its longest string, in bytes: headers and the channel's name.
const FRAME_BYTES_MAX: usize = 64 * 1024;

/// The limits of a connection. The defaults suit a broker in the same network.
///
/// ```
/// let mut settings = carillon_client::ConnectionSettings::default();
/// settings.silence_time_max = std::time::Duration::from_secs(3);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionSettings {
    /// How long connecting may take, from DNS to the end of the handshake. Default: 5 seconds, enough for one
    /// lost SYN (1 s, then 2 s) and a slow DNS server.
    pub connect_time_max: Duration,
    /// How long a server may be silent before the connection counts as lost. The client sends a PING after
    /// half of this time, or each second while messages arrive, and gives up after another half of silence.
    /// It also limits how long a request waits for a server that no longer answers. At least 100 ms. Default:
    /// 10 seconds, which is shorter than the timeout of most load balancers and longer than a server's
    /// slowest command. A [`Client`](crate::Client) leaves a node after 2 seconds, if another one answers.
    pub silence_time_max: Duration,
    /// Longest reply or message, in bytes, plus about 32 bytes for each element of an array. Default: 512
    /// MiB, Redis's limit for a string.
    pub reply_bytes_max: usize,
    /// Limit for messages that wait for the subscriber's `next`, in bytes. Above it the client stops reading,
    /// so that the server's own limit for slow clients applies. Default: 8 MiB, Redis's soft limit for
    /// subscribers.
    pub unread_bytes_max: usize,
    /// Limit for requests without a reply; further ones wait before they are sent. Default: 1,024, which
    /// allows tens of thousands a second with a round trip of 30 ms.
    pub requests_in_flight_max: usize,
    /// The name with which a connection begins, for CLIENT LIST: printable ASCII without spaces. Default: none.
    pub name: Option<&'static str>,
}

impl Default for ConnectionSettings {
    fn default() -> Self {
        Self {
            connect_time_max: Duration::from_secs(5),
            silence_time_max: Duration::from_secs(10),
            reply_bytes_max: 512 * 1024 * 1024,
            unread_bytes_max: 8 * 1024 * 1024,
            requests_in_flight_max: 1024,
            name: None,
        }
    }
}

impl ConnectionSettings {
    /// Limit for an encoded reply or message.
    pub(crate) fn value_bytes_max(&self) -> usize {
        self.reply_bytes_max.saturating_add(FRAME_BYTES_MAX)
    }

    /// The same settings, with times that do not overflow the clock.
    pub(crate) fn bounded(self) -> Self {
        Self {
            connect_time_max: self.connect_time_max.min(NEVER),
            silence_time_max: self.silence_time_max.clamp(SILENCE_TIME_MIN, NEVER),
            ..self
        }
    }
}
