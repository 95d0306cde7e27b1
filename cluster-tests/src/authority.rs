//! A certificate authority for tests.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SignatureAlgorithm};
use tempfile::TempDir;

/// Far longer than any test takes.
const VALID_FOR: Duration = Duration::from_hours(24);

/// A certificate authority, and a folder for the certificates that it signs.
#[derive(Debug)]
pub struct Authority {
    folder: TempDir,
    issuer: Issuer<'static, KeyPair>,
    algorithm: &'static SignatureAlgorithm,
}

impl Authority {
    /// Creates one; its own certificate is in `ca.pem`.
    #[allow(clippy::new_without_default, reason = "no two are the same")]
    pub fn new() -> Self {
        Self::with_algorithm(&rcgen::PKCS_ECDSA_P256_SHA256)
    }

    pub(crate) fn with_algorithm(algorithm: &'static SignatureAlgorithm) -> Self {
        let key = KeyPair::generate_for(algorithm).expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("parameters");
        // OpenSSL takes a certificate with the name of its issuer for self-signed.
        params.distinguished_name.push(DnType::CommonName, "authority of the tests of Carillon");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let folder = tempfile::tempdir().expect("a temporary folder");
        let own = params.self_signed(&key).expect("a certificate");
        fs::write(folder.path().join("ca.pem"), own.pem()).expect("writes a file");
        Self { folder, issuer: Issuer::new(params, key), algorithm }
    }

    /// The path of a file in its folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes `name.pem` and `name.key` for these DNS names.
    pub fn sign(&self, name: &str, dns_names: &[&str]) -> (PathBuf, PathBuf) {
        self.sign_until(name, dns_names, SystemTime::now() + VALID_FOR)
    }

    /// Like [`sign`](Self::sign), with a certificate that is valid until `until`, which may be in the past.
    pub fn sign_until(&self, name: &str, dns_names: &[&str], until: SystemTime) -> (PathBuf, PathBuf) {
        let key = KeyPair::generate_for(self.algorithm).expect("a key");
        let dns_names: Vec<String> = dns_names.iter().copied().map(str::to_owned).collect();
        let mut params = CertificateParams::new(dns_names).expect("parameters");
        params.not_after = until.into();
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        let (cert, key_file) = (self.path(&format!("{name}.pem")), self.path(&format!("{name}.key")));
        fs::write(&cert, certificate.pem()).expect("writes a file");
        fs::write(&key_file, key.serialize_pem()).expect("writes a file");
        (cert, key_file)
    }
}
