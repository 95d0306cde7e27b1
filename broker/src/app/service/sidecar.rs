//! A sidecar with its own process. It has the listeners, the settings and the admin port of a node.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use carillon_client::{Address, Endpoint, Network, Socket, Tls};
use carillon_config::Settings;
use carillon_server::{ClientAddrs, Ends, Host, Listeners, SocketKind};
use carillon_sidecar::{CloseReason, Count, MoveCause, Sidecar, SidecarSettings};
use carillon_system::open_files;
use serde_json::{Map, Value, json};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    admin::{Admin, Kind, Metric, Observed},
    app::{RunError, metrics, node_builder::admin_token, ports},
};

/// Open files besides those of clients: listeners, the runtime, operators, and attempts to connect.
const OWN_FILES: u64 = 256;

/// Runs a sidecar on this thread, which must have no runtime, until a signal stops it. A machine may have several, so the admin port is
/// optional.
pub fn sidecar_here(settings: &Settings, has_admin_port: bool) -> Result<(), RunError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ended = carillon_system::block_on(&runtime, serve(settings, has_admin_port));
    // A DNS lookup in progress must not delay the end.
    runtime.shutdown_background();
    ended
}

async fn serve(settings: &Settings, has_admin_port: bool) -> Result<(), RunError> {
    let sidecar = Sidecar::new(sidecar_settings(settings).map_err(RunError::Sidecar)?);
    let token = settings.admin_token_file.as_ref().map(admin_token).transpose()?;
    let stopped = stopped(&sidecar)?;
    let door = Door { sidecar: Arc::clone(&sidecar), clients_max: clients_max(settings) };
    let plain = settings.client_addr.clone();
    let listeners =
        Listeners::bind(ClientAddrs { plain, tls: None, sentinel: None, ..ports::client_addrs(settings) })?;
    let admin = if has_admin_port { Some(Admin::bind(settings.admin_addr).await?) } else { None };
    tracing::info!(
        client_addr = %listeners.addrs.plain_text(),
        admin_addr = admin.as_ref().map(|admin| tracing::field::display(admin.addr)),
        to = settings.to.join(","),
        keys_at = sidecar.settings().keys_at.as_ref().map(tracing::field::display),
        version = env!("CARGO_PKG_VERSION"),
        "ready"
    );
    if let Some(addr) = settings.client_addr.iter().find(|addr| !addr.ip().to_canonical().is_loopback()) {
        tracing::warn!(%addr, "listening beyond loopback: only a password at the nodes protects them, and the Redis of --keys-at");
    }
    super::tell_systemd(sd_notify::NotifyState::Ready);
    let observed = async { Some(admin?.serve_read_only(Arc::clone(&sidecar), token).await) };
    tokio::select! {
        served = listeners.pass_to(&door, stopped) => Ok(served?),
        Some(served) = observed => Ok(served?),
        error = sidecar.watch() => Err(RunError::Sidecar(error.to_string())),
    }
}

fn sidecar_settings(settings: &Settings) -> Result<SidecarSettings, String> {
    let address =
        |flag, text: &str| text.trim().parse::<Address>().map_err(|error| format!("{flag}: {error}"));
    let node = |text: &str| match address("--to", text)? {
        Address { endpoint, credentials: None, database, .. } => {
            if let Some(database @ 1..) = database {
                tracing::warn!(
                    database,
                    "the database in --to has no effect; put it into the application's URL"
                );
            }
            Ok(endpoint)
        }
        node => Err(format!("--to {node} has a password; remove it: the nodes check the application's own")),
    };
    if settings.to.is_empty() {
        return Err("--to is missing; name the nodes, as in --to carillon:6379".to_owned());
    }
    // The settings split a list at every comma, also in a password.
    let to: Vec<_> =
        Address::split(&settings.to.join(",")).into_iter().map(node).collect::<Result<_, _>>()?;
    let keys_at = settings.keys_at.as_ref().map(|text| address("--keys-at", text)).transpose()?;
    let tls = match (&settings.ca_file, &settings.cert_file, &settings.key_file) {
        (None, None, None) => None,
        (Some(ca), None, None) => Some(Tls::with_authorities(ca)),
        (Some(ca), Some(cert), Some(key)) => Some(Tls::with_certificate(ca, cert, key)),
        _ => return Err("--cert-file and --key-file need each other, and --ca-file".to_owned()),
    };
    let mut tls = tls.transpose().map_err(|error| format!("cannot use a file for TLS: {error}"))?;
    let mut servers = to.iter().chain(keys_at.as_ref().map(|redis| &redis.endpoint));
    if tls.is_none() && servers.any(|server| matches!(server, Endpoint::Tls { .. })) {
        // Otherwise each connection would read these files, and all clients would wait meanwhile.
        tls = Some(Tls::system().map_err(|error| format!("--ca-file is missing, and {error}"))?);
    }
    Ok(SidecarSettings {
        to,
        keys_database: keys_at
            .as_ref()
            .and_then(|redis| redis.database)
            .filter(|number| *number != 0)
            .map(|number| number.to_string()),
        keys_at,
        network: tls.map_or_else(Network::default, Network::with_tls),
        patience: Duration::from_secs(settings.patience_s),
        unread_time_max: (settings.outbox_soft_s > 0).then(|| Duration::from_secs(settings.outbox_soft_s)),
        argument_bytes_max: settings.payload_bytes_max as usize,
        clients_bytes_max: carillon_server::clients_bytes_max(settings.clients_bytes_max) as usize,
    })
}

/// The possible number of clients. Each has a socket of its own and one at a node, and up to two at the Redis.
fn clients_max(settings: &Settings) -> usize {
    let (wanted, each) = (settings.clients_max as u64, if settings.keys_at.is_some() { 4 } else { 2 });
    // A client that moves has one more for a moment.
    let open_files = open_files::allow(OWN_FILES + wanted * (each + 1));
    let clients_max = ((open_files - OWN_FILES.min(open_files / 2)) / each).min(wanted);
    if clients_max < wanted {
        tracing::warn!(
            clients_max,
            wanted,
            open_files,
            "this sidecar accepts only {clients_max} clients, because each needs {each} open files; \
             for more, raise the limit on open files (ulimit -n)"
        );
    }
    clients_max as usize
}

/// Ends at SIGINT. After SIGTERM it waits for the clients, because the application may have got its own at the same time.
fn stopped(sidecar: &Sidecar) -> io::Result<impl Future<Output = ()>> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        let terminated = async {
            terminate.recv().await;
            tracing::info!(
                clients = sidecar.clients(),
                "stop requested; serving until the clients have left"
            );
            tokio::select! {
                _ = tokio::time::timeout(sidecar.settings().patience, sidecar.emptied()) => {}
                _ = terminate.recv() => {}
            }
        };
        tokio::select! {
            () = terminated => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!(clients = sidecar.clients(), "stopped");
    })
}

struct Door {
    sidecar: Arc<Sidecar>,
    clients_max: usize,
}

impl Host for Door {
    fn accepts_per_s(&self) -> u64 {
        0
    }

    fn admit(
        &self,
        kind: SocketKind,
        ends: Ends,
        _: Option<IpAddr>,
    ) -> Result<(), (SocketKind, carillon_server::CloseReason)> {
        if self.sidecar.clients() >= self.clients_max {
            let reason = CloseReason::TooManyClients;
            tracing::warn!(
                addr = ends.peer,
                reason = reason.label(),
                "rejected a client: {}",
                reason.meaning()
            );
            self.sidecar.stats().closed[reason as usize].add(1);
            return Err((kind, carillon_server::CloseReason::TooManyClients));
        }
        match socket(kind) {
            Ok(socket) => self.sidecar.adopt(socket, ends.peer),
            Err(error) => tracing::warn!(addr = ends.peer, %error, "cannot set up a connection"),
        }
        Ok(())
    }

    fn note_no_descriptors(&self) {
        self.sidecar.stats().closed[CloseReason::TooManyClients as usize].add(1);
    }
}

fn socket(kind: SocketKind) -> io::Result<Socket> {
    match kind {
        SocketKind::Tcp(stream) => carillon_sidecar::tcp_socket(stream),
        SocketKind::Unix(stream) => {
            let (reader, writer) = tokio::net::UnixStream::from_std(stream)?.into_split();
            Ok(Socket::of_halves(reader, writer))
        }
        SocketKind::Tls(_) | SocketKind::Pipe(_) => Err(io::ErrorKind::Unsupported.into()),
    }
}

impl Observed for Sidecar {
    fn readiness(&self) -> Result<(), String> {
        self.problem().map_or(Ok(()), Err)
    }

    fn metrics(&self) -> Vec<Metric> {
        let stats = self.stats();
        let by = |key, labels: &[&str], counts: &[Count]| -> Vec<_> {
            let sample =
                |(label, count): (&&str, &Count)| (vec![(key, (*label).to_owned())], count.get() as f64);
            labels.iter().zip(counts).map(sample).collect()
        };
        let closed = by("reason", &CloseReason::ALL.map(CloseReason::label), &stats.closed);
        let moves = by("cause", &MoveCause::ALL.map(MoveCause::label), &stats.moves);
        let mut all = vec![
            Metric::gauge("sidecar_ready", "Whether a node answers", self.problem().is_none().into()),
            Metric::gauge(
                "sidecar_unreachable_addresses",
                "Addresses of `--to` that do not answer, if it has several",
                stats.unreachable.get() as f64,
            ),
            Metric::gauge("sidecar_clients", "Connected clients", self.clients() as f64),
            Metric::gauge("sidecar_clients_bytes", "Memory of all clients", self.clients_bytes() as f64),
            Metric::counter("sidecar_messages", "Messages from nodes to clients", stats.messages.get()),
            Metric::family("sidecar_moves", "Times that a client has left its node", Kind::Counter, moves),
            Metric::family("sidecar_closed", "Connections of clients that have ended", Kind::Counter, closed),
            Metric::counter(
                "sidecar_unknown_outcomes",
                "Commands that got an error because they may have run at a failed node",
                stats.unknown_outcomes.get(),
            ),
            Metric::counter(
                "sidecar_redis_interruptions",
                "Times that a subscriber stopped getting the messages of the Redis",
                stats.redis_interruptions.get(),
            ),
        ];
        all.extend(metrics::of_process());
        all
    }

    async fn status(&self) -> Value {
        let (settings, stats) = (self.settings(), self.stats());
        let by = |labels: &[&str], counts: &[Count]| -> Map<_, _> {
            labels
                .iter()
                .zip(counts)
                .map(|(label, count)| ((*label).to_owned(), count.get().into()))
                .collect()
        };
        json!({
            "role": "sidecar",
            "version": env!("CARGO_PKG_VERSION"),
            "problem": self.problem(),
            "to": settings.to.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            "keys_at": settings.keys_at.as_ref().map(ToString::to_string),
            "unreachable_addresses": stats.unreachable.get(),
            "clients": self.clients(),
            "moves": by(&MoveCause::ALL.map(MoveCause::label), &stats.moves),
            "closed": by(&CloseReason::ALL.map(CloseReason::label), &stats.closed),
        })
    }
}
