//! Authorities and certificates for TLS.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use carillon_proto::{certificate::check_version, secret, text};
use tokio_rustls::rustls::{
    ClientConfig, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

use crate::trusted_file::TrustedFile;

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
    pub(crate) config: Arc<ClientConfig>,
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

impl Tls {
    /// Trusts the system's authorities, and has no certificate. It reads files, so create it once and not for
    /// every connection.
    ///
    /// # Errors
    ///
    /// The system has no trusted authorities, or they cannot be read.
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    pub fn system() -> io::Result<Self> {
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        let (usable, _) = roots.add_parsable_certificates(found.certs);
        if usable == 0 {
            let reason = found.errors.first().map_or_else(String::new, |error| format!(": {error}"));
            return Err(io::Error::other(format!("the system has no trusted authorities{reason}; set one")));
        }
        let verifier =
            WebPkiServerVerifier::builder_with_provider(roots.into(), ring::default_provider().into());
        Self::new(verifier.build().map_err(io::Error::other)?, None).map_err(io::Error::other)
    }

    /// Trusts only the authorities and self-signed certificates in a PEM file, and has no certificate.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or contains no certificates.
    pub fn with_authorities(ca_file: &Path) -> Result<Self, TlsFileError> {
        Self::new(authorities(ca_file)?, None).map_err(|problem| wrong(ca_file, &problem))
    }

    /// Like [`with_authorities`](Self::with_authorities), with a certificate and its key from two PEM files.
    ///
    /// # Errors
    ///
    /// A file cannot be read or has other content, or the key does not belong to the certificate.
    pub fn with_certificate(ca_file: &Path, cert_file: &Path, key_file: &Path) -> Result<Self, TlsFileError> {
        let chain = certificates(cert_file)?;
        check_version(&chain[0]).map_err(|problem| wrong(cert_file, &problem))?;
        let key = PrivateKeyDer::from_pem_slice(&pem(key_file)?)
            .map_err(|_| wrong(key_file, &text::NO_PRIVATE_KEY))?;
        Self::new(authorities(ca_file)?, Some((chain, key))).map_err(|problem| wrong(cert_file, &problem))
    }

    /// The configuration for rustls. Hidden, because the major version of rustls may change without that of
    /// this crate.
    #[doc(hidden)]
    pub fn rustls_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }

    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    fn new(
        verifier: Arc<dyn ServerCertVerifier>,
        own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
    ) -> Result<Self, tokio_rustls::rustls::Error> {
        // Explicit, not the process's default: a library must not depend on what the program has installed.
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let config = match own {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
        };
        Ok(Self { config: Arc::new(config) })
    }
}

fn authorities(path: &Path) -> Result<Arc<dyn ServerCertVerifier>, TlsFileError> {
    Ok(Arc::new(TrustedFile::new(path, certificates(path)?).map_err(|error| wrong(path, &error))?))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem(path)?).collect();
    let certificates = read.map_err(|_| wrong(path, &text::BROKEN_PEM))?;
    if certificates.is_empty() {
        return Err(wrong(path, &"there is no certificate in it"));
    }
    Ok(certificates)
}

fn pem(path: &Path) -> Result<Vec<u8>, TlsFileError> {
    fs::read(path).map(|file| text::pem(&file)).map_err(|error| wrong(path, &error))
}

fn wrong(path: &Path, problem: &impl ToString) -> TlsFileError {
    TlsFileError { path: path.to_owned(), problem: problem.to_string() }
}
