//! `carillon bridge`.

use std::{fmt, io, net::SocketAddr, path::Path};

use axum::{Router, routing::get};
use carillon_bridge::{Bridge, BridgeSettings, Metrics};
use carillon_broker::config::{LogFormat, Settings};
use carillon_client::{Address, Network, Tls, relay::Trust};
use carillon_client_options::{ClientOptionsError, TrustSettings};
use carillon_system::WatchedFiles;
use clap::Args;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};

use super::CliError;

/// Join the pub/sub of two brokers, so that applications can move from one to the other while both are in use.
///
/// Start it, move the instances of the application one by one, and stop it. Each broker can be Carillon, Redis or Valkey. For
/// high availability, run two bridges: if the active one fails, the other takes over.
#[derive(Args, Clone)]
pub struct BridgeArgs {
    /// Broker that the applications leave: `host:port`, `redis://[user:password@]host:port`, `rediss://` for TLS, or
    /// `unix:///path`. Separate the nodes of a cluster with commas.
    #[arg(long, env = "CARILLON_FROM", hide_env_values = true, value_name = "ADDR")]
    pub from: String,
    /// Broker that they move to.
    #[arg(long, env = "CARILLON_TO", hide_env_values = true, value_name = "ADDR")]
    pub to: String,
    /// Authorities for TLS.
    #[command(flatten)]
    pub trust: TrustSettings,
    /// Channels to join.
    #[arg(long, default_value = "*", value_name = "PATTERN")]
    pub pattern: String,
    /// Address for Prometheus (`/metrics`).
    #[arg(long, env = "CARILLON_METRICS_ADDR", value_name = "IP:PORT", value_parser = carillon_broker::config::parse_addr)]
    pub metrics_addr: Option<SocketAddr>,
    /// Log level.
    #[arg(long, env = "CARILLON_LOG_LEVEL", default_value = "info", value_name = "FILTER")]
    pub log_level: String,
    /// Write the log as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Omits the addresses, which can contain passwords.
impl fmt::Debug for BridgeArgs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("BridgeArgs").field("pattern", &self.pattern).finish_non_exhaustive()
    }
}

impl BridgeArgs {
    /// The settings of its log.
    pub fn log(&self) -> Settings {
        let format = if self.json { LogFormat::Json } else { LogFormat::Text };
        Settings::default().log_level(&self.log_level).log_format(format)
    }
}

/// Runs until a broker rejects the bridge for good, or until it has handed over after `stop`.
pub async fn bridge(args: BridgeArgs, stop: oneshot::Receiver<()>) -> Result<(), CliError> {
    let (from, to) = (servers("--from", &args.from)?, servers("--to", &args.to)?);
    let mut settings = BridgeSettings::default();
    settings.pattern.clone_from(&args.pattern);
    let ca_file = args.trust.ca_file.as_deref().filter(|path| !path.as_os_str().is_empty());
    let reloading = ca_file.map(|file| trust(file, &mut settings)).transpose()?;
    let bridge = Bridge::new(from, to, settings);
    let serving = serve_metrics(args.metrics_addr, bridge.metrics().clone()).await?;
    let stopping = async {
        stop.await.ok()?;
        bridge.hand_over().await;
        Some(())
    };
    tokio::select! {
        Some(()) = stopping => Ok(()),
        Some::<!>(never) = async { reloading?.await } => never,
        error = bridge.run() => Err(CliError::Bridge(error.into())),
        ended = serving => Err(CliError::Output(ended.err().unwrap_or_else(|| io::ErrorKind::Other.into()))),
    }
}

/// Sets the authorities. The result reloads them when the file changes.
fn trust<'a>(
    ca_file: &'a Path,
    settings: &mut BridgeSettings,
) -> Result<impl Future<Output = !> + use<'a>, CliError> {
    // As at a sidecar: the file is usually meant for the nodes, and a provider has signed the certificate of the Redis.
    let read = || {
        Ok::<_, ClientOptionsError>((
            Tls::with_trust(Trust::PinnedOrSystem(ca_file), None)?,
            Tls::with_authorities(ca_file)?,
        ))
    };
    let (mut files, mut hangup) =
        (WatchedFiles::new([Some(ca_file)]), signal(SignalKind::hangup()).map_err(CliError::Signal)?);
    let (from, to) = read()?;
    (settings.from_network, settings.network) =
        (Some(Network::with_tls(from.clone())), Network::with_tls(to.clone()));
    Ok(async move {
        loop {
            files.changed(&mut hangup).await;
            match read() {
                Ok((new_from, new_to)) => {
                    from.renew(&new_from);
                    to.renew(&new_to);
                    tracing::info!("reloaded the certificates; new connections use them");
                }
                Err(error) => {
                    tracing::error!(%error, "cannot use the changed file; keeping the old certificates");
                }
            }
        }
    })
}

fn servers(flag: &str, text: &str) -> Result<Vec<Address>, CliError> {
    let addresses: Result<Vec<Address>, _> = Address::split(text).into_iter().map(str::parse).collect();
    addresses.map_err(|error| CliError::Usage(format!("{flag}: {error}")))
}

/// Binds the address, if there is one. The result serves until it fails.
async fn serve_metrics(
    addr: Option<SocketAddr>,
    metrics: Metrics,
) -> Result<impl Future<Output = io::Result<()>>, CliError> {
    let listener =
        match addr {
            None => None,
            Some(addr) => Some(TcpListener::bind(addr).await.map_err(|error| {
                CliError::Usage(format!("--metrics-addr: cannot listen on {addr}: {error}"))
            })?),
        };
    Ok(async move {
        let Some(listener) = listener else { return std::future::pending().await };
        let page = get(move || async move { metrics.to_text() });
        axum::serve(listener, Router::new().route("/metrics", page)).await
    })
}
