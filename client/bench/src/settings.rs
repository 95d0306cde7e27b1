//! The settings of `carillon bench`.

use std::{path::PathBuf, time::Duration};

use carillon_client::Address;
use carillon_client_options::{LoginSettings, TrustSettings};
use carillon_config::{Given, Kind, Value};
use clap::Args;

use super::{BenchError, payload::HEAD_BYTES};

/// The prefix of addresses with the NATS protocol.
pub(super) const NATS: &str = "nats://";

/// Default number of rounds of a comparison: the median of five tolerates two disturbed ones.
const ROUNDS_OF_COMPARISON: u32 = 5;

/// Sizes of a payload: it contains at least the header.
const SIZE: Kind = Kind::Bytes { min: HEAD_BYTES as u64, max: 64 * 1024 * 1024 };

/// Limit for the stored numbers: one for each channel of a publisher, and one for each of its subscribers.
/// Each needs about 60 bytes.
const STREAMS_MAX: u64 = 20_000_000;

/// Load a server with publishers and subscribers, and measure it.
///
/// Works with any server that supports Redis's pub/sub. Every message has a number, and subscribers count
/// lost, duplicated and reordered ones. If there are any, or if a server closes a connection, the exit code
/// is 1.
#[derive(Args, Clone, Debug)]
pub struct BenchSettings {
    /// Servers to load: `host:port`, a URL as for `pub` (`rediss://` for TLS), or `nats://host:port`.
    /// Connections are spread over them.
    #[arg(
        long,
        env = "CARILLON_SERVER",
        hide_env_values = true,
        default_value = "127.0.0.1:6379",
        value_name = "ADDR"
    )]
    pub server: Vec<String>,
    /// Servers to compare with. Each round runs both, in alternating order.
    #[arg(long, value_name = "ADDR")]
    pub against: Vec<String>,
    /// `--server` and `--against` are Redis Sentinels: ask them for the primary with this name, also at each
    /// reconnect.
    #[arg(long, value_name = "NAME")]
    pub sentinel: Option<String>,
    /// Trusted authorities.
    #[command(flatten)]
    pub trust: TrustSettings,
    /// Credentials.
    #[command(flatten)]
    pub login: LoginSettings,
    /// Processes of `--server` to measure. By default, servers on loopback report theirs.
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    pub pids: Vec<u32>,
    /// Processes of `--against` to measure.
    #[arg(long, value_delimiter = ',', value_name = "PID", requires = "against")]
    pub against_pids: Vec<u32>,
    /// Number of rounds: by default 5 with `--against`, otherwise 1.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: Option<u32>,
    /// Number of publishing connections.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub publishers: u32,
    /// Number of subscribing connections.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=60_000))]
    pub subscribers: u32,
    /// Number of channels. Each publisher publishes to all of them in turn.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub channels: u32,
    /// Number of channels of each subscriber.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub channels_per_subscriber: u32,
    /// Subscribe with patterns (PSUBSCRIBE), one for each channel.
    #[arg(long, conflicts_with = "shard_channels")]
    pub patterns: bool,
    /// Use shard channels (SSUBSCRIBE, SPUBLISH). In a Redis Cluster, connect every client to the node of the
    /// slot.
    #[arg(long)]
    pub shard_channels: bool,
    /// Length of a payload, in bytes or with a unit: `64`, `16KiB`.
    #[arg(long, default_value_t = 64, value_parser = size)]
    pub size: u64,
    /// Closed loop: number of messages that each publisher keeps in flight.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub pipeline: u32,
    /// Open loop: messages a second of all publishers together, however fast the server is. Latency counts
    /// from the time at which a message was due.
    #[arg(long, conflicts_with = "pipeline", value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub rate: Option<u32>,
    /// Measured seconds of each round.
    #[arg(long, default_value_t = 10.0, value_parser = seconds)]
    pub seconds: f64,
    /// Seconds of load before the measurement. Lost messages count, but not times.
    #[arg(long, default_value_t = 1.0, value_parser = warmup)]
    pub warmup: f64,
    /// Version of RESP.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(2..=3))]
    pub resp: u8,
    /// Number of threads. They share the clients.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=64))]
    pub threads: u8,
    /// Reconnect after a server has closed a connection, to the next server in the list, and report the time.
    /// Closed connections are then not an error.
    #[arg(long)]
    pub reconnect: bool,
    /// Print a JSON object instead of a table.
    #[arg(long)]
    pub json: bool,
    /// Plot the latencies to this SVG file.
    #[arg(long, value_name = "FILE")]
    pub plot: Option<PathBuf>,
}

/// Takes the same sizes as the settings of a node.
fn size(text: &str) -> Result<u64, String> {
    match SIZE.parse(&Given::Text(text.to_owned())) {
        Some(Value::Number(bytes)) => Ok(bytes),
        _ => Err(format!("use {}", SIZE.allowed())),
    }
}

fn seconds(text: &str) -> Result<f64, String> {
    in_range(text, 0.1)
}

fn warmup(text: &str) -> Result<f64, String> {
    in_range(text, 0.0)
}

fn in_range(text: &str, min: f64) -> Result<f64, String> {
    const SECONDS_MAX: f64 = 86_400.0;
    let seconds: f64 = text.parse().map_err(|_| "not a number of seconds".to_owned())?;
    if (min..=SECONDS_MAX).contains(&seconds) {
        return Ok(seconds);
    }
    Err(format!("must be from {min} to {SECONDS_MAX} seconds"))
}

impl BenchSettings {
    /// Checks for contradictions.
    pub(super) fn check(&self) -> Result<(), BenchError> {
        if self.channels_per_subscriber > self.channels {
            return Err(BenchError::Usage(format!(
                "--channels-per-subscriber {} is more than --channels {}",
                self.channels_per_subscriber, self.channels
            )));
        }
        let mut servers = self.server.iter().chain(&self.against).flat_map(|list| Address::split(list));
        if (self.patterns || self.shard_channels) && servers.any(|server| server.starts_with(NATS)) {
            let text = "--patterns and --shard-channels do not work with nats:// servers";
            return Err(BenchError::Usage(text.to_owned()));
        }
        let [publishers, subscribers, channels, each] =
            [self.publishers, self.subscribers, self.channels, self.channels_per_subscriber].map(u64::from);
        let streams = publishers * subscribers * each + publishers * channels;
        if streams > STREAMS_MAX {
            return Err(BenchError::Usage(format!(
                "the load has {streams} streams from a publisher on a \
                 channel to a subscriber; the limit is {STREAMS_MAX}"
            )));
        }
        Ok(())
    }

    pub(super) fn rounds(&self) -> u32 {
        self.rounds.unwrap_or(if self.against.is_empty() { 1 } else { ROUNDS_OF_COMPARISON })
    }

    pub(super) fn measured(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }

    pub(super) fn warmup(&self) -> Duration {
        Duration::from_secs_f64(self.warmup)
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::settings;

    #[test]
    fn a_payload_size_may_have_a_unit() {
        for (text, bytes) in [("32", 32), ("16384", 16_384), ("16KiB", 16_384), ("64MiB", 64 << 20)] {
            assert_eq!(settings(&format!("--size {text}")).size, bytes, "{text}");
        }
    }
}
