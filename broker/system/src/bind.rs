//! Advice for addresses on which the node cannot listen.

use std::io::{Error, ErrorKind};

/// The end of an error text, after the system's error.
pub fn advice(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::AddrInUse => "; is another process using this port?",
        ErrorKind::AddrNotAvailable => "; this machine does not have that address",
        ErrorKind::PermissionDenied => "; this user has no permission to listen there",
        _ => "",
    }
}

/// Whether this error for an IPv6 address shows that the machine has no IPv6.
pub fn is_without_ipv6(error: &Error) -> bool {
    error.kind() == ErrorKind::AddrNotAvailable
        || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_advice_matches_the_error() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let again = TcpListener::bind(taken.local_addr().unwrap()).unwrap_err();
        assert!(advice(&again).contains("is another"), "{again}");
        // An address from a network for documentation (RFC 5737).
        let elsewhere = TcpListener::bind("192.0.2.1:0").unwrap_err();
        assert!(advice(&elsewhere).contains("does not have"), "{elsewhere}");
    }
}
