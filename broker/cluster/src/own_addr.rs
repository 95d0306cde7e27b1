//! The address that a node advertises if it listens on all of its addresses.

use std::{
    net::{SocketAddr, UdpSocket},
    time::Duration,
};

use crate::discovery::{self, Found};

/// Pause between lookups. A platform may publish the names of replicas only after their start.
const LOOKUP_PAUSE: Duration = Duration::from_millis(500);

/// The address from which a socket at `listening` sends to `peers`. Waits until there is a route to one of them.
pub async fn own_addr(listening: SocketAddr, peers: &[String]) -> SocketAddr {
    let mut is_logged = false;
    loop {
        let found = discovery::resolve(peers).await;
        if let Some(addr) = choose(&found, |peer| source(listening, peer)) {
            tracing::info!(%addr, "advertising the address on the route to a peer");
            return addr;
        }
        if !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(
                peers = peers.join(","),
                unresolved = ?found.unresolved,
                "waiting for a route from --peer-addr {listening} to a peer; check --peers, or set --advertise-addr"
            );
        }
        tokio::time::sleep(LOOKUP_PAUSE).await;
    }
}

/// Prefers the address under which the list has this node. Loopback counts only if all peers are there: many systems resolve
/// their own name to it.
fn choose(found: &Found, source: impl Fn(SocketAddr) -> Option<SocketAddr>) -> Option<SocketAddr> {
    let is_local = found.unresolved.is_empty() && found.addrs.iter().all(|peer| peer.ip().is_loopback());
    let own = found.addrs.iter().copied().filter_map(source);
    own.filter(|own| is_local || !own.ip().is_loopback()).min_by_key(|own| !found.addrs.contains(own))
}

/// Connecting a UDP socket selects a route, and sends nothing.
fn source(listening: SocketAddr, peer: SocketAddr) -> Option<SocketAddr> {
    let socket = UdpSocket::bind((listening.ip(), 0)).ok()?;
    socket.connect(peer).ok()?;
    Some((socket.local_addr().ok()?.ip().to_canonical(), listening.port()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_not_advertised_to_other_hosts() {
        let [loopback, own, other] =
            ["127.0.1.1:1", "192.0.2.1:1", "192.0.2.2:1"].map(|addr| addr.parse().unwrap());
        let source = |peer| Some(if peer == loopback { loopback } else { own });
        let mut found = Found { addrs: [loopback].into(), unresolved: Vec::new() };
        assert_eq!(choose(&found, source), Some(loopback));
        found.unresolved.push(("other:1".to_owned(), String::new()));
        assert_eq!(choose(&found, source), None);
        found.addrs.insert(other);
        assert_eq!(choose(&found, source), Some(own));
    }
}
