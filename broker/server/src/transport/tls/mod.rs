//! TLS on the client port. Certificates can change at run time.

mod stream;

use std::{
    io,
    sync::{Arc, PoisonError, RwLock},
    time::{Duration, Instant},
};

use carillon_config::TlsClientAuth;
use carillon_proto::certificate;
use carillon_system::Contents;
use rustls::{
    ServerConfig,
    pki_types::PrivatePkcs8KeyDer,
    server::{NoServerSessionStorage, WebPkiClientVerifier},
    sign::SingleCertAndKey,
};

pub(crate) use crate::transport::tls::stream::TlsStream;

use crate::{CloseReason, Shard, connection::Connection};

/// Timeout for a handshake.
pub(crate) const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// The files of the client port's TLS.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The settings of the certificate and of its key, for errors.
    pub settings: [&'static str; 2],
    /// PEM file with the certificate and its intermediate ones.
    pub cert: Contents,
    /// PEM file with its key.
    pub key: Contents,
    /// PEM file with the authorities for client certificates.
    pub ca: Option<Contents>,
    /// Whether clients need a certificate.
    pub client_auth: TlsClientAuth,
}

/// Why TLS cannot start.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file is unreadable or invalid.
    #[error("{setting} {file}: {what}")]
    File {
        /// The file's setting.
        setting: &'static str,
        /// The file.
        file: Contents,
        /// The problem.
        what: String,
    },
    /// Client certificates need an authority.
    #[error("--tls-client-auth needs --tls-ca-file: the authority of clients' certificates")]
    NoAuthority,
    /// A node needs both files for links.
    #[error("at a node, --link-cert-file and --link-key-file need each other")]
    HalfOfLink,
}

/// The configuration for new connections.
#[derive(Debug)]
pub struct Tls {
    /// `None` if the node has made the certificate itself.
    files: Option<TlsFiles>,
    config: RwLock<Arc<ServerConfig>>,
}

impl Tls {
    /// Reads the files.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let config = RwLock::new(Arc::new(read(&files)?));
        Ok(Self { files: Some(files), config })
    }

    /// With a new key, which nobody can check. It only encrypts.
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    pub(crate) fn self_signed() -> io::Result<Self> {
        // rcgen's default, P-384, needs milliseconds for each handshake.
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).map_err(io::Error::other)?;
        let own = rcgen::CertificateParams::new(["carillon".to_owned()])
            .and_then(|params| params.self_signed(&pair));
        let (own, key) = (own.map_err(io::Error::other)?, PrivatePkcs8KeyDer::from(pair.serialize_der()));
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(vec![own.into()], key.into()));
        Ok(Self { files: None, config: RwLock::new(Arc::new(config.map_err(io::Error::other)?)) })
    }

    /// Whether the certificate is from a file.
    pub fn has_files(&self) -> bool {
        self.files.is_some()
    }

    /// Whether each client must show a certificate.
    pub(crate) fn requires_certificates(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.client_auth == TlsClientAuth::Required)
    }

    /// Reloads the files for new connections. After an error, nothing changes.
    pub fn reload(&self) -> Result<(), TlsError> {
        let Some(files) = &self.files else { return Ok(()) };
        let config = Arc::new(read(files)?);
        *self.config.write().unwrap_or_else(PoisonError::into_inner) = config;
        Ok(())
    }

    pub(crate) fn accept(&self, socket: tokio::net::TcpStream) -> io::Result<TlsStream> {
        let config = Arc::clone(&self.config.read().unwrap_or_else(PoisonError::into_inner));
        TlsStream::new(socket, config)
    }
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
fn read(files: &TlsFiles) -> Result<ServerConfig, TlsError> {
    let wrong = |setting, file: &Contents, what: String| TlsError::File { setting, file: file.clone(), what };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let [cert_setting, key_setting] = files.settings;
    let wrong_cert = |what| wrong(cert_setting, &files.cert, what);
    let chain = files.cert.chain().map_err(wrong_cert)?;
    let key = files.key.private_key().map_err(|what| wrong(key_setting, &files.key, what))?;
    let own =
        certificate::with_key(chain, &key, &format!("{key_setting} {}", files.key)).map_err(wrong_cert)?;
    let verifier = match (files.client_auth, &files.ca) {
        (TlsClientAuth::No, _) => WebPkiClientVerifier::no_client_auth(),
        (_, None) => return Err(TlsError::NoAuthority),
        (client_auth, Some(ca)) => {
            let wrong_ca = |what| wrong("--tls-ca-file", ca, what);
            let roots = Arc::new(ca.authorities().map_err(wrong_ca)?);
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
            let verifier = if client_auth == TlsClientAuth::Optional {
                verifier.allow_unauthenticated()
            } else {
                verifier
            };
            verifier.build().map_err(|error| wrong_ca(error.to_string()))?
        }
    };
    let builder = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| wrong_cert(error.to_string()))?;
    let mut config =
        builder.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    if files.client_auth != TlsClientAuth::No {
        // A resumed session would skip the check of the certificate, which may have been revoked.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

impl Shard {
    /// Disconnects a client whose handshake takes too long.
    pub(crate) fn close_if_handshake_is_late(&self, connection: &Connection, now: Instant) {
        if connection.stream.is_handshaking()
            && now.saturating_duration_since(connection.state.borrow().connected) >= HANDSHAKE_TIME_MAX
        {
            self.cut_off(connection, CloseReason::TlsTimeout);
        }
    }
}
