//! Reads certificates and keys in PEM. Each error names a cause and its cure, which those of the TLS library do not. Those of its
//! parser even quote the key.

use std::sync::Arc;

use rustls::{
    Error, RootCertStore,
    crypto::ring::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::{CertifiedKey, SigningKey},
};

use crate::text;

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;

/// The certificates in a file, at least one.
pub fn read_all(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text::pem(file)).collect();
    let found = read.map_err(|_| "it is not valid PEM; copy it whole, with its first and its last line")?;
    if found.is_empty() {
        Err("there is no certificate in it; give one in PEM, not in DER or in the base64 of a Secret")
    } else {
        Ok(found)
    }
}

/// The private key in a file.
pub fn read_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let pem = text::pem(file);
    let key = PrivateKeyDer::from_pem_slice(&pem).map_err(|_| {
        // PKCS #8 has this word in its first line, and OpenSSL's older format in its second.
        if memchr::memmem::find(&pem, b"ENCRYPTED").is_some() {
            "the key has a passphrase; remove it with 'openssl pkey -in FILE -out NEW_FILE'"
        } else {
            "there is no private key in it; copy one in PEM, with its first and its last line"
        }
    })?;
    signer(&key)?;
    Ok(key)
}

fn signer(key: &PrivateKeyDer<'_>) -> Result<Arc<dyn SigningKey>, &'static str> {
    any_supported_type(key).map_err(|_| {
        "the key is damaged, or of a kind that Carillon lacks, such as P-521; issue the certificate for a key \
         with P-256, P-384, Ed25519, or RSA of 2048 to 4096 bits"
    })
}

/// Joins a chain of certificates with the key of its first one. The error is about the chain, and calls the key `key_name`.
pub fn with_key(
    chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'_>,
    key_name: &str,
) -> Result<CertifiedKey, String> {
    let key = signer(key)?;
    let check =
        |one: &CertificateDer<'static>| CertifiedKey::new(vec![one.clone()], Arc::clone(&key)).keys_match();
    match chain.iter().position(|one| check(one).is_ok()) {
        Some(0) => Ok(CertifiedKey::new(chain, key)),
        Some(index) => Err(format!(
            "the chain is in the wrong order: the key belongs to certificate {} of {}; put that one first, and its issuers after it",
            index + 1,
            chain.len()
        )),
        None => Err(match chain.first().map(check) {
            Some(Err(error @ Error::InvalidCertificate(_))) => error.to_string(),
            _ => {
                format!("the certificate does not belong to {key_name}; use the key for which it was issued")
            }
        }),
    }
}

/// Rejects authorities of which the TLS library can check no signature.
pub fn check_authorities(authorities: &RootCertStore) -> Result<(), &'static str> {
    // RFC 5480: the identifier of secp521r1, 1.3.132.0.35.
    const P_521: [u8; 7] = [0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];
    if authorities
        .roots
        .iter()
        .all(|root| memchr::memmem::find(&root.subject_public_key_info, &P_521).is_some())
    {
        return Err(
            "the authority has a key with P-521, which Carillon lacks; use one with P-256, P-384, Ed25519 or RSA",
        );
    }
    Ok(())
}

/// Rejects a certificate in DER that has version 1. The TLS library checks everything else.
pub fn check_version(der: &[u8]) -> Result<(), &'static str> {
    // RFC 5280, section 4.1: version 1 omits the field of the version, so the serial number comes first.
    match content(der).and_then(content) {
        Some([INTEGER, ..]) => {
            Err("the certificate has X.509 version 1, and Carillon needs version 3; sign it again, and add \
             -extfile FILE to 'openssl x509 -req', with the line subjectAltName=DNS:NAME in FILE")
        }
        _ => Ok(()),
    }
}

/// What follows the tag and the length of a sequence.
fn content(der: &[u8]) -> Option<&[u8]> {
    let [SEQUENCE, length, rest @ ..] = der else { return None };
    rest.get(usize::from(length.saturating_sub(0x80))..)
}
