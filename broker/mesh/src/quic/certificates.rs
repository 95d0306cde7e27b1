//! Authentication between nodes: mutual TLS 1.3 with one authority.
//!
//! With a cluster secret, the authority's Ed25519 key is derived from it (`secret.rs`), and each node creates
//! its own certificate at startup. A random string replaces the whole PKI, and clocks need not be correct.

use std::{collections::BTreeSet, io, sync::Arc};

use carillon_proto::certificate;
use carillon_proto::peer::ALPN;
use carillon_system::Contents;
use rustls::{RootCertStore, crypto::CryptoProvider, server::WebPkiClientVerifier, sign::SingleCertAndKey};

use super::{
    FileCipher,
    credentials_error::{CredentialsError, SECRET_BYTES_MIN},
    peer_name::{NodesOnly, check_name},
    secret::{Minted, NAME},
};

/// Minimum number of different bytes in a secret, and of different steps between neighbouring bytes.
const SECRET_VARIETY_MIN: usize = 8;

#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// A node's certificate and key, and its trusted authority.
#[derive(Debug)]
pub struct Credentials {
    roots: Arc<RootCertStore>,
    own: Arc<SingleCertAndKey>,
    /// The name that a peer's certificate must contain.
    pub(super) name: String,
    /// Equal on nodes with the same secret. Testing a guess against it is as slow as against a certificate; 0 with certificates from files.
    pub fingerprint: u64,
    /// For the file with the recent messages.
    pub cipher: FileCipher,
}

impl Credentials {
    /// Derives the cluster's authority from the secret in a file, and creates a certificate. The node also links with nodes that have the
    /// secret in `previous`. That file may be missing or empty: it is needed only during a change of the secret.
    pub fn from_secret_files(file: &Contents, previous: Option<&Contents>) -> Result<Self, CredentialsError> {
        let setting = "--cluster-secret-file";
        let saved = file.read().map_err(|error| wrong(setting, file, error.to_string()))?;
        let secret = checked_secret(setting, file, &saved)?;
        let previous = previous.map(previous_secret).transpose()?.flatten();
        Self::from_secrets(&secret, previous.as_deref())
    }

    pub(super) fn from_secrets(secret: &[u8], previous: Option<&[u8]>) -> Result<Self, CredentialsError> {
        let Minted { authorities, own, fingerprint, cipher } = Minted::new(secret, previous)?;
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority).map_err(|error| CredentialsError::Tls(error.to_string()))?;
        }
        Ok(Self {
            roots: Arc::new(roots),
            own: Arc::new(own.into()),
            name: NAME.to_owned(),
            fingerprint,
            cipher,
        })
    }

    /// Reads an authority, its certificate for `name`, and the key of the certificate.
    pub fn from_pem_files(
        ca: &Contents,
        cert: &Contents,
        key: &Contents,
        name: String,
    ) -> Result<Self, CredentialsError> {
        let roots = ca.authorities().map_err(|what| wrong("--peer-ca-file", ca, what))?;
        certificate::check_authorities(&roots)
            .map_err(|what| wrong("--peer-ca-file", ca, what.to_owned()))?;
        let wrong_cert = |what| wrong("--peer-cert-file", cert, what);
        let chain = cert.chain().map_err(wrong_cert)?;
        let private = key.private_key().map_err(|what| wrong("--peer-key-file", key, what))?;
        let own =
            certificate::with_key(chain, &private, &format!("--peer-key-file {key}")).map_err(wrong_cert)?;
        // Checks now what other nodes would otherwise reject later.
        check_name(&own.cert, &name).map_err(wrong_cert)?;
        Ok(Self {
            roots: Arc::new(roots),
            own: Arc::new(own.into()),
            name,
            fingerprint: 0,
            cipher: FileCipher::default(),
        })
    }

    /// The configuration for incoming connections from peers whose certificate contains `name`.
    pub(super) fn server_config(&self, name: &str) -> Result<rustls::ServerConfig, CredentialsError> {
        let tls = |error: &dyn std::fmt::Display| CredentialsError::Tls(error.to_string());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider())
            .build()
            .map_err(|error| tls(&error))?;
        let verifier = Arc::new(NodesOnly::new(verifier, name).map_err(|error| tls(&error))?);
        let mut config = rustls::ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| tls(&error))?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::clone(&self.own) as _);
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(config)
    }

    pub(super) fn client_config(&self) -> Result<rustls::ClientConfig, CredentialsError> {
        let tls = |error: &dyn std::fmt::Display| CredentialsError::Tls(error.to_string());
        let mut config = rustls::ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| tls(&error))?
            .with_root_certificates(Arc::clone(&self.roots))
            .with_client_cert_resolver(Arc::clone(&self.own) as _);
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(config)
    }
}

fn previous_secret(file: &Contents) -> Result<Option<Vec<u8>>, CredentialsError> {
    let setting = "--previous-cluster-secret-file";
    match file.read() {
        Ok(saved) if carillon_proto::text::decode(&saved).trim_ascii().is_empty() => Ok(None),
        Ok(saved) => checked_secret(setting, file, &saved).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(wrong(setting, file, error.to_string())),
    }
}

/// The secret without surrounding white space, unless it is easy to guess.
fn checked_secret(
    setting: &'static str,
    file: &Contents,
    secret: &[u8],
) -> Result<Vec<u8>, CredentialsError> {
    // Released versions derive the key from these bytes. With other ones, an upgraded node would lose its cluster.
    if carillon_proto::text::decode(secret) != secret {
        tracing::warn!(
            "{setting} {file} is UTF-16 or has a byte-order mark, which is part of the secret; \
             give every node a copy of this very file"
        );
    }
    let secret = secret.trim_ascii();
    if secret.len() < SECRET_BYTES_MIN {
        return Err(CredentialsError::ShortSecret { setting, file: file.clone(), len: secret.len() });
    }
    if is_weak(secret) {
        return Err(CredentialsError::WeakSecret { setting, file: file.clone() });
    }
    Ok(secret.to_vec())
}

/// Whether a secret looks like a placeholder. Randomness cannot be measured, but this finds few different
/// characters, sequences such as `0123456789…`, and repetitions. It rejects fewer than one in ten million
/// random hexadecimal secrets of 128 bits.
fn is_weak(secret: &[u8]) -> bool {
    let variety = |bytes: &mut dyn Iterator<Item = u8>| bytes.collect::<BTreeSet<_>>().len();
    let mut steps = secret.windows(2).map(|two| two[1].wrapping_sub(two[0]));
    let repeats = |period: usize| secret[period..] == secret[..secret.len() - period];
    variety(&mut secret.iter().copied()) < SECRET_VARIETY_MIN
        || variety(&mut steps) < SECRET_VARIETY_MIN
        || (1..=secret.len() / 2).any(repeats)
}

fn wrong(setting: &'static str, file: &Contents, what: String) -> CredentialsError {
    CredentialsError::File { setting, file: file.clone(), what }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_secret_is_rejected_with_advice() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "  hunter2\n").unwrap();
        for secret in [Contents::from(file.path()), Contents::new("  hunter2\n")] {
            let error = Credentials::from_secret_files(&secret, None).unwrap_err().to_string();
            assert!(error.contains("7 bytes") && error.contains("openssl rand"), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_secret_with_few_different_characters_is_rejected() {
        let weak = [
            "a".repeat(64),
            "ab".repeat(32),
            "changeme".repeat(4),
            "0123456789".repeat(3),
            "0123456789abcdef".repeat(4),
            "abcdefghijklmnopqrstuvwxyz".to_owned(),
        ];
        for secret in weak {
            let error =
                Credentials::from_secret_files(&Contents::new(secret.clone()), None).expect_err(&secret);
            assert!(error.to_string().contains("openssl rand -hex 32"), "{error}");
            assert!(!error.to_string().contains(&secret), "{error}");
        }
    }

    #[test]
    fn the_previous_secret_may_be_missing_or_empty() {
        let folder = tempfile::tempdir().unwrap();
        for file in [folder.path().join("missing").into(), Contents::new(""), Contents::new("\u{feff}\r\n")] {
            assert_eq!(previous_secret(&file).unwrap(), None);
        }
    }

    #[test]
    fn a_weak_or_unreadable_previous_secret_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        for file in [folder.path().into(), Contents::new("hunter2"), Contents::new("a".repeat(64))] {
            let error = previous_secret(&file).unwrap_err().to_string();
            assert!(error.starts_with("--previous-cluster-secret-file"), "{error}");
        }
    }

    #[test]
    fn random_secrets_are_accepted() {
        for _ in 0..1_000 {
            let hex = format!("{:032x}", rand::random::<u128>());
            assert!(!is_weak(hex.as_bytes()), "{hex}");
        }
    }
}
