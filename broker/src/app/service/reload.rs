//! Reloads the configuration at SIGHUP and when its files change, and applies what can change at run time.

use std::{io, ops::Range, sync::Arc};

use carillon_config::{Row, Settings, Sources, TABLE};
use carillon_server::Node;
use carillon_status::Trouble;
use carillon_system::{Contents, FileChange, WatchedFiles, lock::lock};
use tokio::signal::unix::{SignalKind, signal};

use crate::app::{configured_users::ConfiguredUsers, member::MemberNode, ports, users, users::NodeUsers};

/// Settings with files whose new content a node applies at run time.
const FILES: [FileOf; 15] = [
    |settings| &settings.cluster_secret_file,
    |settings| &settings.previous_cluster_secret_file,
    |settings| &settings.tls_cert_file,
    |settings| &settings.tls_key_file,
    |settings| &settings.tls_ca_file,
    |settings| &settings.password_file,
    |settings| &settings.previous_password_file,
    |settings| &settings.app_password_file,
    |settings| &settings.previous_app_password_file,
    |settings| &settings.peer_ca_file,
    |settings| &settings.peer_cert_file,
    |settings| &settings.peer_key_file,
    |settings| &settings.admin_token_file,
    |settings| &settings.link_cert_file,
    |settings| &settings.link_key_file,
];

/// The two cluster secrets among the watched files. The node renews its credentials only when these change.
const SECRETS: Range<usize> = 2..4;

type FileOf = fn(&Settings) -> &Option<Contents>;

/// The files before the node used them, so that a change during its start is noticed.
pub(super) struct Watched {
    sources: Sources,
    settings: Settings,
    /// The configuration file, the ACL file, and each of [`FILES`].
    files: WatchedFiles,
    /// The users from the password files at that time.
    configured: Option<ConfiguredUsers>,
}

impl Watched {
    /// `settings` are those with which the node starts.
    pub(super) fn begin(sources: Sources, settings: &Settings) -> Self {
        let named = FILES.iter().map(|file| file(settings).as_ref().and_then(Contents::path));
        let mut files =
            WatchedFiles::new([sources.file(), settings.acl_file.as_deref()].into_iter().chain(named));
        let configured = ConfiguredUsers::read(settings).ok();
        // The sources were read earlier, and may have changed since.
        let is_same = sources
            .load()
            .is_ok_and(|now| TABLE.iter().all(|row| row.get(&now.settings) == row.get(settings)));
        if !is_same {
            files.forget();
        }
        Self { sources, settings: settings.clone(), files, configured }
    }

    /// Reloads the sources at each SIGHUP and when a file has changed. `keeper` has the node's users,
    /// `member` is its membership.
    pub(super) fn follow(
        self,
        name: String,
        node: Arc<Node>,
        keeper: NodeUsers,
        member: Option<Arc<MemberNode>>,
    ) -> io::Result<impl Future<Output = ()>> {
        let mut hangup = signal(SignalKind::hangup())?;
        let Self { sources, settings, mut files, mut configured } = self;
        Ok(async move {
            loop {
                let FileChange { is_asked, is_new } = files.changed(&mut hangup).await;
                let (is_new_configuration, is_new_secret) = (is_new[0], is_new[SECRETS].contains(&true));
                // New paths need a restart, but new content does not.
                ports::reload_certificates(&node);
                if let Some(member) = &member {
                    member.reload_certificates(&settings);
                }
                if is_asked || is_new_configuration {
                    reload(&sources, &node);
                }
                if settings.acl_file.is_some() {
                    match users::checked(&settings) {
                        Ok(_) => keeper.reload_file().await,
                        Err(error) => {
                            tracing::error!(%error, "rejected the changed ACL file; all users stay as they are");
                        }
                    }
                }
                reload_passwords(&settings, &node, &keeper, &mut configured).await;
                if is_new_secret && let Some(member) = &member {
                    member.reload_secret(&settings).await;
                }
                let error = start_error(sources.clone()).await;
                *lock(&node.rejected_files) =
                    error.map(|error| Trouble::RejectedFiles { node: name.clone(), error });
            }
        })
    }
}

/// Why a node would not start from these sources now.
async fn start_error(sources: Sources) -> Option<String> {
    let check = move || match sources.load() {
        Ok(configuration) => super::check(&configuration.settings).err().map(|error| error.to_string()),
        Err(error) => Some(error.to_string()),
    };
    tokio::task::spawn_blocking(check).await.ok()?
}

/// Applies all settings that can change at run time. Overrides earlier changes by CONFIG SET. An invalid
/// configuration is rejected as a whole.
fn reload(sources: &Sources, node: &Node) {
    let wanted = match sources.load() {
        Ok(configuration) => configuration.settings,
        Err(error) => {
            tracing::error!(%error, "rejected the configuration; all settings keep their values");
            return;
        }
    };
    let live = &node.settings.live;
    let rows: Vec<&Row> = TABLE.iter().collect();
    live.change(&wanted, &rows, |changed| {
        tracing::info!(setting = changed.name, old = changed.old, new = changed.new, "changed");
    });
    let current = live.current();
    for row in TABLE.iter().filter(|row| row.get(&current) != row.get(&wanted)) {
        let (old, new) = (row.show(&current), row.show(&wanted));
        tracing::warn!(setting = row.name, old, new, "the setting has changed; restart the node to apply it");
    }
    let file = sources.file().map(|file| file.display().to_string());
    tracing::info!(file, "reloaded the configuration");
}

/// Applies the passwords from the files. Open connections continue.
async fn reload_passwords(
    settings: &Settings,
    node: &Node,
    keeper: &NodeUsers,
    last: &mut Option<ConfiguredUsers>,
) {
    let mut now = match ConfiguredUsers::read(settings) {
        Ok(now) => now,
        Err(error) => return tracing::error!(%error, "cannot use the new passwords; keeping the old ones"),
    };
    if now.app.is_none()
        && let Some(app) = last.as_ref().and_then(|last| last.app.clone())
    {
        // A failed deployment must not disconnect all applications.
        tracing::error!(
            "--app-password-file is gone; carillon-app keeps its passwords until the node restarts"
        );
        now.app = Some(app);
    }
    let before = last.replace(now.clone()).map(|before| before.describe());
    if before == Some(now.describe()) {
        return;
    }
    let default = now.default.describe();
    keeper.set_configured(now).await;
    let is_new_default = before.is_none_or(|(before, _)| before != default);
    if is_new_default && node.users().default_user().describe() != default {
        tracing::warn!(
            "the new passwords have no effect: ACL or CONFIG SET requirepass has changed the default user; \
             use the same command again"
        );
    } else {
        tracing::info!("reloaded the passwords");
    }
}
