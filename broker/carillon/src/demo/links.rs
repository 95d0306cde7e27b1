//! The network between the demo's nodes: a UDP relay that can drop the datagrams of one pair.
//!
//! Each node advertises a gate of the relay. A datagram leaves through the gate of its sender, so the answer
//! takes the same way back.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use carillon_system::lock::lock;
use tokio::net::UdpSocket;

use super::{DemoError, DemoTasks};

pub(super) struct Links {
    nodes: Vec<SocketAddr>,
    gates: Vec<UdpSocket>,
    cut: Mutex<Option<[usize; 2]>>,
}

impl Links {
    /// Relays between the peer addresses `nodes`.
    pub(super) async fn start(nodes: Vec<SocketAddr>, tasks: &mut DemoTasks) -> io::Result<Arc<Self>> {
        let mut gates = Vec::new();
        for _ in &nodes {
            gates.push(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?);
        }
        let links = Arc::new(Self { nodes, gates, cut: Mutex::default() });
        for to in 0..links.nodes.len() {
            tasks.spawn(Arc::clone(&links).relay(to));
        }
        Ok(links)
    }

    pub(super) fn gates(&self) -> io::Result<Vec<String>> {
        self.gates.iter().map(|gate| Ok(gate.local_addr()?.to_string())).collect()
    }

    /// The two nodes that cannot reach each other.
    pub(super) fn cut(&self) -> Option<[usize; 2]> {
        *lock(&self.cut)
    }

    pub(super) fn set_cut(&self, pair: Option<[usize; 2]>) {
        *lock(&self.cut) = pair;
    }

    async fn relay(self: Arc<Self>, to: usize) -> Result<!, DemoError> {
        let mut datagram = vec![0; usize::from(u16::MAX)];
        loop {
            let (length, sender) = self.gates[to].recv_from(&mut datagram).await?;
            let Some(from) = self.nodes.iter().position(|node| *node == sender) else { continue };
            if self.cut().is_none_or(|pair| pair != [from, to] && pair != [to, from]) {
                // QUIC repeats a lost datagram.
                let _ = self.gates[from].send_to(&datagram[..length], self.nodes[to]).await;
            }
        }
    }
}
