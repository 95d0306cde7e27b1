//! Users that a single node stores, in its data folder or in an ACL file.

use std::{
    fs, io,
    net::SocketAddr,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use carillon_acl::{Change, Changed, FileError, User, UserTable, Users, parse_file, write_file};
use carillon_config::{Settings, TlsClientAuth};
use carillon_keys::{KeysCopy, NodeKeys};
use carillon_proto::text;
use carillon_raft::{
    store::{Disk, USERS_KEY},
    users_after_restore,
};
use carillon_server::{FutureAnswer, Node, StoreError, UserStore};
use carillon_system::{Contents, lock::lock};
use tokio::sync::Mutex;

use super::{
    cluster_users::{ClusterUserStore, ClusterUsers},
    configured_users::{ConfiguredUsers, warn_of_encoding},
    ports::client_addrs,
};

/// Why users are invalid or unsafe.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// A file is unreadable.
    #[error("cannot read {setting} {file}: {source}")]
    Unreadable {
        /// The setting that names it.
        setting: &'static str,
        /// The file.
        file: Contents,
        /// The system's error.
        source: io::Error,
    },
    /// The ACL file is invalid.
    #[error("--acl-file {}: {error}", Contents::from(path))]
    AclFile {
        /// The file.
        path: PathBuf,
        /// The error.
        error: FileError,
    },
    /// The password file of this setting is empty.
    #[error("{0} {1} is empty; its first line must be a password")]
    NoPassword(&'static str, Contents),
    /// Strangers would have all rights.
    #[error(
        "{0} listens beyond loopback without a client password; \
         set --password-file, --acl-file or --allow-anonymous; in a container, add CARILLON_PASSWORD=... \
         to its environment, or CARILLON_ALLOW_ANONYMOUS=true if you trust its network"
    )]
    Open(SocketAddr),
    /// Other accounts of the machine would get around the passwords.
    #[error(
        "this system does not tell which account calls the admin port, so a node with passwords needs a token; \
         set --admin-token-file (openssl rand -hex 32 makes a token)"
    )]
    NoAdminToken,
}

/// A change of users is not in the data folder, and was not made.
#[derive(Debug, thiserror::Error)]
#[error("cannot write the change to the disk: {0}")]
struct NotWritten(io::Error);

/// The users of the settings. Fails if strangers could use the default user without
/// `--allow-anonymous`. Users in the data folder do not count, because the first start has the same settings
/// and an empty folder.
pub(super) fn checked(settings: &Settings) -> Result<ConfiguredUsers, AccessError> {
    let configured = ConfiguredUsers::read(settings)?;
    let users = match &settings.acl_file {
        Some(path) => Users::new(configured.default.clone(), read(path)?.1),
        None => Users::new(configured.default.clone(), []),
    };
    if users.default_user().is_open() && !settings.allow_anonymous {
        check_open(settings)?;
    }
    Ok(configured)
}

/// Where the node's users are stored.
#[derive(Clone, Debug)]
pub(super) enum NodeUsers {
    /// This node's data folder or ACL file.
    OwnUsers(Arc<OwnUsers>),
    /// The cluster.
    Cluster(Arc<ClusterUsers>),
}

impl NodeUsers {
    /// The users of the settings, as this node has loaded them last.
    pub(super) fn configured(&self) -> ConfiguredUsers {
        match self {
            Self::OwnUsers(local) => lock(&local.configured).clone(),
            Self::Cluster(users) => users.configured(),
        }
    }

    /// Sets the users of the settings. Returns when every connection has applied them.
    pub(super) async fn set_configured(&self, configured: ConfiguredUsers) {
        match self {
            Self::OwnUsers(local) => {
                *lock(&local.configured) = configured;
                let table = local.table.lock().await;
                local.install(&table).await;
            }
            Self::Cluster(users) => users.set_configured(configured).await,
        }
    }

    /// Loads the ACL file, which has changed. If it is invalid, the users stay as they are.
    pub(super) async fn reload_file(&self) {
        if let Self::OwnUsers(local) = self
            && let UserStorage::File(path) = &local.storage
            && !local.knows(path)
            && let Err(error) = local.load().await
        {
            tracing::error!(%error, "cannot load the changed ACL file; all users stay as they are");
        }
    }

    /// The keys and the stored users at the same moment. The users of an ACL file are not the node's to store.
    pub(super) async fn with_keys(&self, keys: &NodeKeys) -> (KeysCopy, Option<UserTable>) {
        let (keys, table) = match self {
            Self::OwnUsers(local) => {
                let table = local.table.lock().await;
                (keys.hold(), matches!(local.storage, UserStorage::Folder(_)).then(|| table.clone()))
            }
            Self::Cluster(users) => {
                let (keys, table) = users.with_keys(keys);
                (keys, Some(table))
            }
        };
        let table = table.map(|table| users_after_restore(Some(&table), &keys).unwrap_or(table));
        (keys, table)
    }

    /// Returns when all connections have the users of the last restore.
    pub(super) async fn follow_restore(&self, keys: &NodeKeys) {
        match self {
            Self::OwnUsers(local) if matches!(local.storage, UserStorage::Folder(_)) => {
                let mut table = local.table.lock().await;
                // The restored users are on disk with the keys, so each start comes to the same table.
                if let Some(restored) = keys.read(|keys| users_after_restore(Some(&table), keys)) {
                    *table = restored;
                    local.install(&table).await;
                }
            }
            Self::OwnUsers(_) => {}
            Self::Cluster(users) => {
                let (_, table) = self.with_keys(keys).await;
                if let Err(error) = users.wait_until_everywhere(table.unwrap_or_default().revision).await {
                    tracing::warn!(%error, "a node may still have the users from before the restore");
                }
            }
        }
    }

    /// The cluster's users, if they are stored there.
    pub(super) fn cluster(&self) -> Option<Arc<ClusterUsers>> {
        match self {
            Self::OwnUsers(_) => None,
            Self::Cluster(users) => Some(Arc::clone(users)),
        }
    }
}

/// Loads the users from where they are stored. `own_disk` is that of a node without a cluster.
pub(super) async fn start(
    settings: &Settings,
    node: &Arc<Node>,
    own_disk: Option<&Disk>,
    configured: ConfiguredUsers,
) -> Result<NodeUsers, super::RunError> {
    if let Some(file) = settings.app_password_file.as_ref().filter(|_| configured.app.is_none()) {
        tracing::info!("there is no user carillon-app, because --app-password-file {file} is missing");
    }
    let local = match (&settings.acl_file, own_disk) {
        (Some(path), _) => LocalUsers::in_file(node, path, configured)?,
        (None, Some(disk)) => LocalUsers::in_folder(node, disk, configured)?,
        (None, None) => {
            drop(node.install_users(configured.with(&UserTable::default())));
            let users = ClusterUsers::new(node, configured);
            node.set_user_store(Arc::new(ClusterUserStore(Arc::clone(&users))));
            return Ok(NodeUsers::Cluster(users));
        }
    };
    let keeper = NodeUsers::OwnUsers(Arc::clone(&local.0));
    local.start(node).await;
    Ok(keeper)
}

/// Rejects an address that other machines can reach.
fn check_open(settings: &Settings) -> Result<(), AccessError> {
    let addrs = client_addrs(settings);
    // A client that needs a certificate is not a stranger.
    let tls = addrs.tls.filter(|_| settings.tls_client_auth != TlsClientAuth::Required);
    let open = addrs.plain.into_iter().chain(tls).find(|addr| !addr.ip().to_canonical().is_loopback());
    open.map_or(Ok(()), |addr| Err(AccessError::Open(addr)))
}

/// The users of a single node.
#[derive(Debug)]
pub(super) struct LocalUsers(Arc<OwnUsers>);

#[derive(Debug)]
pub(super) struct OwnUsers {
    /// Locked during a change, so that changes reach the disk and the connections in the same order.
    table: Mutex<UserTable>,
    storage: UserStorage,
    configured: std::sync::Mutex<ConfiguredUsers>,
    /// The ACL file as this node has read or written it last.
    text: std::sync::Mutex<Vec<u8>>,
    /// The node owns this value.
    node: Weak<Node>,
}

/// The storage.
#[derive(Debug)]
enum UserStorage {
    /// The data folder, written with every change.
    Folder(Disk),
    /// The ACL file, written by ACL SAVE. As in Redis, changes are only in memory until then.
    File(PathBuf),
}

impl LocalUsers {
    /// Users in the data folder.
    pub(super) fn in_folder(
        node: &Arc<Node>,
        disk: &Disk,
        configured: ConfiguredUsers,
    ) -> Result<Self, super::RunError> {
        let table: UserTable = disk.found(USERS_KEY)?.unwrap_or_default();
        Ok(Self::new(node, table, UserStorage::Folder(disk.clone()), configured))
    }

    /// Users in an ACL file.
    pub(super) fn in_file(
        node: &Arc<Node>,
        path: &Path,
        configured: ConfiguredUsers,
    ) -> Result<Self, AccessError> {
        let (text, users) = read(path)?;
        let table = UserTable::default().replaced(users);
        let local = Self::new(node, table, UserStorage::File(path.to_owned()), configured);
        *lock(&local.0.text) = text;
        Ok(local)
    }

    fn new(node: &Arc<Node>, table: UserTable, storage: UserStorage, configured: ConfiguredUsers) -> Self {
        let node = Arc::downgrade(node);
        let configured = std::sync::Mutex::new(configured);
        Self(Arc::new(OwnUsers {
            table: Mutex::new(table),
            storage,
            configured,
            text: std::sync::Mutex::default(),
            node,
        }))
    }

    /// Applies the users to the node, before its first connection.
    pub(super) async fn start(self, node: &Node) {
        let users = self.0.users(&*self.0.table.lock().await);
        // There are no connections to wait for.
        drop(node.install_users(users));
        node.set_user_store(Arc::new(self));
    }
}

impl OwnUsers {
    fn users(&self, table: &UserTable) -> Users {
        lock(&self.configured).with(table)
    }

    async fn install(&self, table: &UserTable) {
        if let Some(node) = self.node.upgrade() {
            node.install_users(self.users(table)).await;
        }
    }

    /// Whether the file is as this node has read or written it. The users may have changed since then.
    fn knows(&self, path: &Path) -> bool {
        fs::read(path).is_ok_and(|text| text == *lock(&self.text))
    }

    async fn load(&self) -> Result<(), StoreError> {
        let UserStorage::File(path) = &self.storage else { return Err(StoreError::NoFile) };
        let mut table = self.table.lock().await;
        let (text, users) = read(path).map_err(|error| StoreError::Unreadable(error.to_string()))?;
        if users.is_empty() {
            // A failed deployment can leave such a file. Without its users, the node would accept everybody.
            return Err(StoreError::Unreadable(format!(
                "--acl-file {} has no users; keep at least the line of the default user",
                path.display()
            )));
        }
        *table = table.replaced(users);
        *lock(&self.text) = text;
        self.install(&table).await;
        tracing::info!(path = %path.display(), "reloaded the users");
        Ok(())
    }
}

impl UserStore for LocalUsers {
    fn change(&self, change: Change) -> FutureAnswer<Result<Changed, StoreError>> {
        let local = Arc::clone(&self.0);
        Box::pin(async move {
            if local.node.upgrade().is_some_and(|node| node.is_member) {
                return Err(StoreError::FileOfMember);
            }
            let mut table = local.table.lock().await;
            let mut next = table.clone();
            let changed = next.apply(&change)?;
            if let UserStorage::Folder(disk) = &local.storage {
                disk.put_if_room(USERS_KEY, &next).await.map_err(|error| {
                    tracing::error!(%error, "cannot write users to the data folder");
                    StoreError::Store(Arc::new(NotWritten(error)))
                })?;
            }
            *table = next;
            local.install(&table).await;
            Ok(changed)
        })
    }

    fn load(&self) -> FutureAnswer<Result<(), StoreError>> {
        let local = Arc::clone(&self.0);
        Box::pin(async move { local.load().await })
    }

    fn save(&self) -> FutureAnswer<Result<(), StoreError>> {
        let local = Arc::clone(&self.0);
        Box::pin(async move {
            let UserStorage::File(path) = &local.storage else { return Err(StoreError::NoFile) };
            let table = local.table.lock().await;
            // In the file, the user for applications would no longer follow its password file.
            let users = table.users(lock(&local.configured).default.clone());
            let text = write_file(users.iter().map(|user| &**user));
            let file = path.clone();
            lock(&local.text).clone_from(&text);
            let written = tokio::task::spawn_blocking(move || replace(&file, &text)).await;
            written.map_err(io::Error::other).flatten().map_err(|error| {
                tracing::error!(%error, path = %path.display(), "cannot write users to the ACL file");
                StoreError::NotSaved
            })
        })
    }
}

/// The text of an ACL file, and its users.
fn read(path: &Path) -> Result<(Vec<u8>, Vec<User>), AccessError> {
    let unreadable = |source| AccessError::Unreadable { setting: "--acl-file", file: path.into(), source };
    let text = fs::read(path).map_err(unreadable)?;
    let decoded = text::decode(&text);
    warn_of_encoding("--acl-file", &path.into(), &decoded);
    let users =
        parse_file(&decoded).map_err(|error| AccessError::AclFile { path: path.to_owned(), error })?;
    Ok((text, users))
}

/// Replaces a file atomically. Only its owner can read it, because it contains hashes of passwords.
fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let new = path.with_file_name(name);
    let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    io::Write::write_all(&mut file, text)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    fs::File::open(folder.unwrap_or(Path::new("."))).and_then(|folder| folder.sync_all())
}
