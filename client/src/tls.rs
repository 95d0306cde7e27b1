//! Authorities and certificates for TLS.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
};

use carillon_proto::{certificate, secret};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    rustls::{
        AlertDescription, ClientConfig, Error, RootCertStore,
        client::{WebPkiServerVerifier, danger::ServerCertVerifier},
        crypto::ring,
        pki_types::CertificateDer,
        sign::{CertifiedKey, SingleCertAndKey},
    },
};

use crate::{known_nodes::KnownNodes, trusted_file::TrustedFile};

/// The trusted authorities, and the certificate for servers that require one. Clones share it.
///
/// ```no_run
/// use std::{path::Path, sync::Arc};
///
/// use carillon_client::{Client, ClientSettings, Network, Tls};
///
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let network = Network::with_tls(Tls::with_authorities(Path::new("ca.pem"))?);
/// let addresses = vec!["rediss://a.example".parse()?, "rediss://b.example".parse()?];
/// let client = Client::with(addresses, Arc::new(network), ClientSettings::default());
/// # let _ = client;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<RwLock<Arc<ClientConfig>>>,
}

/// A file that cannot be used for TLS.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", secret::or_hidden(&path.to_string_lossy()))]
#[non_exhaustive]
pub struct TlsFileError {
    /// The file.
    pub path: PathBuf,
    /// The problem.
    pub problem: String,
}

/// The servers that a client accepts.
#[derive(Clone, Copy, Debug)]
pub enum Trust<'a> {
    /// Those that the system's authorities have signed.
    System,
    /// Those that a certificate in this file has signed.
    Authorities(&'a Path),
    /// The same, and one whose own certificate is in the file, whatever its names, dates and issuer are.
    Pinned(&'a Path),
    /// Those of `Pinned` and those of `System`.
    PinnedOrSystem(&'a Path),
}

impl Tls {
    /// Trusts the system's authorities, and has no certificate. It reads files, so create it once and not for
    /// every connection.
    ///
    /// # Errors
    ///
    /// The system has no trusted authorities, or they cannot be read.
    pub fn system() -> io::Result<Self> {
        Self::with_trust(Trust::System, None).map_err(|error| io::Error::other(error.problem))
    }

    /// Trusts only the authorities and self-signed certificates in a PEM file, and has no certificate.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or contains no certificates.
    pub fn with_authorities(ca_file: &Path) -> Result<Self, TlsFileError> {
        Self::with_trust(Trust::Authorities(ca_file), None)
    }

    /// Like [`with_authorities`](Self::with_authorities), with a certificate and its key from two PEM files.
    ///
    /// # Errors
    ///
    /// A file cannot be read or has other content, or the key does not belong to the certificate.
    pub fn with_certificate(ca_file: &Path, cert_file: &Path, key_file: &Path) -> Result<Self, TlsFileError> {
        Self::with_trust(Trust::Authorities(ca_file), Some((cert_file, key_file)))
    }

    /// With any trust, and perhaps the files of a certificate and its key. An error of the system has an empty path.
    #[doc(hidden)]
    pub fn with_trust(trust: Trust<'_>, own: Option<(&Path, &Path)>) -> Result<Self, TlsFileError> {
        let Some((cert_file, key_file)) = own else {
            return Self::new(verifier(trust)?, None).map_err(|problem| wrong(Path::new(""), &problem));
        };
        let chain = certificates(cert_file)?;
        certificate::check_version(&chain[0]).map_err(|problem| wrong(cert_file, &problem))?;
        let key = certificate::read_key(&read(key_file)?).map_err(|problem| wrong(key_file, &problem))?;
        let own = certificate::with_key(chain, &key, &key_file.to_string_lossy())
            .map_err(|problem| wrong(cert_file, &problem))?;
        Self::new(verifier(trust)?, Some(own)).map_err(|problem| wrong(cert_file, &problem))
    }

    /// For the link of a sidecar. It accepts the servers with one of these certificates, or without any, every server.
    #[doc(hidden)]
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    pub fn for_link(known: Option<Vec<CertificateDer<'static>>>) -> Result<Self, String> {
        let algorithms = ring::default_provider().signature_verification_algorithms;
        Self::new(Arc::new(KnownNodes { known, algorithms }), None).map_err(|error| error.to_string())
    }

    /// The configuration for rustls. Hidden, because the major version of rustls may change without that of
    /// this crate.
    #[doc(hidden)]
    pub fn rustls_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether a handshake has failed because of the server's certificate.
    #[doc(hidden)]
    pub fn is_untrusted(error: &io::Error) -> bool {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
        matches!(inner, Some(Error::InvalidCertificate(_)))
    }

    /// New connections of this value and of its clones use the authorities and the certificate of `renewed`.
    pub fn renew(&self, renewed: &Self) {
        let config = renewed.rustls_config();
        *self.config.write().unwrap_or_else(PoisonError::into_inner) = config;
    }

    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    fn new(verifier: Arc<dyn ServerCertVerifier>, own: Option<CertifiedKey>) -> Result<Self, Error> {
        // Explicit, not the process's default: a library must not depend on what the program has installed.
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let config = match own {
            None => builder.with_no_client_auth(),
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        };
        Ok(Self { config: Arc::new(RwLock::new(Arc::new(config))) })
    }
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
fn verifier(trust: Trust<'_>) -> Result<Arc<dyn ServerCertVerifier>, TlsFileError> {
    let (path, roots) = match trust {
        Trust::System => {
            let roots = system_roots().map_err(|problem| wrong(Path::new(""), &problem))?;
            let builder =
                WebPkiServerVerifier::builder_with_provider(roots.into(), ring::default_provider().into());
            return Ok(builder.build().map_err(|error| wrong(Path::new(""), &error))?);
        }
        Trust::Authorities(path) | Trust::Pinned(path) => (path, RootCertStore::empty()),
        Trust::PinnedOrSystem(path) => (path, system_roots().unwrap_or_else(|_| RootCertStore::empty())),
    };
    let has_pins = !matches!(trust, Trust::Authorities(_));
    Ok(Arc::new(
        TrustedFile::new(path, certificates(path)?, roots, has_pins).map_err(|error| wrong(path, &error))?,
    ))
}

fn system_roots() -> Result<RootCertStore, String> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() {
        let reason = found.errors.first().map_or_else(String::new, |error| format!(": {error}"));
        return Err(format!("the system has no trusted authorities{reason}; set one"));
    }
    Ok(roots)
}

/// Whether the server answers a handshake of TLS. No server is trusted, so it gets no data.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
pub async fn speaks_tls(host: &str, port: u16) -> bool {
    let rejection = async {
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let config = builder
            .with_safe_default_protocol_versions()
            .ok()?
            .with_root_certificates(RootCertStore::empty());
        let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
        let stream = TcpStream::connect((host, port)).await.ok()?;
        connector.connect(host.to_owned().try_into().ok()?, stream).await.err()?.downcast().ok()
    };
    matches!(rejection.await, Some(Error::InvalidCertificate(_) | Error::AlertReceived(_)))
}

/// What to do about a failed handshake.
pub(crate) fn advice(error: &io::Error) -> &'static str {
    use AlertDescription as Alert;
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::AlertReceived(Alert::CertificateRequired)) => {
            "the server requires a client certificate, so set a certificate file and a key file"
        }
        Some(Error::AlertReceived(
            Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            // A wrong signature: the authority has the trusted one's name, but not its key.
            | Alert::DecryptError
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate,
        )) => {
            "the server rejects the client's certificate, so check that it is valid, that it allows \
             client authentication, and that the server trusts its authority"
        }
        _ => "check the trusted authorities, the name, and that the port speaks TLS",
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    certificate::read_all(&read(path)?).map_err(|problem| wrong(path, &problem))
}

fn read(path: &Path) -> Result<Vec<u8>, TlsFileError> {
    fs::read(path).map_err(|error| wrong(path, &error))
}

fn wrong(path: &Path, problem: &impl ToString) -> TlsFileError {
    TlsFileError { path: path.to_owned(), problem: problem.to_string() }
}
