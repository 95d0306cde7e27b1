//! Derives the key of an authority from the cluster's secret, and creates certificates.
//!
//! Anyone who reaches the peer port gets a certificate, and can test guesses of the secret against its
//! signature offline. The derivation is therefore slow: with Argon2id, a guess costs a tenth of a second and
//! 64 MiB.

use argon2::{Algorithm, Argon2, Params, Version};
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer},
    sign::CertifiedKey,
};

use super::{CredentialsError, FileCipher, certificates::provider};

/// The name in the nodes' certificates.
pub(super) const NAME: &str = "carillon";

/// The name of the authority. All versions must derive the same certificate.
const AUTHORITY_NAME: &str = "carillon cluster 2";

/// Distinguishes this use of the secret from others. It is not random, because all nodes must derive the same
/// key.
const SALT: &[u8] = b"carillon cluster authority 2";

/// Memory in KiB, rounds and lanes: the second recommendation of RFC 9106, section 4, for less than 2 GiB.
const COST: (u32, u32, u32) = (64 * 1024, 3, 4);

/// PKCS #8 around a 32-byte Ed25519 seed (RFC 8410, section 7).
const PKCS8_ED25519: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/// The authorities that a node trusts, and its certificate.
#[derive(Debug)]
pub(super) struct Minted {
    pub(super) authorities: Vec<CertificateDer<'static>>,
    pub(super) own: CertifiedKey,
    /// The start of the public key of the present authority.
    pub(super) fingerprint: u64,
    pub(super) cipher: FileCipher,
}

impl Minted {
    /// From the authority of a secret, and that of the previous one.
    pub(super) fn new(secret: &[u8], previous: Option<&[u8]>) -> Result<Self, CredentialsError> {
        let (seed, previous_seed) = (derive(secret)?, previous.map(derive).transpose()?);
        let (authority_key, previous_key) = (key_pair(seed)?, previous_seed.map(key_pair).transpose()?);
        let tls = |error: rcgen::Error| CredentialsError::Tls(error.to_string());
        let mut params = CertificateParams::new(Vec::new()).map_err(tls)?;
        params.distinguished_name.push(rcgen::DnType::CommonName, AUTHORITY_NAME);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let mut authorities = vec![params.self_signed(&authority_key).map_err(tls)?.into()];
        let mut chain = Vec::new();
        if let Some(previous_key) = previous_key {
            authorities.push(params.self_signed(&previous_key).map_err(tls)?.into());
            // A handshake does not show which secret the peer has. The previous authority signs the current one,
            // so that the same chain is valid under either.
            let previous = Issuer::new(params.clone(), previous_key);
            chain.push(params.signed_by(&authority_key, &previous).map_err(tls)?.into());
        }
        let fingerprint = authority_key.public_key_raw().first_chunk().copied().map_or(0, u64::from_be_bytes);
        let issuer = Issuer::new(params, authority_key);
        let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).map_err(tls)?;
        let mut params = CertificateParams::new(vec![NAME.to_owned()]).map_err(tls)?;
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        chain.insert(0, params.signed_by(&key, &issuer).map_err(tls)?.into());
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let own = CertifiedKey::from_der(chain, key, &provider())
            .map_err(|error| CredentialsError::Tls(error.to_string()))?;
        Ok(Self {
            authorities,
            own,
            fingerprint,
            cipher: FileCipher([seed].into_iter().chain(previous_seed).collect()),
        })
    }
}

fn derive(secret: &[u8]) -> Result<[u8; 32], CredentialsError> {
    let (memory, rounds, lanes) = COST;
    let mut seed = [0; 32];
    Params::new(memory, rounds, lanes, Some(seed.len()))
        .and_then(|params| {
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
                .hash_password_into(secret, SALT, &mut seed)
        })
        .map_err(|error| CredentialsError::Tls(format!("the secret gives no key: {error}")))?;
    Ok(seed)
}

fn key_pair(seed: [u8; 32]) -> Result<KeyPair, CredentialsError> {
    let der = [&PKCS8_ED25519[..], &seed].concat();
    KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(der), &rcgen::PKCS_ED25519)
        .map_err(|error| CredentialsError::Tls(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn each_secret_results_in_its_own_authority() {
        let key = |secret: &[u8]| key_pair(derive(secret).unwrap()).unwrap().public_key_raw().to_vec();
        assert_eq!(key(b"one secret of enough length"), key(b"one secret of enough length"));
        assert_ne!(key(b"one secret of enough length"), key(b"another secret of enough length"));
    }

    /// Five thousand guesses a second were once possible.
    #[test]
    fn guessing_the_secret_is_expensive() {
        let start = Instant::now();
        derive(b"one secret of enough length").unwrap();
        assert!(start.elapsed() > Duration::from_millis(20), "{:?} for a guess", start.elapsed());
    }
}
