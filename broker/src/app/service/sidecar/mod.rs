//! A sidecar with its own process. It has the listeners, the settings and the admin port of a node.

mod reports;
mod servers;

use std::{io, net::IpAddr, sync::Arc};

use carillon_client::Socket;
use carillon_config::Settings;
use carillon_server::{ClientAddrs, Ends, Host, Listeners, SocketKind};
use carillon_sidecar::{CloseReason, Sidecar};
use carillon_system::{open_files, rest};
use tokio::signal::unix::{SignalKind, signal};

use self::servers::Servers;
use crate::{
    admin::Admin,
    app::{RunError, admin_port, ports},
};

/// Open files besides those of clients: listeners, the runtime, operators, and attempts to connect.
const OWN_FILES: u64 = 256;

/// Runs a sidecar on this thread, which must have no runtime, until a signal stops it. A machine may have several, so the admin port is
/// optional.
pub fn sidecar_here(settings: &Settings, has_admin_port: bool) -> Result<(), RunError> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // A node rests while none of its clients waits. It cannot know that of the commands for a Redis.
    if settings.keys_at.is_none() {
        builder.on_thread_park(|| _ = rest::take());
    }
    let runtime = builder.enable_all().build()?;
    let ended = carillon_system::block_on(&runtime, serve(settings, has_admin_port));
    // A DNS lookup in progress must not delay the end.
    runtime.shutdown_background();
    ended
}

async fn serve(settings: &Settings, has_admin_port: bool) -> Result<(), RunError> {
    let (files, hangup) = (Servers::files(settings), signal(SignalKind::hangup())?);
    let servers = Servers::read(settings).map_err(RunError::Sidecar)?;
    let sidecar = Sidecar::new(servers.sidecar_settings(settings));
    let guard = admin_port::guard(settings)?;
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
        checks_nodes = settings.link_cert_file.is_some() || settings.to.iter().all(|to| to.starts_with("rediss:")),
        keys_at = sidecar.settings().keys_at.as_ref().map(tracing::field::display),
        version = env!("CARGO_PKG_VERSION"),
        "ready"
    );
    if settings.for_host.is_none()
        && let Some(addr) = settings.client_addr.iter().find(|addr| !addr.ip().to_canonical().is_loopback())
    {
        tracing::warn!(%addr, "listening beyond loopback: only a password at the nodes protects them");
    }
    super::tell_systemd(sd_notify::NotifyState::Ready);
    let observed = async { Some(admin?.serve_sidecar(Arc::clone(&sidecar), guard).await) };
    let served = async {
        let served = listeners.pass_to(&door, stopped).await;
        let clients = sidecar.clients();
        sidecar.hand_over().await;
        tracing::info!(clients, "stopped");
        served
    };
    tokio::select! {
        served = served => Ok(served?),
        Some(served) = observed => Ok(served?),
        never = servers.follow(files, hangup, settings, &sidecar) => never,
        error = sidecar.watch() => Err(RunError::Sidecar(error.to_string())),
    }
}

/// The possible number of clients. Each has a socket of its own, and up to two at the Redis.
fn clients_max(settings: &Settings) -> usize {
    let (wanted, each) = (settings.clients_max as u64, if settings.keys_at.is_some() { 3 } else { 1 });
    let open_files = open_files::allow(OWN_FILES + wanted * each);
    let clients_max = ((open_files - OWN_FILES.min(open_files / 2)) / each).min(wanted);
    if clients_max < wanted {
        tracing::warn!(
            clients_max,
            wanted,
            open_files,
            "this sidecar accepts only {clients_max} clients, because each needs {each} of its open files; \
             for more, raise the limit on open files (ulimit -n)"
        );
    }
    clients_max as usize
}

/// Ends at SIGINT. After SIGTERM it waits for the clients, because the application may have got its own at the same time.
///
/// A drain has waited already. Kubernetes sends SIGTERM when that is over, or two seconds before it kills the process.
fn stopped(sidecar: &Sidecar) -> io::Result<impl Future<Output = ()>> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        let terminated = async {
            terminate.recv().await;
            if sidecar.is_draining() {
                return;
            }
            tracing::info!(
                clients = sidecar.clients(),
                "stop requested; serving until the clients have left"
            );
            tokio::select! {
                () = sidecar.outlast_clients() => {}
                // A kubelet that restarts can repeat the signal.
                _ = terminate.recv(), if sidecar.settings().for_host.is_none() => {}
            }
        };
        tokio::select! {
            () = terminated => {}
            _ = interrupt.recv() => {}
        }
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
        ip: Option<IpAddr>,
    ) -> Result<(), (SocketKind, carillon_server::CloseReason)> {
        let ip = ip.map(|ip| ip.to_canonical());
        if !self.sidecar.admits(&ends.peer, ip, self.clients_max) {
            return Err((kind, carillon_server::CloseReason::TooManyClients));
        }
        let tcp_ends = match &kind {
            SocketKind::Tcp(stream) => stream.local_addr().ok().zip(stream.peer_addr().ok()),
            _ => None,
        };
        match socket(kind, self.sidecar.settings().for_host.is_some()) {
            Ok(socket) => self.sidecar.adopt(socket, ends.peer, ip, tcp_ends),
            Err(error) => tracing::warn!(addr = ends.peer, %error, "cannot set up a connection"),
        }
        Ok(())
    }

    fn note_no_descriptors(&self) {
        self.sidecar.stats().closed[CloseReason::TooManyClients as usize].add(1);
    }
}

fn socket(kind: SocketKind, is_shared: bool) -> io::Result<Socket> {
    match kind {
        SocketKind::Tcp(stream) => carillon_sidecar::tcp_socket(stream, is_shared),
        SocketKind::Unix(stream) => {
            let (reader, writer) = tokio::net::UnixStream::from_std(stream)?.into_split();
            Ok(Socket::of_halves(reader, writer))
        }
        SocketKind::Tls(_) | SocketKind::Pipe(_) => Err(io::ErrorKind::Unsupported.into()),
    }
}
