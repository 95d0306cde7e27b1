//! The formats of text settings.

use std::net::{Ipv6Addr, SocketAddr};

use super::{Form, LogFilter};

pub(super) const NAME: Form =
    Form { allowed: "1 to 253 bytes without spaces", value_name: "TEXT", is_right: is_name };
pub(super) const ADDR: Form = Form {
    allowed: "an IP address and a port, as 127.0.0.1:6379 or [::1]:6379",
    value_name: "IP:PORT",
    is_right: |text| text.parse::<SocketAddr>().is_ok(),
};
pub(super) const UNIX_MODE: Form = Form {
    allowed: "permissions in octal, as 700 or 0770",
    value_name: "MODE",
    is_right: |text| u32::from_str_radix(text, 8).is_ok_and(|mode| mode <= 0o777),
};
pub(super) const HOST_PORT: Form =
    Form { allowed: "host:port", value_name: "HOST:PORT", is_right: is_host_port };
pub(super) const HOST: Form = Form {
    allowed: "host or host:port, with an IPv6 address in brackets",
    value_name: "HOST[:PORT]",
    is_right: |text| host_and_port(text).is_some(),
};
pub(super) const PEERS: Form = Form {
    allowed: "host:port with the UDP port of a node, as 10.0.0.1:7379, or _service._udp.domain",
    value_name: "HOST:PORT",
    is_right: |text| is_host_port(text) || text.starts_with('_') && is_host(text),
};
/// The sidecar parses it. Unlike those of this crate, its errors do not repeat a password.
pub(super) const SERVER: Form = Form {
    allowed: "host:port, redis://host:port, rediss://host:port for TLS, or unix:///path",
    value_name: "ADDR",
    is_right: |_| true,
};
pub(super) const PATTERN: Form = Form {
    allowed: "a name or a pattern, as socket.io or socket.io-*",
    value_name: "PATTERN",
    is_right: |text| !text.trim().is_empty(),
};
pub(super) const LOG_FILTER: Form = Form {
    allowed: "error, warn, info, debug, trace, off, or levels of modules such as info,carillon_cluster=debug",
    value_name: "FILTER",
    is_right: |text| text.parse::<LogFilter>().is_ok(),
};

/// A name appears in logs, labels of metrics and commands. It can be as long as a host name (RFC 1035).
fn is_name(text: &str) -> bool {
    let is_right = |character: char| !character.is_whitespace() && !character.is_control();
    (1..=253).contains(&text.len()) && text.chars().all(is_right)
}

/// Splits `host`, `host:port`, `[ipv6]` or `[ipv6]:port`.
pub fn host_and_port(text: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    let port = match port {
        "" => None,
        port => Some(port.strip_prefix(':')?.parse().ok().filter(|port| *port != 0)?),
    };
    is_name(host).then_some((host, port))
}

fn is_host_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok())
}

/// Whether the text has the form of a DNS name or an IP address. A node would wait for any other name for ever.
fn is_host(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|letter| letter.is_alphanumeric() || "-_".contains(letter))
    };
    let is_dns_name = text.strip_suffix('.').unwrap_or(text).split('.').all(is_label);
    is_dns_name || begins_with_ipv6(text.strip_prefix('[').unwrap_or(text))
}

/// Whether the text is an IPv6 address up to its closing bracket or its zone.
pub(super) fn begins_with_ipv6(text: &str) -> bool {
    text.split([']', '%']).next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::host_and_port;

    #[test]
    fn a_host_may_have_a_port() {
        assert_eq!(host_and_port("carillon.chat.svc"), Some(("carillon.chat.svc", None)));
        assert_eq!(host_and_port("10.0.0.1:6379"), Some(("10.0.0.1", Some(6379))));
        assert_eq!(host_and_port("[::1]:7000"), Some(("::1", Some(7000))));
        assert_eq!(host_and_port("[::1]"), Some(("::1", None)));
        for wrong in ["", ":6379", "host:", "host:0", "host:99999", "::1", "[::1", "[::1]7000", "two words"] {
            assert_eq!(host_and_port(wrong), None, "{wrong}");
        }
    }
}
