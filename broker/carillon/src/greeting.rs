//! The last lines of a start, for a person: where to connect, where to look, and how to stop.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use carillon_broker::{LogFormat, Settings};

use crate::{cli::print_line, log::LastLines};

/// Prints to standard output, which the log does not use.
#[derive(Debug)]
pub struct Greeting {
    log: LastLines,
    is_wanted: bool,
    scheme: &'static str,
}

impl Greeting {
    /// Stays silent if the log is JSON: collectors read both outputs, and expect an object on each line.
    pub fn new(settings: &Settings, log: LastLines) -> Self {
        let scheme = if settings.tls_only { "rediss" } else { "redis" };
        Self { log, is_wanted: settings.log_format != LogFormat::Json, scheme }
    }

    /// Prints the addresses after the log's pending lines. Returns at once: a blocked output must not stop a node.
    pub fn print(self, clients: &[SocketAddr], admin: SocketAddr) {
        if self.is_wanted {
            let text = text(self.scheme, clients, admin);
            // The log has the same addresses if no thread can start.
            let _ = std::thread::Builder::new().name("greeting".to_owned()).spawn(move || {
                self.log.write();
                print_line(&text);
            });
        }
    }
}

fn text(scheme: &str, clients: &[SocketAddr], admin: SocketAddr) -> String {
    let clients: Vec<String> =
        clients.iter().map(|addr| format!("{scheme}://{}", reachable(*addr))).collect();
    format!(
        "\n  Clients  {}\n  Console  http://{}/\n  Stop     Ctrl-C\n",
        clients.join(","),
        reachable(admin)
    )
}

/// Browsers reject 0.0.0.0.
fn reachable(mut addr: SocketAddr) -> SocketAddr {
    if addr.ip().is_unspecified() {
        addr.set_ip(if addr.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    addr
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_addresses_are_shown_as_loopback() {
        let text = text("rediss", &["[::]:1".parse().unwrap()], "0.0.0.0:2".parse().unwrap());
        assert!(text.contains("rediss://[::1]:1\n") && text.contains("http://127.0.0.1:2/"), "{text}");
    }
}
