//! Sets up a node and runs it.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    thread::JoinHandle,
    time::Duration,
};

use ahash::RandomState;
use carillon_cluster::{Identity, joined_name};
use carillon_config::Settings;
use carillon_mesh::{
    Staying,
    quic::{Credentials, FileCipher},
};
use carillon_raft::store::{Disk, DiskError, KeyLog};
use carillon_server::{
    ClientAddrs, Listeners, LiveSettings, Log, Node, NodeSettings, ReservedPorts, room_for_keys,
};
use futures_util::future::{BoxFuture, OptionFuture};
#[cfg(feature = "admin")]
use tokio::sync::Semaphore;

use crate::app::{
    RunError,
    admin_api::AdminApi,
    admin_port::AdminPort,
    cluster_thread::ClusterThread,
    history,
    member::{self, MemberNode},
    ports,
    recorder::Recorder,
    users,
};
#[cfg(feature = "admin")]
use crate::app::{data_api::BACKUPS_MAX, trace::TRACES_MAX};

/// The client ports.
enum ClientPorts {
    /// For a single node.
    Open(Listeners),
    /// For a member of a cluster: the ports open when it is in the view. Until then, clients cannot even
    /// reach the backlog.
    Reserved(ReservedPorts),
}

impl ClientPorts {
    fn addrs(&self) -> &ClientAddrs {
        match self {
            Self::Open(listeners) => &listeners.addrs,
            Self::Reserved(ports) => &ports.addrs,
        }
    }
}

/// A node with bound addresses and running shards, before it serves.
pub(crate) struct Prepared {
    pub(crate) node: Arc<Node>,
    pub(crate) admin_api: Arc<AdminApi>,
    /// The addresses for clients, with the assigned ports if the configuration has port 0.
    pub(crate) client_addrs: ClientAddrs,
    settings: Settings,
    /// Only a member gets this far with a corrupt data folder.
    disk: Result<Disk, DiskError>,
    /// Only for a single node.
    key_log: Option<KeyLog>,
    shards: Vec<JoinHandle<()>>,
    ports: ClientPorts,
    admin: Option<AdminPort>,
    stop_on_drop: StopOnDrop,
}

/// Runs on another thread: deriving the key takes a tenth of a second, which would block an embedding
/// program.
async fn credentials(settings: &Settings) -> Result<Credentials, RunError> {
    let settings = settings.clone();
    let derived = tokio::task::spawn_blocking(move || member::credentials(&settings)).await;
    derived.map_err(|_| RunError::Ended)?
}

impl Prepared {
    /// Sets up a node. Checks all settings before it writes anything. A new member takes `default_name`, if there is one,
    /// instead of the name in the settings.
    pub(crate) fn new(
        mut settings: Settings,
        default_name: Option<String>,
        has_admin_port: bool,
        log: Log,
    ) -> BoxFuture<'static, Result<Self, RunError>> {
        Box::pin(async move {
            settings.check()?;
            let (configured, tls) = (users::checked(&settings)?, ports::load_tls(&settings)?);
            let link_tls = ports::load_link_tls(&settings)?;
            let is_member = settings.peer_addr.is_some();
            // Bound before the client port: a client that can connect there also finds the admin port.
            let admin = if has_admin_port { AdminPort::bind(&settings).await? } else { None };
            let wanted = ports::client_addrs(&settings);
            let ports = if is_member {
                ClientPorts::Reserved(wanted.reserve()?)
            } else {
                ClientPorts::Open(Listeners::bind(wanted)?)
            };
            let client_addrs = ports.addrs().clone();
            let credentials = if is_member { Some(credentials(&settings).await?) } else { None };
            let disk = open_disk(&settings, is_member)?;
            let own_disk = disk.as_ref().ok().filter(|_| !is_member);
            let node_settings = node_settings(&settings, &client_addrs, log);
            // After `node_settings`: a reload compares those with the sources, and would report a changed name.
            if is_member && let Some(name) = default_name {
                // A member with an unreadable identity joins as a new node.
                let joined = disk.as_ref().ok().and_then(|disk| joined_name(disk, &settings.name).ok()?);
                settings.name = joined.unwrap_or(name);
            }
            let node = Node::new(node_settings, is_member, RandomState::new(), random_hex()?);
            node.keys.set_room(room_for_keys(&settings.data_dir));
            let users = users::start(&settings, &node, own_disk, configured).await?;
            if let Some(tls) = tls {
                let _ = node.tls.set(tls);
            }
            if let Some(tls) = link_tls {
                let _ = node.link_tls.set(tls);
            }
            if !is_member {
                let _ = node.single_node_plane.set(member::exchange_settings(&settings));
            }
            let key_log = own_disk.map(|disk| open_keys(&settings, disk, &node)).transpose()?;
            let shards = node.start()?;
            let stop_on_drop = StopOnDrop(Arc::clone(&node));
            if let Some(history) = own_disk.and_then(|disk| history::load(disk, &FileCipher::default())) {
                node.continue_history(history).await;
            }
            if !is_member {
                users.follow_restore(&node.keys).await;
            }
            tracing::info!(
                name = settings.name,
                client_addr = %client_addrs.plain_text(),
                tls_addr = client_addrs.tls.map(tracing::field::display),
                sentinel_addr = client_addrs.sentinel.map(tracing::field::display),
                admin_addr = admin.as_ref().map(|admin| tracing::field::display(admin.addr())),
                data_dir = %settings.data_dir.display(),
                shards = settings.shards,
                version = env!("CARGO_PKG_VERSION"),
                "started"
            );
            let recorder = Recorder::new(Arc::clone(&node));
            let member = credentials.map(|credentials| {
                let (node, recorder) = (Arc::clone(&node), Arc::clone(&recorder));
                let grace = Duration::from_millis(settings.grace_ms);
                Arc::new(MemberNode::new(node, grace, credentials, users.cluster(), recorder))
            });
            let admin_api = Arc::new(AdminApi {
                name: settings.name.clone(),
                node: Arc::clone(&node),
                member,
                recorder,
                #[cfg(feature = "admin")]
                users,
                #[cfg(feature = "admin")]
                backups: Arc::new(Semaphore::new(BACKUPS_MAX)),
                #[cfg(feature = "admin")]
                traces: Arc::new(Semaphore::new(TRACES_MAX)),
            });
            Ok(Self {
                node,
                admin_api,
                client_addrs,
                settings,
                disk,
                key_log,
                shards,
                ports,
                admin,
                stop_on_drop,
            })
        })
    }

    /// The address of the admin port; `0.0.0.0:0` without one.
    pub(crate) fn admin_addr(&self) -> SocketAddr {
        self.admin.as_ref().map_or((Ipv4Addr::UNSPECIFIED, 0).into(), AdminPort::addr)
    }

    /// Runs until the node is told to stop, or cannot continue. Nothing of it is left when this returns.
    pub(crate) fn run(self) -> BoxFuture<'static, Result<(), RunError>> {
        Box::pin(async move {
            let Self {
                node,
                admin_api,
                settings,
                disk,
                key_log,
                shards,
                ports,
                admin,
                stop_on_drop: _stop_on_drop,
                ..
            } = self;
            let member = admin_api.member.clone();
            let history_file = disk.as_ref().ok().filter(|_| member.is_none()).map(Disk::history_file);
            let of_recorder = Arc::clone(&admin_api);
            let tasks = &node.tasks;
            let recording = tasks.spawn("history of metrics", async move {
                of_recorder.recorder.run(|| of_recorder.cluster()).await;
            });
            let admin = admin.map(|admin| tasks.spawn("admin port", admin.serve(admin_api)));
            // This task writes until the last client has its reply.
            let mut writing = tasks.spawn("log of keys", async move {
                match key_log {
                    Some(log) => log.run().await,
                    None => std::future::pending().await,
                }
            });
            let mut cluster = None;
            let serving = async {
                match (&member, ports) {
                    (Some(member), ClientPorts::Reserved(ports)) => {
                        let cluster =
                            cluster.insert(ClusterThread::start(Arc::clone(member), settings, disk)?);
                        tokio::select! {
                            ended = cluster.ended() => ended,
                            ended = member.keep_port(&ports) => ended.map_err(RunError::from),
                        }
                    }
                    (None, ClientPorts::Open(listeners)) => {
                        node.gate.admit();
                        tracing::info!("ready for clients");
                        let served = listeners.serve(Arc::clone(&node), std::future::pending());
                        tokio::select! {
                            served = served => served.map_err(RunError::from),
                            Ok(error) = &mut writing => {
                                tracing::error!(%error, "cannot store a change of keys");
                                // Clients that wait for the log would get no reply.
                                node.fence();
                                Err(RunError::DiskFailed)
                            }
                        }
                    }
                    _ => {
                        unreachable!(
                            "a node on its own listens from the start, a member when it is in the view"
                        )
                    }
                }
            };
            let result = tokio::select! {
                result = serving => result,
                task = tasks.failed() => Err(RunError::Panicked(format!("the task \"{task}\" has failed"))),
            };
            if let Some(cluster) = cluster {
                cluster.end().await;
            }
            tracing::info!(
                clients = node.clients(),
                "stopping: answering pending commands, then disconnecting clients"
            );
            node.stop();
            node.close_clients(Duration::ZERO).await;
            match (history_file, member) {
                _ if result.is_err() => {}
                (Some(file), _) => history::save(&node, file, Staying::new(), FileCipher::default()).await,
                (None, Some(member)) => member.save_history().await,
                (None, None) => {}
            }
            node.end();
            let joined = join(shards).await;
            // These tasks run until the node has ended, unless the disk has failed.
            tokio::join!(end(recording), OptionFuture::from(admin.map(end)), end(writing));
            joined?;
            tracing::info!("stopped");
            result
        })
    }
}

/// Ends a task whose result may have been taken already.
async fn end<T>(task: tokio::task::JoinHandle<T>) {
    if !task.is_finished() {
        task.abort();
        let _ = task.await;
    }
}

/// Stops the shards if the runtime ends before the node: otherwise they would continue without it.
struct StopOnDrop(Arc<Node>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
        self.0.end();
    }
}

/// Opens the data folder. The inner error is the damage of a member's folder, which its cluster may be able to replace.
fn open_disk(settings: &Settings, is_member: bool) -> Result<Result<Disk, DiskError>, RunError> {
    match Disk::open_for(&settings.data_dir, is_member) {
        Err(error @ DiskError::Corrupt { .. }) if is_member => Ok(Err(error)),
        Err(error @ DiskError::Corrupt { .. }) => Err(RunError::corrupt(error, settings)),
        opened => Ok(Ok(opened?)),
    }
}

/// Restores the keys of a single node.
fn open_keys(settings: &Settings, disk: &Disk, node: &Node) -> Result<KeyLog, RunError> {
    if !matches!(Identity::load(disk), Ok(None)) {
        let path = settings.data_dir.display().to_string();
        return Err(RunError::FolderOfMember { path, has_run_alone: KeyLog::is_used(disk) });
    }
    KeyLog::open(disk, &node.keys, rand::random()).map_err(|error| match error {
        error @ DiskError::Corrupt { .. } => RunError::corrupt(error, settings),
        error => error.into(),
    })
}

fn node_settings(settings: &Settings, addrs: &ClientAddrs, log: Log) -> NodeSettings {
    NodeSettings {
        shards: settings.shards.into(),
        argument_bytes_max: settings.payload_bytes_max as usize,
        user_timeout_ms: settings.tcp_user_timeout_ms,
        tcp_port: addrs.port(),
        discovery: ports::discovery(settings, addrs),
        live: LiveSettings::new(settings, log),
    }
}

async fn join(shards: Vec<JoinHandle<()>>) -> io::Result<()> {
    for shard in shards {
        let ended = tokio::task::spawn_blocking(move || shard.join()).await;
        if !matches!(ended, Ok(Ok(()))) {
            return Err(io::Error::other("a shard panicked; see the panic message above"));
        }
    }
    Ok(())
}

fn random_hex() -> io::Result<String> {
    let mut bytes = [0; 20];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
    Ok(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect())
}
