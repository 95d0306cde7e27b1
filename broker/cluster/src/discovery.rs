//! Resolves the names of peers. Pods come and go, so nothing is cached.

use std::{collections::BTreeSet, net::SocketAddr};

use carillon_mesh::quic::PeerError;

use crate::name_servers::NameServers;

/// The resolved addresses, and the names without one.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The addresses.
    pub(super) addrs: BTreeSet<SocketAddr>,
    /// Names that did not resolve, with the reason.
    pub(super) unresolved: Vec<(String, String)>,
}

/// Resolves names. `host:port` can have many addresses, like the name of a headless service: each A and AAAA
/// record is a peer. `_service._udp.domain` has SRV records (RFC 2782), whose targets and ports are resolved,
/// too.
pub(super) async fn resolve(names: &[String]) -> Found {
    let mut found = Found::default();
    for name in names {
        let hosts = if is_service(name) {
            match NameServers::of_system() {
                Ok(servers) => servers.services(name).await,
                Err(error) => Err(error),
            }
        } else {
            Ok(vec![name.clone()])
        };
        match hosts {
            Ok(hosts) => resolve_hosts(hosts, &mut found).await,
            Err(error) => found.unresolved.push((name.clone(), error)),
        }
    }
    found
}

/// Whether the name is that of a service, not of a host.
fn is_service(name: &str) -> bool {
    name.starts_with('_')
}

async fn resolve_hosts(hosts: Vec<String>, found: &mut Found) {
    for host in hosts {
        let addrs = tokio::net::lookup_host(host.as_str()).await.map(Vec::from_iter);
        match addrs {
            Ok(addrs) => found.addrs.extend(addrs),
            Err(error) => found.unresolved.push((host, error.to_string())),
        }
    }
}

/// Resolves one name to one address.
pub(super) async fn resolve_one(name: &str) -> Result<SocketAddr, PeerError> {
    let mut found = resolve(&[name.to_owned()]).await;
    found.addrs.pop_first().ok_or_else(|| {
        let reason = found.unresolved.pop().map_or_default(|(_, reason)| reason);
        PeerError::NoAddress { name: name.to_owned(), reason }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_lookup_names_the_host() {
        let found = resolve(&["127.0.0.1:7".to_owned(), "no-such-host.invalid:7".to_owned()]).await;
        assert_eq!(found.addrs.into_iter().collect::<Vec<_>>(), ["127.0.0.1:7".parse().unwrap()]);
        assert_eq!(found.unresolved[0].0, "no-such-host.invalid:7");
        assert!(
            resolve_one("no-such-host.invalid:7")
                .await
                .unwrap_err()
                .to_string()
                .contains("no-such-host.invalid:7")
        );
    }
}
