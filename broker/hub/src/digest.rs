//! Digests, which replace names when they are only counted.

/// The first 8 bytes of the name's SHA-256, the same on all nodes.
pub fn digest(name: &[u8]) -> u64 {
    let digest = ring::digest::digest(&ring::digest::SHA256, name);
    digest.as_ref().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_digest_is_the_beginning_of_the_sha_256() {
        assert_eq!(super::digest(b"abc"), 0xba78_16bf_8f01_cfea);
    }
}
