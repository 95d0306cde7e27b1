//! The addresses of a sidecar's servers, and the certificates and passwords for them, which it reloads.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use carillon_client::{Address, Credentials, Endpoint, Network, Tls, relay::Trust};
use carillon_config::Settings;
use carillon_sidecar::{KeysAt, Logins, Sidecar, SidecarSettings};
use carillon_system::{Contents, WatchedFiles};
use tokio::signal::unix::Signal;

/// What the settings and their files say at one moment.
pub(super) struct Servers {
    to: Vec<Endpoint>,
    tls: Option<Tls>,
    link_tls: Tls,
    keys_at: Option<KeysAt>,
    keys_tls: Option<Tls>,
}

impl Servers {
    pub(super) fn files(settings: &Settings) -> WatchedFiles {
        let others =
            [&settings.keys_password_file, &settings.keys_sentinel_password_file, &settings.link_cert_file];
        let others = others.map(|file| file.as_ref().and_then(Contents::path));
        WatchedFiles::new(pem_files(settings).map(|(_, path)| path).into_iter().chain(others))
    }

    pub(super) fn read(settings: &Settings) -> Result<Self, String> {
        let (to, keys_at) = (nodes(settings)?, keys_at(settings)?);
        let own = certificate("--", settings.cert_file.as_ref(), settings.key_file.as_ref())?;
        let keys_own =
            certificate("--keys-", settings.keys_cert_file.as_ref(), settings.keys_key_file.as_ref())?;
        let keys_trust = match (&settings.keys_ca_file, &settings.ca_file) {
            (Some(file), _) => Trust::Pinned(file),
            (None, Some(file)) => Trust::PinnedOrSystem(file),
            (None, None) => Trust::System,
        };
        let has_keys_tls = keys_at.as_ref().is_some_and(KeysAt::has_tls);
        if !has_keys_tls && (settings.keys_ca_file.is_some() || keys_own.is_some()) {
            return Err(
                "--keys-ca-file and --keys-cert-file need a --keys-at that begins with rediss".to_owned()
            );
        }
        let load = |trust, own, ca_flag| {
            Tls::with_trust(trust, own).map_err(|error| {
                match pem_files(settings).into_iter().find(|(_, path)| *path == Some(&error.path)) {
                    Some((flag, _)) => {
                        format!("cannot use {flag} {}: {}", Contents::from(&error.path), error.problem)
                    }
                    None => format!("{ca_flag} is missing, and {}", error.problem),
                }
            })
        };
        // Also without a file: each connection would read the system's authorities, and all clients would wait meanwhile.
        let has_tls =
            settings.ca_file.is_some() || to.iter().any(|node| matches!(node, Endpoint::Tls { .. }));
        let trust = settings.ca_file.as_deref().map_or(Trust::System, Trust::Authorities);
        let tls = has_tls.then(|| load(trust, own, "--ca-file")).transpose()?;
        let keys_tls =
            has_keys_tls.then(|| load(keys_trust, keys_own.or(own), "--keys-ca-file")).transpose()?;
        let known = settings.link_cert_file.as_ref().map(|file| {
            file.chain().map_err(|problem| format!("cannot use --link-cert-file {file}: {problem}"))
        });
        Ok(Self { to, tls, link_tls: Tls::for_link(known.transpose()?)?, keys_at, keys_tls })
    }

    pub(super) fn sidecar_settings(&self, settings: &Settings) -> SidecarSettings {
        let network = |tls: &Option<Tls>| tls.clone().map_or_else(Network::default, Network::with_tls);
        SidecarSettings {
            to: self.to.clone(),
            host: carillon_system::host::name(),
            for_host: settings.for_host.clone(),
            keys_at: self.keys_at.clone(),
            keys_wait: settings.keys_wait_ms.map(Duration::from_millis),
            node_streams: settings.node_streams.clone(),
            network: network(&self.tls),
            link_tls: self.link_tls.clone(),
            keys_network: network(&self.keys_tls),
            has_keys_certificate: settings.keys_cert_file.is_some(),
            patience: Duration::from_secs(settings.patience_s),
            argument_bytes_max: settings.payload_bytes_max as usize,
            clients_bytes_max: clients_bytes_max(settings) as usize,
        }
    }

    /// Gives new connections the new contents of the files.
    pub(super) async fn follow(
        self,
        mut files: WatchedFiles,
        mut hangup: Signal,
        settings: &Settings,
        sidecar: &Sidecar,
    ) -> ! {
        loop {
            files.changed(&mut hangup).await;
            let settings = settings.clone();
            let read = tokio::task::spawn_blocking(move || Self::read(&settings)).await;
            match read.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(new) => {
                    for (own, new) in
                        self.tls.iter().zip(&new.tls).chain(self.keys_tls.iter().zip(&new.keys_tls))
                    {
                        own.renew(new);
                    }
                    self.link_tls.renew(&new.link_tls);
                    sidecar.renew(new.keys_at.map_or_default(|keys_at| keys_at.logins));
                    tracing::info!("reloaded the certificates and passwords; new connections use them");
                }
                Err(error) => tracing::error!(
                    error,
                    "cannot use the changed files; keeping the old certificates and passwords"
                ),
            }
        }
    }
}

/// While many buffers grow at once, the allocator needs more than twice their size. One pod must not end the sidecar of its host that way.
fn clients_bytes_max(settings: &Settings) -> u64 {
    let bytes = carillon_server::clients_bytes_max(settings.clients_bytes_max);
    if settings.for_host.is_some() && settings.clients_bytes_max == 0 { bytes / 2 } else { bytes }
}

fn pem_files(settings: &Settings) -> [(&'static str, Option<&Path>); 6] {
    [
        ("--ca-file", settings.ca_file.as_deref()),
        ("--cert-file", settings.cert_file.as_deref()),
        ("--key-file", settings.key_file.as_deref()),
        ("--keys-ca-file", settings.keys_ca_file.as_deref()),
        ("--keys-cert-file", settings.keys_cert_file.as_deref()),
        ("--keys-key-file", settings.keys_key_file.as_deref()),
    ]
}

fn certificate<'a>(
    prefix: &str,
    cert: Option<&'a PathBuf>,
    key: Option<&'a PathBuf>,
) -> Result<Option<(&'a Path, &'a Path)>, String> {
    match (cert, key) {
        (Some(cert), Some(key)) => Ok(Some((cert, key))),
        (None, None) => Ok(None),
        _ => Err(format!("{prefix}cert-file and {prefix}key-file need each other")),
    }
}

fn nodes(settings: &Settings) -> Result<Vec<Endpoint>, String> {
    let node = |text: &str| match text.parse().map_err(|error| format!("--to: {error}"))? {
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
    Address::split(&settings.to.join(",")).into_iter().map(node).collect()
}

fn keys_at(settings: &Settings) -> Result<Option<KeysAt>, String> {
    let Some(text) = &settings.keys_at else {
        return match settings.keys_password_file {
            Some(_) => Err("--keys-password-file needs --keys-at; check that its variable is set".to_owned()),
            None => Ok(None),
        };
    };
    let mut keys_at: KeysAt = text.trim().parse().map_err(|error| format!("--keys-at: {error}"))?;
    let Logins { redis, sentinels } = &mut keys_at.logins;
    for (flag, file, login) in [
        ("--keys-password-file", &settings.keys_password_file, redis),
        ("--keys-sentinel-password-file", &settings.keys_sentinel_password_file, sentinels),
    ] {
        if let Some(file) = file {
            login.get_or_insert_with(|| Credentials::new("")).password =
                password(file).map_err(|error| format!("cannot use {flag} {file}: {error}"))?;
        }
    }
    Ok(Some(keys_at))
}

/// The first line of a file, or the whole of a variable. Redis takes a line end in a variable as a part of its password.
fn password(file: &Contents) -> Result<String, String> {
    let is_file = file.path().is_some();
    let bytes = if is_file { file.text() } else { file.read().map(Vec::from) };
    let text =
        String::from_utf8(bytes.map_err(|error| error.to_string())?).map_err(|_| "save it as UTF-8")?;
    let line = text.lines().next().ok_or("it is empty; write the password into its first line")?;
    if !is_file && text.ends_with(['\n', '\r']) {
        tracing::warn!("the password {file} has a line end; remove that if the server rejects the login");
    }
    Ok(if is_file { line.trim_ascii().to_owned() } else { text })
}
