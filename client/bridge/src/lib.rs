//! Joins the pub/sub of two brokers of any make, so that applications can move from one to the other, instance
//! by instance, while both are in use.
//!
//! Each message that is published at one broker reaches the subscribers of the other one once, unchanged, and
//! in the order of its publisher. Several bridges can run between the same brokers: one publishes, and another
//! takes over when it is gone. If messages may be lost, the subscribers who lack them are closed.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use carillon_bridge::{Bridge, BridgeSettings};
//!
//! let (from, to) = (vec!["redis://old:6379".parse()?], vec!["carillon:6379".parse()?]);
//! let bridge = Bridge::new(from, to, BridgeSettings::default());
//! let error = bridge.run().await;
//! # Err(error.into())
//! # }
//! ```
//!
//! Never connect three brokers in a ring: messages would circulate.

mod answers;
mod counts;
mod handover;
mod listener;
mod losses;
mod metrics;
mod mirror;
mod presence;
mod primary;
mod shared;
mod side;
mod stand_in;
mod writer;

use std::{sync::Arc, time::Duration};

use carillon_client::{Address, Client, ClientError, ClientSettings, Network};

use self::{shared::Shared, side::Each};

pub use self::{metrics::Metrics, side::Side};

/// The settings of a bridge.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BridgeSettings {
    /// The channels to join, as a pattern. Default: all.
    pub pattern: String,
    /// Limit for messages that wait for a broker, in bytes for each broker. Default: 64 MiB. Beyond it the
    /// bridge drops messages, and closes their subscribers.
    pub waiting_bytes_max: usize,
    /// How long messages wait for an unreachable broker. Default: 10 seconds, enough for a restart.
    pub waiting_time_max: Duration,
    /// The authorities and certificates for brokers with TLS.
    pub network: Network,
    /// Those for the broker that applications leave, if it needs others.
    pub from_network: Option<Network>,
}

impl BridgeSettings {
    fn network_of(&self, side: Side) -> &Network {
        self.from_network.as_ref().filter(|_| side == Side::From).unwrap_or(&self.network)
    }
}

impl Default for BridgeSettings {
    fn default() -> Self {
        Self {
            pattern: "*".to_owned(),
            waiting_bytes_max: 64 * 1024 * 1024,
            waiting_time_max: Duration::from_secs(10),
            network: Network::default(),
            from_network: None,
        }
    }
}

/// A bridge between two brokers.
#[derive(Clone, Debug)]
pub struct Bridge {
    shared: Arc<Shared>,
}

/// Why a bridge cannot continue.
#[derive(Debug, thiserror::Error)]
#[error("the bridge cannot use the broker --{}: {error}", side.name())]
pub struct BridgeError {
    /// The broker.
    pub side: Side,
    /// The reason, which is permanent.
    pub error: ClientError,
}

impl Bridge {
    /// A bridge between the servers of two brokers. The servers of each are equivalent, as the nodes of a
    /// cluster. It connects when it [runs](Self::run).
    pub fn new(from: Vec<Address>, to: Vec<Address>, settings: BridgeSettings) -> Self {
        let mut given = [from, to];
        let addresses = Each::new(|side| std::mem::take(&mut given[side as usize]));
        let clients = Each::new(|side| {
            let network = Arc::new(settings.network_of(side).clone());
            let mut settings = ClientSettings::default();
            settings.connection.name = Some(primary::NAME);
            // Carillon resumes a subscription. Giving up a Redis that only stalls would lose messages.
            if side == Side::To {
                settings.connection.silence_time_max = writer::SILENCE_TIME_MAX;
            }
            Client::with(addresses[side].clone(), network, settings)
        });
        Self { shared: Arc::new(Shared::new(addresses, clients, settings)) }
    }

    /// The bridge's metrics.
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Prepares the end of a bridge that [runs](Self::run): sidecars with `--keys-at` take over the messages of their Redis, unless another
    /// bridge stays. It takes some seconds. Stop the bridge when it returns.
    pub async fn hand_over(&self) {
        handover::hand_over(&self.shared).await;
    }

    /// Runs the bridge. It reconnects for as long as it takes, and returns only if a broker rejects it for good.
    pub async fn run(&self) -> BridgeError {
        let shared = &self.shared;
        tokio::select! {
            error = listener::listen(shared, Side::From) => error,
            error = listener::listen(shared, Side::To) => error,
            () = writer::write(shared, Side::From) => unreachable!("it retries"),
            () = writer::write(shared, Side::To) => unreachable!("it retries"),
            () = losses::tell(shared, Side::From) => unreachable!("it repeats"),
            () = losses::tell(shared, Side::To) => unreachable!("it repeats"),
            () = counts::balance(shared) => unreachable!("it repeats"),
        }
    }
}
