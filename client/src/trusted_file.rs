//! Checks the certificate of a server against a file of trusted certificates.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use carillon_proto::certificate::check_version;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{ring, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

/// Accepts a certificate that one in the file has signed, or that is in the file itself.
///
/// `openssl req -x509` marks a self-signed certificate as an authority, and rustls alone rejects that for a server.
#[derive(Debug)]
pub(crate) struct TrustedFile {
    path: PathBuf,
    certificates: Vec<CertificateDer<'static>>,
    authorities: Arc<WebPkiServerVerifier>,
    /// A certificate in the file is accepted as it is. Those that providers sign themselves seldom have the server's name.
    has_pins: bool,
}

impl TrustedFile {
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
    pub(crate) fn new(
        path: &Path,
        certificates: Vec<CertificateDer<'static>>,
        mut roots: RootCertStore,
        has_pins: bool,
    ) -> Result<Self, Error> {
        for certificate in &certificates {
            roots.add(certificate.clone())?;
        }
        let builder =
            WebPkiServerVerifier::builder_with_provider(roots.into(), ring::default_provider().into());
        let authorities = builder.build().map_err(|error| rejection(&error.to_string()))?;
        Ok(Self { path: path.to_owned(), certificates, authorities, has_pins })
    }

    fn verify_authority(&self, own: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
        let path = self.path.display();
        if !self.certificates.iter().any(|trusted| trusted == own) {
            return Err(rejection(&format!(
                "the server's certificate is self-signed or that of an authority, and is not in {path}; add it if you trust it"
            )));
        }
        verify_server_name(&ParsedCertificate::try_from(own)?, name).map_err(|_| {
            let (kind, name) = (if matches!(name, ServerName::IpAddress(_)) { "IP" } else { "DNS" }, name.to_str());
            rejection(&format!(
                "the server's certificate is in {path}, but is not valid for '{name}' (its CN does not count); \
                 create it again with -addext subjectAltName={kind}:{name}"
            ))
        })
    }
}

/// Checks that the server has the key of a pinned certificate of X.509 version 1, which webpki parses only as an authority.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
fn verify_with_version_1(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let anchor = webpki::anchor_from_trusted_cert(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let algorithms = ring::default_provider().signature_verification_algorithms;
    // TLS 1.3's schemes are a subset of those of TLS 1.2, and come first in the client's offer.
    verify_tls13_signature_with_raw_key(message, &webpki::spki_for_anchor(&anchor), signature, &algorithms)
}

fn rejection(text: &str) -> Error {
    Error::Other(OtherError(Arc::new(std::io::Error::other(text))))
}

impl ServerCertVerifier for TrustedFile {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.has_pins && self.certificates.iter().any(|pinned| pinned == own) {
            return Ok(ServerCertVerified::assertion());
        }
        check_version(own).map_err(rejection)?;
        match self.authorities.verify_server_cert(own, intermediates, name, ocsp, now) {
            // webpki checks the dates first. A test with an expired certificate holds that.
            Err(Error::InvalidCertificate(CertificateError::Other(OtherError(error))))
                if matches!(error.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) =>
            {
                self.verify_authority(own, name).map(|()| ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if check_version(certificate).is_err() {
            return verify_with_version_1(message, certificate, signature);
        }
        self.authorities.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if check_version(certificate).is_err() {
            return verify_with_version_1(message, certificate, signature);
        }
        self.authorities.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
