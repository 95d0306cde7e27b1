//! A node with its own process: signals, systemd, and a configuration that is reloaded.

mod reload;
mod sidecar;

use std::{io, net::SocketAddr, sync::Arc};

use carillon_config::{Settings, Sources};
use carillon_server::{Log, Node};

use crate::app::{RunError, member, node_builder::Prepared, ports, users};

pub use sidecar::sidecar_here;

/// Checks settings and their files as far as possible without binding addresses or writing.
pub fn check(settings: &Settings) -> Result<(), RunError> {
    settings.check()?;
    if settings.peer_addr.is_some() {
        member::credentials(settings)?;
    }
    users::checked(settings)?;
    ports::load_tls(settings)?;
    ports::load_link_tls(settings)?;
    Ok(())
}

/// Runs a node on this thread, which must have no runtime. See [`serve`].
pub fn serve_here(settings: &Settings, sources: Option<Sources>, log: Log) -> Result<(), RunError> {
    serve_here_with(settings, sources, log, |_, _| {})
}

/// Like [`serve_here`]. Calls `started` with the first address for clients and that of the admin port.
pub fn serve_here_with(
    settings: &Settings,
    sources: Option<Sources>,
    log: Log,
    started: impl FnOnce(Option<SocketAddr>, SocketAddr),
) -> Result<(), RunError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ended = carillon_system::block_on(&runtime, serve(settings, sources, log, started));
    runtime.shutdown_timeout(super::cluster_thread::LAST_LOOKUPS_TIME_MAX);
    ended
}

/// Runs a node until a signal or SHUTDOWN stops it. At SIGHUP it reloads its `sources`, if it has any;
/// otherwise it ignores that signal. `log` changes the log level.
pub(crate) async fn serve(
    settings: &Settings,
    sources: Option<Sources>,
    log: Log,
    started: impl FnOnce(Option<SocketAddr>, SocketAddr),
) -> Result<(), RunError> {
    // Several nodes in one process are not a systemd service.
    let is_service = sources.is_some();
    let default_name = sources.as_ref().and_then(|sources| default_name(sources, settings));
    let watched = sources.map(|sources| reload::Watched::begin(sources, settings));
    let prepared = Prepared::new(settings.clone(), default_name, true, log).await?;
    let tasks = &prepared.node.tasks;
    tasks.spawn("signals", stop_on_signal(Arc::clone(&prepared.node))?);
    if let Some(watched) = watched {
        let (node, api) = (Arc::clone(&prepared.node), &prepared.admin_api);
        tasks.spawn(
            "configuration",
            watched.follow(api.name.clone(), node, api.users.clone(), api.member.clone())?,
        );
    }
    if is_service {
        tell_systemd(sd_notify::NotifyState::Ready);
        let node = Arc::clone(&prepared.node);
        tasks.spawn("systemd", async move {
            node.stopped().await;
            tell_systemd(sd_notify::NotifyState::Stopping);
        });
    }
    let (clients, admin) = (&prepared.client_addrs, prepared.admin_addr());
    let client = clients.plain.first().copied().or(clients.tls);
    // In this order, the node logs its start first.
    tokio::join!(biased; prepared.run(), async { started(client, admin) }).0
}

/// The name of the host, if it is valid and nobody has named the node.
fn default_name(sources: &Sources, settings: &Settings) -> Option<String> {
    let loaded = sources.load().ok()?;
    let is_named = loaded.is_given("name") || loaded.settings.name != settings.name;
    carillon_system::host::name().filter(|name| !is_named && Settings::default().name(name).check().is_ok())
}

/// Notifies systemd of the node's state, if systemd has started it.
fn tell_systemd(state: sd_notify::NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

fn stop_on_signal(node: Arc<Node>) -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        let signal = tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        };
        tracing::info!(signal, "stop requested");
        node.stop();
    })
}
