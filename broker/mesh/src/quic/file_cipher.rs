//! Encrypts the file with a node's recent messages, with a key from the cluster's secret.

use std::{fmt, io};

use bytes::{Buf as _, Bytes};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce},
    hkdf::{HKDF_SHA256, Salt},
};

/// An encrypted file consists of this, a salt, and parts with their lengths. No message of Protobuf begins with a zero.
const SIGNATURE: &[u8] = b"\0encrypted";

/// The salt is random, so each file has its own key, and can number its parts from 0.
const SALT_BYTES: usize = 32;

/// The slow hashes of the cluster's secret, and of the previous one. A node without a secret has none, and does not encrypt.
#[derive(Clone, Default)]
pub struct FileCipher(pub(super) Vec<[u8; 32]>);

impl FileCipher {
    /// The content of a file with these parts.
    #[expect(
        clippy::missing_panics_doc,
        reason = "a part that exceeds the limit of the cipher would not fit into the memory"
    )]
    pub fn encrypt<I: Iterator<Item = Vec<u8>>>(
        &self,
        parts: I,
    ) -> io::Result<impl Iterator<Item = Vec<u8>> + use<I>> {
        let mut salt = [0; SALT_BYTES];
        getrandom::fill(&mut salt).map_err(io::Error::other)?;
        let key = self.0.first().map(|seed| key(seed, &salt));
        let head = key.is_some().then(|| [SIGNATURE, &salt].concat());
        Ok(head.into_iter().chain((0..).zip(parts).map(move |(number, mut part)| {
            let Some(key) = &key else { return part };
            key.seal_in_place_append_tag(nonce(number), Aad::empty(), &mut part)
                .expect("a part is far below the cipher's limit of 256 GiB");
            [&(part.len() as u64).to_be_bytes()[..], &part].concat()
        })))
    }

    /// All parts of a file together; `None` if it was encrypted with another secret.
    pub fn decrypt(&self, file: Bytes) -> Option<Bytes> {
        let Some(rest) = file.strip_prefix(SIGNATURE) else { return Some(file) };
        let (salt, parts) = rest.split_at_checked(SALT_BYTES)?;
        self.0.iter().find_map(|seed| decrypt(&key(seed, salt), parts)).map(Bytes::from)
    }
}

fn decrypt(key: &LessSafeKey, mut parts: &[u8]) -> Option<Vec<u8>> {
    let (mut all, mut number) = (Vec::with_capacity(parts.len()), 0);
    while !parts.is_empty() {
        let (start, len) = (all.len(), parts.try_get_u64().ok()? as usize);
        all.extend_from_slice(parts.split_off(..len)?);
        let len = key.open_in_place(nonce(number), Aad::empty(), &mut all[start..]).ok()?.len();
        all.truncate(start + len);
        number += 1;
    }
    Some(all)
}

fn key(seed: &[u8], salt: &[u8]) -> LessSafeKey {
    let material = Salt::new(HKDF_SHA256, salt).extract(seed);
    let key = material.expand(&[b"carillon history"], &CHACHA20_POLY1305).expect("HKDF can give 32 bytes");
    LessSafeKey::new(key.into())
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

impl fmt::Debug for FileCipher {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("FileCipher(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(cipher: &FileCipher) -> Bytes {
        cipher.encrypt(["some ", "", "payloads"].map(Vec::from).into_iter()).unwrap().flatten().collect()
    }

    #[test]
    fn only_the_present_or_the_previous_secret_opens_a_file() {
        let (old, new) = ([1; 32], [2; 32]);
        let encrypted = file(&FileCipher(vec![old]));
        assert!(!encrypted.windows(8).any(|bytes| bytes == b"payloads"));
        for (seeds, opens) in [(vec![old], true), (vec![new, old], true), (vec![new], false), (vec![], false)]
        {
            assert_eq!(FileCipher(seeds).decrypt(encrypted.clone()), opens.then(|| "some payloads".into()));
        }
    }

    #[test]
    fn a_file_that_was_written_without_a_secret_opens_with_one() {
        assert_eq!(FileCipher(vec![[1; 32]]).decrypt(file(&FileCipher::default())).unwrap(), "some payloads");
    }
}
