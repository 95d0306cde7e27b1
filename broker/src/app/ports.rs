//! The addresses and certificates of the client port.

use std::sync::OnceLock;

use carillon_config::{Settings, TlsClientAuth, host_and_port};
use carillon_server::{Announced, ClientAddrs, Discovery, Node, Tls, TlsError, TlsFiles};

/// The configured addresses.
pub(super) fn client_addrs(settings: &Settings) -> ClientAddrs {
    ClientAddrs {
        plain: if settings.tls_only { Vec::new() } else { settings.client_addr.clone() },
        tls: settings.tls_addr,
        sentinel: settings.sentinel_addr,
        unix: settings.client_unix.clone(),
        // The table has checked the value.
        unix_mode: settings.client_unix_mode.as_deref().and_then(|mode| u32::from_str_radix(mode, 8).ok()),
    }
}

/// What Sentinel and Cluster clients learn. `addrs` has the assigned ports.
pub(super) fn discovery(settings: &Settings, addrs: &ClientAddrs) -> Discovery {
    let plain = settings.announce_client_addr.as_deref().and_then(host_and_port);
    let with_tls = settings.announce_tls_addr.as_deref().and_then(host_and_port);
    let with_tls = with_tls.or(plain.map(|(host, _)| (host, None)));
    let announced = |configured: Option<(&str, Option<u16>)>, port| Announced {
        host: configured.map(|(host, _)| host.to_owned()),
        port: configured.and_then(|(_, port)| port).unwrap_or(port),
    };
    Discovery {
        is_cluster: settings.cluster_facade,
        master: settings.sentinel_master.clone(),
        allows_anonymous: settings.sentinel_allow_anonymous,
        plain: addrs.plain.first().map(|addr| announced(plain, addr.port())),
        tls: addrs.tls.map(|addr| announced(with_tls, addr.port())),
    }
}

/// The certificates, if there is a port with TLS.
pub(super) fn load_tls(settings: &Settings) -> Result<Option<Tls>, TlsError> {
    let (Some(_), Some(cert), Some(key)) =
        (settings.tls_addr, &settings.tls_cert_file, &settings.tls_key_file)
    else {
        return Ok(None);
    };
    let client_auth = settings.tls_client_auth;
    let (cert, key, ca) = (cert.clone(), key.clone(), settings.tls_ca_file.clone());
    Tls::load(TlsFiles { settings: ["--tls-cert-file", "--tls-key-file"], cert, key, ca, client_auth })
        .map(Some)
}

/// The certificate for the links of sidecars, if one is configured.
pub(super) fn load_link_tls(settings: &Settings) -> Result<Option<Tls>, TlsError> {
    let (cert, key) = match (settings.link_cert_file.clone(), settings.link_key_file.clone()) {
        (Some(cert), Some(key)) => (cert, key),
        (None, None) => return Ok(None),
        _ => return Err(TlsError::HalfOfLink),
    };
    let settings = ["--link-cert-file", "--link-key-file"];
    Tls::load(TlsFiles { settings, cert, key, ca: None, client_auth: TlsClientAuth::No }).map(Some)
}

/// Reloads the certificates. Open connections are not affected.
pub(super) fn reload_certificates(node: &Node) {
    for tls in [&node.tls, &node.link_tls].into_iter().filter_map(OnceLock::get).filter(|tls| tls.has_files())
    {
        match tls.reload() {
            Ok(()) => tracing::info!("reloaded the certificates; new connections use them"),
            Err(error) => tracing::error!(%error, "cannot use the new certificates; keeping the old ones"),
        }
    }
}
