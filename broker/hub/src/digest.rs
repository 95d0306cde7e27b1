//! Digests, which replace names when they are only counted.

use crate::SubscriptionKind;

/// The first 8 bytes of the name's SHA-256, the same on all nodes.
pub fn digest(name: &[u8]) -> u64 {
    let digest = ring::digest::digest(&ring::digest::SHA256, name);
    digest.as_ref().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The same for the name of a subscription. Without a name, it stands for all of the kind.
pub fn subscription_digest(kind: SubscriptionKind, name: Option<&[u8]>) -> u64 {
    name.map_or(0, digest) ^ kind as u64
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_digest_is_the_beginning_of_the_sha_256() {
        assert_eq!(super::digest(b"abc"), 0xba78_16bf_8f01_cfea);
    }
}
