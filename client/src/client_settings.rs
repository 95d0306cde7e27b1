//! The settings of a client.

use std::time::Duration;

use crate::{ConnectionSettings, SlowReader, connection_settings::NEVER};

/// The limits of a client. The defaults suit servers in the same network.
///
/// ```
/// use std::{sync::Arc, time::Duration};
///
/// use carillon_client::{Client, ClientSettings, Network, SlowReader};
///
/// let mut settings = ClientSettings::default();
/// settings.slow_reader = SlowReader::Drop;
/// settings.connection.silence_time_max = Duration::from_secs(3);
/// let addresses = vec!["10.0.0.1:6379".parse()?, "10.0.0.2:6379".parse()?];
/// let client = Client::with(addresses, Arc::new(Network::default()), settings);
/// # let _ = client;
/// # Ok::<(), carillon_client::AddressError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientSettings {
    /// The limits of each connection.
    pub connection: ConnectionSettings,
    /// How long publishing and subscribing wait for a reachable server. Default: 30 seconds, which is longer
    /// than a failover or the restart of a service.
    pub patience: Duration,
    /// Whether a message is published again, at another server, if the connection was lost before the reply. Carillon's
    /// clients recognise the copy; other subscribers can get it twice. Carillon also gets other requests again,
    /// and runs each once. Default: true, because otherwise nobody may get the message.
    pub repeats_publishes: bool,
    /// First pause when no server was reachable. It doubles each time; the actual pause is a random time
    /// between half of it and all of it. Default: 50 ms, less than a restart takes.
    pub backoff_min: Duration,
    /// Longest pause. Default: 2 seconds, to find a restarted server soon.
    pub backoff_max: Duration,
    /// Limit for the unread messages of each subscription, in bytes. Default: 8 MiB, Redis's soft limit for
    /// subscribers.
    pub unread_bytes_max: usize,
    /// What happens to messages above that limit. Default: the connection waits.
    pub slow_reader: SlowReader,
}

impl Default for ClientSettings {
    fn default() -> Self {
        Self {
            connection: ConnectionSettings::default(),
            patience: Duration::from_secs(30),
            repeats_publishes: true,
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            unread_bytes_max: 8 * 1024 * 1024,
            slow_reader: SlowReader::Block,
        }
    }
}

impl ClientSettings {
    /// The same settings, with times that do not overflow the clock.
    pub(crate) fn bounded(self) -> Self {
        Self {
            connection: self.connection.bounded(),
            patience: self.patience.min(NEVER),
            backoff_min: self.backoff_min.min(NEVER),
            backoff_max: self.backoff_max.min(NEVER),
            ..self
        }
    }
}
