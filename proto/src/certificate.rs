//! Recognises certificates of X.509 version 1, for which the error of the TLS library names no cure.

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;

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
